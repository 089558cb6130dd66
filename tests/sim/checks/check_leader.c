/* SPDX-License-Identifier: Apache-2.0 */
/* Implements check_leader.h. */
#include "sim/checks/check_leader.h"

#include "common/base/invariant.h"
#include "meta/server/lease_internal.h"
#include "meta/server/server_internal.h"

enum { TABLE_MAX = 2048 }; /* A leader with more references, operations or sessions is not checked, to save time. */

/* What is counted from two sides. */
struct tally {
    unsigned refs, slots, waiters;
};

static unsigned waiters_of(const struct lease_recall *c)
{
    unsigned n = 0;

    for (const struct lease_waiter *w = c->waiters; w; w = w->next)
        n++;
    return n;
}

static const char *inode_violation(const struct lease_inode *i, struct tally *t)
{
    bool queued = false;

    REQUIRE(i->refs || i->queue || i->recovery || i->reaping || i->only);
    for (const struct lease_ref *r = i->refs; r; r = r->next) {
        REQUIRE(r->inode == i && r->gen_n <= r->session->gen_n);
        t->refs++;
    }
    for (const struct lease_slot *q = i->queue; q; q = q->next) {
        REQUIRE(q->inode == i && q->ino == i->ino && q >= q->op->slots && q < q->op->slots + q->op->n && q->op->state != LEASE_OP_IDLE);
        /* lease_op_visit_begun() stops at the first operation that has not begun. */
        REQUIRE(IMPLIES(queued, q->op->state == LEASE_OP_QUEUED || q->op->overtaken));
        queued = queued || q->op->state == LEASE_OP_QUEUED;
        t->slots++;
    }
    t->waiters += i->recovery ? waiters_of(i->recovery) : 0;
    return NULL;
}

static const char *table_violation(const struct leases *l, struct tally *t)
{
    unsigned referenced = 0;

    for (const struct lease_inode *i = l->inodes; i; i = i->hh.next) {
        REQUIRE_ALL_OF(inode_violation(i, t));
        referenced += i->refs != NULL;
    }
    REQUIRE(t->refs == l->n_refs && HASH_COUNT(l->sharers) == t->refs - referenced);
    for (const struct lease_op *op = l->ready; op; op = op->next)
        REQUIRE(op->on_ready);
    return NULL;
}

static const char *recalls_violation(const struct lease_session *s, struct tally *t)
{
    unsigned recalls = 0, to_send = 0, by_inode = 0, of_reads = 0;

    for (const struct lease_recall *c = s->recalls; c; c = c->next) {
        REQUIRE(c->session == s);
        recalls++;
        of_reads += !c->of_x;
        t->waiters += waiters_of(c);
    }
    for (const struct lease_recall *c = s->unsent; c; c = c->send_next, to_send++)
        REQUIRE(!c->sent_at);
    for (const struct lease_recall *c = s->sent; c; c = c->send_next, to_send++)
        REQUIRE(c->sent_at && IMPLIES(c->send_next, c->sent_at <= c->send_next->sent_at)); /* Only the first is looked at for a resend. */
    for (const struct lease_recalled *x = s->recalled; x; x = x->hh.next) {
        REQUIRE(x->recalls);
        for (const struct lease_recall *c = x->recalls; c; c = c->same_next, by_inode++)
            REQUIRE(c->ino == x->ino);
    }
    for (const struct lease_recall *c = s->read_recalls; c; c = c->read_next)
        REQUIRE(!c->of_x && of_reads-- > 0);
    REQUIRE(recalls == s->n_recalls && to_send == recalls && by_inode == recalls && of_reads == 0);
    return NULL;
}

static const char *session_violation(const struct lease_session *s, struct tally *t)
{
    unsigned refs = 0, dir_refs = 0;
    bool current = false;

    for (const struct lease_ref *r = s->refs; r; r = r->snext) {
        REQUIRE(r->session == s);
        REQUIRE(IMPLIES(current, r->gen_n == s->gen_n)); /* Pruning stops at the first reference of the current generation. */
        current = r->gen_n == s->gen_n;
        refs++;
        dir_refs += r->dprev != NULL;
    }
    for (const struct lease_ref *r = s->dir_refs; r; r = r->dnext)
        REQUIRE(r->session == s && dir_refs-- > 0);
    REQUIRE(refs == s->n_refs && dir_refs == 0);
    t->refs += refs;
    return recalls_violation(s, t);
}

static const char *sessions_violation(const struct lead *l, struct tally *t)
{
    unsigned expiring = 0, old = 0, ended = 0;

    for (const struct meta_session *x = l->sessions; x; x = x->hh.next) {
        REQUIRE(!x->lease.retired && x->n_mute <= MUTE_MAX);
        REQUIRE_ALL_OF(session_violation(&x->lease, t));
        expiring += x->expiring;
        old += x->old;
    }
    for (const struct meta_session *x = l->ended; x; x = x->next_ended, ended++) {
        REQUIRE(x->lease.retired);
        REQUIRE_ALL_OF(session_violation(&x->lease, t));
    }
    REQUIRE(expiring == l->n_expiring && old == l->unasserted && ended == l->leases->n_retired);
    REQUIRE(IMPLIES(l->grace, old) && IMPLIES(!old, l->settled));
    return NULL;
}

static const char *ops_violation(const struct meta_server *s, struct tally *t)
{
    unsigned ops = 0, keyed = 0;

    for (const struct meta_op *op = s->lead->ops; op; op = op->next) {
        REQUIRE(op->s == s && op->n_waiters <= OP_WAITERS && op->lease.n <= LEASE_OP_INOS);
        /* A resent batch bypasses the queues, and recalls leases afterwards (server_resend.c). */
        REQUIRE(IMPLIES(op->lease.state == LEASE_OP_PROPOSED && (op->proposed || !op->batch_flags), !op->lease.waits));
        for (unsigned n = 1; n < op->lease.n; n++)
            REQUIRE(op->lease.slots[n - 1].ino < op->lease.slots[n].ino);
        ops++;
        keyed += op->hh.tbl != NULL;
        t->slots += op->lease.state == LEASE_OP_IDLE ? 0 : op->lease.n;
        t->waiters += op->lease.waits;
    }
    REQUIRE(ops == s->lead->n_ops && keyed == HASH_COUNT(s->lead->by_seq));
    return NULL;
}

static const char *server_violation(const struct meta_server *s)
{
    const struct lead *l = s->lead;
    struct tally of_inodes = {0}, of_sessions = {0}, of_ops = {0};
    size_t held = 0, held_bytes = 0;

    for (const struct held *h = s->held; h; h = h->next, held++)
        held_bytes += h->head->len;
    REQUIRE(held == s->n_held && held_bytes == s->held_bytes);
    REQUIRE(!s->anywhere == !s->n_anywhere);
    if (!l || l->leases->n_refs + l->n_ops + HASH_COUNT(l->sessions) > TABLE_MAX)
        return NULL;
    REQUIRE(l->leases->term == l->term && !l->leases->abandoned && !l->behind == !l->n_behind);
    REQUIRE_ALL_OF(table_violation(l->leases, &of_inodes));
    REQUIRE_ALL_OF(sessions_violation(l, &of_sessions));
    REQUIRE_ALL_OF(ops_violation(s, &of_ops));
    REQUIRE(of_inodes.refs == of_sessions.refs && of_inodes.slots == of_ops.slots);
    REQUIRE(of_inodes.waiters + of_sessions.waiters == of_ops.waiters); /* Otherwise an operation waits for ever. */
    return NULL;
}

void check_leaders(struct cluster *c, const struct sim_node *ran)
{
    for (const struct member *m = c->members; m < c->members + ARRAY_SIZE(c->members) && !c->failed; m++) {
        const char *why = m->server && (!ran || ran == m->node) ? server_violation(m->server) : NULL;

        if (why)
            cluster_fail(c, "metadata server %u: this does not hold: %s", m->id, why);
    }
}
