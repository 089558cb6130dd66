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
#include <string.h>

#include "admin/status_documents.h"
#include "cli/tercet.h"
#include "common/auth/own_key.h"

#define ANSWER_MS 2000
#define PATIENCE_MS 3000 /* for an election or a heartbeat */
#define PAUSE_MS 250     /* a little more than the default interval between heartbeats */

static bool whole_machine;

struct check {
    struct env *env;
    struct tool_members *servers;
    bool storage;
    uint64_t id;
    json_t *own;     /* the daemon's own status, once step 2 has succeeded */
    uint64_t own_at; /* when that arrived */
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

static bool same_text(const json_t *a, const json_t *b, const char *key)
{
    return strcmp(json_text(a, key, ""), json_text(b, key, "")) == 0;
}

/* Compares the daemon's own status with @item, which is what the leader lists for it. */
static struct verdict judge_own(const struct check *c, const json_t *leader, const json_t *item)
{
    const json_t *own = c->own;

    if (!own)
        return (struct verdict){.fault = "does not respond at its address"};
    if (c->storage ? !same_text(own, item, "store") : json_u64(own, "id", 0) != c->id || !same_text(own, leader, "cluster"))
        return (struct verdict){.fault = "does not respond at its address, where a daemon with other data is running"};
    if (c->storage)
        return (struct verdict){json_is_true(json_object_get(own, "registered")) ? NULL : "has not registered with the leader", true};
    if (json_u64(own, "leader", 0) != json_u64(leader, "id", 0) || json_u64(own, "term", 0) != json_u64(leader, "term", 0))
        return (struct verdict){"does not follow the current leader", true};
    return (struct verdict){.fault = tolerance_own_fault(leader, own)};
}

static struct verdict judge(struct check *c, const json_t *leader, uint64_t asked_at)
{
    const json_t *item = c->storage ? leader_node(leader, c->id) : json_by_id(json_object_get(leader, "members"), c->id);
    struct verdict v = {tolerance_fault(leader, c->storage, c->id, UINT64_MAX), c->storage && !leader_knows_stores(leader, NULL)};

    if (!v.fault && whole_machine)
        v = (struct verdict){tolerance_machine_fault(leader, c->storage, c->id), !leader_knows_stores(leader, NULL)};
    if (v.fault)
        return v;
    if (!c->own) {
        c->own = tool_status_of(c->env, json_text(item, "endpoint", ""), c->storage ? MSG_STORE_STATUS : MSG_STATUS, ANSWER_MS);
        c->own_at = env_now(c->env);
    }
    v = judge_own(c, leader, item);
    if (v.fault) {
        json_decref(TAKE(c->own));
        return v;
    }
    if (asked_at < c->own_at)
        return (struct verdict){"has not been heard from since this check began", true};
    return (struct verdict){tolerance_fault(leader, c->storage, c->id, (asked_at - c->own_at) / NS_PER_MS), true};
}

static struct verdict ask_once(struct check *c)
{
    uint64_t asked_at = env_now(c->env);
    const json_t *leader;
    struct tool_status s;
    struct rpc_wait w;
    struct verdict v;

    rpc_wait_begin(&w, c->env);
    tool_status_start(c->env, c->servers, ANSWER_MS, false, &s, rpc_wait_done, &w);
    rpc_wait(&w);
    leader = s.leader < 0 ? NULL : s.docs[s.leader];
    v = json_is_true(json_object_get(leader, "lease")) ? judge(c, leader, asked_at) : without_leader(&s);
    tool_status_fini(&s);
    return v;
}

/* Returns the fault, or NULL. A slow first round does not use up the time for step 3. */
static const char *ask(struct check *c)
{
    uint64_t until = env_now(c->env) + PATIENCE_MS * NS_PER_MS;
    struct verdict v = ask_once(c);

    for (bool first = c->own != NULL; v.fault && v.transient && (first || env_now(c->env) < until); first = false) {
        rpc_pause(c->env, PAUSE_MS);
        v = ask_once(c);
    }
    json_decref(TAKE(c->own));
    return v.fault;
}

static int run(struct context *c)
{
    const char *kind = c->daemon.storage ? "Storage node" : "Metadata server";
    const char *fault = ask(&(struct check){.env = c->env, .servers = &c->members, .storage = c->daemon.storage, .id = c->daemon.id});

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
