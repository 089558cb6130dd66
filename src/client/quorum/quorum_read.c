/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Quorum reads (PROTOCOL 4.4, 4.9): data from the nearest voter of C1, versions from another; per block the
 * newest of R votes wins.
 *
 *   PLACING ──► ASKING ──► (FETCHING) ──► (WRITING BACK) ──► done
 *
 * ASKING: some block has fewer than R votes; a third voter is asked when the hedge time has passed or an
 * answer is no vote. FETCHING: a block's newest version came without its data. WRITING BACK: the caller may
 * not return a version that is not known on W. Votes are per block, and a corrupt block is one if its version is known.
 * A block is lost if every replica has answered and the votes establish no intact version (PROTOCOL 4.13).
 * A stub counts as data here. Once the result is known, quorum_direct.c fetches its bytes.
 */
#include "client/quorum/quorum_internal.h"

#include "common/base/log.h"
#include "common/base/test_rules.h"

#define ALONE_NS (300 * NS_PER_MS) /* a clean file's read waits so long for a second voter */
#define ALL_NS (3 * NS_PER_S)      /* with ask_all, a read waits this long for the last replica */
#define FIRST_WINDOW_BLOCKS 3              /* TCP sends this much without waiting for an acknowledgement. */

static void read_timer(struct env_timer *t);
static void read_done_task(struct env_task *t);

static struct qread_op *op_of(struct qop *op)
{
    return (struct qread_op *)op; /* first member */
}

static unsigned item_pos(const struct qread_op *o, const struct qitem *it)
{
    return (unsigned)(it - o->op.items);
}

void qread_fill(struct qread_op *o, const struct qitem *it, struct read_item *ret)
{
    const struct qread *r = o->r;

    *ret = (struct read_item){.pg = o->op.pg, .pg_epoch = o->op.pg_epoch, .ino = r->ino, .index = r->index,
                              .first = r->first, .count = r->count, .data = it->want_data, .below = r->below,
                              .stubs = it->want_data && o->accepts_stubs};
}

static void free_vote(struct qread_op *o, unsigned i)
{
    if (o->votes[i] != o->result)
        free(o->votes[i]);
    o->votes[i] = NULL;
}

static void free_votes(struct qread_op *o)
{
    for (unsigned i = 0; i < QUORUM_ITEMS_MAX; i++)
        free_vote(o, i);
}

void qread_forget(struct qread_op *o, unsigned i)
{
    free_vote(o, i);
    o->payloads[i] = buf_unref(o->payloads[i]);
}

void qread_free(struct qread_op *o)
{
    if (!o->finished) {
        o->op.q->blocks_reading -= o->data_blocks;
        qop_fini(&o->op);
        env_defer_cancel(o->op.q->env, &o->done_task);
    }
    free_votes(o);
    direct_free(o);
    free(o->result);
    for (unsigned i = 0; i < QUORUM_ITEMS_MAX; i++)
        buf_unref(o->payloads[i]);
    free(o);
}

void quorum_read_free(struct qread *r)
{
    struct qread_op *o = r->impl;

    if (!o)
        return;
    r->impl = NULL;
    r->blocks = NULL;
    if (o->repairs_pending == 0)
        qread_free(o);
    else
        o->abandoned = true;
}

static void read_report(struct qread_op *o, int status)
{
    o->done_status = status;
    env_defer(o->op.q->env, &o->done_task);
}

static void read_done_task(struct env_task *t)
{
    struct qread_op *o = container_of(t, struct qread_op, done_task);
    struct qread *r = o->r;

    o->op.q->blocks_reading -= o->data_blocks;
    qop_fini(&o->op);
    direct_cancel(o);
    o->finished = true;
    free_votes(o);
    if (o->done_status < 0)
        r->blocks = NULL;
    r->done(r, o->done_status);
}

/* ---- choosing whom to ask ---- */

static bool asked(const struct qitem *it)
{
    return it->state == QITEM_QUEUED || it->state == QITEM_SENT;
}

/* Whether some other replica is farther away than that of @it. */
static bool is_nearer(struct qread_op *o, const struct qitem *it)
{
    enum distance distance = quorum_distance(o->op.q, it->store);

    for (unsigned i = 0; distance != DISTANCE_FAR && i < o->op.n_items; i++) {
        if ((o->op.items[i].set & QSET_C1) && quorum_distance(o->op.q, o->op.items[i].store) > distance)
            return true;
    }
    return false;
}

/* Lower is better: replicas by distance, then near ones that are slow or busy, then those that do not answer. */
static unsigned rank_of(struct qread_op *o, const struct qitem *it)
{
    const struct qstore *s = quorum_store(o->op.q, it->store);
    uint64_t now = env_now(o->op.q->env);

    if (qstore_suspect(s, now))
        return DISTANCE_FAR + 2u + quorum_distance(o->op.q, it->store);
    if (qstore_overloaded(s, now) && is_nearer(o, it))
        return DISTANCE_FAR + 1;
    return quorum_distance(o->op.q, it->store);
}

/* The best voter not yet asked. Those of equal rank take turns, so that the load spreads. */
static struct qitem *next_voter(struct qread_op *o)
{
    unsigned start = (unsigned)((o->r->ino + o->r->index) % (o->op.n_items ? o->op.n_items : 1)), best_rank = 0;
    struct qitem *best = NULL;

    for (unsigned k = 0; k < o->op.n_items; k++) {
        struct qitem *it = &o->op.items[(start + k) % o->op.n_items];
        unsigned rank;

        if (!(it->set & QSET_C1) || it->state != QITEM_IDLE || o->votes[item_pos(o, it)])
            continue;
        rank = rank_of(o, it);
        if (!best || rank < best_rank) {
            best = it;
            best_rank = rank;
        }
    }
    return best;
}

/*
 * Whether the data is on its way and should not be fetched a second time yet. The hedge timer fires for one read in twenty. That would
 * move as much of a near replica's data over the network, and would only lengthen the queue when the client's own link is the limit.
 */
static bool awaits_data(struct qread_op *o)
{
    struct quorum *q = o->op.q;
    uint64_t now = env_now(q->env), age = now - o->op.started;
    bool in_transit;

    o->blocks_shared = MAX(o->blocks_shared, q->blocks_reading);
    age -= MIN(age, o->blocks_shared > FIRST_WINDOW_BLOCKS ? quorum_allowance(q) : quorum_round_trip(q));
    /* After a failed direct read, a second replica would only wait for the same holders. */
    in_transit = o->direct || age < MIN(o->blocks_shared * LINK_NS_PER_BLOCK, QUORUM_SUSPECT_AFTER);
    for (unsigned i = 0; age < QUORUM_BUSY_AFTER && i < o->op.n_items; i++) {
        const struct qitem *it = &o->op.items[i];

        if (asked(it) && it->want_data && (in_transit || is_nearer(o, it)) && !qstore_overloaded(quorum_store(q, it->store), now))
            return true;
    }
    return false;
}

static bool ask_next(struct qread_op *o, bool data)
{
    struct qitem *it = next_voter(o);

    if (!it)
        return false;
    it->want_data = (data || (o->unbacked & (1U << item_pos(o, it)))) && !o->r->versions_only;
    qitem_queue(it);
    return true;
}

static bool have_data(const struct qread_op *o)
{
    for (unsigned i = 0; i < o->op.n_items; i++) {
        if (o->votes[i] && o->op.items[i].want_data)
            return true;
    }
    return false;
}

static void set_hedge(struct qread_op *o)
{
    struct quorum *q = o->op.q;
    uint64_t wait = QUORUM_HEDGE_MIN;

    for (unsigned i = 0; i < o->op.n_items; i++) {
        struct qstore *s = asked(&o->op.items[i]) ? quorum_store(q, o->op.items[i].store) : NULL;

        if (s)
            wait = MAX(wait, s->hedge_estimate);
    }
    /* A read of many blocks takes longer to send than the p95 of small ones tells. */
    wait += (uint64_t)o->r->count * 20 * NS_PER_US;
    wait += quorum_round_trip(q);
    env_timer_set(q->env, &o->op.timer, MIN(env_now(q->env) + wait, o->r->deadline));
}

static void read_start(struct qread_op *o)
{
    unsigned need = quorum_votes(o->op.q->owner.map(o->op.q->owner.arg), o->op.pg);

    ASSERT(!o->r->expect || !(o->r->write_back || o->r->versions_only));
    if (o->r->expect)
        need = 1;
    if (o->r->ask_all)
        need = o->op.n_items;
    for (unsigned i = 0; i < need; i++)
        (void)ask_next(o, i == 0); /* fewer voters than R: the timer asks again */
    set_hedge(o);
}

void qread_restart(struct qread_op *o)
{
    for (unsigned i = 0; i < o->op.n_items; i++) {
        qitem_leave(&o->op.items[i]);
        qread_forget(o, i);
        o->op.items[i].state = QITEM_IDLE;
    }
    o->op.started = env_now(o->op.q->env);
    o->data_at = 0;
    read_start(o);
}

/* ---- one voter's answer ---- */

uint64_t qread_payload_bytes(const struct read_result *res)
{
    uint64_t blocks = res->sums.n / 8;

    for (uint32_t i = 0; i < res->runs.n; i++)
        blocks -= res->runs.items[i].stub ? MIN(blocks, (uint64_t)res->runs.items[i].count) : 0;
    return blocks * BLOCK_SIZE;
}

/* @below: what a snapshot does not see is no answer. */
static bool runs_cover(const struct read_result *res, uint32_t count, uint32_t below, bool accepts_stubs)
{
    uint64_t total = 0, data = 0;

    for (uint32_t i = 0; i < res->runs.n; i++) {
        const struct version_run *run = &res->runs.items[i];

        if (run->kind > RUN_UNKNOWN || run->count == 0 || run->count > count || (below && epoch_gen(run->vepoch) >= below))
            return false;
        if (run->stub && (!accepts_stubs || run->kind != RUN_DATA || run->stub > UINT8_MAX))
            return false;
        total += run->count;
        data += run->kind == RUN_DATA ? run->count : 0;
    }
    return total == count && res->sums.n == data * 8;
}

static uint64_t get_u64(const uint8_t *p)
{
    uint64_t v;

    memcpy(&v, p, sizeof(v));
    return v; /* little-endian hosts only: asserted at build in wire.c's platform check */
}
static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "block sums are copied as they lie on the wire");

static void expand_runs(struct qread_op *o, struct qitem *it, const struct read_result *res,
                        const uint8_t *data, struct qblock *v)
{
    const uint8_t *sums = res->sums.p;
    uint32_t b = 0;

    it->garbled = false;
    for (uint32_t i = 0; i < res->runs.n; i++) {
        const struct version_run *run = &res->runs.items[i];

        if (run->stub) {
            o->saw_stubs = true;
            o->holder = res->holder;
        }
        for (uint32_t k = 0; k < run->count; k++, b++) {
            v[b] = (struct qblock){.kind = (uint8_t)run->kind, .stub = (uint8_t)run->stub, .vepoch = run->vepoch, .vseq = run->vseq};
            if (run->kind == RUN_UNKNOWN && (!TC_RULE(UNKNOWN) || (o->r->clean && !TC_RULE(CLEAN_INTACT))))
                v[b] = (struct qblock){.kind = RUN_NONE};
            if (run->kind != RUN_DATA)
                continue;
            v[b].sum = get_u64(sums);
            sums += 8;
            if (!it->want_data || run->stub)
                continue;
            v[b].data = data;
            data += BLOCK_SIZE;
            if (reply_block_sum(o->op.q, v[b].data) != v[b].sum) {
                LOG_ERR("quorum", "checksum mismatch in a block from a storage node; reading another replica",
                        "ino=%llu chunk=%u block=%u store=%llx", (unsigned long long)o->r->ino, o->r->index,
                        o->r->first + b, (unsigned long long)it->store);
                v[b].kind = RUN_UNKNOWN;
                v[b].data = NULL;
                it->garbled = true;
            }
        }
    }
}

static void take_pair(struct qread *r, const struct read_result *res)
{
    if (res->pair_epoch < r->pair_epoch || (res->pair_epoch == r->pair_epoch && res->pair_seq <= r->pair_seq))
        return;
    r->pair_epoch = res->pair_epoch;
    r->pair_seq = res->pair_seq;
    r->pair_size = res->size;
    r->pair_mtime = res->mtime;
}

/* Only where several are asked: of the others nothing can be learnt about R. */
static void count_vote(struct qread_op *o, const struct qitem *it)
{
    struct quorum *q = o->op.q;
    uint64_t now = env_now(q->env);
    unsigned n = 0;

    if (it->want_data && !o->data_at)
        o->data_at = now;
    for (unsigned i = 0; i < o->op.n_items; i++)
        n += o->votes[i] != NULL;
    if (q->counts && !o->r->expect && !o->r->versions_only && n >= 1 && n <= MOUNT_ANSWERS)
        stats_add(&q->counts->votes[n - 1], now - o->op.started);
}

/* The answers are enough: how long did the data wait for a vote? */
static void count_confirm(const struct qread_op *o)
{
    struct quorum *q = o->op.q;

    if (q->counts && !o->r->expect && !o->r->versions_only && o->data_at)
        stats_add(&q->counts->confirm, env_now(q->env) - o->data_at);
}

int64_t qread_on_result(struct qread_op *o, struct qitem *it, const struct read_result *res, struct buf *payload,
                        uint64_t off)
{
    unsigned pos = item_pos(o, it);
    uint64_t len;

    if (res->status != 0) {
        it->state = QITEM_FAILED;
        it->status = tc_error_from_wire(res->status);
        if (it->status == -TC_E_STALE_EPOCH || it->status == -TC_E_NOT_VOTER)
            quorum_stale_map(o->op.q);
        qread_on_fail(o, it, it->status);
        return 0;
    }
    if (!runs_cover(res, o->r->count, o->r->below, it->want_data && o->accepts_stubs))
        return -TC_E_BAD_MESSAGE;
    len = it->want_data ? qread_payload_bytes(res) : 0;
    if (len && (!payload || off + len > payload->len))
        return -TC_E_BAD_MESSAGE;
    free(o->votes[pos]); /* an earlier answer without data */
    o->votes[pos] = tc_calloc(o->r->count, sizeof(struct qblock));
    expand_runs(o, it, res, len ? payload->data + off : NULL, o->votes[pos]);
    buf_unref(o->payloads[pos]);
    o->payloads[pos] = len ? buf_ref(payload) : NULL;
    take_pair(o->r, res);
    it->state = QITEM_ACKED;
    if (!o->done_task.queued && o->repairs_pending == 0) {
        count_vote(o, it);
        qread_tick(o);
    }
    return (int64_t)len;
}

void qread_on_fail(struct qread_op *o, struct qitem *it TC_UNUSED, int status)
{
    if (o->done_task.queued)
        return;
    if (status == -TC_E_FENCED) {
        read_report(o, status);
        return;
    }
    /* Ask another at once; when there is none, the timer tries all again. */
    if (!o->op.blocked && ask_next(o, !have_data(o) && !awaits_data(o)))
        return;
    env_timer_set(o->op.q->env, &o->op.timer,
                  MIN(o->r->deadline, env_now(o->op.q->env) + QUORUM_RETRY_DELAY));
}

/* ---- what the answers say together ---- */

static bool data_or_stub(const struct qblock *b)
{
    return b->data || b->stub;
}

enum verdict { READ_COMPLETE, READ_MORE_VOTES, READ_FETCHING, READ_CLASH };

/* Item @i's vote for block @b, or NULL. */
static const struct qblock *vote_of(const struct qread_op *o, unsigned i, uint32_t b)
{
    const struct qblock *v = o->votes[i] && (o->op.items[i].set & QSET_C1) ? &o->votes[i][b] : NULL;

    return v && (v->kind != RUN_UNKNOWN || (v->vepoch && TC_RULE(CORRUPT_VOTES))) ? v : NULL;
}

/* Whether no further answer can be expected. A node that has been replaced never gives one. */
static bool all_answered(const struct qread_op *o)
{
    const struct map *m = o->op.q->owner.map(o->op.q->owner.arg);
    bool any = false;

    for (unsigned i = 0; i < o->op.n_items; i++) {
        const struct qitem *it = &o->op.items[i];

        if (!(it->set & QSET_C1))
            continue;
        if (o->votes[i] ? it->garbled : map_store_there(m, it->store) != NULL)
            return false;
        any = any || o->votes[i];
    }
    return any;
}

/*
 * The result for block @b is its newest intact version, if @need votes are no newer. A corrupt version above that was then never
 * acknowledged. Where the result's data is missing, *ret_from says who has it.
 */
static enum verdict judge_block(struct qread_op *o, uint32_t b, unsigned need, int *ret_from)
{
    unsigned quorum = quorum_votes(o->op.q->owner.map(o->op.q->owner.arg), o->op.pg), votes = 0, newer = 0;
    const struct qblock *best = NULL, *newest = NULL;
    int from = -1;

    for (unsigned i = 0; i < o->op.n_items; i++) {
        const struct qblock *v = vote_of(o, i, b);
        int c;

        if (!v)
            continue;
        votes++;
        if (!newest || qblock_version_cmp(v, newest) > 0)
            newest = v;
        if (v->kind == RUN_UNKNOWN)
            continue;
        c = best ? qblock_version_cmp(v, best) : 1;
        if (c == 0 && v->kind != RUN_NONE && (v->kind != best->kind || v->sum != best->sum) && TC_RULE(CLASH))
            return READ_CLASH;
        if (c > 0 || (c == 0 && !best->data && data_or_stub(v))) {
            best = v;
            from = (int)i;
        }
    }
    for (unsigned i = 0; best && i < o->op.n_items; i++)
        newer += vote_of(o, i, b) && qblock_version_cmp(vote_of(o, i, b), best) > 0;
    if (best && votes - newer >= (newer ? quorum : need)) {
        o->result[b] = *best;
        *ret_from = from;
        return best->kind == RUN_DATA && !data_or_stub(best) && !o->r->versions_only ? READ_FETCHING : READ_COMPLETE;
    }
    if (!all_answered(o) || !TC_RULE(LOST_FAILS))
        return READ_MORE_VOTES;
    o->result[b] = (struct qblock){.kind = RUN_UNKNOWN, .vepoch = QBLOCK_ANY_EPOCH};
    if (newest && votes >= need) {
        o->result[b].vepoch = newest->vepoch;
        o->result[b].vseq = newest->vseq;
    }
    return READ_COMPLETE;
}

/* Most reads: the first two answers say the same. Then the one with the data is the result. */
static bool unanimous(struct qread_op *o, unsigned need)
{
    const struct qblock *data = NULL, *other = NULL;
    unsigned votes = 0;

    for (unsigned i = 0; i < o->op.n_items; i++) {
        if (!o->votes[i] || !(o->op.items[i].set & QSET_C1))
            continue;
        votes++;
        if ((o->op.items[i].want_data || o->r->versions_only) && !data)
            data = o->votes[i];
        else
            other = o->votes[i];
    }
    if (votes != need || need > 2 || !data)
        return false;
    for (uint32_t b = 0; b < o->r->count; b++) {
        if (data[b].kind == RUN_UNKNOWN)
            return false;
        if (data[b].kind == RUN_DATA && !data_or_stub(&data[b]) && !o->r->versions_only)
            return false; /* asked for it only after this answer */
        if (other &&
            (qblock_version_cmp(&data[b], &other[b]) != 0 || data[b].kind != other[b].kind || data[b].sum != other[b].sum))
            return false;
    }
    memcpy(o->result, data, o->r->count * sizeof(*data));
    return true;
}

/* A voter whose data is of the versions that the caller knows to be the newest. */
static bool as_expected(struct qread_op *o)
{
    for (unsigned i = 0; i < o->op.n_items; i++) {
        const struct qblock *v = o->votes[i];
        uint32_t b = 0;

        if (!v || !(o->op.items[i].set & QSET_C1))
            continue;
        while (b < o->r->count && v[b].kind == o->r->expect[b].kind && v[b].kind != RUN_UNKNOWN &&
               (qblock_version_cmp(&v[b], &o->r->expect[b]) == 0 || !TC_RULE(KNOWN_EXACT)) &&
               (v[b].kind != RUN_DATA || (data_or_stub(&v[b]) && (v[b].sum == o->r->expect[b].sum || !TC_RULE(KNOWN_EXACT)))))
            b++;
        if (b < o->r->count)
            continue;
        memcpy(o->result, v, o->r->count * sizeof(*v));
        return true;
    }
    return false;
}

/* How many must say which version is the newest. Of a clean file all voters have the same, so when nobody else answers any
 * one of them that can answer will do, unless this read has seen them differ. */
static unsigned votes_needed(const struct qread_op *o)
{
    uint64_t wait = ALONE_NS + (have_data(o) ? 0 : quorum_allowance(o->op.q)); /* The data may still be on its way. */

    if (o->r->clean && !o->unbacked && (env_now(o->op.q->env) >= o->op.started + wait || all_answered(o)))
        return 1;
    return quorum_votes(o->op.q->owner.map(o->op.q->owner.arg), o->op.pg);
}

static enum verdict judge(struct qread_op *o)
{
    unsigned need = votes_needed(o);
    enum verdict verdict = READ_COMPLETE;

    if ((o->r->expect && as_expected(o)) || unanimous(o, need))
        return READ_COMPLETE;
    for (uint32_t b = 0; b < o->r->count; b++) {
        int from = -1;
        enum verdict v = judge_block(o, b, need, &from);

        if (v == READ_CLASH) {
            LOG_ERR("quorum", "replicas hold different data for the same block version; run tercet verify on the file",
                    "ino=%llu chunk=%u block=%u",
                    (unsigned long long)o->r->ino, o->r->index, o->r->first + b);
            return v;
        }
        if (v == READ_FETCHING && verdict == READ_COMPLETE) {
            struct qitem *it = &o->op.items[from];

            verdict = READ_FETCHING;
            if (it->want_data) {
                verdict = READ_MORE_VOTES; /* it gave data that failed its checksum */
            } else if (!asked(it)) {
                it->want_data = true;
                it->state = QITEM_IDLE;
                qitem_queue(it);
            }
        }
        if (v == READ_MORE_VOTES)
            return v;
    }
    return verdict;
}

/* ---- laggards ---- */

static void back_written(void *arg, int status)
{
    struct qread_op *o = arg;

    ASSERT(o->repairs_pending > 0);
    if (status < 0)
        o->repair_status = status;
    if (--o->repairs_pending > 0)
        return;
    if (o->abandoned) {
        qread_free(o);
        return;
    }
    if (o->repair_status == -TC_E_STALE_EPOCH) { /* Its source has left the group, so the blocks are read again. */
        o->repair_status = 0;
        qread_on_map(o);
        return;
    }
    read_report(o, o->repair_status);
}

/* Does item @i's answer hold the result's version of block @b? */
static bool holds(const struct qread_op *o, unsigned i, uint32_t b)
{
    return o->votes[i] && o->votes[i][b].kind != RUN_UNKNOWN && qblock_version_cmp(&o->votes[i][b], &o->result[b]) == 0;
}

static uint32_t holders(const struct qread_op *o, uint32_t b)
{
    uint32_t mask = 0;

    for (unsigned i = 0; i < o->op.n_items; i++)
        mask |= holds(o, i, b) ? 1u << i : 0;
    return mask;
}

static uint32_t answered(const struct qread_op *o)
{
    uint32_t mask = 0;

    for (unsigned i = 0; i < o->op.n_items; i++)
        mask |= o->votes[i] ? 1u << i : 0;
    return mask;
}

static bool needs_repair(const struct qread_op *o, uint32_t b, unsigned w)
{
    uint32_t have = holders(o, b);

    if (o->result[b].kind == RUN_NONE || o->result[b].kind == RUN_UNKNOWN || o->r->versions_only || !TC_RULE(WRITE_BACK))
        return false;
    if (o->r->write_back) /* In a transition, the write-back itself finds out whether C2 has its quorum too. */
        return (unsigned)__builtin_popcount(have) < w || o->op.next_w;
    if (o->result[b].stub) /* The nodes will copy the stub, whereas this client could only send the bytes. */
        return false;
    return have != answered(o) && !o->op.q->reads_only && TC_RULE(LAGGARD);
}

static bool repairs_full(const struct quorum *q)
{
    return q->n_repairs >= QUORUM_REPAIRS_MAX || q->repair_bytes >= 2 * q->message_max;
}

static void repair_run(struct qread_op *o, uint32_t b, uint32_t n)
{
    uint32_t have = holders(o, b);
    uint64_t known[QUORUM_ITEMS_MAX];
    struct buf *data = NULL;
    unsigned n_known = 0;

    for (unsigned i = 0; i < o->op.n_items; i++) {
        if (have & (1u << i))
            known[n_known++] = o->op.items[i].store;
    }
    if (o->result[b].kind == RUN_DATA) {
        data = buf_new(n * BLOCK_SIZE);
        for (uint32_t k = 0; k < n; k++)
            memcpy(data->data + (size_t)k * BLOCK_SIZE, o->result[b + k].data, BLOCK_SIZE);
        data->len = n * BLOCK_SIZE;
    }
    if (o->r->write_back)
        o->repairs_pending++;
    quorum_repair(o->op.q, o->r, o->r->first + b, n, data, known, n_known,
                  o->r->write_back ? back_written : NULL, o);
}

static void repair_laggards(struct qread_op *o)
{
    unsigned w = o->op.quorums.w;
    uint32_t b = 0;

    o->r->blocks = o->result;
    while (b < o->r->count) {
        uint32_t n = 1;

        if (!needs_repair(o, b, w) || (!o->r->write_back && repairs_full(o->op.q))) {
            b++;
            continue;
        }
        while (b + n < o->r->count && needs_repair(o, b + n, w) && o->result[b + n].kind == o->result[b].kind &&
               qblock_version_cmp(&o->result[b + n], &o->result[b]) == 0 && holders(o, b + n) == holders(o, b))
            n++;
        repair_run(o, b, n);
        b += n;
    }
}

/* ---- blocks that every voter has (PROTOCOL 3.6) ---- */

/* A missing answer costs a rewrite from the reserved space, so a busy replica is awaited much longer than other reads would. */
static bool awaits_all(const struct qread_op *o)
{
    uint64_t now = env_now(o->op.q->env);

    for (unsigned i = 0; o->r->ask_all && now < o->op.started + ALL_NS && i < o->op.n_items; i++) {
        const struct qitem *it = &o->op.items[i];
        const struct qstore *s = asked(it) && !o->votes[i] ? quorum_store(o->op.q, it->store) : NULL;

        if (s && !s->other && (!s->mute_since || now < s->mute_since + ALL_NS))
            return true;
    }
    return false;
}

/* The new voters of a transition are not asked, so nothing is everywhere until it has ended. */
static void mark_everywhere(struct qread_op *o)
{
    uint32_t voters = 0;

    for (unsigned i = 0; i < o->op.n_items; i++)
        voters |= o->op.items[i].set ? 1u << i : 0;
    for (uint32_t b = 0; b < o->r->count; b++)
        o->result[b].everywhere = (holders(o, b) & voters) == voters || !TC_RULE(EVERYWHERE);
}

/* ---- progress ---- */

void qread_tick(struct qread_op *o)
{
    switch (judge(o)) {
    case READ_COMPLETE:
        if ((o->saw_stubs && !direct_complete(o)) || awaits_all(o))
            return; /* until the next answer, or the timer */
        if (o->r->ask_all)
            mark_everywhere(o);
        count_confirm(o);
        o->r->blocks = o->result;
        for (unsigned i = 0; i < o->op.n_items; i++)
            qitem_leave(&o->op.items[i]); /* a hedge still under way is of no interest */
        repair_laggards(o);
        if (o->repairs_pending == 0)
            read_report(o, 0);
        return;
    case READ_CLASH:
        read_report(o, -TC_E_VERSION_CLASH);
        return;
    case READ_FETCHING:
        return; /* set going by judge(); the timer watches */
    case READ_MORE_VOTES:
        for (unsigned i = 0; i < o->op.n_items; i++) {
            if (asked(&o->op.items[i]))
                return; /* enough are under way; the hedge timer adds one */
        }
        (void)ask_next(o, true); /* none left: the timer asks all again */
        return;
    }
}

static bool has_older_vote(const struct qread_op *o, const struct qblock *than, uint32_t b)
{
    for (unsigned i = 0; i < o->op.n_items; i++) {
        if (vote_of(o, i, b) && qblock_version_cmp(vote_of(o, i, b), than) < 0)
            return true;
    }
    return false;
}

/*
 * Forgets the vote of a replica that has named a version which another lacks, and then failed to send its data. That may be a truncated
 * block which the others have trimmed. Any read quorum without the replica is as valid as if it had never answered. It can only vote again
 * by sending the data, because a node with a failing disk still knows its versions. Returns true if the vote was forgotten.
 */
static bool forget_unbacked_vote(struct qread_op *o, unsigned i)
{
    for (uint32_t b = 0; o->op.items[i].want_data && o->votes[i] && b < o->r->count; b++) {
        if (o->votes[i][b].kind == RUN_DATA && !data_or_stub(&o->votes[i][b]) && has_older_vote(o, &o->votes[i][b], b)) {
            free_vote(o, i);
            o->unbacked |= 1U << i;
            return true;
        }
    }
    return false;
}

/* Makes the replicas that have failed or are overdue available for another request. Returns true if that has changed the votes. */
static bool give_up_requests(struct qread_op *o, uint64_t now)
{
    bool changed = false;

    for (unsigned i = 0; i < o->op.n_items; i++) {
        struct qitem *it = &o->op.items[i];
        const uint64_t since = it->state == QITEM_SENT && it->req ? qrequest_waits_since(it->req) : it->sent_at;
        const bool overdue = it->state == QITEM_SENT && now >= since + QUORUM_RESEND_MIN + quorum_allowance(o->op.q);

        if ((overdue || it->state == QITEM_FAILED) && forget_unbacked_vote(o, i))
            changed = true;
        if (overdue)
            qitem_leave(it); /* lost, or the store was restarted */
        if (it->state == QITEM_FAILED)
            it->state = QITEM_IDLE;
    }
    return changed;
}

static void read_timer(struct env_timer *t)
{
    struct qread_op *o = op_of(container_of(t, struct qop, timer));
    uint64_t now = env_now(o->op.q->env);

    if (o->done_task.queued || o->repairs_pending > 0)
        return;
    if (now >= o->r->deadline) {
        read_report(o, -TC_E_DEADLINE);
        return;
    }
    if (o->op.blocked) {
        env_timer_set(o->op.q->env, &o->op.timer, MIN(o->r->deadline, now + NS_PER_S));
        return;
    }
    if (o->r->ask_all || (o->r->clean && now >= o->op.started + ALONE_NS)) {
        qread_tick(o);
        if (o->done_task.queued || o->repairs_pending > 0)
            return;
    }
    if (direct_watch(o))
        return;
    if (awaits_data(o)) {
        set_hedge(o);
        return;
    }
    if (give_up_requests(o, now)) {
        qread_tick(o); /* The other votes may be enough, and then no further answer would come. */
        if (o->done_task.queued || o->repairs_pending > 0 || direct_watch(o))
            return;
    }
    if (!ask_next(o, !have_data(o))) {
        /* All have been asked. Those whose answer was no help are asked again: a damaged block may have been
         * mended, and fetched data may have been lost on the way. */
        for (unsigned i = 0; i < o->op.n_items; i++) {
            struct qitem *it = &o->op.items[i];

            if ((it->set & QSET_C1) && it->state == QITEM_ACKED && now > o->op.started + NS_PER_S + quorum_allowance(o->op.q))
                it->state = QITEM_IDLE;
            if ((it->set & QSET_C1) && it->state == QITEM_IDLE) {
                it->want_data = !o->r->versions_only;
                qitem_queue(it);
            }
        }
        env_timer_set(o->op.q->env, &o->op.timer, MIN(o->r->deadline, now + 10 * QUORUM_RETRY_DELAY));
        return;
    }
    set_hedge(o);
}

void qread_on_map(struct qread_op *o)
{
    uint64_t before = o->op.pg_epoch;
    struct replication quorums = o->op.quorums;
    bool converted;

    if (o->done_task.queued || o->repairs_pending > 0)
        return;
    /* Voters may have changed: begin again, keeping answers of stores that voted all the time. Others may have dropped
     * what they answered (PROTOCOL 6.5), and a write-back would count them among those that have it. */
    if (!qop_place(&o->op, o->r->ino, o->r->index))
        return;
    /* A replica may have answered before it copied what the new read quorum relies on (PROTOCOL 6.9). */
    converted = !replication_equal(quorums, o->op.quorums) && TC_RULE(FRESH_REPLIES);
    for (unsigned i = 0; i < o->op.n_items; i++) {
        struct qitem *it = &o->op.items[i];

        if (!(it->set & QSET_C1) || converted || (o->op.pg_epoch > before + 1 && TC_RULE(MISSED_EPOCH))) {
            qitem_leave(it);
            qread_forget(o, i);
            it->state = QITEM_IDLE;
        }
        if (it->state == QITEM_FAILED)
            it->state = QITEM_IDLE;
    }
    qread_tick(o);
    if (!o->done_task.queued && o->repairs_pending == 0)
        set_hedge(o);
}

void qread_on_fenced(struct qread_op *o)
{
    if (!o->done_task.queued && o->repairs_pending == 0)
        read_report(o, -TC_E_FENCED);
}

void quorum_read(struct quorum *q, struct qread *r)
{
    struct qread_op *o = tc_calloc(1, sizeof(*o));

    ASSERT(r->count > 0 && r->first + r->count <= BLOCKS_PER_CHUNK);
    o->r = r;
    o->accepts_stubs = !q->no_direct_reads;
    r->impl = o;
    r->blocks = NULL;
    r->pair_epoch = r->pair_seq = r->pair_size = r->pair_mtime = 0;
    o->result = tc_calloc(r->count, sizeof(struct qblock));
    o->op.timer.fn = read_timer;
    o->done_task.fn = read_done_task;
    o->data_blocks = r->versions_only ? 0 : r->count;
    q->blocks_reading += o->data_blocks;
    o->blocks_shared = q->blocks_reading;
    qop_init(q, &o->op, QOP_READ);
    if (qop_place(&o->op, r->ino, r->index))
        read_start(o);
    else
        env_timer_set(q->env, &o->op.timer, MIN(r->deadline, env_now(q->env) + NS_PER_S));
}
