/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The key-value store on RocksDB (kv.h).
 *
 * The write-ahead log is off: the journal in front of the store is the log. One column family, so a
 * memtable flush is a prefix of the batches, never part of one. RocksDB runs two background threads of
 * its own (one flush, one compaction); a kv_write() waits only when all write buffers are full and the
 * disk cannot take them.
 *
 * Memory is bounded: the block cache (which holds index and filter blocks too), and BUFFERS write
 * buffers. The cache has 16 shards: compaction uses it too, and with two the loop was seen to wait up to 121 ms for a
 * shard's mutex whose holder had lost the processor. More would make shards of a small cache too small.
 *
 * Beside RocksDB's own files the directory has FORMAT, one line "tercet kv 1".
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <rocksdb/c.h>

#include "common/base/log.h"
#include "common/base/work.h"
#include "common/env/vfs_tree.h"
#include "common/store/space_reserve.h"
#include "common/store/kv_impl.h"
#include "common/store/kv_rocks_files.h"
#include "common/store/kv_tombstones.h"

enum { BUFFERS = 4, CACHE_SHARD_BITS = 4, OPEN_FILES_MAX = 256, ERROR_TEXT_MAX = 200 };
#define CACHE_BYTES (UINT64_C(64) << 20)
#define BUFFER_BYTES (UINT64_C(32) << 20)
#define BUFFER_PER_FILTER 64 /* A Bloom filter of about ten bits per row spares most reads the search of a write buffer. */
#define FLUSH_MORE (UINT64_C(2) << 20)     /* what a flush writes beside the table: names, versions */
#define COMPACT_NEEDS (UINT64_C(192) << 20) /* what a compaction writes, most of the time: within what a store keeps free */
#define COMPACT_ALL_MAX (UINT64_C(4) << 30) /* larger stores are not compacted in one go: a minute, perhaps */
#define TABLES "rocksdb.total-sst-files-size"
#define SLOWDOWN_FILES "60"
#define STOP_FILES "120"
#define SLOWDOWN_SOON 20
#define COMPACT_FILES 4 /* in level 0, at which RocksDB would begin a compaction */
#define RECLAIM_ROUNDS 8 /* Each moves the deletions down one level. A snapshot can keep them for ever, hence the limit. */

enum compaction {
    BY_ITSELF,
    HELD,     /* when told to only, for want of room */
    RELEASED, /* and again, with more files than usual */
};

struct kv_rocks {
    struct kv kv;
    char *path;
    struct vfs *vfs;
    bool read_only;
    bool postponed; /* compact_by_room() has to look again after the compaction that is running */
    unsigned rounds; /* of compaction that may still be started for the rows that were deleted */
    enum compaction compacts;
    _Atomic uint64_t removed; /* rows, since it was told to last */
    struct tombstones *tombstones; /* NULL unless kv_options.metadata is set */
    uint64_t filter_bytes;         /* of each write buffer */
    rocksdb_t *db;
    rocksdb_cache_t *cache;
    rocksdb_options_t *options;
    rocksdb_readoptions_t *read;
    rocksdb_writeoptions_t *write;
    rocksdb_flushoptions_t *flush;
};

struct rocks_batch {
    struct kv_batch batch;
    rocksdb_writebatch_t *wb;
};

struct rocks_iter {
    struct kv_iter iter;
    rocksdb_iterator_t *it;
    rocksdb_readoptions_t *read;
    char *from, *to; /* RocksDB borrows the bounds */
};

struct kv_snapshot {
    const rocksdb_snapshot_t *snap;
};

static struct kv_rocks *rocks_of(struct kv *kv)
{
    return container_of(kv, struct kv_rocks, kv);
}

static struct rocks_batch *batch_of(struct kv_batch *b)
{
    return container_of(b, struct rocks_batch, batch);
}

static struct rocks_iter *iter_of(struct kv_iter *it)
{
    return container_of(it, struct rocks_iter, iter);
}

/*
 * RocksDB gives errors as text only; the prefixes are those of its Status. Frees @err. "Invalid argument" is no damage: the
 * library lacks a compression, or does not know an option. Files are put aside for damage, so nothing else may be called that.
 */
static int error_take(const char *what, char *err)
{
    int r = -TC_E_IO;

    if (!err)
        return 0;
    if (strstr(err, "No space left") || strstr(err, "NoSpace") || strstr(err, "Disk quota exceeded"))
        r = -TC_E_NOSPC;
    else if (strstr(err, "/LOCK") || strstr(err, "lock hold by current process"))
        r = -TC_E_LOCKED_DIR;
    else if (strncmp(err, "Corruption", 10) == 0)
        r = -TC_E_DAMAGED;
    else if (strncmp(err, "Invalid argument", 16) == 0 || strncmp(err, "Not implemented", 15) == 0)
        r = -TC_E_CONFIG;
    LOG_WARN("kv", "RocksDB operation failed", "op=%s error=%s text=\"%.*s\"", what, tc_error_name(r),
             ERROR_TEXT_MAX, err);
    rocksdb_free(err);
    return r;
}

/* Charges the blocks that this thread has used since its previous call. */
static void charge_blocks(void)
{
    static _Thread_local uint64_t cached_before, read_before;
    rocksdb_perfcontext_t *perf = rocksdb_perfcontext_create();
    uint64_t cached = rocksdb_perfcontext_metric(perf, rocksdb_block_cache_hit_count);
    uint64_t read = rocksdb_perfcontext_metric(perf, rocksdb_block_read_count);

    rocksdb_perfcontext_destroy(perf);
    work_surcharge(cached - MIN(cached, cached_before), read - MIN(read, read_before));
    cached_before = cached;
    read_before = read;
}

static int rocks_get(struct kv *kv, struct slice key, struct kv_value *ret_value)
{
    struct kv_rocks *k = rocks_of(kv);
    char *err = NULL, *data;
    size_t len;

    data = rocksdb_get(k->db, k->read, key.data, key.len, &len, &err);
    if (err) { /* An error that passes must cost nothing. */
        (void)error_take("get", TAKE(err));
        data = rocksdb_get(k->db, k->read, key.data, key.len, &len, &err);
    }
    charge_blocks();
    if (err)
        return error_take("get", err);
    if (!data)
        return -TC_E_NOENT;
    *ret_value = (struct kv_value){(const uint8_t *)data, len, data};
    return 0;
}

/* ---- batches --------------------------------------------------------------------------------- */

static struct kv_batch *rocks_batch_new(struct kv *kv TC_UNUSED)
{
    struct rocks_batch *b = tc_calloc(1, sizeof *b);

    b->wb = rocksdb_writebatch_create();
    return &b->batch;
}

static void rocks_batch_free(struct kv_batch *b)
{
    rocksdb_writebatch_destroy(batch_of(b)->wb);
    free(batch_of(b));
}

static void rocks_batch_clear(struct kv_batch *b)
{
    rocksdb_writebatch_clear(batch_of(b)->wb);
}

static void rocks_batch_put(struct kv_batch *b, struct slice key, struct slice value)
{
    rocksdb_writebatch_put(batch_of(b)->wb, key.data, key.len, value.data, value.len);
}

static void note_deletion(struct kv_rocks *k, struct slice key)
{
    k->removed++;
    if (k->tombstones)
        tombstones_note(k->tombstones, key);
}

static void rocks_batch_del(struct kv_batch *b, struct slice key)
{
    note_deletion(rocks_of(b->kv), key);
    rocksdb_writebatch_delete(batch_of(b)->wb, key.data, key.len);
}

static void rocks_batch_del_once(struct kv_batch *b, struct slice key)
{
    note_deletion(rocks_of(b->kv), key);
    rocksdb_writebatch_singledelete(batch_of(b)->wb, key.data, key.len);
}

static int rocks_write(struct kv *kv, struct kv_batch *b)
{
    struct kv_rocks *k = rocks_of(kv);
    char *err = NULL;

    if (k->read_only)
        return -TC_E_NOSPC;
    rocksdb_write(k->db, k->write, batch_of(b)->wb, &err);
    return error_take("write", err);
}

/* ---- iterators and snapshots ----------------------------------------------------------------- */

static char *bound_dup(struct slice s)
{
    char *p = tc_malloc(s.len);

    memcpy(p, s.data, s.len);
    return p;
}

/* Counts the tombstones and blocks of one move of an iterator, which began when tombstones_skipped() was @before. */
static void count_move(uint64_t before)
{
    uint64_t now = tombstones_skipped();

    work_count(WORK_TOMBSTONES, now - MIN(before, now));
    charge_blocks();
}

static struct kv_iter *rocks_iter_new(struct kv *kv, struct kv_snapshot *snap, struct slice from,
                                      struct slice to)
{
    struct rocks_iter *it = tc_calloc(1, sizeof *it);
    uint64_t before = tombstones_skipped();

    it->read = rocksdb_readoptions_create();
    if (snap) { /* all of the store is read, once: what the cache has stays */
        rocksdb_readoptions_set_snapshot(it->read, snap->snap);
        rocksdb_readoptions_set_fill_cache(it->read, 0);
    }
    if (from.data) {
        it->from = bound_dup(from);
        rocksdb_readoptions_set_iterate_lower_bound(it->read, it->from, from.len);
    }
    if (to.data) {
        it->to = bound_dup(to);
        rocksdb_readoptions_set_iterate_upper_bound(it->read, it->to, to.len);
    }
    it->it = rocksdb_create_iterator(rocks_of(kv)->db, it->read);
    rocksdb_iter_seek_to_first(it->it);
    count_move(before);
    return &it->iter;
}

static void rocks_iter_free(struct kv_iter *iter)
{
    struct rocks_iter *it = iter_of(iter);

    rocksdb_iter_destroy(it->it);
    rocksdb_readoptions_destroy(it->read);
    free(it->from);
    free(it->to);
    free(it);
}

static bool rocks_iter_valid(struct kv_iter *it)
{
    return rocksdb_iter_valid(iter_of(it)->it);
}

static void rocks_iter_next(struct kv_iter *it)
{
    uint64_t before = tombstones_skipped();

    rocksdb_iter_next(iter_of(it)->it);
    count_move(before + 1); /* RocksDB also counts the row that it leaves. */
}

static void rocks_iter_seek(struct kv_iter *it, struct slice key)
{
    uint64_t before = tombstones_skipped();

    rocksdb_iter_seek(iter_of(it)->it, key.data, key.len);
    count_move(before);
}

static struct slice rocks_iter_key(struct kv_iter *it)
{
    size_t n;
    const char *p = rocksdb_iter_key(iter_of(it)->it, &n);

    return slice_of(p, n);
}

static void rocks_iter_prev(struct kv_iter *it)
{
    uint64_t before = tombstones_skipped();

    rocksdb_iter_prev(iter_of(it)->it);
    count_move(before);
}

static void rocks_iter_seek_before(struct kv_iter *it, struct slice key)
{
    uint64_t before = tombstones_skipped();

    rocksdb_iter_seek_for_prev(iter_of(it)->it, key.data, key.len);
    count_move(before);
    if (rocks_iter_valid(it) && slice_cmp(rocks_iter_key(it), key) == 0)
        rocks_iter_prev(it);
}

static struct slice rocks_iter_value(struct kv_iter *it)
{
    size_t n;
    const char *p = rocksdb_iter_value(iter_of(it)->it, &n);

    return slice_of(p, n);
}

static int rocks_iter_error(struct kv_iter *it)
{
    char *err = NULL;

    rocksdb_iter_get_error(iter_of(it)->it, &err);
    return error_take("scan", err);
}

static struct kv_snapshot *rocks_snapshot_new(struct kv *kv)
{
    struct kv_snapshot *s = tc_malloc(sizeof *s);

    s->snap = rocksdb_create_snapshot(rocks_of(kv)->db);
    return s;
}

static void rocks_snapshot_free(struct kv *kv, struct kv_snapshot *s)
{
    rocksdb_release_snapshot(rocks_of(kv)->db, s->snap);
    free(s);
}

/* ---- flush, statistics ----------------------------------------------------------------------- */

static uint64_t property(struct kv_rocks *k, const char *name)
{
    uint64_t v = 0;

    return rocksdb_property_int(k->db, name, &v) == 0 ? v : 0;
}

/* RocksDB counts the Bloom filter of a write buffer too, although it is never written. */
static uint64_t unflushed_bytes(struct kv_rocks *k)
{
    uint64_t bytes = property(k, "rocksdb.cur-size-all-mem-tables");

    return bytes - MIN(bytes, k->filter_bytes);
}

/* Files that gathered meanwhile must not stop writers when compactions begin again: the loop writes. */
static void compacts_set(struct kv_rocks *k, enum compaction how)
{
    static const char *const keys[] = {"disable_auto_compactions", "level0_slowdown_writes_trigger", "level0_stop_writes_trigger"};
    static const char *const values[][3] = {
        [BY_ITSELF] = {"false", SLOWDOWN_FILES, STOP_FILES},
        [HELD] = {"true", "100000", "100000"},
        [RELEASED] = {"false", "100000", "100000"}};
    char *err = NULL;

    if (k->compacts == how)
        return;
    rocksdb_set_options(k->db, 3, keys, values[how], &err);
    (void)error_take("options", err); /* it is as wanted, but not written down: an opening begins as usual */
    k->compacts = how;
}

static int level0_files(struct kv_rocks *k)
{
    char *text = rocksdb_property_value(k->db, "rocksdb.num-files-at-level0");
    int n = text ? atoi(text) : SLOWDOWN_SOON;

    rocksdb_free(text);
    return n;
}

static uint64_t compaction_needs(uint64_t tables)
{
    return MIN(tables, COMPACT_NEEDS) + MIN(tables, COMPACT_NEEDS) / 8 + FLUSH_MORE;
}

/*
 * Opening and flushing start compactions. Once one has run out of space, RocksDB refuses all whose input exceeds the free space, even if
 * every row in it is deleted. They must therefore be held beforehand if there would be no room after @growth more bytes.
 */
static bool must_hold(const struct kv_rocks *k, uint64_t tables, uint64_t growth)
{
    struct vfs_disk d;

    return vfs_disk(vfs_posix(), k->path, &d) == 0 && d.free < growth + compaction_needs(tables + growth);
}

static uint64_t number_after(const char *text, const char *label)
{
    const char *at = text ? strstr(text, label) : NULL;

    return at ? strtoull(at + strlen(label), NULL, 10) : 0;
}

/* RocksDB's own estimate ignores the tables from before a restart. */
static void count_rows(struct kv_rocks *k, uint64_t *ret_live, uint64_t *ret_deleted)
{
    char *text = rocksdb_property_value(k->db, "rocksdb.aggregated-table-properties");
    uint64_t entries = number_after(text, "# entries="), deletions = number_after(text, "# deletions=");

    rocksdb_free(text);
    *ret_live = entries - MIN(entries, 2 * deletions);
    *ret_deleted = deletions;
}

/* One small table of deletions can overlap all the others, so the work is cut into steps that fit into COMPACT_NEEDS. */
static void compact_in_background(struct kv_rocks *k)
{
    static const char *const key = "max_compaction_bytes", *const value = "128M";
    char *err = NULL;

    rocksdb_set_options(k->db, 1, &key, &value, &err);
    if (!err)
        rocksdb_suggest_compact_range(k->db, NULL, 0, NULL, 0, &err);
    (void)error_take("compact", err);
}

/*
 * A compaction writes what it read before that goes; one that finds no room has taken all there was for a moment, and after it none
 * begins for a while. So near the end there is one from here alone, when there is room for what it will leave: it gives the room of
 * removed rows back, and the inode that each flush has taken.
 *
 * Users are refused well before that point, and without new rows nothing would ever be compacted. Deletions on a nearly full disk
 * therefore start a compaction too, which runs in the background unless the store is small.
 */
static void compact_by_room(struct kv_rocks *k)
{
    uint64_t tables = property(k, TABLES), live, deleted;
    uint64_t need = compaction_needs(tables);
    struct vfs_disk d;
    bool few_inodes;
    int made;

    if (vfs_disk(vfs_posix(), k->path, &d) < 0)
        return;
    few_inodes = d.files_free < space_reserve_inodes_for(need);
    if (d.free < need || few_inodes)
        compacts_set(k, HELD);
    else if (k->compacts != BY_ITSELF)
        compacts_set(k, level0_files(k) < SLOWDOWN_SOON ? BY_ITSELF : RELEASED);
    if (k->compacts != HELD && d.free >= store_reclaim_below(d.total))
        return;
    k->postponed = property(k, "rocksdb.num-running-compactions") > 0;
    if (k->postponed)
        return;
    count_rows(k, &live, &deleted);
    if (k->removed >= live / 16 + 64) {
        k->removed = 0;
        k->rounds = RECLAIM_ROUNDS;
    }
    if (deleted < live / 16 + 64)
        k->rounds = 0;
    if (!k->rounds && !(few_inodes && level0_files(k) >= COMPACT_FILES))
        return;
    if (k->rounds > 1 && k->compacts != HELD && tables > COMPACT_NEEDS) {
        k->rounds--;
        k->postponed = true;
        compact_in_background(k);
        return;
    }
    if (tables > COMPACT_ALL_MAX)
        return;
    need = (uint64_t)((double)tables * ((double)live + 1) / ((double)live + (double)deleted + 1));
    made = vfs_make_room(k->vfs, k->path, need + need / 8 + FLUSH_MORE);
    if (made < 0)
        return;
    k->rounds = 0;
    rocksdb_compact_range(k->db, NULL, 0, NULL, 0);
    vfs_room_used(k->vfs, made, 0); /* it has given back more than it took, or nothing came of it */
}

static void rocks_reclaim(struct kv *kv)
{
    struct kv_rocks *k = rocks_of(kv);

    if (k->postponed && !k->read_only) {
        k->postponed = false;
        compact_by_room(k);
    }
    if (k->tombstones && !k->read_only && k->compacts != HELD &&
        !must_hold(k, property(k, TABLES), unflushed_bytes(k)))
        tombstones_compact(k->tombstones, k->db);
}

/* A flush that fails stops the store for seconds: it is not begun without room. */
static int rocks_flush(struct kv *kv)
{
    struct kv_rocks *k = rocks_of(kv);
    uint64_t tables = property(k, TABLES), growth = unflushed_bytes(k);
    int r, made = vfs_make_room(k->vfs, k->path, growth + FLUSH_MORE);
    char *err = NULL;

    if (made == -TC_E_NOSPC)
        return made;
    if (must_hold(k, tables, growth))
        compacts_set(k, HELD);
    rocksdb_flush(k->db, k->flush, &err);
    vfs_room_used(k->vfs, made, MAX(property(k, TABLES), tables) - tables);
    r = error_take("flush", err);
    if (r == 0)
        compact_by_room(k);
    return r;
}

/* A second, reading instance without caches sees the files as they are. What it holds open may be deleted meanwhile. */
static int rocks_check(struct kv *kv)
{
    rocksdb_options_t *o = rocksdb_options_create();
    rocksdb_block_based_table_options_t *t = rocksdb_block_based_options_create();
    rocksdb_readoptions_t *ro = rocksdb_readoptions_create();
    rocksdb_iterator_t *it;
    char *err = NULL;
    rocksdb_t *db;

    rocksdb_block_based_options_set_no_block_cache(t, 1);
    rocksdb_options_set_block_based_table_factory(o, t);
    rocksdb_readoptions_set_fill_cache(ro, 0);
    rocksdb_readoptions_set_verify_checksums(ro, 1);
    db = rocksdb_open_for_read_only(o, rocks_of(kv)->path, 0, &err);
    if (db) {
        it = rocksdb_create_iterator(db, ro);
        for (rocksdb_iter_seek_to_first(it); rocksdb_iter_valid(it); rocksdb_iter_next(it))
            ;
        rocksdb_iter_get_error(it, &err);
        rocksdb_iter_destroy(it);
        rocksdb_close(db);
    }
    rocksdb_readoptions_destroy(ro);
    rocksdb_block_based_options_destroy(t);
    rocksdb_options_destroy(o);
    return error_take("check", err);
}

static void rocks_stats(struct kv *kv, struct kv_stats *ret)
{
    struct kv_rocks *k = rocks_of(kv);

    ret->disk = property(k, TABLES);
    ret->memory = property(k, "rocksdb.size-all-mem-tables") + rocksdb_cache_get_usage(k->cache);
    ret->unflushed = unflushed_bytes(k);
    ret->compacting = property(k, "rocksdb.compaction-pending") || property(k, "rocksdb.num-running-compactions");
}

static void rocks_close(struct kv *kv)
{
    struct kv_rocks *k = rocks_of(kv);

    if (k->db)
        rocksdb_close(k->db);
    if (k->flush)
        rocksdb_flushoptions_destroy(k->flush);
    if (k->write)
        rocksdb_writeoptions_destroy(k->write);
    if (k->read)
        rocksdb_readoptions_destroy(k->read);
    if (k->options)
        rocksdb_options_destroy(k->options);
    if (k->cache)
        rocksdb_cache_destroy(k->cache);
    tombstones_free(k->tombstones);
    free(k->path);
    free(k);
}

static const struct kv_ops rocks_ops = {
    .close = rocks_close,
    .get = rocks_get,
    .batch_new = rocks_batch_new,
    .batch_free = rocks_batch_free,
    .batch_clear = rocks_batch_clear,
    .batch_put = rocks_batch_put,
    .batch_del = rocks_batch_del,
    .batch_del_once = rocks_batch_del_once,
    .write = rocks_write,
    .iter_new = rocks_iter_new,
    .iter_free = rocks_iter_free,
    .iter_valid = rocks_iter_valid,
    .iter_next = rocks_iter_next,
    .iter_seek = rocks_iter_seek,
    .iter_seek_before = rocks_iter_seek_before,
    .iter_prev = rocks_iter_prev,
    .iter_key = rocks_iter_key,
    .iter_value = rocks_iter_value,
    .iter_error = rocks_iter_error,
    .snapshot_new = rocks_snapshot_new,
    .snapshot_free = rocks_snapshot_free,
    .flush = rocks_flush,
    .reclaim = rocks_reclaim,
    .check = rocks_check,
    .stats = rocks_stats,
};

/* ---- open ------------------------------------------------------------------------------------ */

static rocksdb_block_based_table_options_t *table_options(rocksdb_cache_t *cache)
{
    rocksdb_block_based_table_options_t *t = rocksdb_block_based_options_create();

    rocksdb_block_based_options_set_block_cache(t, cache);
    rocksdb_block_based_options_set_block_size(t, 4096);
    rocksdb_block_based_options_set_format_version(t, 5);
    rocksdb_block_based_options_set_filter_policy(t, rocksdb_filterpolicy_create_bloom_full(10));
    rocksdb_block_based_options_set_whole_key_filtering(t, 1);
    rocksdb_block_based_options_set_index_type(
        t, rocksdb_block_based_table_index_type_two_level_index_search);
    rocksdb_block_based_options_set_partition_filters(t, 1);
    rocksdb_block_based_options_set_cache_index_and_filter_blocks(t, 1);
    rocksdb_block_based_options_set_cache_index_and_filter_blocks_with_high_priority(t, 1);
    rocksdb_block_based_options_set_pin_top_level_index_and_filter(t, 1);
    rocksdb_block_based_options_set_pin_l0_filter_and_index_blocks_in_cache(t, 1);
    return t;
}

/*
 * Every fourth flush rewrites the base level, and each table that moves down rewrites the tables that it overlaps. With small flushes,
 * both must be small too, or the writes would follow the size of the database instead of the changes. Tables double with each level.
 */
static void set_small_levels(rocksdb_options_t *o)
{
    rocksdb_options_set_max_bytes_for_level_base(o, 4 << 20);
    rocksdb_options_set_target_file_size_base(o, 2 << 20);
    rocksdb_options_set_target_file_size_multiplier(o, 2);
}

static void set_options(rocksdb_options_t *o, uint64_t buffer_bytes)
{
    rocksdb_options_set_create_if_missing(o, 1);
    rocksdb_options_set_compression(o, rocksdb_lz4_compression);
    /* The lowest level is nearly all of it. A third smaller, it stays in the page cache of a small machine. */
    rocksdb_options_set_bottommost_compression(o, rocksdb_zstd_compression);
    rocksdb_options_set_level_compaction_dynamic_level_bytes(o, 1);
    rocksdb_options_set_target_file_size_base(o, 32 << 20);
    rocksdb_options_set_write_buffer_size(o, (size_t)buffer_bytes);
    rocksdb_options_set_max_write_buffer_number(o, BUFFERS);
    /* The loop writes: better many small files for a while than a writer put to sleep. */
    rocksdb_options_set_level0_slowdown_writes_trigger(o, atoi(SLOWDOWN_FILES));
    rocksdb_options_set_level0_stop_writes_trigger(o, atoi(STOP_FILES));
    rocksdb_options_set_max_background_jobs(o, 2);
    rocksdb_options_set_bytes_per_sync(o, 1 << 20);
    rocksdb_options_set_max_open_files(o, OPEN_FILES_MAX);
    rocksdb_options_set_max_manifest_file_size(o, 16 << 20);
    rocksdb_options_set_skip_stats_update_on_db_open(o, 1);
    rocksdb_options_set_stats_dump_period_sec(o, 0);
    rocksdb_options_set_stats_persist_period_sec(o, 0);
    /*
     * Nothing goes into LOG but what stands at its head (level 4): once a write of it failed, the next one aborts the
     * process, by an assertion in builds that have them, as distributions do. Errors come with the calls anyway.
     */
    rocksdb_options_set_info_log_level(o, 4);
    rocksdb_options_set_keep_log_file_num(o, 2);
}

/*
 * What the C interface has no function for. With more than three buffers RocksDB slows writers down as soon as all but one
 * wait for their flush, to 16 MB/s and less: the loop would sleep in each write. So high a rate slows nobody.
 *
 * A write buffer remembers where it put the last key that began with the same two bytes. Most rows of a table follow each other, and
 * then need no search. With these hints no range may ever be removed (DeleteRange): RocksDB before 9.2 loses rows then.
 */
static int set_text_options(rocksdb_options_t **o)
{
    static const char text[] = "avoid_flush_during_shutdown=true;delayed_write_rate=4294967296;"
                               "memtable_insert_with_hint_prefix_extractor=capped:2";
    rocksdb_options_t *with = rocksdb_options_create();
    char *err = NULL;

    rocksdb_get_options_from_string(*o, text, with, &err);
    if (err) {
        rocksdb_options_destroy(with);
        return error_take("options", err);
    }
    rocksdb_options_destroy(*o);
    *o = with;
    return 0;
}

static int open_db(struct kv_rocks *k, const char *path, const struct kv_options *opt)
{
    uint64_t cache_bytes = opt && opt->cache_bytes ? opt->cache_bytes : CACHE_BYTES;
    uint64_t buffer_bytes = opt && opt->buffer_bytes ? opt->buffer_bytes : BUFFER_BYTES;
    rocksdb_lru_cache_options_t *lru = rocksdb_lru_cache_options_create();
    rocksdb_block_based_table_options_t *table;
    char *err = NULL;
    bool missing;
    int r;

    rocksdb_lru_cache_options_set_capacity(lru, (size_t)cache_bytes);
    rocksdb_lru_cache_options_set_num_shard_bits(lru, CACHE_SHARD_BITS);
    k->cache = rocksdb_cache_create_lru_opts(lru);
    rocksdb_lru_cache_options_destroy(lru);

    k->options = rocksdb_options_create();
    set_options(k->options, buffer_bytes);
    if (opt && opt->metadata) {
        set_small_levels(k->options);
        rocksdb_options_set_memtable_prefix_bloom_size_ratio(k->options, 1.0 / BUFFER_PER_FILTER);
        rocksdb_options_set_memtable_whole_key_filtering(k->options, 1);
        k->filter_bytes = buffer_bytes / BUFFER_PER_FILTER;
    }
    if (must_hold(k, vfs_tree_bytes(vfs_posix(), path), 0)) {
        k->compacts = HELD;
        rocksdb_options_set_disable_auto_compactions(k->options, 1);
    }
    table = table_options(k->cache);
    rocksdb_options_set_block_based_table_factory(k->options, table);
    rocksdb_block_based_options_destroy(table);
    r = set_text_options(&k->options);
    if (r < 0)
        return r;

    k->read = rocksdb_readoptions_create();
    k->write = rocksdb_writeoptions_create();
    rocksdb_writeoptions_disable_WAL(k->write, 1);
    k->flush = rocksdb_flushoptions_create();
    rocksdb_flushoptions_set_wait(k->flush, 1);
    k->db = k->read_only ? rocksdb_open_for_read_only(k->options, path, 0, &err) : rocksdb_open(k->options, path, &err);
    missing = err && strstr(err, "No such file");
    r = error_take("open", err);
    return r == -TC_E_IO && missing ? -TC_E_DAMAGED : r; /* a file of the store is not there */
}

/* RocksDB writes its information logs and the record of its options, but never reads them. */
static int delete_if_unneeded(void *arg, const char *name)
{
    struct kv_rocks *k = arg;
    char *path = tc_asprintf("%s/%s", k->path, name);
    int r = strncmp(name, "LOG", 3) == 0 || strncmp(name, "OPTIONS-", 8) == 0 ? vfs_unlink(vfs_posix(), path) : 0;

    free(path);
    return r;
}

/* This creates no file, and frees a little space for the owner's own. Only a normal open may conclude that the store is corrupt. */
static int open_read_only(struct kv_rocks *k, const struct kv_options *opt)
{
    k->read_only = true;
    if (vfs_list(vfs_posix(), k->path, delete_if_unneeded, k) < 0 || open_db(k, k->path, opt) < 0)
        return -TC_E_NOSPC;
    LOG_WARN("kv", "the disk is full; the database is read-only until space is freed", "dir=%s", k->path);
    *opt->ret_read_only = true;
    return 0;
}

struct kv_options kv_options_within(struct kv_budget budget, struct vfs *vfs)
{
    return (struct kv_options){.cache_bytes = budget.cache, .buffer_bytes = MIN(budget.buffers / BUFFERS, BUFFER_BYTES), .vfs = vfs};
}

int kv_open_rocks(const char *path, const struct kv_options *opt, struct kv **ret_kv)
{
    struct vfs *vfs = vfs_posix();
    struct kv_rocks *k;
    int r = vfs_make_dir(vfs, path), made;

    if (r == 0)
        r = kv_rocks_prepare(vfs, path);
    if (r < 0)
        return r;
    k = tc_calloc(1, sizeof *k);
    k->kv.ops = &rocks_ops;
    k->rounds = RECLAIM_ROUNDS; /* for deletions from before a restart */
    k->postponed = true;
    k->tombstones = opt && opt->metadata ? tombstones_new() : NULL;
    k->path = tc_strdup(path);
    k->vfs = opt && opt->vfs ? opt->vfs : vfs;
    made = opt && opt->read_only ? -TC_E_NOSPC : vfs_make_room(k->vfs, path, FLUSH_MORE); /* it begins new files */
    if (made == -TC_E_NOSPC && opt && opt->ret_read_only)
        r = open_read_only(k, opt);
    else
        r = made < 0 ? made : open_db(k, path, opt);
    vfs_room_used(k->vfs, made, FLUSH_MORE / 2);
    if (r < 0) {
        rocks_close(&k->kv);
        return r;
    }
    *ret_kv = &k->kv;
    return 0;
}

int kv_destroy_rocks(const char *path)
{
    rocksdb_options_t *o = rocksdb_options_create();
    char *err = NULL, *name = tc_asprintf("%s/FORMAT", path);
    int r;

    rocksdb_destroy_db(o, path, &err);
    rocksdb_options_destroy(o);
    r = error_take("destroy", err);
    if (r == 0)
        r = vfs_unlink(vfs_posix(), name);
    if (r == 0)
        r = vfs_sync_dir(vfs_posix(), path);
    free(name);
    return r == -TC_E_NOENT ? 0 : r;
}
