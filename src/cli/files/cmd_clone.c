/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet clone SOURCE DEST: makes a copy-on-write copy of a file or directory tree (PROTOCOL 16). DEST appears atomically.
 *
 * DEST must not exist and must be on the same mount, through which all requests go. The metadata cluster builds the clone of a tree in
 * steps, as a hidden entry in the trash, and a last request gives it its name; after a failure or a signal, the entry is dropped. A single
 * file is cloned with copy_file_range(2), as cp(1) does, under a temporary name that is then renamed.
 *
 * A clone takes along no lock, no history and no setting of a directory, and the command says so.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "cli/cluster/data.h"
#include "cli/files/protection.h"
#include "cli/files/version_copy.h"
#include "common/config/progress.h"
#include "common/host/tree_walk.h"

struct clone {
    struct cli *cli;
    const char *from, *to;
    char real[PATH_MAX]; /* @from with symbolic links resolved */
    struct stat st;      /* its status */
    int dir;             /* the parent directory of @to */
    int source;          /* @from, if it is a directory */
    char *dir_path, *name;
    uint64_t id;    /* the ID of the unfinished tree in that directory's trash */
    uint64_t files, dirs, shared, copied, coded;
};

static volatile sig_atomic_t interrupted;

static void on_signal(int sig TC_UNUSED)
{
    interrupted = 1;
}

/* ---- a tree ---- */

static int tree_failed(struct clone *c, int r)
{
    const struct cli *cli = c->cli;

    switch (r) {
    case -TC_E_PERM:
        return cli_fail(cli, FAIL_PERMISSION, "cloning a directory requires root, or ownership of both %s and %s; use cp -a, which also "
                        "shares the data", cli_quote(c->from), cli_quote(c->dir_path));
    case -TC_E_XDEV:
        return cli_fail(cli, FAIL_OWN_KEYS, "cannot clone a directory into, out of or within a directory that has its own keys; use cp -a");
    case -TC_E_BUSY:
        return cli_fail(cli, FAIL_AGAIN, "%s: a file there is still being written or recovered; try again, or see tercet status for its "
                        "name", cli_quote(c->from));
    case -TC_E_MLINK:
        return cli_fail(cli, FAIL_LIMIT, "cloning needs a temporary snapshot, but the cluster is at its limit of 4095 or at its rate "
                        "limit; see tercet status");
    case -TC_E_DQUOT:
        return cli_fail(cli, FAIL_QUOTA, "%s would exceed a quota, because a clone counts at its full size; see tercet quota list",
                        cli_quote(c->to));
    case -TC_E_EXIST:
        return cli_fail(cli, FAIL_EXISTS, "%s already exists", cli_quote(c->to));
    case -TC_E_STALE:
        return cli_fail(cli, FAIL_AGAIN,
                        "the clone was aborted because its snapshot or destination was deleted, or space ran out; nothing was created");
    default:
        return mount_report_error(cli, "clones", c->dir_path, r);
    }
}

/* The path of the directory with the inode number @ino at or below @top, or NULL. The caller frees it. */
static char *dir_path_of(const char *top, uint64_t ino)
{
    struct tree_walk w = {.enters_binds = true};
    enum walk_step step = walk_begin(&w, open(top, O_PATH | O_DIRECTORY | O_CLOEXEC), top) == 0 ? WALK_ENTERED : WALK_END;
    struct walk_entry e;
    char *path;

    while (step != WALK_END && (step != WALK_ENTERED || ino_count(walk_here(&w)->live_ino) != ino))
        step = walk_step(&w, &e);
    path = step == WALK_END ? NULL : walk_path(&w, NULL);
    walk_fini(&w);
    return path;
}

static int name_failed(struct clone *c, const struct clone_tree_res *res)
{
    int r = tc_error_from_wire(res->status), status;
    const char *why = r == -TC_E_XDEV    ? "has its own keys"
                      : r == -TC_E_LIMIT ? "has reached the limit on clones, or on clones of clones"
                                         : tc_strerror(r);
    char *dir = dir_path_of(c->real, res->dir);
    char *path = tc_asprintf("%s%s/%.*s", dir ? dir : c->real, dir ? "" : "/...", (int)res->name.n, res->name.p);

    status = cli_fail(c->cli, r == -TC_E_XDEV ? FAIL_OWN_KEYS : failure_of(r), "%s %s. Nothing was cloned; use cp -a instead",
                      cli_quote(path), why);
    free(path);
    free(dir);
    return status;
}

static int tree_fill(struct clone *c)
{
    struct clone_tree_req req = {.has_ctx = true, .from = c->st.st_ino, .name = wire_str_of(c->name)};
    struct clone_tree_res res = {.more = true};

    while (res.more) {
        int r;

        if (interrupted)
            return cli_fail(c->cli, FAIL_INTERRUPTED, "interrupted; nothing was created");
        r = mount_request_from(c->dir, c->source, MSG_CLONE_TREE, &req, &res);
        if (r)
            return tree_failed(c, r);
        if (res.status)
            return name_failed(c, &res);
        c->id = req.id = res.id;
        c->files += res.files;
        c->dirs += res.dirs;
        c->shared += res.bytes;
        c->coded += res.coded;
        progress_show("cloning: %" PRIu64 " file%s, %s", c->files, plural(c->files), format_bytes(c->shared, (char[16]){0}));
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
        return cli_fail_on(c->cli, c->dir_path, errno);
    c->source = open(c->real, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (c->source < 0)
        return cli_fail_on(c->cli, c->from, errno);
    (void)signal(SIGINT, on_signal);
    (void)signal(SIGTERM, on_signal);
    status = tree_fill(c);
    back.dir = pair[0] = dir.st_ino;
    back.id = pair[1] = c->id;
    r = status ? 0 : mount_request_from(c->dir, c->source, MSG_TRASH, &back, &res);
    if (r)
        status = tree_failed(c, r == -TC_E_NOENT ? -TC_E_STALE : r);
    if (status && c->id)
        (void)mount_request_from(c->dir, c->source, MSG_TRASH, &drop, &res); /* If this fails, the entry expires. */
    return status;
}

/* ---- a file ---- */

static int file_clone(struct clone *c)
{
    struct tercet_layers layers = {0};
    char *temp;
    int status, fd;

    if (geteuid() != 0 && geteuid() != c->st.st_uid)
        return cli_fail(c->cli, FAIL_PERMISSION, "%s belongs to another user; use cp to make a clone that you own",
                        cli_quote(c->from));
    temp = version_temp(c->dir);
    status = version_copy(c->cli, c->real, c->dir, temp, &(struct restore_limits){0});
    fd = status ? -1 : openat(c->dir, temp, O_RDONLY | O_CLOEXEC);
    if (fd >= 0 && ioctl(fd, TERCET_IOC_LAYERS, &layers) == 0) {
        c->shared = layers.n > 1 ? layers.layer[1].size : 0;
        c->copied = layers.n > 1 ? 0 : layers.layer[0].size;
    }
    close_fd(&fd);
    if (!status && (renameat2(c->dir, temp, c->dir, c->name, RENAME_NOREPLACE) < 0 || fsync(c->dir) < 0)) {
        status = cli_fail_on(c->cli, c->to, errno);
        (void)unlinkat(c->dir, temp, 0);
    }
    free(temp);
    c->files = 1;
    return status;
}

/* ---- both ---- */

static int clone_any(struct cli *cli, struct clone *c)
{
    struct stat st;

    if (!realpath(c->from, c->real) || stat(c->real, &c->st) < 0)
        return cli_fail_on(cli, c->from, errno);
    if (!tool_on_mount(c->real))
        return mount_not_tercet(cli, c->from);
    if (lstat(c->to, &st) == 0)
        return tree_failed(c, -TC_E_EXIST);
    if (errno != ENOENT)
        return cli_fail_on(cli, c->to, errno);
    c->dir = mount_dir_open(cli, c->dir_path, NULL);
    if (c->dir < 0)
        return 1;
    if (fstat(c->dir, &st) == 0 && st.st_dev != c->st.st_dev)
        return cli_fail(cli, FAIL_REFUSED, "%s and %s are not on the same mount", cli_quote(c->from), cli_quote(c->dir_path));
    if (ioctl(c->dir, TERCET_IOC_CLONES) < 0)
        return errno == EOPNOTSUPP ? tool_too_old(cli, "clones", c->dir_path) : mount_report_error(cli, "clones", c->dir_path, 1);
    return S_ISDIR(c->st.st_mode) ? tree_clone(c) : file_clone(c);
}

/* ---- what the clone lacks ---- */

/* The protection of a source directory, which may be in a snapshot, or of the directory that contains a source file. */
static struct protection source_protection(const struct clone *c)
{
    const struct snapshot_list_req req = {.has_ctx = true, .after = SNAPSHOT_LIST_SETTINGS};
    int fd = open(S_ISDIR(c->st.st_mode) ? c->real : dirname(cli_keep(tc_strdup(c->real))), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct protection p = {0};
    struct snapshot_list_res res;

    if (!ino_is_view(c->st.st_ino))
        p = protection_at(fd);
    else if (mount_request(fd, MSG_SNAPSHOT_LIST, &req, &res) == 0)
        p = protection_of(&res.settings);
    close_fd(&fd);
    return p;
}

/* A file in a snapshot counts if its original was locked then, and that lock would still run. */
static bool source_is_locked(const struct clone *c)
{
    int fd = S_ISREG(c->st.st_mode) ? open(c->real, O_RDONLY | O_NONBLOCK | O_CLOEXEC) : -1;
    struct retention_res res;
    const bool locked = fd >= 0 && mount_request(fd, MSG_RETENTION_GET, &(struct retention_get_req){.has_ctx = true}, &res) == 0 &&
                        (res.locked || (res.had_lock & RETAIN_LEGAL_HOLD) || res.had_until / NS_PER_S > (uint64_t)time(NULL));

    close_fd(&fd);
    return locked;
}

/* Returns a list of sentences. Finding the settings of subdirectories would take a walk of the tree, so their note is unconditional. */
static json_t *losses(const struct clone *c)
{
    const struct protection from = source_protection(c);
    const bool locked = source_is_locked(c), is_dir = S_ISDIR(c->st.st_mode);
    json_t *notes = json_array();
    char text[PROTECTION_TEXT];

    if (locked || from.versioning || (is_dir ? from.lock : from.lock & RETAIN_MODES)) {
        const struct protection to = protection_at(c->dir);
        const char *lacks = !from.versioning ? "retentions or legal holds" : "earlier versions, retentions or legal holds";

        json_array_append_new(notes, json_sprintf("the source is %s, but the clone has none of its %s",
                                                  locked ? "locked" : protection_text(&from, text), lacks));
        if (to.versioning || (to.lock & RETAIN_MODES))
            json_array_append_new(notes, json_sprintf("the clone follows its directory, which is %s", protection_text(&to, text)));
        else
            json_array_append_new(notes, json_string("the clone is neither locked nor versioned"));
    }
    if (is_dir)
        json_array_append_new(notes, json_string("quotas, storage classes, snapshot schedules, trash retentions, versioning and locks "
                                                 "within the source are not cloned"));
    return notes;
}

static void print(const struct clone *c, double seconds, bool json)
{
    json_t *notes = losses(c);
    char bytes[16], files[32];

    if (json)
        json_print(json_pack("{s:o, s:I, s:I, s:I, s:I, s:I, s:O}", "path", json_name(c->to), "files", (json_int_t)c->files, "directories",
                             (json_int_t)c->dirs, "shared", (json_int_t)c->shared, "copied", (json_int_t)c->copied, "ms",
                             (json_int_t)(seconds * 1000), "notes", notes));
    else
        printf("Created %s: %s file%s, %s %s, in %.1f s\n", cli_quote(c->to), format_count(c->files, files), plural(c->files),
               format_bytes(c->copied ? c->copied : c->shared, bytes), c->copied ? "copied" : "shared", seconds);
    (void)fflush(stdout);
    for (size_t i = 0; !json && i < json_array_size(notes); i++)
        cli_note(c->cli, "%s", json_string_value(json_array_get(notes, i)));
    json_decref(notes);
    if (c->coded)
        cli_note(c->cli, "%s has the class default, but %s file%s in it may share erasure-coded data, which does not return to replicas; "
                 "to get those, copy with cp -a instead", cli_quote(c->to), format_count(c->coded, files), plural(c->coded));
}

static int run(struct context *x)
{
    char **args = x->cli->args;
    struct clone c = {.cli = x->cli, .from = args[0], .to = args[1], .dir = -1, .source = -1,
                      .dir_path = dirname(cli_keep(tc_strdup(args[1]))), .name = basename(cli_keep(tc_strdup(args[1])))};
    uint64_t begun = monotonic_ns();
    int status;

    if (!*c.from || !*c.to)
        return cli_usage_error(x->cli, "the source and the destination must not be empty");
    status = clone_any(x->cli, &c);
    progress_end();
    if (status == 0)
        print(&c, (double)(monotonic_ns() - begun) / 1e9, x->json);
    close_fd(&c.dir);
    close_fd(&c.source);
    return status;
}

const struct family clone_command = {
    .name = "clone",
    .brief = "make a copy-on-write copy of a file or directory",
    .summary = "Make DEST a point-in-time copy of the file or directory SOURCE without copying any data. The two share their blocks\n"
               "until one of them is written. Owners, modes, times and links are preserved, but not locks, versions or the\n"
               "settings of directories.\n"
               "DEST must not exist and must be on the same mount; it appears atomically. SOURCE may be inside a snapshot.",
    .examples = "tercet clone /mnt/tercet/vm/base.img /mnt/tercet/vm/test.img",
    .commands = ONE_ROW(.args = "SOURCE DEST", .needs = NEEDS_MOUNT, .changes = true, .run = run),
};
