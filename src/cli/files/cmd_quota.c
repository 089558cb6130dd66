/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet quota: how much may be below a directory. The metadata leader keeps the limits and sees to them (PROTOCOL 15.2).
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/config_value.h"
#include "common/os_env.h"
#include "data.h"

struct quota_cmd {
    struct cli *cli;
    const char *servers, *bytes, *soft, *files, *soft_files;
    bool json;
    struct tool_members m;
    struct env *env;
    uint64_t dir;
};

/* "2M" is two million here: files are counted. */
static bool read_count(const char *s, uint64_t *ret)
{
    static const char units[] = "kMG";
    char *end;
    const char *unit;
    uint64_t n;

    if (*s < '0' || *s > '9')
        return false;
    errno = 0;
    n = strtoull(s, &end, 10);
    if (errno)
        return false;
    unit = *end == 'K' ? units : *end ? strchr(units, *end) : NULL;
    for (const char *u = units; unit && u <= unit; u++) {
        if (n > UINT64_MAX / 1000)
            return false;
        n *= 1000;
    }
    *ret = n;
    return end[unit != NULL] == '\0';
}

static int refused(const struct quota_cmd *c, const char *dir, int err)
{
    switch (-err) {
    case TC_E_UNREACHABLE:
        return cli_failed(c->cli, "no metadata member leads; see tercet status");
    case TC_E_DEADLINE:
        return cli_failed(c->cli, "the metadata leader did not answer in time; tercet quota list shows the current limits");
    case TC_E_BAD_MESSAGE:
    case TC_E_VERSION:
        return cli_failed(c->cli, "a metadata member runs an older version, which knows no quotas; tercet status names it");
    case TC_E_OPNOTSUPP:
        return cli_failed(c->cli, "a mount runs an older version, which knows no quotas: upgrade it first; tercet status names it");
    case TC_E_AGAIN:
        return cli_failed(c->cli, "%s: a mount does not give up what it writes there; try again", dir);
    case TC_E_NODATA:
        return cli_failed(c->cli, "%s has no quota; tercet quota list shows them", dir);
    case TC_E_LIMIT:
        return cli_failed(c->cli, "there are %u quotas, and no more are possible", QUOTAS_MAX);
    case TC_E_PERM:
    case TC_E_ACCES:
        return cli_failed(c->cli, "the key of this machine may not: tercet key add NAME --admin makes one that may");
    default:
        return cli_failed(c->cli, "%s: the metadata leader: %s", dir, tc_strerror(err));
    }
}

/* ---- set, remove ---- */

static int say(struct quota_cmd *c, const char *dir, bool remove)
{
    struct quota_req req = {.dir = c->dir, .remove = remove};
    struct leader_reply a;
    int r;

    if ((c->bytes && !config_read_number(c->bytes, CONFIG_BYTES, &req.bytes)) ||
        (c->soft && !config_read_number(c->soft, CONFIG_BYTES, &req.soft_bytes)))
        return cli_usage_error(c->cli, "--bytes and --soft need a size, as 200G or 500M");
    if ((c->files && !read_count(c->files, &req.files)) || (c->soft_files && !read_count(c->soft_files, &req.soft_files)))
        return cli_usage_error(c->cli, "--files and --soft-files need a number, as 500000, 500k or 2M");
    req.mask = (c->bytes ? QUOTA_BYTES : 0) | (c->soft ? QUOTA_SOFT_BYTES : 0) | (c->files ? QUOTA_FILES : 0) |
               (c->soft_files ? QUOTA_SOFT_FILES : 0);
    if (!remove && !req.mask)
        return cli_usage_error(c->cli, "a limit is needed: --bytes, --soft, --files or --soft-files; 0 takes one away");
    r = leader_ask(c->env, &c->m, &(struct leader_request){.type = MSG_QUOTA, .body = &req}, &a);
    if (remove && a.in_doubt && r == -TC_E_NODATA)
        r = 0;
    leader_reply_fini(&a);
    return r < 0 ? refused(c, dir, r) : 0;
}

/* ---- list ---- */

static json_t *item_json(const struct usage_item *i)
{
    return json_pack("{s:o,s:I,s:I,s:I,s:I,s:I,s:I,s:I,s:I,s:I,s:I}", "directory", json_any(i->path.p, i->path.n), "bytes",
                     (json_int_t)i->bytes, "reserved", (json_int_t)i->reserved, "soft_bytes", (json_int_t)i->soft_bytes, "hard_bytes",
                     (json_int_t)i->hard_bytes, "files", (json_int_t)i->files, "directories", (json_int_t)i->dirs, "soft_files",
                     (json_int_t)i->soft_files, "hard_files", (json_int_t)i->hard_files, "bytes_over_since",
                     (json_int_t)(i->bytes_since / NS_PER_S), "files_over_since", (json_int_t)(i->files_since / NS_PER_S));
}

static const char *limit(uint64_t n, char *out)
{
    return n ? format_bytes(n, out) : "-";
}

static void item_print(const struct usage_item *i)
{
    uint64_t since = i->bytes_since ? i->bytes_since : i->files_since;
    char used[16], soft[16], hard[16], files[32], most[32], from[32], to[32];

    printf("%10s %10s %10s %13s %13s  %.*s", format_bytes(i->bytes, used), limit(i->soft_bytes, soft), limit(i->hard_bytes, hard),
           format_count(i->files + i->dirs, files), i->hard_files ? format_count(i->hard_files, most) : "-", (int)i->path.n, i->path.p);
    if (since)
        printf("  over the soft limit since %.10s, hard from %.10s on", format_time(since, from), format_time(since + QUOTA_GRACE_NS, to));
    putchar('\n');
}

static int list(struct quota_cmd *c)
{
    json_t *all = json_array();
    struct wire_arena arena = {0};
    struct usage_res res = {0};
    uint64_t after = 0;
    bool counting = false;
    int r = 0;

    if (!c->json)
        printf("%10s %10s %10s %13s %13s  %s\n", "USED", "SOFT", "HARD", "FILES", "LIMIT", "DIRECTORY");
    do {
        struct usage_req req = {.ino = after, .quotas = true};
        struct leader_reply a;

        wire_arena_reset(&arena);
        r = leader_ask(c->env, &c->m, &(struct leader_request){.type = MSG_USAGE, .body = &req}, &a);
        if (r == 0)
            r = wire_decode(a.answer.body, &usage_res_schema, &arena, &res);
        for (uint32_t i = 0; r == 0 && i < res.items.n; i++) {
            if (c->json)
                json_array_append_new(all, item_json(&res.items.items[i]));
            else
                item_print(&res.items.items[i]);
            after = res.items.items[i].ino;
        }
        counting = r == 0 && res.counting;
        leader_reply_fini(&a);
    } while (r == 0 && res.items.n);
    wire_arena_fini(&arena);
    if (r == 0 && c->json) {
        json_dumpf(all, stdout, JSON_INDENT(2));
        putchar('\n');
    }
    json_decref(all);
    if (counting)
        fprintf(stderr, "the cluster is being counted: until that is done no limit binds\n");
    return r < 0 ? refused(c, "list", r) : 0;
}

/* ---- the command ---- */

static int run(struct quota_cmd *c)
{
    const struct cli *cli = c->cli;
    const char *verb = cli->n_args ? cli->args[0] : "";
    bool listing = strcmp(verb, "list") == 0, open;
    int status = 0;

    if (!listing && strcmp(verb, "set") != 0 && strcmp(verb, "remove") != 0)
        return cli_usage_error(cli, "one of set, list, remove is needed; see --help");
    if (cli->n_args != (listing ? 1 : 2))
        return cli_usage_error(cli, "behind tercet quota %s belongs %s", verb, listing ? "nothing" : "one directory");
    open = listing ? tool_members_open(c->cli, c->servers, &c->m, &status)
                   : tool_dir_open(c->cli, c->servers, cli->args[1], &c->m, &c->dir, &status);
    if (!open)
        return status;
    if (os_env_new(&(struct os_env_options){.threads = 1}, &c->env) < 0)
        status = cli_failed(cli, "cannot start");
    else
        status = listing ? list(c) : say(c, cli->args[1], *verb == 'r');
    os_env_free(c->env);
    tool_members_fini(&c->m);
    return status;
}

int cmd_quota(int argc, char **argv)
{
    struct quota_cmd c = {0};
    const struct cli_option options[] = {
        {.name = "bytes", .value = "SIZE", .text = "set: no more than that is written below it (200G)", .string = &c.bytes},
        {.name = "soft", .value = "SIZE", .text = "set: above it status warns; after 7 days it is a hard limit", .string = &c.soft},
        {.name = "files", .value = "N", .text = "set: so many files and directories (2M)", .string = &c.files},
        {.name = "soft-files", .value = "N", .text = "set: the same, soft", .string = &c.soft_files},
        OPTION_JSON(&c.json),
        OPTION_SERVERS(&c.servers),
        {0},
    };
    struct cli cli = {
        .program = "tercet quota",
        .synopsis = "set DIR [--bytes=SIZE] [--soft=SIZE] [--files=N] [--soft-files=N] | list | remove DIR",
        .summary = "Limits for all that is below a directory. They may be nested. Sizes of files count, as `ls -l` shows them.\n"
                   "Removing always works, also where nothing is left. A limit of 0 is none.",
        .options = options,
        .config = true,
    };
    int status = 0;

    c.cli = &cli;
    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    return run(&c);
}
