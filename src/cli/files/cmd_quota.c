/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet quota: sets, lists and removes limits on the size and the number of files of a directory tree. The metadata leader stores and
 * enforces them (PROTOCOL 15.2).
 *
 * Each limit can be hard or soft; a soft limit is enforced only after a grace period. Changes go directly to the leader and require an
 * admin key. The list shows the usage and limits of all quotas, or of those on, above and below one directory; a user without a key sees
 * those on and above it, through the mount.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "cli/files/cmd_usage.h"
#include "common/auth/own_key.h"

static struct {
    const char *bytes, *soft, *files, *soft_files;
} given;

struct quota_list {
    struct context *c;
    const char *dir; /* as given; NULL for the whole cluster */
    char *real;      /* its canonical path, and its status */
    struct stat st;
    json_t *quotas;  /* those that have been listed */
};

/* ---- set, remove ---- */

static int change_failed(const struct context *c, int err)
{
    const char *dir = cli_quote(c->cli->args[0]);

    switch (-err) {
    case TC_E_DEADLINE:
        return cli_fail(c->cli, FAIL_NO_LEADER,
                        "the metadata leader did not respond in time; check the current limits with tercet quota list");
    case TC_E_OPNOTSUPP:
        return cli_fail(c->cli, FAIL_TOO_OLD,
                        "a client runs an older version without quotas; find it with tercet status and upgrade it first");
    case TC_E_AGAIN:
        return cli_fail(c->cli, FAIL_AGAIN, "%s: a client that is writing there did not release its leases in time; try again", dir);
    case TC_E_NODATA:
        return cli_fail(c->cli, FAIL_NOT_FOUND, "%s has no quota; see tercet quota list", dir);
    case TC_E_RANGE:
        return cli_fail(c->cli, FAIL_REFUSED, "%s: the soft limit would be above the hard limit; see tercet quota list", dir);
    case TC_E_LIMIT:
        return cli_fail(c->cli, FAIL_LIMIT, "the cluster already has the maximum of %u quotas", QUOTAS_MAX);
    case TC_E_PERM:
    case TC_E_ACCES:
        if (own_key()->n == 0)
            return CLI_FAILED; /* main() says where a key was expected */
        own_key_refused("");
        return cli_fail(c->cli, FAIL_KEY, "changing a quota requires an admin key, and %s is not one. Run `ssh SERVER tercet key add "
                        "NAME --admin | tercet key install --key=admin.key`, and add --key=admin.key", cli_quote(own_key_path()));
    default:
        return usage_failed(c, c->cli->args[0], err);
    }
}

/* Reads one of the four limits, if it was given. Returns false after a usage error. */
static bool read_limit(const struct context *c, const char *option, const char *text, uint32_t bit, uint64_t *ret, uint32_t *mask)
{
    *mask |= text ? bit : 0;
    if (!text || strcmp(text, "none") == 0 || strcmp(text, "off") == 0)
        return true;
    if ((bit & (QUOTA_BYTES | QUOTA_SOFT_BYTES) ? cli_size : cli_count)(c->cli, option, text, ret) != 0)
        return false;
    if (*ret > INT64_MAX)
        (void)cli_usage_error(c->cli, "invalid %s %s: the value is too large", option, cli_quote(text));
    return *ret <= INT64_MAX;
}

static void confirm(const struct context *c, const struct quota_req *req)
{
    const struct {
        uint32_t bit;
        uint64_t value;
        const char *key, *name;
    } limits[] = {{QUOTA_BYTES, req->bytes, "hard_bytes", "size limit"},
                  {QUOTA_SOFT_BYTES, req->soft_bytes, "soft_bytes", "soft size limit"},
                  {QUOTA_FILES, req->files, "hard_files", "file limit"},
                  {QUOTA_SOFT_FILES, req->soft_files, "soft_files", "soft file limit"}};
    json_t *doc = json_pack("{s:b,s:o}", "ok", true, "path", json_name(c->cli->args[0]));
    const char *separator = ": ";
    char text[32];

    if (!c->json)
        printf("%s the quota on %s", req->remove ? "Removed" : "Set", cli_quote(c->cli->args[0]));
    for (size_t i = 0; i < ARRAY_SIZE(limits) && !req->remove; i++) {
        uint64_t n = limits[i].value;

        if (!(req->mask & limits[i].bit))
            continue;
        json_object_set_new(doc, limits[i].key, json_integer((json_int_t)n));
        if (!c->json)
            printf("%s%s %s", separator, limits[i].name, !n ? "none" : i < 2 ? format_bytes(n, text) : format_count(n, text));
        separator = ", ";
    }
    if (c->json)
        json_print(json_incref(doc));
    else
        putchar('\n');
    json_decref(doc);
}

static int change(struct context *c)
{
    struct quota_req req = {.remove = command_is(c->command, "remove")};
    int r;

    if (!read_limit(c, "--bytes", given.bytes, QUOTA_BYTES, &req.bytes, &req.mask) ||
        !read_limit(c, "--soft", given.soft, QUOTA_SOFT_BYTES, &req.soft_bytes, &req.mask) ||
        !read_limit(c, "--files", given.files, QUOTA_FILES, &req.files, &req.mask) ||
        !read_limit(c, "--soft-files", given.soft_files, QUOTA_SOFT_FILES, &req.soft_files, &req.mask))
        return CLI_USAGE;
    if (!req.remove && !req.mask)
        return cli_usage_error(c->cli, "expected at least one of --bytes, --soft, --files and --soft-files");
    r = tool_dir_open(c, c->cli->args[0], &req.dir);
    if (r)
        return r;
    r = context_ask(c, &(struct leader_request){.type = MSG_QUOTA, .body = &req}, NULL);
    if (r && !(req.remove && c->reply.in_doubt && r == -TC_E_NODATA))
        return change_failed(c, r);
    confirm(c, &req);
    return 0;
}

/* ---- list ---- */

static json_t *item_json(const struct usage_item *i, const char *path)
{
    return json_pack("{s:o,s:I,s:I,s:I,s:I,s:I,s:I,s:I,s:I,s:I,s:I,s:I}", "directory", path ? json_name(path) : json_null(), "bytes",
                     (json_int_t)i->bytes, "reserved", (json_int_t)i->reserved, "deleted_bytes", (json_int_t)i->deleted,
                     "soft_bytes", (json_int_t)i->soft_bytes, "hard_bytes",
                     (json_int_t)i->hard_bytes, "files", (json_int_t)i->files, "directories", (json_int_t)i->dirs, "soft_files",
                     (json_int_t)i->soft_files, "hard_files", (json_int_t)i->hard_files, "bytes_over_since",
                     (json_int_t)(i->bytes_since / NS_PER_S), "files_over_since", (json_int_t)(i->files_since / NS_PER_S));
}

static const char *size_limit(uint64_t n, char out[16])
{
    return n ? format_bytes(n, out) : "-";
}

static const char *file_limit(uint64_t n, char out[32])
{
    return n ? format_count(n, out) : "-";
}

/* @path is NULL for a directory that this mount does not reach. */
static void list_item(struct quota_list *l, const struct usage_item *i, const char *path)
{
    static const char row[] = "%10s %10s %10s %13s %13s %13s  %s\n";
    uint64_t since = i->bytes_since ? i->bytes_since : i->files_since;
    char used[16], soft[16], hard[16], files[32], soft_files[32], hard_files[32], from[TIME_TEXT], to[TIME_TEXT];

    json_array_append_new(l->quotas, item_json(i, path));
    if (l->c->json)
        return;
    if (json_array_size(l->quotas) == 1)
        printf(row, "USED", "SOFT", "HARD", "FILES", "SOFT FILES", "HARD FILES", "DIRECTORY");
    printf(row, format_bytes(i->bytes + i->deleted, used), size_limit(i->soft_bytes, soft), size_limit(i->hard_bytes, hard),
           format_count(i->files + i->dirs, files), file_limit(i->soft_files, soft_files), file_limit(i->hard_files, hard_files),
           path ? cli_quote(path) : "(above the mount point)");
    if (i->deleted)
        printf("%11s includes %s in deleted files that are still open\n", "", format_bytes(i->deleted, used));
    if (since)
        printf("%11s over the soft limit since %s; it is enforced from %s\n", "", format_time(since, from),
               format_time(since + QUOTA_GRACE_NS, to));
}

static bool has_inode(const struct quota_list *l, const char *path, uint64_t ino)
{
    struct stat st;

    return lstat(path, &st) == 0 && st.st_dev == l->st.st_dev && st.st_ino == ino;
}

/* The quotas on the directory and on its parents, outermost first. */
static int list_above(struct quota_list *l)
{
    struct usage_res res = {0};
    int r = usage_ask(l->c, l->dir, &(struct usage_req){.ino = l->st.st_ino, .above = true}, &res);

    if (r == 0 && !res.above)
        return cli_fail(l->c->cli, FAIL_REFUSED, "cannot list the quotas of one directory from inside a container, or with a "
                        "metadata leader of an older version; use df, or tercet quota list without a directory");
    for (uint32_t k = r == 0 ? res.items.n : 0; k > 1; k--) {
        const struct usage_item *i = &res.items.items[k - 1];
        char *path = tc_strdup(l->real), *slash;

        for (uint32_t up = 0; up < i->up && (slash = strrchr(path, '/')); up++)
            *slash = '\0';
        list_item(l, i, has_inode(l, path, i->ino) ? path : NULL);
        free(path);
    }
    return r;
}

/* The mount may start anywhere in the cluster, so each tail of the quota's path is tried. The caller frees the result, if any. */
static char *path_below(const struct quota_list *l, const struct usage_item *i)
{
    for (uint32_t at = 0; at + 1 < i->path.n; at++) {
        char *path = i->path.p[at] == '/' ? tc_asprintf("%s%.*s", l->real, (int)(i->path.n - at), i->path.p + at) : NULL;

        if (path && has_inode(l, path, i->ino))
            return path;
        free(path);
    }
    return NULL;
}

/* All quotas of the cluster, or those below the directory. */
static int list_all(struct quota_list *l)
{
    struct usage_req req = {.quotas = true};
    struct usage_res res = {0};
    int r;

    while ((r = usage_ask(l->c, l->dir, &req, &res)) == 0 && res.items.n) {
        for (const struct usage_item *i = res.items.items; i < res.items.items + res.items.n; i++) {
            char *path = l->dir ? path_below(l, i) : tc_asprintf("%.*s", (int)i->path.n, i->path.p);

            if (path)
                list_item(l, i, path);
            free(path);
            req.ino = i->ino;
        }
    }
    if (r == 0 && res.counting)
        cli_note(l->c->cli, "quotas are not enforced until the initial count of the cluster is complete");
    return r;
}

static int list(struct context *c)
{
    const char *dir = c->cli->n_args ? c->cli->args[0] : NULL;
    struct quota_list l = {.c = c, .dir = dir, .real = dir ? realpath(dir, NULL) : NULL, .quotas = json_array()};
    int r = dir ? tool_dir_inode(c->cli, dir, &(uint64_t){0}) : 0;

    if (r == 0 && dir)
        r = l.real && stat(l.real, &l.st) == 0 ? list_above(&l) : cli_fail_on(c->cli, dir, errno);
    if (r == 0) {
        r = c->env || !dir ? list_all(&l) : -TC_E_PERM; /* A mount does not list them. */
        if (r == -TC_E_PERM && dir) {
            cli_note(c->cli, "quotas on subdirectories are listed only for root, with a key for the whole cluster");
            r = 0;
        }
    }
    if (r)
        r = usage_failed(c, dir, r);
    else if (c->json)
        json_print(json_incref(l.quotas));
    else if (json_array_size(l.quotas) == 0)
        printf("No quotas %s%s.\n", dir ? "apply to " : "are set", dir ? cli_quote(dir) : "");
    json_decref(l.quotas);
    free(l.real);
    return r;
}

/* ---- the command ---- */

static const struct cli_option options[] = {
    {.name = "bytes", .value = "SIZE", .text = "the hard limit on the total size, such as 200G or 1.5T", .string = &given.bytes},
    {.name = "soft", .value = "SIZE", .text = "the soft limit on the total size", .string = &given.soft},
    {.name = "files", .value = "N", .text = "the hard limit on files and directories, such as 10,000 or 2M", .string = &given.files},
    {.name = "soft-files", .value = "N", .text = "the soft limit on files and directories", .string = &given.soft_files},
    {0},
};

static const struct subcommand subcommands[] = {
    {"set", "DIR", "change the given limits and keep the others; 0 or none removes a limit", "* servers", .needs = NEEDS_MOUNT,
     .changes = true, .run = change},
    {"list", "[DIR]", "show all quotas, or those on DIR, above it and below it", "servers", "bytes soft files soft-files",
     .needs = NEEDS_MOUNT, .run = list},
    {"remove", "DIR", "remove all limits from DIR", "servers", .needs = NEEDS_MOUNT, .changes = true, .run = change},
    {0},
};

const struct family quota_command = {
    .name = "quota",
    .brief = "set, list and remove directory quotas",
    .summary = "Limit the total size and the number of files in a directory tree. Quotas can be nested.",
    .notes = "Sizes are apparent sizes, as in ls -l. At a hard limit, writes fail with EDQUOT, but files can still be deleted.\n"
             "Above a soft limit, tercet status warns, and after 7 days the limit is enforced. Changes require an admin key.",
    .examples = "tercet quota set /mnt/tercet/home/ann --bytes=1.5T --files=2M\n"
                "tercet quota list /mnt/tercet/home",
    .synonyms = "delete=remove",
    .options = options,
    .commands = subcommands,
};
