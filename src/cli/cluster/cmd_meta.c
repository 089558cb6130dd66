/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet meta: who is in the metadata group. `list` asks every member; the others send one request to the
 * leader (META_CHANGE), which answers when the change is committed or says why it is refused.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "admin/status_documents.h"
#include "admin/meta_admin.h"
#include "cli/tercet.h"
#include "common/env/os_env.h"

#define MOVE_ANSWER_MS 5000

static const struct verb {
    const char *name;
    uint32_t op; /* enum meta_change_op; 0: list */
    int args_min, args_max;
    const char *done;
} verbs[] = {
    {"list", 0, 0, 0, ""},
    {"add", META_ADD, 1, 2, "was added as a learner; once it has caught up, make it a voter with `tercet meta promote`"},
    {"move", META_MOVE, 1, 2, "is now listed at that address"},
    {"promote", META_PROMOTE, 1, 1, "is now a voter"},
    {"remove", META_REMOVE, 1, 1, "was removed; stop its daemon and delete its section from the configuration"},
    {"transfer", META_TRANSFER, 0, 1, "is now the leader"},
    {"upgrade", META_UPGRADE, 0, 0, ""},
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
    if (v->op == META_UPGRADE)
        printf("The upgrade is finalized. Metadata servers of earlier versions can no longer join this cluster.\n");
    else
        printf("Metadata server %" PRIu32 " %s.\n", member, v->done);
    return 0;
}

static int change(const struct cli *cli, struct env *env, const struct tool_members *m, const struct verb *v,
                  const struct meta_change_req *body, bool json)
{
    struct meta_change_result c;
    struct rpc_wait w;
    int status;

    rpc_wait_begin(&w, env);
    meta_change_start(env, m, body, &c, rpc_wait_done, &w);
    rpc_wait(&w);
    if (c.end == META_CHANGE_NO_LEADER)
        status = cli_failed(cli, "the metadata cluster has no leader; nothing was changed. See `tercet status`");
    else if (c.end == META_CHANGE_NO_ANSWER)
        status = cli_failed(cli, "the leader did not respond: %s; check `tercet meta list` to see whether the change was applied",
                            tc_strerror(c.status));
    else if (c.end == META_CHANGE_NO_SUCCESSOR)
        status = cli_failed(cli, "no other server took over as leader within %d s; see `tercet status`", META_SUCCESSOR_MS / 1000);
    else if (v->op == META_UPGRADE && c.status == -TC_E_INVAL)
        status = say(cli, json, v, 0, "the leader runs an older version; upgrade all metadata servers first");
    else
        status = say(cli, json, v, c.member, c.text);
    free(c.text);
    return status;
}

/* Clients follow the recorded address, so the server must respond there first. Repeating the command changes nothing. */
static int move(const struct cli *cli, struct env *env, struct tool_members *m, const struct verb *v, const struct meta_change_req *body,
                bool json)
{
    char *endpoint = tc_asprintf("%.*s", (int)body->endpoint.n, body->endpoint.p);
    const json_t *leader, *listed;
    struct tool_status s;
    json_t *own = NULL;
    int status;

    leader = leader_find(env, m, NULL, &s) ? s.docs[s.leader] : NULL;
    listed = json_by_id(json_object_get(leader, "group"), body->member);
    if (!leader) {
        status = cli_failed(cli, "the metadata cluster has no leader; nothing was changed. See `tercet status`");
    } else if (!listed) {
        status = say(cli, json, v, body->member, "there is no such metadata server; see `tercet meta list`");
    } else if (strcmp(json_text(listed, "endpoint", ""), endpoint) == 0) {
        status = say(cli, json, v, body->member, NULL);
    } else {
        own = tool_status_of(env, endpoint, MSG_STATUS, MOVE_ANSWER_MS);
        if (json_u64(own, "id", 0) == body->member && json_equal(json_object_get(own, "cluster"), json_object_get(leader, "cluster")))
            status = change(cli, env, m, v, body, json);
        else
            status = say(cli, json, v, body->member, "that metadata server does not respond at the new address; start it there first");
    }
    json_decref(own);
    tool_status_fini(&s);
    free(endpoint);
    return status;
}

/* ---- list ---- */

static int list(struct env *env, struct tool_members *m, uint64_t timeout_ms, bool json)
{
    struct report r = {.m = m, .problems = json_array()};

    tool_status_ask(env, m, timeout_ms, &r.s);
    r.leader = r.s.leader < 0 ? NULL : r.s.docs[r.s.leader];
    report_members(&r);
    if (json) {
        json_print(doc_members(&r));
    } else {
        report_print_members(&r);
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
        return cli_usage_error(cli, "invalid metadata server ID %s: expected a number, as shown by `tercet meta list`",
                               cli_quote(cli->args[1]));
    if (v->args_max < 2)
        return 0;
    if (cli->n_args > 2) {
        ret->endpoint = wire_str_of(cli->args[2]);
        if (!config_endpoint_ok(cli->args[2]))
            return cli_usage_error(cli, "invalid endpoint %s: expected tcp://HOST:PORT", cli_quote(cli->args[2]));
        return 0;
    }
    node = m->config ? config_meta(m->config, ret->member) : NULL;
    if (!node)
        return cli_usage_error(cli, "the address of metadata server %" PRIu32 " is unknown; give it as tcp://HOST:PORT, or add a "
                               "[meta.%" PRIu32 "] section to the configuration", ret->member, ret->member);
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
        {.name = "timeout-ms", .value = "N", .text = "list: how long to wait for the metadata servers",
         .by_default = "2000", .number = &timeout_ms,
         .unit_ns = NS_PER_MS},
        {0},
    };
    struct cli cli = {
        .program = "tercet meta",
        .synopsis = "SUBCOMMAND [ID] [OPTION...] [PATH]",
        .summary = "Manage the metadata servers. Changes that would endanger the quorum are refused.\n"
                   "  list               show each server's state; the exit status is 1 if there is a problem\n"
                   "  add ID [ENDPOINT]  add a server as a learner, which receives the log but does not vote\n"
                   "  move ID [ENDPOINT] record another address at which a server already responds\n"
                   "  promote ID         make a learner a voter once it has caught up\n"
                   "  remove ID          remove a server from the metadata cluster\n"
                   "  transfer [ID]      transfer leadership to that server, or to the most up-to-date one\n"
                   "  upgrade            finalize an upgrade; the metadata servers cannot be downgraded afterwards\n"
                   "  backup             back up the metadata onto the data disks now\n"
                   "  dump [FILE]        write the metadata to a file while the cluster is running\n"
                   "  load FILE          restore a dump into new, empty metadata servers\n"
                   "  checkpoint         flush the committed log to each server's database now\n"
                   "  recover --id=N     restart the metadata cluster from a single surviving server\n"
                   "For backup, dump, load, checkpoint and recover, see `tercet meta dump --help`. PATH is any path on a Tercet mount.",
        .options = options,
        .config = true,
        .examples = "tercet meta list\n"
                    "tercet meta add 4 tcp://10.0.0.4:7101\n"
                    "tercet meta promote 4                   # once it has caught up\n"
                    "tercet meta remove 1\n"
                    "tercet meta transfer 2                  # make metadata server 2 the leader\n"
                    "tercet meta upgrade                     # after upgrading every metadata server\n"
                    "tercet meta dump /backup/tercet.dump",
        .takes_path = CLI_PATH_LAST,
    };
    struct meta_change_req req = {0};
    const struct verb *v;
    struct tool_members m;
    struct env *env = NULL;
    int status = 0;

    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    v = cli.n_args > 0 ? verb_find(cli.args[0]) : NULL;
    if (!v)
        return cli_usage_error(&cli, "expected a subcommand: list, add, move, promote, remove, transfer, upgrade, backup, dump, load, "
                               "checkpoint or recover");
    if (cli.n_args - 1 < v->args_min || cli.n_args - 1 > v->args_max)
        return cli_usage_error(&cli, "%s takes %s", v->name,
                               v->args_max > 1 ? "a server ID and an optional endpoint"
                               : v->args_min   ? "one server ID"
                               : v->args_max   ? "at most one server ID"
                                               : "no arguments");
    if (!tool_cluster_open(&cli, servers, &m, &status))
        return status;
    status = v->op ? parse_change(&cli, v, &m, &req) : 0;
    if (status == 0 && os_env_new(&(struct os_env_options){.threads = 1}, &env) < 0)
        status = cli_failed(&cli, "cannot initialize the event loop");
    if (status == 0 && v->op == META_MOVE)
        status = move(&cli, env, &m, v, &req, json);
    else if (status == 0)
        status = v->op ? change(&cli, env, &m, v, &req, json) : list(env, &m, timeout_ms, json);
    os_env_free(env);
    tool_members_fini(&m);
    return status;
}
