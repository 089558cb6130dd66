/* SPDX-License-Identifier: Apache-2.0 */
/* The leader's side of losses.h. */
#include "meta/nodes/losses.h"
#include "meta/server/server_internal.h"

void losses_request(struct meta_server *s, const struct request *q)
{
    struct loss_list list;
    int r;

    if (q->type == MSG_LOSSES) {
        r = fsm_losses(s->fsm, &s->arena, &list);
        server_reply(s, q->peer, q->id, q->type, r, r < 0 ? NULL : &loss_list_schema, &list);
        return;
    }
    r = fsm_level(s->fsm) < LEVEL_POSIX ? -TC_E_VERSION : loss_list_is_valid(q->msg) ? 0 : -TC_E_INVAL;
    if (r < 0)
        server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
    else
        proposal_forward(s, &s->lead->losses, CMD_LOSSES, q, NULL);
}

void losses_beat(struct meta_server *s, struct meta_store *h, const struct store_beat_req *req)
{
    const bool outdated = req->losses_outdated && req->losses_outdated == fsm_losses_stamp(s->fsm);

    h->acknowledged = req->acknowledged && !outdated;
    if (outdated) /* The next heartbeat makes up for a failure. */
        (void)proposal_submit(s, &s->lead->losses, CMD_LOSSES, &loss_list_schema, &(struct loss_list){0}, NULL);
}

void losses_status(struct meta_server *s, struct meta_status *d)
{
    bool any = d->unreadable_spans, all = true;

    STATUS_FOREACH(n, d->stores) {
        if (n->state != NODE_UP)
            continue;
        any = any || n->scrub.lost;
        all = all && store_find_health(s, n->store)->acknowledged;
    }
    d->losses_acknowledged = any && all;
}
