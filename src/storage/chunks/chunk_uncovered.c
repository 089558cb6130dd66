/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps an unreadable block whose version becomes the live one again, because a purge deletes the abandoned write above it (PROTOCOL 6.12).
 *
 * Its bytes cannot be moved, so they stay in the history. The live chunk records the same version as lost, which gives the node the right
 * vote. Such a block is *uncovered*. A read that meets it reads the history's copy again, and writes that to the live chunk if it is
 * intact. The copy is deleted when the live block is repaired or overwritten, and no trim takes it before.
 */
#include <endian.h>

#include "storage/chunks/chunk_impl.h"

struct restore {
    struct chunk_store *cs;
    struct chunk *chunk; /* referenced */
    struct chunk_read_op read;
    struct chunk_write_op write;
    struct chunk_read *reads;
    struct chunk_write *writes;
    uint64_t sums[BLOCKS_PER_CHUNK];
};

bool block_may_be_uncovered(const struct chunk *c, uint32_t b)
{
    struct block blk = chunk_block_get(c, b);
    uint32_t key = epoch_gen(blk.vepoch) + 1;

    return blk.kind == RUN_UNKNOWN && blk.vepoch && block_source(c, b) == SOURCE_NONE && history_below(c, key + 1) == key;
}

void uncovered_apply(struct chunk_store *cs, struct chunk *c, const struct rec_item *it)
{
    bool was_empty = chunk_is_empty(c);

    if (it->first >= BLOCKS_PER_CHUNK || chunk_block_get(c, it->first).kind != RUN_NONE ||
        (c->older && history_covers(cs, c, it->first, epoch_gen(it->vepoch) + 1)))
        return;
    block_store(cs, c, it->first, (struct block){.vepoch = it->vepoch, .vseq = it->vseq, .kind = RUN_UNKNOWN});
    cs->n_chunks += was_empty;
    chunk_mark_dirty(cs, c);
    cs_damaged(cs, &c->key);
}

static void finish(struct restore *r)
{
    buf_unref(r->write.payload);
    r->chunk->restoring = false;
    chunk_put(r->cs, r->chunk);
    free(r->reads);
    free(r->writes);
    free(r);
}

/* After an error the block is still uncovered, and the next read tries again. */
static void written(struct chunk_write_op *op)
{
    finish(container_of(op, struct restore, write));
}

static void have_read(struct chunk_read_op *op)
{
    struct restore *r = container_of(op, struct restore, read);
    uint32_t n = 0;
    size_t at = 0;

    r->writes = tc_calloc(op->n, sizeof(*r->writes));
    for (const struct chunk_read *rd = op->items; rd < op->items + op->n; rd++) {
        struct block live = chunk_block_get(r->chunk, rd->first);

        if (rd->status < 0 || !block_has_payload(&rd->blocks[0]))
            continue;
        if (live.kind == RUN_UNKNOWN && live.vepoch == rd->blocks[0].vepoch && live.vseq == rd->blocks[0].vseq) {
            r->sums[n] = htole64(rd->blocks[0].sum);
            r->writes[n] = (struct chunk_write){.key = r->chunk->key, .first = rd->first, .count = 1, .vepoch = live.vepoch,
                                                .vseq = live.vseq, .flags = WRITE_REPAIR | WRITE_SETTLE,
                                                .sums = (const uint8_t *)&r->sums[n], .data = op->payload->data + at};
            n++;
        }
        at += BLOCK_SIZE;
    }
    r->write = (struct chunk_write_op){.items = r->writes, .n = n, .payload = n ? buf_ref(op->payload) : NULL, .done = written};
    chunk_read_op_fini(op);
    if (n)
        chunk_write_now(r->cs, &r->write);
    else
        finish(r);
}

void uncovered_restore(struct chunk_store *cs, struct chunk *c)
{
    struct restore *r;
    uint32_t n = 0;

    for (uint32_t b = 0; c->older && !c->restoring && b < c->n; b++)
        n += block_may_be_uncovered(c, b);
    if (!n)
        return;
    r = tc_calloc(1, sizeof(*r));
    r->cs = cs;
    r->chunk = c;
    r->reads = tc_calloc(n, sizeof(*r->reads));
    r->read = (struct chunk_read_op){.items = r->reads, .done = have_read};
    for (uint32_t b = 0; b < c->n; b++) {
        if (!block_may_be_uncovered(c, b))
            continue;
        r->reads[r->read.n] = (struct chunk_read){.key = c->key, .first = b, .count = 1, .data = true};
        r->reads[r->read.n++].key.gen = epoch_gen(c->blocks[b].vepoch) + 1;
    }
    c->refs++;
    c->restoring = true;
    chunk_store_read(cs, &r->read);
}
