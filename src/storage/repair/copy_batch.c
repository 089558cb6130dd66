/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies small chunks in batches, because the round trips and the journal sync for each would cost far more than its data.
 *
 *   READ all from one replica ──► WRITE those that match their listed digest ──► done
 *
 * A chunk that matches is exactly what a read quorum has listed, so no other replica needs to be asked. The rest is left to heal.c:
 * chunks that have changed since, have holes, are corrupt at the source or retain blocks for snapshots.
 */
#include "storage/repair/copy_batch.h"

#include "common/base/le.h"
#include "storage/chunks/chunk_digests.h"
#include "storage/repair/heal_int.h"

static void written(struct chunk_write_op *op)
{
    struct copy_batch *b = container_of(op, struct copy_batch, write);

    for (uint32_t i = 0; i < op->n; i++) {
        ASSERT(b->item_of[i] < b->n);
        if (op->items[i].status < 0)
            b->items[b->item_of[i]].copied = false;
    }
    b->done(b);
}

/* Adds one write for each run of blocks with the same version. All @blocks hold data. */
static void add_writes(struct copy_batch *b, uint32_t item, const struct chunk_block *blocks, struct chunk_pair pair, const uint8_t *data)
{
    for (uint32_t i = 0; i < b->items[item].blocks; i++) {
        uint8_t *sum = b->sums + 8 * (size_t)b->n_sums++;

        ASSERT(b->n_sums <= COPY_BATCH_BLOCKS && blocks[i].kind == RUN_DATA); /* The caller has limited the blocks of the batch. */
        put64(sum, blocks[i].sum);
        if (i && version_cmp(&blocks[i - 1], &blocks[i]) == 0) {
            b->writes[b->write.n - 1].count++;
            continue;
        }
        b->item_of[b->write.n] = item;
        b->writes[b->write.n++] = (struct chunk_write){.key = b->items[item].key, .first = i, .count = 1, .vepoch = blocks[i].vepoch,
                                                       .vseq = blocks[i].vseq, .flags = WRITE_REPAIR, .pair = pair, .sums = sum,
                                                       .data = data + (size_t)i * BLOCK_SIZE};
    }
    b->items[item].copied = true;
}

/* Stops at the first result that makes no sense, because the position of the following data is unknown then. */
static void take_results(struct copy_batch *b, const struct read_res *res, const struct buf *payload)
{
    size_t offset = 0;

    for (uint32_t i = 0; i < b->n; i++) {
        const struct read_result *r = &res->items.items[i];
        const struct copy_item *item = &b->items[i];
        struct chunk_pair pair = {r->pair_epoch, r->pair_seq, r->size, r->mtime};
        struct chunk_block blocks[COPY_CHUNK_BLOCKS];
        size_t data_blocks = 0;

        if (r->status)
            continue;
        if (!read_result_blocks(r, item->blocks, blocks))
            return;
        for (uint32_t k = 0; k < item->blocks; k++)
            data_blocks += blocks[k].kind == RUN_DATA;
        if (offset + data_blocks * BLOCK_SIZE > payload->len)
            return;
        if (data_blocks == item->blocks && chunk_listed_digest(blocks, item->blocks, &pair) == item->digest)
            add_writes(b, i, blocks, pair, payload->data + offset);
        offset += data_blocks * BLOCK_SIZE;
    }
}

static void on_read(struct rpc_call *call, const struct rpc_reply *reply)
{
    struct copy_batch *b = container_of(call, struct copy_batch, call);
    struct wire_arena a = {0};
    struct read_res res;

    if (reply->status == 0 && reply->payload && wire_decode(reply->body, &read_res_schema, &a, &res) == 0 && res.items.n == b->n) {
        b->write.payload = buf_ref(reply->payload);
        take_results(b, &res, reply->payload);
    }
    wire_arena_fini(&a);
    chunk_store_write(b->s->cs, &b->write);
}

void copy_batch_start(struct copy_batch *b)
{
    struct rpc_link *link = server_peer(b->s, b->source);
    struct read_item items[COPY_BATCH_BLOCKS];
    struct read_req req = {.barrier = b->s->map->epoch, .items = {items, b->n}, .store = b->source};

    ASSERT(b->n > 0 && b->n <= COPY_BATCH_BLOCKS && b->n_sums == 0 && b->source != b->s->id.store);
    b->write = (struct chunk_write_op){.items = b->writes, .done = written};
    if (!link) {
        chunk_store_write(b->s->cs, &b->write); /* It is empty, and only defers the end. */
        return;
    }
    for (uint32_t i = 0; i < b->n; i++) {
        const struct chunk_key *k = &b->items[i].key;

        ASSERT(b->items[i].blocks > 0 && b->items[i].blocks <= COPY_CHUNK_BLOCKS);
        items[i] = (struct read_item){.pg = k->pg, .pg_epoch = b->pg_epoch, .ino = k->ino, .index = k->index, .count = b->items[i].blocks,
                                      .data = true};
    }
    b->call.done = on_read;
    rpc_call(link, &b->call, MSG_READ, &read_req_schema, &req, NULL, HEAL_CALL_NS);
}

void copy_batch_free(struct copy_batch *b)
{
    if (!b)
        return;
    rpc_cancel(&b->call);
    env_defer_cancel(b->s->env, &b->write.task);
    buf_unref(b->write.payload);
    free(b);
}
