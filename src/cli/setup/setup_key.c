/* SPDX-License-Identifier: Apache-2.0 */
/* The key that a cluster wants of this machine, typed or pasted at the terminal. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/daemon.h"
#include "common/os_env.h"
#include "common/own_key.h"
#include "setup.h"
#include "terminal.h"

#define TRIES 3

static bool write_key(const struct setup *s, const char *line)
{
    char why[600];

    if (daemon_make_parents(own_key_path(), why, sizeof why) < 0) {
        (void)cli_failed(s->cli, "%s", why);
        return false;
    }
    return key_write(s->cli, own_key_path(), line, false) == 0;
}

bool setup_ask_key(const struct setup *s, const char *host, bool server)
{
    char line[256], text[sizeof line + 1], err[600];
    struct keyfile k;
    bool done = false;

    if (s->dry || !own_key_watched() || access(own_key_path(), F_OK) == 0 || !isatty(STDIN_FILENO) || !isatty(STDERR_FILENO))
        return false;
    if (server)
        fprintf(stderr, "The cluster of %s wants the key of its servers. There, `tail -n 1 %s` shows it.\n", host, KEYFILE_PATH);
    else
        fprintf(stderr, "The cluster of %s wants a key. There, `tercet key add NAME` makes one for this machine.\n", host);
    for (int i = 0; i < TRIES && !done; i++) {
        if (!terminal_ask("Its last line (it is not shown here): ", line, sizeof line) || !line[0])
            break;
        snprintf(text, sizeof text, "%s\n", line);
        if (keyfile_parse(text, "what was typed", &k, err, sizeof err) < 0) {
            fprintf(stderr, "%s\n", err);
            continue;
        }
        if (server && !k.lines[0].server)
            fprintf(stderr, "that is the key of a client\n");
        else if (!server && k.lines[0].server)
            fprintf(stderr, "that is the servers': whoever has it has the cluster\n");
        else if (!write_key(s, text))
            break;
        else
            done = true;
        keyfile_wipe(&k);
    }
    explicit_bzero(line, sizeof line);
    explicit_bzero(text, sizeof text);
    if (done)
        os_env_look_key(s->env);
    return done;
}
