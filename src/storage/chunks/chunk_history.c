/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Retains the superseded blocks of a chunk for snapshots, reads a chunk as of a snapshot, and deletes the blocks that no snapshot needs any
 * more (PROTOCOL 13). The declarations are in chunk_impl.h.
 *
 * Each snapshot begins a new *generation*, and a block's version tells in which one it was written. The newest version of each block is in
 * the live chunk, whose key has generation 0. When a write from a later snapshot generation replaces a version from generation g, that
 * version moves to a history chunk with key generation g + 1. A chunk without history has no struct chunk_history, and costs nothing extra.
 * That struct is the chunk's member `older`. If a delayed write finds that its block already has a version from a later generation, it is
 * stored in a history chunk, and the live chunk is unchanged.
 *
 * A retained block whose bytes are still in the live chunk's file is LENT. The *merge* is the background task that writes journaled data to
 * the chunk files. Before it overwrites those bytes, it copies them with an ordinary write of the same version, and waits until that is
 * durable (chunk_copy_on_write.c).
 *
 * Invariants:
 *  - the live chunk's version of a block, if it has one, is newer than any version in its history;
 *  - a chunk's index row is written in the same batch as the changed rows of its history, so a block that moves is never lost;
 *  - `lent` includes every block that is LENT, and may include others;
 *  - a block that moves to a history chunk while the merge is running may have its data only in the journal, so that pass of the merge
 *    must not release its journal record (cs->hold).
 *
 * If an index row is lost, the chunk's history is unknown, or "in doubt". This replica then does not count towards a quorum for it until it
 * has been compared with a quorum of the others. Versions that have been in the live chunk since the loss still count: each block has a
 * *bound*, the generation from which its history is complete (PROTOCOL 4.13).
 *
 * history_trim() applies truncations and deletions to the live chunk as well as to its history. This file also encodes the list of history
 * chunks in the live chunk's row of the index database, and rebuilds that list if the row is lost.
 */
#include "storage/chunks/chunk_impl.h"

#include "common/base/block_checksum.h"
#include "common/base/le.h"
#include "common/base/test_rules.h"
#include "common/wire/map_work.h"
#include "storage/chunks/chunk_doubt.h"

#define NEVER UINT32_MAX /* as the generation that replaced a version: it is still the newest */

static int version_cmp(const struct block *a, const struct block *b)
{
    if (a->vepoch != b->vepoch)
        return a->vepoch < b->vepoch ? -1 : 1;
    return a->vseq == b->vseq ? 0 : a->vseq < b->vseq ? -1 : 1;
}

/* ---- the list of history chunks ---- */

struct chunk_history *history_of(struct chunk *c)
{
    if (!c->older)
        c->older = tc_calloc(1, sizeof(*c->older));
    return c->older;
}

void history_release(struct chunk *c)
{
    if (c->older) {
        free(c->older->keys);
        free(c->older->bounds);
    }
    free(c->older);
    c->older = NULL;
}

static void link_key(struct chunk_store *cs, struct chunk *c, uint32_t key)
{
    struct chunk_history *o = history_of(c);
    uint32_t at = o->n;

    ASSERT(key && !c->key.gen);
    while (at && o->keys[at - 1] > key)
        at--;
    if (at && o->keys[at - 1] == key)
        return;
    if (o->n == o->cap) {
        o->cap = o->cap ? 2 * o->cap : 4;
        o->keys = tc_realloc(o->keys, o->cap * sizeof(*o->keys));
    }
    memmove(o->keys + at + 1, o->keys + at, (o->n - at) * sizeof(*o->keys));
    o->keys[at] = key;
    o->n++;
    cs->older_used = true;
    chunk_mark_dirty(cs, c);
}

/* Returns the history chunk with generation @key. Returns NULL if there is none, or after an index error, which stops the node. */
static struct chunk *older_get(struct chunk_store *cs, const struct chunk *c, uint32_t key, bool create)
{
    struct chunk_key k = c->key;
    struct chunk *p;
    int r;

    k.gen = key;
    r = chunk_get(cs, &k, create, &p);
    if (r < 0 && r != -TC_E_NOENT)
        cs_fail(cs, r, "index write failed");
    return r < 0 ? NULL : p;
}

bool history_is_lent(const struct chunk *c, uint32_t b)
{
    return c->older && (c->older->lent[b / 64] & UINT64_C(1) << (b % 64));
}

bool history_has_lent(const struct chunk *c)
{
    return c->older && (c->older->lent[0] | c->older->lent[1] | c->older->lent[2] | c->older->lent[3]);
}

void history_set_lent(struct chunk *c, uint32_t b, bool on)
{
    uint64_t bit = UINT64_C(1) << (b % 64), *word = &history_of(c)->lent[b / 64];

    *word = on ? *word | bit : *word & ~bit;
}

uint32_t *history_deletions(struct chunk_store *cs, const struct chunk_key *key)
{
    return &cs->history_deletions[(key->ino * 31 + key->index) % ARRAY_SIZE(cs->history_deletions)];
}

/* ---- retaining blocks ---- */

/* Whether the block needs no data from elsewhere: it has a copy of its own, is a stub, or is of a kind without data. */
static bool has_data(const struct chunk *p, uint32_t b)
{
    return !block_lacks_data(p, b) && !block_is_lent(p, b);
}

static void clear(struct chunk_store *cs, struct chunk *c, struct chunk *p, uint32_t b)
{
    if (block_is_lent(p, b)) {
        history_set_lent(c, b, false);
        holes_note(cs, c);
    }
    block_clear(cs, p, b);
    ++*history_deletions(cs, &c->key);
}

/* Stores version @v of block @b in the history chunk of its generation, unless that has a newer one. Its data may be in @buf. */
static void set(struct chunk_store *cs, struct chunk *c, uint32_t b, struct block v, struct buf *buf, const uint8_t *data,
                const struct rec_item *it)
{
    uint32_t key = epoch_gen(v.vepoch) + 1;
    struct chunk *p = older_get(cs, c, key, true);
    bool was_empty;
    int cmp;

    if (!p)
        return;
    chunk_grow(cs, p, b + 1);
    cmp = version_cmp(&v, &p->blocks[b]);
    if (cmp == 0 && ((it && rec_repairs(it, p, b)) || (v.stub && block_lacks_data(p, b))))
        cmp = 1;
    if (cmp < 0 || (cmp == 0 && (has_data(p, b) || (v.kind != RUN_ZERO && !buf && !block_would_be_lent(&v))))) {
        if (block_is_lent(p, b))
            history_set_lent(c, b, true);
        link_key(cs, c, key); /* During a replay, its row may be newer than that of @c. */
        chunk_put(cs, p);
        return;
    }
    was_empty = chunk_is_empty(p);
    if (v.stub && block_is_lent(p, b))
        holes_note(cs, c);
    if (block_is_lent(p, b) || block_would_be_lent(&v))
        history_set_lent(c, b, block_would_be_lent(&v));
    block_store(cs, p, b, v);
    if (buf)
        chunk_pend_set(cs, p, b, buf, data);
    if (v.stub)
        drop_unused_file(cs, p);
    cs->n_chunks += was_empty;
    chunk_mark_dirty(cs, p);
    link_key(cs, c, key);
    chunk_put(cs, p);
}

/* Reads a block that is in the index. An error may pass, so it stops the node, whose restart applies the record again. */
static bool packed_copy(struct chunk_store *cs, const struct chunk *c, uint32_t b, uint8_t *to)
{
    int r = chunk_packed_read(cs, &c->key, b, to);

    if (r == -TC_E_IO)
        cs_fail(cs, r, "cannot read the index");
    return r == 0 && block_sum(to) == c->blocks[b].sum;
}

/* Moves block @b of the live chunk @c to its history, before a write from a later generation replaces it. */
void history_retain(struct chunk_store *cs, struct chunk *c, uint32_t b)
{
    struct block v = c->blocks[b];
    struct buf *buf = NULL;
    const uint8_t *data = NULL;

    if (v.kind == RUN_UNKNOWN && !v.vepoch) {
        history_doubt_block(cs, c, b);
        return;
    }
    if (block_source(c, b) == SOURCE_MEMORY) {
        buf = buf_ref(c->pend[b].buf);
        data = c->pend[b].data;
        cs->hold = cs->hold || cs->merge;
    } else if (block_in_index(c, b)) { /* The live chunk's next row deletes this data from the index, so copy it. */
        buf = buf_new(BLOCK_SIZE);
        buf->len = BLOCK_SIZE;
        data = buf->data;
        if (!packed_copy(cs, c, b, buf->data))
            buf = buf_unref(buf);
    }
    set(cs, c, b, block_as_retained(c, b, buf != NULL), buf, data, NULL);
    buf_unref(buf);
    /* This version was newer than any that the history has lost, and has answered for all later snapshots until now. */
    if (c->older && c->older->doubt && epoch_gen(v.vepoch) < doubt_bound(c->older, b))
        doubt_set_bound(c->older, b, epoch_gen(v.vepoch));
}

/* Stores block @i of a write directly in the history, because the live chunk has a version from a later generation. */
void history_put(struct chunk_store *cs, struct chunk *c, const struct rec_item *it, uint32_t i, struct buf *buf,
                 const uint8_t *data)
{
    struct chunk_block v = {it->vepoch, it->vseq, it->zero ? 0 : get64(it->sums + 8 * (size_t)i), rec_kind(it), it->stub};

    set(cs, c, it->first + i, block_as_written(v, true, !it->inl && it->file == c->file), it->inl ? buf : NULL, data, it);
}

/* Whether the history has a version of block @b from generation @gen or later. */
bool history_covers(struct chunk_store *cs, const struct chunk *c, uint32_t b, uint32_t gen)
{
    bool covers = false;

    for (uint32_t i = c->older->n; i-- > 0 && c->older->keys[i] > gen && !covers;) {
        struct chunk *p = older_get(cs, c, c->older->keys[i], false);

        if (!p)
            continue;
        covers = chunk_block_get(p, b).kind != RUN_NONE;
        chunk_put(cs, p);
    }
    return covers;
}

/* Whether the history lacks this version of block @b or its data, and has no newer one from the same generation. */
bool history_wants(struct chunk_store *cs, struct chunk *c, uint32_t b, uint64_t vepoch, uint64_t vseq)
{
    struct block v = {.vepoch = vepoch, .vseq = vseq};
    struct chunk *p = older_get(cs, c, epoch_gen(vepoch) + 1, false);
    bool wants = true;

    if (!p)
        return true;
    if (b < p->n) {
        int cmp = version_cmp(&v, &p->blocks[b]);

        wants = cmp > 0 || (cmp == 0 && !has_data(p, b));
    }
    chunk_put(cs, p);
    return wants;
}

bool version_is_corrupt(struct chunk_store *cs, const struct chunk *c, uint32_t b, uint64_t vepoch, uint64_t vseq)
{
    const uint32_t key = epoch_gen(vepoch) + 1;
    struct block blk = chunk_block_get(c, b);
    struct chunk *p = blk.vepoch != vepoch && history_below(c, key + 1) == key ? older_get(cs, c, key, false) : NULL;

    if (p) {
        blk = chunk_block_get(p, b);
        chunk_put(cs, p);
    }
    return blk.kind == RUN_UNKNOWN && blk.vepoch == vepoch && blk.vseq == vseq;
}

/* Marks a lent block of the history chunk @key as corrupt, because its bytes are gone. */
void history_lost(struct chunk_store *cs, struct chunk *c, uint32_t key, uint32_t b)
{
    struct chunk *p = older_get(cs, c, key, false);

    history_set_lent(c, b, false);
    if (!p)
        return;
    if (block_is_lent(p, b)) {
        block_move(cs, p, b, PLACE_NONE);
        chunk_mark_dirty(cs, p);
    }
    chunk_put(cs, p);
}

/* ---- reading as of a snapshot ---- */

/* Whether no history chunk up to @key can change the result. A version from the live chunk is newer than all of them. */
static bool all_newer(const struct chunk_read *rd, uint32_t key)
{
    for (uint32_t i = 0; i < rd->count; i++) {
        if (rd->blocks[i].kind == RUN_NONE || (rd->from[i] && rd->blocks[i].vepoch && epoch_gen(rd->blocks[i].vepoch) < key))
            return false;
    }
    return true;
}

static void look_at(struct chunk_read *rd, const struct chunk *c)
{
    work_count(WORK_ITEMS, MIN(rd->count, c->n) / SCANNED_PER_UNIT);
    for (uint32_t i = 0; i < rd->count && rd->first + i < c->n; i++) {
        struct block blk = chunk_block_get(c, rd->first + i);
        struct chunk_block *to = &rd->blocks[i];
        struct block have = {.vepoch = to->vepoch, .vseq = to->vseq};

        if (blk.kind == RUN_NONE || epoch_gen(blk.vepoch) >= rd->below)
            continue;
        /* A corrupt block without a version could be any version. */
        if (to->kind != RUN_NONE && (!to->vepoch || version_cmp(&blk, &have) <= 0))
            continue;
        *to = (struct chunk_block){blk.vepoch, blk.vseq, blk.kind == RUN_UNKNOWN ? 0 : blk.sum, blk.kind, blk.stub};
        rd->from[i] = c->key.gen;
    }
}

uint32_t history_below(const struct chunk *c, uint32_t below)
{
    uint32_t n = c->older ? c->older->n : 0;

    while (n && c->older->keys[n - 1] >= below)
        n--;
    return n ? c->older->keys[n - 1] : 0;
}

/*
 * Fills @rd with the newest version of each block from a generation below rd->below. Versions move only between the live chunk and their
 * own history chunk, and every step looks at the live chunk, so a search in several steps misses none that exists throughout.
 */
void history_read_as_of(struct chunk_store *cs, struct chunk_read *rd, const struct chunk *c, const struct work_budget *budget)
{
    const struct chunk_history *o = c->older;
    const uint32_t highest = rd->resume_below ? rd->resume_below - 1 : rd->below;

    look_at(rd, c);
    rd->older = history_below(c, rd->below);
    rd->resume_below = 0;
    for (uint32_t k = o ? o->n : 0; k-- > 0 && (!o->doubt || o->bounds);) {
        struct chunk *p;

        if (o->keys[k] > highest)
            continue;
        if (all_newer(rd, o->keys[k]) || (rd->shallow && !o->doubt && o->keys[k] < rd->below))
            break;
        p = older_get(cs, c, o->keys[k], false);
        if (p) {
            look_at(rd, p);
            chunk_put(cs, p);
        }
        if (k && budget && !work_left(budget)) {
            rd->resume_below = o->keys[k];
            return;
        }
    }
    if (!o || !o->doubt) /* Loading a history chunk may just have found its row corrupt. */
        return;
    /* A node that copies this chunk must get every generation that counts, and then go on until it learns of the doubt. */
    rd->older = o->bounds ? MAX(rd->older, (uint32_t)(rd->below > 1)) : 0;
    for (uint32_t i = 0; i < rd->count; i++) {
        if (epoch_gen(rd->blocks[i].vepoch) < doubt_bound(o, rd->first + i))
            rd->blocks[i] = (struct chunk_block){0};
    }
    look_at(rd, c); /* What the live chunk has is still newer than anything in the history. */
    for (uint32_t i = 0; i < rd->count; i++) {
        if (rd->blocks[i].kind == RUN_NONE && doubt_bound(o, rd->first + i) > 0)
            rd->blocks[i].kind = RUN_UNKNOWN;
    }
}


/* ---- trimming ---- */

/* The oldest snapshot that was taken after generation @gen, or NEVER. */
static uint32_t kept_after(const struct chunk_trim_op *op, uint32_t gen)
{
    uint32_t low = 0, high = op->n_kept;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (op->kept[middle] > gen)
            high = middle;
        else
            low = middle + 1;
    }
    return low < op->n_kept && TC_RULE(KEPT_SEEN) ? op->kept[low] : NEVER;
}

/* Whether a snapshot needs the version that was written in generation @gen and replaced in generation @next. */
static bool seen(const struct chunk_trim_op *op, uint32_t gen, uint32_t next)
{
    uint32_t snapshot = kept_after(op, gen);

    return snapshot != NEVER && snapshot <= next;
}

/*
 * Whether the trim deletes a version that was replaced in generation @next, or NEVER. A block whose version is lost could be any version.
 */
static bool goes(const struct chunk_trim_op *op, const struct block *blk, uint64_t start, uint32_t gen, uint32_t next)
{
    bool cut = start >= op->size && blk->vepoch < op->epoch;

    if (blk->kind == RUN_UNKNOWN && !blk->vepoch)
        return start >= op->size && op->epoch == UINT64_MAX && !op->n_kept;
    if (cut) /* Snapshots that were taken after the truncate have its horizon entry, which masks the block. */
        return !seen(op, gen, MIN(next, epoch_gen(op->epoch)));
    return next != NEVER && (next <= op->made || !TC_RULE(LATE_TRIM)) && !seen(op, gen, next);
}

/*
 * Chooses the history chunks that a trim has to load, in a new array of flags. The snapshots divide the generations into intervals, and a
 * version is seen unless it was replaced or truncated within its own interval. If that has no other history chunk, no later version in the
 * live chunk and no truncation, the history chunk therefore keeps all its blocks, and has no bearing on the others.
 */
static bool *trim_targets(const struct chunk *c, const struct chunk_trim_op *op)
{
    const struct chunk_history *o = c->older;
    bool *targets = tc_calloc(o->n + 1, sizeof(*targets)), all = o->doubt;
    bool cuts = op->epoch && ((uint64_t)c->key.index + 1) * CHUNK_SIZE > op->size;

    work_count(WORK_ITEMS, o->n / SCANNED_PER_UNIT);
    for (uint32_t b = 0, previous = NEVER; b < c->n; b++) {
        uint32_t gen = epoch_gen(c->blocks[b].vepoch), below = o->n;

        all = all || (c->blocks[b].kind != RUN_NONE && !c->blocks[b].vepoch);
        if (c->blocks[b].kind == RUN_NONE || gen == previous)
            continue;
        previous = gen;
        while (below && o->keys[below - 1] > gen)
            below--;
        if (below && !seen(op, o->keys[below - 1] - 1, gen))
            targets[below - 1] = true;
    }
    for (uint32_t i = 0; i < o->n; i++) {
        uint32_t gen = o->keys[i] - 1, snapshot = kept_after(op, gen);

        if (i + 1 < o->n && o->keys[i + 1] <= snapshot)
            targets[i] = targets[i + 1] = true;
        else if (all || snapshot == NEVER || (cuts && epoch_gen(op->epoch) >= gen && epoch_gen(op->epoch) < snapshot))
            targets[i] = true;
    }
    return targets;
}

uint32_t history_trim_rows(const struct chunk *c, const struct chunk_trim_op *op)
{
    bool *targets = c->older ? trim_targets(c, op) : NULL;
    uint32_t rows = 0;

    for (uint32_t i = 0; targets && i < c->older->n; i++)
        rows += targets[i];
    free(targets);
    return rows;
}

static void sweep_later(struct chunk_history *o, uint32_t key)
{
    o->swept_first = o->swept_first ? MIN(o->swept_first, key) : key;
    o->swept_last = MAX(o->swept_last, key);
}

/* Trims the history chunk @key, and updates @next for the older ones. Returns whether the live chunk's row has to be written. */
static bool trim_older(struct chunk_store *cs, struct chunk *c, const struct chunk_trim_op *op, uint32_t key, uint32_t *next)
{
    uint64_t start = (uint64_t)c->key.index * CHUNK_SIZE;
    struct chunk *p = older_get(cs, c, key, false);
    bool was_empty = !p || chunk_is_empty(p), changed = was_empty;

    for (uint32_t b = 0; p && b < p->n; b++) {
        if (p->blocks[b].kind == RUN_NONE || (block_may_be_uncovered(c, b) && version_cmp(&c->blocks[b], &p->blocks[b]) == 0))
            continue;
        if (goes(op, &p->blocks[b], start + (uint64_t)b * BLOCK_SIZE, key - 1, next[b])) {
            clear(cs, c, p, b);
            changed = true;
        } else {
            next[b] = key - 1;
        }
    }
    if (!p || chunk_is_empty(p))
        sweep_later(c->older, key);
    if (p) {
        chunk_trimmed(cs, p, was_empty, changed);
        chunk_put(cs, p);
    }
    return changed;
}

/* Applies a truncation or deletion to a chunk and its history, except for the versions that a snapshot still needs. */
void history_trim(struct chunk_store *cs, struct chunk *c, const struct chunk_trim_op *op)
{
    uint64_t start = (uint64_t)c->key.index * CHUNK_SIZE;
    uint32_t n = c->older ? c->older->n : 0, next[BLOCKS_PER_CHUNK];
    bool was_empty = chunk_is_empty(c), any = false, changed = false;
    bool *targets = n ? trim_targets(c, op) : NULL;

    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
        struct block blk = chunk_block_get(c, b);

        next[b] = NEVER;
        if (blk.kind == RUN_NONE)
            continue;
        if (!blk.vepoch && c->older && c->older->doubt) /* What snapshots see of such a block is not spared below. */
            history_doubt_block(cs, c, b);
        if (goes(op, &blk, start + (uint64_t)b * BLOCK_SIZE, epoch_gen(blk.vepoch), NEVER)) {
            block_clear(cs, c, b);
            changed = true;
        } else {
            next[b] = epoch_gen(blk.vepoch);
            any = true;
        }
    }
    while (n-- > 0) {
        if (targets[n] && trim_older(cs, c, op, c->older->keys[n], next))
            changed = true;
    }
    free(targets);
    if (!any && start >= op->size && c->pair.vepoch < op->epoch)
        c->pair = (struct chunk_pair){0};
    chunk_trimmed(cs, c, was_empty, changed);
}

void history_drop(struct chunk_store *cs, struct chunk *c, struct slice purge)
{
    struct chunk_history *o = c->older;
    bool lent[BLOCKS_PER_CHUNK] = {0};

    for (uint32_t i = 0; i < o->n; i++) {
        struct chunk *p = older_get(cs, c, o->keys[i], false);
        bool was_empty = !p || chunk_is_empty(p);

        sweep_later(o, o->keys[i]);
        if (!p)
            continue;
        for (uint32_t b = 0; b < p->n; b++) {
            if (!rec_purge_keeps(purge, p, b))
                clear(cs, c, p, b);
            lent[b] = lent[b] || block_is_lent(p, b);
        }
        chunk_changed(cs, p, was_empty);
        chunk_put(cs, p);
    }
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++)
        history_set_lent(c, b, lent[b]);
    doubt_end(o);
    ++*history_deletions(cs, &c->key);
}

/* ---- history that is in doubt ---- */

/* Puts a chunk's history in doubt, because the row of its history chunk @key is corrupt. */
void history_lose(struct chunk_store *cs, const struct chunk_key *key)
{
    struct chunk_key k = *key;
    struct chunk *c;

    k.gen = 0;
    if (chunk_get(cs, &k, true, &c) < 0)
        return;
    link_key(cs, c, key->gen);
    history_doubt(cs, c);
    chunk_put(cs, c);
}

/* Counts the corrupt blocks in the history, plus one if it is in doubt. */
uint32_t history_unknown(struct chunk_store *cs, struct chunk *c)
{
    uint32_t unknown = 0;

    for (uint32_t i = 0; i < c->older->n; i++) {
        struct chunk *p = older_get(cs, c, c->older->keys[i], false);

        for (uint32_t b = 0; p && b < p->n; b++)
            unknown += p->blocks[b].kind == RUN_UNKNOWN;
        if (p)
            chunk_put(cs, p);
    }
    return unknown + c->older->doubt;
}

bool history_remove(struct chunk_store *cs, struct chunk *c, uint32_t b, uint64_t vepoch, uint64_t vseq)
{
    struct chunk *p = older_get(cs, c, epoch_gen(vepoch) + 1, false);
    bool found = p && chunk_block_get(p, b).vepoch == vepoch && chunk_block_get(p, b).vseq == vseq;

    if (found) {
        clear(cs, c, p, b);
        chunk_changed(cs, p, false);
    }
    if (p)
        chunk_put(cs, p);
    return found;
}

void chunk_store_compared(struct chunk_store *cs, const struct chunk_key *key)
{
    struct chunk *c;

    if (!cs->older_used || chunk_get(cs, key, false, &c) < 0)
        return;
    if (c->older && c->older->doubt) {
        doubt_end(c->older);
        ++*history_deletions(cs, key);
        chunk_mark_dirty(cs, c);
        chunk_store_checkpoint(cs); /* It is not journaled, because a replay could end the doubt about a later loss. */
    }
    chunk_put(cs, c);
}

/* ---- rows ---------------------------------------------------------------------------------------------------------------- */

uint32_t *history_loaded(struct chunk_store *cs, const struct chunk_key *key)
{
    return &cs->history_loaded[(key->ino * 31 + key->index) % ARRAY_SIZE(cs->history_loaded)];
}

/* Rebuilds the list of history chunks from the index and from memory, after the row of @c was lost. */
void history_find(struct chunk_store *cs, struct chunk *c)
{
    struct chunk_key from = c->key, to = c->key;
    uint8_t first[CHUNK_KEY_BYTES], end[CHUNK_KEY_BYTES];
    struct kv_iter *it;

    if (!cs->older_used)
        return;
    from.gen = 1;
    to.gen = UINT32_MAX;
    chunk_key_put(first, 'c', &from);
    chunk_key_put(end, 'c', &to);
    it = kv_iter_new(cs->kv, NULL, slice_of(first, sizeof first), slice_of(end, sizeof end));
    for (; kv_iter_valid(it); kv_iter_next(it)) {
        if (kv_iter_key(it).len != CHUNK_KEY_BYTES)
            continue;
        chunk_key_get(kv_iter_key(it).data, &from);
        link_key(cs, c, from.gen);
    }
    kv_iter_free(it);
    for (const struct chunk *p = *history_loaded(cs, &c->key) ? cs->chunks : NULL; p; p = p->hh.next) {
        if (p->key.gen && p->key.pg == c->key.pg && p->key.ino == c->key.ino && p->key.index == c->key.index)
            link_key(cs, c, p->key.gen);
    }
    memset(history_of(c)->lent, 0xff, sizeof c->older->lent);
    history_doubt(cs, c);
}

/* Adds the changed rows of the history to the index batch, and removes empty history chunks from the list. */
void history_rows_put(struct chunk_store *cs, struct chunk *c)
{
    struct chunk_history *o = c->older;
    uint32_t n = 0;

    for (uint32_t i = 0; i < o->n; i++) {
        struct chunk_key k = c->key;
        struct chunk *p;

        k.gen = o->keys[i];
        HASH_FIND(hh, cs->chunks, &k, sizeof k, p);
        if (!p && k.gen >= o->swept_first && k.gen <= o->swept_last) {
            int r = chunk_get(cs, &k, false, &p);

            if (r == -TC_E_NOENT)
                continue;
            if (r == 0)
                chunk_put(cs, p);
        } else if (p && (p->dirty || p->refs)) { /* If it is referenced, a merge round may have it on its list. */
            chunk_row_put(cs, p, true);
            if (chunk_is_empty(p))
                continue;
        }
        o->keys[n++] = o->keys[i];
    }
    work_count(WORK_ITEMS, o->n / SCANNED_PER_UNIT);
    o->n = n;
    o->swept_first = o->swept_last = 0;
    if (!n && !o->doubt)
        history_release(c);
}

size_t history_row_bytes(const struct chunk *c)
{
    return c->older ? 32 + 4 * (size_t)c->older->n : 0;
}

void history_row_encode(const struct chunk *c, uint8_t *p)
{
    for (uint32_t i = 0; i < 4; i++)
        put64(p + 8 * (size_t)i, c->older->lent[i]);
    for (uint32_t i = 0; i < c->older->n; i++)
        put32(p + 32 + 4 * (size_t)i, c->older->keys[i]);
}

void history_row_decode(struct chunk *c, const uint8_t *p, uint32_t n, bool doubt)
{
    struct chunk_history *o = history_of(c);

    o->doubt = doubt;
    for (uint32_t i = 0; i < 4; i++)
        o->lent[i] = get64(p + 8 * (size_t)i);
    o->n = o->cap = n;
    o->keys = tc_malloc(n * sizeof(*o->keys) + 1);
    for (uint32_t i = 0; i < n; i++)
        o->keys[i] = get32(p + 32 + 4 * (size_t)i);
}
