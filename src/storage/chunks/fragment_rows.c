/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of fragments. A journal record has a whole row or its deletion, and is written to the index as soon as it is durable. A replay
 * may therefore start at any earlier position, and a checkpoint has nothing to merge. Applying a record never touches a file.
 */
#include "storage/chunks/fragment_rows.h"

#include <xxhash.h>

#include "common/base/le.h"
#include "common/wire/map_work.h"
#include "storage/stripes/stripe_format.h"

#define LAYOUT_TOTALS_KEY "ml"

enum { ROW_VERSION = 1, TOTALS_VERSION = 1, LAYOUT_TOTALS_BYTES = 24 };
enum { AT_STATE = 1, AT_BLOCKS = 2, AT_HEADER_BYTES = 4, AT_FILE = 8, ROW_HEAD = 16, SUM_BYTES = 8 };
enum { RECORD_AT_ROW = REC_HEAD + FRAGMENT_KEY_BYTES };
enum { REPLAY_SURCHARGE = 1024 }; /* This limits the number of records that a read-only index has to keep in memory. */

/* ---- rows and records ---- */

static uint64_t row_checksum(const uint8_t *key, const uint8_t *row, size_t len)
{
    return XXH3_64bits_withSeed(row, len - SUM_BYTES, XXH3_64bits(key, FRAGMENT_KEY_BYTES));
}

static struct fragment_entry row_decode(const uint8_t *key, struct slice row)
{
    const struct fragment_entry lost = {.key = fragment_key_decode(key), .file = FRAGMENT_FILE_UNKNOWN};
    const uint8_t *p = row.data;
    size_t sums, header;

    if (row.len < ROW_HEAD + SUM_BYTES || get64(p + row.len - SUM_BYTES) != row_checksum(key, p, row.len))
        return lost;
    sums = get_le(p + AT_BLOCKS, 2) * SUM_BYTES;
    header = get32(p + AT_HEADER_BYTES);
    if (p[0] != ROW_VERSION || p[AT_STATE] > FRAGMENT_CORRUPT || row.len != ROW_HEAD + sums + header + SUM_BYTES)
        return lost;
    return (struct fragment_entry){lost.key, p[AT_STATE], get64(p + AT_FILE), {p + ROW_HEAD, sums}, {p + ROW_HEAD + sums, header}};
}

struct buf *fragment_record_new(const struct fragment_key *key, const struct fragment_entry *e)
{
    const size_t len = e ? ROW_HEAD + e->sums.len + e->header.len + SUM_BYTES : 0;
    struct buf *record = buf_new((uint32_t)(RECORD_AT_ROW + len));
    uint8_t *p = record->data + RECORD_AT_ROW;

    record->len = (uint32_t)(RECORD_AT_ROW + len);
    rec_put_head(record->data, REC_FRAGMENT, 1);
    (void)fragment_key_encode(key, record->data + REC_HEAD);
    if (!e)
        return record;
    p[0] = ROW_VERSION;
    p[AT_STATE] = (uint8_t)e->state;
    put_le(p + AT_BLOCKS, e->sums.len / SUM_BYTES, 2);
    put32(p + AT_HEADER_BYTES, (uint32_t)e->header.len);
    put64(p + AT_FILE, e->file);
    if (e->sums.len)
        memcpy(p + ROW_HEAD, e->sums.data, e->sums.len);
    if (e->header.len)
        memcpy(p + ROW_HEAD + e->sums.len, e->header.data, e->header.len);
    put64(p + len - SUM_BYTES, row_checksum(record->data + REC_HEAD, p, len));
    return record;
}

static struct slice record_key(const struct buf *record)
{
    return slice_of(record->data + REC_HEAD, FRAGMENT_KEY_BYTES);
}

/* It is empty for a deletion. */
static struct slice record_row(const struct buf *record)
{
    return slice_of(record->data + RECORD_AT_ROW, record->len - RECORD_AT_ROW);
}

/* ---- records that a read-only index cannot take ---- */

/* Finds the first record at or after @key, and returns whether it has that key. */
static bool records_find(const struct fragment_records *records, struct slice key, uint32_t *out)
{
    *out = 0;
    for (uint32_t end = records->n; *out < end;) {
        const uint32_t middle = *out + (end - *out) / 2;

        if (slice_cmp(record_key(records->items[middle]), key) < 0)
            *out = middle + 1;
        else
            end = middle;
    }
    return *out < records->n && slice_cmp(record_key(records->items[*out]), key) == 0;
}

static void records_put(struct fragment_records *records, struct buf *record)
{
    uint32_t at;

    if (records_find(records, record_key(record), &at)) {
        buf_unref(records->items[at]);
    } else {
        records->items = tc_realloc(records->items, (records->n + 1) * sizeof(struct buf *));
        memmove(records->items + at + 1, records->items + at, (records->n++ - at) * sizeof(struct buf *));
    }
    records->items[at] = record;
}

void fragment_records_fini(struct fragment_records *records)
{
    while (records->n)
        buf_unref(records->items[--records->n]);
    free(TAKE(records->items));
}

/* ---- single rows ---- */

int fragment_row_get(struct chunk_store *cs, const struct fragment_key *key, struct buf **value, struct fragment_entry *out)
{
    const struct fragment_records *unwritten = &cs->fragments->unwritten;
    uint8_t bytes[FRAGMENT_KEY_BYTES];
    struct kv_value v = {0};
    struct slice row;
    uint32_t at;
    int r;

    *out = (struct fragment_entry){.key = *key};
    if (records_find(unwritten, fragment_key_encode(key, bytes), &at)) {
        row = record_row(unwritten->items[at]);
        r = row.len ? 0 : -TC_E_NOENT;
    } else {
        r = kv_get(cs->kv, slice_of(bytes, sizeof bytes), &v);
        row = slice_of(v.data, v.len);
    }
    if (r < 0)
        return r == -TC_E_NOENT ? 0 : cs_kv_trouble(cs, r);
    *value = buf_copy(row.len ? row.data : "", (uint32_t)row.len);
    *out = row_decode(bytes, slice_of((*value)->data, row.len));
    kv_value_free(&v);
    return 1;
}

static uint64_t file_bytes(const struct fragment_entry *e)
{
    return e->sums.len ? e->sums.len / SUM_BYTES * BLOCK_SIZE + fragment_trailer_bytes(e->header.len) : 0;
}

static struct layout_usage usage_of(const struct fragment_entry *e)
{
    struct layout_usage u = {group_layout(e->key.group), file_bytes(e), 0};
    struct stripe_header h;

    if (e->header.len && stripe_header_decode(e->header, &h) == 0)
        u.shares = (uint64_t)h.n_blocks * BLOCK_SHARES / (h.k + h.m);
    return u;
}

static void usage_change(struct fragment_usage *totals, struct layout_usage u, bool add)
{
    struct layout_usage *slot = NULL;

    for (struct layout_usage *at = totals->layouts; at < totals->layouts + LAYOUT_USAGE_SLOTS; at++) {
        if (at->layout == u.layout || (!slot && !at->bytes && !at->shares))
            slot = at;
    }
    if (!slot || (!u.bytes && !u.shares))
        return;
    slot->layout = u.layout;
    slot->bytes = add ? slot->bytes + u.bytes : slot->bytes - MIN(slot->bytes, u.bytes);
    slot->shares = add ? slot->shares + u.shares : slot->shares - MIN(slot->shares, u.shares);
}

int fragment_record_apply(struct chunk_store *cs, struct slice record)
{
    const uint8_t *key = (const uint8_t *)record.data + REC_HEAD;
    struct fragment_usage *totals = &cs->fragments->totals;
    struct fragment_entry old, e;
    struct buf *value = NULL;
    struct slice row;
    int found;

    if (record.len < RECORD_AT_ROW || key[0] != FRAGMENT_TABLE)
        return -TC_E_DAMAGED;
    row = slice_of(key + FRAGMENT_KEY_BYTES, record.len - RECORD_AT_ROW);
    e = row_decode(key, row);
    if (cs->failed)
        return cs->fail_err;
    found = fragment_row_get(cs, &e.key, &value, &old);
    if (found < 0)
        return found;
    totals->rows += (row.len > 0) - MIN(totals->rows, (uint64_t)found);
    totals->bytes += file_bytes(&e) - MIN(totals->bytes, file_bytes(&old));
    usage_change(totals, usage_of(&old), false);
    usage_change(totals, usage_of(&e), true);
    buf_unref(value);
    if (e.file != FRAGMENT_FILE_UNKNOWN)
        cs->file_last = MAX(cs->file_last, e.file);
    cs->replay_bytes += record.len + REPLAY_SURCHARGE;
    if (cs->kv_read_only) {
        records_put(&cs->fragments->unwritten, buf_copy(record.data, (uint32_t)record.len));
        return 0;
    }
    if (row.len)
        kv_batch_put(cs->batch, slice_of(key, FRAGMENT_KEY_BYTES), row);
    else
        kv_batch_del(cs->batch, slice_of(key, FRAGMENT_KEY_BYTES));
    fragment_totals_put(cs);
    cs_meta_put(cs, false, 0);
    return cs_index_commit(cs);
}

/* A crash can leave several files with one key, and only reading them shows which is complete. */
int fragment_row_trace(struct chunk_store *cs, const struct fragment_key *key, uint64_t file)
{
    struct buf *value = NULL, *record;
    struct fragment_entry e;
    const int found = fragment_row_get(cs, key, &value, &e);

    buf_unref(value);
    if (found < 0 || e.header.len || e.file == file || e.file == FRAGMENT_FILE_UNKNOWN)
        return MIN(found, 0);
    record = fragment_record_new(key, &(struct fragment_entry){.file = found ? FRAGMENT_FILE_UNKNOWN : file});
    kv_batch_put(cs->batch, record_key(record), record_row(record));
    buf_unref(record);
    return kv_write(cs->kv, cs->batch);
}

/* ---- ranges of rows ---- */

void fragment_view_open(struct chunk_store *cs, const struct fragment_key *from, enum fragment_range range, struct fragment_view *out)
{
    const struct fragment_records *unwritten = &cs->fragments->unwritten;
    const struct fragment_key last = {range >= FRAGMENTS_OF_GROUP ? from->group : UINT64_MAX,
                                      range >= FRAGMENTS_OF_INODE ? from->ino : UINT64_MAX, {UINT64_MAX, UINT64_MAX},
                                      range >= FRAGMENTS_OF_SPAN ? from->span : UINT32_MAX, UINT8_MAX};
    uint32_t at, end;

    *out = (struct fragment_view){.snapshot = kv_snapshot_new(cs->kv)};
    (void)fragment_key_encode(&last, out->to);
    (void)records_find(unwritten, fragment_key_encode(from, out->from), &at);
    (void)records_find(unwritten, slice_of(out->to, sizeof out->to), &end);
    work_count(WORK_ITEMS, (end - at) / SCANNED_PER_UNIT);
    out->unwritten.items = tc_calloc(end - at + 1, sizeof(struct buf *));
    while (at < end)
        out->unwritten.items[out->unwritten.n++] = buf_ref(unwritten->items[at++]);
}

int fragment_view_scan(struct chunk_store *cs, const struct fragment_view *v, fragment_entry_fn *fn, void *arg)
{
    struct kv_iter *it = kv_iter_new(cs->kv, v->snapshot, slice_of(v->from, sizeof v->from), slice_of(v->to, sizeof v->to));
    bool wanted = true;
    int r = 0;

    for (uint32_t at = 0; wanted && r == 0 && (kv_iter_valid(it) || at < v->unwritten.n);) {
        const bool has_record = at < v->unwritten.n;
        const int order = !has_record ? -1 : kv_iter_valid(it) ? slice_cmp(kv_iter_key(it), record_key(v->unwritten.items[at])) : 1;
        const struct slice key = order < 0 ? kv_iter_key(it) : record_key(v->unwritten.items[at]);
        const struct slice row = order < 0 ? kv_iter_value(it) : record_row(v->unwritten.items[at++]);

        if (key.len != FRAGMENT_KEY_BYTES) {
            r = -TC_E_VERSION;
        } else if (order < 0 || row.len) {
            const struct fragment_entry e = row_decode(key.data, row);

            wanted = fn(arg, &e);
        }
        if (order <= 0 && wanted)
            kv_iter_next(it);
    }
    r = r < 0 ? r : kv_iter_error(it);
    kv_iter_free(it);
    return r;
}

void fragment_view_close(struct chunk_store *cs, struct fragment_view *v)
{
    if (v->snapshot)
        kv_snapshot_free(cs->kv, TAKE(v->snapshot));
    fragment_records_fini(&v->unwritten);
}

int fragment_rows_each(struct chunk_store *cs, fragment_entry_fn *fn, void *arg)
{
    struct fragment_view v;
    int r;

    fragment_view_open(cs, &(struct fragment_key){0}, FRAGMENTS_ALL, &v);
    r = fragment_view_scan(cs, &v, fn, arg);
    fragment_view_close(cs, &v);
    return r;
}

/* ---- totals ---- */

void fragment_totals_put(struct chunk_store *cs)
{
    const struct layout_usage *all = cs->fragments->totals.layouts;
    uint8_t row[32], layouts[LAYOUT_USAGE_SLOTS * LAYOUT_TOTALS_BYTES] = {0}, *end = layouts;

    for (const struct layout_usage *u = all; u < all + LAYOUT_USAGE_SLOTS && u->layout; u++, end += LAYOUT_TOTALS_BYTES) {
        put64(end, u->layout);
        put64(end + 8, u->bytes);
        put64(end + 16, u->shares);
    }
    kv_batch_put(cs->batch, slice_of(LAYOUT_TOTALS_KEY, 2), slice_of(layouts, (size_t)(end - layouts)));
    put64(row, TOTALS_VERSION);
    put64(row + 8, cs->fragments->totals.rows);
    put64(row + 16, cs->fragments->totals.bytes);
    put64(row + 24, cs->fragments->losses);
    kv_batch_put(cs->batch, slice_of(FRAGMENT_TOTALS_KEY, 2), slice_of(row, sizeof row));
}

int fragment_layouts_load(struct chunk_store *cs)
{
    struct kv_value v = {0};
    const int r = kv_get(cs->kv, slice_of(LAYOUT_TOTALS_KEY, 2), &v);

    memset(cs->fragments->totals.layouts, 0, sizeof cs->fragments->totals.layouts);
    for (size_t at = 0; r == 0 && at + LAYOUT_TOTALS_BYTES <= v.len; at += LAYOUT_TOTALS_BYTES) {
        const struct layout_usage u = {get64(v.data + at), get64(v.data + at + 8), get64(v.data + at + 16)};

        usage_change(&cs->fragments->totals, u, true);
    }
    kv_value_free(&v);
    return r == -TC_E_NOENT ? 0 : r;
}

bool fragment_totals_correct(struct chunk_store *cs, const struct chunk_recount *rc)
{
    struct fragment_usage *totals = &cs->fragments->totals;
    const struct fragment_usage before = *totals;

    totals->rows += rc->found_fragments.rows - rc->fragments.rows;
    totals->bytes += rc->found_fragments.bytes - rc->fragments.bytes;
    for (uint32_t i = 0; i < LAYOUT_USAGE_SLOTS; i++)
        usage_change(totals, rc->found_fragments.layouts[i], true);
    for (uint32_t i = 0; i < LAYOUT_USAGE_SLOTS; i++)
        usage_change(totals, rc->fragments.layouts[i], false);
    return memcmp(&before, totals, sizeof before) != 0;
}

struct layout_usage fragments_of_layout(const struct chunk_store *cs, uint64_t layout)
{
    for (uint32_t i = 0; i < LAYOUT_USAGE_SLOTS; i++) {
        if (cs->fragments->totals.layouts[i].layout == layout)
            return cs->fragments->totals.layouts[i];
    }
    return (struct layout_usage){.layout = layout};
}

static bool count_row(void *arg, const struct fragment_entry *e)
{
    struct fragment_usage *totals = arg;

    totals->rows++;
    totals->bytes += file_bytes(e);
    usage_change(totals, usage_of(e), true);
    return true;
}

int fragment_totals_count(struct chunk_store *cs, struct kv_snapshot *snapshot, struct fragment_usage *out)
{
    struct fragment_view all = {.snapshot = snapshot, .from = {FRAGMENT_TABLE}, .to = {FRAGMENT_TABLE}};

    memset(all.to + 1, UINT8_MAX, FRAGMENT_KEY_BYTES);
    *out = (struct fragment_usage){0};
    return fragment_view_scan(cs, &all, count_row, out);
}

bool fragments_present(const struct chunk_store *cs)
{
    return cs->fragments->totals.rows || cs->fragments->settled < cs->fragments->appended;
}

uint64_t fragment_losses(const struct chunk_store *cs)
{
    return cs->fragments->losses;
}
