/* SPDX-License-Identifier: Apache-2.0 */
/* Proposes the entries that follow changed classes through the tree, and passes their notices to the storage nodes (PROTOCOL 23.18). */
#include "common/wire/messages/class_notices.h"
#include "meta/class/class.h"
#include "meta/server/server_internal.h"

static void reclassify_applied(struct meta_server *s, int status)
{
    if (status == 0 && server_ready(s))
        reclassify_tick(s);
}

void reclassify_tick(struct meta_server *s)
{
    if (fsm_reclassify_state(s->fsm).has_work)
        (void)proposal_submit(s, &s->lead->reclassify, CMD_RECLASSIFY, &empty_msg_schema, &(struct empty_msg){0}, reclassify_applied);
}

/* ---- The barrier, which finds a time before which all changes have their notices ---- */

static void barrier_raise(struct meta_server *s, struct notice_barrier *b)
{
    struct fsm_snapshot snapshot;

    *b = (struct notice_barrier){.passed = b->passed, .raised = env_now(s->env), .tasks = UINT64_MAX};
    for (bool more = fsm_snapshot_ended(s->fsm, &snapshot); more; more = fsm_snapshot_next(s->fsm, snapshot.k, &snapshot))
        b->last_ended = snapshot.ended ? snapshot.k : b->last_ended;
}

/* The end of an inode or of a pre-image can give another class to data in snapshots, and both follow their deletion in the background. */
static bool deletions_are_complete(struct meta_server *s, const struct notice_barrier *b)
{
    struct fsm_snapshot snapshot;

    if (!fsm_snapshot_next(s->fsm, 0, &snapshot))
        return true;
    return reap_done_until(s) >= b->raised && (!fsm_snapshot_ended(s->fsm, &snapshot) || snapshot.k > b->last_ended);
}

/* Deletions add tasks, so those are counted afterwards. */
static bool barrier_pass(struct meta_server *s, struct notice_barrier *b, const struct reclassify_state *state)
{
    if (b->tasks == UINT64_MAX && deletions_are_complete(s, b))
        b->tasks = state->tasks_added;
    if (state->undecided || state->tasks_done < b->tasks)
        return false;
    b->passed = b->raised;
    return true;
}

void reclassify_beat(struct meta_server *s, struct store_beat_res *res)
{
    const struct reclassify_state state = fsm_reclassify_state(s->fsm);
    struct notice_barrier *b = &s->lead->notice_barrier;

    res->class_notices = state.notices;
    if (!layout_count(fsm_classes(s->fsm)))
        return;
    if (!b->raised || barrier_pass(s, b, &state)) {
        barrier_raise(s, b);
        (void)barrier_pass(s, b, &state); /* Usually nothing is under way. */
    }
    res->unnoticed_ms = b->passed ? (env_now(s->env) - b->passed + NS_PER_MS - 1) / NS_PER_MS : UINT64_MAX;
}

void class_notices_request(struct meta_server *s, const struct request *q)
{
    const struct class_notices_req *req = q->msg;
    struct class_notices_res res;
    const int r = fsm_class_notices(s->fsm, req->after, &s->arena, &res);

    server_reply(s, q->peer, q->id, q->type, r, r ? NULL : &class_notices_res_schema, r ? NULL : &res);
}
