/* SPDX-License-Identifier: Apache-2.0 */
/* The work budget: what the stores count, what a turn of the loop may do, and how much the metadata database writes in the background. */
#include <check.h>
#include <endian.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/base/work.h"
#include "common/env/os_env.h"
#include "common/env/vfs_tree.h"
#include "common/store/kv.h"

static char dir[64];
static struct kv *kv;

static void store_open(bool rocks)
{
    (void)snprintf(dir, sizeof dir, "/tmp/test-work.XXXXXX");
    ck_assert_ptr_nonnull(mkdtemp(dir));
    ck_assert_int_eq(rocks ? kv_open_rocks(dir, &(struct kv_options){.metadata = true}, &kv) : kv_open_mem(vfs_posix(), dir, &kv), 0);
}

static void store_close(void)
{
    kv_close(kv);
    ck_assert_int_eq(vfs_tree_remove(vfs_posix(), dir), 0);
}

static uint64_t scrambled(uint64_t x)
{
    x *= UINT64_C(0x9e3779b97f4a7c15);
    x = (x ^ x >> 32) * UINT64_C(0xd6e8feb86659fd93);
    return x ^ x >> 32;
}

/* Puts rows @from, @from + @stride and so on below @to into @table, in the order of their hashes, or deletes them if @words is 0. */
static void change(uint64_t table, uint64_t from, uint64_t to, uint64_t stride, size_t words)
{
    struct kv_batch *b = kv_batch_new(kv);
    uint64_t value[512];

    for (uint64_t i = from; i < to; i += stride) {
        const uint64_t key[2] = {htobe64(table), scrambled(i)};

        for (size_t k = 0; k < words; k++)
            value[k] = scrambled(i << 16 | k);
        if (words)
            kv_batch_put(b, slice_of(key, sizeof key), slice_of(value, words * 8));
        else
            kv_batch_del(b, slice_of(key, sizeof key));
    }
    ck_assert_int_eq(kv_write(kv, b), 0);
    kv_batch_free(b);
}

static struct work scan(uint64_t table)
{
    const uint64_t from = htobe64(table), to = htobe64(table + 1);
    struct kv_iter *it;

    work_step_begin();
    for (it = kv_iter_new(kv, NULL, slice_of(&from, 8), slice_of(&to, 8)); kv_iter_valid(it);)
        kv_iter_next(it);
    ck_assert_int_eq(kv_iter_error(it), 0);
    kv_iter_free(it);
    return work_step_end();
}

/* The most tombstones that an iterator passes on its way to one row of @table. */
static uint64_t longest_run(uint64_t table)
{
    const uint64_t from = htobe64(table), to = htobe64(table + 1);
    uint64_t longest = 0;
    struct kv_iter *it;

    work_step_begin();
    for (it = kv_iter_new(kv, NULL, slice_of(&from, 8), slice_of(&to, 8));; kv_iter_next(it)) {
        const struct work step = work_step_end();

        longest = MAX(longest, step.n[WORK_TOMBSTONES]);
        if (!kv_iter_valid(it))
            break;
        work_step_begin();
    }
    kv_iter_free(it);
    return longest;
}

/* Takes a checkpoint as the metadata server does, waits for its compactions, and returns the bytes that this process has written. */
static uint64_t checkpoint(void)
{
    FILE *io = fopen("/proc/self/io", "r");
    struct kv_stats stats;
    char line[64];

    ck_assert_int_eq(kv_flush(kv), 0);
    kv_reclaim(kv);
    for (kv_stats(kv, &stats); stats.compacting; kv_stats(kv, &stats))
        usleep(2000);
    ck_assert(io && fgets(line, sizeof line, io) && fgets(line, sizeof line, io) && strncmp(line, "wchar: ", 7) == 0);
    (void)fclose(io);
    return strtoull(line + 7, NULL, 10);
}

START_TEST(stores_count)
{
    struct work w;

    store_open(_i);
    change(1, 0, 1000, 1, 1);
    change(2, 0, 500, 1, 1);
    change(2, 0, 500, 1, 0);
    w = scan(1);
    ck_assert_uint_eq(w.n[WORK_ROWS], 1000);
    ck_assert_uint_eq(w.n[WORK_ITERATORS], 1);
    ck_assert_uint_eq(w.n[WORK_TOMBSTONES], 0);
    change(1, 0, 1000, 2, 0);
    w = scan(1);
    ck_assert_uint_eq(w.n[WORK_ROWS], 500);
    ck_assert_uint_eq(w.n[WORK_TOMBSTONES], _i ? 1000 : 500); /* RocksDB also passes over the values that were deleted. */
    store_close();
}
END_TEST

START_TEST(an_exact_budget_ignores_the_store)
{
    struct work_budget exact = work_budget_exact(), measured = work_budget();

    work_count(WORK_TOMBSTONES, WORK_BUDGET - 1);
    ck_assert(work_left(&measured));
    work_count(WORK_TOMBSTONES, 1);
    ck_assert(!work_left(&measured) && work_left(&exact));
    work_spend(&exact, WORK_ROWS, WORK_BUDGET / WORK_ROW_UNITS);
    ck_assert(!work_left(&exact));
}
END_TEST

static uint64_t lookups_in_one_budget(void)
{
    const struct work_budget budget = work_budget();
    uint64_t n = 0;

    for (; work_left(&budget); n++) {
        const uint64_t key[2] = {htobe64(1), scrambled(n)};
        struct kv_value value;

        ck_assert_int_eq(kv_get(kv, slice_of(key, sizeof key), &value), 0);
        kv_value_free(&value);
    }
    return n;
}

START_TEST(cold_rows_cost_more)
{
    const uint64_t in_memory = WORK_BUDGET / WORK_ROW_UNITS;
    uint64_t cold;

    store_open(true);
    change(1, 0, in_memory, 1, 256);
    ck_assert_uint_eq(lookups_in_one_budget(), in_memory);
    (void)checkpoint();
    cold = lookups_in_one_budget();
    ck_assert_uint_lt(cold, in_memory / 10);
    ck_assert_uint_gt(lookups_in_one_budget(), cold);
    store_close();
}
END_TEST

START_TEST(a_strict_step_aborts)
{
    work_strict(true);
    work_step_begin();
    work_count(WORK_GROUPS, WORK_STEP_MAX + 1);
    (void)work_step_end();
}
END_TEST

static struct env *env;
static unsigned slices;

static void slice_run(struct env_task *t)
{
    slices++;
    work_count(WORK_ITEMS, WORK_BUDGET);
    env_defer(env, t);
}

static void stop(struct env_timer *t TC_UNUSED)
{
    os_env_stop(env, 0);
}

/* A turn has two phases for tasks, each of which ends with its budget. */
START_TEST(a_busy_task_lets_the_turn_end)
{
    struct env_task task = {.fn = slice_run};
    struct env_timer timer = {.fn = stop};

    ck_assert_int_eq(os_env_new(NULL, &env), 0);
    env_defer(env, &task);
    env_timer_set(env, &timer, 0);
    ck_assert_int_eq(os_env_run(env), 0);
    ck_assert_uint_eq(slices, 2);
    env_defer_cancel(env, &task);
    os_env_free(env);
}
END_TEST

START_TEST(an_emptied_range_is_compacted)
{
    store_open(true);
    change(1, 0, 30000, 1, 1);
    change(2, 0, 100, 1, 1);
    (void)checkpoint();
    change(1, 10, 30000, 1, 0);
    (void)checkpoint();
    ck_assert_uint_eq(scan(1).n[WORK_ROWS], 10);
    ck_assert_uint_eq(scan(1).n[WORK_TOMBSTONES], 0);
    store_close();
}
END_TEST

/* The metadata server takes a checkpoint after each round. A reader of the directory passes only the tombstones since the last one. */
START_TEST(a_run_of_tombstones_does_not_grow)
{
    enum { ROUND = 32768, ROWS = 10 * ROUND };

    store_open(true);
    change(1, 0, ROWS, 1, 1);
    (void)checkpoint();
    for (uint64_t from = 0; from < ROWS; from += ROUND) {
        change(1, from, from + ROUND, 1, 0);
        ck_assert_uint_le(longest_run(1), WORK_STEP_MAX);
        (void)checkpoint();
    }
    ck_assert_uint_eq(longest_run(1), 0);
    store_close();
}
END_TEST

START_TEST(scattered_deletions_are_not)
{
    store_open(true);
    change(1, 0, 60000, 1, 1);
    (void)checkpoint();
    change(1, 0, 60000, 3, 0);
    (void)checkpoint();
    ck_assert_uint_eq(scan(1).n[WORK_TOMBSTONES], 40000);
    store_close();
}
END_TEST

START_TEST(a_trickle_does_not_rewrite_the_database)
{
    uint64_t before = 0, after = 0;

    store_open(true);
    for (uint64_t i = 0; i < 4; i++) { /* 16 MB */
        change(1, i * 1000, (i + 1) * 1000, 1, 512);
        before = checkpoint();
    }
    for (uint64_t i = 0; i < 8; i++) {
        change(0, 0, 1, 1, 1);
        change(2, i, i + 1, 1, 1);
        after = checkpoint();
    }
    ck_assert_uint_lt(after - before, 9 << 20); /* two compactions of the base level */
    store_close();
}
END_TEST

int main(void)
{
    Suite *s = suite_create("work");
    TCase *tc = tcase_create("work");
    SRunner *r = srunner_create(s);
    int failed;

    tcase_add_loop_test(tc, stores_count, 0, 2);
    tcase_add_test(tc, an_exact_budget_ignores_the_store);
    tcase_add_test(tc, cold_rows_cost_more);
    tcase_add_test_raise_signal(tc, a_strict_step_aborts, SIGABRT);
    tcase_add_test(tc, a_busy_task_lets_the_turn_end);
    tcase_add_test(tc, an_emptied_range_is_compacted);
    tcase_add_test(tc, a_run_of_tombstones_does_not_grow);
    tcase_add_test(tc, scattered_deletions_are_not);
    tcase_add_test(tc, a_trickle_does_not_rewrite_the_database);
    suite_add_tcase(s, tc);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed ? 1 : 0;
}
