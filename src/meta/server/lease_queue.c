/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Queues of operations per inode, and the recalls they wait for (leases.h).
 */
#include "meta/server/lease_internal.h"

#include "common/base/test_rules.h"
#include "namespace/sharing.h"

#include <utlist.h>

/* ---- operations ---- */

static void op_ready(struct leases *l, struct lease_op *op)
{
    if (op->on_ready)
        return;
    op->on_ready = true;
    DL_APPEND(l->ready, op);
}

static void op_unready(struct leases *l, struct lease_op *op)
{
    if (!op->on_ready)
        return;
    op->on_ready = false;
    DL_DELETE(l->ready, op);
}

void lease_op_yield(struct leases *l, struct lease_op *op)
{
    ASSERT(op->waits == 0);
    op_ready(l, op);
}

struct lease_op *lease_ready_next(struct leases *l)
{
    struct lease_op *op = l->ready;

    if (op)
        op_unready(l, op);
    return op;
}

void lease_op_add(struct lease_op *op, uint64_t ino, enum lease_mode mode)
{
    unsigned at = 0;

    ASSERT(op->state == LEASE_OP_IDLE);
    while (at < op->n && op->slots[at].ino < ino)
        at++;
    if (at < op->n && op->slots[at].ino == ino) {
        if (mode == LEASE_MODE_EXCLUSIVE)
            op->slots[at].mode = (uint8_t)mode;
        return;
    }
    ASSERT(op->n < LEASE_OP_INOS);
    for (unsigned i = op->n; i > at; i--)
        op->slots[i] = op->slots[i - 1];
    op->slots[at] = (struct lease_slot){.op = op, .ino = ino, .mode = (uint8_t)mode};
    op->n++;
}

void lease_op_enqueue(struct leases *l, struct lease_op *op)
{
    ASSERT(op->state == LEASE_OP_IDLE && op->waits == 0);
    for (unsigned i = 0; i < op->n; i++) {
        struct lease_slot *q = &op->slots[i];

        q->inode = lease_inode_get(l, q->ino);
        DL_APPEND(q->inode->queue, q);
    }
    op->state = LEASE_OP_QUEUED;
}

void lease_op_bypass(struct leases *l, struct lease_op *op)
{
    ASSERT(op->state == LEASE_OP_IDLE && op->waits == 0);
    for (unsigned i = 0; i < op->n; i++) {
        struct lease_slot *q = &op->slots[i];

        q->inode = lease_inode_get(l, q->ino);
        DL_PREPEND(q->inode->queue, q);
    }
    op->state = LEASE_OP_PROPOSED;
}

static bool read_lease_is_recalled(const struct lease_session *s, uint64_t ino)
{
    const struct lease_recall *c = lease_recalls_of(s, ino);

    while (c && (c->of_x || c->kind != RECALL_ALL || !c->waiters))
        c = c->same_next;
    return c != NULL;
}

void lease_overtake(struct leases *l, const struct lease_session *s, uint64_t ino)
{
    struct lease_inode *i = lease_inode_find(l, ino);
    struct lease_slot *q = i && read_lease_is_recalled(s, ino) ? i->queue : NULL, *first = q;

    while (q && !(q->op->session == s->id && q->op->n == 1 && q->mode == LEASE_MODE_EXCLUSIVE))
        q = q->next;
    if (!q || q->op->state != LEASE_OP_QUEUED || q->op->overtook)
        return;
    while (first->op->state == LEASE_OP_PROPOSED || first->op->overtook)
        first = first->next;
    q->op->overtook = true;
    if (first == q)
        return;
    for (const struct lease_slot *passed = first; passed != q; passed = passed->next)
        passed->op->overtaken = true;
    DL_DELETE(i->queue, q);
    DL_PREPEND_ELEM(i->queue, first, q);
    op_ready(l, q->op);
}

/* Is @ahead in the way of @q, both in one queue? */
static bool slot_blocks(const struct lease_slot *ahead, const struct lease_slot *q)
{
    if (ahead->op->state != LEASE_OP_PROPOSED || q->mode == LEASE_MODE_READ)
        return true;
    if (ahead->mode == LEASE_MODE_EXCLUSIVE || q->mode == LEASE_MODE_EXCLUSIVE)
        return ahead->op->session != q->op->session;
    return false;
}

bool lease_op_admissible(const struct lease_op *op)
{
    ASSERT(op->state == LEASE_OP_QUEUED);
    for (unsigned i = 0; i < (TC_RULE(QUEUES_AT_ONCE) ? op->n : MIN(op->n, 1)); i++) {
        const struct lease_slot *ahead;

        DL_FOREACH(op->slots[i].inode->queue, ahead)
        {
            if (ahead == &op->slots[i])
                break;
            if (slot_blocks(ahead, &op->slots[i]))
                return false;
        }
    }
    return true;
}

bool lease_op_clashes(const struct lease_op *op, bool (*clash)(const struct lease_op *ahead, const struct lease_op *op))
{
    ASSERT(op->state == LEASE_OP_QUEUED);
    for (unsigned i = 0; i < op->n; i++) {
        const struct lease_slot *ahead;

        DL_FOREACH(op->slots[i].inode->queue, ahead)
        {
            if (ahead == &op->slots[i])
                break;
            if (ahead->op->state == LEASE_OP_PROPOSED && clash(ahead->op, op))
                return true;
        }
    }
    return false;
}

/* Nothing behind a QUEUED operation can have begun, so the cost does not depend on how many are waiting. */
void lease_op_visit_begun(const struct lease_op *op, void (*visit)(struct lease_op *other))
{
    ASSERT(op->state != LEASE_OP_IDLE);
    for (unsigned i = 0; i < op->n; i++) {
        for (const struct lease_slot *q = op->slots[i].inode->queue; q && q->op->state != LEASE_OP_QUEUED; q = q->next) {
            work_count(WORK_ITEMS, 1);
            if (q->op != op)
                visit(q->op);
        }
    }
}

bool lease_op_blocked(const struct lease_op *op)
{
    ASSERT(op->state == LEASE_OP_RECALLING);
    for (unsigned i = 0; i < op->n; i++) {
        const struct lease_slot *ahead;

        DL_FOREACH(op->slots[i].inode->queue, ahead)
        {
            if (ahead->op->state == LEASE_OP_PROPOSED && slot_blocks(ahead, &op->slots[i]))
                return true;
        }
    }
    return false;
}

/* Whoever waits in @i's queue may be able to go now. The first that is blocked blocks all behind it. */
static void queue_wake(struct leases *l, struct lease_inode *i)
{
    struct lease_slot *q;

    DL_FOREACH(i->queue, q)
    {
        if (q->op->state == LEASE_OP_RECALLING && q->op->waits == 0)
            op_ready(l, q->op); /* it may have been lease_op_blocked() */
        if (q->op->state == LEASE_OP_QUEUED) {
            op_ready(l, q->op);
            return;
        }
    }
}

void lease_op_begin(struct lease_op *op)
{
    ASSERT(op->state == LEASE_OP_QUEUED);
    op->state = LEASE_OP_RECALLING;
}

void lease_op_proposed(struct leases *l, struct lease_op *op)
{
    ASSERT(op->state == LEASE_OP_RECALLING && op->waits == 0);
    op->state = LEASE_OP_PROPOSED;
    for (unsigned i = 0; i < op->n; i++)
        queue_wake(l, op->slots[i].inode);
}

void lease_op_finish(struct leases *l, struct lease_op *op)
{
    ASSERT(op->waits == 0);
    op_unready(l, op);
    if (op->state != LEASE_OP_IDLE) {
        for (unsigned i = 0; i < op->n; i++) {
            struct lease_inode *inode = op->slots[i].inode;

            DL_DELETE(inode->queue, &op->slots[i]);
            queue_wake(l, inode);
            lease_inode_put(l, inode);
        }
    }
    op->state = LEASE_OP_IDLE;
    op->n = 0;
}

unsigned lease_queue_length(struct leases *l, uint64_t ino)
{
    struct lease_inode *i = lease_inode_find(l, ino);
    struct lease_slot *q;
    unsigned n = 0;

    if (i)
        DL_COUNT(i->queue, q, n);
    return n;
}

/* ---- recalls ---- */

static struct lease_recalled *recalled_find(const struct lease_session *s, uint64_t ino)
{
    struct lease_recalled *x;

    HASH_FIND(hh, s->recalled, &ino, sizeof(ino), x);
    return x;
}

struct lease_recall *lease_recalls_of(const struct lease_session *s, uint64_t ino)
{
    const struct lease_recalled *x = recalled_find(s, ino);

    return x ? x->recalls : NULL;
}

static struct lease_recall **send_queue(const struct lease_recall *c)
{
    return c->sent_at ? &c->session->sent : &c->session->unsent;
}

static void send_queue_add(struct lease_recall *c)
{
    struct lease_recall **queue = send_queue(c);

    DL_APPEND2(*queue, c, send_prev, send_next);
}

static void send_queue_remove(struct lease_recall *c)
{
    struct lease_recall **queue = send_queue(c);

    DL_DELETE2(*queue, c, send_prev, send_next);
}

struct lease_recall *lease_recall_due(const struct lease_session *s, uint64_t now, uint64_t resend_ns)
{
    if (s->unsent)
        return s->unsent;
    return s->sent && now - s->sent->sent_at >= resend_ns ? s->sent : NULL;
}

void lease_recall_sent(struct lease_recall *c, uint64_t at)
{
    send_queue_remove(c);
    c->sent_at = at;
    send_queue_add(c);
}

struct lease_recall *lease_recall_next(struct lease_session *s)
{
    struct lease_recall *c = s->recalls;

    work_count(WORK_ITEMS, 1);
    DL_DELETE(s->recalls, c);
    DL_APPEND(s->recalls, c);
    return c;
}

static void recall_link(struct lease_session *s, struct lease_recall *c)
{
    struct lease_recalled *x = recalled_find(s, c->ino);

    if (!x) {
        x = tc_calloc(1, sizeof(*x));
        x->ino = c->ino;
        HASH_ADD(hh, s->recalled, ino, sizeof(x->ino), x);
    }
    DL_APPEND2(x->recalls, c, same_prev, same_next);
    DL_APPEND(s->recalls, c);
    s->n_recalls++;
    send_queue_add(c);
    if (!c->of_x)
        DL_APPEND2(s->read_recalls, c, read_prev, read_next);
}

static void recall_unlink(struct lease_session *s, struct lease_recall *c)
{
    struct lease_recalled *x = recalled_find(s, c->ino);

    ASSERT(x);
    DL_DELETE(s->recalls, c);
    ASSERT(s->n_recalls > 0 && c->session == s);
    s->n_recalls--;
    send_queue_remove(c);
    if (!c->of_x)
        DL_DELETE2(s->read_recalls, c, read_prev, read_next);
    DL_DELETE2(x->recalls, c, same_prev, same_next);
    if (x->recalls)
        return;
    HASH_DEL(s->recalled, x);
    free(x);
}

static struct lease_recall *recall_new(struct leases *l, struct lease_session *s, uint64_t ino, uint32_t kind, bool of_x, uint64_t now)
{
    struct lease_recall *c = tc_calloc(1, sizeof(*c));

    c->ino = ino;
    c->session = s;
    c->kind = kind;
    c->of_x = of_x;
    c->number = ++l->recall_counter;
    c->progress_at = now;
    if (s)
        recall_link(s, c);
    return c;
}

static void recall_wait(struct lease_recall *c, struct lease_op *op)
{
    struct lease_waiter *w;

    if (!op)
        return;
    w = tc_calloc(1, sizeof(*w));
    w->op = op;
    op->waits++;
    LL_APPEND(c->waiters, w);
}

void lease_recall_free(struct lease_recall *c)
{
    struct lease_waiter *w, *tmp;

    LL_FOREACH_SAFE(c->waiters, w, tmp) free(w);
    free(c->name);
    free(c);
}

void lease_recall_complete(struct leases *l, struct lease_recall *c)
{
    if (c->session)
        recall_unlink(c->session, c);
    for (const struct lease_waiter *w = l->abandoned ? NULL : c->waiters; w; w = w->next) {
        ASSERT(w->op->waits > 0);
        if (--w->op->waits == 0)
            op_ready(l, w->op);
    }
    lease_recall_free(c);
}

void lease_recall_s(struct leases *l, struct lease_op *op, uint64_t ino, uint64_t except, uint32_t kind,
                    struct wire_str name, uint64_t now)
{
    struct lease_inode *i = lease_inode_find(l, ino);
    struct lease_ref *r;

    if (!i)
        return;
    DL_FOREACH(i->refs, r)
    {
        struct lease_recall *c;

        if (!(lease_kinds(r) & LEASE_S) || r->session->id == except)
            continue;
        if (now > r->session->caching_until) {
            lease_session_drop_s(l, r->session); /* changes kinds, not the list we walk */
            continue;
        }
        c = recall_new(l, r->session, ino, kind, false, now);
        c->gterm = r->gterm;
        c->gcount = r->gcount;
        if (kind == RECALL_ENTRY && name.n) {
            c->name = tc_malloc(name.n);
            memcpy(c->name, name.p, name.n);
            c->name_len = name.n;
        }
        recall_wait(c, op);
    }
}

void lease_recall_x(struct leases *l, struct lease_op *op, uint64_t ino, struct lease_session *s, uint32_t kind,
                    uint64_t gterm, uint64_t gcount, uint64_t now)
{
    struct lease_recall *c;

    DL_FOREACH2(lease_recalls_of(s, ino), c, same_next)
    {
        if (c->of_x && c->kind == kind && c->gterm == gterm && c->gcount == gcount && (kind != RECALL_ASK || c->sent_at == 0)) {
            recall_wait(c, op);
            return;
        }
    }
    c = recall_new(l, s, ino, kind, true, now);
    c->gterm = gterm;
    c->gcount = gcount;
    recall_wait(c, op);
}

void lease_tell_owner(struct leases *l, uint64_t ino, struct lease_session *s, bool of_x, uint64_t gterm, uint64_t gcount, uint64_t now)
{
    struct lease_recall *c = recall_new(l, s, ino, RECALL_ATTR, of_x, now);

    c->gterm = gterm;
    c->gcount = gcount;
    c->owner = true;
}

struct lease_recall *lease_sole_recall(const struct lease_session *s, uint64_t ino)
{
    struct lease_recall *c, *found = NULL;

    DL_FOREACH2(lease_recalls_of(s, ino), c, same_next)
    {
        if (!c->waiters)
            continue;
        if (found || c->waiters->next || !c->of_x || c->kind != RECALL_ALL)
            return NULL;
        found = c;
    }
    return found;
}

void lease_recall_unwait(struct lease_recall *c)
{
    ASSERT(c->waiters && !c->waiters->next && c->waiters->op->waits > 0);
    c->waiters->op->waits--;
    free(TAKE(c->waiters));
}

bool lease_passed_on(struct leases *l, uint64_t ino, uint64_t session)
{
    const struct lease_inode *i = lease_inode_find(l, ino);

    for (const struct lease_slot *q = i ? i->queue : NULL; q && q->op->state == LEASE_OP_PROPOSED; q = q->next) {
        if (q->mode == LEASE_MODE_EXCLUSIVE && q->op->session != session)
            return true;
    }
    return false;
}

uint32_t lease_turn_us(struct leases *l, const struct lease_recall *c)
{
    const struct lease_inode *i = lease_inode_find(l, c->ino);
    unsigned turns = 0;
    bool bulk;

    if (!c->waiters || c->reclaim || (c->kind != RECALL_ALL && c->kind != RECALL_DOWNGRADE))
        return 0;
    bulk = c->waiters->op->bulk;
    for (const struct lease_slot *q = i ? i->queue : NULL; q && turns < HOLD_TURNS_MAX; q = q->next) {
        bulk = bulk && q->op->bulk;
        turns++;
    }
    return HOLD_ROUND_US * (bulk ? HOLD_BULK_FACTOR : 1) / MAX(turns, HOLD_TURNS_MIN);
}

static void reclaim(struct leases *l, const struct lease_ref *r, uint64_t now)
{
    struct lease_recall *c = recall_new(l, r->session, r->inode->ino, RECALL_ALL, false, now);

    c->gterm = r->gterm;
    c->gcount = r->gcount;
    c->reclaim = true;
}

#define RECLAIM_LOOKS 8 /* for each lease that is to be recalled: open files and write leases are skipped */

void lease_reclaim(struct leases *l, struct lease_session *s, uint32_t n, uint64_t now)
{
    if (s->recalls || now > s->caching_until || (s->refs && s->refs->gen_n != s->gen_n)) /* Those must stay in front. */
        return;
    for (uint32_t looks = MIN(s->n_refs, n * RECLAIM_LOOKS); looks > 0 && n > 0; looks--) {
        struct lease_ref *r = s->refs;

        DL_DELETE2(s->refs, r, sprev, snext);
        DL_APPEND2(s->refs, r, sprev, snext);
        if (!(lease_kinds(r) & LEASE_S) || r->may_hold_x || r->inode->queue)
            continue;
        reclaim(l, r, now);
        n--;
    }
}

void lease_reclaim_inode(struct leases *l, uint64_t ino, uint64_t except, uint64_t now)
{
    for (struct lease_ref *r = lease_refs_of(l, ino); r; r = r->next) {
        const struct lease_recall *c = lease_recalls_of(r->session, ino);

        while (c && c->kind != RECALL_ALL)
            c = c->same_next;
        if (!c && (lease_kinds(r) & LEASE_S) && r->session->id != except)
            reclaim(l, r, now);
    }
}

#define ORPHAN_ASK_NS (5 * NS_PER_S) /* first; doubled each time */
#define ORPHAN_ASK_MAX_NS (320 * NS_PER_S)

void lease_ask_open(struct leases *l, struct lease_op *op, struct lease_ref *r, uint64_t now)
{
    bool all = op && !(lease_kinds(r) & LEASE_S); /* older clients keep an O that they no longer need until it is recalled */
    struct lease_recall *c = recall_new(l, r->session, r->inode->ino, all ? RECALL_ALL : RECALL_ATTR, false, now);

    c->reclaim = all;
    c->gterm = r->gterm;
    c->gcount = r->gcount;
    c->orphan = true;
    recall_wait(c, op);
}

bool lease_hurry_orphan(struct lease_ref *r, uint64_t now)
{
    if (r->orphan_at)
        return false;
    r->orphan_wait = ORPHAN_ASK_NS / 2;
    r->orphan_at = now;
    return true;
}

void lease_ask_orphan(struct leases *l, struct lease_ref *r, uint64_t now)
{
    if (!r->orphan_at) { /* most go by themselves */
        r->orphan_wait = ORPHAN_ASK_NS;
        r->orphan_at = now + r->orphan_wait;
    }
    if (now < r->orphan_at || !TC_RULE(ORPHAN_ASKED))
        return;
    r->orphan_wait = MIN(2 * r->orphan_wait, ORPHAN_ASK_MAX_NS);
    r->orphan_at = now + r->orphan_wait;
    lease_ask_open(l, NULL, r, now);
}

bool lease_orphan_is_open(const struct lease_ref *r)
{
    const struct lease_recall *c = lease_recalls_of(r->session, r->inode->ino);

    while (c && !c->orphan)
        c = c->same_next;
    return r->orphan_wait > (c ? 2 : 1) * ORPHAN_ASK_NS; /* Each question doubles the wait. */
}

bool lease_wait_recovery(struct leases *l, struct lease_op *op, uint64_t ino)
{
    struct lease_inode *i = lease_inode_get(l, ino);
    bool first = !i->recovery;

    if (first)
        i->recovery = recall_new(l, NULL, ino, LEASE_WAIT_RECOVERY, false, 0);
    recall_wait(i->recovery, op);
    return first;
}

void lease_recovered(struct leases *l, uint64_t ino)
{
    struct lease_inode *i = lease_inode_find(l, ino);

    if (!i || !i->recovery)
        return;
    lease_recall_complete(l, i->recovery);
    i->recovery = NULL;
    lease_inode_put(l, i);
}

bool lease_recovering(struct leases *l, uint64_t ino)
{
    struct lease_inode *i = lease_inode_find(l, ino);

    return i && i->recovery;
}

struct lease_recall *leases_ack(struct leases *l, struct lease_session *s, const struct lease_item *item)
{
    struct lease_recall *c;
    struct lease_ref *r;

    DL_FOREACH2(lease_recalls_of(s, item->ino), c, same_next)
    {
        if (c->number == item->recall || !TC_RULE(ACK_NUMBER))
            break;
    }
    if (!c)
        return NULL; /* repeated, or of another term */
    if (c->of_x) {
        if (c->kind != RECALL_ATTR)
            return c; /* whoever holds X ends it by an entry, or commits */
        lease_recall_complete(l, c);
        return NULL;
    }
    r = lease_find(l, s, item->ino);
    if (r && (!c->reclaim || (r->gterm == c->gterm && r->gcount == c->gcount)))
        lease_ref_recalled(l, r, item, c->kind == RECALL_ALL);
    lease_recall_complete(l, c);
    return NULL;
}

void lease_committed(struct leases *l, struct lease_session *s, uint64_t ino, uint64_t number, uint64_t now)
{
    struct lease_recall *c, *tmp;

    DL_FOREACH_SAFE2(lease_recalls_of(s, ino), c, tmp, same_next)
    {
        if (!c->of_x)
            continue;
        if (TC_RULE(PROGRESS))
            c->progress_at = now;
        if (c->kind == RECALL_ASK && c->number <= number)
            lease_recall_complete(l, c);
    }
}

void lease_progress(struct lease_session *s, uint64_t now)
{
    if (TC_RULE(PROGRESS))
        s->progress_at = now;
}

uint64_t lease_progress_at(const struct lease_recall *c)
{
    return c->of_x ? MAX(c->progress_at, c->session->progress_at) : c->progress_at;
}

void lease_expire_caching(struct leases *l, struct lease_session *s, uint64_t now)
{
    if (now > s->caching_until && s->read_recalls)
        lease_session_drop_s(l, s);
}
