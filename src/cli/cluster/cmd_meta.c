/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet meta: who is in the metadata group. `list` asks every member; the others send one request to the
 * leader (META_CHANGE), which answers when the change is committed or says why it is refused.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "admin/documents.h"
#include "admin/group.h"
#include "common/os_env.h"
#include "tercet.h"

static const struct verb {
    const char *name;
    uint32_t op; /* enum meta_change_op; 0: list */
    int args_min, args_max;
    const char *done;
} verbs[] = {
    {"list", 0, 0, 0, ""},
    {"add", META_ADD, 1, 2, "was added; it is being filled and does not vote until it is promoted"},
    {"promote", META_PROMOTE, 1, 1, "votes now"},
    {"remove", META_REMOVE, 1, 1, "was removed; stop it, and take it out of the configuration"},
    {"transfer", META_TRANSFER, 0, 1, "leads now"},
};

/* ---- a change ---- */

static int say(const struct cli *cli, bool json, const struct verb *v, uint32_t member, const char *refused)
{
    if (json) {
        json_t *o = json_pack("{s:s, s:I, s:b}", "verb", v->name, "member", (json_int_t)member, "done", refused == NULL);

        if (refused)
            json_object_set_new(o, "refused", json_string(refused));
        json_dumpf(o, stdout, 0);
        putchar('\n');
        json_decref(o);
        return refused ? 1 : 0;
    }
    if (refused)
        return cli_failed(cli, "refused: %s", refused);
    printf("member %" PRIu32 " %s\n", member, v->done);
    return 0;
}

static int change(const struct cli *cli, struct env *env, const struct tool_members *m, const struct verb *v,
                  const struct meta_change_req *body, bool json)
{
    struct group_changed c;
    struct rpc_wait w;
    int status;

    rpc_wait_begin(&w, env);
    group_change_start(env, m, body, &c, rpc_wait_done, &w);
    rpc_wait(&w);
    if (c.end == GROUP_NO_LEADER)
        status = cli_failed(cli, "the metadata group has no leader: see tercet status; nothing was changed");
    else if (c.end == GROUP_NO_ANSWER)
        status = cli_failed(cli, "the leader did not answer: %s; tercet meta list shows what became of it", tc_strerror(c.status));
    else if (c.end == GROUP_NOBODY_NEW)
        status = cli_failed(cli, "nobody took over within %d s: see tercet status", GROUP_LEADER_MS / 1000);
    else
        status = say(cli, json, v, c.member, c.text);
    free(c.text);
    return status;
}

/* ---- list ---- */

static void list_json(const struct report *r)
{
    json_t *o = doc_members(r);

    json_dumpf(o, stdout, JSON_INDENT(2));
    putchar('\n');
    json_decref(o);
}

static int list(struct env *env, struct tool_members *m, uint64_t timeout_ms, bool json)
{
    struct report r = {.m = m, .problems = json_array()};

    tool_status_ask(env, m, timeout_ms, &r.s);
    r.leader = r.s.leader < 0 ? NULL : r.s.docs[r.s.leader];
    report_members(&r);
    if (json) {
        list_json(&r);
    } else {
        report_print_members(&r);
        if (json_array_size(r.problems))
            printf("\n");
        report_print_problems(&r);
    }
    json_decref(r.problems);
    tool_status_fini(&r.s);
    return r.unhealthy ? 1 : 0;
}

/* ---- the command line ---- */

static const struct verb *verb_find(const char *name)
{
    for (size_t i = 0; i < ARRAY_SIZE(verbs); i++) {
        if (strcmp(name, verbs[i].name) == 0)
            return &verbs[i];
    }
    return NULL;
}

static bool parse_id(const char *text, uint32_t *ret)
{
    char *end;
    unsigned long v = strtoul(text, &end, 10);

    *ret = (uint32_t)v;
    return *text >= '0' && *text <= '9' && *end == 0 && v > 0 && v <= UINT32_MAX;
}

/* What @cli's arguments ask for. Returns 0 or an exit status. */
static int parse_change(const struct cli *cli, const struct verb *v, const struct tool_members *m,
                        struct meta_change_req *ret)
{
    const struct config_node *node;

    *ret = (struct meta_change_req){.op = v->op};
    if (cli->n_args > 1 && !parse_id(cli->args[1], &ret->member))
        return cli_usage_error(cli, "'%s' is no member's id", cli->args[1]);
    if (v->op != META_ADD)
        return 0;
    if (cli->n_args > 2) {
        ret->endpoint = wire_str_of(cli->args[2]);
        if (!config_endpoint_ok(cli->args[2]))
            return cli_usage_error(cli, "'%s' is no endpoint: tcp://HOST:PORT", cli->args[2]);
        return 0;
    }
    node = m->config ? config_meta(m->config, ret->member) : NULL;
    if (!node)
        return cli_usage_error(cli, "where is member %" PRIu32 "? Name its endpoint, tcp://HOST:PORT, or give the "
                               "configuration a section [meta.%" PRIu32 "]", ret->member, ret->member);
    ret->endpoint = wire_str_of(node->endpoint);
    return 0;
}

int cmd_meta(int argc, char **argv)
{
    bool json = false;
    const char *servers = NULL;
    uint64_t timeout_ms = 2000;
    const struct cli_option options[] = {
        OPTION_JSON(&json),
        OPTION_SERVERS(&servers),
        {.name = "timeout-ms", .value = "N", .text = "list: wait so long for members (2000)", .number = &timeout_ms},
        {0},
    };
    struct cli cli = {
        .program = "tercet meta",
        .synopsis = "VERB [ID] [OPTION...]",
        .summary = "The metadata group. What would endanger it is refused, with the reason.\n"
                   "  list        who is in it, and how they are; exit status 1: something is wrong\n"
                   "  add         ID [ENDPOINT]: bring a new member in; it learns, and does not vote yet\n"
                   "  promote     ID: it has caught up, and votes from now on\n"
                   "  remove      ID: take it out\n"
                   "  transfer    [ID]: hand the lead to the best of the others, or to that one\n"
                   "  dump        [FILE]: a backup of the metadata while everything runs\n"
                   "  load        FILE: restore one into new, empty members\n"
                   "  checkpoint  all that is committed into the members' stores now\n"
                   "  recover     --id=N: make the only member that survived the whole group",
        .options = options,
        .config = true,
    };
    struct meta_change_req req;
    const struct verb *v;
    struct tool_members m;
    struct env *env = NULL;
    int status = 0;

    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    v = cli.n_args > 0 ? verb_find(cli.args[0]) : NULL;
    if (!v)
        return cli_usage_error(&cli, "what? One of list, add, promote, remove, transfer; see --help");
    if (cli.n_args - 1 < v->args_min || cli.n_args - 1 > v->args_max)
        return cli_usage_error(&cli, "%s takes %s", v->name,
                               v->op == META_ADD ? "an id and perhaps an endpoint" : v->op ? "an id" : "nothing");
    if (!tool_members_open(&cli, servers, &m, &status))
        return status;
    status = v->op ? parse_change(&cli, v, &m, &req) : 0;
    if (status == 0 && os_env_new(&(struct os_env_options){.threads = 1}, &env) < 0)
        status = cli_failed(&cli, "cannot start");
    if (status == 0)
        status = v->op ? change(&cli, env, &m, v, &req, json) : list(env, &m, timeout_ms, json);
    os_env_free(env);
    tool_members_fini(&m);
    return status;
}
