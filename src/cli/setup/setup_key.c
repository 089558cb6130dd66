/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Prompts for a key when `tercet join` or `tercet mount` is refused for lack of one, checks its kind, and writes it to this host's key
 * file.
 */
#include <stdio.h>
#include <unistd.h>

#include "cli/setup/key.h"
#include "cli/setup/setup.h"
#include "cli/terminal.h"
#include "common/auth/own_key.h"
#include "common/env/os_env.h"

#define TRIES 3

bool setup_ask_key(const struct setup *s, const char *host, bool server)
{
    char line[256], text[sizeof line + 1], err[600];
    struct keyfile k;
    bool done = false;

    if (s->dry || !own_key_watched() || access(own_key_path(), F_OK) == 0 || !isatty(STDIN_FILENO) || !isatty(STDERR_FILENO))
        return false;
    if (server)
        fprintf(stderr, "Joining %s requires the cluster key. To display it, run `tail -n 1 %s` on that server.\n", host, KEYFILE_PATH);
    else
        fprintf(stderr, "%s requires a key. To create one for this host, run `tercet key add NAME` on that server.\n", host);
    for (int i = 0; i < TRIES && !done; i++) {
        if (terminal_ask("Paste the last line of the key (input is hidden): ", line, sizeof line) || !line[0])
            break;
        snprintf(text, sizeof text, "%s\n", line);
        if (keyfile_parse(text, "the input", &k, err, sizeof err) < 0) {
            fprintf(stderr, "%s\n", err);
            continue;
        }
        if (server && !k.lines[0].server)
            fprintf(stderr, "That is a client key, but a server needs the cluster key.\n");
        else if (!server && k.lines[0].server)
            fprintf(stderr, "That is the cluster key, which grants full control. Use a client key instead.\n");
        else if (key_write(s->cli, own_key_path(), text, false) != 0)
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
