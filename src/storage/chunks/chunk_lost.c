/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Records blocks that are lost on every replica (PROTOCOL 4.13).
 *
 * The record is an ordinary WRITE whose items have the flag `lost` and claim that their data is in the chunk's file, with the checksum 0.
 * An earlier release ignores the flag, and finds the blocks corrupt when it reads them. A block whose version is lost has the version
 * (0, 1) in the record, so that such a release does not skip it. An item without blocks puts the chunk's history in doubt, and has
 * the bound of a range of blocks in place of its sequence number.
 */
#include "storage/chunks/chunk_impl.h"

#include "storage/chunks/chunk_doubt.h"
#include "storage/chunks/chunk_salvage.h"

void lost_apply(struct chunk_store *cs, struct chunk *c, const struct rec_item *it)
{
    bool was_empty = chunk_is_empty(c);

    ASSERT(it->lost);
    gaps_confirm_loss(cs, &c->key);
    if (!it->count) {
        cs->corrupt += history_doubt_range(cs, c, it->vseq);
        return;
    }
    for (uint32_t b = it->first; b < it->first + it->count; b++)
        cs->corrupt += chunk_block_get(c, b).kind == RUN_NONE || chunk_block_get(c, b).vepoch < it->vepoch;
    cs_damaged(cs, &c->key);
    if (it->vepoch) {
        (void)rec_apply(cs, c, it, NULL, NULL);
        return;
    }
    for (uint32_t b = it->first; b < it->first + it->count; b++) {
        if (chunk_block_get(c, b).kind == RUN_NONE)
            block_store(cs, c, b, (struct block){.kind = RUN_UNKNOWN});
    }
    cs->n_chunks += was_empty && !chunk_is_empty(c);
    chunk_changed(cs, c, was_empty);
}

static void record_done(struct journal_req *req, int status)
{
    struct chunk_lost_op *op = container_of(req, struct chunk_lost_op, req);

    status = rec_write_done(op->cs, req, op->iov, status);
    free(TAKE(op->iov.iov_base));
    op->done(op, status);
}

static bool same_version(const struct chunk_block *a, const struct chunk_block *b)
{
    return a->kind == b->kind && a->vepoch == b->vepoch && a->vseq == b->vseq;
}

int chunk_store_record_lost(struct chunk_store *cs, struct chunk_lost_op *op)
{
    struct rec_item it = {.key = op->key, .pair = op->pair, .repair = true, .lost = true};
    bool generations = op->history;
    size_t len = REC_HEAD;
    uint16_t items = 0;
    uint8_t *record;
    struct chunk *c;
    int r;

    ASSERT(!op->key.gen);
    if (cs->failed || was_removed(cs, op->key.ino))
        return cs->failed ? -TC_E_IO : -TC_E_FENCED;
    r = chunk_get(cs, &op->key, true, &c);
    if (r < 0)
        return r;
    record = tc_calloc(1, REC_HEAD + (size_t)BLOCKS_PER_CHUNK * (REC_ITEM + 8));
    for (uint32_t b = 0; op->history && b < BLOCKS_PER_CHUNK;) {
        b = history_bound_pack(op->bounds, b, &it.vseq);
        rec_put_item(record + len, &it);
        len += REC_ITEM;
        items++;
    }
    for (it.first = 0; !op->history && it.first < BLOCKS_PER_CHUNK; it.first += it.count) {
        const struct chunk_block *v = &op->blocks[it.first];

        it.count = 1;
        while (it.first + it.count < BLOCKS_PER_CHUNK && same_version(v, v + it.count))
            it.count++;
        if (v->kind != RUN_UNKNOWN)
            continue;
        it.vepoch = v->vepoch;
        it.vseq = v->vepoch ? v->vseq : 1;
        it.superseded = v->vepoch && rec_is_superseded(c, &it);
        generations = generations || epoch_gen(v->vepoch);
        rec_put_item(record + len, &it);
        len += REC_ITEM + (size_t)it.count * 8;
        items++;
    }
    chunk_put(cs, c);
    ASSERT(items > 0);
    rec_put_head(record, REC_WRITE, items);
    if (generations)
        rec_put_newer(record);
    op->cs = cs;
    op->req = (struct journal_req){.done = record_done};
    op->iov = (struct iovec){record, len};
    r = cs_append(cs, &op->iov, 1, &op->req);
    if (r < 0)
        free(TAKE(op->iov.iov_base));
    return r;
}
