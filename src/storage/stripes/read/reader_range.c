/* SPDX-License-Identifier: Apache-2.0 */
/* Reads blocks from one stripe. It fetches only the ranges of the data fragments that have them, and decodes those that it cannot get. */
#include "common/base/block_checksum.h"
#include "common/base/work.h"
#include "storage/background/peer_health.h"
#include "storage/stripes/read/reader_int.h"

enum { INLINE_BLOCKS = 16 }; /* For more than this, a worker thread is worth its cost. */

/* The wanted blocks within a chunk's length of a stripe. */
struct extent {
    struct storage_server *s;
    const struct known_stripe *st;
    struct stub_read *rd;
    const struct located {
        uint16_t in_stripe, in_read, in_data; /* the number of the block in each */
    } *blocks;
    uint32_t n;
    uint32_t first, end; /* the blocks of the concatenated data fragments that have their frames */
    uint8_t *bytes;      /* of those */
    int status;
};

struct source {
    uint64_t store, asked_at;
    uint32_t index; /* of its fragment */
    enum { UNASKED, ASKED, ENDED } state;
    struct rpc_answer *answer;
};

/* The part of an extent that is in one fragment. */
struct range {
    struct extent *x;
    uint32_t index, first, count;
    uint8_t *out;
    struct fiber *f;
    struct rpc_batch *batch;
    struct source sources[HOLDERS_MAX];
    uint32_t n_sources;
    const uint8_t *data[STRIPE_WIDTH_MAX];
    uint32_t have; /* a bit for each of `data` */
    struct stripe_parts parts; /* those, and the ranges that have corrupt blocks */
    bool in_doubt; /* Some source may have an intact range that it has not delivered. */
};

static void compute(struct fiber *f, struct storage_server *s, uint32_t blocks, void (*fn)(void *arg), void *arg)
{
    if (blocks > INLINE_BLOCKS) {
        stripe_job(f, s, fn, arg);
    } else {
        work_count(WORK_ITEMS, UINT64_C(16) * blocks);
        fn(arg);
    }
}

/* ---- one range ---- */

/* This node comes first, because it needs no network. */
static void add_source(struct range *r, uint64_t store, uint32_t index)
{
    const uint32_t at = store == r->x->s->id.store ? 0 : r->n_sources;

    if (!map_store_there(r->x->s->map, store))
        return;
    memmove(r->sources + at + 1, r->sources + at, (r->n_sources++ - at) * sizeof(*r->sources));
    r->sources[at] = (struct source){.store = store, .index = index};
}

/* With a @shift, each member is asked for the fragment of another position. Returns false after the last one. */
static bool find_sources(struct range *r, uint32_t shift)
{
    const struct stripe_header *h = &r->x->st->header;
    const struct holder_group *g = holder_group_new(r->f, r->x->s, r->x->st->key.group);

    r->n_sources = 0;
    if (!g || shift >= shape_width(g->shape))
        return false;
    for (uint32_t index = 0; index < h->k + h->m; index++) {
        for (const struct holder *member = g->of; member < g->of + g->n; member++) {
            if ((member->position + shift) % shape_width(g->shape) == h->positions[index])
                add_source(r, member->store, index);
        }
    }
    return true;
}

static struct fragment_req request_for(const struct range *r, const struct source *src)
{
    const struct known_stripe *st = r->x->st;
    struct fragment_req req = {.group = st->key.group, .id = fragment_id_of(&st->key), .has_id = true, .flags = FRAGMENT_PARTIAL,
                               .first = r->first, .count = r->count};

    req.id.position = st->header.positions[src->index];
    return req;
}

static bool suffices(const struct range *r, uint32_t fragments)
{
    return (fragments >> r->index & 1) || (uint32_t)__builtin_popcount(fragments) >= r->x->st->header.k;
}

static bool is_complete(const struct range *r)
{
    if (suffices(r, r->have))
        return true;
    if (r->parts.n == (uint32_t)__builtin_popcount(r->have))
        return false;
    work_count(WORK_ITEMS, r->count / 8);
    return block_mask_count(stripe_rows_available(&r->x->st->header, &r->parts, r->index)) == r->count;
}

/* A source that was given up may still answer, so this can be called twice, but only once with data. */
static void source_end(struct range *r, struct source *src, int status, const struct buf *data, const struct fragment_res *res)
{
    struct block_mask intact;

    src->state = ENDED;
    if (status != 0 || !data || fragment_payload_check(data, r->count, res->intact, res->sum, &intact) < 0) {
        r->in_doubt = r->in_doubt || (status != -TC_E_NOENT && status != -TC_E_CHUNK_CORRUPT);
        return;
    }
    if (r->parts.n < ARRAY_SIZE(r->parts.of)) /* Former holders may have yet more copies. */
        stripe_parts_add(&r->parts, src->index, data->data, intact);
    else
        r->in_doubt = true;
    if (block_mask_count(intact) == r->count) {
        r->data[src->index] = data->data;
        r->have |= 1U << src->index;
    }
}

/* Returns the fragments that are at hand or expected soon. */
static uint32_t judge_sources(struct range *r)
{
    uint32_t expected = r->have;

    for (struct source *src = r->sources; src < r->sources + r->n_sources; src++) {
        const enum read_prospect p =
            src->state == ASKED ? peer_read_prospect(r->x->s, src->store, src->asked_at, READER_SLOW_NS) : READ_LATE;

        if (p == READ_HOPELESS)
            source_end(r, src, -TC_E_DEADLINE, NULL, NULL);
        expected |= (uint32_t)(p == READ_EXPECTED) << src->index;
    }
    return expected;
}

/* Asks for the fragment itself, then for others, and at last on the nodes that it would rather avoid, until enough is expected. */
static void ask_sources(struct range *r)
{
    enum { ITSELF, OTHERS, AVOIDED };
    struct storage_server *s = r->x->s;
    uint32_t expected = judge_sources(r);

    for (int pass = r->x->st->header.k == 1 ? OTHERS : ITSELF; pass <= AVOIDED; pass++) {
        for (struct source *src = r->sources; src < r->sources + r->n_sources && !suffices(r, expected); src++) {
            const struct fragment_req req = request_for(r, src);

            if (src->state != UNASKED || (expected >> src->index & 1) || (pass == ITSELF && src->index != r->index) ||
                (pass != AVOIDED && peer_is_avoided(s, src->store)))
                continue;
            src->state = ASKED;
            src->asked_at = env_now(s->env);
            if (src->store != s->id.store)
                src->answer = reader_ask(r->f, s, r->batch, src->store, MSG_FRAGMENT_GET, &req);
            expected |= (uint32_t)(pass != AVOIDED) << src->index;
        }
    }
}

/* Returns false if no request is under way. */
static bool await_source(struct range *r)
{
    struct source *src = r->sources, *end = src + r->n_sources;
    struct fragment_res res = {0};
    struct rpc_answer *a;

    while (src < end && src->state != ASKED)
        src++;
    if (src == end)
        return false;
    if (!src->answer) {
        const struct fragment_req req = request_for(r, src);
        struct buf *data = NULL;
        const int status = holder_read_range(r->f, r->x->s, &req, &data, &res);

        source_end(r, src, status, data, &res);
    }
    for (uint64_t wait = src->answer ? PEER_TICK_NS : 0; (a = rpc_batch_next(r->batch, env_now(r->f->env) + wait)); wait = 0) {
        for (src = r->sources; src->answer != a;)
            src++;
        peer_note_read(r->x->s, src->store, a);
        source_end(r, src, rpc_decode(a, &fragment_res_schema, &res), a->payload, &res);
    }
    return true;
}

static void decode_range(void *arg)
{
    const struct range *r = arg;
    const int status = stripe_rebuild_range(&r->x->st->header, r->data, r->count * BLOCK_SIZE, r->index, r->out);

    ASSERT(status == 0);
}

static void decode_rows(void *arg)
{
    const struct range *r = arg;

    (void)stripe_rebuild_rows(&r->x->st->header, &r->parts, r->index, r->out);
}

/* A row that cannot be decoded leaves zeros, and does not stop the others, because their blocks may be all that is left of the stripe. */
static int read_range(struct fiber *f, void *arg)
{
    struct range *r = arg;
    struct extent *x = r->x;

    r->f = f;
    r->parts.rows = r->count;
    /* As a last resort, a member may be a former holder of another position, or stand in for a vacancy (PROTOCOL 23.17). */
    for (uint32_t shift = 0; !is_complete(r) && find_sources(r, shift); shift++) {
        r->batch = rpc_batch_new(f);
        do {
            ask_sources(r);
        } while (await_source(r) && !is_complete(r));
    }
    if (r->data[r->index]) {
        memcpy(r->out, r->data[r->index], (size_t)r->count * BLOCK_SIZE);
    } else if (suffices(r, r->have)) {
        x->s->stripes->reader->totals.degraded += x->st->header.k > 1;
        compute(f, x->s, r->count, decode_range, r);
    } else {
        compute(f, x->s, r->count, decode_rows, r);
        if (is_complete(r))
            x->s->stripes->reader->totals.degraded += x->st->header.k > 1;
        else
            x->status = r->in_doubt || x->status == -TC_E_AGAIN ? -TC_E_AGAIN : -TC_E_NODATA;
    }
    return 0;
}

/* ---- blocks ---- */

static void unpack_extent(void *arg)
{
    struct extent *x = arg;
    struct stripe_frame frame = {0};
    uint8_t unpacked[STRIPE_FRAME_BYTES];
    const uint8_t *plain = NULL;

    for (const struct located *b = x->blocks; b < x->blocks + x->n; b++) {
        uint8_t *to = x->rd->data->data + (size_t)b->in_data * BLOCK_SIZE;

        if (b->in_stripe >= frame.first + frame.count) {
            frame = stripe_frame_of(&x->st->header, b->in_stripe);
            // NOLINTNEXTLINE(clang-analyzer-core.NullPointerArithm): only an extent that has been read is unpacked
            plain = x->bytes + (frame.offset - x->first * BLOCK_SIZE);
            if (stripe_frame_compressed(frame))
                plain = stripe_frame_unpack(frame, plain, unpacked) == 0 ? unpacked : NULL;
        }
        if (plain)
            memcpy(to, plain + (size_t)(b->in_stripe - frame.first) * BLOCK_SIZE, BLOCK_SIZE);
        if (plain && block_sum(to) == x->rd->blocks[b->in_read].sum)
            x->rd->missing[b->in_read] = false;
        else if (x->status == 0) /* The holders have checked the ranges, so it was corrupted on the way. */
            x->status = -TC_E_AGAIN;
    }
}

static void read_extent(struct fiber *f, struct extent *x)
{
    const struct stripe_header *h = &x->st->header;
    const struct stripe_frame last = stripe_frame_of(h, x->blocks[x->n - 1].in_stripe);
    const uint32_t per_fragment = h->fragment_bytes / BLOCK_SIZE;
    const size_t mark = fiber_mark(f);
    struct fiber_group others = {.parent = f, .max = STRIPE_WIDTH_MAX};

    x->first = stripe_frame_of(h, x->blocks->in_stripe).offset / BLOCK_SIZE;
    x->end = (last.offset + last.len + BLOCK_SIZE - 1) / BLOCK_SIZE;
    read_share_claim(f, x->s, &x->s->stripes->reader->extents, (uint64_t)(x->end - x->first) * h->k * BLOCK_SIZE);
    x->bytes = fiber_own(f, tc_malloc((size_t)(x->end - x->first) * BLOCK_SIZE));
    for (uint32_t at = x->first; at < x->end;) {
        struct range r = {.x = x, .index = at / per_fragment, .first = at % per_fragment,
                          .out = x->bytes + (size_t)(at - x->first) * BLOCK_SIZE};

        r.count = MIN(x->end - at, per_fragment - r.first);
        at += r.count;
        if (at == x->end || fiber_group_start(&others, read_range, &r, sizeof r) < 0)
            (void)read_range(f, &r);
    }
    (void)fiber_group_wait(&others, 0);
    compute(f, x->s, x->n, unpack_extent, x);
    fiber_release(f, mark);
}

static uint32_t locate(struct stripe_reader *r, const struct stripe_header *h, const struct stub_read *rd, struct located *out)
{
    uint32_t n = 0, in_stripe = 0, in_data = 0;

    if (!r->versions)
        r->versions = tc_malloc(STRIPE_BLOCKS_MAX * sizeof(*r->versions));
    stripe_header_versions(h, r->versions);
    work_count(WORK_ITEMS, 1 + h->n_blocks / 32);
    for (uint32_t b = 0; b < rd->count; in_data += rd->blocks[b++].stub != 0) {
        const struct block_version v = {rd->blocks[b].vepoch, rd->blocks[b].vseq,
                                        rd->index % SPAN_CHUNKS * BLOCKS_PER_CHUNK + rd->first + b};

        for (; rd->missing[b] && in_stripe < h->n_blocks && r->versions[in_stripe].block <= v.block; in_stripe++) {
            if (r->versions[in_stripe].block == v.block && block_version_cmp(&r->versions[in_stripe], &v) == 0)
                out[n++] = (struct located){(uint16_t)in_stripe, (uint16_t)b, (uint16_t)in_data};
        }
    }
    return n;
}

int stripe_read_missing(struct fiber *f, struct storage_server *s, const struct known_stripe *st, struct stub_read *rd)
{
    struct located blocks[BLOCKS_PER_CHUNK];
    const uint32_t n = locate(s->stripes->reader, &st->header, rd, blocks);
    int status = 0;

    for (uint32_t i = 0; i < n && status != -TC_E_AGAIN;) {
        struct extent x = {.s = s, .st = st, .rd = rd, .blocks = blocks + i, .n = 1};

        for (i++; i < n && blocks[i].in_stripe < x.blocks->in_stripe + BLOCKS_PER_CHUNK; i++)
            x.n++;
        read_extent(f, &x);
        status = x.status ? x.status : status;
    }
    return status;
}
