/* SPDX-License-Identifier: Apache-2.0 */
/* The tables in which a client counts its load by user, program and directory (activity.h). */
#include <check.h>

#include "client/activity.h"
#include "common/wire/messages/activity.h"

static uint64_t now;
static struct activity *a;
static struct buf *encoded;
static struct wire_arena arena;

static uint64_t read_clock(struct env *e TC_UNUSED)
{
    return now;
}

static void setup(void)
{
    static const struct env_ops ops = {.now = read_clock};
    static struct env env = {.ops = &ops};

    now = 100 * NS_PER_S;
    a = activity_new(&env);
    activity_watch(a, true);
}

static void teardown(void)
{
    buf_unref(TAKE(encoded));
    wire_arena_fini(&arena);
    activity_free(a);
}

static void use(uint32_t uid, const char *program, uint64_t ino, uint64_t written)
{
    activity_add(a, &(struct activity_use){.uid = uid, .program = program, .ino = ino, .operations = 1, .written = written});
}

static struct activity_report report(void)
{
    struct activity_report r;

    now += NS_PER_S;
    buf_unref(encoded);
    encoded = activity_take(a);
    ck_assert_int_eq(wire_decode(slice_of(encoded->data, encoded->len), &activity_report_schema, &arena, &r), 0);
    return r;
}

START_TEST(counts_only_while_watched)
{
    struct activity_report r;

    activity_watch(a, false);
    use(1, "early", 5, 0);
    now += NS_PER_S;
    ck_assert_ptr_null(activity_take(a));
    activity_watch(a, true);
    ck_assert_ptr_null(activity_take(a));
    now += 100 * NS_PER_MS;
    activity_locate(a, 9, 5, false);
    activity_add(a, &(struct activity_use){.user = "anna", .program = "curl", .ino = 9, .operations = 1, .read = 7, .began = 1});
    r = report();
    ck_assert(r.interval_ns == 1100 * NS_PER_MS && r.users.n == 1 && r.programs.n == 1 && r.directories.n == 1);
    ck_assert(r.users.items->uid == 0 && r.users.items->user.n == 4 && r.users.items->read == 7);
    ck_assert_uint_eq(r.users.items->waiting_ns, 100 * NS_PER_MS); /* only the part within the interval */
    ck_assert_uint_eq(r.directories.items->inodes.items[0], 5);
    ck_assert_uint_eq(report().users.n, 0);
}
END_TEST

START_TEST(heavy_users_survive_a_crowd)
{
    struct activity_report r;

    for (uint32_t i = 0; i < 10000; i++) {
        use(1000 + i, "true", 0, 0);
        if (i % 10 == 0)
            use(7, "find", 0, 0);
        if (i % 100 == 0)
            use(8, "dd", 0, 1 << 20);
    }
    r = report();
    ck_assert(r.users.n == ACTIVITY_ROWS && r.programs.n == ACTIVITY_ROWS);
    ck_assert(r.users.items[0].uid == 1 + 8 && r.users.items[0].written == 100 << 20);
    ck_assert(r.users.items[1].uid == 1 + 7 && r.users.items[1].operations == 1000);
    ck_assert_uint_eq(r.users.items[2].operations, 1);
}
END_TEST

START_TEST(a_walk_is_summed_up_at_its_top)
{
    enum { WALKED = 2, WRITTEN = 3, FANOUT = 100 };
    struct activity_report r;
    uint64_t ino = 10, total = 0, dd = 0;

    activity_locate(a, WALKED, INO_ROOT, true);
    activity_locate(a, WRITTEN, INO_ROOT, true);
    for (unsigned i = 0; i < FANOUT; i++) {
        uint64_t middle = ino++;

        activity_locate(a, middle, WALKED, true);
        use(2, "dd", WRITTEN, 1 << 20);
        for (unsigned k = 0; k < 20; k++, ino++) {
            activity_locate(a, ino, middle, true);
            use(1, "find", ino, 0);
        }
    }
    r = report();
    ck_assert_uint_le(r.directories.n, ACTIVITY_ROWS);
    for (const struct activity_row *row = r.directories.items; row < r.directories.items + r.directories.n; row++) {
        total += row->operations;
        dd += row->inodes.items[0] == WRITTEN ? row->written : 0;
    }
    ck_assert_uint_le(total, UINT64_C(21) * FANOUT);
    ck_assert_uint_ge(total, UINT64_C(20) * FANOUT); /* A light row that finds no other on its way to the root is dropped. */
    ck_assert_uint_eq(dd, (uint64_t)FANOUT << 20);
    ck_assert(r.directories.items[0].inodes.items[0] == WALKED || r.directories.items[1].inodes.items[0] == WALKED);
    ck_assert_uint_ge(r.directories.items[r.directories.items[0].inodes.items[0] != WALKED].operations, UINT64_C(18) * FANOUT);
}
END_TEST

/* Renames on other clients can make the hints form a cycle. */
START_TEST(stale_hints_are_harmless)
{
    for (uint64_t ino = 10; ino < 1010; ino++)
        activity_locate(a, ino, ino ^ 1, true);
    for (uint64_t ino = 10; ino < 1010; ino++)
        use(1, "find", ino, 0);
    ck_assert_uint_eq(report().directories.n, ACTIVITY_ROWS);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("activity");
    TCase *tc = tcase_create("activity");
    SRunner *runner;

    tcase_add_checked_fixture(tc, setup, teardown);
    tcase_add_test(tc, counts_only_while_watched);
    tcase_add_test(tc, heavy_users_survive_a_crowd);
    tcase_add_test(tc, a_walk_is_summed_up_at_its_top);
    tcase_add_test(tc, stale_hints_are_harmless);
    suite_add_tcase(suite, tc);
    runner = srunner_create(suite);
    srunner_run_all(runner, CK_ENV);
    srunner_free(runner);
    return 0;
}
