/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes key files for all commands, and implements `tercet key install`, which takes a key from standard input.
 *
 * No key is lost here. A file that holds anything else is replaced only on request, and only after it has been copied to FILE.old-N. A
 * client key never takes the place of the cluster key, because the server would work until its next restart, and then stay down.
 */
#include <fcntl.h>
#include <inttypes.h>
#include <sys/stat.h>
#include <unistd.h>

#include <sodium.h>

#include "cli/setup/key.h"
#include "cli/terminal.h"
#include "common/auth/keyfile.h"
#include "common/base/input.h"
#include "common/config/config_text.h"
#include "common/host/atomic_file.h"

#define BACKUPS_MAX 10000
#define UNCHANGED "; nothing was changed"

/* What a key file contains, valid or not. */
struct content {
    bool exists;
    mode_t mode;
    char text[KEYFILE_TEXT_MAX + 1];
    size_t len;
};

/* Returns 0 or a negative errno. EINVAL means that it cannot be a key file. */
static int content_read(const char *path, struct content *out)
{
    int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC), r = 0;
    struct stat st;
    ssize_t n;

    *out = (struct content){};
    if (fd < 0)
        return errno == ENOENT ? 0 : -errno;
    if (fstat(fd, &st) < 0 || !S_ISREG(st.st_mode) || st.st_size > KEYFILE_TEXT_MAX)
        r = -EINVAL;
    else if ((n = read(fd, out->text, KEYFILE_TEXT_MAX)) != st.st_size)
        r = n < 0 ? -errno : -EAGAIN;
    (void)close(fd);
    if (r < 0)
        return r;
    out->exists = true;
    out->mode = st.st_mode;
    out->len = (size_t)st.st_size;
    return 0;
}

static int content_load(const struct cli *cli, const char *path, struct content *out)
{
    int r = content_read(path, out);

    if (r == -EINVAL)
        return cli_fail(cli, FAIL_REFUSED, "%s is not a key file" UNCHANGED, cli_quote(path));
    return r < 0 ? cli_fail(cli, failure_of(r), "cannot read %s: %s" UNCHANGED, cli_quote(path), strerror(-r)) : 0;
}

/* ---- writing ---- */

/* Makes sure that some PATH.old-N has the content @old. */
static int back_up(const struct cli *cli, const char *path, const struct content *old)
{
    struct content other;
    char name[PATH_MAX + 16];
    int r = -EEXIST;

    for (unsigned i = 1; i <= BACKUPS_MAX && r == -EEXIST; i++) {
        snprintf(name, sizeof name, "%s" KEY_BACKUP_SUFFIX "%u", path, i);
        if (content_read(name, &other) < 0)
            continue;
        if (!other.exists)
            r = atomic_file_write(AT_FDCWD, name, old->text, old->len, (struct atomic_file_options){.exclusive = true, .no_follow = true});
        else if (other.len == old->len && memcmp(other.text, old->text, old->len) == 0)
            r = 0;
    }
    sodium_memzero(&other, sizeof other);
    if (r < 0)
        return cli_fail(cli, failure_of(r), "cannot save the previous key as %s: %s" UNCHANGED, cli_quote(name), strerror(-r));
    printf("Saved the previous key file as %s. Delete it when you no longer need it.\n", cli_quote(name));
    return 0;
}

/* Fails if the file no longer has the content @old. */
static int store(const struct cli *cli, const char *path, const struct content *old, const char *text)
{
    char why[PATH_MAX + 128];
    int r;

    if (strncmp(path, "/etc/tercet/", strlen("/etc/tercet/")) == 0 && mkdir("/etc/tercet", 0755) == 0) /* The gateway must enter it. */
        (void)!vfs_sync_dir(vfs_posix(), "/etc");
    r = config_text_replace_secret(path, old->exists ? old->text : nullptr, text, why, sizeof why);
    return r < 0 ? cli_fail(cli, failure_of(r), "%s", why) : 0;
}

int key_write(const struct cli *cli, const char *path, const char *text, bool replace)
{
    struct content old = {};
    int status = replace ? content_load(cli, path, &old) : 0;

    if (status == 0 && old.len > 0)
        status = back_up(cli, path, &old);
    if (status == 0)
        status = store(cli, path, &old, text);
    sodium_memzero(&old, sizeof old);
    return status;
}

/* ---- tercet key install ---- */

struct install {
    const struct cli *cli;
    const char *path;
    bool replace, for_daemons;
    char input[KEYFILE_TEXT_MAX + 1];
    struct keyfile key; /* the parsed input */
    struct content old;
    struct keyfile old_key; /* no key if the file is invalid */
};

static const char *describe(const struct keyfile *k)
{
    if (k->lines[0].server)
        return "the cluster key";
    return k->name[0] ? cli_keep(tc_asprintf("the client key %s", cli_quote(k->name))) : "a client key";
}

static bool is_blank(const char *text, size_t len)
{
    return strspn(text, " \t\r\n") == len;
}

static int read_input(struct install *i)
{
    const char *why = nullptr;
    char err[256];

    if (isatty(STDIN_FILENO))
        why = terminal_ask("Paste the last line of the key (input is hidden): ", i->input, sizeof i->input);
    else if (input_read(stdin, i->input, sizeof i->input, &why) == 0)
        why = nullptr;
    if (why)
        return cli_fail(i->cli, FAIL_INPUT, "cannot read a key from standard input: %s" UNCHANGED, why);
    if (is_blank(i->input, strlen(i->input)))
        return cli_fail(i->cli, FAIL_INPUT, "standard input is empty, so there is no key to install" UNCHANGED);
    if (keyfile_parse(i->input, "standard input", &i->key, err, sizeof err) < 0)
        return cli_fail(i->cli, FAIL_INPUT, "%s" UNCHANGED, err);
    return 0;
}

static void parse_old(struct install *i)
{
    char err[256];

    if (strlen(i->old.text) != i->old.len || keyfile_parse(i->old.text, "", &i->old_key, err, sizeof err) < 0)
        i->old_key.n = 0;
}

static int check_replacement(const struct install *i)
{
    const struct keyfile_line *old = i->old_key.n ? &i->old_key.lines[0] : nullptr, *new = &i->key.lines[0];
    const char *holds;

    if (!new->server && old && old->server)
        return cli_fail(i->cli, FAIL_REFUSED, "%s holds the cluster key, which a client key must not replace" UNCHANGED ". This host can "
                        "mount with the cluster key, so revoke %s if nothing else uses it, or store it elsewhere with --key=FILE",
                        cli_quote(i->path), i->key.name[0] ? describe(&i->key) : "the client key");
    if (!new->server && i->for_daemons)
        return cli_fail(i->cli, FAIL_REFUSED, "this host is a server, so %s must hold the cluster key, and not %s" UNCHANGED,
                        cli_quote(i->path), describe(&i->key));
    if (i->replace || is_blank(i->old.text, i->old.len))
        return 0;
    if (!old)
        holds = "something that is not a valid key";
    else if (old->server && new->server)
        holds = "a different cluster key";
    else if (!new->server && old->key == new->key && strcmp(i->old_key.name, i->key.name) == 0)
        holds = cli_keep(tc_asprintf("another version of %s", describe(&i->old_key)));
    else
        holds = describe(&i->old_key);
    return cli_fail(i->cli, FAIL_EXISTS, "%s already holds %s" UNCHANGED ". To replace it and keep a backup, add --replace",
                    cli_quote(i->path), holds);
}

/* The file is written in the form that every release reads, however the input was mangled on its way. */
static void format(const struct install *i, char out[KEYFILE_TEXT_MAX])
{
    const struct keyfile_line *l = &i->key.lines[0];
    const char *comment = i->key.name[0] ? strstr(i->input, "# Tercet, cluster ") : nullptr;
    char value[KEY_TEXT_SIZE];
    int n = 0;

    if (l->server) {
        keyfile_format_secrets(&i->key, out);
        return;
    }
    if (comment)
        n = snprintf(out, KEYFILE_TEXT_MAX, "%.*s\n", (int)MIN(strcspn(comment, "\r\n"), (size_t)1024), comment);
    else if (i->key.name[0])
        n = snprintf(out, KEYFILE_TEXT_MAX, "# Tercet: key %s. Keep this file secret.\n", i->key.name);
    snprintf(out + n, KEYFILE_TEXT_MAX - (size_t)n, "tercet-client %" PRIu64 ".%" PRIu32 " %" PRIu32 " %s\n", l->key, l->generation,
             l->secret, keyfile_text(l->value, value));
    sodium_memzero(value, sizeof value);
}

/* A rotation keeps a secret at every step, so this is either the replacement of a compromised key or the key of another cluster. */
static bool cuts_server_off(const struct install *i)
{
    if (!i->for_daemons || !i->old_key.n || !i->old_key.lines[0].server)
        return false;
    for (const struct keyfile_line *old = i->old_key.lines; old < i->old_key.lines + i->old_key.n; old++) {
        for (const struct keyfile_line *new = i->key.lines; new < i->key.lines + i->key.n; new++) {
            if (sodium_memcmp(old->value, new->value, ENV_KEY_BYTES) == 0)
                return false;
        }
    }
    return true;
}

static int install(struct install *i)
{
    char text[KEYFILE_TEXT_MAX];
    int status = read_input(i);
    bool same;

    if (status == 0)
        status = content_load(i->cli, i->path, &i->old);
    if (status != 0)
        return status;
    parse_old(i);
    same = keyfile_equal(&i->old_key, &i->key) && (i->key.lines[0].server || !i->for_daemons);
    if (same && !(i->old.mode & (S_IROTH | S_IWOTH))) { /* Otherwise no program would accept the file. */
        printf("%s already holds this key.\n", cli_quote(i->path));
        return 0;
    }
    status = same ? 0 : check_replacement(i);
    if (status == 0 && !same && !is_blank(i->old.text, i->old.len))
        status = back_up(i->cli, i->path, &i->old);
    if (status != 0)
        return status;
    format(i, text);
    status = store(i->cli, i->path, &i->old, text);
    sodium_memzero(text, sizeof text);
    if (status == 0)
        printf("Installed %s as %s.\n", describe(&i->key), cli_quote(i->path));
    if (status == 0 && cuts_server_off(i))
        cli_note(i->cli, "warning: the new key shares no secret with the previous one, so this server now works only with servers that "
                 "have the new key. Check the result with `tercet status`");
    return status;
}

int key_install(const struct cli *cli, const char *path, bool replace, bool for_daemons)
{
    struct install i = {.cli = cli, .path = path, .replace = replace, .for_daemons = for_daemons};
    int status = install(&i);

    sodium_memzero(&i, sizeof i);
    return status;
}
