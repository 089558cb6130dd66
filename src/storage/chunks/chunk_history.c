/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What older generations left of a chunk, for snapshots (PROTOCOL 13).
 *
 * The newest version of each block lies where it always did, under key generation 0. When a version of a higher generation
 * takes its place, the older one goes to the chunk with key generation g + 1, which has what generation g left. A chunk
 * without such has no struct chunk_history, and costs nothing.
 *
 * An older block whose bytes are still in the file of the newest is LENT. Before something newer is written over them, the
 * merge copies them by an ordinary write of the same version, and goes on when that is durable (chunk_copy_on_write.c).
 *
 * Invariants:
 *  - of each block, what is under key generation 0 is newer than what is under others, or nothing;
 *  - the row of a chunk is put together with the rows of its older ones that changed: what it let go is never lost between;
 *  - `lent` has every block that is LENT, and may have others;
 *  - data that moves while a merge round runs may be in the journal alone: the round does not pass its record (cs->hold).
 *
 * If an index entry was lost, nobody knows what these states had: they are in doubt, and no vote, until a quorum of others
 * was compared with them.
 */
#include "storage/chunks/chunk_impl.h"

#include "common/base/le.h"
#include "common/base/test_rules.h"

#define NEVER UINT32_MAX /* nothing has replaced it */

static int version_cmp(const struct block *a, const struct block *b)
{
    if (a->vepoch != b->vepoch)
        return a->vepoch < b->vepoch ? -1 : 1;
    return a->vseq == b->vseq ? 0 : a->vseq < b->vseq ? -1 : 1;
}

/* ---- which there are ---------------------------------------------------------------------------------------- */

static struct chunk_history *older_of(struct chunk *c)
{
    if (!c->older)
        c->older = tc_calloc(1, sizeof(*c->older));
    return c->older;
}

void history_release(struct chunk *c)
{
    if (c->older)
        free(c->older->keys);
    free(c->older);
    c->older = NULL;
}

static void link_key(struct chunk_store *cs, struct chunk *c, uint32_t key)
{
    struct chunk_history *o = older_of(c);
    uint32_t at = o->n;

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

/* NULL: there is none, or the index failed, and the store with it. */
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
    uint64_t bit = UINT64_C(1) << (b % 64), *word = &older_of(c)->lent[b / 64];

    *word = on ? *word | bit : *word & ~bit;
}

/* ---- blocks come ---------------------------------------------------------------------------------------------- */

/* The block has its bytes, or has none. */
static bool has_data(const struct chunk *p, uint32_t b)
{
    const struct block *blk = &p->blocks[b];

    if (blk->kind == RUN_UNKNOWN || blk->place == PLACE_LENT)
        return false;
    return blk->kind != RUN_DATA || blk->place != PLACE_JOURNAL || (p->pend && p->pend[b].buf);
}

static void clear(struct chunk_store *cs, struct chunk *c, struct chunk *p, uint32_t b)
{
    if (p->blocks[b].place == PLACE_LENT)
        history_set_lent(c, b, false);
    cs->n_blocks -= p->blocks[b].kind == RUN_DATA;
    cs->n_older -= p->blocks[b].kind == RUN_DATA;
    chunk_pend_drop(cs, p, b);
    p->blocks[b] = (struct block){0};
}

/* Block @b as @v joins what its generation left, if that has nothing newer. @buf: its data; else in the file, if FILE. */
static void set(struct chunk_store *cs, struct chunk *c, uint32_t b, struct block v, struct buf *buf, const uint8_t *data)
{
    uint32_t key = epoch_gen(v.vepoch) + 1;
    struct chunk *p = older_get(cs, c, key, true);
    bool was_empty;
    int cmp;

    if (!p)
        return;
    chunk_grow(cs, p, b + 1);
    cmp = version_cmp(&v, &p->blocks[b]);
    if (cmp < 0 || (cmp == 0 && (has_data(p, b) || (v.kind == RUN_DATA && !buf && v.place != PLACE_FILE)))) {
        if (p->blocks[b].place == PLACE_LENT)
            history_set_lent(c, b, true);
        link_key(cs, c, key); /* in a replay its row may be newer than that of @c */
        chunk_put(cs, p);
        return;
    }
    was_empty = chunk_is_empty(p);
    clear(cs, c, p, b);
    p->blocks[b] = v;
    if (v.kind == RUN_DATA) {
        cs->n_blocks++;
        cs->n_older++;
        p->blocks[b].place = buf || v.place != PLACE_FILE ? PLACE_JOURNAL : PLACE_LENT;
    }
    if (buf)
        chunk_pend_set(cs, p, b, buf, data);
    else if (p->blocks[b].place == PLACE_LENT)
        history_set_lent(c, b, true);
    cs->n_chunks += was_empty;
    chunk_mark_dirty(cs, p);
    link_key(cs, c, key);
    chunk_put(cs, p);
}

void history_retain(struct chunk_store *cs, struct chunk *c, uint32_t b)
{
    struct block v = c->blocks[b];
    struct buf *buf = NULL;
    const uint8_t *data = NULL;

    if (v.kind == RUN_UNKNOWN && !v.vepoch) {
        history_doubt(cs, c);
        return;
    }
    if (c->pend && c->pend[b].buf) {
        buf = buf_ref(c->pend[b].buf);
        data = c->pend[b].data;
        cs->hold = cs->hold || cs->merge;
    } else if (v.kind == RUN_DATA && v.place == PLACE_KV) { /* its row goes with the next row of the chunk, and this one's comes */
        buf = buf_new(BLOCK_SIZE);
        buf->len = BLOCK_SIZE;
        data = buf->data;
        if (chunk_packed_read(cs, &c->key, b, buf->data) < 0)
            buf = buf_unref(buf);
    }
    if (v.kind == RUN_DATA && v.place == PLACE_FILE && !c->file)
        v.place = PLACE_JOURNAL; /* lost: found when it is read */
    set(cs, c, b, v, buf, data);
    buf_unref(buf);
}

void history_put(struct chunk_store *cs, struct chunk *c, const struct rec_item *it, uint32_t i, struct buf *buf,
               const uint8_t *data)
{
    struct block v = {it->vepoch, it->vseq, it->zero ? 0 : get64(it->sums + 8 * (size_t)i), it->zero ? RUN_ZERO : RUN_DATA, PLACE_NONE};

    if (!it->zero)
        v.place = !it->inl && it->file == c->file ? PLACE_FILE : PLACE_JOURNAL;
    set(cs, c, it->first + i, v, it->inl ? buf : NULL, data);
}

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

void history_lost(struct chunk_store *cs, struct chunk *c, uint32_t key, uint32_t b)
{
    struct chunk *p = older_get(cs, c, key, false);

    history_set_lent(c, b, false);
    if (!p)
        return;
    if (b < p->n && p->blocks[b].place == PLACE_LENT) {
        cs->n_blocks--;
        cs->n_older--;
        p->blocks[b].kind = RUN_UNKNOWN;
        p->blocks[b].place = PLACE_NONE;
        chunk_mark_dirty(cs, p);
    }
    chunk_put(cs, p);
}

/* ---- looked at -------------------------------------------------------------------------------------------------- */

static bool all_newer(const struct chunk_read *rd, uint32_t key)
{
    for (uint32_t i = 0; i < rd->count; i++) {
        if (rd->blocks[i].kind == RUN_NONE || (rd->blocks[i].vepoch && epoch_gen(rd->blocks[i].vepoch) < key))
            return false;
    }
    return true;
}

static void look_at(struct chunk_read *rd, const struct chunk *c)
{
    for (uint32_t i = 0; i < rd->count; i++) {
        struct block blk = chunk_block_get(c, rd->first + i);
        struct chunk_block *to = &rd->blocks[i];
        struct block have = {.vepoch = to->vepoch, .vseq = to->vseq};

        if (blk.kind == RUN_NONE || epoch_gen(blk.vepoch) >= rd->below)
            continue;
        if (to->kind != RUN_NONE && (!to->vepoch || version_cmp(&blk, &have) <= 0)) /* without a version: it could be any */
            continue;
        *to = (struct chunk_block){blk.vepoch, blk.vseq, blk.kind == RUN_UNKNOWN ? 0 : blk.sum, blk.kind};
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

void history_read_as_of(struct chunk_store *cs, struct chunk_read *rd, const struct chunk *c)
{
    const struct chunk_history *o = c->older;

    if (o && o->doubt) {
        for (uint32_t i = 0; i < rd->count; i++)
            rd->blocks[i] = (struct chunk_block){.kind = RUN_UNKNOWN};
        return;
    }
    look_at(rd, c);
    rd->older = history_below(c, rd->below);
    for (uint32_t k = o ? o->n : 0; k-- > 0;) {
        struct chunk *p;

        if (o->keys[k] > rd->below)
            continue;
        if (all_newer(rd, o->keys[k]))
            break;
        p = older_get(cs, c, o->keys[k], false);
        if (!p)
            continue;
        look_at(rd, p);
        chunk_put(cs, p);
    }
}


/* ---- taken away --------------------------------------------------------------------------------------------------- */

/* Does a snapshot see what generation @gen left, where @next replaced it? */
static bool seen(const struct chunk_trim_op *op, uint32_t gen, uint32_t next)
{
    for (uint32_t i = 0; i < op->n_kept && TC_RULE(KEPT_SEEN); i++) {
        if (op->kept[i] > gen && op->kept[i] <= next)
            return true;
    }
    return false;
}

/* Is the newest version here, or one that @next replaced, to go? A version that was lost may have been any. */
static bool goes(const struct chunk_trim_op *op, const struct block *blk, uint64_t start, uint32_t gen, uint32_t next)
{
    bool cut = start >= op->size && blk->vepoch < op->epoch;

    if (blk->kind == RUN_UNKNOWN && !blk->vepoch)
        return start >= op->size && op->epoch == UINT64_MAX && !op->n_kept;
    if (cut) /* Snapshots that were taken after the truncate have its horizon entry, which masks the block. */
        return !seen(op, gen, MIN(next, epoch_gen(op->epoch)));
    return next != NEVER && (next <= op->made || !TC_RULE(LATE_TRIM)) && !seen(op, gen, next);
}

void history_trim(struct chunk_store *cs, struct chunk *c, const struct chunk_trim_op *op)
{
    uint64_t start = (uint64_t)c->key.index * CHUNK_SIZE;
    uint32_t n = c->older ? c->older->n : 0, next[BLOCKS_PER_CHUNK];
    bool was_empty = chunk_is_empty(c), any = false;

    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
        struct block blk = chunk_block_get(c, b);

        next[b] = NEVER;
        if (blk.kind == RUN_NONE)
            continue;
        if (goes(op, &blk, start + (uint64_t)b * BLOCK_SIZE, epoch_gen(blk.vepoch), NEVER)) {
            cs->n_blocks -= blk.kind == RUN_DATA;
            chunk_pend_drop(cs, c, b);
            c->blocks[b] = (struct block){0};
        } else {
            next[b] = epoch_gen(blk.vepoch);
            any = true;
        }
    }
    while (n-- > 0) {
        uint32_t gen = c->older->keys[n] - 1;
        struct chunk *p = older_get(cs, c, gen + 1, false);
        bool p_was_empty = !p || chunk_is_empty(p);

        for (uint32_t b = 0; p && b < p->n; b++) {
            if (p->blocks[b].kind == RUN_NONE)
                continue;
            if (goes(op, &p->blocks[b], start + (uint64_t)b * BLOCK_SIZE, gen, next[b]))
                clear(cs, c, p, b);
            else
                next[b] = gen;
        }
        if (!p)
            continue;
        chunk_changed(cs, p, p_was_empty);
        chunk_put(cs, p);
    }
    if (!any && start >= op->size && c->pair.vepoch < op->epoch)
        c->pair = (struct chunk_pair){0};
    if (c->older)
        c->older->swept = true;
    chunk_changed(cs, c, was_empty);
}

void history_drop(struct chunk_store *cs, struct chunk *c)
{
    struct chunk_history *o = c->older;

    for (uint32_t i = 0; i < o->n; i++) {
        struct chunk *p = older_get(cs, c, o->keys[i], false);
        bool was_empty = !p || chunk_is_empty(p);

        if (!p)
            continue;
        for (uint32_t b = 0; b < p->n; b++)
            clear(cs, c, p, b);
        chunk_changed(cs, p, was_empty);
        chunk_put(cs, p);
    }
    memset(o->lent, 0, sizeof o->lent);
    o->swept = true;
    o->doubt = false;
}

/* ---- doubt ------------------------------------------------------------------------------------------------------------ */

void history_doubt(struct chunk_store *cs, struct chunk *c)
{
    if (older_of(c)->doubt)
        return;
    c->older->doubt = true;
    cs->older_used = true;
    chunk_mark_dirty(cs, c);
    cs_damaged(cs, &c->key);
}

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

uint32_t history_unknown(struct chunk_store *cs, struct chunk *c, bool forget)
{
    uint32_t unknown = 0;

    for (uint32_t i = 0; i < c->older->n; i++) {
        struct chunk *p = older_get(cs, c, c->older->keys[i], false);
        bool was_empty = !p || chunk_is_empty(p);

        for (uint32_t b = 0; p && b < p->n; b++) {
            if (p->blocks[b].kind != RUN_UNKNOWN)
                continue;
            unknown++;
            if (forget)
                p->blocks[b] = (struct block){0};
        }
        if (p && forget)
            chunk_changed(cs, p, was_empty);
        if (p)
            chunk_put(cs, p);
    }
    if (forget && unknown)
        history_doubt(cs, c);
    return unknown + c->older->doubt;
}

void chunk_store_compared(struct chunk_store *cs, const struct chunk_key *key)
{
    struct chunk *c;

    if (!cs->older_used || chunk_get(cs, key, false, &c) < 0)
        return;
    if (c->older && c->older->doubt) {
        c->older->doubt = false;
        chunk_mark_dirty(cs, c);
    }
    chunk_put(cs, c);
}

/* ---- rows ---------------------------------------------------------------------------------------------------------------- */

/* The row of @c is lost: what older ones have rows, or are in memory, is found again. */
void history_find(struct chunk_store *cs, struct chunk *c)
{
    struct chunk_key from = c->key, to = c->key;
    uint8_t first[CHUNK_KEY_BYTES], end[CHUNK_KEY_BYTES];
    struct kv_iter *it;
    struct chunk *p, *tmp;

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
    HASH_ITER(hh, cs->chunks, p, tmp)
    {
        if (p->key.gen && p->key.pg == c->key.pg && p->key.ino == c->key.ino && p->key.index == c->key.index)
            link_key(cs, c, p->key.gen);
    }
    memset(older_of(c)->lent, 0xff, sizeof c->older->lent);
    history_doubt(cs, c);
}

void history_rows_put(struct chunk_store *cs, struct chunk *c)
{
    struct chunk_history *o = c->older;
    uint32_t n = 0;

    for (uint32_t i = 0; i < o->n; i++) {
        struct chunk_key k = c->key;
        struct chunk *p;

        k.gen = o->keys[i];
        HASH_FIND(hh, cs->chunks, &k, sizeof k, p);
        if (!p && o->swept) {
            int r = chunk_get(cs, &k, false, &p);

            if (r == -TC_E_NOENT)
                continue;
            if (r == 0)
                chunk_put(cs, p);
        } else if (p && (p->dirty || p->refs)) { /* referenced: a round may have it on its list */
            chunk_row_put(cs, p, true);
            if (chunk_is_empty(p))
                continue;
        }
        o->keys[n++] = o->keys[i];
    }
    o->n = n;
    o->swept = false;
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
    struct chunk_history *o = older_of(c);

    o->doubt = doubt;
    for (uint32_t i = 0; i < 4; i++)
        o->lent[i] = get64(p + 8 * (size_t)i);
    o->n = o->cap = n;
    o->keys = tc_malloc(n * sizeof(*o->keys) + 1);
    for (uint32_t i = 0; i < n; i++)
        o->keys[i] = get32(p + 32 + 4 * (size_t)i);
}
