/* SPDX-License-Identifier: Apache-2.0 */
/* Tests conditional renames and unlinks in the metadata state machine (PROTOCOL 9.6). */
#include <check.h>
#include <sys/stat.h>

#include "unit/fsm-world.h"

static struct world w;

/* The files "f", "a" and "b", and two sessions. */
static void start(uint32_t level)
{
    world_open(&w, false);
    world_format(&w, 2);
    ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = level}), 0);
    for (const char *name = "f\0a\0b\0"; *name; name += 2)
        ck_assert_int_eq(w_make(&w, INO_ROOT, name, S_IFREG | 0644, 0), 0);
}

static struct expected version_of(const char *name)
{
    struct attr a = w_attr(&w, w_find(&w, name));

    return (struct expected){.ino = a.ino, .ctime = a.ctime, .size = a.size};
}

/* @of_source: the condition is on @from; otherwise it is on @to. */
static int rename_if(const char *from, const char *to, struct expected e, bool of_source)
{
    struct rename_req req = {.ctx = world_ctx(&w), .has_ctx = true, .parent = INO_ROOT, .name = wire_str_of(from), .new_parent = INO_ROOT,
                             .new_name = wire_str_of(to), .has_expect = of_source, .expect = e, .has_expect_new = !of_source,
                             .expect_new = e};

    return world_apply(&w, MSG_RENAME, &rename_req_schema, &req);
}

static int unlink_if(const char *name, struct expected e)
{
    struct unlink_req req = {.ctx = world_ctx(&w), .has_ctx = true, .parent = INO_ROOT, .name = wire_str_of(name), .has_expect = true,
                             .expect = e};

    return world_apply(&w, MSG_UNLINK, &unlink_req_schema, &req);
}

START_TEST(one_of_two_renames)
{
    struct expected old;
    uint64_t a;

    start(LEVEL_EXPECT);
    old = version_of("f");
    a = w_find(&w, "a");
    ck_assert_int_eq(rename_if("a", "f", old, false), 0);
    ck_assert_int_eq(world_again(&w), 0); /* a retransmission gets the same answer */
    ck_assert_int_eq(rename_if("b", "f", old, false), -TC_E_CHANGED);
    ck_assert_int_eq(world_again(&w), -TC_E_CHANGED);
    ck_assert_int_eq(rename_if("f", "g", old, true), -TC_E_CHANGED);
    ck_assert_int_eq(unlink_if("f", old), -TC_E_CHANGED);
    ck_assert(w_find(&w, "f") == a && w_find(&w, "b") && !w_find(&w, "g"));
    ck_assert_int_eq(rename_if("f", "g", version_of("f"), true), 0);
    ck_assert_int_eq(unlink_if("g", version_of("g")), 0);
    world_close(&w);
}
END_TEST

START_TEST(missing_names)
{
    struct expected old;

    start(LEVEL_EXPECT);
    old = version_of("f");
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "f", false), 0);
    ck_assert_int_eq(unlink_if("f", old), -TC_E_NOENT);
    ck_assert_int_eq(rename_if("f", "g", old, true), -TC_E_NOENT);
    ck_assert_int_eq(rename_if("a", "f", old, false), -TC_E_CHANGED);
    ck_assert_int_eq(rename_if("a", "f", (struct expected){.exists = true}, false), -TC_E_CHANGED);
    ck_assert_int_eq(rename_if("a", "f", (struct expected){.mtime_below = 1}, false), 0);
    ck_assert_int_eq(rename_if("b", "f", (struct expected){.exists = true}, false), 0);
    world_close(&w);
}
END_TEST

START_TEST(modification_time)
{
    start(LEVEL_EXPECT);
    ck_assert_int_eq(w_setattr(&w, (struct setattr_req){.ino = w_find(&w, "f"), .mask = SET_MTIME, .mtime = 1000}), 0);
    ck_assert_int_eq(unlink_if("f", (struct expected){.mtime_below = 1000}), -TC_E_CHANGED);
    ck_assert_int_eq(unlink_if("f", (struct expected){.mtime_below = 1001}), 0);
    world_close(&w);
}
END_TEST

/* The holder may have written; when it commits a write that keeps the size, only the ctime tells. */
START_TEST(write_lease)
{
    struct expected old;

    start(LEVEL_EXPECT);
    old = version_of("f");
    ck_assert_int_eq(w_get_x(&w, old.ino), 0);
    for (uint64_t holder = w.session, session = 1; session <= 2; session++) {
        w.session = session;
        ck_assert_int_eq(rename_if("a", "f", old, false), -TC_E_LEASE_CONFLICT);
        ck_assert_int_eq(unlink_if("f", old), -TC_E_LEASE_CONFLICT);
        w.session = holder;
    }
    ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = old.ino, .has_size = true, .mtime = old.ctime + 1, .vseq = 1,
                                                       .action = COMMIT_RELEASE}), 0);
    ck_assert_int_eq(rename_if("a", "f", old, false), -TC_E_CHANGED);
    ck_assert_int_eq(rename_if("a", "f", version_of("f"), false), 0);
    world_close(&w);
}
END_TEST

START_TEST(directory_to_the_trash)
{
    struct trash_req keep = {.has_ctx = true, .op = TRASH_KEEP, .dir = INO_ROOT, .keep = 1000};
    struct trash_req drop = {.has_ctx = true, .op = TRASH_DROP, .dir = INO_ROOT, .name = wire_str_of("d"), .has_expect = true};

    start(LEVEL_EXPECT);
    keep.ctx = world_ctx(&w);
    ck_assert_int_eq(world_apply(&w, MSG_TRASH, &trash_req_schema, &keep), 0);
    ck_assert_int_eq(w_make(&w, INO_ROOT, "d", S_IFDIR | 0755, 0), 0);
    drop.expect = version_of("d");
    ck_assert_int_eq(w_make(&w, drop.expect.ino, "new", S_IFREG | 0644, 0), 0);
    drop.ctx = world_ctx(&w);
    ck_assert_int_eq(world_apply(&w, MSG_TRASH, &trash_req_schema, &drop), -TC_E_CHANGED);
    drop.expect = version_of("d");
    drop.ctx = world_ctx(&w);
    ck_assert_int_eq(world_apply(&w, MSG_TRASH, &trash_req_schema, &drop), 0);
    ck_assert_uint_eq(w_find(&w, "d"), 0);
    world_close(&w);
}
END_TEST

/* An older server applies the same entries without seeing their conditions, and the two must not diverge. */
START_TEST(ignored_below_the_level)
{
    const struct expected wrong = {.ino = 12345};

    start(LEVEL_EXPECT - 1);
    ck_assert_int_eq(w_get_x(&w, w_find(&w, "f")), 0);
    ck_assert_int_eq(rename_if("a", "f", wrong, false), 0);
    ck_assert_int_eq(rename_if("f", "g", wrong, true), 0);
    ck_assert_int_eq(unlink_if("g", wrong), 0);
    world_close(&w);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {one_of_two_renames, missing_names, modification_time, write_lease, directory_to_the_trash,
                                  ignored_below_the_level};
    Suite *suite = suite_create("fsm-expect");
    TCase *all = tcase_create("all");
    SRunner *runner = srunner_create(suite);

    for (size_t i = 0; i < ARRAY_SIZE(tests); i++)
        tcase_add_test(all, tests[i]);
    suite_add_tcase(suite, all);
    srunner_run_all(runner, CK_ENV);
    srunner_free(runner);
    return 0;
}
