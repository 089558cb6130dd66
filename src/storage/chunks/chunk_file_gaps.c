/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements chunk_file_gaps.h. The rows are ordered by inode and then by placement group. Memory has only their number for each group, so
 * that a group without any needs no lookup. While there is one, the totals have a version that earlier releases refuse.
 */
#include "storage/chunks/chunk_file_gaps.h"

#include "common/base/le.h"
#include "common/base/test_rules.h"
#include "storage/chunks/chunk_salvage.h"

enum { TABLE = 'b', KEY_BYTES = 11, ROW_BYTES = 8 };

static struct slice key_of(uint8_t bytes[KEY_BYTES], uint64_t ino, uint64_t pg)
{
    ASSERT(pg <= UINT16_MAX);
    bytes[0] = TABLE;
    key_field_put(bytes + 1, ino, 8);
    key_field_put(bytes + 9, pg, 2);
    return slice_of(bytes, KEY_BYTES);
}

/* A row that makes no sense stands for the whole file. */
static struct file_gap decode(uint64_t ino, struct slice row)
{
    const uint8_t *p = row.data;

    if (row.len != ROW_BYTES || get32(p) > get32(p + 4))
        return (struct file_gap){ino, 0, UINT32_MAX};
    return (struct file_gap){ino, get32(p), get32(p + 4)};
}

static void count(struct chunk_store *cs, uint64_t pg, int change)
{
    if (!cs->file_gaps)
        cs->file_gaps = tc_calloc(UINT16_MAX + 1, sizeof(*cs->file_gaps));
    ASSERT(pg <= UINT16_MAX && (change > 0 || cs->file_gaps[pg]));
    cs->file_gaps[pg] += (uint32_t)change;
    cs->n_file_gaps += (uint64_t)change;
}

static struct kv_iter *rows_from(struct chunk_store *cs, struct slice key)
{
    static const uint8_t end = TABLE + 1;

    return kv_iter_new(cs->kv, NULL, key, slice_of(&end, 1));
}

int file_gaps_load(struct chunk_store *cs)
{
    static const uint8_t table = TABLE;
    struct kv_iter *it = rows_from(cs, slice_of(&table, 1));
    int r;

    ASSERT(!cs->n_file_gaps);
    for (; kv_iter_valid(it); kv_iter_next(it)) {
        if (kv_iter_key(it).len == KEY_BYTES)
            count(cs, key_field_get((const uint8_t *)kv_iter_key(it).data + 9, 2), 1);
    }
    r = kv_iter_error(it);
    kv_iter_free(it);
    return r;
}

/* ---- queries ---- */

bool chunk_store_has_file_gaps(const struct chunk_store *cs, uint64_t pg)
{
    return cs->n_file_gaps && pg <= UINT16_MAX && cs->file_gaps[pg];
}

uint64_t chunk_store_file_gaps(const struct chunk_store *cs)
{
    return cs->n_file_gaps;
}

int chunk_store_file_gap(struct chunk_store *cs, uint64_t pg, uint64_t ino, struct file_gap *ret_gap)
{
    uint8_t key[KEY_BYTES];
    struct kv_value v = {0};
    int r = chunk_store_has_file_gaps(cs, pg) ? kv_get(cs->kv, key_of(key, ino, pg), &v) : -TC_E_NOENT;

    if (r == 0)
        *ret_gap = decode(ino, slice_of(v.data, v.len));
    kv_value_free(&v);
    return r == -TC_E_NOENT ? 0 : r < 0 ? cs_kv_trouble(cs, r) : 1;
}

int chunk_store_file_gap_next(struct chunk_store *cs, uint64_t ino, uint64_t *pg, struct file_gap *ret_gap)
{
    uint8_t from[KEY_BYTES];
    struct kv_iter *it;
    int r;

    if (!cs->n_file_gaps)
        return 0;
    it = rows_from(cs, key_of(from, ino, *pg));
    while (kv_iter_valid(it) && kv_iter_key(it).len != KEY_BYTES)
        kv_iter_next(it);
    r = kv_iter_valid(it) ? 1 : cs_kv_trouble(cs, kv_iter_error(it));
    if (r > 0) {
        const uint8_t *key = kv_iter_key(it).data;

        *ret_gap = decode(key_field_get(key + 1, 8), kv_iter_value(it));
        *pg = key_field_get(key + 9, 2);
    }
    kv_iter_free(it);
    return r;
}

bool chunk_store_file_has_gap(struct chunk_store *cs, uint64_t ino)
{
    struct file_gap gap = {0};
    const int r = chunk_store_file_gap_next(cs, ino, &(uint64_t){0}, &gap);

    return r < 0 || (r > 0 && gap.ino == ino);
}

int chunk_store_file_gaps_list(struct chunk_store *cs, uint64_t pg, uint64_t *ino, uint64_t last, struct file_gap *out, uint32_t max)
{
    int n = 0;

    ASSERT(*ino && max);
    for (uint32_t files = 0; *ino && files < max; files++) {
        struct file_gap gap = {0};
        int r = chunk_store_has_file_gaps(cs, pg) ? chunk_store_file_gap_next(cs, *ino, &(uint64_t){pg}, &gap) : 0;

        if (r < 0)
            return r;
        if (r == 0 || gap.ino > last) {
            *ino = 0;
            break;
        }
        r = chunk_store_file_gap(cs, pg, gap.ino, &out[n]);
        if (r < 0)
            return r;
        n += r;
        *ino = gap.ino < last ? gap.ino + 1 : 0;
    }
    return n;
}

/* ---- chunks ---- */

bool file_gap_hides(struct chunk_store *cs, const struct chunk_key *key)
{
    struct file_gap gap = {0};
    const int r = key->gen ? 0 : chunk_store_file_gap(cs, key->pg, key->ino, &gap);

    return (r < 0 || (r > 0 && key->index >= gap.first && key->index <= gap.last)) && TC_RULE(INDEX_GAP);
}

/* Nothing is logged or counted as corrupt, because this is no new loss. */
bool file_gap_cover(struct chunk_store *cs, struct chunk *c)
{
    if (!cs->n_file_gaps || c->holes_confirmed || c->older || !chunk_is_empty(c) || !file_gap_hides(cs, &c->key))
        return false;
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++)
        block_store(cs, c, b, (struct block){.kind = RUN_UNKNOWN});
    cs->n_chunks++;
    chunk_mark_dirty(cs, c);
    cs->covering = true;
    history_find(cs, c);
    cs->covering = false;
    return true;
}

bool chunk_store_is_covering(const struct chunk_store *cs)
{
    return cs->covering;
}

bool chunk_store_doubts_history(const struct chunk_store *cs)
{
    return cs->older_used;
}

int chunk_store_is_unknown(struct chunk_store *cs, const struct chunk_key *key)
{
    struct chunk *c;
    int r = chunk_get(cs, key, false, &c);

    if (r < 0)
        return r == -TC_E_NOENT ? 0 : r;
    r = chunk_store_unknown(cs, key, NULL) > 0;
    chunk_put(cs, c);
    return r;
}

/* ---- changes ---- */

static int put(struct chunk_store *cs, uint64_t pg, struct file_gap gap)
{
    uint8_t key[KEY_BYTES], row[ROW_BYTES];

    put32(row, gap.first);
    put32(row + 4, gap.last);
    kv_batch_put(cs->batch, key_of(key, gap.ino, pg), slice_of(row, sizeof row));
    cs_meta_put(cs, false, 0);
    return cs_index_commit(cs);
}

int chunk_store_file_gap_add(struct chunk_store *cs, uint64_t pg, struct file_gap gap)
{
    struct file_gap was = gap;
    int r = cs->failed || cs->kv_read_only ? -TC_E_AGAIN : chunk_store_file_gap(cs, pg, gap.ino, &was);

    ASSERT(gap.first <= gap.last);
    if (r < 0 || (r > 0 && was.first <= gap.first && was.last >= gap.last))
        return MIN(r, 0);
    if (r == 0)
        count(cs, pg, 1);
    cs->file_gaps_added++;
    r = put(cs, pg, (struct file_gap){gap.ino, MIN(gap.first, was.first), MAX(gap.last, was.last)});
    return r < 0 ? r : 1;
}

bool chunk_store_file_gaps_durable(struct chunk_store *cs)
{
    if (cs->file_gaps_flushed == cs->file_gaps_added)
        return true;
    chunk_store_checkpoint_index(cs);
    return false;
}

/* The chunks that the gap has made unknown get their rows first, so that a crash cannot keep the change and lose them. */
int chunk_store_file_gap_narrow(struct chunk_store *cs, uint64_t pg, struct file_gap was, uint64_t first, uint64_t end)
{
    uint8_t key[KEY_BYTES];
    struct file_gap now = {0};
    int r = cs->failed || cs->kv_read_only ? -TC_E_AGAIN : chunk_store_file_gap(cs, pg, was.ino, &now);

    ASSERT(first >= was.first && end <= (uint64_t)was.last + 1);
    if (r <= 0 || now.first != was.first || now.last != was.last)
        return r < 0 ? r : -TC_E_AGAIN;
    if (first == was.first && end == (uint64_t)was.last + 1)
        return 0;
    r = chunk_rows_flush(cs, pg);
    if (r < 0)
        return r;
    if (first < end)
        return put(cs, pg, (struct file_gap){was.ino, (uint32_t)first, (uint32_t)(end - 1)});
    count(cs, pg, -1);
    kv_batch_del(cs->batch, key_of(key, was.ino, pg));
    cs_meta_put(cs, false, 0);
    r = cs_index_commit(cs);
    if (r == 0)
        chunk_store_checkpoint_index(cs);
    return r;
}
