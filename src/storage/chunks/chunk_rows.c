/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rows of the index in the kv: how they are written and read, and the totals that they add up to.
 *
 * 'c' key -> flags, pair, version runs, sums, and a checksum of it all; 'd' key block -> packed data without its trailing
 * zeros; 'm' -> position applied, gc cursor; 'mt' -> totals; 'mo' -> those of older generations; 'ms' -> the number of stubs.
 * Key: pg u16, inode u64, index u32, generation u32, big-endian. Values little-endian.
 */
#include "storage/chunks/chunk_impl.h"

#include <xxhash.h>

#include "common/base/le.h"
#include "common/base/log.h"
#include "storage/chunks/chunk_doubt.h"
#include "storage/chunks/chunk_salvage.h"
#include "storage/chunks/fragment_rows.h"

#define ROW_VERSION 1
#define ROW_VERSION_OLDER 2 /* says what older generations left, too */
#define ROW_HEAD 48
#define ROW_RUN 20
#define META_VERSION 1
#define META_VERSION_OLDER 2

static const char meta_key[] = "m", older_key[] = "mo", stubs_key[] = "ms";

void key_field_put(uint8_t *p, uint64_t v, unsigned n)
{
    for (unsigned i = 0; i < n; i++)
        p[i] = (uint8_t)(v >> (8 * (n - 1 - i)));
}

uint64_t key_field_get(const uint8_t *p, unsigned n)
{
    uint64_t v = 0;

    for (unsigned i = 0; i < n; i++)
        v = v << 8 | p[i];
    return v;
}

void chunk_key_put(uint8_t *p, char table, const struct chunk_key *k)
{
    p[0] = (uint8_t)table;
    key_field_put(p + 1, k->pg, 2);
    key_field_put(p + 3, k->ino, 8);
    key_field_put(p + 11, k->index, 4);
    key_field_put(p + 15, k->gen, 4);
}

void chunk_key_get(const uint8_t *p, struct chunk_key *k)
{
    *k = (struct chunk_key){key_field_get(p + 1, 2), key_field_get(p + 3, 8), (uint32_t)key_field_get(p + 11, 4),
                            (uint32_t)key_field_get(p + 15, 4)};
}

/* ---- rows ---------------------------------------------------------------------------------------------- */

static bool same_run(const struct block *a, const struct block *b)
{
    return a->kind == b->kind && a->place == b->place && a->stub == b->stub && a->vepoch == b->vepoch && a->vseq == b->vseq;
}

/* A stub is always data, so its run has the hint in place of the kind. */
static struct block run_decode(const uint8_t *run)
{
    const bool stub = run[3] == PLACE_STUB;

    return (struct block){get64(run + 4), get64(run + 12), 0, stub ? RUN_DATA : run[2], run[3], stub ? run[2] : 0};
}

static bool has_sum(uint8_t kind)
{
    return kind == RUN_DATA || kind == RUN_UNKNOWN;
}

bool chunk_any_in_file(const struct chunk *c)
{
    for (uint32_t b = 0; b < c->n; b++) {
        if (block_in_own_file(c, b))
            return true;
    }
    return history_has_lent(c);
}

/* A row names a file only when its name is durable: the next life makes nothing durable but what it writes itself. */
static uint64_t file_of_row(const struct chunk *c)
{
    return c->file_durable || chunk_any_in_file(c) ? c->file : 0;
}

/* The bounds of a doubt are runs without blocks, which earlier releases skip, and drop when they rewrite the row. */
static uint32_t bounds_encode(const uint32_t *bounds, uint8_t *p)
{
    uint32_t runs = 0;

    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; runs++, p += ROW_RUN) {
        uint64_t packed;

        b = history_bound_pack(bounds, b, &packed);
        memset(p, 0, ROW_RUN);
        put64(p + 12, packed);
    }
    return runs;
}

static size_t row_encode(const struct chunk *c, uint8_t *p)
{
    size_t at = ROW_HEAD;
    uint32_t runs = 0;

    p[0] = c->older ? ROW_VERSION_OLDER : ROW_VERSION;
    p[1] = c->older && c->older->doubt;
    put32(p + 4, c->older ? c->older->n : 0);
    put64(p + 8, file_of_row(c));
    put64(p + 16, c->pair.vepoch);
    put64(p + 24, c->pair.vseq);
    put64(p + 32, c->pair.size);
    put64(p + 40, c->pair.mtime);
    for (uint32_t b = 0, end; b < c->n; b = end) {
        for (end = b + 1; end < c->n && same_run(&c->blocks[b], &c->blocks[end]); end++)
            ;
        p[at] = (uint8_t)((end - b) & 0xff);
        p[at + 1] = (uint8_t)((end - b) >> 8);
        p[at + 2] = c->blocks[b].stub ? c->blocks[b].stub : c->blocks[b].kind;
        p[at + 3] = c->blocks[b].place;
        put64(p + at + 4, c->blocks[b].vepoch);
        put64(p + at + 12, c->blocks[b].vseq);
        at += ROW_RUN;
        runs++;
    }
    if (c->older && c->older->bounds) {
        runs += bounds_encode(c->older->bounds, p + at);
        at = ROW_HEAD + (size_t)runs * ROW_RUN;
    }
    p[2] = (uint8_t)(runs & 0xff);
    p[3] = (uint8_t)(runs >> 8);
    for (uint32_t b = 0; b < c->n; b++) {
        if (has_sum(c->blocks[b].kind)) {
            put64(p + at, c->blocks[b].sum);
            at += 8;
        }
    }
    if (c->older)
        history_row_encode(c, p + at);
    at += history_row_bytes(c);
    put64(p + at, XXH3_64bits(p, at));
    return at + 8;
}

static bool row_checks(const uint8_t *p, size_t n)
{
    return n >= ROW_HEAD + 8 && (p[0] == ROW_VERSION || p[0] == ROW_VERSION_OLDER) && get64(p + n - 8) == XXH3_64bits(p, n - 8);
}

/* Whether the row records a loss, a stub or only zero markers. If such a row is lost, no data may show that the chunk existed. */
static bool row_needs_marker(const uint8_t *p)
{
    bool unknown = p[1], zeros = false, data = false;

    for (uint32_t i = 0; i < get_le(p + 2, 2); i++) {
        const struct block run = run_decode(p + ROW_HEAD + (size_t)i * ROW_RUN);

        if (run.stub)
            return true;
        unknown = unknown || run.kind == RUN_UNKNOWN;
        zeros = zeros || run.kind == RUN_ZERO;
        data = data || run.kind == RUN_DATA;
    }
    return unknown || (zeros && !data);
}

/* Fill the (empty) chunk from a row; false: the row is damaged, nothing of it is used. */
bool chunk_row_decode(struct chunk_store *cs, struct chunk *c, const uint8_t *p, size_t n)
{
    uint32_t runs, blocks = 0, sums = 0, b = 0;
    size_t at = ROW_HEAD, older;

    if (!row_checks(p, n))
        return false;
    older = p[0] == ROW_VERSION_OLDER ? 32 + 4 * (size_t)get32(p + 4) : 0;
    runs = (uint32_t)(p[2] | p[3] << 8);
    if (n < ROW_HEAD + 8 + runs * ROW_RUN)
        return false;
    for (uint32_t i = 0; i < runs; i++) {
        const uint8_t *q = p + ROW_HEAD + i * ROW_RUN;
        const struct block run = run_decode(q);
        uint32_t count = (uint32_t)(q[0] | q[1] << 8);

        blocks += count;
        sums += has_sum(run.kind) ? count : 0;
        if (!block_is_valid(c, &run) && !block_is_misread(c, &run))
            return false;
    }
    if (blocks > BLOCKS_PER_CHUNK || n != ROW_HEAD + runs * ROW_RUN + sums * 8 + older + 8)
        return false;
    if (older)
        history_row_decode(c, p + n - 8 - older, get32(p + 4), p[1]);
    c->marked = row_needs_marker(p);
    c->file = get64(p + 8);
    c->pair = (struct chunk_pair){get64(p + 16), get64(p + 24), get64(p + 32), get64(p + 40)};
    if (blocks)
        chunk_grow(cs, c, blocks);
    at += runs * ROW_RUN;
    for (uint32_t i = 0; i < runs; i++) {
        const uint8_t *q = p + ROW_HEAD + i * ROW_RUN;
        const struct block run = run_decode(q);
        uint32_t count = (uint32_t)(q[0] | q[1] << 8);

        if (!count)
            history_bound_decode(c, get64(q + 12));
        for (; count; count--, b++) {
            c->blocks[b] = run;
            if (!has_sum(run.kind))
                continue;
            c->blocks[b].sum = get64(p + at);
            at += 8;
            if (b < PACKED_BLOCKS && block_in_index(c, b))
                c->kv_have = (uint16_t)(c->kv_have | 1u << b);
        }
    }
    return true;
}

/* What a row counts for in the totals. false: it does not check. */
static bool row_count(struct slice row, struct row_summary *out)
{
    const uint8_t *p = row.data;
    uint32_t runs;

    *out = (struct row_summary){0};
    if (!row_checks(p, row.len))
        return false;
    out->any = get64(p + 16) != 0;
    runs = (uint32_t)(p[2] | p[3] << 8);
    if (row.len < ROW_HEAD + 8 + runs * ROW_RUN)
        return false;
    for (uint32_t i = 0, end = 0; i < runs; i++) {
        const uint8_t *q = p + ROW_HEAD + i * ROW_RUN;
        const struct block run = run_decode(q);
        const uint32_t count = (uint32_t)get_le(q, 2);

        end += count;
        out->stored_end = block_is_stored(run) ? end : out->stored_end;
        out->any = out->any || run.kind != RUN_NONE;
        out->blocks += block_is_stored(run) ? count : 0;
        out->stubs += run.stub ? count : 0;
    }
    return true;
}

bool chunk_row_summary(struct slice row, struct row_summary *out)
{
    const uint8_t *p = row.data;

    if (!row_count(row, out))
        return false;
    out->needs_marker = row_needs_marker(p);
    out->file = get64(p + 8);
    out->mtime = get64(p + 40);
    out->n_older = p[0] == ROW_VERSION_OLDER ? get32(p + 4) : 0;
    if (out->n_older > (row.len - ROW_HEAD - 8) / 4)
        return false;
    out->older = p + row.len - 8 - 4 * (size_t)out->n_older;
    return true;
}

static void packed_put(struct chunk_store *cs, struct chunk *c, uint32_t b)
{
    uint8_t key[CHUNK_KEY_BYTES + 1];
    const uint8_t *data = c->pend[b].data;
    size_t n = BLOCK_SIZE;

    while (n >= 8 && !memcmp(data + n - 8, "\0\0\0\0\0\0\0", 8))
        n -= 8;
    while (n && !data[n - 1])
        n--;
    chunk_key_put(key, 'd', &c->key);
    key[CHUNK_KEY_BYTES] = (uint8_t)b;
    kv_batch_put(cs->batch, slice_of(key, sizeof key), slice_of(data, n));
    c->kv_have = (uint16_t)(c->kv_have | 1u << b);
}

static struct slice marker_key(uint8_t out[CHUNK_KEY_BYTES + 1], const struct chunk_key *key)
{
    chunk_key_put(out, 'd', key);
    out[CHUNK_KEY_BYTES] = UINT8_MAX;
    return slice_of(out, CHUNK_KEY_BYTES + 1);
}

void chunk_marker_put(struct chunk_store *cs, const struct chunk_key *key)
{
    uint8_t bytes[CHUNK_KEY_BYTES + 1];

    kv_batch_put(cs->batch, marker_key(bytes, key), slice_of("", 0));
}

static void marker_update(struct chunk_store *cs, struct chunk *c, bool needed)
{
    uint8_t bytes[CHUNK_KEY_BYTES + 1];

    if (needed)
        chunk_marker_put(cs, &c->key);
    else if (c->marked)
        kv_batch_del(cs->batch, marker_key(bytes, &c->key));
    c->marked = needed;
}

void chunk_row_put(struct chunk_store *cs, struct chunk *c, bool data)
{
    uint8_t fixed[ROW_HEAD + BLOCKS_PER_CHUNK * (ROW_RUN + 8) + 8], key[CHUNK_KEY_BYTES + 1], *row = fixed;
    const uint64_t old_digest = c->stored.sum;
    bool empty;

    chunk_check(c);
    if (c->older)
        history_rows_put(cs, c);
    while (c->n && c->blocks[c->n - 1].kind == RUN_NONE && !(c->pend && c->pend[c->n - 1].buf))
        c->n--;
    for (uint32_t b = 0; data && c->pend && b < MIN(c->n, PACKED_BLOCKS); b++) {
        if (!c->pend || !c->pend[b].buf)
            continue;
        packed_put(cs, c, b);
        block_move(cs, c, b, PLACE_KV);
    }
    chunk_key_put(key, 'd', &c->key);
    for (uint32_t b = 0; b < PACKED_BLOCKS; b++) {
        if ((c->kv_have & 1u << b) && !block_in_index(c, b)) {
            key[CHUNK_KEY_BYTES] = (uint8_t)b;
            kv_batch_del(cs->batch, slice_of(key, sizeof key));
            cs->packed_deleted = true;
            c->kv_have = (uint16_t)(c->kv_have & ~(1u << b));
        }
    }
    chunk_key_put(key, 'c', &c->key);
    empty = chunk_is_empty(c) && !file_of_row(c) && !c->older;
    if (c->older)
        row = tc_malloc(sizeof fixed + history_row_bytes(c) + (c->older->bounds ? BLOCKS_PER_CHUNK * ROW_RUN : 0));
    cs->n_chunks_kv -= c->counted_kv;
    cs->n_blocks_kv -= c->blocks_kv;
    if (!empty)
        kv_batch_put(cs->batch, slice_of(key, CHUNK_KEY_BYTES), slice_of(row, row_encode(c, row)));
    else if (c->exists_kv)
        kv_batch_del(cs->batch, slice_of(key, CHUNK_KEY_BYTES));
    marker_update(cs, c, !empty && row_needs_marker(row));
    if (row != fixed)
        free(row);
    if (c->key.gen)
        cs->n_older_kv += (uint64_t)chunk_data_blocks(c) - c->blocks_kv; /* modulo 2^64: it may be less */
    digests_row_put(cs, c);
    if (cs->spans)
        span_list_row_put(cs, c, c->stored.sum != old_digest);
    gaps_row_put(cs, &c->key);
    file_table_row_put(cs, c, empty);
    c->exists_kv = !empty;
    c->counted_kv = !chunk_is_empty(c);
    c->blocks_kv = chunk_data_blocks(c);
    cs->n_chunks_kv += c->counted_kv;
    cs->n_blocks_kv += c->blocks_kv;
    cs->n_stubs_kv -= c->stubs_kv;
    c->stubs_kv = chunk_stubs(c);
    cs->n_stubs_kv += c->stubs_kv;
}

int chunk_packed_read(struct chunk_store *cs, const struct chunk_key *k, uint32_t b, uint8_t *to)
{
    uint8_t key[CHUNK_KEY_BYTES + 1];
    struct kv_value v = {0};
    int r;

    chunk_key_put(key, 'd', k);
    key[CHUNK_KEY_BYTES] = (uint8_t)b;
    r = kv_get(cs->kv, slice_of(key, sizeof key), &v);
    if (r < 0)
        return cs_kv_trouble(cs, r);
    if (v.len > BLOCK_SIZE) {
        kv_value_free(&v);
        return -TC_E_NOENT; /* not what was put there */
    }
    if (v.len)
        memcpy(to, v.data, v.len);
    memset(to + v.len, 0, BLOCK_SIZE - v.len);
    kv_value_free(&v);
    return 0;
}

/* ---- totals and position ---------------------------------------------------------------------------------- */

void cs_meta_put(struct chunk_store *cs, bool with_pos, uint64_t pos)
{
    uint64_t version = cs->older_used ? META_VERSION_OLDER : META_VERSION;
    uint8_t v[32] = {0};

    if (with_pos)
        cs->position_lost = pos == POSITION_LOST;
    if (cs->digests) { /* There are none during a salvage. */
        digests_put(cs);
        file_table_stamp(cs);
    }
    if (cs->older_used) {
        put64(v, META_VERSION_OLDER);
        put64(v + 8, cs->n_older_kv);
        kv_batch_put(cs->batch, slice_of(older_key, 2), slice_of(v, 32));
    }
    cs->stubs_used = cs->stubs_used || cs->n_stubs_kv;
    if (cs->stubs_used) {
        put64(v, META_VERSION_STUBS);
        put64(v + 8, cs->n_stubs_kv);
        kv_batch_put(cs->batch, slice_of(stubs_key, 2), slice_of(v, 32));
        put64(v, cs->n_gaps || cs->position_lost ? META_VERSION_STUBS_AND_GAPS : META_VERSION_STUBS);
    } else if (cs->fragments->totals.rows) {
        put64(v, cs->n_gaps || cs->position_lost ? META_VERSION_FRAGMENTS_AND_GAPS : META_VERSION_FRAGMENTS);
    } else {
        put64(v, cs->n_gaps || cs->position_lost ? META_VERSION_GAPS : version);
    }
    if (cs->n_file_gaps)
        put64(v, META_VERSION_FILE_GAPS);
    put64(v + 8, cs->n_chunks_kv);
    put64(v + 16, cs->n_blocks_kv);
    put64(v + 24, cs->file_last);
    kv_batch_put(cs->batch, slice_of("mt", 2), slice_of(v, 32));
    if (!with_pos)
        return;
    put64(v, version);
    put64(v + 8, pos);
    put64(v + 16, cs->gc_cursor);
    put64(v + 24, 0);
    kv_batch_put(cs->batch, slice_of(meta_key, 1), slice_of(v, 32));
}

int cs_index_probe(struct chunk_store *cs)
{
    if (cs->failed)
        return cs->fail_err;
    cs_meta_put(cs, false, 0);
    return kv_write(cs->kv, cs->batch);
}

int cs_index_commit(struct chunk_store *cs)
{
    int r = kv_write(cs->kv, cs->batch);

    if (r < 0)
        cs_fail(cs, r, "index write failed");
    return r;
}

/* 1: found; 0: absent. */
static int meta_read(struct chunk_store *cs, struct slice key, uint64_t *a, uint64_t *b, uint64_t *c)
{
    struct kv_value v = {0};
    int r = kv_get(cs->kv, key, &v);

    if (r == -TC_E_NOENT)
        return 0;
    if (r < 0)
        return r;
    r = v.len == 32 ? 1 : -TC_E_DAMAGED;
    if (r == 1 && get64(v.data) > META_VERSION_FILE_GAPS)
        r = -TC_E_VERSION;
    if (r == 1) {
        *a = get64(v.data + 8);
        *b = get64(v.data + 16);
        *c = get64(v.data + 24);
    }
    kv_value_free(&v);
    return r;
}

int cs_meta_load(struct chunk_store *cs, uint64_t *ret_pos)
{
    uint64_t rest;
    int r;

    *ret_pos = 0;
    r = meta_read(cs, slice_of(FRAGMENT_TOTALS_KEY, 2), &cs->fragments->totals.rows, &cs->fragments->totals.bytes, &cs->fragments->losses);
    if (r > 0)
        r = fragment_layouts_load(cs);
    if (r < 0)
        return r;
    r = meta_read(cs, slice_of(older_key, 2), &cs->n_older_kv, &rest, &rest);
    if (r < 0)
        return r;
    cs->older_used = r == 1;
    cs->n_older = cs->n_older_kv;
    r = meta_read(cs, slice_of(stubs_key, 2), &cs->n_stubs_kv, &rest, &rest);
    if (r < 0)
        return r;
    cs->stubs_used = r == 1;
    cs->n_stubs = cs->n_stubs_kv;
    r = meta_read(cs, slice_of("mt", 2), &cs->n_chunks_kv, &cs->n_blocks_kv, &cs->file_last);
    if (r < 0)
        return r;
    r = meta_read(cs, slice_of(meta_key, 1), ret_pos, &cs->gc_cursor, &rest);
    if (r < 0)
        return r;
    cs->position_lost = *ret_pos == POSITION_LOST;
    cs->n_chunks = cs->n_chunks_kv;
    cs->n_blocks = cs->n_blocks_kv;
    return 0;
}

/* A snapshot has the rows that the totals were of at that moment, whatever is written meanwhile. */
void chunk_store_recount_begin(struct chunk_store *cs, struct chunk_recount *rc)
{
    *rc = (struct chunk_recount){.chunks = cs->n_chunks_kv, .blocks = cs->n_blocks_kv, .older = cs->n_older_kv, .stubs = cs->n_stubs_kv,
                                 .fragments = cs->fragments->totals, .snap = kv_snapshot_new(cs->kv)};
}

void chunk_store_recount_run(struct chunk_store *cs, struct chunk_recount *rc)
{
    struct kv_iter *it = kv_iter_new(cs->kv, rc->snap, slice_of("c", 1), slice_of("d", 1));

    rc->whole = true;
    for (; kv_iter_valid(it); kv_iter_next(it)) {
        struct chunk_key key;
        struct row_summary row;

        if (kv_iter_key(it).len != CHUNK_KEY_BYTES)
            continue;
        chunk_key_get(kv_iter_key(it).data, &key);
        if (!row_count(kv_iter_value(it), &row)) { /* what it counted for nobody knows */
            rc->whole = false;
            break;
        }
        rc->found_chunks += row.any;
        rc->found_blocks += row.blocks;
        rc->found_stubs += row.stubs;
        rc->found_older += key.gen ? row.blocks : 0;
    }
    rc->whole = kv_iter_error(it) == 0 && rc->whole;
    kv_iter_free(it);
    if (fragment_totals_count(cs, rc->snap, &rc->found_fragments) < 0)
        rc->found_fragments = rc->fragments;
}

static int correct_fragment_totals(struct chunk_store *cs, const struct chunk_recount *rc)
{
    if (!fragment_totals_correct(cs, rc))
        return 0;
    fragment_totals_put(cs);
    cs_meta_put(cs, false, 0);
    return cs_index_commit(cs);
}

void chunk_store_recount_end(struct chunk_store *cs, struct chunk_recount *rc)
{
    kv_snapshot_free(cs->kv, rc->snap);
    rc->snap = NULL;
    if (cs->kv_read_only || cs->failed || correct_fragment_totals(cs, rc) < 0)
        return;
    if (!rc->whole ||
        (rc->found_chunks == rc->chunks && rc->found_blocks == rc->blocks && rc->found_older == rc->older && rc->found_stubs == rc->stubs))
        return;
    LOG_WARN("storage", "corrected wrong totals in the index",
             "chunks=%llu counted=%llu blocks=%llu counted_blocks=%llu", (unsigned long long)rc->chunks,
             (unsigned long long)rc->found_chunks, (unsigned long long)rc->blocks, (unsigned long long)rc->found_blocks);
    cs->n_chunks += rc->found_chunks - rc->chunks; /* modulo 2^64: it may be less */
    cs->n_chunks_kv += rc->found_chunks - rc->chunks;
    cs->n_blocks += rc->found_blocks - rc->blocks;
    cs->n_blocks_kv += rc->found_blocks - rc->blocks;
    cs->n_older += rc->found_older - rc->older;
    cs->n_older_kv += rc->found_older - rc->older;
    cs->n_stubs += rc->found_stubs - rc->stubs;
    cs->n_stubs_kv += rc->found_stubs - rc->stubs;
    cs_meta_put(cs, false, 0);
    (void)cs_index_commit(cs);
}
