/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's side of directory delegations (PROTOCOL 11.1, 11.6 and 11.7). A delegation is a write lease on a directory, which lets
 * one client create, rename and delete there locally. This file makes the requests of other clients wait until a delegation has been
 * recalled, decides whether a client gets the delegation of an existing directory, and determines which inodes no other client refers to.
 * The delegations themselves are stored by the state machine (fsm_delegation.c), and dir_policy.c judges whether one is worthwhile.
 *
 * For snapshots and quotas, this file also recalls all delegations below a directory, or only those with or without a quota reservation (a
 * *credit*, see quota/quota.h).
 */
#include "common/base/test_rules.h"
#include "meta/fsm/fsm_queues.h"
#include "meta/server/server_internal.h"
#include "meta/sharing/server_dir_turns.h"
#include "meta/sharing/server_dir_usage.h"
#include "meta/versions/protected_tree.h"

/* ---- waiting for another client's delegation ---- */

/* Returns whether @session has a reference to @ino that the holder of its directory's delegation knows about. */
static bool is_known(struct meta_server *s, uint64_t session, uint64_t ino)
{
    struct meta_session *x = lead_session(s, session);
    struct lease_ref *r = x ? lease_find(s->lead->leases, &x->lease, ino) : NULL;

    return r && (!r->late || !TC_RULE(D_LATE));
}

bool op_wait_dir(struct meta_op *op, uint64_t ino)
{
    struct meta_server *s = op->s;
    uint64_t dir = ino >> 63 ? 0 : fsm_dir_held(s->fsm, op->session, ino, is_known(s, op->session, ino));

    if (!dir || !TC_RULE(D_RECALL) || !op_wait_x(op, dir, RECALL_DOWNGRADE))
        return false;
    dir_usage_event(s, dir, DIR_AWAITED, op->session);
    return true;
}

bool op_wait_dirs(struct meta_op *op)
{
    for (unsigned i = 0; i < op->n_inos; i++)
        (void)op_wait_dir(op, op->inos[i]);
    return op->lease.waits > 0;
}

/* ---- delegating an existing directory ---- */

static bool is_claim(struct meta_server *s, uint16_t type, const void *msg)
{
    return type == MSG_LEASE_GET_X && fsm_is_dir(s->fsm, ((const struct lease_get_req *)msg)->ino);
}

static bool is_turn(struct meta_server *s, const struct lease_get_req *req)
{
    return req->has_turn && dir_turn_admits(s, req->ino, req->ctx.session);
}

bool delegation_refuses(struct meta_server *s, const struct request *q)
{
    const struct lease_get_req *req = q->msg;

    if (!is_claim(s, q->type, q->msg))
        return false;
    if (fsm_is_protected(s->fsm, req->ino)) {
        server_reply(s, q->peer, q->id, q->type, -TC_E_BUSY, NULL, NULL);
        return true;
    }
    if (req->has_turn && !ino_is_view(req->ino))
        dir_turn_asked(s, req->ino, q->ctx->session);
    if (is_turn(s, req))
        return false;
    if (level_ask(s, LEVEL_STREAM) == 0 && /* Only a mount with asynchronous metadata asks, which somebody has to choose. */
        !fsm_has_snapshots(s->fsm, req->ino) && !fsm_dir_held(s->fsm, q->ctx->session, req->ino, true) &&
        dir_usage_event(s, req->ino, DIR_MAY_DELEGATE, q->ctx->session) == DIR_DELEGATED)
        return false;
    server_reply(s, q->peer, q->id, q->type, -TC_E_BUSY, NULL, NULL);
    return true;
}

bool delegation_waits(struct meta_op *op)
{
    struct meta_server *s = op->s;
    uint64_t ino = ((const struct lease_get_req *)op->msg)->ino;

    if (!is_claim(s, op->type, op->msg) || s->lead->grace || is_turn(s, op->msg))
        return false;
    lease_recall_s(s->lead->leases, &op->lease, ino, op->session, RECALL_ALL, wire_str_of(""), env_now(s->env));
    op->claims = op->lease.waits > 0;
    if (op->claims)
        server_turn(s);
    return op->claims;
}

bool delegation_ready(struct meta_op *op)
{
    uint64_t ino = ((const struct lease_get_req *)op->msg)->ino;

    op->claims = false;
    return dir_usage_event(op->s, ino, DIR_MAY_STILL_DELEGATE, op->session) == DIR_DELEGATED &&
           !fsm_dir_held(op->s->fsm, op->session, ino, true);
}

/* ---- inodes that no other client refers to ---- */

bool is_unreferred(struct meta_server *s, const struct meta_session *x, uint64_t ino)
{
    return !(s->lead->grace && TC_RULE(SOLE_LISTED)) && (lease_sole(s->lead->leases, &x->lease, ino) || !TC_RULE(SOLE));
}

bool is_sole(struct meta_server *s, const struct meta_session *x, uint64_t dir, uint64_t ino)
{
    return is_unreferred(s, x, ino) && fsm_sole(s->fsm, x->lease.id, dir, ino);
}

/* ---- finding and recalling delegations ---- */

/* Returns the reference of @x to @ino, unless memory alone shows that it is not that of a delegation. */
static struct lease_ref *candidate(struct meta_server *s, const struct meta_session *x, uint64_t ino)
{
    struct lease_ref *r = fsm_holds_file(s->fsm, x->lease.id, ino) ? NULL : lease_find(s->lead->leases, &x->lease, ino);

    return r && !(r->gcount & GCOUNT_MEMORY) ? r : NULL;
}

void delegation_granted(struct meta_server *s, struct meta_session *x, uint64_t ino)
{
    struct lease_ref *r = x ? candidate(s, x, ino) : NULL;

    if (r)
        lease_may_hold_dir(r);
    dir_usage_event(s, ino, DIR_GRANTED, 0);
}

/* A client that lists a lesser lease may not have received the grant of its delegation yet. */
void delegations_listed(struct meta_server *s, struct meta_session *x, const struct lease_list_req *req)
{
    for (uint32_t i = 0; i < req->items.n; i++) {
        const struct lease_item *item = &req->items.items[i];
        struct lease_ref *r = candidate(s, x, item->ino);
        struct fsm_lease f;

        if (r && ((item->kind & LEASE_X) || (fsm_lease(s->fsm, item->ino, &f) && f.dir)))
            lease_may_hold_dir(r);
    }
}

/*
 * The state machine does not index delegations by session, so they are found through their holders' references, which carry the index of
 * the granting entry. A new leader has such a reference only if the holder listed it, which earlier releases do not, so the delegation of
 * @dir itself is also looked up in the state machine.
 */
static bool ask_back(struct meta_server *s, struct meta_op *op, uint64_t dir, bool spare_credits)
{
    struct meta_session *x, *tmp;
    struct fsm_lease f;
    struct fsm_quota q;
    bool any = false;

    HASH_ITER(hh, s->lead->sessions, x, tmp)
    {
        for (const struct lease_ref *r = x->lease.dir_refs; r; r = r->dnext) {
            uint64_t ino = lease_ref_ino(r);

            work_count(WORK_ITEMS, 1);
            if ((r->gcount & GCOUNT_MEMORY) || !fsm_lease(s->fsm, ino, &f) || !f.dir || (spare_credits && fsm_has_credit(s->fsm, ino)) ||
                !(dir == ANY_QUOTA ? fsm_quota_of(s->fsm, ino, &q) : fsm_is_below(s->fsm, ino, dir)))
                continue;
            x_downgrade(s, op, ino, &f);
            any = true;
        }
    }
    if (any || dir == ANY_QUOTA || !fsm_is_dir(s->fsm, dir) || !fsm_lease(s->fsm, dir, &f) ||
        (spare_credits && fsm_has_credit(s->fsm, dir)))
        return any;
    x_downgrade(s, op, dir, &f);
    return true;
}

bool delegations_recall(struct meta_server *s, struct meta_op *op, uint64_t dir)
{
    return ask_back(s, op, dir, false);
}

bool delegations_recall_uncredited(struct meta_server *s, struct meta_op *op, uint64_t dir)
{
    return ask_back(s, op, dir, true);
}

/* The state machine lists these delegations, so they are found even if their holder never sends its lease list. */
static void credited_ask_back(struct meta_server *s, struct meta_op *op, uint64_t dir, bool only_closed)
{
    struct wire_u64s dirs = fsm_credit_dirs(s->fsm, dir, only_closed);
    struct fsm_lease f;

    for (uint32_t i = 0; i < dirs.n; i++) {
        if (!fsm_lease(s->fsm, dirs.items[i], &f))
            continue;
        x_downgrade(s, op, dirs.items[i], &f);
        if (!only_closed)
            dir_usage_event(s, dirs.items[i], DIR_RECALLED, 0);
    }
    if (dirs.n)
        server_turn(s);
    free(dirs.items);
}

void credits_recall(struct meta_server *s, struct meta_op *op, uint64_t dir)
{
    credited_ask_back(s, op, dir, false);
}

void credits_recall_closed(struct meta_server *s, struct meta_op *op, uint64_t dir)
{
    credited_ask_back(s, op, dir, true);
}
