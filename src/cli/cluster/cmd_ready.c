/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet ready: checks whether the cluster can rely on one daemon, for readiness probes and health checks.
 *
 * admin/tolerance.h judges the leader's report, by the rules of `tercet ok-to-stop`. That report may still describe a process that has
 * just been replaced, so a check has three steps:
 *
 *   1. The leader names the daemon's address, and finds no fault with it.
 *   2. The process at that address confirms that it is this daemon, and that it is in contact with the leader.
 *   3. The leader hears from the daemon after that, and still finds no fault.
 *
 * No step waits for any other daemon, so one that is down does not slow down the probes of the rest.
 */
#include <inttypes.h>
#include <stdio.h>

#include "admin/status_documents.h"
#include "cli/tercet.h"
#include "common/auth/own_key.h"

#define ANSWER_MS 2000
#define PATIENCE_MS 3000 /* for an election or a heartbeat */
#define PAUSE_MS 250     /* a little more than the default interval between heartbeats */

static bool whole_machine;

struct check {
    struct context *x;
    bool storage;
    uint64_t id;
    struct meta_status server; /* The daemon's own status is one of these, once step 2 has succeeded. */
    struct node_status node;
    uint64_t own_at; /* when that arrived, or 0 */
};

struct verdict {
    const char *fault; /* a predicate of the daemon, or NULL if it is ready */
    bool transient;    /* the fault may be gone in a moment */
};

static struct verdict without_leader(const struct tool_status *s)
{
    unsigned answers = tool_status_answers(s), formatted = tool_status_formatted(s);

    if (!answers && own_key_refusal())
        return (struct verdict){.fault = "cannot be checked without a key that may read the status"};
    if (!answers)
        return (struct verdict){.fault = "cannot be checked, because no metadata server responds"};
    if (!formatted)
        return (struct verdict){.fault = "is waiting for `tercet format`"};
    return (struct verdict){"is waiting for the metadata cluster to elect a leader", true};
}

/* Fetches the daemon's own status unless step 2 has succeeded, and compares it with what the leader says. */
static struct verdict judge_own(struct check *c, const struct meta_status *leader)
{
    const struct status_member *member = status_find_member(&leader->members, c->id);
    const struct status_node *node = status_find_node(leader, c->id);

    ASSERT(c->storage ? node != NULL : member != NULL);
    if (!c->own_at && c->storage)
        tool_node_status_of(c->x->f, node->endpoint, ANSWER_MS, &c->node);
    else if (!c->own_at)
        tool_status_of(c->x->f, member->endpoint, ANSWER_MS, &c->server);
    c->own_at = c->own_at ? c->own_at : env_now(c->x->env);
    if (!c->node.present && !c->server.present)
        return (struct verdict){.fault = "does not respond at its address"};
    if (!c->storage && c->server.id == c->id && status_lacks_database(&c->server))
        return (struct verdict){.fault = "has no usable database"};
    if (c->storage ? c->node.store != node->store : c->server.id != c->id || strcmp(c->server.cluster, leader->cluster) != 0)
        return (struct verdict){.fault = "does not respond at its address, where a daemon with other data is running"};
    if (c->storage)
        return (struct verdict){c->node.registered ? NULL : "has not registered with the leader", true};
    if (c->server.leader != leader->id || c->server.term != leader->term)
        return (struct verdict){"does not follow the current leader", true};
    return (struct verdict){.fault = tolerance_own_fault(leader, &c->server)};
}

static void forget_own(struct check *c)
{
    status_fini(&c->server);
    status_fini(&c->node);
    c->own_at = 0;
}

static struct verdict judge(struct check *c, const struct meta_status *leader, uint64_t asked_at)
{
    struct verdict v = {tolerance_fault(leader, c->storage, c->id, UINT64_MAX), c->storage && leader->stores_unheard};

    if (!v.fault && whole_machine)
        v = (struct verdict){tolerance_machine_fault(leader, c->storage, c->id), leader->stores_unheard};
    if (v.fault)
        return v;
    v = judge_own(c, leader);
    if (v.fault) {
        forget_own(c);
        return v;
    }
    if (asked_at < c->own_at)
        return (struct verdict){"has not been heard from since this check began", true};
    return (struct verdict){tolerance_fault(leader, c->storage, c->id, (asked_at - c->own_at) / NS_PER_MS), true};
}

static struct verdict ask_once(struct check *c)
{
    uint64_t asked_at = env_now(c->x->env);
    struct tool_status s;
    struct verdict v;

    tool_status_query(c->x->f, &c->x->members, ANSWER_MS, false, &s);
    v = tool_leader(&s)->lease ? judge(c, tool_leader(&s), asked_at) : without_leader(&s);
    tool_status_fini(&s);
    return v;
}

/* Returns the fault, or NULL. A slow first round does not use up the time for step 3. */
static const char *ask(struct check *c)
{
    uint64_t until = env_now(c->x->env) + PATIENCE_MS * NS_PER_MS;
    struct verdict v = ask_once(c);

    for (bool first = c->own_at != 0; v.fault && v.transient && (first || env_now(c->x->env) < until); first = false) {
        (void)fiber_sleep_ms(c->x->f, PAUSE_MS);
        v = ask_once(c);
    }
    forget_own(c);
    return v.fault;
}

static int run(struct context *c)
{
    const char *kind = c->daemon.storage ? "Storage node" : "Metadata server";
    const char *fault = ask(&(struct check){.x = c, .storage = c->daemon.storage, .id = c->daemon.id});

    if (c->json)
        json_print(json_pack("{s:b, s:s?}", "ready", !fault, "reason", fault));
    else if (fault)
        printf("%s %" PRIu32 " is not ready: it %s.\n", kind, c->daemon.id, fault);
    else
        printf("%s %" PRIu32 " is ready.\n", kind, c->daemon.id);
    return fault ? CLI_FAILED : CLI_OK;
}

static const struct cli_option options[] = {
    {.name = "machine", .text = "also require the other daemons on its machine to be ready", .flag = &whole_machine},
    {0},
};

const struct family ready_command = {
    .name = "ready",
    .brief = "check whether the cluster can rely on a daemon, for readiness probes",
    .summary = "Check whether the cluster can rely on a metadata server or storage node: the leader reaches it at\n"
               "its current address, it has caught up, and it reports no fault. Use this as a readiness probe.\n"
               "\n"
               "The exit status is 0 if it is ready, and 1 if it is not or if that cannot be determined.",
    .examples = "tercet ready meta 1\n"
                "tercet ready storage 4 --json",
    .options = options,
    .commands = ONE_ROW(.args = "DAEMON", .options = "*", .needs = NEEDS_CLUSTER, .probes = true, .run = run),
};
