/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements chunk_seal.h. A SEAL record has the shape of a WRITE of stubs, but it only changes versions that are there already. The next
 * merge frees their bytes, as it does after a trim.
 *
 * The record names only the blocks that it would change when it is written. A repeated SEAL thus costs no sync, and a replay over newer
 * rows does not seal bytes that arrived later.
 */
#include "storage/chunks/chunk_seal.h"

#include "common/base/le.h"
#include "common/base/test_rules.h"
#include "storage/chunks/chunk_salvage.h"

struct seal {
    struct journal_req req;
    struct chunk_store *cs;
    struct fiber *f;
    struct iovec iov;
    uint8_t record[REC_HEAD + BLOCKS_PER_CHUNK * (REC_ITEM + 8)];
};

/* A block that was recorded as lost has no checksum. */
static bool matches(struct block blk, const struct chunk_block *v)
{
    if (!TC_RULE(SAME_VERSION) && blk.kind == RUN_DATA)
        return true;
    return blk.vepoch == v->vepoch && blk.vseq == v->vseq && blk.kind != RUN_ZERO &&
           (blk.sum == v->sum || (blk.kind == RUN_UNKNOWN && !blk.sum));
}

/* References the history chunk that may have versions of the generation @gen, or sets *@ret_older to NULL. */
static int older_of(struct chunk_store *cs, const struct chunk *c, uint32_t gen, struct chunk **ret_older)
{
    const struct chunk_key key = {c->key.pg, c->key.ino, c->key.index, gen + 1};
    int r;

    *ret_older = NULL;
    r = c->older ? chunk_get(cs, &key, false, ret_older) : 0;
    return r == -TC_E_NOENT ? 0 : r;
}

/* Seals the item's blocks in @owner, which is @live or one of its history chunks. */
static void seal_blocks(struct chunk_store *cs, struct chunk *live, struct chunk *owner, const struct rec_item *it)
{
    for (uint32_t i = 0, b = it->first; i < it->count; i++, b++) {
        const struct chunk_block v = {it->vepoch, it->vseq, get64(it->sums + 8 * (size_t)i), RUN_DATA, it->stub};
        const struct block blk = chunk_block_get(owner, b);
        const struct chunk_block sealed = {blk.vepoch, blk.vseq, blk.kind == RUN_DATA ? blk.sum : v.sum, RUN_DATA, v.stub};

        if (blk.kind == RUN_UNKNOWN && !blk.vepoch) /* The row is lost, and the file that would have been its trace may be deleted. */
            gaps_confirm_loss(cs, &live->key);
        if (!matches(blk, &v))
            continue;
        if (block_is_lent(owner, b))
            history_set_lent(live, b, false);
        cs->repaired += blk.kind == RUN_UNKNOWN;
        block_store(cs, owner, b, block_as_written(sealed, false, false));
        chunk_mark_dirty(cs, owner);
    }
    drop_unused_file(cs, owner);
}

/* A replay may find the blocks sealed in a newer row of the history, while the live chunk's row still has them as lent. */
static int correct_lent(struct chunk_store *cs, struct chunk *c)
{
    bool lent[BLOCKS_PER_CHUNK] = {0};

    for (uint32_t i = 0; i < c->older->n; i++) {
        struct chunk *older;
        const int r = older_of(cs, c, c->older->keys[i] - 1, &older);

        if (r < 0)
            return r;
        for (uint32_t b = 0; older && b < older->n; b++)
            lent[b] = lent[b] || block_is_lent(older, b);
        if (older)
            chunk_put(cs, older);
    }
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK && !c->older->doubt; b++)
        history_set_lent(c, b, history_is_lent(c, b) && lent[b]);
    return 0;
}

int seal_apply(struct chunk_store *cs, struct chunk *c, const struct rec_item *it)
{
    struct chunk *older;
    int r = older_of(cs, c, epoch_gen(it->vepoch), &older);

    if (r < 0)
        return r;
    if (older) {
        if (!cs->journal && history_has_lent(c) && chunk_block_get(older, it->first).stub)
            r = correct_lent(cs, c);
        seal_blocks(cs, c, older, it);
        holes_note(cs, c);
        chunk_put(cs, older);
    }
    seal_blocks(cs, c, c, it);
    chunk_mark_dirty(cs, c);
    chunk_audit(cs, c);
    return r;
}

static bool would_change(const struct chunk *c, uint32_t b, const struct chunk_block *v)
{
    return c && v->stub && matches(chunk_block_get(c, b), v) && c->blocks[b].stub != v->stub;
}

/* Returns the number of items. */
static int record_encode(struct seal *s, const struct chunk *c, const struct chunk *older, const struct chunk_block *blocks)
{
    uint8_t *item = NULL, *end = s->record + REC_HEAD;
    struct rec_item it = {0};
    uint16_t n = 0;

    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
        const struct chunk_block *v = &blocks[b];

        if (!would_change(c, b, v) && !would_change(older, b, v))
            continue;
        if (!item || it.first + it.count != b || it.vepoch != v->vepoch || it.vseq != v->vseq || it.stub != v->stub) {
            it = (struct rec_item){.key = c->key, .first = b, .vepoch = v->vepoch, .vseq = v->vseq, .stub = v->stub};
            item = end;
            end += REC_ITEM;
            n++;
        }
        it.count++;
        rec_put_item(item, &it);
        put64(end, v->sum);
        end += 8;
    }
    rec_put_head(s->record, REC_SEAL, n);
    rec_put_stubs(s->record);
    s->iov = (struct iovec){s->record, (size_t)(end - s->record)};
    return n;
}

/* Returns the number of items in the record, or an error. */
static int prepare(struct seal *s, const struct chunk_key *key, const struct chunk_block *blocks)
{
    struct chunk *c, *older;
    uint64_t epoch = 0;
    int r;

    for (const struct chunk_block *v = blocks; v < blocks + BLOCKS_PER_CHUNK; v++) {
        if (!v->stub)
            continue;
        if (v->kind != RUN_DATA || !v->vepoch || (epoch && epoch_gen(epoch) != epoch_gen(v->vepoch)))
            return -TC_E_INVAL;
        epoch = v->vepoch;
    }
    r = chunk_exists(s->cs, key);
    if (r <= 0)
        return r;
    r = chunk_get(s->cs, key, false, &c);
    if (r < 0)
        return r == -TC_E_NOENT ? 0 : r;
    r = older_of(s->cs, c, epoch_gen(epoch), &older);
    if (r == 0)
        r = record_encode(s, c, older, blocks);
    if (older)
        chunk_put(s->cs, older);
    chunk_put(s->cs, c);
    return r;
}

static void record_done(struct journal_req *req, int status)
{
    struct seal *s = container_of(req, struct seal, req);

    fiber_complete(s->f, rec_write_done(s->cs, req, s->iov, status), (struct fiber_reply){0});
}

int chunk_seal(struct fiber *f, struct chunk_store *cs, const struct chunk_key *key, const struct chunk_block *blocks)
{
    const size_t mark = fiber_mark(f);
    struct seal *s = fiber_alloc(f, sizeof(*s), NULL);
    int r;

    ASSERT(!key->gen);
    s->req.done = record_done;
    s->cs = cs;
    s->f = f;
    r = cs->failed ? -TC_E_IO : prepare(s, key, blocks);
    if (r > 0) {
        r = cs_append(cs, &s->iov, 1, &s->req);
        if (r == -TC_E_IO)
            cs_fail(cs, r, "journal write failed");
        if (r == 0)
            r = fiber_await(f);
    }
    fiber_release(f, mark);
    return r;
}
