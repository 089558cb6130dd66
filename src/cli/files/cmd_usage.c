/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet usage DIR...: what is below directories of a mount. The metadata leader knows it (PROTOCOL 15.1), so the answer takes no
 * longer for a large tree than for a small one.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/os_env.h"
#include "data.h"

struct usage {
    struct cli *cli;
    const char *servers;
    bool json;
    json_t *list; /* with --json */
};

const char *format_count(uint64_t n, char out[32])
{
    char digits[24];
    int len = snprintf(digits, sizeof digits, "%" PRIu64, n), at = 0;

    for (int i = 0; i < len; i++) {
        if (i && (len - i) % 3 == 0)
            out[at++] = ',';
        out[at++] = digits[i];
    }
    out[at] = '\0';
    return out;
}

static int refused(const struct usage *u, const char *dir, int err)
{
    switch (-err) {
    case TC_E_UNREACHABLE:
        return cli_failed(u->cli, "%s: no metadata member leads; see tercet status", dir);
    case TC_E_BAD_MESSAGE:
    case TC_E_VERSION:
        return cli_failed(u->cli, "%s: a metadata member runs an older version, which does not count; tercet status names it", dir);
    case TC_E_NOENT:
        return cli_failed(u->cli, "%s: it is just being removed", dir);
    default:
        return cli_failed(u->cli, "%s: the metadata leader: %s", dir, tc_strerror(err));
    }
}

static void show(const struct usage *u, const char *dir, const struct usage_res *res)
{
    const struct usage_item *i = &res->items.items[0];
    char bytes[16], files[32], dirs[32];

    ASSERT(i);
    if (u->json) {
        json_t *o = json_pack("{s:o,s:b}", "directory", json_name(dir), "counting", res->counting);

        if (!res->counting)
            json_object_update_new(o, json_pack("{s:I,s:I,s:I}", "bytes", (json_int_t)i->bytes, "files", (json_int_t)i->files,
                                                "directories", (json_int_t)i->dirs));
        json_array_append_new(u->list, o);
        return;
    }
    if (u->cli->n_args > 1)
        printf("%s: ", dir);
    if (res->counting)
        printf("being counted: %" PRIu64 " %% of the cluster so far\n", res->inodes ? MIN(res->counted * 100 / res->inodes, 99u) : 0);
    else
        printf("%s in %s file%s and %s director%s\n", format_bytes(i->bytes, bytes), format_count(i->files, files),
               i->files == 1 ? "" : "s", format_count(i->dirs, dirs), i->dirs == 1 ? "y" : "ies");
}

static int ask(const struct usage *u, struct env *env, struct tool_members *m, const char *dir, uint64_t ino)
{
    struct usage_req req = {.ino = ino};
    struct wire_arena arena = {0};
    struct usage_res res = {0};
    struct leader_reply a;
    int r = leader_ask(env, m, &(struct leader_request){.type = MSG_USAGE, .body = &req}, &a), status = 0;

    if (r == 0)
        r = wire_decode(a.answer.body, &usage_res_schema, &arena, &res);
    if (r == 0 && res.items.n != 1)
        r = -TC_E_BAD_MESSAGE;
    if (r == 0)
        r = tc_error_from_wire(res.items.items[0].status);
    if (r < 0)
        status = refused(u, dir, r);
    else
        show(u, dir, &res);
    wire_arena_fini(&arena);
    leader_reply_fini(&a);
    return status;
}

bool tool_dir_open(struct cli *cli, const char *servers, const char *dir, struct tool_members *m, uint64_t *ret_ino, int *ret_status)
{
    char *members;
    struct stat st;
    bool ok;

    if (stat(dir, &st) < 0) {
        *ret_status = cli_failed(cli, "%s: %s", dir, strerror(errno));
        return false;
    }
    if (!S_ISDIR(st.st_mode) || !tool_on_mount(dir)) {
        *ret_status = cli_failed(cli, S_ISDIR(st.st_mode) ? "%s: not on a Tercet mount" : "%s: not a directory", dir);
        return false;
    }
    *ret_ino = st.st_ino;
    members = tool_servers_of(cli, servers, dir);
    ok = tool_members_open(cli, members, m, ret_status);
    free(members);
    return ok;
}

static int usage_of(const struct usage *u, const char *dir)
{
    struct tool_members m;
    struct env *env;
    uint64_t ino;
    int status = 0;

    if (!tool_dir_open(u->cli, u->servers, dir, &m, &ino, &status))
        return status;
    if (os_env_new(&(struct os_env_options){.threads = 1}, &env) < 0) {
        status = cli_failed(u->cli, "cannot start");
    } else {
        status = ask(u, env, &m, dir, ino);
        os_env_free(env);
    }
    tool_members_fini(&m);
    return status;
}

int cmd_usage(int argc, char **argv)
{
    struct usage u = {0};
    const struct cli_option options[] = {
        OPTION_JSON(&u.json),
        OPTION_SERVERS(&u.servers),
        {0},
    };
    struct cli cli = {
        .program = "tercet usage",
        .synopsis = "[--config=FILE | --servers=LIST] [--json] DIR...",
        .summary = "Says at once how much is below directories of a mount, however large they are. A file with several names\n"
                   "counts once. What was written in the last second may be missing.",
        .options = options,
        .config = true,
    };
    int status = 0;

    u.cli = &cli;
    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (cli.n_args < 1)
        return cli_usage_error(&cli, "a directory is needed; see --help");
    u.list = json_array();
    for (int i = 0; i < cli.n_args; i++) {
        int r = usage_of(&u, cli.args[i]);

        status = MAX(status, r);
    }
    if (u.json) {
        json_dumpf(u.list, stdout, JSON_INDENT(2));
        putchar('\n');
    }
    json_decref(u.list);
    return status;
}
