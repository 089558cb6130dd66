/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet versions FILE: the different states of a file that snapshots and the trash have, and one of them back in its place.
 *
 * A snapshot is looked into by the directory that the file is in today, wherever that was then. If that is a new one, the snapshots of
 * the directories above it are looked into by the path. States are told apart by size and times; nothing is read.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "common/config_value.h"
#include "common/names.h"
#include "common/schedule.h"
#include "common/text.h"
#include "common/versions.h"
#include "mount_ask.h"
#include "version_copy.h"

/* Where a state is: all NULL and 0: in the file itself. */
struct place {
    char *path, *snapshot; /* in a snapshot of that name */
    uint64_t dir, id;      /* in the trash */
};

struct versions {
    struct mount_ask mount;
    char dir[PATH_MAX];  /* the last directory on the path that is there */
    char rest[PATH_MAX]; /* the file, from there */
    int fd;              /* of dir */
    uint64_t keep;       /* for which removed files are kept there, in seconds */
    bool knows_keep;     /* else somebody else's directory */
    struct file_version *list;
    size_t n;
    uint32_t seen[4096]; /* numbers of the snapshots that were looked into */
    uint32_t n_seen;
};

static uint64_t ns_of(struct timespec t)
{
    return (uint64_t)t.tv_sec * NS_PER_S + (uint64_t)t.tv_nsec;
}

static void add(struct versions *v, struct file_version one, struct place where)
{
    struct place *it = tc_malloc(sizeof *it);

    *it = where;
    one.it = it;
    v->list = tc_realloc(v->list, (v->n + 1) * sizeof *v->list);
    v->list[v->n++] = one;
}

static void drop(void *arg)
{
    struct place *it = arg;

    free(it->path);
    free(it->snapshot);
    free(it);
}

/* ---- the path ---- */

/* @path as a directory that is there, and what follows. */
static int find_dir(struct versions *v, const char *path)
{
    const struct cli *cli = v->mount.cli;
    size_t at = strlen(path), end;
    struct stat st;

    if (at >= sizeof v->dir)
        return cli_failed(cli, "the path is too long");
    if (lstat(path, &st) == 0 && S_ISDIR(st.st_mode))
        return cli_failed(cli, "%s is a directory. Its snapshots are in %s/" SNAPSHOTS_NAME, path, path);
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
    return v->fd < 0 ? cli_failed(cli, "%s: %s", v->dir, strerror(errno)) : 0;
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
    char *path = tc_asprintf("%s/" SNAPSHOTS_NAME "/%.*s/%s", dir, (int)it->name.n, it->name.p, rest);
    struct stat st;

    if (lstat(path, &st) < 0 || S_ISDIR(st.st_mode)) {
        free(path);
        return;
    }
    v->seen[v->n_seen++] = it->k;
    add(v, (struct file_version){.at = it->made, .since = ns_of(st.st_ctim), .size = (uint64_t)st.st_size, .mtime = ns_of(st.st_mtim),
                            .ctime = ns_of(st.st_ctim)},
        (struct place){.path = path, .snapshot = tc_asprintf("%.*s", (int)it->name.n, it->name.p)});
}

static int look_from(struct versions *v, int fd, const char *dir, const char *rest)
{
    struct snapshot_list_req req = {.has_ctx = true};
    struct snapshot_list_res res;
    int r;

    do {
        r = mount_ask(&v->mount, fd, MSG_SNAPSHOT_LIST, &req, &res);
        if (r)
            return r;
        for (uint32_t i = 0; i < res.items.n; i++) {
            req.after = res.items.items[i].k;
            if (is_new(v, req.after))
                look_into(v, dir, rest, &res.items.items[i]);
        }
    } while (!res.eof);
    return 0;
}

/* The directories above, up to the root of the mount. */
static void look_above(struct versions *v)
{
    char dir[PATH_MAX], rest[2 * PATH_MAX];
    struct stat here, above;
    char *slash;

    if (!realpath(v->dir, dir) || fstat(v->fd, &here) < 0)
        return;
    snprintf(rest, sizeof rest, "%s", v->rest);
    while ((slash = strrchr(dir, '/')) && slash > dir) {
        char longer[2 * PATH_MAX];
        int fd;

        if (snprintf(longer, sizeof longer, "%s/%s", slash + 1, rest) >= (int)sizeof longer)
            return;
        memcpy(rest, longer, sizeof rest);
        *slash = '\0';
        fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        if (fd >= 0 && fstat(fd, &above) == 0 && above.st_dev == here.st_dev)
            (void)look_from(v, fd, dir, rest); /* whoever may not look there does without */
        else if (fd >= 0)
            *dir = '\0';
        if (fd >= 0)
            (void)close(fd);
    }
}

/* ---- the trash, and now ---- */

static int look_trash(struct versions *v)
{
    struct trash_list_req req = {.has_ctx = true, .here = true, .name = wire_str_of(v->rest), .max = 48};
    struct trash_list_res res;
    int r;

    if (strchr(v->rest, '/'))
        return 0; /* its directory is there, too */
    do {
        r = mount_ask(&v->mount, v->fd, MSG_TRASH_LIST, &req, &res);
        if (r)
            return r == -TC_E_PERM ? 0 : r;
        v->keep = res.keep;
        v->knows_keep = true;
        for (uint32_t i = 0; i < res.items.n; i++) {
            const struct trash_item *it = &res.items.items[i];

            if (!S_ISDIR(it->mode))
                add(v, (struct file_version){.at = it->removed, .since = MAX(it->mtime, it->btime), .size = it->bytes, .mtime = it->mtime},
                    (struct place){.dir = it->dir, .id = it->id});
        }
        req.after_id = res.after_id;
    } while (!res.eof);
    return 0;
}

static void look_now(struct versions *v)
{
    struct stat st;

    if (fstatat(v->fd, v->rest, &st, AT_SYMLINK_NOFOLLOW) == 0)
        add(v,
            (struct file_version){.at = VERSION_NOW, .since = ns_of(st.st_ctim), .size = (uint64_t)st.st_size,
                                  .mtime = ns_of(st.st_mtim), .ctime = ns_of(st.st_ctim)},
            (struct place){0});
}

/* ---- what is said ---- */

static const char *utc(uint64_t ns, char out[32])
{
    time_t at = (time_t)(ns / NS_PER_S);
    struct tm tm;

    if (ns == VERSION_NOW)
        return "now";
    (void)strftime(out, 32, "%Y-%m-%d %H:%M:%S", gmtime_r(&at, &tm));
    return out;
}

static void print_text(const char *s)
{
    for (; *s; s++) /* names may move a terminal */
        putchar((unsigned char)*s < 32 || *s == 127 ? '?' : *s);
}

static void print_list(const struct versions *v)
{
    char at[32], bytes[16];

    printf("%-19s  %10s  %s\n", "WHEN (UTC)", "SIZE", "WHERE");
    for (size_t i = 0; i < v->n; i++) {
        const struct file_version *one = &v->list[i];
        const struct place *it = one->it;

        printf("%-19s  %10s  ", utc(one->at, at), format_bytes(one->size, bytes));
        if (it->path)
            print_text(it->path);
        else
            printf("%s", it->id ? "in the trash" : "the file");
        if (one->same)
            printf(" (and %u older, the same)", one->same);
        putchar('\n');
    }
}

static json_t *version_json(const struct file_version *one)
{
    const struct place *it = one->it;
    json_t *o = json_pack("{s:s, s:I, s:f, s:i}", "where", it->path ? "snapshot" : it->id ? "trash" : "now", "bytes",
                          (json_int_t)one->size, "mtime", (double)one->mtime / 1e9, "same", (int)one->same);
    char *path = it->path ? text_to_utf8(it->path, strlen(it->path)) : NULL;

    if (one->at != VERSION_NOW)
        json_object_set_new(o, "when", json_real((double)one->at / 1e9));
    if (path)
        json_object_set_new(o, "path", json_string(path));
    if (it->id)
        json_object_set_new(o, "id", json_integer((json_int_t)it->id));
    free(path);
    return o;
}

static void print_json(const struct versions *v)
{
    json_t *list = json_array();

    for (size_t i = 0; i < v->n; i++)
        json_array_append_new(list, version_json(&v->list[i]));
    json_dumpf(list, stdout, JSON_INDENT(2));
    putchar('\n');
    json_decref(list);
}

/* ---- which one ---- */

/* "2026-12-18 14:00", "2026-12-18", "14:00", "2h" (ago), in UTC: the last moment of it. 0: none of these. */
static uint64_t read_when(const char *text)
{
    static const struct {
        const char *form;
        uint64_t length;
    } forms[] = {{"%Y-%m-%d %H:%M:%S", 1}, {"%Y-%m-%d %H:%M", 60}, {"%Y-%m-%d_%H%M", 60},
                 {"%Y-%m-%dT%H:%M:%SZ", 1}, {"%Y-%m-%d", 86400}, {"%H:%M", 60}};
    time_t now = time(NULL);
    uint64_t seconds;

    for (unsigned i = 0; i < ARRAY_SIZE(forms); i++) {
        struct tm tm;
        const char *end;

        (void)gmtime_r(&now, &tm);
        tm.tm_hour = tm.tm_min = tm.tm_sec = 0;
        end = strptime(text, forms[i].form, &tm);
        if (end && !*end)
            return ((uint64_t)timegm(&tm) + forms[i].length) * NS_PER_S - 1;
    }
    if (config_read_number(text, CONFIG_SECONDS, &seconds) && seconds < (uint64_t)now)
        return ((uint64_t)now - seconds) * NS_PER_S;
    return 0;
}

/* A snapshot's name is a time, too, and what the list says stands for just that. To be asked before the list is folded. */
static uint64_t when_of(const struct versions *v, const char *text)
{
    uint64_t when = 0;
    char at[32];

    for (size_t i = 0; i < v->n; i++) {
        const struct place *it = v->list[i].it;

        if (it->snapshot && strcmp(it->snapshot, text) == 0)
            return v->list[i].at;
        if (strcmp(utc(v->list[i].at, at), text) == 0)
            when = MAX(when, v->list[i].at);
    }
    return when ? when : read_when(text);
}

/* ---- back ---- */

static int bring_back(struct versions *v, const char *path, const struct file_version *one)
{
    const struct cli *cli = v->mount.cli;
    bool there = v->list[0].at == VERSION_NOW;
    const struct place *it = one->it;
    char *temp = version_temp(v->fd);
    struct trash_req req = {.has_ctx = true, .op = TRASH_RESTORE, .dir = it->dir, .id = it->id, .name = wire_str_of(temp)};
    struct trash_res res;
    int r = 0;

    if (it->path) {
        r = version_copy(cli, it->path, v->fd, temp);
    } else {
        int asked = mount_ask(&v->mount, v->fd, MSG_TRASH, &req, &res);

        if (asked)
            r = asked == -TC_E_NOENT ? cli_failed(cli, "%s: it is not in the trash any more", path) : mount_refused(&v->mount, path, asked);
    }
    if (r == 0 && renameat(v->fd, temp, v->fd, v->rest) < 0)
        r = cli_failed(cli, "%s: %s. What was to take its place is in %s/%s", path, strerror(errno), v->dir, temp);
    free(temp);
    if (r == 0 && !there)
        v->keep = 0;
    return r;
}

static int restore(struct versions *v, const char *path, uint64_t when, bool json)
{
    const struct cli *cli = v->mount.cli;
    const struct file_version *one = versions_at(v->list, v->n, when);
    bool there = v->list[0].at == VERSION_NOW;
    char at[32];
    int r;

    if (!one)
        return cli_failed(cli, "%s: nothing is kept of then; the oldest state is of %s", path, utc(v->list[v->n - 1].at, at));
    if (one->at == VERSION_NOW) {
        if (!json)
            printf("%s is as it was then; nothing was changed\n", path);
        return 0;
    }
    if (strchr(v->rest, '/'))
        return cli_failed(cli, "%s: its directory is not there. tercet trash restore may bring that back; or make it, and try again", path);
    if (there && !v->knows_keep && !v->list[0].same)
        return cli_failed(cli, "%s: what is there now could be lost: only the owner of %s sees whether removed files are kept there. "
                          "Rename the file, and try again", path, v->dir);
    if (there && !v->keep && !v->list[0].same)
        return cli_failed(cli, "%s: what is there now would be lost, for removed files are not kept in %s. See tercet trash keep", path,
                          v->dir);
    r = bring_back(v, path, one);
    if (r == 0 && json)
        printf("{\"restored\": %.3f}\n", (double)one->at / 1e9);
    else if (r == 0)
        printf("%s is as of %s%s\n", path, utc(one->at, at), there && v->keep ? "; what was there is in the trash" : "");
    return r;
}

/* ---- the command ---- */

static int run(struct versions *v, const char *path, const char *restore_as, bool json)
{
    uint64_t when;
    int r = find_dir(v, path);

    if (r)
        return r;
    if (strstr(v->dir, "/" SNAPSHOTS_NAME "/"))
        return cli_failed(v->mount.cli, "%s is in a snapshot. Name the file itself", path);
    r = look_from(v, v->fd, v->dir, v->rest);
    if (r == 0)
        r = look_trash(v);
    if (r)
        return mount_refused(&v->mount, v->dir, r);
    look_above(v);
    look_now(v);
    when = restore_as ? when_of(v, restore_as) : 0;
    v->n = versions_fold(v->list, v->n, drop);
    if (v->n == 0)
        return cli_failed(v->mount.cli, "%s: there is no such file, neither now nor in a snapshot or the trash", path);
    if (restore_as && !when)
        return cli_usage_error(v->mount.cli, "--restore=%s is no time: \"2026-12-18 14:00\", 2026-12-18, 14:00, 2h; in UTC, as in the list",
                               restore_as);
    if (when)
        return restore(v, path, when, json);
    if (json)
        print_json(v);
    else
        print_list(v);
    return 0;
}

int cmd_versions(int argc, char **argv)
{
    struct versions *v = tc_calloc(1, sizeof *v);
    const char *when = NULL;
    bool json = false;
    const struct cli_option options[] = {
        OPTION_JSON(&json),
        {.name = "restore", .value = "WHEN", .text = "put it back as it was then: \"2026-12-18 14:00\", 2h (ago), or a snapshot's name",
         .string = &when},
        {0},
    };
    struct cli cli = {
        .program = "tercet versions",
        .synopsis = "[--restore=WHEN] FILE",
        .summary = "The different states of a file that snapshots and the trash have, also of one that was removed.\n"
                   "--restore puts one in its place, whole and at once. Times are UTC.",
        .options = options,
        .config = true,
    };
    int status = 0;

    v->mount.cli = &cli;
    v->mount.what = "list of snapshots";
    v->fd = -1;
    if (cli_parse(&cli, argc, argv, &status))
        status = cli.n_args == 1 ? run(v, cli.args[0], when, json) : cli_usage_error(&cli, "one FILE is needed; see --help");
    for (size_t i = 0; i < v->n; i++)
        drop(v->list[i].it);
    free(v->list);
    if (v->fd >= 0)
        (void)close(v->fd);
    wire_arena_fini(&v->mount.a);
    free(v);
    return status;
}
