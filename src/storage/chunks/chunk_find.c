/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements chunk_find.h with the *file table*, which lists the live chunks by inode and index. The rows of the chunks themselves are
 * ordered by placement group, so without it a search has to look into every group.
 *
 * Invariants, once the table is complete:
 *  - a live chunk has an entry in the table exactly if it has a row, and the two are written and deleted in the same batch;
 *  - a dirty chunk without a row has its entry in a tree in memory instead;
 *  - chunk 0 has no entry and is looked up directly, so that small files cost nothing extra.
 *
 * Earlier releases do not maintain the table, and a salvage does not copy it. Both are detected as they are for the digests
 * (chunk_digests.c), and the table is then rebuilt in the background. Meanwhile, searches go through the placement groups.
 *
 *   CLEARING ──► FILLING ──► COMPLETE
 */
#include "storage/chunks/chunk_find.h"

#include <endian.h>
#include <xxhash.h>

#include "common/base/le.h"
#include "common/base/log.h"
#include "common/store/kv_tree.h"
#include "storage/chunks/chunk_impl.h"

#define ENTRY_BYTES 13
#define STAMP_BYTES (8 + CHUNK_KEY_BYTES)
#define STRIDE_MIN 32768u                   /* This bounds the tombstones that one move of an iterator can pass in a file of 1 TiB ... */
#define STRIDE_DIVISOR 32u                  /* ... and beyond that, the number of iterators grows only with the logarithm of the size. */
#define REBUILD_PAUSE_NS (5 * NS_PER_MS)    /* leaves the loop and the disk to clients */
#define REBUILD_FULL_PAUSE_NS (2 * NS_PER_S) /* between checks for free space */

enum { CLEARING = 'i', FILLING = 'c', COMPLETE = 0 };

static const char stamp_key[] = "mi";

struct file_table {
    struct chunk_store *cs;
    struct kv_node *unwritten;
    uint8_t cursor[CHUNK_KEY_BYTES]; /* the next key of the rebuild, whose first byte is therefore its state */
    struct env_timer timer;
};

static struct slice entry_key(uint8_t out[ENTRY_BYTES], uint64_t ino, uint32_t index)
{
    uint64_t ino_be = htobe64(ino);
    uint32_t index_be = htobe32(index);

    out[0] = 'i';
    memcpy(out + 1, &ino_be, sizeof ino_be);
    memcpy(out + 9, &index_be, sizeof index_be);
    return slice_of(out, ENTRY_BYTES);
}

static uint32_t entry_index(struct slice key)
{
    uint32_t index_be;

    memcpy(&index_be, key.data + 9, sizeof index_be);
    return be32toh(index_be);
}

static bool needs_entry(const struct chunk_key *key)
{
    return key->index && !key->gen;
}

/* This must agree with map_pg_of(). */
struct chunk_key chunk_key_of(uint64_t ino, uint32_t index, uint32_t pg_count)
{
    uint8_t bytes[12];

    put64(bytes, ino);
    put32(bytes + 8, index);
    return (struct chunk_key){XXH3_64bits(bytes, sizeof bytes) % pg_count, ino, index, 0};
}

/* ---- following the rows ---- */

bool file_table_is_complete(const struct chunk_store *cs)
{
    return cs->file_table->cursor[0] == COMPLETE;
}

void file_table_set(struct chunk_store *cs, struct chunk *c, enum chunk_entry entry)
{
    struct file_table *t = cs->file_table;
    uint8_t key[ENTRY_BYTES];

    if (needs_entry(&c->key) && c->entry != ENTRY_IN_MEMORY && entry == ENTRY_IN_MEMORY)
        t->unwritten = kv_tree_put(t->unwritten, entry_key(key, c->key.ino, c->key.index), slice_of("", 0));
    else if (needs_entry(&c->key) && c->entry == ENTRY_IN_MEMORY && entry != ENTRY_IN_MEMORY)
        t->unwritten = kv_tree_del(t->unwritten, entry_key(key, c->key.ino, c->key.index));
    c->entry = (uint8_t)entry;
}

void file_table_add(struct chunk_store *cs, const struct chunk_key *key)
{
    uint8_t bytes[ENTRY_BYTES];

    if (needs_entry(key))
        kv_batch_put(cs->batch, entry_key(bytes, key->ino, key->index), slice_of("", 0));
}

void file_table_row_put(struct chunk_store *cs, struct chunk *c, bool deleted)
{
    uint8_t key[ENTRY_BYTES];

    if (!deleted && c->entry != ENTRY_STORED)
        file_table_add(cs, &c->key);
    else if (deleted && c->exists_kv && needs_entry(&c->key))
        kv_batch_del(cs->batch, entry_key(key, c->key.ino, c->key.index));
    file_table_set(cs, c, deleted ? ENTRY_NONE : ENTRY_STORED);
}

void file_table_stamp(struct chunk_store *cs)
{
    uint8_t v[STAMP_BYTES];

    put64(v, cs->file_last);
    memcpy(v + 8, cs->file_table->cursor, CHUNK_KEY_BYTES);
    kv_batch_put(cs->batch, slice_of(stamp_key, 2), slice_of(v, sizeof v));
}

/* ---- rebuilding ---- */

static void rebuild_enter(struct file_table *t, uint8_t state)
{
    memset(t->cursor, 0, sizeof t->cursor);
    t->cursor[0] = state;
}

static int rebuild_step(struct file_table *t)
{
    struct chunk_store *cs = t->cs;
    const struct work_budget budget = work_budget();
    const uint8_t state = t->cursor[0], end = state + 1;
    size_t key_bytes = state == CLEARING ? ENTRY_BYTES : CHUNK_KEY_BYTES;
    struct kv_iter *it = kv_iter_new(cs->kv, NULL, slice_of(t->cursor, key_bytes), slice_of(&end, 1));
    bool any = false;
    int r;

    for (; kv_iter_valid(it); kv_iter_next(it)) {
        struct slice row = kv_iter_key(it);
        struct chunk_key key;

        if (row.len != key_bytes)
            continue;
        memcpy(t->cursor, row.data, key_bytes);
        if (any && !work_left(&budget))
            break;
        any = true;
        if (state == CLEARING) {
            kv_batch_del(cs->batch, row);
        } else {
            chunk_key_get(row.data, &key);
            file_table_add(cs, &key);
        }
    }
    r = cs_kv_trouble(cs, kv_iter_error(it));
    if (r == 0 && !kv_iter_valid(it))
        rebuild_enter(t, state == CLEARING ? FILLING : COMPLETE);
    kv_iter_free(it);
    cs_meta_put(cs, false, 0);
    if (kv_write(cs->kv, cs->batch) < 0) {
        rebuild_enter(t, CLEARING); /* The cursor has passed entries that were not written. */
        return -TC_E_NOSPC;
    }
    return r;
}

static void rebuild_fire(struct env_timer *timer)
{
    struct file_table *t = container_of(timer, struct file_table, timer);
    struct chunk_store *cs = t->cs;
    int r;

    if (cs->failed)
        return;
    r = cs_short(cs) ? -TC_E_NOSPC : rebuild_step(t);
    if (file_table_is_complete(cs))
        LOG_INFO("storage", "rebuilt the table of each file's chunks", "dir=%s", cs->kv_dir);
    else
        env_timer_set(cs->env, timer, env_now(cs->env) + (r < 0 ? REBUILD_FULL_PAUSE_NS : REBUILD_PAUSE_NS));
}

int file_table_open(struct chunk_store *cs)
{
    struct file_table *t = cs->file_table = tc_calloc(1, sizeof(*t));
    struct kv_value v = {0};
    int r = kv_get(cs->kv, slice_of(stamp_key, 2), &v);

    t->cs = cs;
    t->timer.fn = rebuild_fire;
    if (r < 0 && r != -TC_E_NOENT)
        return r;
    if (v.len == STAMP_BYTES && get64(v.data) == cs->file_last && (v.data[8] == FILLING || v.data[8] == COMPLETE))
        memcpy(t->cursor, v.data + 8, CHUNK_KEY_BYTES);
    else if (cs->file_last) /* Otherwise the index is new. */
        rebuild_enter(t, CLEARING);
    kv_value_free(&v);
    if (!file_table_is_complete(cs))
        env_timer_set(cs->env, &t->timer, env_now(cs->env));
    return 0;
}

void file_table_close(struct chunk_store *cs)
{
    if (!cs->file_table)
        return;
    ASSERT(!cs->file_table->unwritten);
    env_timer_cancel(cs->env, &cs->file_table->timer);
    free(TAKE(cs->file_table));
}

/* ---- searching ---- */

void chunk_find_init(struct chunk_find *f, uint64_t ino, uint32_t from, uint32_t to, uint32_t pg_count)
{
    ASSERT(pg_count > 0);
    f->ino = ino;
    f->pg_count = pg_count;
    f->from = MIN(from, to);
    f->to = to;
    f->page = 1;
    f->by_group = false;
    f->pg = f->at = f->n = 0;
}

/* Lowers @end to the point from which a full page has no use for further chunks. */
static uint32_t page_end(const struct chunk_find *f, uint32_t end)
{
    return f->n == f->page ? MIN(end, f->found[f->n - 1] + 1) : end;
}

/* Keeps the page ascending. If it is full, the highest index is left for the next page. */
static void page_add(struct chunk_find *f, uint32_t index)
{
    uint32_t at = f->n;

    while (at && f->found[at - 1] > index)
        at--;
    if (at == f->page || (at && f->found[at - 1] == index))
        return;
    f->n = MIN(f->n + 1, f->page);
    memmove(f->found + at + 1, f->found + at, (f->n - at - 1) * sizeof(*f->found));
    f->found[at] = index;
}

static void add_unwritten(const struct chunk_store *cs, struct chunk_find *f, uint32_t end)
{
    uint8_t key[ENTRY_BYTES];
    struct kv_tree_pos pos;

    kv_tree_seek(&pos, cs->file_table->unwritten, entry_key(key, f->ino, f->from));
    for (; pos.depth > 0 && slice_cmp(kv_tree_key(&pos), entry_key(key, f->ino, page_end(f, end))) < 0; kv_tree_next(&pos)) {
        work_count(WORK_ITEMS, 1);
        page_add(f, entry_index(kv_tree_key(&pos)));
    }
}

static int search_one(struct chunk_store *cs, struct chunk_find *f)
{
    const struct chunk_key key = chunk_key_of(f->ino, f->from, f->pg_count);
    int r = chunk_exists(cs, &key);

    if (r > 0)
        page_add(f, key.index);
    f->from += r >= 0;
    return MIN(r, 0);
}

static int search_table(struct chunk_store *cs, struct chunk_find *f)
{
    uint32_t end = f->from + MIN(f->to - f->from, MAX(STRIDE_MIN, f->from / STRIDE_DIVISOR));
    uint8_t first[ENTRY_BYTES], last[ENTRY_BYTES];
    struct kv_iter *it = kv_iter_new(cs->kv, NULL, entry_key(first, f->ino, f->from), entry_key(last, f->ino, end));
    int r;

    for (; kv_iter_valid(it); kv_iter_next(it)) {
        if (kv_iter_key(it).len == ENTRY_BYTES)
            page_add(f, entry_index(kv_iter_key(it)));
        if (f->n == f->page)
            break;
    }
    r = cs_kv_trouble(cs, kv_iter_error(it));
    kv_iter_free(it);
    if (r < 0)
        return r;
    add_unwritten(cs, f, end);
    f->from = page_end(f, end);
    if (f->n == f->page)
        f->page = MIN(4 * f->page, FIND_PAGE_MAX);
    return 0;
}

/* Memory comes first, because a chunk that leaves it during the search has a row by then. */
static int search_group(struct chunk_store *cs, struct chunk_find *f)
{
    uint8_t first[CHUNK_KEY_BYTES], last[CHUNK_KEY_BYTES];
    struct chunk_key key;
    struct kv_iter *it;
    int r;

    if (!f->by_group) {
        f->by_group = true;
        f->pg = 0;
        f->page = FIND_PAGE_MAX;
        add_unwritten(cs, f, f->to);
    }
    work_count(WORK_GROUPS, 1);
    chunk_key_put(first, 'c', &(struct chunk_key){f->pg, f->ino, f->from, 0});
    chunk_key_put(last, 'c', &(struct chunk_key){f->pg, f->ino, page_end(f, f->to), 0});
    it = kv_iter_new(cs->kv, NULL, slice_of(first, sizeof first), slice_of(last, sizeof last));
    while (kv_iter_valid(it)) {
        if (kv_iter_key(it).len != CHUNK_KEY_BYTES) {
            kv_iter_next(it);
            continue;
        }
        chunk_key_get(kv_iter_key(it).data, &key);
        page_add(f, key.index);
        if (key.index + 1 >= page_end(f, f->to))
            break;
        chunk_key_put(first, 'c', &(struct chunk_key){f->pg, f->ino, key.index + 1, 0}); /* This skips the chunk's history. */
        kv_iter_seek(it, slice_of(first, sizeof first));
    }
    r = cs_kv_trouble(cs, kv_iter_error(it));
    kv_iter_free(it);
    if (r == 0 && ++f->pg == f->pg_count) {
        f->by_group = false;
        f->from = page_end(f, f->to);
    }
    return r;
}

int chunk_store_find(struct chunk_store *cs, struct chunk_find *f, const struct work_budget *budget, struct chunk_key *ret_key)
{
    bool complete = file_table_is_complete(cs);

    while (f->by_group || f->at == f->n) {
        int r;

        if (f->from == f->to)
            return 0;
        if (budget && !work_left(budget))
            return -TC_E_AGAIN;
        if (!f->by_group)
            f->at = f->n = 0;
        if (!f->by_group && (f->from == 0 || f->to - f->from <= (complete ? 1 : MAX(f->pg_count, TRIM_CHUNKS_MAX))))
            r = search_one(cs, f);
        else if (!f->by_group && complete)
            r = search_table(cs, f);
        else
            r = search_group(cs, f);
        if (r < 0)
            return r;
    }
    if (budget && !work_left(budget))
        return -TC_E_AGAIN;
    work_count(WORK_ITEMS, 1);
    *ret_key = chunk_key_of(f->ino, f->found[f->at++], f->pg_count);
    return 1;
}
