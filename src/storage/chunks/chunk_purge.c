/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements chunk_purge.h with records that every release knows: a DROP, followed by WRITEs of the spared blocks. A crash or a full disk
 * may come between them, so the DROP is only for earlier releases. This one applies nothing until the last WRITE is durable, and then
 * deletes the chunk and applies them all in one step. The records of a purge are adjacent in the journal.
 */
#include "storage/chunks/chunk_purge.h"

#include "common/base/le.h"
#include "storage/chunks/chunk_impl.h"

struct rewrite {
    struct journal_req req;
    struct chunk_purge_op *op;
    struct iovec iov;
    uint8_t record[];
};

struct purge_part {
    struct purge_part *prev, *next;
    size_t len;
    uint8_t record[];
};

/* ---- applying ---- */

void purge_abandon(struct chunk_store *cs)
{
    struct purge_part *part, *tmp;

    DL_FOREACH_SAFE(cs->purge, part, tmp)
        free(part);
    cs->purge = NULL;
}

static uint32_t records_after(const uint8_t *record)
{
    return (uint32_t)get_le(record + REC_AT_MORE, 2);
}

int purge_collect(struct chunk_store *cs, struct slice record)
{
    const uint8_t *p = record.data;
    struct purge_part *part;
    int r = 0;

    if (p[REC_AT_PURGE]) {
        purge_abandon(cs);
    } else if (!cs->purge || records_after(cs->purge->prev->record) != records_after(p) + 1) { /* The disk had no space for one. */
        purge_abandon(cs);
        return 0;
    }
    part = tc_malloc(sizeof(*part) + record.len);
    part->len = record.len;
    memcpy(part->record, p, record.len);
    DL_APPEND(cs->purge, part);
    if (records_after(p))
        return 0;
    for (part = cs->purge; part && r == 0; part = part->next)
        r = rec_apply_write(cs, part->record, part->len);
    purge_abandon(cs);
    return r;
}

/* ---- writing ---- */

static void part_done(struct chunk_purge_op *op, int status)
{
    ASSERT(op->left > 0);
    if (status < 0)
        op->status = status;
    if (--op->left == 0)
        op->done(op, op->status);
}

static void dropped(struct chunk_drop_op *drop, int status)
{
    part_done(container_of(drop, struct chunk_purge_op, drop), status);
}

static void announced(struct journal_req *req, int status)
{
    struct chunk_drop_op *drop = container_of(req, struct chunk_drop_op, req);

    cs_append_done(drop->cs); /* The WRITE that follows advances the position, or meets the same error. */
    dropped(drop, status);
}

static int announce(struct chunk_store *cs, struct chunk_drop_op *drop)
{
    drop->cs = cs;
    drop->req = (struct journal_req){.done = announced};
    drop->iov = (struct iovec){drop->record, rec_put_drop(drop->record, &drop->key)};
    drop->record[REC_AT_PURGE] = 1;
    return cs_append(cs, &drop->iov, 1, &drop->req);
}

static void rewritten(struct journal_req *req, int status)
{
    struct rewrite *w = container_of(req, struct rewrite, req);
    struct chunk_purge_op *op = w->op;
    struct chunk_store *cs = op->drop.cs;

    cs_append_done(cs);
    (*deletions_in_flight(cs, op->key.ino))--;
    if (status == 0) {
        status = purge_collect(cs, slice_of(w->record, w->iov.iov_len));
        if (status < 0)
            cs_fail(cs, status, "index write failed");
        if (!records_after(w->record)) { /* A checkpoint must not fall between the records. */
            cs_apply_pos(cs, req->end);
            merge_kick(cs);
        }
    } else if (status != -TC_E_NOSPC) {
        cs_fail(cs, status, "journal write failed");
    }
    if (op->left == 1)
        purge_abandon(cs);
    free(w);
    part_done(op, status);
}

/* Appends the items of those among @n blocks that are of @kind, and returns the new length of the record. */
static size_t put_items(struct rewrite *w, size_t len, const struct spared_block *blocks, uint32_t n, uint8_t kind)
{
    for (const struct spared_block *b = blocks; b < blocks + n; b++) {
        const struct chunk_block *v = &b->version;

        ASSERT((v->kind == RUN_DATA || v->kind == RUN_UNKNOWN) && v->vepoch);
        if (v->kind != kind || b->uncovered)
            continue;
        if (epoch_gen(v->vepoch))
            rec_put_newer(w->record);
        if (v->stub)
            rec_put_stubs(w->record);
        rec_put_item(w->record + len, &(struct rec_item){.key = w->op->key, .first = b->block, .count = 1, .vepoch = v->vepoch,
                                                         .vseq = v->vseq, .inl = block_has_payload(v), .lost = kind != RUN_DATA,
                                                         .repair = !v->stub, .stub = v->stub});
        put64(w->record + len + REC_ITEM, v->sum);
        len += REC_ITEM + 8;
    }
    return len;
}

/* These items have no blocks, so earlier releases delete the copy. If they kept it, they would vote for a hole in its place. */
static size_t put_uncovered(struct rewrite *w, size_t len, const struct spared_block *blocks, uint32_t n)
{
    for (const struct spared_block *b = blocks; b < blocks + n; b++) {
        if (!b->uncovered)
            continue;
        ASSERT(b->version.kind == RUN_UNKNOWN);
        rec_put_item(w->record + len,
                     &(struct rec_item){.key = w->op->key, .first = b->block, .vepoch = b->version.vepoch, .vseq = b->version.vseq});
        len += REC_ITEM;
    }
    return len;
}

static uint32_t count_kind(const struct spared_block *blocks, uint32_t n, uint8_t kind)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < n; i++)
        count += blocks[i].version.kind == kind;
    return count;
}

/* The first record also names every block that stays in place. Earlier releases find those corrupt, and repair them. */
static int rewrite(struct chunk_store *cs, struct chunk_purge_op *op, const struct spared_block *blocks, uint32_t n, uint32_t more)
{
    uint32_t named = blocks == op->spared ? op->n_spared : 0;
    uint32_t items = count_kind(blocks, named, RUN_UNKNOWN) + count_kind(blocks, n, RUN_DATA);
    struct rewrite *w = tc_calloc(1, sizeof(*w) + REC_HEAD + (size_t)items * (REC_ITEM + 8) + (size_t)n * BLOCK_SIZE);
    size_t len;
    int r;

    w->op = op;
    rec_put_head(w->record, REC_WRITE, (uint16_t)items);
    w->record[REC_AT_PURGE] = blocks == op->spared;
    w->record[REC_AT_ROLE] = blocks == op->spared ? ROLE_NONE : ROLE_PURGE_CONTINUED;
    ASSERT(more <= UINT16_MAX);
    put_le(w->record + REC_AT_MORE, more, 2);
    len = put_items(w, REC_HEAD, blocks, named, RUN_UNKNOWN);
    len = put_uncovered(w, len, blocks, named);
    len = put_items(w, len, blocks, n, RUN_DATA);
    for (uint32_t i = 0; i < n; i++) {
        if (!block_has_payload(&blocks[i].version))
            continue;
        memcpy(w->record + len, blocks[i].data, BLOCK_SIZE);
        len += BLOCK_SIZE;
    }
    w->req.done = rewritten;
    w->iov = (struct iovec){w->record, len};
    r = cs_append(cs, &w->iov, 1, &w->req);
    *deletions_in_flight(cs, op->key.ino) += r == 0;
    if (r < 0)
        free(w);
    return r;
}

int chunk_store_purge(struct chunk_store *cs, struct chunk_purge_op *op)
{
    uint32_t max = record_blocks_max(cs);
    int r = op->n_spared ? cs_no_space(cs, (uint64_t)op->n_spared * BLOCK_SIZE, NULL, true) : 0;

    op->drop = (struct chunk_drop_op){.key = op->key, .done = dropped};
    if (r == 0)
        r = op->n_spared ? announce(cs, &op->drop) : chunk_store_drop(cs, &op->drop);
    if (r < 0)
        return r;
    op->left = 1;
    op->status = 0;
    for (uint32_t i = 0; i < op->n_spared && op->status == 0; i += max) {
        op->status = rewrite(cs, op, op->spared + i, MIN(max, op->n_spared - i), (op->n_spared - i - 1) / max);
        op->left += op->status == 0;
    }
    return 0;
}
