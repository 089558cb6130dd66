/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Salvaging a RocksDB store (kv_salvage.h). The store has a dense table, and a newer, sparse one that overwrites or deletes some of its
 * rows. Whatever is corrupt, every row of the copy must be current, and every row that it lacks must be in a gap.
 */
#include <check.h>
#include <endian.h>
#include <stdio.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/env/vfs_tree.h"
#include "common/store/kv_salvage.h"
#include "unit/wire-gen.h"

enum { ROWS = 3000, SPARSE = 20, VALUE_BYTES = 200, BLOCK_ROWS = 4096 / VALUE_BYTES + 1, DENSE_TABLE = 0, SPARSE_TABLE = 1 };

static char top[64], old_path[80], new_path[80], tables[2][128];

static uint32_t rows_per_prefix; /* Unless this is 0, the keys are long, and so many of them differ only at their ends. */

struct key {
    uint8_t bytes[40];
};

static struct slice key_of(uint32_t row, struct key *room)
{
    uint32_t number = htobe32(row / MAX(rows_per_prefix, 1U) * 7), suffix = htobe32(row);

    *room = (struct key){{'c'}};
    memcpy(room->bytes + 1, &number, sizeof number);
    memcpy(room->bytes + sizeof room->bytes - sizeof suffix, &suffix, sizeof suffix);
    return slice_of(room->bytes, rows_per_prefix ? sizeof room->bytes : 1 + sizeof number);
}

static void value_of(uint32_t row, uint32_t version, uint8_t value[VALUE_BYTES])
{
    uint64_t seed = 2 * (uint64_t)row + version + 1;

    for (size_t i = 0; i < VALUE_BYTES; i++)
        value[i] = (uint8_t)gen_random(&seed);
}

static bool is_deleted(uint32_t row)
{
    return row % (5 * SPARSE) == 0;
}

static bool is_table(const void *arg TC_UNUSED, const char *name)
{
    return strstr(name, ".sst") != NULL;
}

static void make_store(void)
{
    struct vfs_names names = {0};
    uint8_t value[VALUE_BYTES];
    struct kv *kv = NULL;
    struct kv_batch *b;
    struct key key;

    snprintf(top, sizeof top, "/tmp/tercet-kv-salvage-XXXXXX");
    ck_assert_ptr_nonnull(mkdtemp(top));
    snprintf(old_path, sizeof old_path, "%s/old", top);
    snprintf(new_path, sizeof new_path, "%s/new", top);
    ck_assert_int_eq(kv_open_rocks(old_path, NULL, &kv), 0);
    b = kv_batch_new(kv);
    for (uint32_t version = 0; version < 2; version++) {
        for (uint32_t row = 0; row < ROWS; row += version ? SPARSE : 1) {
            value_of(row, version, value);
            if (version && is_deleted(row))
                kv_batch_del(b, key_of(row, &key));
            else
                kv_batch_put(b, key_of(row, &key), slice_of(value, sizeof value));
        }
        ck_assert_int_eq(kv_write(kv, b), 0);
        ck_assert_int_eq(kv_flush(kv), 0);
    }
    kv_batch_free(b);
    kv_close(kv);
    ck_assert_int_eq(vfs_names(vfs_posix(), old_path, &names), 0);
    vfs_names_keep(&names, is_table, NULL);
    ck_assert_uint_eq(names.n, 2);
    for (size_t i = 0; i < 2; i++)
        snprintf(tables[i], sizeof tables[i], "%s/%s", old_path, names.list[i]);
    vfs_names_free(&names);
}

static void remove_store(void)
{
    rows_per_prefix = 0;
    ck_assert_int_eq(vfs_tree_remove(vfs_posix(), top), 0);
}

/* A negative @at counts from the end. */
static void flip(const char *path, int64_t at)
{
    struct vfs_file *f = NULL;
    uint64_t size = 0;
    uint8_t byte = 0;

    ck_assert_int_eq(vfs_open(vfs_posix(), path, VFS_RDWR, &f), 0);
    ck_assert_int_eq(vfs_size(f, &size), 0);
    at += at < 0 ? (int64_t)size : 0;
    ck_assert_int_eq(vfs_pread(f, &byte, 1, (uint64_t)at), 1);
    byte ^= 1;
    ck_assert_int_eq(vfs_pwrite(f, &byte, 1, (uint64_t)at), 0);
    vfs_close(f);
}

static bool in_a_gap(const struct kv_salvage *s, struct slice key)
{
    for (uint32_t i = 0; i < s->n_gaps; i++) {
        if (slice_cmp(key, kv_bound_key(&s->gaps[i].from)) >= 0 && slice_cmp(key, kv_bound_key(&s->gaps[i].to)) < 0)
            return true;
    }
    return false;
}

/* Returns the number of rows that were lost. */
static uint32_t verify(const struct kv_salvage *s)
{
    uint32_t lost = 0;

    for (uint32_t row = 0; row < ROWS; row++) {
        uint8_t value[VALUE_BYTES];
        struct kv_value v = {0};
        struct key key;
        int r = kv_get(s->target, key_of(row, &key), &v);

        value_of(row, row % SPARSE == 0, value);
        if (is_deleted(row))
            ck_assert_msg(r == -TC_E_NOENT, "the deleted row %u has returned", row);
        else if (r == 0)
            ck_assert_msg(v.len == sizeof value && !memcmp(v.data, value, v.len), "row %u has an outdated value", row);
        else
            ck_assert_msg(r == -TC_E_NOENT && in_a_gap(s, key_of(row, &key)), "row %u is missing outside the gaps", row);
        lost += r < 0 && !is_deleted(row);
        kv_value_free(&v);
    }
    return lost;
}

static int (*real_scan)(struct kv_source *src, struct slice from, struct slice to, kv_row_fn *fn, void *arg);
static int scans_until_error, scan_error;

static int failing_scan(struct kv_source *src, struct slice from, struct slice to, kv_row_fn *fn, void *arg)
{
    return scans_until_error-- == 0 ? scan_error : real_scan(src, from, to, fn, arg);
}

struct outcome {
    int status;
    uint32_t gaps, lost;
};

/* The scan with the number @fail_at returns @error. */
static struct outcome salvage(int fail_at, int error)
{
    struct kv_salvage s = {.end = slice_of("g", 1), .step_bytes = ROWS * VALUE_BYTES / 3};
    struct outcome o = {0};
    int r;

    ck_assert_int_eq(kv_source_open_rocks(old_path, &s.source), 0);
    real_scan = s.source->scan;
    s.source->scan = failing_scan;
    scans_until_error = fail_at;
    scan_error = error;
    ck_assert_int_eq(kv_open_rocks(new_path, NULL, &s.target), 0);
    s.batch = kv_batch_new(s.target);
    r = kv_salvage_resume(&s);
    ck_assert(r == 0 || r == -TC_E_NOENT);
    o.status = kv_salvage_run(&s);
    o.gaps = s.n_gaps;
    o.lost = o.status == 0 ? verify(&s) : 0;
    kv_batch_free(s.batch);
    kv_close(s.target);
    s.source->close(s.source);
    free(s.gaps);
    return o;
}

/* The gap of the sparse table spans hundreds of the other table's rows, of which only the filter's false positives may be lost. */
START_TEST(one_bit_costs_one_block)
{
    struct outcome o;

    flip(tables[_i / 2], _i % 2 ? 10000 : 10);
    o = salvage(-1, 0);
    ck_assert_int_eq(o.status, 0);
    ck_assert_uint_eq(o.gaps, 1);
    ck_assert_uint_gt(o.lost, 0);
    ck_assert_uint_le(o.lost, _i / 2 == DENSE_TABLE ? BLOCK_ROWS : 2 * BLOCK_ROWS);
}
END_TEST

/* In the second round, the rows of one prefix exceed a step. */
START_TEST(long_keys)
{
    struct outcome o;

    remove_store();
    rows_per_prefix = _i ? ROWS / 2 : 4;
    make_store();
    flip(tables[DENSE_TABLE], 500000);
    o = salvage(-1, 0);
    ck_assert_int_eq(o.status, 0);
    ck_assert_uint_eq(o.gaps, 1);
    ck_assert_uint_gt(o.lost, 0);
    ck_assert_uint_le(o.lost, BLOCK_ROWS + rows_per_prefix);
}
END_TEST

START_TEST(rows_between_two_blocks_survive)
{
    struct outcome o;

    flip(tables[DENSE_TABLE], 100000);
    flip(tables[DENSE_TABLE], 300000);
    o = salvage(-1, 0);
    ck_assert_int_eq(o.status, 0);
    ck_assert_uint_eq(o.gaps, 2);
    ck_assert_uint_le(o.lost, 2 * (uint64_t)BLOCK_ROWS);
}
END_TEST

/* If the newer table is lost as a whole, none of the older one's rows in its range is known to be current. */
START_TEST(a_whole_table_is_lost)
{
    const char *table = tables[_i % 2];
    struct outcome o;

    if (_i / 2 == 0)
        flip(table, -1);
    else
        ck_assert_int_eq(_i / 2 == 1 ? unlink(table) : truncate(table, 5000), 0);
    o = salvage(-1, 0);
    ck_assert_int_eq(o.status, 0);
    ck_assert_uint_gt(o.gaps, 0);
    if (_i % 2 == DENSE_TABLE)
        ck_assert_uint_eq(o.lost, ROWS - ROWS / SPARSE);
}
END_TEST

START_TEST(an_error_that_passes_costs_nothing)
{
    struct outcome o;

    ck_assert_int_eq(salvage(1, -TC_E_IO).status, -TC_E_IO);
    o = salvage(1, -TC_E_DAMAGED);
    ck_assert_int_eq(o.status, 0);
    ck_assert_uint_eq(o.gaps, 0);
    ck_assert_uint_eq(o.lost, 0);
}
END_TEST

static size_t count_tables(void)
{
    struct vfs_names names = {0};
    size_t n;

    ck_assert_int_eq(vfs_names(vfs_posix(), old_path, &names), 0);
    vfs_names_keep(&names, is_table, NULL);
    n = names.n;
    vfs_names_free(&names);
    return n;
}

/* Two further flushes start a compaction, which moves the rows to a level whose tables can be deleted. */
START_TEST(copied_tables_are_deleted)
{
    struct kv *kv = NULL;
    struct kv_batch *b;
    struct key key;

    ck_assert_int_eq(kv_open_rocks(old_path, NULL, &kv), 0);
    b = kv_batch_new(kv);
    for (int i = 0; i < 2; i++) {
        kv_batch_del(b, key_of(0, &key));
        ck_assert_int_eq(kv_write(kv, b), 0);
        ck_assert_int_eq(kv_flush(kv), 0);
    }
    while (count_tables() > 1)
        usleep(1000);
    kv_batch_free(b);
    kv_close(kv);
    ck_assert_uint_eq(salvage(-1, 0).lost, 0);
    ck_assert_uint_eq(count_tables(), 0);
}
END_TEST

START_TEST(a_corrupt_manifest_is_refused)
{
    struct kv_source *source = NULL;
    char path[128];

    snprintf(path, sizeof path, "%s/CURRENT", old_path);
    flip(path, -2);
    ck_assert_int_eq(kv_source_open_rocks(old_path, &source), -TC_E_DAMAGED);
    ck_assert_uint_eq(count_tables(), 2);
}
END_TEST

static void no_log(void *arg TC_UNUSED, const char *line TC_UNUSED)
{
}

int main(void)
{
    Suite *s = suite_create("kv-salvage");
    TCase *tc = tcase_create("kv-salvage");
    SRunner *r = srunner_create(s);
    int failed;

    log_set_sink(no_log, NULL);
    tcase_add_checked_fixture(tc, make_store, remove_store);
    tcase_add_loop_test(tc, one_bit_costs_one_block, 0, 4);
    tcase_add_loop_test(tc, long_keys, 0, 2);
    tcase_add_test(tc, rows_between_two_blocks_survive);
    tcase_add_loop_test(tc, a_whole_table_is_lost, 0, 6);
    tcase_add_test(tc, an_error_that_passes_costs_nothing);
    tcase_add_test(tc, copied_tables_are_deleted);
    tcase_add_test(tc, a_corrupt_manifest_is_refused);
    suite_add_tcase(s, tc);
    srunner_set_fork_status(r, CK_NOFORK); /* RocksDB's threads do not survive a fork. */
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed ? 1 : 0;
}
