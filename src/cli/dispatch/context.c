/* SPDX-License-Identifier: Apache-2.0 */
/* Connects a subcommand to its cluster, and sends its requests to the leader (see command.h). */
#include "cli/tercet.h"

int context_new_loop(struct context *c)
{
    tool_loop_close(c->f);
    c->f = tool_loop_open();
    c->env = c->f ? c->f->env : NULL;
    return c->f ? 0 : cli_fail(c->cli, FAIL_SYSTEM, "cannot initialize the event loop");
}

int context_connect(struct context *c, enum needs needs)
{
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
    if (!c->f && (status = context_new_loop(c)) != 0)
        return status;
    if (needs < NEEDS_MAP || c->query.map || storage_query_open(c->f, &c->members, &c->query))
        return 0;
    return cli_fail(c->cli, FAIL_NO_LEADER, "%s", c->query.why);
}

void context_close(struct context *c)
{
    if (c->query.map)
        storage_query_fini(&c->query);
    leader_reply_fini(&c->reply);
    wire_arena_fini(&c->arena);
    tool_loop_close(c->f);
    tool_members_fini(&c->members);
    *c = (struct context){.cli = c->cli, .command = c->command, .json = c->json, .servers = c->servers, .daemon = c->daemon};
}

int context_ask(struct context *c, const struct leader_request *req, void *res)
{
    int r;

    leader_reply_fini(&c->reply);
    wire_arena_reset(&c->arena);
    r = leader_ask(c->f, &c->members, req, &c->reply);
    return r < 0 || !res ? r : wire_decode(c->reply.answer.body, schema_of(req->type, WIRE_REPLY), &c->arena, res);
}

bool level_may_rise(int status)
{
    return status == -TC_E_AGAIN || status == -TC_E_BACKPRESSURE || status == -TC_E_VERSION;
}

enum failure context_failure(int err)
{
    if (err == -TC_E_UNREACHABLE || err == -TC_E_DEADLINE)
        return FAIL_NO_LEADER;
    return err == -TC_E_BAD_MESSAGE ? FAIL_TOO_OLD : err == -TC_E_PERM ? FAIL_KEY : failure_of(err);
}

enum failure refusal_failure(int err)
{
    enum failure code = context_failure(err);

    return code == FAIL_NO_LEADER || code == FAIL_KEY || code == FAIL_TOO_OLD || code == FAIL_NOT_FOUND ? code : FAIL_REFUSED;
}

const char *context_reason(int err)
{
    switch (context_failure(err)) {
    case FAIL_NO_LEADER:
        return "the metadata cluster has no leader; see `tercet status`";
    case FAIL_TOO_OLD:
        return "a metadata server runs an older version, or is down while an upgrade is not finalized; see `tercet status`";
    case FAIL_KEY:
        return "this requires the cluster key, or a client key created with --admin";
    default:
        return tc_strerror(err);
    }
}

int context_failed(const struct context *c, const char *what, int err)
{
    return cli_fail(c->cli, context_failure(err), "%s: %s", what, context_reason(err));
}

bool context_search(struct context *c, const struct leader_search *search)
{
    leader_reply_fini(&c->reply);
    return leader_find(c->f, &c->members, search, &c->reply.found);
}

int context_find_leader(struct context *c)
{
    return context_search(c, NULL) ? 0 : cli_fail(c->cli, FAIL_NO_LEADER, "%s", tool_no_leader(&c->reply.found));
}

const struct meta_status *context_leader(const struct context *c)
{
    ASSERT(c->reply.found.n > 0 && c->reply.found.leader >= 0);
    return tool_leader(&c->reply.found);
}
