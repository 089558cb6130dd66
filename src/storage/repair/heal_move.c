/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a heal moves (heal.c decides it): FETCH reads the blocks that a party gives, WRITE brings those it lacks to each
 * target. Each asks the peers first, so that they work while this store does, and waits for all.
 */
#include <endian.h>

#include "storage/background/local_store.h"
#include "storage/background/peer_health.h"
#include "storage/repair/heal_int.h"

/* ---- fetching ---------------------------------------------------------------------------------------------------- */

/* Ranges of blocks that @p gives: first and count of each. */
static uint32_t ranges_of(const struct party *p, uint32_t *first, uint32_t *count)
{
    uint32_t n = 0;

    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
        if (!p->gives[b])
            continue;
        if (n && first[n - 1] + count[n - 1] == b) {
            count[n - 1]++;
        } else {
            first[n] = b;
            count[n++] = 1;
        }
    }
    return n;
}

/* The data of one range came: it must be what was looked at. */
static bool take_range(struct heal_work *w, const struct buf *payload, uint32_t first, uint32_t count,
                       const struct chunk_block *blocks, size_t *off)
{
    for (uint32_t i = 0; i < count; i++) {
        if (!block_has_payload(&blocks[i]) || version_cmp(&blocks[i], &w->newest[first + i]) ||
            blocks[i].sum != w->newest[first + i].sum || !payload || *off + BLOCK_SIZE > payload->len)
            return false;
        w->data[first + i] = payload->data + *off;
        *off += BLOCK_SIZE;
    }
    return true;
}

static int fetch_self(struct heal_work *w, const struct party *p)
{
    uint32_t first[BLOCKS_PER_CHUNK], count[BLOCKS_PER_CHUNK], n = ranges_of(p, first, count);
    struct chunk_read *items = fiber_alloc(w->f, n * sizeof(*items), NULL);
    const struct chunk_read_op *op;
    size_t off = 0;
    int status = 0;

    for (uint32_t i = 0; i < n; i++)
        items[i] = (struct chunk_read){.key = w->h->key, .first = first[i], .count = count[i], .data = true, .below = w->below};
    op = local_read(w->f, w->s, items, n, false);
    for (uint32_t i = 0; i < n && status == 0; i++) {
        status = op->items[i].status;
        if (status == 0 && !take_range(w, op->payload, first[i], count[i], op->items[i].blocks, &off))
            status = -TC_E_AGAIN;
    }
    return status;
}

static void fetch_send(struct heal_work *w, struct rpc_batch *batch, struct party *p)
{
    const struct chunk_key *k = &w->h->key;
    uint32_t first[BLOCKS_PER_CHUNK], count[BLOCKS_PER_CHUNK], n = ranges_of(p, first, count);
    struct read_item *items = tc_calloc(n, sizeof(*items));
    const struct read_req req = {.barrier = w->barrier, .items = {items, n}, .store = p->store};

    for (uint32_t i = 0; i < n; i++)
        items[i] = (struct read_item){.pg = k->pg, .pg_epoch = w->pg_epoch, .ino = k->ino, .index = k->index, .gen = k->gen,
                                      .first = first[i], .count = count[i], .data = true, .below = w->below, .stubs = true};
    peer_send(batch, w->s, p->store, MSG_READ, &req, NULL, HEAL_CALL_NS, &p->answer);
    free(items);
}

static int fetch_take(struct heal_work *w, struct party *p)
{
    uint32_t first[BLOCKS_PER_CHUNK], count[BLOCKS_PER_CHUNK], n = ranges_of(p, first, count);
    struct chunk_block blocks[BLOCKS_PER_CHUNK];
    struct read_res res;
    size_t off = 0;
    int status = rpc_decode(&p->answer, &read_res_schema, &res);

    if (status == 0 && (res.items.n != n || !p->answer.payload))
        status = -TC_E_AGAIN;
    for (uint32_t i = 0; i < n && status == 0; i++) {
        status = tc_error_from_wire(res.items.items[i].status);
        if (status == 0 && (!read_result_blocks(&res.items.items[i], count[i], blocks) ||
                            !take_range(w, p->answer.payload, first[i], count[i], blocks, &off)))
            status = -TC_E_AGAIN;
    }
    return status;
}

int heal_fetch(struct heal_work *w)
{
    struct rpc_batch *batch = rpc_batch_new(w->f);
    int status = 0;

    for (struct party *p = w->parties; p < w->parties + w->n; p++) {
        if (p->gives_any && !p->self)
            fetch_send(w, batch, p);
    }
    if (w->parties[0].gives_any && w->parties[0].self)
        status = fetch_self(w, &w->parties[0]);
    for (struct rpc_answer *answer; (answer = rpc_batch_next(batch, 0));) {
        const int r = fetch_take(w, container_of(answer, struct party, answer));

        status = r < 0 ? r : status;
    }
    return status;
}

/* ---- writing ------------------------------------------------------------------------------------------------------- */

struct out_run {
    uint32_t first, count;
    size_t off; /* in the payload */
};

/* Consecutive blocks of one version and kind that @p lacks; their data and sums gathered. */
static uint32_t gather(struct heal_work *w, struct party *p, struct out_run *runs, struct buf **ret_payload)
{
    struct buf *payload;
    uint32_t n = 0, blocks = 0;

    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++)
        blocks += p->lacks[b] && block_has_payload(&w->newest[b]);
    *ret_payload = payload = blocks ? fiber_own_buf(w->f, buf_new(blocks * BLOCK_SIZE)) : NULL;
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
        const struct chunk_block *v = &w->newest[b];
        struct out_run *last = n ? &runs[n - 1] : NULL;
        uint64_t sum = htole64(v->sum);

        memcpy(p->sums + 8 * b, &sum, 8);
        if (!p->lacks[b])
            continue;
        ASSERT(v->vepoch && (v->kind == RUN_ZERO || (v->kind == RUN_DATA && (v->stub || w->data[b]))));
        if (last && last->first + last->count == b && blocks_share_run(&w->newest[b - 1], v))
            last->count++;
        else
            runs[n++] = (struct out_run){b, 1, payload ? payload->len : 0};
        if (block_has_payload(v)) {
            memcpy(payload->data + payload->len, w->data[b], BLOCK_SIZE);
            payload->len += BLOCK_SIZE;
        }
    }
    ASSERT(p->target && n > 0);
    return n;
}

static int write_self(struct heal_work *w, struct party *p)
{
    struct out_run runs[BLOCKS_PER_CHUNK];
    struct buf *payload;
    const uint32_t n = gather(w, p, runs, &payload);
    struct chunk_write *writes = fiber_alloc(w->f, n * sizeof(*writes), NULL);

    for (uint32_t i = 0; i < n; i++) {
        const struct chunk_block *v = &w->newest[runs[i].first];
        bool zero = v->kind == RUN_ZERO;

        writes[i] = (struct chunk_write){
            .key = w->h->key, .first = runs[i].first, .count = runs[i].count, .vepoch = v->vepoch, .vseq = v->vseq,
            .flags = repair_flags(v), .stub = v->stub, .proven = true, .pair = w->pair,
            .sums = zero ? NULL : p->sums + 8 * runs[i].first, .data = block_has_payload(v) ? payload->data + runs[i].off : NULL};
    }
    return local_write(w->f, w->s, writes, n, payload);
}

static void write_send(struct heal_work *w, struct rpc_batch *batch, struct party *p)
{
    const struct chunk_key *k = &w->h->key;
    struct out_run runs[BLOCKS_PER_CHUNK];
    struct buf *payload;
    const uint32_t n = gather(w, p, runs, &payload);
    struct write_item *items = tc_calloc(n, sizeof(*items));
    const struct write_req req = {.barrier = w->barrier, .items = {items, n}, .store = p->store};

    for (uint32_t i = 0; i < n; i++) {
        const struct chunk_block *v = &w->newest[runs[i].first];
        bool zero = v->kind == RUN_ZERO;

        items[i] = (struct write_item){
            .pg = k->pg, .pg_epoch = w->pg_epoch, .ino = k->ino, .index = k->index, .gen = k->gen, .first = runs[i].first,
            .count = runs[i].count, .vepoch = v->vepoch, .vseq = v->vseq, .size = w->pair.size, .mtime = w->pair.mtime,
            .sums = {p->sums + 8 * runs[i].first, zero ? 0 : runs[i].count * 8}, .flags = repair_flags(v), .stub = v->stub,
            .pair_epoch = w->pair.vepoch, .pair_seq = w->pair.vseq};
    }
    peer_send(batch, w->s, p->store, MSG_WRITE, &req, payload, HEAL_CALL_NS, rpc_answer_new(w->f));
    free(items);
}

static int write_take(struct rpc_answer *answer)
{
    struct write_res res;
    int status = rpc_decode(answer, &write_res_schema, &res);

    for (uint32_t i = 0; status == 0 && i < res.items.n; i++)
        status = tc_error_from_wire(res.items.items[i].status);
    return status;
}

int heal_spread(struct heal_work *w)
{
    struct rpc_batch *batch = rpc_batch_new(w->f);
    int status = 0;

    for (struct party *p = w->parties; p < w->parties + w->n; p++) {
        if (p->lacks_any && !p->self)
            write_send(w, batch, p);
    }
    if (w->parties[0].lacks_any && w->parties[0].self)
        status = write_self(w, &w->parties[0]);
    for (struct rpc_answer *answer; (answer = rpc_batch_next(batch, 0));) {
        const int r = write_take(answer);

        status = r < 0 ? r : status;
    }
    return status;
}
