/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The order in which waiting callers get a file lock (PROTOCOL 9.2).
 *
 * The leader learns from LOCK_LOOK who waits, and since when. The oldest waiter whose lock is free gets the turn and is notified. Until
 * its LOCK is applied, the waiters that conflict with it are told to keep waiting. A waiter that is itself blocked delays nobody, so the
 * queue adds no wait that could close a cycle. The same records form the graph in which server_deadlock.c looks for cycles.
 *
 *   WAITING ──its lock is free, and no turn conflicts──► TURN ──granted, withdrawn or lapsed──► removed
 *      ▲                                                  │
 *      └─────────── another caller took the lock ─────────┘
 *
 * All of this is advice that exists only in the leader's memory. The state machine alone grants locks, and waiters keep polling, so a
 * lost notice, a dead client or a new leader costs only time.
 */
#include "meta/sharing/server_lock_queue.h"

#include <utlist.h>

#include "common/wire/messages/lock_notice.h"
#include "meta/fsm/fsm_locks.h"
#include "meta/sharing/server_deadlock.h"

#define QUEUE_MAX 1024u               /* bounds the work per log entry; further waiters only poll */
#define WAITERS_MAX 16384u            /* of all inodes; bounds the memory */

struct lock_queue {
    uint64_t ino;
    struct lock_waiter *waiters; /* oldest first */
    unsigned n;
    uint64_t holder, wanted_at; /* the holder of the delegation, and since when the waiters have known that */
    uint64_t told, told_at;     /* the session that was last told of a waiter */
    UT_hash_handle hh;
};

struct lock_queues {
    struct lock_queue *by_ino;
    struct wait_graph graph;
    unsigned n_waiters;
    uint64_t swept_at;
};

/* ---- the table ---- */

static void waiter_free(struct lock_queues *all, struct lock_queue *q, struct lock_waiter *w)
{
    DL_DELETE(q->waiters, w); // NOLINT(clang-analyzer-core.NullDereference): it does not know the list
    wait_graph_remove(&all->graph, w);
    q->n--;
    all->n_waiters--;
    free(w);
}

static void queue_free_if_empty(struct lock_queues *all, struct lock_queue *q)
{
    if (q->waiters)
        return;
    HASH_DEL(all->by_ino, q); // NOLINT(clang-analyzer-unix.Malloc): it does not follow uthash
    free(q);
}

static struct lock_queue *queue_find(const struct lock_queues *all, uint64_t ino)
{
    struct lock_queue *q = NULL;

    if (all)
        HASH_FIND(hh, all->by_ino, &ino, sizeof(ino), q);
    return q;
}

/* Removes the waiters of all inodes that last polled before @time. */
static void sweep(struct lock_queues *all, uint64_t time)
{
    struct lock_queue *q, *next_queue;
    struct lock_waiter *w, *next;

    HASH_ITER(hh, all->by_ino, q, next_queue)
    {
        DL_FOREACH_SAFE(q->waiters, w, next)
        {
            if (w->seen + LOCK_WAIT_OVER_NS < time)
                waiter_free(all, q, w);
        }
        queue_free_if_empty(all, q);
    }
}

void lock_queues_end(struct lead *l)
{
    if (l->lock_queues)
        sweep(l->lock_queues, UINT64_MAX);
    free(l->lock_queues);
}

static struct lock_waiter *waiter_find(const struct lock_queue *q, const struct file_lock *l)
{
    struct lock_waiter *w;

    DL_FOREACH(q->waiters, w)
    {
        const struct file_lock *k = &w->lock;

        if (k->session == l->session && k->owner == l->owner && k->family == l->family && k->start == l->start && k->end == l->end)
            return w;
    }
    return NULL;
}

/* NULL: there are too many. */
static struct lock_waiter *waiter_add(struct lock_queues *all, struct lock_queue *q, const struct file_lock *l, uint64_t since)
{
    struct lock_waiter *w, *younger = q->waiters;

    if (q->n >= QUEUE_MAX || all->n_waiters >= WAITERS_MAX)
        return NULL;
    while (younger && younger->since <= since)
        younger = younger->next;
    w = tc_calloc(1, sizeof(*w));
    w->lock = *l;
    w->since = since;
    wait_graph_add(&all->graph, w);
    DL_PREPEND_ELEM(q->waiters, younger, w);
    q->n++;
    all->n_waiters++;
    return w;
}

static void drop_session(struct lock_queues *all, struct lock_queue *q, uint64_t session)
{
    struct lock_waiter *w, *next;

    DL_FOREACH_SAFE(q->waiters, w, next)
    {
        if (w->lock.session == session)
            waiter_free(all, q, w);
    }
}

/*
 * A client that lets a turn lapse loses all its places, because it may be dead. If it is only far away, its next polls restore them, and
 * its next turn is longer.
 */
static void drop_gone(struct meta_server *s, struct lock_queue *q)
{
    uint64_t now = env_now(s->env);

    for (struct lock_waiter *w = q->waiters, *next; w; w = next) {
        struct meta_session *x = lead_session(s, w->lock.session);

        next = w->next;
        if (!x || (w->turn_until && now >= w->turn_until)) {
            if (x && x->lock_turn_doublings < LOCK_TURN_DOUBLINGS)
                x->lock_turn_doublings++;
            drop_session(s->lead->lock_queues, q, w->lock.session);
            next = q->waiters;
        } else if (w->seen + LOCK_WAIT_OVER_NS < now) {
            waiter_free(s->lead->lock_queues, q, w);
        }
    }
}

/* ---- turns ---- */

static uint64_t turn_ns(struct meta_server *s, const struct lock_waiter *w)
{
    const struct meta_session *x = lead_session(s, w->lock.session);

    return LOCK_TURN_NS << (x ? x->lock_turn_doublings : 0);
}

/* A client that has needed less than half of its turn gets a shorter one next time. */
static void turn_taken(struct meta_server *s, const struct lock_waiter *w)
{
    struct meta_session *x = lead_session(s, w->lock.session);

    if (x && x->lock_turn_doublings && env_now(s->env) + turn_ns(s, w) / 2 < w->turn_until)
        x->lock_turn_doublings--;
}

static void notify(struct meta_server *s, uint64_t session, uint64_t ino, enum lock_notice_kind kind, const struct file_lock *l)
{
    struct wire_header h = {.kind = WIRE_NOTICE, .type = MSG_LOCK_NOTICE, .cluster = s->cluster_tag};
    struct lock_notice m = {.session = session, .ino = ino, .kind = kind, .lock = lock_to_item(l), .has_lock = true};
    const struct meta_session *x = lead_session(s, session);

    if (x && x->peer && !x->taking)
        (void)env_send(s->port, x->peer, wire_encode_frame(&h, &lock_notice_schema, &m), NULL); /* the polls make up for a loss */
}

static void tell_blocker(struct meta_server *s, struct lock_queue *q, uint64_t session, const struct lock_waiter *w)
{
    uint64_t now = env_now(s->env);

    if (q->told == session && now < q->told_at + LOCK_REMIND_NS)
        return;
    q->told = session;
    q->told_at = now;
    notify(s, session, q->ino, LOCK_NOTICE_WANTED, &w->lock);
}

/* Asks @holder to return the delegation. Returns false if it must be recalled instead, which the next waiter's LOCK does. */
static bool await_delegation(struct meta_server *s, struct lock_queue *q, uint64_t holder)
{
    const struct meta_session *x = lead_session(s, holder);
    uint64_t now = env_now(s->env);

    if (q->holder != holder) {
        q->holder = holder;
        q->wanted_at = now;
        q->told = 0;
    }
    if (!x || x->level < LEVEL_SAFEGUARDS || now >= q->wanted_at + LOCK_PATIENCE_NS)
        return false;
    tell_blocker(s, q, holder, q->waiters);
    return true;
}

static bool behind_turn(const struct lock_queue *q, const struct lock_waiter *w)
{
    const struct lock_waiter *other;

    DL_FOREACH(q->waiters, other)
    {
        if (other->turn_until && lock_blocks(&other->lock, &w->lock))
            return true;
    }
    return false;
}

/* Gives the turn to those who can have their lock now. @polling learns of that from its reply. Any waiter may be freed. */
static void review(struct meta_server *s, struct lock_queue *q, const struct lock_waiter *polling)
{
    struct lock_table table;
    struct lock_waiter *w;
    uint64_t holder;
    bool awaited;

    if (fsm_locks_get(s->fsm, q->ino, &table, &holder) < 0)
        return;
    drop_session(s->lead->lock_queues, q, holder); /* it serves its own callers */
    awaited = holder && q->waiters && await_delegation(s, q, holder);
    q->holder = holder;
    DL_FOREACH(q->waiters, w)
    {
        if (wait_edge_update(w, &table, holder, env_now(s->env)) || awaited)
            w->turn_until = 0;
    }
    for (w = awaited ? NULL : q->waiters; w; w = w->next) {
        if (w->turn_until || (!holder && w->edge.blocker.session) || behind_turn(q, w))
            continue;
        w->turn_until = env_now(s->env) + turn_ns(s, w);
        if (w->listens && w != polling)
            notify(s, w->lock.session, q->ino, LOCK_NOTICE_TURN, &w->lock);
    }
    locks_fini(&table);
}

/* The waiter for @done, if that is not NULL, waits no longer. */
static void queue_changed(struct meta_server *s, uint64_t ino, const struct file_lock *done)
{
    struct lock_queues *all = s->lead->lock_queues;
    struct lock_queue *q = queue_find(all, ino);
    struct lock_waiter *w = q && done ? waiter_find(q, done) : NULL;

    if (!q)
        return;
    if (w) {
        turn_taken(s, w);
        waiter_free(all, q, w);
    }
    drop_gone(s, q);
    review(s, q, NULL);
    queue_free_if_empty(all, q);
}

static struct lock_queue *queue_get(struct meta_server *s, uint64_t ino)
{
    uint64_t now = env_now(s->env);
    struct lock_queues *all;
    struct lock_queue *q;

    if (!s->lead->lock_queues)
        s->lead->lock_queues = tc_calloc(1, sizeof(*all));
    all = s->lead->lock_queues;
    if (now >= all->swept_at + LOCK_WAIT_OVER_NS) {
        all->swept_at = now;
        sweep(all, now);
    }
    q = queue_find(all, ino);
    if (q)
        return q;
    q = tc_calloc(1, sizeof(*q));
    q->ino = ino;
    HASH_ADD(hh, all->by_ino, ino, sizeof(q->ino), q);
    return q;
}

bool lock_waits_look(struct meta_server *s, const struct lock_req *req, const struct lock_item *other, uint64_t session)
{
    const struct file_lock l = lock_of_item(&req->lock, req->ctx.session);
    struct lock_queues *all = s->lead->lock_queues;
    const struct lock_queue *q = queue_find(all, req->ino);
    struct lock_waiter *w = q ? waiter_find(q, &l) : NULL;
    uint64_t holder, now = env_now(s->env);
    struct lock_table table;

    if (!w || !other || req->test || l.family != LOCK_RANGES)
        return false;
    if (w->edge.blocker.session != session || w->edge.blocker.owner != other->owner || w->edge.hidden_at) {
        if (fsm_locks_get(s->fsm, req->ino, &table, &holder) < 0)
            return false;
        w->lock = l;
        (void)wait_edge_update(w, &table, holder, now);
        locks_fini(&table);
    }
    return wait_edge_confirm(w, req->waited_us, now) && wait_graph_has_cycle(&all->graph, w);
}

bool lock_queue_look(struct meta_server *s, const struct lock_req *req, const struct lock_res *res, uint64_t blocker)
{
    const struct file_lock l = lock_of_item(&req->lock, req->ctx.session);
    uint64_t now = env_now(s->env);
    struct lock_waiter *w;
    struct lock_queue *q;
    bool queued;

    if (req->test)
        return false;
    if (l.type == LOCK_UNLOCK || res->deadlock) { /* The caller has given up, or is about to. */
        queue_changed(s, req->ino, &l);
        return false;
    }
    q = queue_get(s, req->ino);
    drop_gone(s, q);
    w = waiter_find(q, &l);
    if (!w)
        w = waiter_add(s->lead->lock_queues, q, &l, now - MIN(req->waited_us, now / NS_PER_US) * NS_PER_US);
    if (w) {
        w->lock = l;
        w->seen = now;
        w->listens = req->waited_us > 0;
    }
    if (w && res->has_other) {
        tell_blocker(s, q, blocker, w);
    } else if (w) {
        review(s, q, w);
        w = waiter_find(q, &l);
    }
    queued = w && w->listens && (res->has_other || !w->turn_until);
    queue_free_if_empty(s->lead->lock_queues, q);
    return queued;
}

void lock_queue_applied(struct meta_server *s, const struct meta_op *op, const struct fsm_result *res)
{
    const struct lock_req *req = op->msg;
    struct lock_res answer = {0};
    struct file_lock l;

    if (op->type == MSG_LOCK_END) {
        queue_changed(s, ((const struct lock_end_req *)op->msg)->ino, NULL);
        return;
    }
    if (res->body && wire_decode(slice_of(res->body->data, res->body->len), &lock_res_schema, &s->arena, &answer) < 0)
        return;
    l = lock_of_item(&req->lock, req->ctx.session);
    queue_changed(s, req->ino, answer.has_other || req->test ? NULL : &l); /* a refused caller keeps its place */
}
