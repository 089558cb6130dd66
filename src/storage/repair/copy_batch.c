/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies small chunks and chunks of stubs in batches, because the round trips and the journal sync for each would cost the most.
 *
 *   READ all from one replica ──► WRITE those that match their listed digest
 *
 * A chunk that matches is exactly what a read quorum has listed, so no other replica needs to be asked. The rest is left to heal.c:
 * chunks that have changed since, have holes, are corrupt at the source or retain blocks for snapshots.
 */
#include "storage/repair/copy_batch.h"

#include "common/base/le.h"
#include "storage/background/local_store.h"
#include "storage/background/peer_health.h"
#include "storage/chunks/chunk_digests.h"
#include "storage/repair/heal_int.h"

static uint32_t blocks_asked(const struct copy_item *item)
{
    return item->blocks ? item->blocks : BLOCKS_PER_CHUNK;
}

/* Adds one write for each run of blocks with the same version, unless some block cannot be copied in this batch. */
static void add_writes(struct copy_batch *b, uint32_t item, const struct chunk_block *blocks, struct chunk_pair pair, size_t offset)
{
    uint32_t n = b->n_writes;

    for (uint32_t i = 0; i < blocks_asked(&b->items[item]); i++) {
        const struct chunk_block *v = &blocks[i];
        uint8_t *sum = b->sums + 8 * (size_t)b->n_sums++;

        ASSERT(b->n_sums <= sizeof b->sums / 8); /* The caller has limited the cost of the batch. */
        if (v->kind == RUN_NONE)
            continue;
        if (v->kind != RUN_DATA || (!v->stub && !b->items[item].blocks) || n == ARRAY_SIZE(b->writes))
            return;
        put64(sum, v->sum);
        if (!i || !blocks_share_run(v - 1, v)) {
            b->item_of[n] = item;
            b->writes[n++] = (struct chunk_write){.key = b->items[item].key, .first = i, .vepoch = v->vepoch, .vseq = v->vseq,
                                                  .flags = repair_flags(v), .stub = v->stub, .pair = pair, .sums = sum,
                                                  .data = v->stub ? NULL : b->payload->data + offset};
        }
        b->writes[n - 1].count++;
        offset += v->stub ? 0 : BLOCK_SIZE;
    }
    b->items[item].copied = n > b->n_writes;
    b->n_writes = n;
}

/* Stops at the first result that makes no sense, because the position of the following data is unknown then. */
static void take_results(struct copy_batch *b, const struct read_res *res)
{
    size_t offset = 0;

    for (uint32_t i = 0; i < b->n; i++) {
        const struct read_result *r = &res->items.items[i];
        const struct copy_item *item = &b->items[i];
        struct chunk_pair pair = {r->pair_epoch, r->pair_seq, r->size, r->mtime};
        struct chunk_block blocks[BLOCKS_PER_CHUNK];
        size_t bytes = 0;

        if (r->status)
            continue;
        if (!read_result_blocks(r, blocks_asked(item), blocks))
            return;
        for (uint32_t k = 0; k < item->blocks; k++)
            bytes += block_has_payload(&blocks[k]) ? BLOCK_SIZE : 0;
        if (offset + bytes > b->payload->len)
            return;
        if (chunk_listed_digest(blocks, blocks_asked(item), &pair) == item->digest)
            add_writes(b, i, blocks, pair, offset);
        offset += bytes;
    }
}

void copy_batch_run(struct fiber *f, struct copy_batch *b)
{
    struct read_item *items = fiber_alloc(f, b->n * sizeof(*items), NULL);
    const struct read_req req = {.barrier = b->s->map->epoch, .items = {items, b->n}, .store = b->source};
    struct rpc_answer *answer;
    struct read_res res;

    ASSERT(b->n > 0 && b->n <= COPY_BATCH_BLOCKS && b->n_sums == 0 && b->source != b->s->id.store);
    for (uint32_t i = 0; i < b->n; i++) {
        const struct chunk_key *k = &b->items[i].key;

        ASSERT(b->items[i].blocks <= COPY_CHUNK_BLOCKS);
        items[i] = (struct read_item){.pg = k->pg, .pg_epoch = b->pg_epoch, .ino = k->ino, .index = k->index,
                                      .count = blocks_asked(&b->items[i]), .data = b->items[i].blocks > 0, .stubs = true};
    }
    answer = peer_ask(f, b->s, b->source, MSG_READ, &req, HEAL_CALL_NS);
    if (rpc_decode(answer, &read_res_schema, &res) < 0 || res.items.n != b->n)
        return;
    if (!answer->payload)
        answer->payload = buf_new(1);
    b->payload = answer->payload;
    take_results(b, &res);
    (void)local_write(f, b->s, b->writes, b->n_writes, answer->payload);
    for (uint32_t i = 0; i < b->n_writes; i++) {
        ASSERT(b->item_of[i] < b->n);
        if (b->writes[i].status < 0)
            b->items[b->item_of[i]].copied = false;
    }
}
