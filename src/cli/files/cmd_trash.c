/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet trash: what was removed is listed, comes back, or goes for good. The mount is asked, with the rights of whoever asks.
 *
 * A path that is gone is found from the last directory on it that is there: each further name is the one that was removed last from
 * the directory before it, which may be in the trash itself.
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
#include "common/text.h"
#include "mount_ask.h"

#define PAGE 48u /* names asked for at once; fewer if they are long */

struct trash {
    const struct cli *cli;
    struct mount_ask mount;
    bool json;
    const char *to, *since;
    uint64_t id;
};

/* ---- the mount ---- */

static int ask_list(struct trash *t, int fd, struct trash_list_req *req, struct trash_list_res *res)
{
    int r;

    req->has_ctx = true;
    req->max = req->max ? req->max : PAGE;
    while ((r = mount_ask(&t->mount, fd, MSG_TRASH_LIST, req, res)) == -E2BIG && req->max > 1)
        req->max /= 2;
    return r;
}

static int ask_change(struct trash *t, int fd, struct trash_req *req, struct trash_res *res)
{
    req->has_ctx = true;
    return mount_ask(&t->mount, fd, MSG_TRASH, req, res);
}

static int said(const struct trash *t, const char *path, int r)
{
    if (r == -TC_E_PERM)
        return cli_failed(t->cli, "%s: only its owner and root may use what was removed from a directory", path);
    if (r == -TC_E_VERSION)
        return cli_failed(t->cli, "a metadata member runs a version that has no trash, or is down: tercet status names it. Nothing was "
                          "changed");
    return mount_refused(&t->mount, path, r);
}

/* ---- words ---- */

static const char *when(uint64_t ns, char out[32])
{
    time_t at = (time_t)(ns / NS_PER_S), now = time(NULL);
    struct tm tm, today;

    (void)localtime_r(&now, &today);
    (void)localtime_r(&at, &tm);
    (void)strftime(out, 32, tm.tm_yday == today.tm_yday && tm.tm_year == today.tm_year ? "%H:%M:%S" : "%Y-%m-%d %H:%M", &tm);
    return out;
}

static const char *how_long(uint64_t seconds, char out[32])
{
    static const struct {
        uint64_t seconds;
        const char *name;
    } units[] = {{86400, "day"}, {3600, "hour"}, {60, "minute"}, {1, "second"}};
    unsigned i = 0;

    while (seconds % units[i].seconds)
        i++;
    snprintf(out, 32, "%" PRIu64 " %s%s", seconds / units[i].seconds, units[i].name, seconds == units[i].seconds ? "" : "s");
    return out;
}

/* "10:00", "2026-12-18", "2026-12-18 10:00", "2h" (ago) as a time; 0: none of these. */
static uint64_t read_since(const char *text)
{
    static const char *const forms[] = {"%Y-%m-%d %H:%M:%S", "%Y-%m-%d %H:%M", "%Y-%m-%d", "%H:%M:%S", "%H:%M"};
    time_t now = time(NULL);
    uint64_t seconds;

    for (unsigned i = 0; i < ARRAY_SIZE(forms); i++) {
        struct tm tm;
        const char *end;

        (void)localtime_r(&now, &tm);
        tm.tm_hour = tm.tm_min = tm.tm_sec = 0;
        tm.tm_isdst = -1;
        end = strptime(text, forms[i], &tm);
        if (end && !*end)
            return (uint64_t)mktime(&tm) * NS_PER_S;
    }
    if (config_read_number(text, CONFIG_SECONDS, &seconds) && seconds < (uint64_t)now)
        return ((uint64_t)now - seconds) * NS_PER_S;
    return 0;
}

/* Names may move a terminal. */
static void print_name(const char *p, uint32_t n)
{
    for (uint32_t i = 0; i < n; i++)
        putchar((unsigned char)p[i] < 32 || p[i] == 127 ? '?' : p[i]);
}

/* ---- list ---- */

struct line {
    uint64_t removed, until, id, files, bytes, dir;
    uint32_t mode;
    char *path, *by;
};

struct lines {
    struct line *items;
    size_t n, cap;
    uint64_t keep, from;
};

static int newest_first(const void *a, const void *b)
{
    const struct line *x = a, *y = b;

    return x->removed != y->removed ? (x->removed < y->removed ? 1 : -1) : x->id < y->id ? 1 : -1;
}

static void lines_add(struct lines *l, const struct trash_item *it)
{
    char *path = tc_malloc((size_t)it->path.n + it->name.n + 2), *by = tc_malloc((size_t)it->by.n + 1);
    size_t n = it->path.n;

    if (n) {
        memcpy(path, it->path.p, n);
        path[n++] = '/';
    }
    memcpy(path + n, it->name.p, it->name.n);
    path[n + it->name.n] = '\0';
    if (it->by.n)
        memcpy(by, it->by.p, it->by.n);
    by[it->by.n] = '\0';
    if (l->n == l->cap) {
        l->cap = l->cap ? 2 * l->cap : 64;
        l->items = tc_realloc(l->items, l->cap * sizeof *l->items);
    }
    l->items[l->n++] = (struct line){.removed = it->removed, .until = it->until, .id = it->id, .files = it->files, .bytes = it->bytes,
                                     .dir = it->dir, .mode = it->mode, .path = path, .by = by};
}

static void lines_free(struct lines *l)
{
    for (size_t i = 0; i < l->n; i++) {
        free(l->items[i].path);
        free(l->items[i].by);
    }
    free(l->items);
}

static int read_lines(struct trash *t, int fd, const char *dir, uint64_t since, struct lines *l)
{
    struct trash_list_req req = {.since = since};
    struct trash_list_res res;
    int r;

    do {
        r = ask_list(t, fd, &req, &res);
        if (r)
            return said(t, dir, r);
        for (uint32_t i = 0; i < res.items.n; i++)
            lines_add(l, &res.items.items[i]);
        req.after = res.after;
        req.after_id = res.after_id;
        l->keep = res.keep;
        l->from = res.from;
    } while (!res.eof);
    if (l->n)
        qsort(l->items, l->n, sizeof *l->items, newest_first);
    return 0;
}

static const char *kind_of(uint32_t mode)
{
    return S_ISDIR(mode) ? "directory" : S_ISREG(mode) ? "file" : S_ISLNK(mode) ? "symlink" : "special";
}

static void print_json(const struct lines *l, const char *dir)
{
    json_t *o = json_object(), *list = json_array();

    for (size_t i = 0; i < l->n; i++) {
        const struct line *it = &l->items[i];
        char *path = text_to_utf8(it->path, strlen(it->path)), *by = text_to_utf8(it->by, strlen(it->by));
        json_t *one = json_pack("{s:s, s:s, s:I, s:f, s:f, s:I, s:s}", "path", path, "type", kind_of(it->mode), "bytes",
                                (json_int_t)it->bytes, "removed", (double)it->removed / 1e9, "until", (double)it->until / 1e9, "id",
                                (json_int_t)it->id, "by", by);

        if (S_ISDIR(it->mode))
            json_object_set_new(one, "files", json_integer((json_int_t)it->files));
        json_array_append_new(list, one);
        free(path);
        free(by);
    }
    json_object_set_new(o, "directory", json_string(dir));
    json_object_set_new(o, "keep_seconds", json_integer((json_int_t)l->keep));
    json_object_set_new(o, "removed", list);
    json_dumpf(o, stdout, JSON_INDENT(2));
    putchar('\n');
    json_decref(o);
}

static void print_lines(const struct lines *l)
{
    char at[32], bytes[16];

    printf("%-16s  %10s  %-20s  %s\n", "REMOVED", "SIZE", "BY", "WHAT");
    for (size_t i = 0; i < l->n; i++) {
        const struct line *it = &l->items[i];

        printf("%-16s  %10s  %-20s  ", when(it->removed, at), format_bytes(it->bytes, bytes), *it->by ? it->by : "-");
        print_name(it->path, (uint32_t)strlen(it->path));
        if (S_ISDIR(it->mode))
            printf("/ (%" PRIu64 " %s)", it->files, it->files == 1 ? "file" : "files");
        putchar('\n');
    }
}

static int do_list(struct trash *t, int n, char **dirs)
{
    const char *dir = n ? dirs[0] : ".";
    uint64_t since = t->since ? read_since(t->since) : 0;
    struct lines l = {0};
    char text[32];
    int fd, status;

    if (n > 1)
        return cli_usage_error(t->cli, "one DIR at a time");
    if (t->since && !since)
        return cli_usage_error(t->cli, "--since=%s is no time: 10:00, 2026-12-18, \"2026-12-18 10:00\", 2h", t->since);
    fd = mount_open(&t->mount, dir);
    if (fd < 0)
        return CLI_FAILED;
    status = read_lines(t, fd, dir, since, &l);
    if (status == 0 && t->json)
        print_json(&l, dir);
    else if (status == 0 && l.n)
        print_lines(&l);
    else if (status == 0 && l.keep)
        printf("nothing is in the trash%s; what is removed from %s is kept for %s\n", since ? " since then" : "", dir,
               how_long(l.keep, text));
    else if (status == 0)
        printf("nothing is in the trash; what is removed from %s is not kept. See tercet trash keep\n", dir);
    lines_free(&l);
    (void)close(fd);
    return status;
}

/* ---- restore ---- */

struct lost {
    int fd;               /* the last directory on the path that is there */
    char above[PATH_MAX]; /* its path */
    char *names[256];     /* what follows */
    unsigned n;
    struct trash_item it; /* of the last name */
};

/* @path is changed. */
static int find_above(const struct trash *t, char *path, struct lost *l)
{
    size_t len = strlen(path);

    while (len > 1 && path[len - 1] == '/')
        path[--len] = '\0';
    for (;;) {
        char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;

        if (!*name || strcmp(name, ".") == 0 || strcmp(name, "..") == 0 || l->n == ARRAY_SIZE(l->names))
            return cli_failed(t->cli, "%s: name what was removed", path);
        memmove(&l->names[1], &l->names[0], l->n * sizeof l->names[0]);
        l->names[0] = name;
        l->n++;
        if (slash)
            *slash = '\0';
        snprintf(l->above, sizeof l->above, "%s", !slash ? "." : slash == path ? "/" : path);
        l->fd = open(l->above, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        if (l->fd >= 0)
            return 0;
        if (errno != ENOENT && errno != ENOTDIR)
            return cli_failed(t->cli, "%s: %s", l->above, strerror(errno));
        if (!slash || slash == path)
            return cli_failed(t->cli, "%s: %s", l->above, strerror(ENOENT));
    }
}

/* The newest of that name, or the one with --id. */
static int find_name(struct trash *t, struct lost *l, unsigned i, bool last)
{
    struct trash_list_req req = {.dir = i ? l->it.ino : 0, .here = true, .name = wire_str_of(l->names[i])};
    struct trash_list_res res;
    bool found = false;
    int r;

    do {
        r = ask_list(t, l->fd, &req, &res);
        if (r)
            return said(t, l->above, r);
        for (uint32_t k = 0; k < res.items.n; k++) {
            if (last && t->id && res.items.items[k].id != t->id)
                continue;
            l->it = res.items.items[k]; /* its strings are not used */
            found = true;
        }
        req.after_id = res.after_id;
    } while (!res.eof);
    if (found)
        return 0;
    if (res.keep == 0 && i == 0)
        return cli_failed(t->cli, "%s is not in the trash of %s: what is removed there is not kept", l->names[i], l->above);
    return cli_failed(t->cli, "%s is not in the trash of %s%s; see tercet trash list", l->names[i], l->above,
                      i ? " or what was removed from it" : "");
}

/* Where it goes: @l's directory, or that of --to. */
static int open_target(const struct trash *t, const struct lost *l, char *to, const char **ret_name)
{
    struct stat from, there;
    char *slash;
    int fd;

    *ret_name = l->names[l->n - 1];
    if (!t->to)
        return dup(l->fd);
    snprintf(to, PATH_MAX, "%s", t->to);
    fd = open(to, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        while (strlen(to) > 1 && to[strlen(to) - 1] == '/')
            to[strlen(to) - 1] = '\0';
        slash = strrchr(to, '/');
        *ret_name = slash ? slash + 1 : to;
        if (slash)
            *slash = '\0';
        fd = open(!slash ? "." : slash == to ? "/" : to, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    }
    if (fd < 0) {
        (void)cli_failed(t->cli, "--to=%s: %s", t->to, strerror(errno));
        return -1;
    }
    if (fstat(fd, &there) == 0 && fstat(l->fd, &from) == 0 && there.st_dev != from.st_dev) {
        (void)cli_failed(t->cli, "--to=%s is not on the same mount as %s", t->to, l->above);
        (void)close(fd);
        return -1;
    }
    return fd;
}

static int bring_back(struct trash *t, const struct lost *l, int fd, const char *path, const char *name)
{
    struct trash_req req = {.op = TRASH_RESTORE, .dir = l->it.dir, .id = l->it.id, .name = wire_str_of(name)};
    const struct trash_item it = l->it;
    struct trash_res res;
    char bytes[16];
    int r;

    do
        r = ask_change(t, fd, &req, &res);
    while (r == 0 && res.more);
    if (r == -TC_E_EXIST)
        return cli_failed(t->cli, "%s: the name is taken again, and nothing was changed. --to=PLACE puts what was removed there", path);
    if (r == -TC_E_NOENT)
        return cli_failed(t->cli, "%s: it is not in the trash any more", path);
    if (r)
        return said(t, path, r);
    if (t->json)
        return 0;
    if (S_ISDIR(it.mode))
        printf("%s is back%s%s: %" PRIu64 " files, %s\n", path, t->to ? " as " : "", t->to ? t->to : "", it.files,
               format_bytes(it.bytes, bytes));
    else
        printf("%s is back%s%s: %s\n", path, t->to ? " as " : "", t->to ? t->to : "", format_bytes(it.bytes, bytes));
    return 0;
}

static int restore_one(struct trash *t, const char *path)
{
    char copy[PATH_MAX], top[PATH_MAX], to[PATH_MAX];
    struct lost *l = tc_calloc(1, sizeof *l);
    const char *name;
    int status, fd;

    l->fd = -1;
    if (snprintf(copy, sizeof copy, "%s", path) >= (int)sizeof copy)
        status = cli_failed(t->cli, "the path is too long");
    else
        status = find_above(t, copy, l);
    for (unsigned i = 0; status == 0 && i < l->n; i++)
        status = find_name(t, l, i, i + 1 == l->n);
    if (status == 0 && l->n > 1 && !t->to) {
        snprintf(top, sizeof top, "%.*s", (int)(l->names[1] - 1 - copy), path);
        status = cli_failed(t->cli, "%s was removed, too: \"tercet trash restore %s\" brings back all of it, --to=PLACE only what you "
                            "named", top, top);
    }
    if (status == 0) {
        fd = open_target(t, l, to, &name);
        status = fd < 0 ? CLI_FAILED : bring_back(t, l, fd, path, name);
        if (fd >= 0)
            (void)close(fd);
    }
    if (l->fd >= 0)
        (void)close(l->fd);
    free(l);
    return status;
}

static int do_restore(struct trash *t, int n, char **paths)
{
    int status = 0;

    if (n == 0)
        return cli_usage_error(t->cli, "restore what? Name its path of before; tercet trash list shows what there is");
    if ((t->to || t->id) && n > 1)
        return cli_usage_error(t->cli, "--to and --id are for one PATH");
    for (int i = 0; i < n; i++)
        status = restore_one(t, paths[i]) ? CLI_FAILED : status; /* the others come back all the same */
    if (t->json && status == 0)
        printf("{\"restored\": %d}\n", n);
    return status;
}

/* ---- empty, keep ---- */

static int do_empty(struct trash *t, int n, char **dirs)
{
    const char *dir = n ? dirs[0] : ".";
    uint64_t files = 0, bytes = 0, pairs[2 * TRASH_PAIRS_MAX];
    struct lines l = {0};
    char text[16];
    int fd, status;

    if (n > 1)
        return cli_usage_error(t->cli, "one DIR at a time");
    fd = mount_open(&t->mount, dir);
    if (fd < 0)
        return CLI_FAILED;
    status = read_lines(t, fd, dir, 0, &l);
    for (size_t at = 0; status == 0 && at < l.n;) {
        struct trash_req req = {.op = TRASH_DROP, .drop = {pairs, 0}};
        struct trash_res res;
        int r;

        for (; at < l.n && req.drop.n < 2 * TRASH_PAIRS_MAX && l.items[at].dir == l.items[at - req.drop.n / 2].dir; at++) {
            pairs[req.drop.n++] = l.items[at].dir;
            pairs[req.drop.n++] = l.items[at].id;
        }
        r = ask_change(t, fd, &req, &res);
        if (r == -TC_E_PERM)
            continue; /* of a directory of somebody else */
        if (r)
            status = said(t, dir, r);
        for (size_t i = at - req.drop.n / 2; r == 0 && i < at; i++) {
            files += S_ISDIR(l.items[i].mode) ? l.items[i].files : 1;
            bytes += l.items[i].bytes;
        }
    }
    if (status == 0 && t->json)
        printf("{\"files\": %" PRIu64 ", \"bytes\": %" PRIu64 "}\n", files, bytes);
    else if (status == 0 && l.n == 0)
        printf("nothing is in the trash of %s\n", dir);
    else if (status == 0)
        printf("%" PRIu64 " %s, %s are gone for good; the room comes back within a minute\n", files, files == 1 ? "file" : "files",
               format_bytes(bytes, text));
    lines_free(&l);
    (void)close(fd);
    return status;
}

int trash_keep_read(const char *text, uint64_t *ret_seconds)
{
    uint64_t seconds = 0;

    if (strcmp(text, "off") != 0 && (!config_read_number(text, CONFIG_SECONDS, &seconds) || seconds > TRASH_KEEP_MAX))
        return -TC_E_INVAL;
    *ret_seconds = seconds;
    return 0;
}

static int do_keep(struct trash *t, int n, char **args)
{
    struct trash_list_req look = {.here = true, .max = 1};
    struct trash_req req = {.op = TRASH_KEEP};
    struct trash_list_res now;
    struct trash_res res;
    char text[32];
    int fd, r = 0;

    if (n < 1 || n > 2)
        return cli_usage_error(t->cli, "keep DIR TIME: 7d, 12h, off, or inherit; without TIME it shows what is so");
    if (n == 2 && strcmp(args[1], "inherit") == 0)
        req.inherit = true;
    else if (n == 2 && trash_keep_read(args[1], &req.keep) < 0)
        return cli_usage_error(t->cli, "'%s' is no time that removed files can be kept for: 7d, 12h, off; a year at most",
                               args[1]);
    fd = mount_open(&t->mount, args[0]);
    if (fd < 0)
        return CLI_FAILED;
    if (n == 2)
        r = ask_change(t, fd, &req, &res);
    if (r == 0)
        r = ask_list(t, fd, &look, &now);
    if (r)
        r = said(t, args[0], r);
    else if (t->json)
        printf("{\"keep_seconds\": %" PRIu64 "}\n", now.keep);
    else if (now.keep)
        printf("%s: what is removed%s is kept for %s\n", args[0], n == 2 ? " from now on" : "", how_long(now.keep, text));
    else
        printf("%s: what is removed%s is gone at once\n", args[0], n == 2 ? " from now on" : "");
    (void)close(fd);
    return r;
}

/* ---- the command ---- */

int cmd_trash(int argc, char **argv)
{
    static const struct {
        const char *name;
        int (*run)(struct trash *t, int n, char **args);
    } verbs[] = {{"list", do_list}, {"restore", do_restore}, {"empty", do_empty}, {"keep", do_keep}};
    struct trash *t = tc_calloc(1, sizeof *t);
    const struct cli_option options[] = {
        OPTION_JSON(&t->json),
        {.name = "since", .value = "TIME", .text = "list: removed since 10:00, 2026-12-18, 2h", .string = &t->since},
        {.name = "to", .value = "PLACE", .text = "restore: to this directory, or under this new name", .string = &t->to},
        {.name = "id", .value = "N", .text = "restore: of several of that name, as list --json says", .number = &t->id},
        {0},
    };
    struct cli cli = {
        .program = "tercet trash",
        .synopsis = "list [DIR] | restore PATH... | empty [DIR] | keep DIR [TIME]",
        .summary = "Files and directories that were removed or replaced, in a mounted cluster:\n"
                   "  list     what was removed from DIR and below\n"
                   "  restore  bring it back to where it was, a directory with all that was in it\n"
                   "  empty    remove it for good\n"
                   "  keep     for how long it is kept: 7d, off, or inherit (as the directory above)\n"
                   "For the directory's owner and root.",
        .options = options,
        .config = true,
    };
    int status = 0;

    t->cli = t->mount.cli = &cli;
    t->mount.what = "trash";
    if (!cli_parse(&cli, argc, argv, &status)) {
        free(t);
        return status;
    }
    status = -1;
    for (unsigned i = 0; cli.n_args && i < ARRAY_SIZE(verbs); i++) {
        if (strcmp(cli.args[0], verbs[i].name) == 0)
            status = verbs[i].run(t, cli.n_args - 1, cli.args + 1);
    }
    if (status < 0)
        status = cli_usage_error(&cli, "%s%s%s: list, restore, empty or keep; see --help", cli.n_args ? "'" : "which",
                                 cli.n_args ? cli.args[0] : "", cli.n_args ? "'" : " one");
    wire_arena_fini(&t->mount.a);
    free(t);
    return status;
}
