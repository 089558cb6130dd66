/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements chunk_gaps.h. Each gap is a row of the index, so a crash cannot keep its closing and lose the placeholders that were written
 * before. While there is one, the totals have a version that earlier releases refuse, because they would take a lost chunk for absent.
 *
 * A chunk that is read, written or replayed in a gap gets a row with unknown blocks, although it would have been absent after the gap if
 * nothing had touched it. Such a chunk is *provisional*. That is stored together with the chunk's row, until the gap closes.
 */
#include "common/base/le.h"
#include "common/base/test_rules.h"
#include "storage/chunks/chunk_digests.h"
#include "storage/chunks/chunk_salvage.h"

enum { GAP_ROWS = 1, GAP_PACKED = 2, GAP_UNTRACED = 4 };
enum { KEY_BYTES = 3, SPAN_BYTES = 24, AT_ROWS = 8, AT_PACKED = AT_ROWS + SPAN_BYTES, AT_UNTRACED = AT_PACKED + SPAN_BYTES };
enum { ROW_BYTES = AT_UNTRACED + SPAN_BYTES };
enum { PROVISIONAL_MAX = 4096 }; /* This limits the work of closing a gap. */

struct provisional {
    struct chunk_key key;
    UT_hash_handle hh;
};

_Static_assert(INDEX_PACKED_BLOCKS == PACKED_BLOCKS, "refill.c reads the blocks that can be packed");

struct index_gap chunk_store_gap(const struct chunk_store *cs, uint64_t pg)
{
    return pg < cs->n_gap_slots ? cs->gaps[pg] : (struct index_gap){0};
}

uint32_t chunk_store_gaps(const struct chunk_store *cs)
{
    return cs->n_gaps;
}

struct chunk_span chunk_span_common(struct chunk_span a, struct chunk_span b)
{
    struct chunk_key first = chunk_key_cmp(&a.first, &b.first) > 0 ? a.first : b.first;
    struct chunk_key last = chunk_key_cmp(&a.last, &b.last) < 0 ? a.last : b.last;

    return (struct chunk_span){a.any && b.any && chunk_key_cmp(&first, &last) <= 0, first, last};
}

bool gaps_hide(const struct chunk_store *cs, const struct chunk_key *first, const struct chunk_key *last)
{
    ASSERT(first->pg == last->pg);
    return first->pg < cs->n_gap_slots && chunk_span_common(cs->gaps[first->pg].rows, (struct chunk_span){true, *first, *last}).any &&
           TC_RULE(INDEX_GAP);
}

static void gap_set(struct chunk_store *cs, uint64_t pg, struct index_gap gap)
{
    ASSERT(pg <= UINT16_MAX);
    if (pg >= cs->n_gap_slots) {
        uint32_t n = MAX((uint32_t)pg + 1, MIN(2 * cs->n_gap_slots, UINT16_MAX + 1u));

        cs->gaps = tc_realloc(cs->gaps, n * sizeof(*cs->gaps));
        memset(cs->gaps + cs->n_gap_slots, 0, (n - cs->n_gap_slots) * sizeof(*cs->gaps));
        cs->n_gap_slots = n;
    }
    cs->n_gaps -= cs->gaps[pg].rows.any || cs->gaps[pg].packed.any;
    cs->n_gaps += gap.rows.any || gap.packed.any;
    cs->gaps[pg] = gap;
}

/* ---- provisional chunks ---- */

static bool is_provisional(const struct chunk_store *cs, const struct chunk_key *key)
{
    struct provisional *p;

    HASH_FIND(hh, cs->provisional, key, sizeof(*key), p);
    return p != NULL;
}

void gaps_mark_provisional(struct chunk_store *cs, const struct chunk_key *key)
{
    struct provisional *p;

    ASSERT(!key->gen && gaps_hide(cs, key, key));
    if (is_provisional(cs, key) || HASH_COUNT(cs->provisional) == PROVISIONAL_MAX)
        return;
    p = tc_calloc(1, sizeof(*p));
    p->key = *key;
    HASH_ADD(hh, cs->provisional, key, sizeof(p->key), p);
}

void gaps_confirm_loss(struct chunk_store *cs, const struct chunk_key *key)
{
    struct chunk_key live = {key->pg, key->ino, key->index, 0};
    struct provisional *p;

    /* NOLINTNEXTLINE(clang-analyzer-core.UndefinedBinaryOperatorResult): the analyzer cannot read a struct as bytes. */
    HASH_FIND(hh, cs->provisional, &live, sizeof live, p);
    if (!p)
        return;
    HASH_DEL(cs->provisional, p);
    free(p);
}

/* Returns 0, or NOENT if the chunk has no row. */
static int find_row(struct chunk_store *cs, const struct chunk_key *key)
{
    uint8_t bytes[CHUNK_KEY_BYTES];
    struct kv_value v = {0};
    int r;

    chunk_key_put(bytes, 'c', key);
    r = kv_get(cs->kv, slice_of(bytes, sizeof bytes), &v);
    kv_value_free(&v);
    return r;
}

bool chunk_store_gap_hides(const struct chunk_store *cs, uint64_t pg, uint64_t ino, uint32_t from, uint32_t to)
{
    return from < to && gaps_hide(cs, &(struct chunk_key){pg, ino, from, 0}, &(struct chunk_key){pg, ino, to - 1, 0});
}

/* A read-only index closes no gap, so there is nothing to wait for. A chunk without a row is not loaded, which would give it one. */
bool chunk_store_gap_delays(struct chunk_store *cs, const struct chunk_key *key, uint32_t first, uint32_t count, uint32_t below)
{
    bool unknown = false;
    struct chunk *c;

    if (!gaps_hide(cs, key, key) || cs->failed || cs->kv_read_only)
        return false;
    HASH_FIND(hh, cs->chunks, key, sizeof(*key), c);
    if (!c && find_row(cs, key) == -TC_E_NOENT)
        return true;
    if (chunk_get(cs, key, false, &c) < 0)
        return false;
    for (uint32_t b = first; b < first + count && !unknown; b++) {
        struct block blk = chunk_block_get(c, b);

        unknown = (blk.kind == RUN_UNKNOWN && !blk.vepoch) || (below && epoch_gen(blk.vepoch) >= below);
    }
    chunk_put(cs, c);
    return unknown && is_provisional(cs, key);
}

/* A loss that is confirmed without a change of the row comes from a listing, which a restart repeats. */
void gaps_row_put(struct chunk_store *cs, const struct chunk_key *key)
{
    uint8_t bytes[CHUNK_KEY_BYTES];

    if (key->gen || !gaps_hide(cs, key, key))
        return;
    chunk_key_put(bytes, 'a', key);
    if (is_provisional(cs, key))
        kv_batch_put(cs->batch, slice_of(bytes, sizeof bytes), slice_of("", 0));
    else
        kv_batch_del(cs->batch, slice_of(bytes, sizeof bytes));
}

static int delete_marks(struct chunk_store *cs, uint64_t pg)
{
    uint8_t from[CHUNK_KEY_BYTES], to[CHUNK_KEY_BYTES];
    struct kv_iter *it;
    int r;

    chunk_key_put(from, 'a', &(struct chunk_key){.pg = pg});
    chunk_key_put(to, 'a', &(struct chunk_key){pg, UINT64_MAX, UINT32_MAX, UINT32_MAX});
    for (it = kv_iter_new(cs->kv, NULL, slice_of(from, sizeof from), slice_of(to, sizeof to)); kv_iter_valid(it); kv_iter_next(it))
        kv_batch_del(cs->batch, kv_iter_key(it));
    r = kv_iter_error(it);
    kv_iter_free(it);
    return cs_kv_trouble(cs, r);
}

/* Lists the group's provisional chunks in a new array, because loading one of them may change the table. */
static uint32_t list_provisional(const struct chunk_store *cs, uint64_t pg, struct chunk_key **ret_keys)
{
    uint32_t n = 0;

    work_count(WORK_ITEMS, HASH_COUNT(cs->provisional));
    *ret_keys = tc_calloc(HASH_COUNT(cs->provisional) + 1, sizeof(**ret_keys));
    for (const struct provisional *p = cs->provisional; p; p = p->hh.next) {
        if (p->key.pg == pg)
            (*ret_keys)[n++] = p->key;
    }
    return n;
}

static void unmark_group(struct chunk_store *cs, uint64_t pg)
{
    struct chunk_key *keys;
    uint32_t n = list_provisional(cs, pg, &keys);

    for (uint32_t i = 0; i < n; i++)
        gaps_confirm_loss(cs, &keys[i]);
    free(keys);
}

void chunk_store_gap_listed(struct chunk_store *cs, uint64_t pg)
{
    bool all[BLOCKS_PER_CHUNK];
    struct chunk_key *keys;
    uint32_t n = list_provisional(cs, pg, &keys);

    memset(all, true, sizeof all);
    for (uint32_t i = 0; i < n && !cs->failed && !cs->kv_read_only; i++) {
        struct chunk *c;

        if (file_gap_hides(cs, &keys[i]) || chunk_get(cs, &keys[i], false, &c) < 0)
            continue;
        if (is_provisional(cs, &keys[i])) { /* Loading it may have found its new row corrupt. */
            chunk_store_absent(cs, &keys[i], all);
            chunk_store_compared(cs, &keys[i]);
        }
        chunk_put(cs, c);
    }
    free(keys);
}

/* ---- rows ---- */

static void span_encode(uint8_t *p, const struct chunk_span *span)
{
    put64(p, span->first.ino);
    put64(p + 8, span->last.ino);
    put32(p + 16, span->first.index);
    put32(p + 20, span->last.index);
}

static struct chunk_span span_decode(const uint8_t *p, uint64_t pg, bool any)
{
    return (struct chunk_span){any, {pg, get64(p), get32(p + 16), 0}, {pg, get64(p + 8), get32(p + 20), 0}};
}

static void gap_put(struct chunk_store *cs, uint64_t pg, struct index_gap gap)
{
    const uint8_t key[KEY_BYTES] = {'a', (uint8_t)(pg >> 8), (uint8_t)pg};
    uint8_t row[ROW_BYTES];

    gap_set(cs, pg, gap);
    put64(row, (gap.rows.any ? GAP_ROWS : 0u) | (gap.packed.any ? GAP_PACKED : 0u) | (gap.untraced.any ? GAP_UNTRACED : 0u));
    span_encode(row + AT_ROWS, &gap.rows);
    span_encode(row + AT_PACKED, &gap.packed);
    span_encode(row + AT_UNTRACED, &gap.untraced);
    if (gap.rows.any || gap.packed.any)
        kv_batch_put(cs->batch, slice_of(key, sizeof key), slice_of(row, sizeof row));
    else
        kv_batch_del(cs->batch, slice_of(key, sizeof key));
}

/* A row that makes no sense stands for the loss of the whole group. */
static struct index_gap gap_decode(uint64_t pg, struct slice row)
{
    struct chunk_span all = {true, {.pg = pg}, {pg, UINT64_MAX, UINT32_MAX, 0}};
    const uint8_t *p = row.data;

    if (row.len != ROW_BYTES)
        return (struct index_gap){all, all, all};
    return (struct index_gap){span_decode(p + AT_ROWS, pg, get64(p) & GAP_ROWS), span_decode(p + AT_PACKED, pg, get64(p) & GAP_PACKED),
                              span_decode(p + AT_UNTRACED, pg, get64(p) & GAP_UNTRACED)};
}

int gaps_load(struct chunk_store *cs)
{
    struct kv_iter *it = kv_iter_new(cs->kv, NULL, slice_of("a", 1), slice_of("b", 1));
    int r;

    gaps_free(cs);
    for (; kv_iter_valid(it); kv_iter_next(it)) {
        const uint8_t *key = kv_iter_key(it).data;

        if (kv_iter_key(it).len == KEY_BYTES) {
            uint64_t pg = (uint64_t)key[1] << 8 | key[2];

            gap_set(cs, pg, gap_decode(pg, kv_iter_value(it)));
        } else if (kv_iter_key(it).len == CHUNK_KEY_BYTES) { /* These follow the row of their gap. */
            struct chunk_key chunk;

            chunk_key_get(key, &chunk);
            if (!chunk.gen && gaps_hide(cs, &chunk, &chunk))
                gaps_mark_provisional(cs, &chunk);
        }
    }
    r = kv_iter_error(it);
    kv_iter_free(it);
    return r < 0 ? r : file_gaps_load(cs);
}

void gaps_free(struct chunk_store *cs)
{
    while (cs->provisional)
        unmark_group(cs, cs->provisional->key.pg);
    free(TAKE(cs->gaps));
    free(TAKE(cs->file_gaps));
    cs->n_file_gaps = cs->n_gap_slots = cs->n_gaps = 0;
}

/* ---- opening and closing gaps ---- */

static struct chunk_span span_union(struct chunk_span a, struct chunk_span b)
{
    if (!a.any || !b.any)
        return a.any ? a : b;
    return (struct chunk_span){true, chunk_key_cmp(&a.first, &b.first) < 0 ? a.first : b.first,
                               chunk_key_cmp(&a.last, &b.last) > 0 ? a.last : b.last};
}

/* The first chunk of a span is that of the last readable key before it, so that one has left a trace. */
static struct chunk_span without_traces(const struct index_gap *gap)
{
    struct chunk_span both = chunk_span_common(gap->rows, gap->packed);

    both.any = both.any && chunk_key_cmp(&both.first, &both.last) < 0;
    return both;
}

void gaps_add(struct chunk_store *cs, uint64_t pg, struct index_gap more)
{
    struct index_gap gap = chunk_store_gap(cs, pg);

    gap.rows = span_union(gap.rows, more.rows);
    gap.packed = span_union(gap.packed, more.packed);
    gap.untraced = span_union(gap.untraced, without_traces(&gap));
    gap_put(cs, pg, gap);
}

int gaps_put_placeholder(struct chunk_store *cs, const struct chunk_key *key)
{
    uint8_t bytes[CHUNK_KEY_BYTES];
    int r = gaps_hide(cs, key, key) ? find_row(cs, key) : 0;

    if (r != -TC_E_NOENT)
        return r;
    chunk_key_put(bytes, 'c', key);
    kv_batch_put(cs->batch, slice_of(bytes, sizeof bytes), slice_of("", 0));
    chunk_marker_put(cs, key);
    return 1;
}

static int commit(struct chunk_store *cs)
{
    cs_meta_put(cs, false, 0);
    return cs_index_commit(cs);
}

/* A chunk that is in memory was loaded while the gap was open, so it is unknown already or has been repaired. */
int chunk_store_gap_note(struct chunk_store *cs, const struct chunk_key *key)
{
    struct chunk *c;
    int r;

    ASSERT(key->gen == 0);
    if (cs->failed || cs->kv_read_only)
        return -TC_E_AGAIN;
    gaps_confirm_loss(cs, key);
    HASH_FIND(hh, cs->chunks, key, sizeof(*key), c);
    if (c)
        return 0;
    r = cs_kv_trouble(cs, gaps_put_placeholder(cs, key));
    if (r <= 0)
        return r;
    cs->n_chunks++;
    cs->n_chunks_kv++;
    digests_forget(cs, key->pg);
    file_table_add(cs, key);
    return 0;
}

int chunk_store_gap_commit(struct chunk_store *cs)
{
    return kv_batch_count(cs->batch) ? commit(cs) : 0;
}

int chunk_store_gap_close(struct chunk_store *cs, uint64_t pg, bool packed)
{
    struct index_gap gap = chunk_store_gap(cs, pg);
    int r = cs->failed ? -TC_E_AGAIN : chunk_rows_flush(cs, pg);

    if (r == 0 && cs->kv_read_only)
        r = -TC_E_AGAIN;
    if (r == 0 && !packed)
        r = delete_marks(cs, pg);
    if (r < 0)
        return r;
    *(packed ? &gap.packed : &gap.rows) = (struct chunk_span){0};
    gap.untraced.any = gap.untraced.any && gap.rows.any;
    if (!packed)
        unmark_group(cs, pg);
    gap_put(cs, pg, gap);
    r = commit(cs);
    if (r == 0 && !cs->n_gaps)
        chunk_store_renew_journal(cs); /* After this checkpoint, earlier releases accept the index again. */
    return r;
}

void chunk_store_index_checked(struct chunk_store *cs, int status)
{
    (void)cs_kv_trouble(cs, status);
    cs->index_error = cs->index_error || (status < 0 && status != -TC_E_DAMAGED);
}
