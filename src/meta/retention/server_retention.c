/* SPDX-License-Identifier: Apache-2.0 */
/* The leader's part in retention locks: it serves the policy and the queries, and reports the locks in the status (PROTOCOL 21). */
#include "meta/retention/policy.h"
#include "meta/server/server_expiry.h"
#include "meta/server/server_internal.h"

uint64_t server_lock_horizon(struct meta_server *s)
{
    uint64_t now = expiry_view(s).now; /* This also updates `seen_at`. */

    return MIN(now, fsm_lock_horizon(s->fsm) + expiry_credit(env_now(s->env) - s->expiry.seen_at));
}

void retention_policy_request(struct meta_server *s, const struct request *q)
{
    int r = level_ask(s, LEVEL_BOUNDED);

    if (r < 0)
        server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
    else
        proposal_forward(s, &s->lead->settings, CMD_RETENTION_POLICY, q, NULL);
}
