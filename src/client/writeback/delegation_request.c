/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides when to request the delegation of an existing directory, and sends those requests (PROTOCOL 11.1). A delegation lets the client
 * change a directory's entries locally, and the code calls the request a `claim`. A directory that the client creates is delegated without
 * a request. All of this is policy, which affects only speed. ops.h has the interface.
 *
 * A delegation is requested in the background with the third change that goes to the leader for one directory within a second. A client
 * that has just been granted one asks before the first change, because it is probably deleting a tree directory by directory.
 *
 * Changes wait for the reply, which takes about as long as one change through the leader. If it takes longer, because other clients' read
 * leases are being recalled, they go to the leader meanwhile. After a refusal, the client does not ask again for a while.
 *
 * After the grant, a small directory is listed once. The listing tells which inodes no other client references, and brings read leases for
 * the lookups that precede their changes.
 *
 * bulk_change.c decides about the requests for attribute changes, and about those that run ahead of a recursive program.
 *
 * turn_wait() sends the requests for a directory at which several clients take turns (delegation_turns.h), and makes calls wait for the
 * turn.
 */
#include "client/ops/ops.h"
#include "client/writeback/writeback_internal.h"
#include "client/writeback/delegation_turns.h"

#define AWAITED_MIN_NS (10 * NS_PER_MS)
#define AWAITED_MAX_NS NS_PER_S
#define AWAITED_ROUNDS 4u /* of the log; the request takes one, and may have to follow two batches */

struct claim {
    struct claim *prev, *next; /* c->claims */
    struct inode *dir; /* pinned */
    uint64_t own_count;
    uint64_t mutations;
    uint64_t cookie; /* of the listing in flight */
    bool brief; /* bulk_change.c */
    bool turn;  /* delegation_turns.c */
    struct env_timer timer;
};

static void claim_end(struct tc_client *c, struct claim *cl)
{
    env_timer_cancel(c->env, &cl->timer);
    DL_DELETE(c->claims, cl);
    lease_set_claiming(cl->dir, CLAIM_NONE);
    waitq_wake(&cl->dir->wq);
    inode_unpin(c, cl->dir);
    free(cl);
}

void delegation_requests_drop(struct tc_client *c)
{
    struct claim *cl, *tmp;

    DL_FOREACH_SAFE(c->claims, cl, tmp)
    {
        env_timer_cancel(c->env, &cl->timer);
        free(cl);
    }
    c->claims = NULL;
}

static void claim_list(struct tc_client *c, struct claim *cl);

static bool has_exclusive(const struct readdir_res *rd)
{
    for (uint32_t k = 0; k < rd->entries.n; k++) {
        if (rd->entries.items[k].sole)
            return true;
    }
    return false;
}

static void claim_listed(struct rpc *r, int status, const void *res)
{
    struct claim *cl = r->arg;
    const struct readdir_res *rd = res;
    bool cached = status == 0 && listing_take(r, cl->dir, rd, cl->mutations, cl->own_count, cl->cookie);

    if (status == 0 && cl->brief)
        r->c->writeback->bulk.futile = rd->entries.n > 0 && !has_exclusive(rd);
    if (cached && cl->brief)
        listing_keep(cl->dir, rd, cl->cookie);
    if (!cached || rd->eof || rd->entries.n == 0 || cl->dir->attr.size > DELEGATION_LISTED_MAX) {
        bulk_listed(r->c);
        claim_end(r->c, cl);
        return;
    }
    cl->cookie = rd->entries.items[rd->entries.n - 1].cookie; /* The leader's work budget ended the reply. */
    claim_list(r->c, cl);
}

static void claim_list(struct tc_client *c, struct claim *cl)
{
    struct readdir_req req = {.ino = cl->dir->ino, .cookie = cl->cookie, .max = DELEGATION_LISTED_MAX, .plus = true, .want = LEASE_S};

    cl->own_count = cl->dir->own_count;
    cl->mutations = dir_of(cl->dir)->mutations;
    RPC(c, MSG_READDIR, RPC_READ | RPC_TO_LEADER, readdir_req, &req, readdir_res, claim_listed, cl);
}

static void claim_done(struct rpc *r, int status, const void *res)
{
    struct claim *cl = r->arg;
    struct tc_client *c = r->c;
    struct inode *d = cl->dir;
    const struct entry_res *e = res;

    if (status == 0 && e->has_attr)
        (void)take_entry(c, r, e, false);
    if (cl->turn) {
        turn_answered(c, d, status == 0 && d->own == OWN_HELD && d->own_count == cl->own_count + 1 ? e : NULL);
        claim_end(c, cl);
        return;
    }
    if (status != 0 || d->own != OWN_HELD) {
        d->delegation.claim_at = env_now(c->env) + DELEGATION_RETRY_NS;
        c->writeback->bulk.futile |= cl->brief;
        claim_end(c, cl);
        return;
    }
    env_timer_cancel(c->env, &cl->timer); /* The listing waits for no other client. */
    if (cl->brief)
        delegation_make_brief(c, d);
    else
        c->writeback->claimed_at = env_now(c->env);
    if (d->own == OWN_HELD && d->attr.size <= DELEGATION_LISTED_MAX)
        claim_list(c, cl);
    else
        claim_end(c, cl);
}

static void claim_slow(struct env_timer *t)
{
    struct inode *d = container_of(t, struct claim, timer)->dir;

    lease_set_claiming(d, CLAIM_SLOW);
    waitq_wake(&d->wq);
}

bool delegation_may_request(struct tc_client *c, const struct inode *d)
{
    return writeback_ready(c) && !d->own && !d->claiming && env_now(c->env) >= d->delegation.claim_at && d->attr.nlink > 0 &&
           !turns_taken(c, d);
}

static void claim_send(struct tc_client *c, struct inode *d, struct lease_get_req *req, bool brief)
{
    uint64_t awaited_ns = MIN(MAX(AWAITED_ROUNDS * c->writeback->round_ns, AWAITED_MIN_NS), AWAITED_MAX_NS);
    struct claim *cl = tc_calloc(1, sizeof(*cl));

    lease_set_claiming(d, CLAIM_AWAITED);
    cl->dir = d;
    cl->own_count = d->own_count;
    cl->brief = brief;
    cl->turn = req->has_turn;
    cl->timer.fn = claim_slow;
    inode_pin(d);
    DL_APPEND(c->claims, cl);
    if (brief && c->writeback->bulk.futile)
        lease_set_claiming(d, CLAIM_SLOW);
    else
        env_timer_set(c->env, &cl->timer, env_now(c->env) + (cl->turn ? ROTATION_AWAITED_NS : awaited_ns));
    RPC(c, MSG_LEASE_GET_X, RPC_MUTATION, lease_get_req, req, entry_res, claim_done, cl);
}

static void claim_begin(struct tc_client *c, struct inode *d, bool brief)
{
    claim_send(c, d, &(struct lease_get_req){.ino = d->ino, .want = LEASE_X, .takes_credit = true}, brief);
}

void delegation_request_brief(struct tc_client *c, struct inode *d)
{
    claim_begin(c, d, true);
}

bool turn_wait(struct tc_call *call, struct inode *d)
{
    struct tc_client *c = call->c;
    bool due;

    if (d->own == OWN_HELD || !turns_taken(c, d))
        return false;
    due = turn_is_due(c, d);
    if (due && !d->own) { /* Otherwise the previous turn is still ending. */
        struct lease_get_req req = {.ino = d->ino, .want = LEASE_X, .takes_credit = true, .has_turn = true};

        if (!turn_asks(c, d, &req.turn))
            return false;
        claim_send(c, d, &req, false);
    }
    if (!due && d->claiming != CLAIM_AWAITED)
        return false;
    call_wait(call, &d->wq);
    return true;
}

void delegation_consider(struct tc_client *c, struct inode *d)
{
    uint64_t now = env_now(c->env);

    if (!delegation_may_request(c, d))
        return;
    if (now > d->delegation.changes_since + NS_PER_S) {
        d->delegation.changes_since = now;
        d->delegation.changes = 0;
    }
    if (++d->delegation.changes >= DELEGATION_CHANGES_MANY)
        claim_begin(c, d, false);
}

bool delegation_wait(struct tc_call *call, struct inode *d)
{
    struct tc_client *c = call->c;

    if (!c->writeback || !d)
        return false;
    if (turn_wait(call, d))
        return true;
    if (c->writeback->claimed_at && env_now(c->env) < c->writeback->claimed_at + NS_PER_S && delegation_may_request(c, d))
        claim_begin(c, d, false);
    if (d->claiming != CLAIM_AWAITED)
        return false;
    call_wait(call, &d->wq);
    return true;
}
