/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Quorum writes (PROTOCOL 4.1 to 4.4): all voters at once, done at W durable acknowledgements of each set.
 *
 *   PLACING ──► WRITING ──► REPORTED ──► gone      PLACING: no map yet (op.blocked)
 *                  └── error ──┘                   WRITING: fewer than W acknowledged
 *                                                  REPORTED: done() ran; the rest is awaited for a while
 *
 * A write is never given up while fewer than W hold it, but for a fence, its deadline, or a quorum of full
 * disks: an item that failed or went unanswered is sent again, the same bytes under the same version.
 */
#include "client/quorum/quorum_internal.h"

#include "common/base/block_checksum.h"
#include "common/base/log.h"
#include "common/base/test_rules.h"

static void write_tick(struct env_timer *t);
static void write_done_task(struct env_task *t);
static void repair_free(struct qwrite *w);

static struct qwrite_op *op_of(struct qop *op)
{
    return (struct qwrite_op *)op; /* first member */
}

void qwrite_fill(struct qwrite_op *o, struct qitem *it, struct write_item *ret)
{
    const struct qwrite *w = o->w;

    ASSERT(o->done_status == 0);
    if (it->sent_at) /* A replica counts no blocks for a write that it already has. */
        it->up_to_date = false;
    *ret = (struct write_item){
        .pg = o->op.pg,
        .pg_epoch = o->op.pg_epoch,
        .ino = w->ino,
        .index = w->index,
        .first = w->first,
        .count = w->count,
        .vepoch = w->vepoch,
        .vseq = w->vseq,
        .size = w->size,
        .mtime = w->mtime,
        .flags = (w->zero ? WRITE_ZERO : 0) | (o->repair ? WRITE_REPAIR : 0) | (w->settles ? WRITE_SETTLE : 0) |
                 (it->replaces ? WRITE_REPLACE : 0),
        .pair_epoch = o->pair_epoch,
        .pair_seq = o->pair_seq,
    };
    if (!w->zero)
        ret->sums = (struct wire_bin){(const uint8_t *)w->sums, w->count * 8};
}

static void write_free(struct qwrite_op *o)
{
    if (o->summing)
        env_work_cancel(o->op.q->env, &o->sum_job);
    relay_end(o);
    qwrite_drop_payload(o);
    qop_fini(&o->op);
    env_defer_cancel(o->op.q->env, &o->done_task);
    buf_unref(o->w->data);
    free(o);
}

void qwrite_free(struct qwrite_op *o)
{
    struct qwrite *w = o->w;
    bool ours = o->repair;

    write_free(o);
    if (ours)
        repair_free(w);
}

/* The last callback: all_done(), then the operation is gone. */
static void write_end(struct qwrite_op *o)
{
    struct qwrite *w = o->w;
    bool all = o->all;

    write_free(o);
    w->impl = NULL;
    w->all_done(w, all);
}

static uint64_t laggard_wait(const struct qwrite_op *o)
{
    return QUORUM_LAGGARD_WAIT + quorum_allowance(o->op.q);
}

/* Is a voter that lacks the write likely to acknowledge it soon? */
static bool laggard_may_answer(const struct qwrite_op *o)
{
    uint64_t now = env_now(o->op.q->env);

    for (unsigned i = 0; i < o->op.n_items; i++) {
        const struct qitem *it = &o->op.items[i];
        const struct qstore *s = it->state == QITEM_QUEUED || it->state == QITEM_SENT ? quorum_store(o->op.q, it->store) : NULL;

        if (s && !s->other && !s->overdue_at && !(s->silent_since && now > s->silent_since + laggard_wait(o)))
            return true;
    }
    return false;
}

static void write_done_task(struct env_task *t)
{
    struct qwrite_op *o = container_of(t, struct qwrite_op, done_task);
    struct qwrite *w = o->w;
    bool end;

    end = o->all || o->done_status < 0;
    if (!o->reported) {
        o->reported = true;
        relay_reported(o);
        o->reported_at = env_now(o->op.q->env);
        if (!end)
            env_timer_set(o->op.q->env, &o->op.timer, o->reported_at + laggard_wait(o));
        w->done(w, o->done_status); /* may not free: all_done() is still owed */
        end = end || (w->impatient && !o->all && !laggard_may_answer(o));
    }
    if (end)
        write_end(o);
}

/* A failed write leaves the queues at once, because sending may run before its callback, and under a new incarnation (PROTOCOL 2.9). */
static void write_report(struct qwrite_op *o, int status)
{
    if (o->done_task.queued)
        return;
    if (!o->reported)
        o->done_status = status;
    for (unsigned i = 0; o->done_status < 0 && i < o->op.n_items; i++)
        qitem_leave(&o->op.items[i]);
    env_defer(o->op.q->env, &o->done_task);
}

static unsigned count_acks(const struct qwrite_op *o, uint8_t set)
{
    unsigned n = 0;

    for (unsigned i = 0; i < o->op.n_items; i++) {
        if (o->op.items[i].state == QITEM_ACKED && (o->op.items[i].set & set))
            n++;
    }
    return n;
}

static unsigned count_set(const struct qwrite_op *o, uint8_t set)
{
    unsigned n = 0;

    for (unsigned i = 0; i < o->op.n_items; i++)
        n += (o->op.items[i].set & set) != 0;
    return n;
}

/* So many stores have to acknowledge a write. */
static unsigned acks_needed(const struct qwrite_op *o)
{
    return TC_RULE(WRITE_QUORUM) ? o->op.quorums.w : 1;
}

static bool on_quorum(const struct qwrite_op *o)
{
    if (o->op.blocked || count_set(o, QSET_C1) == 0)
        return false;
    if (count_acks(o, QSET_C1) < acks_needed(o))
        return false;
    return !TC_RULE(NEXT_QUORUM) || count_acks(o, QSET_C2) >= o->op.next_w;
}

/* All replicas of an undersized group may be fewer than W. A write then waits until the group has grown (PROTOCOL 6.8). */
bool qwrite_awaits_replicas(const struct qwrite_op *o)
{
    return !o->repair && !o->op.blocked && count_set(o, QSET_C1) < o->op.quorums.w;
}

static bool on_all(const struct qwrite_op *o)
{
    for (unsigned i = 0; i < o->op.n_items; i++) {
        if (o->op.items[i].set && o->op.items[i].state != QITEM_ACKED)
            return false;
    }
    return o->op.n_items > 0 && !o->op.blocked && !qwrite_awaits_replicas(o);
}

static void write_check(struct qwrite_op *o)
{
    if (on_all(o))
        o->all = true;
    if (o->all || (!o->reported && on_quorum(o)))
        write_report(o, 0);
}

static bool refused_in(const struct qwrite_op *o, int status, uint8_t set, unsigned w)
{
    unsigned refused = 0;

    for (unsigned i = 0; i < o->op.n_items; i++) {
        const struct qitem *it = &o->op.items[i];

        refused += (it->set & set) && it->state == QITEM_FAILED && it->status == status;
    }
    return refused > 0 && count_set(o, set) - refused < w;
}

/* A refusal, such as that of a full disk, is final only when the others cannot make a quorum. */
static bool refusal_is_final(const struct qwrite_op *o, int status)
{
    return !o->reported && (refused_in(o, status, QSET_C1, o->op.quorums.w) || refused_in(o, status, QSET_C2, o->op.next_w));
}

static void write_retry_at(struct qwrite_op *o, uint64_t at)
{
    if (o->reported)
        return; /* the timer is the laggard's end */
    if (!env_timer_armed(&o->op.timer) || o->op.timer.at > at)
        env_timer_set(o->op.q->env, &o->op.timer, at);
}

static bool follows(const struct qwrite *later, const struct qwrite *w)
{
    return later->ino == w->ino && later->index == w->index && later->first < w->first + w->count &&
           w->first < later->first + later->count && (later->vepoch > w->vepoch || (later->vepoch == w->vepoch && later->vseq > w->vseq));
}

/*
 * The node of @it has lost the versions of some of these blocks. The write may replace them if that node's acknowledgement of a later write
 * counts nowhere, so those in flight must be acknowledged again (PROTOCOL 4.13). Returns false if it is too late for that.
 */
static bool may_replace(struct qwrite_op *o, const struct qitem *it)
{
    struct qop *op;

    DL_FOREACH(o->op.q->ops, op)
    {
        struct qwrite_op *other = op->kind == QOP_WRITE ? op_of(op) : NULL;

        if (!other || !follows(other->w, o->w))
            continue;
        if (other->reported || other->done_task.queued)
            return false;
        for (unsigned i = 0; i < op->n_items; i++) {
            struct qitem *theirs = &op->items[i];

            if (theirs->store != it->store || (theirs->state != QITEM_ACKED && theirs->state != QITEM_SENT))
                continue;
            qitem_leave(theirs);
            theirs->state = QITEM_IDLE;
            write_retry_at(other, env_now(op->q->env) + QUORUM_RETRY_DELAY);
        }
    }
    return !o->w->outdated;
}

void qwrite_on_fail(struct qwrite_op *o, struct qitem *it, int status)
{
    uint64_t now = env_now(o->op.q->env);

    relay_on_answer(o, it, status);
    switch (-status) {
    case TC_E_FENCED:
        write_report(o, status);
        return;
    case TC_E_STALE_EPOCH:
    case TC_E_NOT_VOTER:
        write_retry_at(o, now + QUORUM_RETRY_DELAY);
        return;
    case TC_E_VERSION_CLASH:
        LOG_ERR("quorum", "a storage node holds different data for the same block version; run tercet verify on the file",
                "ino=%llu chunk=%u store=%llx version=%llu.%llu", (unsigned long long)o->w->ino, o->w->index,
                (unsigned long long)it->store, (unsigned long long)o->w->vepoch, (unsigned long long)o->w->vseq);
        break;
    case TC_E_UNKNOWN_BLOCK:
        if (o->repair || o->reported || it->replaces || !TC_RULE(REPLACE_UNKNOWN))
            break;
        it->replaces = may_replace(o, it);
        if (it->replaces) {
            write_retry_at(o, now);
            return;
        }
        /* fall through */
    case TC_E_NOSPC:
        if (refusal_is_final(o, status)) {
            write_report(o, status);
            return;
        }
        break;
    default:
        break;
    }
    write_retry_at(o, now + QUORUM_RETRY_DELAY * 5);
}

/* One more store has it: what another W would have cost this write is known. */
static void count_ack(const struct qwrite_op *o, const struct qitem *it)
{
    struct quorum *q = o->op.q;
    unsigned n = count_acks(o, QSET_C1);

    if (q->counts && !o->repair && (it->set & QSET_C1) && n >= 1 && n <= MOUNT_ANSWERS)
        stats_add(&q->counts->acks[n - 1], env_now(q->env) - o->op.started);
}

static void count_blocks(struct qwrite_op *o, const struct qitem *it, const struct write_result *res)
{
    if (o->counted && !it->up_to_date)
        return;
    if (!o->counted && it->up_to_date)
        o->w->new_blocks = o->w->freed_blocks = o->w->replaced = 0;
    o->counted = it->up_to_date;
    o->w->new_blocks = MAX(o->w->new_blocks, res->new_blocks);
    o->w->freed_blocks = MAX(o->w->freed_blocks, res->freed_blocks);
    o->w->replaced = MAX(o->w->replaced, res->replaced);
}

void qwrite_on_result(struct qwrite_op *o, struct qitem *it, const struct write_result *res)
{
    if (res->status == 0) {
        it->state = QITEM_ACKED;
        relay_on_answer(o, it, 0);
        count_ack(o, it);
        count_blocks(o, it, res);
        write_check(o);
        return;
    }
    it->state = QITEM_FAILED;
    it->status = tc_error_from_wire(res->status);
    if (it->status == -TC_E_STALE_EPOCH || it->status == -TC_E_NOT_VOTER)
        quorum_stale_map(o->op.q);
    qwrite_on_fail(o, it, it->status);
}

static void write_send(struct qwrite_op *o)
{
    unsigned n = o->done_status < 0 || o->summing || qwrite_awaits_replicas(o) ? 0 : o->op.n_items;

    for (unsigned i = 0; i < n; i++) {
        struct qitem *it = &o->op.items[i];

        if (it->set && ((it->state == QITEM_IDLE && o->relay.stage != RELAY_WAITING) || it->state == QITEM_FAILED))
            qitem_queue(it);
    }
    write_retry_at(o, env_now(o->op.q->env) + o->op.resend_delay);
}

static void write_tick(struct env_timer *t)
{
    struct qwrite_op *o = op_of(container_of(t, struct qop, timer));
    uint64_t now = env_now(o->op.q->env);
    uint64_t timeout = o->op.resend_delay + quorum_allowance(o->op.q);
    bool waiting = o->relay.stage == RELAY_WAITING, timed_out = false;

    if (o->reported) {
        if (!o->done_task.queued)
            write_end(o); /* the laggards' time is up */
        return;
    }
    if (now >= o->w->deadline) {
        write_report(o, -TC_E_DEADLINE);
        return;
    }
    for (unsigned i = 0; i < o->op.n_items; i++) {
        struct qitem *it = &o->op.items[i];
        uint64_t since = it->state == QITEM_SENT && it->req ? qrequest_waits_since(it->req) : it->sent_at;

        if (it->role != QROLE_DIRECT) { /* quorum_relay.c awaits its receipt. */
            waiting = true;
            continue;
        }
        if (it->state == QITEM_SENT && now >= since + timeout) {
            qitem_leave(it);
            timed_out = true;
        } else if (it->state == QITEM_SENT || it->state == QITEM_QUEUED) {
            waiting = true;
        }
        /* The timer was set before the item went out. Only a node that answers other requests gets a whole further period. */
        if (it->state == QITEM_SENT && quorum_store(o->op.q, it->store)->silent_since <= it->sent_at)
            write_retry_at(o, since + timeout);
    }
    if (timed_out && !waiting) /* A prompt refusal is no sign that the timeout is too short. */
        o->op.resend_delay = MIN(o->op.resend_delay * 2, QUORUM_RESEND_MAX);
    if (!o->op.blocked)
        write_send(o);
    if (o->w->deadline != UINT64_MAX)
        write_retry_at(o, o->w->deadline);
}

void qwrite_on_map(struct qwrite_op *o)
{
    uint64_t before = o->op.pg_epoch;

    if (!qop_place(&o->op, o->w->ino, o->w->index))
        return;
    for (unsigned i = 0; i < o->op.n_items; i++) {
        struct qitem *it = &o->op.items[i];

        /* An acknowledgement of a store that stays a voter counts on: the block is on its disk. One that left, or may
         * have left between the maps, may come back without it (PROTOCOL 6.5): it counts anew, and so does an answer
         * of that time that is still under way. What is queued is filled in when sent. */
        if (!it->set || (o->op.pg_epoch > before + 1 && TC_RULE(MISSED_EPOCH))) {
            qitem_leave(it);
            it->state = QITEM_IDLE;
        }
    }
    /* No replica is known to have this version any more, so the file may have been reconciled without it (PROTOCOL 6.11). */
    if (o->repair && !o->reported && count_acks(o, QSET_C1) == 0)
        write_report(o, -TC_E_STALE_EPOCH);
    if (!o->reported && !o->done_task.queued)
        write_send(o);
    write_check(o);
}

void qwrite_on_fenced(struct qwrite_op *o)
{
    write_report(o, -TC_E_FENCED);
}

static struct qwrite_op *write_start(struct quorum *q, struct qwrite *w)
{
    struct qwrite_op *o = tc_calloc(1, sizeof(*o));

    ASSERT(w->count > 0 && w->first + w->count <= BLOCKS_PER_CHUNK);
    ASSERT(w->vepoch > 0 && (w->zero || (w->data && w->sums)));
    ASSERT(w->zero || w->data_off + (uint64_t)w->count * BLOCK_SIZE <= w->data->len);
    o->w = w;
    w->impl = o;
    w->new_blocks = w->freed_blocks = w->replaced = 0;
    if (w->data)
        buf_ref(w->data);
    o->op.timer.fn = write_tick;
    o->done_task.fn = write_done_task;
    qop_init(q, &o->op, QOP_WRITE);
    if (w->deadline != UINT64_MAX)
        write_retry_at(o, w->deadline);
    return o;
}

static void sum_run(struct env_job *j)
{
    const struct qwrite *w = container_of(j, struct qwrite_op, sum_job)->w;

    block_sums(w->data->data + w->data_off, w->count, w->sums);
}

static void sum_done(struct env_job *j)
{
    struct qwrite_op *o = container_of(j, struct qwrite_op, sum_job);

    o->summing = false;
    if (o->op.blocked || o->done_status < 0)
        return;
    relay_begin(o);
    write_send(o);
}

void quorum_write(struct quorum *q, struct qwrite *w)
{
    struct qwrite_op *o = write_start(q, w);
    const bool needs_sums = w->needs_sums && !w->zero;

    (void)qop_place(&o->op, w->ino, w->index);
    o->summing = needs_sums && env_offloads(q->env, (uint64_t)w->count * BLOCK_SIZE);
    o->sum_job = (struct env_job){.run = sum_run, .done = sum_done};
    if (o->summing) {
        env_work_submit(q->env, &o->sum_job);
        return;
    }
    if (needs_sums)
        sum_run(&o->sum_job);
    sum_done(&o->sum_job);
}

static bool acked_by(const struct qwrite_op *o, uint64_t store)
{
    for (unsigned i = 0; i < o->op.n_items; i++) {
        if (o->op.items[i].store == store)
            return o->op.items[i].state == QITEM_ACKED;
    }
    return false;
}

void quorum_write_follows(struct qwrite *w, const struct qwrite *earlier)
{
    struct qwrite_op *o = w->impl;

    for (unsigned i = 0; i < o->op.n_items; i++) {
        struct qitem *it = &o->op.items[i];

        it->up_to_date = (it->up_to_date || !o->follows) && acked_by(earlier->impl, it->store);
    }
    o->follows = true;
}

/* ---- write-back of what was read (PROTOCOL 4.4) ---- */

struct repair {
    struct qwrite w;
    struct quorum *q;
    uint64_t sums[BLOCKS_PER_CHUNK];
    void (*done)(void *arg, int status);
    void *arg;
};

static void repair_done(struct qwrite *w, int status)
{
    struct repair *r = container_of(w, struct repair, w);

    if (r->done)
        r->done(r->arg, status);
    r->done = NULL;
}

static void repair_free(struct qwrite *w)
{
    struct repair *r = container_of(w, struct repair, w);

    ASSERT(r->q->n_repairs > 0);
    r->q->n_repairs--;
    r->q->repair_bytes -= w->zero ? 0 : (uint64_t)w->count * BLOCK_SIZE;
    buf_unref(w->data);
    free(r);
}

static void repair_all_done(struct qwrite *w, bool all TC_UNUSED)
{
    repair_free(w);
}

void quorum_repair(struct quorum *q, const struct qread *read, uint32_t first, uint32_t count, struct buf *data,
                   const uint64_t *known, unsigned n_known, void (*done)(void *arg, int status), void *arg)
{
    struct repair *r = tc_calloc(1, sizeof(*r));
    const struct qblock *b = &read->blocks[first - read->first];
    struct qwrite_op *o;

    r->q = q;
    r->done = done;
    r->arg = arg;
    r->w = (struct qwrite){.ino = read->ino, .index = read->index, .first = first, .count = count,
                           .vepoch = b->vepoch, .vseq = b->vseq, .size = read->pair_size,
                           .mtime = read->pair_mtime, .zero = b->kind == RUN_ZERO, .barrier = read->barrier,
                           .data = data, .sums = r->sums, .deadline = UINT64_MAX, .done = repair_done,
                           .all_done = repair_all_done};
    for (uint32_t i = 0; i < count; i++)
        r->sums[i] = b[i].sum;
    q->n_repairs++;
    q->repair_bytes += r->w.zero ? 0 : (uint64_t)count * BLOCK_SIZE;
    o = write_start(q, &r->w);
    o->repair = true;
    o->pair_epoch = read->pair_epoch;
    o->pair_seq = read->pair_seq;
    if (!qop_place(&o->op, read->ino, read->index))
        return;
    for (unsigned i = 0; i < o->op.n_items; i++) {
        for (unsigned k = 0; k < n_known; k++) {
            if (o->op.items[i].store == known[k])
                o->op.items[i].state = QITEM_ACKED;
        }
    }
    write_send(o);
    write_check(o);
}
