/* SPDX-License-Identifier: Apache-2.0 */
/* Proposes the entries that follow changed classes through the tree, and passes their notices to the storage nodes (PROTOCOL 23.18). */
#include "common/wire/class_notices.h"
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

/* The end of an inode or of a pre-image can give another class to data in snapshots, and both follow their deletion in the background. */
static uint64_t deleting_ns(struct meta_server *s)
{
    const uint64_t now = env_now(s->env);
    struct fsm_snapshot snapshot;

    if (!fsm_snapshot_ended(s->fsm, &snapshot))
        s->lead->swept_at = now;
    if (!layout_count(fsm_classes(s->fsm)) || !fsm_snapshot_next(s->fsm, 0, &snapshot))
        return 0;
    return now - MIN(s->lead->swept_at, reap_done_until(s));
}

void reclassify_beat(struct meta_server *s, struct store_beat_res *res)
{
    const struct reclassify_state state = fsm_reclassify_state(s->fsm);

    res->class_notices = state.notices;
    res->reclassifying = state.undecided;
    res->deleting_ms = (deleting_ns(s) + NS_PER_MS - 1) / NS_PER_MS;
}

void class_notices_request(struct meta_server *s, const struct request *q)
{
    const struct class_notices_req *req = q->msg;
    struct class_notices_res res;
    const int r = fsm_class_notices(s->fsm, req->after, &s->arena, &res);

    server_reply(s, q->peer, q->id, q->type, r, r ? NULL : &class_notices_res_schema, r ? NULL : &res);
}
