/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Speeds up the transfer of a write lease between two clients (PROTOCOL 3.12). A request for a write lease normally waits until the commit
 * that releases the previous one has been applied. Here it is proposed right behind that commit, so that both entries share one sync and
 * one round of replication (tests/model/handoff.c).
 *
 * The entries are the same as otherwise. If the commit fails, the state machine refuses the grant, and its client asks again.
 */
#include "meta/sharing/server_handoff.h"

#include "common/base/test_rules.h"

static bool releases(const struct commit_item *it)
{
    bool keeps_read_lease = it->action == COMMIT_DOWNGRADE && TC_RULE(HANDOFF_RELEASE);

    return it->action != COMMIT_KEEP && !keeps_read_lease && it->data_state < DATA_UNCLEAN;
}

static void follow(struct meta_server *s, struct meta_session *x, const struct commit_item *it)
{
    /* Others who wait for this lease need a moment in which nobody holds it, or they would wait for the next one, and so on. */
    struct lease_recall *c = lease_sole_recall(&x->lease, it->ino);
    struct meta_op *next = c ? container_of(c->waiters->op, struct meta_op, lease) : NULL;

    if (!next || c->gterm != it->gterm || c->gcount != it->gcount || next->kind != OP_MUTATION || next->type != MSG_LEASE_GET_X)
        return;
    if (next->lease.state != LEASE_OP_RECALLING || !next->told || fsm_is_dir(s->fsm, it->ino))
        return;
    next->follows_x = it->gcount;
    lease_recall_unwait(c);
    op_ready(next);
}

void handoff_follow(const struct meta_op *op)
{
    const struct commit_req *req = op->msg;
    struct meta_session *x = op->type == MSG_COMMIT && !op->refused ? lead_session(op->s, op->session) : NULL;

    for (uint32_t k = 0; x && x->lease.recalls && k < req->items.n; k++) {
        if (releases(&req->items.items[k]))
            follow(op->s, x, &req->items.items[k]);
    }
}
