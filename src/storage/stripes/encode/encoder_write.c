/* SPDX-License-Identifier: Apache-2.0 */
/* Writes one stripe: it fetches the blocks from older stripes or from replicas, codes them, and stores the fragments. */
#include "common/base/block_checksum.h"
#include "common/base/log.h"
#include "common/base/test_rules.h"
#include "common/base/work.h"
#include "storage/background/turns.h"
#include "storage/repair/look.h"
#include "storage/stripes/encode/encoder.h"
#include "storage/stripes/repair/promise.h"

#define FRAGMENT_BLOCKS_MIN ((128U << 10) / BLOCK_SIZE)

struct draft {
    struct span_round *r;
    struct span_version **versions; /* in the order of the stripe */
    uint32_t n;
    uint8_t *data;
    const uint8_t *blocks[STRIPE_BLOCKS_MAX]; /* into `data`; NULL until fetched */
    uint64_t sums[STRIPE_BLOCKS_MAX];
    struct block_version ids[STRIPE_BLOCKS_MAX];
    struct stripe_header header;
    uint8_t header_bytes[STRIPE_HEADER_MAX];
    struct fragment_set *fragments;
    bool unsure; /* A stripe could not be read, but may not be lost. */
    int status;
};

uint32_t stripe_k_for(const struct span_round *r, uint32_t blocks)
{
    const uint32_t k = r->s->cfg.tiny_stripes ? blocks : blocks / FRAGMENT_BLOCKS_MIN;

    return MIN(MAX(k, 1U), r->k);
}

/* ---- fetching ---- */

static void take_block(struct draft *d, uint32_t i, const uint8_t *block, uint64_t sum)
{
    d->blocks[i] = memcpy(d->data + (size_t)i * BLOCK_SIZE, block, BLOCK_SIZE);
    d->sums[i] = d->versions[i]->settled ? d->versions[i]->sum : sum;
    work_count(WORK_ITEMS, 8);
}

/* Takes the missing blocks that @st has, or only counts them if @blocks is NULL. Both have their versions in the same order. */
static uint32_t take_from_stripe(struct draft *d, const struct span_stripe *st, const uint8_t **blocks, const uint64_t *sums)
{
    uint32_t found = 0;

    work_count(WORK_ITEMS, d->n + st->listed.header.n_blocks);
    for (uint32_t i = 0, k = 0; i < d->n && k < st->listed.header.n_blocks;) {
        const int order = block_version_cmp(&d->versions[i]->id, &d->r->versions[st->versions[k]].id);

        if (order == 0 && !d->blocks[i]) {
            found++;
            if (blocks && blocks[k])
                take_block(d, i, blocks[k], sums[k]);
        }
        i += order <= 0;
        k += order >= 0;
    }
    return found;
}

static void fetch_from_stripes(struct draft *d)
{
    struct fiber *f = d->r->f;
    const uint8_t **blocks = fiber_alloc(f, sizeof d->blocks, NULL);
    uint64_t *sums = fiber_alloc(f, sizeof d->sums, NULL);

    for (const struct span_stripe *st = d->r->stripes; st && fiber_yield(f) == 0; st = st->next) {
        const size_t mark = fiber_mark(f);

        if (take_from_stripe(d, st, NULL, NULL)) {
            const int status = holders_fetch_blocks(&st->listed, blocks, sums);

            if (status == 0 || status == -TC_E_NODATA)
                take_from_stripe(d, st, blocks, sums);
            d->unsure = d->unsure || (status < 0 && status != -TC_E_NODATA);
        }
        fiber_release(f, mark);
    }
}

static bool same_read(const struct span_version *a, const struct span_version *b)
{
    return a->replica == b->replica && a->replica_below == b->replica_below &&
           a->id.block / BLOCKS_PER_CHUNK == b->id.block / BLOCKS_PER_CHUNK;
}

/* Reads the missing version @from, and all later ones that the same READ finds. Some may have been overwritten since the survey. */
static int fetch_from_replica(struct draft *d, uint32_t from)
{
    const struct span_round *r = d->r;
    const struct span_version *first = d->versions[from];
    struct replica_read *rd = replica_read_new(r->f, r->s);
    struct backoff tries = {0};
    int status;

    rd->item = (struct chunk_read){.key = {.ino = r->ino, .index = r->span * SPAN_CHUNKS + first->id.block / BLOCKS_PER_CHUNK},
                                   .first = first->id.block % BLOCKS_PER_CHUNK, .below = first->replica_below};
    work_count(WORK_ITEMS, d->n - from);
    for (uint32_t i = from; i < d->n; i++) {
        if (!d->blocks[i] && same_read(d->versions[i], first))
            rd->item.count = d->versions[i]->id.block - first->id.block + 1;
    }
    if (r->in_shifts)
        (void)shift_await(r->f, r->s, &first->replica, 1);
    do {
        status = replica_fetch(rd, first->replica);
    } while (status == -TC_E_BACKPRESSURE && stripe_back_off(r->f, &tries));
    for (uint32_t i = d->n; status == 0 && i-- > from;) {
        struct span_version *v = d->versions[i];
        const uint32_t at = v->id.block - first->id.block;

        if (d->blocks[i] || !same_read(v, first))
            continue;
        if (rd->data[at] && rd->blocks[at].vepoch == v->id.vepoch && rd->blocks[at].vseq == v->id.vseq)
            take_block(d, i, rd->data[at], v->sum);
        v->replica = 0;
    }
    return status;
}

static void take_supplied(struct draft *d, const struct supplied_chunk *from)
{
    for (uint32_t i = 0; i < d->n; i++) {
        const struct span_version *v = d->versions[i];
        const size_t at = (size_t)(v->id.block % BLOCKS_PER_CHUNK) * BLOCK_SIZE;

        if (!d->blocks[i] && v->settled && v->id.block / BLOCKS_PER_CHUNK == from->index % SPAN_CHUNKS && at < from->bytes->len &&
            block_sum(from->bytes->data + at) == v->sum)
            take_block(d, i, from->bytes->data + at, v->sum);
    }
}

/* Removes the versions that nobody has from the draft, so that a lost block does not hold up the others. */
static int fetch_blocks(struct draft *d)
{
    uint32_t n = 0;

    fetch_from_stripes(d);
    if (d->r->supplied)
        take_supplied(d, d->r->supplied);
    for (uint32_t i = 0; i < d->n; i++) {
        const size_t mark = fiber_mark(d->r->f);
        const int status = !d->blocks[i] && d->versions[i]->replica ? fetch_from_replica(d, i) : 0;

        fiber_release(d->r->f, mark);
        if (status < 0)
            return status;
        if (!d->blocks[i]) {
            const bool lost = d->versions[i]->settled && !d->versions[i]->unsealed && !d->unsure && !d->r->unlisted;

            round_repeat(d->r, lost ? -TC_E_NODATA : -TC_E_AGAIN);
            continue;
        }
        d->versions[n] = d->versions[i];
        d->ids[n] = d->versions[i]->id;
        d->sums[n] = d->sums[i];
        d->blocks[n++] = d->blocks[i];
    }
    d->n = n;
    return 0;
}

/* ---- storing ---- */

/* Has each holder of the stripe store its part of @fragments, or read its fragment if that is NULL. */
static int confirm(struct span_stripe *st, const struct fragment_set *fragments)
{
    const struct listed_stripe *l = &st->listed;
    const struct holder_group *g = l->group;
    struct holder_call calls[HOLDERS_MAX];
    uint32_t n = 0, confirmed = 0;
    int status;

    st->checked = true;
    for (const struct holder *h = g->of; h < g->of + g->n; h++) {
        const int index = stripe_fragment_at(&l->header, h->position);

        if (index < 0)
            continue;
        if (h->status < 0)
            return h->status;
        if (fragments)
            calls[n] = (struct holder_call){.type = MSG_FRAGMENT_PUT, .header = l->header.bytes, .data = fragments->of[index]};
        else
            calls[n] = (struct holder_call){.type = MSG_FRAGMENT_GET, .flags = FRAGMENT_CONFIRM};
        calls[n].store = h->store;
        calls[n].key = l->key;
        calls[n++].key.position = h->position;
    }
    status = fragments || TC_RULE(READ_FIRST) ? holders_call(g, calls, n) : 0;
    for (uint32_t i = 0; i < n; i++)
        confirmed += calls[i].status == 0;
    st->complete = TC_RULE(ALL_FRAGMENTS) ? status == 0 && n >= l->header.k + l->header.m : confirmed >= l->header.k;
    return status;
}

bool stripe_confirm(struct span_stripe *st)
{
    struct fiber *f = st->listed.group->f;
    const size_t mark = fiber_mark(f);

    if (!promise_kept_by(&st->listed))
        return false;
    if (!st->checked)
        (void)confirm(st, NULL);
    fiber_release(f, mark);
    return st->complete;
}

static void encode_job(void *arg)
{
    struct draft *d = arg;

    d->status = stripe_encode(&d->header, d->blocks, d->sums, d->r->compress, d->fragments);
    if (d->status == 0)
        stripe_header_encode(&d->header, d->ids, d->header_bytes);
}

/* Returns the listed stripe that is an earlier attempt at the draft, or NULL. Completing that keeps failed attempts from piling up. */
static struct span_stripe *earlier_attempt(const struct draft *d)
{
    struct span_stripe *st = d->versions[0]->highest;

    for (uint32_t i = 1; i < d->n; i++) {
        if (d->versions[i]->highest != st)
            return NULL;
    }
    if (!st || st->listed.group != d->r->target || st->listed.key.stripe.hash != d->header.hash)
        return NULL;
    return st->next && stripe_id_cmp(st->next->listed.key.stripe, st->listed.key.stripe) == 0 ? NULL : st;
}

static int store(struct draft *d, struct span_stripe *spare)
{
    struct span_round *r = d->r;
    const struct layout_shape shape = r->target->shape;
    struct span_stripe *st;
    int status;

    d->header = (struct stripe_header){.ino = r->ino, .span = r->span, .k = stripe_k_for(r, d->n), .m = shape.m, .n_blocks = d->n};
    for (uint32_t i = 0, n = 0; n < d->header.k + shape.m; i++) {
        ASSERT(i < shape_width(shape));
        d->header.positions[n] = span_position(r->ino, r->span, shape_width(shape), i);
        n += !(r->avoided >> d->header.positions[n] & 1);
    }
    d->fragments = fragment_set_new(r->f);
    stripe_job(r->f, r->s, encode_job, d);
    if (d->status < 0) {
        LOG_ERR("storage", "a new stripe failed its verification and was not stored; check this machine's memory",
                "node=%u ino=%llu span=%u", r->s->cfg.node, (unsigned long long)r->ino, r->span);
        return d->status;
    }
    st = earlier_attempt(d);
    if (!st) {
        st = spare;
        st->listed = (struct listed_stripe){.group = r->target, .header = d->header};
        st->listed.key = (struct fragment_key){r->target->id, r->ino, {++r->last_number, d->header.hash}, r->span, 0};
    }
    status = confirm(st, d->fragments);
    spare->listed.header.bytes = (struct slice){0}; /* They end with the draft. */
    for (uint32_t i = 0; i < d->n; i++)
        d->versions[i]->home = st;
    return status;
}

static int by_version(const void *a, const void *b)
{
    return block_version_cmp(&(*(struct span_version *const *)a)->id, &(*(struct span_version *const *)b)->id);
}

int stripe_write(struct span_round *r, struct span_version **versions, uint32_t n)
{
    struct span_stripe *spare = fiber_alloc(r->f, sizeof(*spare), NULL);
    const size_t mark = fiber_mark(r->f);
    int status = -TC_E_LIMIT;

    ASSERT(n > 0 && n <= r->k * BLOCKS_PER_CHUNK);
    if (r->last_number < UINT64_MAX)
        status = turn_take(r->f, r->s, r->urgent ? TURN_URGENT_ROUND : TURN_ROUND);
    if (status == 0) {
        struct draft *d = fiber_alloc(r->f, sizeof(*d), NULL);

        qsort(versions, n, sizeof(struct span_version *), by_version);
        d->r = r;
        d->versions = versions;
        d->n = n;
        d->data = fiber_own(r->f, tc_malloc((size_t)n * BLOCK_SIZE));
        status = fetch_blocks(d);
        if (status == 0 && d->n)
            status = store(d, spare);
    }
    fiber_release(r->f, mark);
    return status;
}
