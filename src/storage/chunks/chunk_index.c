/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The index of chunks: the bounded cache of rows in memory, and what is asked of many rows at once. A row that does not
 * check makes every block of its chunk UNKNOWN: not a vote, not zeros (PROTOCOL 4.9). So does a row that is missing
 * in a gap (PROTOCOL 4.15).
 */
#include "storage/chunks/chunk_impl.h"

#include <xxhash.h>

#include "common/base/le.h"
#include "common/base/log.h"
#include "storage/chunks/chunk_digests.h"
#include "storage/chunks/chunk_doubt.h"
#include "storage/chunks/chunk_salvage.h"

#define CHUNK_OVERHEAD (sizeof(struct chunk) + 64)
#define EVICT_LOOKS 64 /* for each chunk that is loaded: a large one displaces dozens of small ones */

/* ---- blocks in memory ------------------------------------------------------------------------------ */

uint64_t chunk_memory(const struct chunk *c)
{
    return CHUNK_OVERHEAD + c->cap * sizeof(struct block) + (c->pend ? c->cap * sizeof(struct pending) : 0);
}

static void account(struct chunk_store *cs, const struct chunk *c, int sign)
{
    uint64_t n = chunk_memory(c);

    ASSERT(sign > 0 || cs->cache_bytes >= n);
    cs->cache_bytes += sign > 0 ? n : 0 - n;
}

void chunk_grow(struct chunk_store *cs, struct chunk *c, uint32_t n)
{
    uint32_t cap = c->cap ? c->cap : 1;

    ASSERT(n <= BLOCKS_PER_CHUNK);
    if (n <= c->n)
        return;
    if (n > c->cap) {
        while (cap < n)
            cap *= 2;
        account(cs, c, -1);
        c->blocks = tc_realloc(c->blocks, cap * sizeof(*c->blocks));
        if (c->pend) {
            c->pend = tc_realloc(c->pend, cap * sizeof(*c->pend));
            memset(c->pend + c->cap, 0, (cap - c->cap) * sizeof(*c->pend));
        }
        c->cap = cap;
        account(cs, c, 1);
    }
    memset(c->blocks + c->n, 0, (n - c->n) * sizeof(*c->blocks));
    c->n = n;
}

struct block *chunk_block_at(struct chunk_store *cs, struct chunk *c, uint32_t b)
{
    chunk_grow(cs, c, b + 1);
    return &c->blocks[b];
}

struct block chunk_block_get(const struct chunk *c, uint32_t b)
{
    return b < c->n ? c->blocks[b] : (struct block){0};
}

bool chunk_is_empty(const struct chunk *c)
{
    if (c->pair.vepoch)
        return false;
    for (uint32_t b = 0; b < c->n; b++) {
        if (c->blocks[b].kind != RUN_NONE)
            return false;
    }
    return true;
}

void chunk_pend_drop(struct chunk_store *cs, struct chunk *c, uint32_t b)
{
    if (!c->pend || b >= c->n || !c->pend[b].buf)
        return;
    c->pend[b].buf = buf_unref(c->pend[b].buf);
    c->pend[b].data = NULL;
    ASSERT(c->n_pend > 0 && cs->pending_bytes >= BLOCK_SIZE);
    cs->pending_bytes -= BLOCK_SIZE;
    if (--c->n_pend == 0) {
        account(cs, c, -1);
        free(c->pend);
        c->pend = NULL;
        account(cs, c, 1);
    }
}

void chunk_pend_set(struct chunk_store *cs, struct chunk *c, uint32_t b, struct buf *buf, const uint8_t *data)
{
    chunk_pend_drop(cs, c, b);
    chunk_grow(cs, c, b + 1);
    if (!c->pend) {
        account(cs, c, -1);
        c->pend = tc_calloc(c->cap, sizeof(*c->pend));
        account(cs, c, 1);
    }
    ASSERT(buf && c->blocks[b].kind == RUN_DATA);
    c->pend[b].buf = buf_ref(buf);
    c->pend[b].data = data;
    c->n_pend++;
    if (b >= PACKED_BLOCKS && !c->file_durable) /* Replayed blocks and those of older generations have not passed cs_no_space(). */
        cs_charge_inode(cs, c, true);
    cs->pending_bytes += BLOCK_SIZE;
}

/* ---- the cache ------------------------------------------------------------------------------------------------ */

static void chunk_free(struct chunk_store *cs, struct chunk *c)
{
    for (uint32_t b = 0; c->pend && b < c->n; b++)
        chunk_pend_drop(cs, c, b);
    chunk_file_forget(cs, c);
    cs_charge_inode(cs, c, false);
    account(cs, c, -1);
    history_release(c);
    file_table_set(cs, c, ENTRY_NONE);
    HASH_DEL(cs->chunks, c);
    if (c->key.gen)
        --*history_loaded(cs, &c->key);
    DL_DELETE(cs->lru, c);
    free(c->blocks);
    free(c);
}

void chunk_free_all(struct chunk_store *cs)
{
    while (cs->lru)
        chunk_free(cs, cs->lru);
    free(cs->dirty);
    free(cs->unmerged);
}

static void touch(struct chunk_store *cs, struct chunk *c)
{
    if (!c->next)
        return; /* the newest already */
    DL_DELETE(cs->lru, c);
    DL_APPEND(cs->lru, c);
}

/* A chunk that is in use moves to the end of the list, so that it does not shield the others from eviction. */
void chunk_evict(struct chunk_store *cs, uint32_t looks_max)
{
    for (uint32_t looks = 0; cs->lru && cs_cache_excess(cs) && looks < looks_max; looks++) {
        struct chunk *c = cs->lru;

        work_count(WORK_ITEMS, 1);
        if (c->refs || c->dirty || c->n_pend || c->direct_n)
            touch(cs, c);
        else
            chunk_free(cs, c);
    }
}

static void make_unknown(struct chunk_store *cs, struct chunk *c)
{
    ASSERT(!c->key.gen && !c->pend); /* A history chunk is put in doubt instead, and no pending data may be forgotten. */
    chunk_grow(cs, c, BLOCKS_PER_CHUNK);
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++)
        c->blocks[b] = (struct block){.kind = RUN_UNKNOWN};
}

/* The kv says of itself that it is damaged: the store is reopened to salvage it. On a full disk only that request fails. */
int cs_kv_trouble(struct chunk_store *cs, int r)
{
    cs->index_corrupt = cs->index_corrupt || r == -TC_E_DAMAGED;
    if (r == -TC_E_DAMAGED && !cs->kv_read_only)
        cs_fail(cs, r, "the index is corrupt");
    cs->index_error = cs->index_error || r == -TC_E_IO;
    cs->disk_error = cs->disk_error || r == -TC_E_IO;
    return r;
}

static void correct_misread(struct chunk_store *cs, struct chunk *c)
{
    for (uint32_t b = 0; b < c->n; b++) {
        if (!block_is_misread(c, &c->blocks[b]))
            continue;
        block_store(cs, c, b, (struct block){.kind = RUN_UNKNOWN});
        cs->corrupt++;
        chunk_mark_dirty(cs, c);
        cs_damaged(cs, &c->key);
    }
}

static int load(struct chunk_store *cs, struct chunk *c)
{
    uint8_t key[CHUNK_KEY_BYTES];
    struct kv_value v = {0};
    bool whole;
    int r;

    ASSERT(!c->n && !c->refs && !c->dirty && !c->older);
    chunk_key_put(key, 'c', &c->key);
    r = kv_get(cs->kv, slice_of(key, sizeof key), &v);
    if (r == -TC_E_NOENT && !c->key.gen && gaps_hide(cs, &c->key, &c->key)) { /* It is loaded like a placeholder, and counted like one. */
        cs->n_chunks++;
        cs->n_chunks_kv++;
    } else if (r < 0) {
        return cs_kv_trouble(cs, r);
    } else {
        file_table_set(cs, c, ENTRY_STORED);
    }
    whole = chunk_row_decode(cs, c, v.data, v.len);
    if (whole)
        r = history_bounds_check(cs, c);
    if (whole && r < 0) {
        kv_value_free(&v);
        return r;
    }
    if (whole)
        c->stored = digest_share(c);
    else
        digests_forget(cs, c->key.pg);
    if (!whole)
        gaps_confirm_loss(cs, &c->key);
    if (!whole && c->key.gen) {
        chunk_mark_dirty(cs, c); /* what it had is not known: all of its kind are in doubt */
        cs->corrupt++;
        LOG_ERR("storage", "corrupt index entry for snapshot or clone blocks; they are unreadable on this node until repaired",
                "ino=%llu index=%u",
                (unsigned long long)c->key.ino, c->key.index);
        history_lose(cs, &c->key);
    } else if (!whole) {
        make_unknown(cs, c);
        cs->corrupt += BLOCKS_PER_CHUNK;
        chunk_mark_dirty(cs, c);
        LOG_ERR("storage", "corrupt index entry for a chunk; its blocks are unreadable on this node until repaired", "ino=%llu index=%u",
                (unsigned long long)c->key.ino, c->key.index);
        cs_damaged(cs, &c->key);
        history_find(cs, c);
        if (r == -TC_E_NOENT && !(c->older && c->older->n))
            gaps_mark_provisional(cs, &c->key);
    }
    c->marked = c->marked || !whole;
    c->exists_kv = true;
    c->counted_kv = !chunk_is_empty(c);
    c->blocks_kv = chunk_data_blocks(c);
    c->stubs_kv = chunk_stubs(c);
    correct_misread(cs, c);
    if (!chunk_any_in_file(c))
        c->file = 0; /* of a write that came to nothing: it is swept away */
    c->file_durable = c->file != 0;
    kv_value_free(&v);
    return 0;
}

int chunk_get(struct chunk_store *cs, const struct chunk_key *key, bool create, struct chunk **ret_chunk)
{
    struct chunk *c;
    int r;

    work_count(WORK_ITEMS, 1);
    HASH_FIND(hh, cs->chunks, key, sizeof(*key), c);
    if (c) {
        (void)file_gap_cover(cs, c);
        if (!create && !c->refs && !c->exists_kv && !c->older && chunk_is_empty(c))
            return -TC_E_NOENT;
        touch(cs, c);
        c->refs++;
        *ret_chunk = c;
        return 0;
    }
    c = tc_calloc(1, sizeof(*c));
    c->key = *key;
    account(cs, c, 1);
    HASH_ADD(hh, cs->chunks, key, sizeof(c->key), c);
    if (c->key.gen)
        ++*history_loaded(cs, &c->key);
    DL_APPEND(cs->lru, c);
    r = load(cs, c);
    if ((r == 0 || r == -TC_E_NOENT) && file_gap_cover(cs, c))
        r = 0;
    if (r < 0 && !(r == -TC_E_NOENT && create)) {
        chunk_free(cs, c);
        return r;
    }
    c->refs++;
    chunk_evict(cs, EVICT_LOOKS);
    *ret_chunk = c;
    return 0;
}

void chunk_put(struct chunk_store *cs, struct chunk *c)
{
    ASSERT(c->refs > 0);
    if (c->refs == 1 && !c->n_pend)
        cs_charge_inode(cs, c, false);
    if (--c->refs > 0 || c->older || c->direct_n || !chunk_is_empty(c))
        return;
    if (!c->dirty && !c->exists_kv) {
        chunk_free(cs, c); /* made for a write that came to nothing, or forgotten and gone */
    } else if (!c->pend) { /* deleted: many such chunks may wait for the next merge */
        account(cs, c, -1);
        free(TAKE(c->blocks));
        c->n = c->cap = 0;
        account(cs, c, 1);
    }
}

int chunk_exists(struct chunk_store *cs, const struct chunk_key *key)
{
    uint8_t bytes[CHUNK_KEY_BYTES];
    struct kv_value v = {0};
    const struct chunk *c;
    int r;

    work_count(WORK_ITEMS, 1);
    HASH_FIND(hh, cs->chunks, key, sizeof(*key), c);
    if (c)
        return c->entry != ENTRY_NONE;
    chunk_key_put(bytes, 'c', key);
    r = kv_get(cs->kv, slice_of(bytes, sizeof bytes), &v);
    kv_value_free(&v);
    return r == -TC_E_NOENT ? 0 : r < 0 ? cs_kv_trouble(cs, r) : 1;
}

struct chunk *chunks_unmerged(const struct chunk_store *cs, uint64_t pg)
{
    return pg < cs->n_unmerged_slots ? cs->unmerged[pg] : NULL;
}

static void unmerged_add(struct chunk_store *cs, struct chunk *c)
{
    ASSERT(c->key.pg <= UINT16_MAX);
    if (c->key.pg >= cs->n_unmerged_slots) {
        uint32_t n = MAX((uint32_t)c->key.pg + 1, MIN(2 * cs->n_unmerged_slots, UINT16_MAX + 1u));

        cs->unmerged = tc_realloc(cs->unmerged, n * sizeof(*cs->unmerged));
        while (cs->n_unmerged_slots < n)
            cs->unmerged[cs->n_unmerged_slots++] = NULL;
    }
    DL_APPEND2(cs->unmerged[c->key.pg], c, group_prev, group_next);
}

void chunk_unqueue(struct chunk_store *cs, struct chunk *c)
{
    if (c->queued && !c->dirty)
        DL_DELETE2(cs->unmerged[c->key.pg], c, group_prev, group_next);
    c->queued = false;
}

void chunk_mark_dirty(struct chunk_store *cs, struct chunk *c)
{
    if (c->entry == ENTRY_NONE) /* A listing may have deleted the row of a chunk that is still dirty. */
        file_table_set(cs, c, ENTRY_IN_MEMORY);
    if (c->dirty)
        return;
    if (!c->queued)
        unmerged_add(cs, c);
    c->dirty = true;
    digests_log(cs, &c->key, false);
    if (cs->n_dirty == cs->cap_dirty) {
        cs->cap_dirty = cs->cap_dirty ? cs->cap_dirty * 2 : 256;
        cs->dirty = tc_realloc(cs->dirty, cs->cap_dirty * sizeof(*cs->dirty));
    }
    cs->dirty[cs->n_dirty++] = c;
}

/* ---- manifests -------------------------------------------------------------------------------------------------- */

/*
 * A chunk and what older generations left of it are one item: the newest version of each block, wherever it lies, and the
 * sum of all others. So stores that have the same versions have the same digest.
 */
struct listed {
    struct chunk c; /* the newest */
    uint64_t older;
    struct digest_sum share; /* of the group's digest */
    uint32_t older_blocks;
    bool damaged;
};

static void hide(struct listed *l, uint32_t b, const struct block *blk)
{
    uint8_t p[29];

    if (blk->kind == RUN_NONE)
        return;
    put32(p, b);
    p[4] = blk->kind;
    put64(p + 5, blk->vepoch);
    put64(p + 13, blk->vseq);
    put64(p + 21, blk->kind == RUN_DATA ? blk->sum : 0);
    l->older += XXH3_64bits(p, sizeof p);
    l->older_blocks += block_is_stored(*blk);
    l->damaged = l->damaged || blk->kind == RUN_UNKNOWN;
}

static void list_older(struct chunk_store *cs, struct listed *l, const struct chunk *p)
{
    if (p->n)
        chunk_grow(cs, &l->c, p->n);
    for (uint32_t b = 0; b < p->n; b++) {
        struct block *a = &l->c.blocks[b], o = p->blocks[b];

        if (o.kind == RUN_NONE || (o.vepoch == a->vepoch && o.vseq == a->vseq))
            continue;
        if (o.vepoch > a->vepoch || (o.vepoch == a->vepoch && o.vseq > a->vseq)) {
            struct block was = *a;

            *a = o;
            o = was;
        }
        hide(l, b, &o);
    }
}

static void digest_of(const struct listed *l, struct chunk_digest *d)
{
    const struct chunk *c = &l->c;
    uint8_t b[BLOCKS_PER_CHUNK * 25];
    size_t at = 32;
    uint32_t n = c->n;

    *d = (struct chunk_digest){.key = c->key};
    put64(b, c->pair.vepoch);
    put64(b + 8, c->pair.vseq);
    put64(b + 16, c->pair.size);
    put64(b + 24, c->pair.mtime);
    d->digest = XXH3_64bits(b, at);
    at = 0;
    while (n && c->blocks[n - 1].kind == RUN_NONE)
        n--;
    for (uint32_t i = 0; i < n; i++) {
        b[at] = c->blocks[i].kind;
        put64(b + at + 1, c->blocks[i].vepoch);
        put64(b + at + 9, c->blocks[i].vseq);
        put64(b + at + 17, c->blocks[i].kind == RUN_DATA ? c->blocks[i].sum : 0);
        at += 25;
        d->blocks += block_is_stored(c->blocks[i]);
        d->damaged = d->damaged || c->blocks[i].kind == RUN_UNKNOWN;
    }
    d->digest = XXH3_64bits_withSeed(b, at, d->digest) + l->older;
    d->blocks += l->older_blocks;
    d->damaged = d->damaged || l->damaged || (c->older && c->older->doubt);
}

uint64_t chunk_listed_digest(const struct chunk_block *blocks, uint32_t n, const struct chunk_pair *pair)
{
    struct block own[BLOCKS_PER_CHUNK];
    struct listed l = {.c = {.blocks = own, .n = n, .pair = *pair}};
    struct chunk_digest d;

    ASSERT(n <= BLOCKS_PER_CHUNK);
    for (uint32_t b = 0; b < n; b++)
        own[b] = block_as_written(blocks[b], false, false);
    digest_of(&l, &d);
    return d.digest;
}

/* The rows of one placement group must be in the kv before they can be walked in order: those of the chunks that are
 * dirty, and of those that a merge round has on its list. */
int chunk_rows_flush(struct chunk_store *cs, uint64_t pg)
{
    struct chunk *first = chunks_unmerged(cs, pg);
    int r;

    if (!first)
        return 0;
    if (cs->kv_read_only)
        return -TC_E_NOSPC;
    r = cs_index_probe(cs);
    if (r < 0)
        return r;
    for (struct chunk *c = first; c; c = c->group_next)
        chunk_row_put(cs, c, false);
    cs_meta_put(cs, false, 0);
    r = cs_index_commit(cs);
    if (r == 0)
        return 0;
    digests_forget(cs, pg); /* It already counts the rows that were not written. */
    for (struct chunk *c = first; c; c = c->group_next)
        file_table_set(cs, c, ENTRY_IN_MEMORY);
    return r;
}

/* A row that does not check: what memory has is put in its place, or the chunk is taken up as damaged. */
static int row_mend(struct chunk_store *cs, const struct chunk_key *key)
{
    struct chunk *c;
    int r = chunk_get(cs, key, false, &c);

    if (r < 0)
        return r == -TC_E_NOENT ? 0 : r;
    chunk_mark_dirty(cs, c);
    chunk_put(cs, c);
    return 0;
}

static void listed_end(struct chunk_store *cs, struct listed *l, bool recounts, struct chunk_digest *item)
{
    ASSERT(l->c.key.gen == 0);
    if (recounts)
        digests_page_add(cs, &l->c.key, l->share);
    digest_of(l, item);
    account(cs, &l->c, -1);
    history_release(&l->c);
    free(l->c.blocks);
    *l = (struct listed){0};
}

/* The row joins @l. Returns whether it checks. */
static bool list_row(struct chunk_store *cs, struct listed *l, const struct chunk_key *key, struct slice row)
{
    struct chunk p = {.key = *key};
    bool whole;

    if (!key->gen) {
        whole = chunk_row_decode(cs, &l->c, row.data, row.len);
        l->damaged = l->damaged || !whole;
        digest_sum_add(&l->share, digest_share(&l->c));
        return whole;
    }
    account(cs, &p, 1);
    whole = chunk_row_decode(cs, &p, row.data, row.len);
    digest_sum_add(&l->share, digest_share(&p));
    list_older(cs, l, &p);
    l->damaged = l->damaged || !whole;
    account(cs, &p, -1);
    history_release(&p);
    free(p.blocks);
    return whole;
}

int chunk_store_manifest(struct chunk_store *cs, uint64_t pg, const struct chunk_key *after,
                         struct chunk_digest *items, uint32_t *n, bool *ret_eof)
{
    uint8_t from[CHUNK_KEY_BYTES + 1], to[3];
    struct chunk_key k = {.pg = pg};
    struct listed l = {0};
    bool open = false; /* @l has a chunk, of which more may come */
    bool recounts;
    struct kv_iter *it;
    uint32_t max = *n, bad = 0, placeholders = 0;
    int r = chunk_rows_flush(cs, pg);
    const struct work_budget budget = work_budget();

    ASSERT(max > 0 && pg <= UINT16_MAX);
    work_count(WORK_GROUPS, 1);
    *n = 0;
    *ret_eof = true;
    if (r < 0)
        return r;
    recounts = digests_page_begin(cs, pg, after);
    if (after) {
        k = *after;
        k.gen = UINT32_MAX; /* behind all of it */
    }
    chunk_key_put(from, 'c', &k);
    from[CHUNK_KEY_BYTES] = 0;
    to[0] = pg == 0xffff ? 'c' + 1 : 'c';
    to[1] = (uint8_t)((pg + 1) >> 8);
    to[2] = (uint8_t)(pg + 1);
    it = kv_iter_new(cs->kv, NULL, slice_of(from, after ? sizeof from : CHUNK_KEY_BYTES), slice_of(to, sizeof to));
    for (; kv_iter_valid(it); kv_iter_next(it)) {
        struct slice key = kv_iter_key(it);

        if (key.len != CHUNK_KEY_BYTES)
            continue;
        chunk_key_get(key.data, &k);
        if (open && (k.ino != l.c.key.ino || k.index != l.c.key.index)) {
            listed_end(cs, &l, recounts, &items[(*n)++]);
            open = false;
        }
        if (*n == max || (!open && *n && !work_left(&budget))) {
            *ret_eof = false;
            break;
        }
        if (!open) {
            l.c.key = (struct chunk_key){k.pg, k.ino, k.index, 0};
            account(cs, &l.c, 1);
            open = true;
        }
        bad += !list_row(cs, &l, &k, kv_iter_value(it));
        placeholders += !k.gen && !kv_iter_value(it).len;
    }
    if (open)
        listed_end(cs, &l, recounts, &items[(*n)++]);
    r = cs_kv_trouble(cs, kv_iter_error(it));
    kv_iter_free(it);
    if (r < 0 || bad)
        digests_forget(cs, pg);
    else if (recounts && *ret_eof)
        digests_last_page(cs, pg);
    /* A placeholder already says all that is known, and one sparse file in a gap can have thousands of them. */
    for (uint32_t i = 0; i < *n && bad > placeholders && r == 0; i++) {
        if (items[i].damaged)
            r = row_mend(cs, &items[i].key);
    }
    return r;
}

int chunk_store_pair(struct chunk_store *cs, const struct chunk_key *key, struct chunk_pair *ret_pair)
{
    struct chunk *c;
    int r = chunk_get(cs, key, false, &c);

    if (r < 0)
        return r;
    *ret_pair = c->pair;
    for (uint32_t b = 0; b < c->n; b++) { /* the index entry was lost, and the pair with it: no vote */
        if (c->blocks[b].kind == RUN_UNKNOWN && !c->blocks[b].vepoch)
            r = -TC_E_UNKNOWN_BLOCK;
    }
    chunk_put(cs, c);
    return r;
}
