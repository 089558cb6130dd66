/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet clone FROM TO: a copy that shares its data with what it was made of, until one of them is written (PROTOCOL 16).
 *
 * The metadata group puts a tree together where nobody sees it, step by step; the last step gives it its name. A file goes by
 * copy_file_range(2), as with cp(1), and is renamed.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "data.h"
#include "mount_ask.h"
#include "version_copy.h"

struct clone {
    struct mount_ask mount;
    const char *from, *to;
    char real[PATH_MAX]; /* @from without symlinks */
    struct stat st; /* of that */
    int dir;        /* that @to is in */
    char *dir_path, *name;
    uint64_t id;    /* of the tree in the trash of that directory */
    uint64_t files, dirs, shared, copied;
};

static volatile sig_atomic_t interrupted;

static void on_signal(int sig TC_UNUSED)
{
    interrupted = 1;
}

/* ---- a tree ---- */

static int tree_failed(struct clone *c, int r)
{
    const struct cli *cli = c->mount.cli;

    switch (r) {
    case -TC_E_PERM:
        return cli_failed(cli, "only root, or the owner of both %s and %s, clones a tree. cp -a shares the data of each file", c->from,
                          c->dir_path);
    case -TC_E_XDEV:
        return cli_failed(cli, "trees are not cloned into, out of or inside a directory with keys of its own. cp -a does that");
    case -TC_E_BUSY:
        return cli_failed(cli, "%s: a mount did not give up in time what it writes there. Try again; see tercet status", c->from);
    case -TC_E_MLINK:
        return cli_failed(cli, "a clone needs a snapshot, and this cluster has 4095, which is the limit: remove some first");
    case -TC_E_DQUOT:
        return cli_failed(cli, "%s would exceed a quota: a clone counts like a copy. See tercet quota list", c->to);
    case -TC_E_EXIST:
        return cli_failed(cli, "%s is there already. Name something new", c->to);
    case -TC_E_STALE:
        return cli_failed(cli, "the clone was given up: its snapshot or its place was removed, or room ran out. Nothing was made");
    default:
        return mount_refused(&c->mount, c->dir_path, r);
    }
}

static int name_failed(struct clone *c, const struct clone_tree_res *res)
{
    int r = tc_error_from_wire(res->status);
    const char *why = r == -TC_E_XDEV    ? "has keys of its own"
                      : r == -TC_E_LIMIT ? "is a clone of clones 8 deep, or has 2048 older states"
                                         : tc_strerror(r);

    return cli_failed(c->mount.cli, "'%.*s' in the directory with inode %" PRIu64 " below %s %s. Nothing was made; cp -a copies it",
                      (int)res->name.n, res->name.p, res->dir, c->from, why);
}

static int tree_fill(struct clone *c)
{
    struct clone_tree_req req = {.has_ctx = true, .from = c->st.st_ino, .name = wire_str_of(c->name)};
    struct clone_tree_res res = {.more = true};

    while (res.more) {
        int r;

        if (interrupted)
            return cli_failed(c->mount.cli, "interrupted; nothing was made");
        r = mount_ask(&c->mount, c->dir, MSG_CLONE_TREE, &req, &res);
        if (r)
            return tree_failed(c, r);
        if (res.status)
            return name_failed(c, &res);
        c->id = req.id = res.id;
        c->files += res.files;
        c->dirs += res.dirs;
        c->shared += res.bytes;
    }
    return 0;
}

static int tree_clone(struct clone *c)
{
    struct stat dir;
    uint64_t pair[2];
    struct trash_req back = {.has_ctx = true, .op = TRASH_RESTORE, .name = wire_str_of(c->name)};
    struct trash_req drop = {.has_ctx = true, .op = TRASH_DROP, .drop = {pair, 2}};
    struct trash_res res;
    int status, r;

    if (fstat(c->dir, &dir) < 0)
        return cli_failed(c->mount.cli, "%s: %s", c->dir_path, strerror(errno));
    (void)signal(SIGINT, on_signal);
    (void)signal(SIGTERM, on_signal);
    status = tree_fill(c);
    back.dir = pair[0] = dir.st_ino;
    back.id = pair[1] = c->id;
    r = status ? 0 : mount_ask(&c->mount, c->dir, MSG_TRASH, &back, &res);
    if (r)
        status = tree_failed(c, r == -TC_E_NOENT ? -TC_E_STALE : r);
    if (status && c->id)
        (void)mount_ask(&c->mount, c->dir, MSG_TRASH, &drop, &res); /* else it goes by itself */
    return status;
}

/* ---- a file ---- */

static int file_clone(struct clone *c)
{
    struct tercet_layers layers = {0};
    char *temp;
    int status, fd;

    if (geteuid() != 0 && geteuid() != c->st.st_uid)
        return cli_failed(c->mount.cli, "%s is of another user. cp makes a clone that is yours", c->from);
    temp = version_temp(c->dir);
    status = version_copy(c->mount.cli, c->real, c->dir, temp);
    fd = status ? -1 : openat(c->dir, temp, O_RDONLY | O_CLOEXEC);
    if (fd >= 0 && ioctl(fd, TERCET_IOC_LAYERS, &layers) == 0) {
        c->shared = layers.n > 1 ? layers.layer[1].size : 0;
        c->copied = layers.n > 1 ? 0 : layers.layer[0].size;
    }
    if (fd >= 0)
        (void)close(fd);
    if (!status && (renameat2(c->dir, temp, c->dir, c->name, RENAME_NOREPLACE) < 0 || fsync(c->dir) < 0)) {
        status = cli_failed(c->mount.cli, "%s: %s", c->to, strerror(errno));
        (void)unlinkat(c->dir, temp, 0);
    }
    free(temp);
    c->files = 1;
    return status;
}

/* ---- both ---- */

static int run(struct cli *cli, struct clone *c)
{
    struct stat st;

    if (!realpath(c->from, c->real) || stat(c->real, &c->st) < 0)
        return cli_failed(cli, "%s: %s", c->from, strerror(errno));
    if (lstat(c->to, &st) == 0)
        return tree_failed(c, -TC_E_EXIST);
    if (errno != ENOENT)
        return cli_failed(cli, "%s: %s", c->to, strerror(errno));
    c->dir = mount_open(&c->mount, c->dir_path);
    if (c->dir < 0)
        return 1;
    if (fstat(c->dir, &st) == 0 && st.st_dev != c->st.st_dev)
        return cli_failed(cli, "%s and %s are not on the same mount", c->from, c->dir_path);
    if (ioctl(c->dir, TERCET_IOC_CLONES) < 0)
        return errno == EOPNOTSUPP ? tool_too_old(cli, "clones", c->dir_path) : mount_refused(&c->mount, c->dir_path, 1);
    return S_ISDIR(c->st.st_mode) ? tree_clone(c) : file_clone(c);
}

static void print(const struct clone *c, double seconds, bool json)
{
    char bytes[16];
    json_t *o;

    if (!json) {
        printf("%s: %" PRIu64 " file%s, %s %s, %.1f s\n", c->to, c->files, c->files == 1 ? "" : "s",
               format_bytes(c->copied ? c->copied : c->shared, bytes), c->copied ? "copied" : "shared", seconds);
        return;
    }
    o = json_pack("{s:o, s:I, s:I, s:I, s:I, s:I}", "path", json_name(c->to), "files", (json_int_t)c->files, "directories",
                  (json_int_t)c->dirs, "shared", (json_int_t)c->shared, "copied", (json_int_t)c->copied, "ms",
                  (json_int_t)(seconds * 1000));
    json_dumpf(o, stdout, JSON_INDENT(2));
    putchar('\n');
    json_decref(o);
}

int cmd_clone(int argc, char **argv)
{
    bool json = false;
    const struct cli_option options[] = {OPTION_JSON(&json), {0}};
    struct cli cli = {
        .program = "tercet clone",
        .synopsis = "[--json] FROM TO",
        .summary = "Makes TO a copy of the directory or file FROM, as of one moment, without copying its data.\n"
                   "Both share it until one of them is written. Owners, modes, times and links are as in FROM.\n"
                   "TO must be new, and on the same mount; it is there whole or not at all. FROM may be in a snapshot.",
        .options = options,
        .config = true,
    };
    char *dir_copy, *name_copy;
    struct timespec a, b;
    struct clone *c;
    int status = 0;

    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (cli.n_args != 2 || !cli.args[0][0] || !cli.args[1][0])
        return cli_usage_error(&cli, "what is to be cloned, and its new name, are needed; see --help");
    dir_copy = tc_strdup(cli.args[1]);
    name_copy = tc_strdup(cli.args[1]);
    c = tc_calloc(1, sizeof *c);
    *c = (struct clone){.mount = {.cli = &cli, .what = "clones"}, .from = cli.args[0], .to = cli.args[1], .dir = -1,
                        .dir_path = dirname(dir_copy), .name = basename(name_copy)};
    (void)clock_gettime(CLOCK_MONOTONIC, &a);
    status = run(&cli, c);
    (void)clock_gettime(CLOCK_MONOTONIC, &b);
    if (status == 0)
        print(c, (double)(b.tv_sec - a.tv_sec) + (double)(b.tv_nsec - a.tv_nsec) / 1e9, json);
    if (c->dir >= 0)
        (void)close(c->dir);
    wire_arena_fini(&c->mount.a);
    free(c);
    free(dir_copy);
    free(name_copy);
    return status;
}
