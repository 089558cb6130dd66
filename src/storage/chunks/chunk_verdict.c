/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Applies and journals what the other replicas or the leader have established about unknown blocks: that a corrupt version was never
 * acknowledged, or that a block without a version is a hole (PROTOCOL 4.9 and 4.13).
 *
 * A verdict takes effect at once, because a recheck could otherwise revive the version while the record is being written. That equals the
 * order of the journal only if no write to the chunk is in flight. The record is a WRITE whose items have no blocks, so earlier releases
 * replay it without effect. For their sake, a verdict also starts a checkpoint.
 */
#include "storage/chunks/chunk_doubt.h"
#include "storage/chunks/chunk_impl.h"
#include "storage/chunks/chunk_salvage.h"

/* An item has its verdict in place of the mtime, and its number of blocks in place of the size. */
enum verdict { VERDICT_FORGET = 1, VERDICT_HOLE = 2, VERDICT_HOLE_IN_DOUBT = 3 };

struct verdicts {
    uint16_t n;
    struct rec_item items[BLOCKS_PER_CHUNK];
};

static bool is_bare(const struct chunk *c, uint32_t b)
{
    return chunk_block_get(c, b).kind == RUN_UNKNOWN && !chunk_block_get(c, b).vepoch;
}

/* The version need not be corrupt here, because a replay may start from a row that predates the corruption. */
static void forget(struct chunk_store *cs, struct chunk *c, const struct rec_item *it)
{
    struct block blk = chunk_block_get(c, it->first);

    gaps_confirm_loss(cs, &c->key);
    if (blk.vepoch == it->vepoch && blk.vseq == it->vseq)
        block_store(cs, c, it->first, (struct block){.kind = RUN_UNKNOWN});
    if (c->older && history_remove(cs, c, it->first, it->vepoch, it->vseq))
        history_doubt_block(cs, c, it->first); /* until the history has the version that this one had replaced */
}

int verdict_apply(struct chunk_store *cs, struct chunk *c, const struct rec_item *it)
{
    bool was_empty = chunk_is_empty(c);

    if (it->count || !it->pair.size || it->pair.size > BLOCKS_PER_CHUNK - it->first)
        return -TC_E_DAMAGED;
    if (it->pair.mtime == VERDICT_FORGET)
        forget(cs, c, it);
    for (uint32_t b = it->first; it->pair.mtime != VERDICT_FORGET && b < it->first + it->pair.size; b++) {
        if (!is_bare(c, b))
            continue;
        if (it->pair.mtime == VERDICT_HOLE_IN_DOUBT)
            history_doubt_block(cs, c, b);
        block_clear(cs, c, b);
        c->holes_confirmed = true;
        cs->repaired++;
    }
    chunk_changed(cs, c, was_empty);
    return 0;
}

static int append(struct chunk_store *cs, const struct verdicts *v, void (*done)(void *arg, int status), void *arg)
{
    size_t len = REC_HEAD + (size_t)v->n * REC_ITEM;
    uint8_t *record = tc_malloc(len);

    rec_put_head(record, REC_WRITE, v->n);
    record[REC_AT_ROLE] = ROLE_VERDICTS;
    for (uint16_t i = 0; i < v->n; i++)
        rec_put_item(record + REC_HEAD + (size_t)i * REC_ITEM, &v->items[i]);
    return rec_append_applied(cs, record, len, done, arg);
}

static void apply_all(struct chunk_store *cs, struct chunk *c, const struct verdicts *v)
{
    for (uint16_t i = 0; i < v->n; i++) {
        int r = verdict_apply(cs, c, &v->items[i]);

        ASSERT(r == 0);
    }
}

int chunk_store_forget(struct chunk_store *cs, const struct chunk_key *key, const struct chunk_block *refuted,
                       void (*done)(void *arg, int status), void *arg)
{
    struct verdicts *v;
    struct chunk *c;
    int r = cs->failed ? -TC_E_IO : chunk_get(cs, key, false, &c);

    if (r < 0)
        return r == -TC_E_NOENT ? -TC_E_AGAIN : r;
    v = tc_calloc(1, sizeof(*v));
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
        if (refuted[b].vepoch && version_is_corrupt(cs, c, b, refuted[b].vepoch, refuted[b].vseq))
            v->items[v->n++] = (struct rec_item){.key = *key, .first = b, .vepoch = refuted[b].vepoch, .vseq = refuted[b].vseq,
                                                 .pair = {.size = 1, .mtime = VERDICT_FORGET}};
    }
    r = c->writing ? -TC_E_AGAIN : append(cs, v, done, arg);
    if (r == 0) {
        apply_all(cs, c, v);
        chunk_store_checkpoint(cs);
    }
    free(v);
    chunk_put(cs, c);
    return r;
}

/* Returns whether there were any. If they cannot be journaled, a crash makes them unknown again, which costs only a vote. */
static bool make_holes(struct chunk_store *cs, const struct chunk_key *key, const bool *chosen, enum verdict verdict)
{
    struct verdicts *v = NULL;
    struct chunk *c;
    bool any;

    if (chunk_get(cs, key, false, &c) < 0)
        return false;
    for (uint32_t b = 0; b < c->n; b++) {
        if (!chosen[b] || !is_bare(c, b))
            continue;
        v = v ? v : tc_calloc(1, sizeof(*v));
        if (!v->n || v->items[v->n - 1].first + v->items[v->n - 1].pair.size != b)
            v->items[v->n++] = (struct rec_item){.key = *key, .first = b, .vepoch = 1, .pair = {.mtime = verdict}};
        v->items[v->n - 1].pair.size++;
    }
    any = v != NULL;
    if (any && !c->writing && !cs->failed)
        (void)append(cs, v, NULL, NULL);
    if (any)
        apply_all(cs, c, v);
    free(v);
    chunk_put(cs, c);
    return any;
}

void chunk_store_absent(struct chunk_store *cs, const struct chunk_key *key, const bool *absent)
{
    if (make_holes(cs, key, absent, VERDICT_HOLE))
        chunk_store_checkpoint(cs);
}

void chunk_store_clear_beyond(struct chunk_store *cs, const struct chunk_key *key, uint64_t size, bool retained)
{
    bool beyond[BLOCKS_PER_CHUNK];

    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++)
        beyond[b] = (uint64_t)key->index * CHUNK_SIZE + (uint64_t)b * BLOCK_SIZE >= size;
    (void)make_holes(cs, key, beyond, retained ? VERDICT_HOLE_IN_DOUBT : VERDICT_HOLE);
}
