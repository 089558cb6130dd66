/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet versions FILE: lists the previous versions of a file that are in snapshots and in the trash, along with the current one. With
 * --restore, it atomically replaces the file with the version from a given time or snapshot. It refuses if the current version would then
 * be neither in the trash nor in a snapshot, or if an SQLite journal of the current version would be applied to the restored one. The file
 * may have been deleted, and all requests go through the mount.
 *
 * Snapshots are searched through the directory that contains the file today, even if that directory had another path at the time. In case
 * the directory is newer than a snapshot, the snapshots of its ancestors are also searched by path. Versions are shown as one entry only if
 * they are the same unchanged inode.
 */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/files/trash.h"
#include "cli/files/version_copy.h"
#include "namespace/journal_rule.h"
#include "namespace/versions.h"

static const char *wanted; /* the value of --restore, or NULL */

/* Where a version is. The file itself has no id, and has a snapshot only once an identical one is folded into it. */
struct place {
    const char *path, *snapshot; /* its path in a snapshot, and that snapshot's name */
    uint64_t dir, id;            /* in the trash */
};

struct versions {
    const struct cli *cli;
    char dir[PATH_MAX];         /* the deepest directory on the path that exists */
    char rest[PATH_MAX];        /* the rest of the path, relative to dir */
    int fd;                     /* of dir */
    char snapdir[NAME_MAX + 1]; /* the name of the snapshot directory; empty if the mount hides it */
    uint64_t keep;              /* the trash retention of dir, in seconds */
    bool knows_keep;            /* false if the caller may not read the directory's trash */
    struct file_version *list;
    size_t n;
    struct wire_arena places;
    uint32_t seen[4096]; /* the numbers of the snapshots in which a version was found */
    uint32_t n_seen;
    bool is_snapshot; /* a snapshot has the wanted name, whether or not it contains the file */
};

static uint64_t ns_of(struct timespec t)
{
    return (uint64_t)t.tv_sec * NS_PER_S + (uint64_t)t.tv_nsec;
}

static void add(struct versions *v, struct file_version one, struct place where)
{
    struct place *it = pool_alloc(&v->places, sizeof *it);

    *it = where;
    one.it = it;
    v->list = tc_realloc(v->list, (v->n + 1) * sizeof *v->list);
    v->list[v->n++] = one;
}

static void merge(void *newer, void *older)
{
    struct place *it = newer, *was = older;

    if (!it->snapshot) {
        it->path = was->path;
        it->snapshot = was->snapshot;
    }
}

static struct file_version version_of(const struct stat *st, uint64_t at)
{
    return (struct file_version){.at = at, .since = ns_of(st->st_ctim), .size = (uint64_t)st->st_size, .mtime = ns_of(st->st_mtim),
                                 .ctime = ns_of(st->st_ctim), .ino = ino_count(st->st_ino)};
}

/* ---- the path ---- */

/* Splits @path into its deepest existing directory and the rest. */
static int find_dir(struct versions *v, const char *path)
{
    const struct cli *cli = v->cli;
    size_t at = strlen(path), end;
    struct stat st;

    if (at >= sizeof v->dir)
        return cli_failed(cli, "the path is too long");
    if (lstat(path, &st) == 0 && S_ISDIR(st.st_mode))
        return cli_failed(cli, "%s is a directory; use tercet snapshot list for directories", cli_quote(path));
    while (at > 0 && path[at - 1] == '/')
        at--;
    end = at;
    do {
        while (at > 0 && path[at - 1] != '/')
            at--;
        snprintf(v->rest, sizeof v->rest, "%.*s", (int)(end - at), path + at);
        while (at > 1 && path[at - 1] == '/')
            at--;
        snprintf(v->dir, sizeof v->dir, "%.*s", at ? (int)at : 1, at ? path : ".");
        v->fd = open(v->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    } while (v->fd < 0 && (errno == ENOENT || errno == ENOTDIR) && at > 0 && strcmp(v->dir, "/") != 0);
    if (v->fd < 0)
        return cli_fail_on(cli, v->dir, errno);
    if (!mount_has_fd(v->fd))
        return mount_not_tercet(cli, path);
    if (fstat(v->fd, &st) == 0 && ino_is_view(st.st_ino))
        return cli_fail(cli, FAIL_REFUSED, "%s is inside a snapshot; use the path of the live file", cli_quote(path));
    mount_snapdir(v->fd, v->snapdir);
    return 0;
}

/* ---- snapshots ---- */

static bool is_new(struct versions *v, uint32_t k)
{
    for (uint32_t i = 0; i < v->n_seen; i++) {
        if (v->seen[i] == k)
            return false;
    }
    return v->n_seen < ARRAY_SIZE(v->seen);
}

static void look_into(struct versions *v, const char *dir, const char *rest, const struct snapshot_item *it)
{
    char *path = tc_asprintf("%s/%s/%.*s/%s", dir, v->snapdir, (int)it->name.n, it->name.p, rest);
    struct stat st;

    if (wanted && strlen(wanted) == it->name.n && memcmp(wanted, it->name.p, it->name.n) == 0)
        v->is_snapshot = true;
    if (*v->snapdir && lstat(path, &st) == 0 && !S_ISDIR(st.st_mode) && ino_is_view(st.st_ino)) {
        v->seen[v->n_seen++] = it->k;
        add(v, version_of(&st, it->made), (struct place){.path = pool_copy(&v->places, path, strlen(path)),
                                                         .snapshot = pool_copy(&v->places, it->name.p, it->name.n)});
    }
    free(path);
}

static int look_from(struct versions *v, int fd, const char *dir, const char *rest)
{
    struct snapshot_cursor c = {.fd = fd};

    for (const struct snapshot_item *it; (it = snapshot_next(&c));) {
        if (is_new(v, it->k))
            look_into(v, dir, rest, it);
    }
    return c.status;
}

/* Searches the snapshots of the ancestor directories, up to the root of the mount. */
static void look_above(struct versions *v)
{
    char dir[PATH_MAX], *whole;
    struct stat here, above;
    bool outside = false; /* of the mount */

    if (!realpath(v->dir, dir) || fstat(v->fd, &here) < 0)
        return;
    whole = tc_asprintf("%s/%s", dir, v->rest);
    for (char *slash; !outside && (slash = strrchr(dir, '/')) && slash > dir;) {
        int fd;

        *slash = '\0';
        fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        outside = fd >= 0 && (fstat(fd, &above) < 0 || above.st_dev != here.st_dev);
        if (fd >= 0 && !outside) /* Inaccessible directories are skipped. */
            (void)look_from(v, fd, dir, whole + (slash - dir) + 1);
        close_fd(&fd);
    }
    free(whole);
}

/* ---- the trash and the current file ---- */

static int look_trash(struct versions *v)
{
    struct trash_entries found = {0};
    int r;

    if (strchr(v->rest, '/'))
        return 0; /* Its directory has been deleted too. */
    r = trash_read(v->fd, (struct trash_list_req){.here = true, .name = wire_str_of(v->rest)}, &found);
    v->keep = found.keep;
    v->knows_keep = r == 0;
    for (size_t i = 0; i < found.n; i++) {
        if (!S_ISDIR(found.items[i].mode))
            add(v, found.items[i].version, (struct place){.dir = found.items[i].dir, .id = found.items[i].id});
    }
    trash_entries_free(&found);
    return r == -TC_E_PERM ? 0 : r;
}

static void look_now(struct versions *v)
{
    struct stat st;

    if (fstatat(v->fd, v->rest, &st, AT_SYMLINK_NOFOLLOW) == 0)
        add(v, version_of(&st, VERSION_NOW), (struct place){0});
}

/* ---- output ---- */

static void print_list(const struct versions *v)
{
    char at[32], bytes[16];

    printf("%-25s  %10s  %s\n", "TIME", "SIZE", "LOCATION");
    for (size_t i = 0; i < v->n; i++) {
        const struct file_version *one = &v->list[i];
        const struct place *it = one->it;
        uint32_t older = one->same - (one->at == VERSION_NOW && it->path);

        printf("%-25s  %10s  ", one->at == VERSION_NOW ? "now" : format_time(one->at, at), format_bytes(one->size, bytes));
        if (one->at == VERSION_NOW)
            printf("current file%s", it->path ? ", same as " : "");
        if (it->path)
            fputs(cli_quote(it->path), stdout);
        else if (it->id)
            printf("in the trash");
        if (older)
            printf(" (and %u older identical version%s)", older, plural(older));
        putchar('\n');
    }
}

static json_t *version_json(const struct file_version *one)
{
    const struct place *it = one->it;
    json_t *o = json_pack("{s:s, s:I, s:f, s:i}", "where", one->at == VERSION_NOW ? "now" : it->path ? "snapshot" : "trash", "bytes",
                          (json_int_t)one->size, "mtime", (double)one->mtime / 1e9, "same", (int)one->same);

    if (one->at != VERSION_NOW)
        json_object_set_new(o, "when", json_real((double)one->at / 1e9));
    if (it->path)
        json_object_set_new(o, "path", json_name(it->path));
    if (it->snapshot)
        json_object_set_new(o, "snapshot", json_name(it->snapshot));
    if (it->id)
        json_object_set_new(o, "id", json_integer((json_int_t)it->id));
    return o;
}

static void print_json(const struct versions *v)
{
    json_t *list = json_array();

    for (size_t i = 0; i < v->n; i++)
        json_array_append_new(list, version_json(&v->list[i]));
    json_print(list);
}

/* ---- choosing a version ---- */

/* The time that --restore names. One that the list shows stands for exactly that version. Returns 0 or an exit status. */
static int read_when(const struct versions *v, uint64_t *ret)
{
    struct parsed_time period;

    if (cli_time(v->cli, "time or snapshot name", wanted, CLI_TIME_UTC | CLI_TIME_END | CLI_TIME_PAST, ret) != 0)
        return CLI_USAGE;
    period = parse_time(wanted, *ret, ZONE_UTC);
    for (size_t i = 0; i < v->n && period.last - period.first == NS_PER_S - 1; i++) {
        if (v->list[i].at >= period.first && v->list[i].at <= period.last) {
            *ret = v->list[i].at;
            break;
        }
    }
    return 0;
}

/* Of several snapshots with the wanted name, that of the nearest directory was found first. */
static const struct file_version *in_wanted_snapshot(const struct versions *v)
{
    for (size_t i = 0; i < v->n; i++) {
        const struct place *it = v->list[i].it;

        if (it->snapshot && strcmp(it->snapshot, wanted) == 0)
            return &v->list[i];
    }
    return NULL;
}

/* Sorts the list, and finds the version that --restore names. The name of a snapshot is never taken for a time. */
static int choose(struct versions *v, const char *path, struct file_version *ret)
{
    const struct file_version *one = in_wanted_snapshot(v);
    const struct cli *cli = v->cli;
    uint64_t when;
    char at[32];

    if (one)
        *ret = *one;
    versions_sort(v->list, v->n);
    if (one)
        return 0;
    if (v->is_snapshot && !*v->snapdir)
        return cli_fail(cli, FAIL_REFUSED, "%s: this mount hides snapshots (snapdir=none); restore from another mount", cli_quote(path));
    if (v->is_snapshot)
        return cli_fail(cli, FAIL_NOT_FOUND, "%s: the snapshot %s does not contain this file, or you may not read it there",
                        cli_quote(path), cli_quote(wanted));
    if (read_when(v, &when) != 0)
        return CLI_USAGE;
    one = versions_at(v->list, v->n, when);
    if (!one)
        return cli_fail(cli, FAIL_NOT_FOUND, "%s: no version is that old; the oldest is from %s", cli_quote(path),
                        v->list[v->n - 1].at == VERSION_NOW ? "now" : format_time(v->list[v->n - 1].at, at));
    *ret = *one;
    return 0;
}

/* ---- restoring ---- */

/*
 * Lets the metadata cluster exchange the file for the version in one step, which needs no quota for both at once. Returns false if it
 * cannot: because of its release or feature level, the file's type or its owner. Nothing has changed then.
 */
static bool replace_in_place(struct versions *v, const char *path, const struct place *it, int *ret_status)
{
    struct trash_req req = {.op = TRASH_RESTORE, .id = it->id, .name = wire_str_of(v->rest), .replace = true};
    struct trash_res res;
    struct stat st;
    int r;

    if (fstat(v->fd, &st) < 0)
        return false;
    req.dir = it->path ? st.st_ino : it->dir;
    if (it->path && lstat(it->path, &st) < 0)
        return false;
    req.version = it->path ? st.st_ino : 0;
    r = trash_ask_change(v->fd, &req, &res);
    if (r == -TC_E_OPNOTSUPP || r == -TC_E_VERSION || r == -TC_E_EXIST || r == -TC_E_NOENT || r == -TC_E_PERM)
        return false;
    *ret_status = r ? mount_report_error(v->cli, "snapshot lists", path, r) : 0;
    return true;
}

static int bring_back(struct versions *v, const char *path, const struct file_version *one)
{
    const struct cli *cli = v->cli;
    const struct place *it = one->it;
    char *temp = version_temp(v->fd);
    struct trash_req req = {.op = TRASH_RESTORE, .dir = it->dir, .id = it->id, .name = wire_str_of(temp)};
    struct trash_res res;
    int r = 0;

    if (it->path) {
        r = version_copy(cli, it->path, v->fd, temp);
    } else {
        int asked;

        do
            asked = trash_ask_change(v->fd, &req, &res);
        while (asked == 0 && res.more);
        if (asked == -TC_E_NOENT)
            r = cli_fail(cli, FAIL_NOT_FOUND, "%s: that version is no longer in the trash", cli_quote(path));
        else if (asked)
            r = mount_report_error(cli, "snapshot lists", path, asked);
    }
    if (r == 0 && renameat(v->fd, temp, v->fd, v->rest) < 0)
        r = cli_fail(cli, FAIL_INCOMPLETE, "%s: %s. The restored version is in %s/%s", cli_quote(path), strerror(errno), cli_quote(v->dir),
                     temp);
    else if (r == 0 && fsync(v->fd) < 0)
        r = cli_fail(cli, FAIL_INCOMPLETE, "%s: the restore may not be durable: %s", cli_quote(path), strerror(errno));
    free(temp);
    return r;
}

/* Returns true if a snapshot contains the current version of the file. */
static bool is_in_a_snapshot(const struct versions *v)
{
    for (size_t i = 1; i < v->n; i++) {
        if (versions_same(&v->list[0], &v->list[i]))
            return true;
    }
    return false;
}

/* Returns the suffix of a journal that SQLite would apply to the file @path in @dir, or NULL. One that cannot be read counts too. */
static const char *active_journal(int dir, const char *path)
{
    for (enum journal_kind kind = JOURNAL_ROLLBACK; kind < JOURNAL_SHM; kind++) {
        char *name = tc_asprintf("%s%s", path, journal_suffix(kind)), head[JOURNAL_MAGIC_BYTES];
        struct stat st;
        bool has_data = fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISREG(st.st_mode) && st.st_size > 0;
        int fd = has_data ? openat(dir, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC) : -1;
        ssize_t n = fd < 0 ? -1 : read(fd, head, sizeof(head));

        close_fd(&fd);
        free(name);
        if (has_data && (n < 0 || journal_is_active(head, (size_t)n)))
            return journal_suffix(kind);
    }
    return NULL;
}

static int restore(struct versions *v, const char *path, bool json)
{
    const struct cli *cli = v->cli;
    struct file_version chosen = {0};
    const struct file_version *one = &chosen;
    int r = choose(v, path, &chosen);
    bool there = v->list[0].at == VERSION_NOW;
    const char *journal, *saved;
    char at[32];

    if (r)
        return r;
    if (there && versions_same(one, &v->list[0])) {
        if (!json)
            printf("%s already matches that version; nothing was changed\n", cli_quote(path));
        return 0;
    }
    if (strchr(v->rest, '/'))
        return cli_fail(cli, FAIL_NOT_FOUND, "%s: its directory does not exist; create it, or restore it with tercet trash restore",
                        cli_quote(path));
    if (there && !v->knows_keep && !is_in_a_snapshot(v))
        return cli_fail(cli, FAIL_REFUSED, "%s: the current version could be lost, because only the owner of %s can check whether the "
                        "trash is enabled there; rename the file and try again", cli_quote(path), cli_quote(v->dir));
    if (there && !v->keep && !is_in_a_snapshot(v))
        return cli_fail(cli, FAIL_REFUSED, "%s: the current version would be lost, because the trash is disabled for %s; rename the file "
                        "first, or see tercet trash keep", cli_quote(path), cli_quote(v->dir));
    journal = active_journal(v->fd, v->rest);
    if (journal)
        return cli_fail(cli, FAIL_REFUSED, "%s: SQLite would corrupt the restored version with the current %s file; close the database, or "
                        "rename that file, and try again", cli_quote(path), journal);
    if (!there || !replace_in_place(v, path, one->it, &r))
        r = bring_back(v, path, one);
    saved = ((const struct place *)one->it)->path;
    journal = r == 0 && saved ? active_journal(AT_FDCWD, saved) : NULL;
    if (journal)
        cli_note(cli, "this version is incomplete without the %s file beside %s; copy that too before you open the database", journal,
                 cli_quote(saved));
    if (r == 0 && json) {
        uint64_t ms = (one->at + NS_PER_MS / 2) / NS_PER_MS;

        json_print_line(json_pack("{s:f}", "restored", (double)ms / 1e3));
    } else if (r == 0) {
        printf("Restored %s to its version of %s%s\n", cli_quote(path), format_time(one->at, at),
               there && v->keep ? "; the replaced version is in the trash" : "");
    }
    return r;
}

/* ---- the command ---- */

static int list_or_restore(struct versions *v, const char *path, bool json)
{
    int r = find_dir(v, path);

    if (r)
        return r;
    look_now(v); /* first, because it makes another mount commit a truncate that it holds back */
    r = look_from(v, v->fd, v->dir, v->rest);
    if (r == 0)
        r = look_trash(v);
    if (r)
        return mount_report_error(v->cli, "snapshot lists", v->dir, r);
    look_above(v);
    if (v->n == 0)
        return cli_fail(v->cli, FAIL_NOT_FOUND, "%s: no such file, and no previous version in a snapshot or the trash",
                        cli_quote(path));
    if (wanted)
        return restore(v, path, json);
    v->n = versions_fold(v->list, v->n, merge);
    if (json)
        print_json(v);
    else
        print_list(v);
    return 0;
}

static int run(struct context *c)
{
    struct versions v = {.cli = c->cli, .fd = -1, .places.limit = SIZE_MAX};
    int status = list_or_restore(&v, c->cli->args[0], c->json);

    wire_arena_fini(&v.places);
    free(v.list);
    close_fd(&v.fd);
    return status;
}

static const struct cli_option options[] = {
    {.name = "restore", .value = "WHEN", .text = "restore the version from a time or a snapshot", .string = &wanted},
    {0},
};

const struct family versions_command = {
    .name = "versions",
    .brief = "list and restore previous versions of a file",
    .summary = "List the previous versions of a file that are in snapshots and in the trash, even if the file has been deleted.\n"
               "--restore replaces the file atomically with one of them, and moves the current version to the trash.\n"
               "WHEN is the name of a snapshot, or a time as shown in the list. A date or time without a zone is in UTC.",
    .examples = "tercet versions report.odt\n"
                "tercet versions --restore='2 hours ago' report.odt\n"
                "tercet versions --restore='2026-12-18 14:00 +0100' report.odt",
    .options = options,
    .commands = ONE_ROW(.args = "FILE", .options = "*", .needs = NEEDS_MOUNT, .changes = true, .run = run),
};
