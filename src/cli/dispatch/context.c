/* SPDX-License-Identifier: Apache-2.0 */
/* Connects a subcommand to its cluster, and sends its requests to the leader (see command.h). */
#include "cli/tercet.h"
#include "common/env/os_env.h"

int context_connect(struct context *c, enum needs needs)
{
    struct rpc_wait w;
    int status = 0;

    if (needs < NEEDS_CONFIG)
        return 0;
    if (!c->members.n) {
        if (needs == NEEDS_CONFIG ? !tool_members_open(c->cli, NULL, &c->members, &status)
                                  : !tool_cluster_select(c->cli, c->servers, &c->members, &status))
            return status;
        if (needs != NEEDS_CONFIG && !c->servers && !c->command->probes)
            tool_cluster_follow(&c->members);
    }
    if (!c->env && os_env_new(&(struct os_env_options){.threads = 1}, &c->env) < 0)
        return cli_failed(c->cli, "cannot initialize the event loop");
    if (needs < NEEDS_MAP || c->query.map)
        return 0;
    rpc_wait_begin(&w, c->env);
    storage_query_open(c->env, &c->members, &c->query, rpc_wait_done, &w);
    rpc_wait(&w);
    return c->query.why ? cli_fail(c->cli, FAIL_NO_LEADER, "%s", c->query.why) : 0;
}

void context_close(struct context *c)
{
    if (c->query.map)
        storage_query_fini(&c->query);
    leader_reply_fini(&c->reply);
    wire_arena_fini(&c->arena);
    os_env_free(c->env);
    tool_members_fini(&c->members);
    *c = (struct context){.cli = c->cli, .command = c->command, .json = c->json, .servers = c->servers, .daemon = c->daemon};
}

int context_ask(struct context *c, const struct leader_request *req, void *res)
{
    int r;

    leader_reply_fini(&c->reply);
    wire_arena_reset(&c->arena);
    r = leader_ask(c->env, &c->members, req, &c->reply);
    return r < 0 || !res ? r : wire_decode(c->reply.answer.body, schema_of(req->type, WIRE_REPLY), &c->arena, res);
}

int context_failed(const struct context *c, const char *what, int err)
{
    if (err == -TC_E_UNREACHABLE || err == -TC_E_DEADLINE)
        return cli_fail(c->cli, FAIL_NO_LEADER, "%s: the metadata cluster has no leader; see `tercet status`", what);
    if (err == -TC_E_VERSION || err == -TC_E_BAD_MESSAGE)
        return cli_fail(c->cli, FAIL_TOO_OLD, "%s: a metadata server runs an older version, or is down while an upgrade is not finalized; "
                        "see `tercet status`", what);
    if (err == -TC_E_PERM)
        return cli_fail(c->cli, FAIL_KEY, "%s: this requires the cluster key, or a client key created with --admin", what);
    return cli_fail(c->cli, failure_of(err), "%s: %s", what, tc_strerror(err));
}

int context_find_leader(struct context *c)
{
    leader_reply_fini(&c->reply);
    if (leader_find(c->env, &c->members, NULL, &c->reply.found))
        return 0;
    return cli_fail(c->cli, FAIL_NO_LEADER, "%s", tool_no_leader(&c->reply.found));
}

const json_t *context_leader(const struct context *c)
{
    ASSERT(c->reply.found.n > 0 && c->reply.found.leader >= 0);
    return c->reply.found.docs[c->reply.found.leader];
}
