/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Direct reads (PROTOCOL 23.15). When the replicas have established a read's versions and some of those are stubs, the client fetches the
 * bytes from the holder that a replica has named, so that they cross the network only once.
 *
 * The holder has no vote, and its bytes count only if they match the writer's checksums. A read tries one holder. If that fails, the read
 * starts again without accepting stubs, and a replica does the searching.
 *
 * The replica would ask the same holder first, so giving up on one that is merely busy only adds to its load. A late holder is therefore
 * pinged, and gets more time if it answers.
 */
#include "client/quorum/quorum_internal.h"

#include "common/base/log.h"
#include "common/wire/messages/stripes.h"

#define PATIENCE_NS (3 * NS_PER_S) /* for a holder that answers pings */

struct direct_read {
    struct qitem item;
    bool pending;
    uint64_t started;
    struct buf *payload;
    uint32_t n_stubs;
    struct qblock stubs[]; /* One for each block of the read. Those that are not fetched are zeroed. */
};

void quorum_no_direct_reads(struct quorum *q)
{
    q->no_direct_reads = true;
}

static bool lacks_bytes(const struct qblock *b)
{
    return b->stub && !b->data;
}

/* Whether the holder is worth waiting for. With @late, or after a silence, it is pinged. */
static bool holder_responds(struct qstore *s, bool late)
{
    const struct quorum *q = s->q;
    const uint64_t queued = MAX(q->blocks_reading * LINK_NS_PER_BLOCK, 2 * q->trip.reads.median); /* The answer may be behind data. */
    const uint64_t now = env_now(q->env), wait = MIN(QUORUM_SUSPECT_AFTER + queued, QUORUM_SILENT_AFTER) + quorum_allowance(q);
    const bool mute = s->mute_since && s->first_ping >= s->mute_since && now > s->first_ping + wait;

    if ((late || mute) && now >= s->pinged + QUORUM_SUSPECT_AFTER)
        qstore_ping(s, now);
    return !mute;
}

static void fall_back(struct qread_op *o)
{
    direct_cancel(o);
    o->accepts_stubs = false;
    qread_restart(o);
}

bool direct_watch(struct qread_op *o)
{
    struct direct_read *d = o->direct;
    struct quorum *q = o->op.q;
    struct qstore *s;
    uint64_t age;

    if (!d || !d->pending)
        return false;
    age = env_now(q->env) - d->started;
    s = quorum_connect(q, d->item.store);
    if (!s || !holder_responds(s, age > QUORUM_SUSPECT_AFTER + quorum_round_trip(q)) || age > PATIENCE_NS + quorum_allowance(q)) {
        fall_back(o);
        return true;
    }
    if (d->item.state == QITEM_IDLE || d->item.state == QITEM_FAILED)
        qitem_queue(&d->item);
    env_timer_set(q->env, &o->op.timer, MIN(o->r->deadline, env_now(q->env) + QUORUM_RETRY_DELAY));
    return true;
}

static void start(struct qread_op *o)
{
    struct direct_read *d = tc_calloc(1, sizeof(*d) + o->r->count * sizeof(d->stubs[0]));

    d->item = (struct qitem){.op = &o->op, .store = o->holder, .to_holder = true};
    d->pending = true;
    d->started = env_now(o->op.q->env);
    for (uint32_t b = 0; b < o->r->count; b++) {
        if (lacks_bytes(&o->result[b])) {
            d->stubs[b] = o->result[b];
            d->n_stubs++;
        }
    }
    o->direct = d;
    (void)direct_watch(o);
}

bool direct_complete(struct qread_op *o)
{
    const struct direct_read *d = o->direct;
    bool complete = true;

    for (uint32_t b = 0; b < o->r->count; b++) {
        const struct qblock *stub = d && d->stubs[b].stub ? &d->stubs[b] : NULL;
        struct qblock *result = &o->result[b];

        if (stub && result->kind == RUN_DATA && qblock_version_cmp(stub, result) == 0 && stub->sum == result->sum) {
            result->stub = stub->stub;
            result->data = result->data ? result->data : stub->data;
        }
        complete = complete && !lacks_bytes(result);
    }
    if (complete)
        direct_cancel(o);
    else if (!d)
        start(o);
    else if (!d->pending)
        fall_back(o); /* A later vote has changed the result. */
    return complete;
}

void direct_send(struct qread_op *o, struct qrequest *req, uint64_t session, uint32_t incarnation)
{
    const struct qread *r = o->r;
    struct version_run runs[BLOCKS_PER_CHUNK];
    uint64_t sums[BLOCKS_PER_CHUNK];
    uint32_t n_runs = 0, n_sums = 0;
    struct stripe_read_req msg = {.session = session, .incarnation = incarnation, .barrier = r->barrier, .ino = r->ino, .index = r->index,
                                  .first = r->first, .count = r->count, .has_blocks = true, .store = req->store->id};

    for (const struct qblock *b = o->direct->stubs; b < o->direct->stubs + r->count; b++) {
        if (!n_runs || b[-1].stub != b->stub || qblock_version_cmp(b - 1, b) != 0)
            runs[n_runs++] = (struct version_run){.kind = b->kind, .vepoch = b->vepoch, .vseq = b->vseq, .stub = b->stub};
        runs[n_runs - 1].count++;
        if (b->stub)
            sums[n_sums++] = b->sum;
    }
    msg.blocks = (struct read_result){.runs = {runs, n_runs}, .sums = {(const uint8_t *)sums, n_sums * 8}};
    qrequest_send(req, MSG_STRIPE_READ, &stripe_read_req_schema, &msg, NULL);
}

/* Points the stubs into @payload, for as long as it matches their checksums. */
static bool take_payload(struct qread_op *o, struct buf *payload)
{
    struct direct_read *d = o->direct;

    if (!payload || payload->len != d->n_stubs * BLOCK_SIZE)
        return false;
    d->payload = buf_ref(payload);
    for (uint32_t b = 0, at = 0; b < o->r->count; b++) {
        if (!d->stubs[b].stub)
            continue;
        if (reply_block_sum(o->op.q, payload->data + at) != d->stubs[b].sum) {
            LOG_ERR("quorum", "checksum mismatch in a block from a stripe; reading it through a replica",
                    "ino=%llu chunk=%u block=%u store=%llx", (unsigned long long)o->r->ino, o->r->index, o->r->first + b,
                    (unsigned long long)d->item.store);
            return false;
        }
        d->stubs[b].data = payload->data + at;
        at += BLOCK_SIZE;
    }
    return true;
}

void direct_on_reply(struct qread_op *o, int status, struct buf *payload)
{
    struct quorum *q = o->op.q;

    if (o->done_task.queued || status == -TC_E_BACKPRESSURE) /* direct_watch() repeats a refused request. */
        return;
    if (status < 0 || !take_payload(o, payload)) {
        fall_back(o);
        return;
    }
    o->direct->pending = false;
    o->data_at = env_now(q->env);
    quorum_time_transit(q, o->direct->item.sent_at, payload->len);
    qread_tick(o);
}

void direct_cancel(struct qread_op *o)
{
    if (!o->direct)
        return;
    qitem_leave(&o->direct->item);
    o->direct->pending = false;
}

void direct_free(struct qread_op *o)
{
    direct_cancel(o);
    if (o->direct)
        buf_unref(o->direct->payload);
    free(o->direct);
}
