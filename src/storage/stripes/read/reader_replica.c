/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Completes a READ or VERIFY that has found stubs (PROTOCOL 23.15). A failed fetch never changes a row.
 *
 *   fetch ──► all bytes: reply
 *         ──► too few holders answer: AGAIN
 *         ──► in no stripe: bring the chunk up to date, and start over ──► the same versions are missing again: lost
 */
#include "common/base/block_checksum.h"
#include "common/base/log.h"
#include "common/base/test_rules.h"
#include "common/base/work.h"
#include "storage/background/peer_health.h"
#include "storage/repair/ino_check.h"
#include "storage/repair/look.h"
#include "storage/stripes/read/reader_int.h"

/* Clients ask again 20 ms after an error, but take a node for silent after a second. */
#define HOLD_AGAIN_NS (500 * NS_PER_MS)

enum { FETCHES_MAX = 16 }; /* of one request at a time */

struct fetch {
    struct request *q;
    struct chunk_read *item;
    struct stub_read rd; /* `count` is 0 if the item needs no fetch. */
    struct fiber *owner;
    int status;
};

/* ---- fetching ---- */

/* Returns the member that would have the first stub if the span were full and incompressible, or the next one that answers, or 0. */
static uint64_t likely_holder(struct storage_server *s, const struct stub_read *rd)
{
    const struct classes *c = s->map->classes;
    const struct layout *l = NULL;
    const uint32_t span = rd->index / SPAN_CHUNKS;
    const struct map_pg *g;
    uint32_t b = 0, full, in_stripe, index;

    while (!rd->blocks[b].stub)
        b++;
    for (uint32_t i = 0; c && i < c->n_layouts; i++)
        l = !l || layout_hint(c->layouts[i].id) == rd->blocks[b].stub ? &c->layouts[i] : l;
    if (!l)
        return 0;
    g = groups_find(groups_of_map(s->map), span_group(l, rd->ino, span));
    if (l->shape.k == 1 && map_is_c1(g, s->id.store))
        return s->id.store;
    b += rd->index % SPAN_CHUNKS * BLOCKS_PER_CHUNK + rd->first;
    full = l->shape.k * BLOCKS_PER_CHUNK;
    in_stripe = b % full;
    index = in_stripe * l->shape.k / MIN(full, SPAN_BLOCKS - (b - in_stripe));
    for (uint32_t i = 0; i < g->n; i++) {
        const uint64_t store = g->voters[span_position(rd->ino, span, g->n, index + i)];

        if (!peer_is_avoided(s, store))
            return store;
    }
    return 0;
}

static bool matches_checksums(const struct stub_read *rd, const struct buf *data)
{
    if (!data || data->len != stubs_among(rd->blocks, rd->count) * BLOCK_SIZE)
        return false;
    work_count(WORK_ITEMS, UINT64_C(4) * rd->count);
    for (size_t b = 0, n = 0; b < rd->count; b++) {
        if (rd->blocks[b].stub && block_sum(data->data + n++ * BLOCK_SIZE) != rd->blocks[b].sum)
            return false;
    }
    return true;
}

static bool ask_holder(struct fiber *f, struct storage_server *s, struct stub_read *rd, uint64_t holder)
{
    struct stripe_read_req req = {.ino = rd->ino, .index = rd->index, .first = rd->first, .count = rd->count, .has_blocks = true};
    const uint64_t asked_at = env_now(s->env);
    const size_t mark = fiber_mark(f);
    struct rpc_batch *batch = rpc_batch_new(f);
    struct wire_arena arena = {0};
    const struct rpc_answer *a = NULL;

    if (read_result_encode(&req.blocks, rd->blocks, rd->count, &arena))
        a = reader_ask(f, s, batch, holder, MSG_STRIPE_READ, &req);
    wire_arena_fini(&arena);
    while (a && !rpc_batch_next(batch, env_now(s->env) + PEER_TICK_NS) &&
           peer_read_prospect(s, holder, asked_at, 2 * READER_SLOW_NS) == READ_EXPECTED)
        ;
    if (!a || a->status < 0 || !matches_checksums(rd, a->payload)) {
        fiber_release(f, mark);
        return false;
    }
    peer_note_read(s, holder, a);
    rd->data = a->payload;
    return true;
}

/* If the likely holder fails, this node does that one's work, which asks all other holders at once. */
static int fetch_stubs(struct fiber *f, struct storage_server *s, struct stub_read *rd)
{
    const uint64_t holder = likely_holder(s, rd);

    return holder && holder != s->id.store && ask_holder(f, s, rd, holder) ? 0 : stub_read_merged(f, s, rd, stubs_assemble);
}

static int fetch_item(struct fiber *f, void *arg)
{
    struct fetch *x = *(struct fetch **)arg;

    x->status = stub_read_merged(f, x->q->s, &x->rd, fetch_stubs);
    if (x->status != -TC_E_AGAIN)
        (void)fiber_own_buf(x->owner, buf_ref(x->rd.data));
    return 0;
}

/* ---- stubs that no stripe has ---- */

static bool truncates_missing(const struct ino_trim *t, const struct stub_read *rd)
{
    for (uint64_t b = 0; b < rd->count; b++) {
        if (rd->missing[b] && rd->blocks[b].vepoch < t->epoch && (uint64_t)rd->index * CHUNK_SIZE + (rd->first + b) * BLOCK_SIZE >= t->size)
            return true;
    }
    return false;
}

/* Catches up with the writes and truncations that may have made the missing stubs garbage. */
static int refresh_chunk(struct fiber *f, void *arg)
{
    struct fetch *x = *(struct fetch **)arg;
    struct storage_server *s = x->q->s;
    struct ino_check_res res;
    int r;

    finder_note(s, x->rd.ino, x->rd.index / SPAN_CHUNKS);
    if (!map_is_voter(groups_find(groups_of_map(s->map), x->item->key.pg), s->id.store) || joined_has_leftovers(s, x->item->key.pg))
        return -TC_E_NOT_VOTER;
    r = heal_chunk(f, &(struct heal){.s = s, .key = x->item->key, .mode = HEAL_LOCAL, .unsettled = true});
    ino_check(f, s, &x->rd.ino, 1, &res);
    for (uint32_t i = 0; i < res.trims.n && res.states.p[0] == INO_ALIVE; i++) {
        const struct ino_trim *t = &res.trims.items[i];

        if (truncates_missing(t, &x->rd) && ino_trim_apply(f, s, &x->item->key, &res, t) < 0)
            return -TC_E_AGAIN;
    }
    return res.states.p[0] == INO_UNKNOWN ? -TC_E_AGAIN : r;
}

/* Returns a hash of the versions that are in no stripe, or 0 if there are none. */
static uint32_t missing_digest(const struct fetch *fetches, uint32_t n)
{
    uint64_t digest = 0;

    for (const struct fetch *x = fetches; x < fetches + n; x++) {
        for (uint32_t b = 0; x->status == -TC_E_NODATA && b < x->rd.count; b++) {
            const uint64_t words[] = {digest, x->rd.ino, x->rd.index, b, x->rd.blocks[b].vepoch, x->rd.blocks[b].vseq};

            digest = x->rd.missing[b] ? bytes_sum(words, sizeof words) | 1 : digest;
        }
    }
    return (uint32_t)digest;
}

/* ---- the reply ---- */

/* Only a client is shown lost blocks as corrupt ones, because a server might record that. */
static void judge_item(const struct fetch *x, bool confirmed)
{
    struct stripe_read_totals *totals = &x->q->s->stripes->reader->totals;

    if (x->status == -TC_E_NODATA && confirmed) {
        LOG_ERR("storage", "cannot read a block, because too many of its fragments are lost; tercet damaged names the file",
                "ino=%llu index=%u", (unsigned long long)x->rd.ino, x->rd.index);
        totals->lost++;
        x->item->status = x->q->u.read.session ? 0 : -TC_E_NODATA;
    } else if (x->status < 0 && TC_RULE(STUB_STAYS)) {
        totals->unavailable++;
        x->item->status = -TC_E_AGAIN;
    }
}

/* Appends the item's blocks to @out, and removes the marks of those that were fetched. *@at advances through the @stored bytes. */
static void merge_item(const struct fetch *x, const struct buf *stored, size_t *at, struct buf *out)
{
    for (size_t b = 0, stubs = 0; b < x->item->count; b++) {
        struct chunk_block *block = &x->item->blocks[b];
        const uint8_t *from = NULL;

        if (block_has_payload(block)) {
            // NOLINTNEXTLINE(clang-analyzer-core.NullPointerArithm): @stored has the data of every such block
            from = stored->data + (*at)++ * BLOCK_SIZE;
        } else if (block->stub && x->rd.count) {
            from = x->status == -TC_E_AGAIN || x->rd.missing[b] ? NULL : x->rd.data->data + stubs * BLOCK_SIZE;
            block->kind = from ? RUN_DATA : RUN_UNKNOWN;
            block->stub = 0;
            stubs++;
        }
        if (from && x->item->status == 0) {
            memcpy(out->data + out->len, from, BLOCK_SIZE);
            out->len += BLOCK_SIZE;
        }
    }
}

/* Returns whether any item that asked for data gets an answer. */
static bool merge_items(struct chunk_read_op *op, const struct fetch *fetches, uint64_t bytes, bool confirmed)
{
    struct buf *out = buf_new((uint32_t)bytes);
    bool useful = false;
    size_t at = 0;

    work_count(WORK_ITEMS, 2 * bytes / BLOCK_SIZE);
    for (const struct fetch *x = fetches; x < fetches + op->n; x++) {
        if (x->item->status < 0 || !x->item->data)
            continue;
        judge_item(x, confirmed);
        merge_item(x, op->payload, &at, out);
        useful = useful || x->item->status != -TC_E_AGAIN;
    }
    buf_unref(op->payload);
    op->payload = out->len ? out : buf_unref(out);
    return useful;
}

/* ---- requests ---- */

static struct stub_read stub_read_of(const struct chunk_read *it)
{
    return (struct stub_read){.ino = it->key.ino, .index = it->key.index, .first = it->first, .count = it->count, .blocks = it->blocks};
}

static int for_each_with_status(struct fiber *f, struct fetch *fetches, uint32_t n, int status, fiber_fn *fn)
{
    struct fiber_group group = {.parent = f, .max = FETCHES_MAX};

    for (struct fetch *x = fetches; x < fetches + n; x++) {
        if (x->status == status && fiber_yield(f) == 0)
            (void)fiber_group_start(&group, fn, (const void *)&x, sizeof(struct fetch *));
    }
    return fiber_group_wait(&group, 0);
}

/* q->at has the missing_digest() for which the chunks have been refreshed. */
static int complete_read(struct fiber *f, void *arg)
{
    struct request *q = arg;
    struct chunk_read_op *op = &q->op.read;
    struct read_share *share = &q->s->stripes->reader->replica;
    const uint64_t bytes = q->read_blocks * BLOCK_SIZE, began = env_now(f->env);
    struct fetch *fetches = fiber_alloc(f, op->n * sizeof(*fetches), NULL);
    uint32_t missing;
    bool restart, hold;

    share->requests++;
    share->used += bytes;
    q->s->read_blocks -= q->read_blocks;
    q->read_blocks = 0;
    for (uint32_t i = 0; i < op->n; i++) {
        struct chunk_read *it = &op->items[i];

        fetches[i] = (struct fetch){.q = q, .item = it, .owner = f};
        if (it->status == 0 && !q->u.read.items.items[q->slots[i]].stubs && stubs_among(it->blocks, it->count)) {
            fetches[i].rd = stub_read_of(it);
            fetches[i].status = -TC_E_AGAIN;
        }
    }
    (void)for_each_with_status(f, fetches, op->n, -TC_E_AGAIN, fetch_item);
    missing = missing_digest(fetches, op->n);
    restart = missing && !q->at && for_each_with_status(f, fetches, op->n, -TC_E_NODATA, refresh_chunk) == 0;
    hold = !restart && !merge_items(op, fetches, bytes, missing == q->at) && q->u.read.session;
    fiber_release(f, 0);
    share->used -= bytes;
    if (hold)
        (void)fiber_sleep_until(f, began + HOLD_AGAIN_NS);
    share->requests--;
    if (restart) {
        q->at = missing;
        q->begun = 0;
        chunk_read_op_fini(op);
        request_dispatch(q);
    } else {
        read_reply(q);
    }
    return 0;
}

/* Returns whether the item needs the bytes of stubs. */
static bool prepare_item(struct request *q, uint32_t i)
{
    const struct chunk_read *it = &q->op.read.items[i];
    const struct read_item *asked = &q->u.read.items.items[q->slots[i]];
    struct read_result *result = (struct read_result *)q->results + q->slots[i];

    if (it->status < 0 || !stubs_among(it->blocks, it->count))
        return false;
    if (asked->stubs && it->data && q->u.read.session) {
        const struct stub_read rd = stub_read_of(it);

        result->holder = likely_holder(q->s, &rd);
    }
    for (uint32_t b = 0; !asked->stubs && !it->data && b < it->count; b++)
        it->blocks[b].stub = 0;
    return !asked->stubs && it->data;
}

void read_complete(struct request *q)
{
    struct storage_server *s = q->s;
    const struct read_share *share = &s->stripes->reader->replica;
    bool fetches = false;

    for (uint32_t i = 0; i < q->op.read.n; i++)
        fetches = prepare_item(q, i) || fetches;
    if (!fetches) {
        read_reply(q);
    } else if (share->requests >= READER_REQUESTS_MAX || share->used > s->cfg.memory.reads / 2 ||
               fiber_start(&s->fibers, complete_read, q) < 0) {
        chunk_read_op_fini(&q->op.read);
        request_reply(q, -TC_E_BACKPRESSURE, NULL, NULL, NULL);
    }
}
