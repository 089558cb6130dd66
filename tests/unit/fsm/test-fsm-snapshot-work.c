/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the counted work of snapshots and tree clones in the metadata state machine (PROTOCOL 13.22). Each case runs at two sizes. No step
 * may exceed a few work budgets, and the total must grow no faster than the size.
 */
#include <check.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/work.h"
#include "common/wire/messages/schedule.h"
#include "meta/quota/quota.h"
#include "meta/snapshot/diff.h"
#include "meta/snapshot/snapshot.h"
#include "unit/fsm-world.h"

enum { FACTOR = 5, DIRECTORY = S_IFDIR | 0755, REGULAR = S_IFREG | 0644 };

static struct world w;
static struct cost {
    uint64_t total, peak, steps;
} cost;

static void step_count(uint64_t began)
{
    uint64_t work = work_done() - began;

    cost.total += work;
    cost.peak = MAX(cost.peak, work);
    cost.steps++;
}

#define STEP(call)                      \
    do {                                \
        uint64_t began_ = work_done();  \
                                        \
        wire_arena_reset(&w.a);         \
        ck_assert_int_eq((call), 0);    \
        step_count(began_);             \
    } while (0)

static void begin(uint32_t level)
{
    world_open(&w, false);
    world_format(&w, 1);
    ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = level}), 0);
    ck_assert_int_eq(world_apply(&w, CMD_CLONES, &empty_msg_schema, &(struct empty_msg){0}), 0);
    while (fsm_counting(w.f))
        ck_assert_int_eq(world_apply(&w, CMD_USAGE, &cmd_usage_schema, &(struct cmd_usage){.names = 100}), 0);
    cost = (struct cost){0};
}

/* Runs @job at @size and at FACTOR times that. No step may exceed @peak, and the cost per item may grow by a half. */
static void scales(void (*job)(unsigned size), unsigned size, uint64_t peak)
{
    uint64_t totals[2];

    for (unsigned i = 0; i < 2; i++) {
        begin(LEVEL_NOW);
        job(i ? FACTOR * size : size);
        ck_assert_uint_le(cost.peak, peak);
        totals[i] = cost.total;
        world_close(&w);
    }
    ck_assert_uint_le(totals[1], totals[0] * FACTOR * 3 / 2);
}

static const char *numbered(const char *prefix, unsigned i)
{
    static char name[32];

    (void)snprintf(name, sizeof name, "%s%u", prefix, i);
    return name;
}

static uint64_t make(uint64_t dir, const char *name, uint32_t mode)
{
    ck_assert_int_eq(w_make(&w, dir, name, mode, 0), 0);
    return w.entry.attr.ino;
}

static void fill(uint64_t dir, const char *prefix, unsigned n, uint32_t mode)
{
    for (unsigned i = 0; i < n; i++)
        (void)make(dir, numbered(prefix, i), mode);
}

static uint64_t chain(uint64_t dir, unsigned depth)
{
    while (depth--)
        dir = make(dir, "d", DIRECTORY);
    return dir;
}

static void change(uint64_t ino)
{
    ck_assert_int_eq(w_setattr(&w, (struct setattr_req){.ino = ino, .mask = SET_MODE, .mode = 0700}), 0);
}

/* Returns the view of @dir in the new snapshot. */
static uint64_t snapshot(uint64_t dir, const char *name, bool remove)
{
    struct snapshot_req req = {.ctx = world_ctx(&w), .ino = dir, .name = wire_str_of(name), .remove = remove};

    ck_assert_int_eq(world_apply(&w, MSG_SNAPSHOT, &snapshot_req_schema, &req), 0);
    return w.entry.attr.ino;
}

/* ---- listings ---- */

/* Returns the number of entries, whose names must all begin with @prefix. */
static unsigned list(uint64_t dir, const char *prefix)
{
    struct listing l = {.ino = dir, .max = 1000, .plus = true};
    struct readdir_res res = {0};
    unsigned n = 0;

    while (!res.eof) {
        STEP(fsm_list(w.f, &l, &w.a, &res));
        for (uint32_t i = 0; i < res.entries.n; i++, n++) {
            ck_assert_mem_eq(res.entries.items[i].name.p, prefix, strlen(prefix));
            l.cookie = res.entries.items[i].cookie; /* A client knows no other. */
        }
    }
    return n;
}

static void list_old_directory(unsigned size)
{
    uint64_t dir = make(INO_ROOT, "dir", DIRECTORY), empty = snapshot(dir, "empty", false), view;

    fill(dir, "old", 3, REGULAR);
    view = snapshot(dir, "three", false);
    fill(dir, "new", size, REGULAR);
    for (unsigned i = 0; i < size; i += 2)
        ck_assert_int_eq(w_unlink(&w, dir, numbered("new", i), false), 0);
    ck_assert_uint_eq(list(empty, ""), 0);
    ck_assert_uint_le(cost.total, 100);
    ck_assert_uint_eq(list(view, "old"), 3);
}

START_TEST(directory_with_newer_entries)
{
    scales(list_old_directory, 2000, WORK_BUDGET * 5 / 4);
}
END_TEST

static void list_deep(unsigned size)
{
    uint64_t top = make(INO_ROOT, "top", DIRECTORY), dir = chain(top, size);
    struct snapshot_list_req req = {.dir = dir};
    struct snapshot_list_res res = {0};
    unsigned n = 0;

    for (unsigned i = 0; i < size; i++) {
        (void)snapshot(top, numbered("s", i), false);
        change(top);
    }
    ck_assert_uint_eq(list(view_ino(0, dir), "s"), size);
    for (; !res.eof; n += res.items.n)
        STEP(fsm_snapshot_list(w.f, &req, &w.a, &res));
    ck_assert_uint_eq(n, size);
}

START_TEST(the_walk_of_a_listing_pauses)
{
    uint64_t top, middle, dir;

    begin(LEVEL_NOW);
    top = make(INO_ROOT, "top", DIRECTORY);
    middle = chain(top, 1000);
    dir = chain(middle, 1000);
    (void)snapshot(top, "s1", false);
    (void)snapshot(top, "s2", false);
    (void)snapshot(middle, "s1", false); /* It hides the other one. */
    ck_assert_uint_eq(list(view_ino(0, dir), "s"), 2);
    ck_assert_uint_le(cost.peak, (uint64_t)3 * WORK_BUDGET);
    world_close(&w);
}
END_TEST

START_TEST(many_snapshots_of_a_deep_tree)
{
    scales(list_deep, 60, (uint64_t)2 * WORK_BUDGET);
}
END_TEST

/* The cached parents must not outlive the range of snapshots for which they were read. */
START_TEST(directory_that_left_and_returned)
{
    uint64_t top, middle, dir;
    struct attr attr;

    begin(LEVEL_NOW);
    top = make(INO_ROOT, "top", DIRECTORY);
    middle = make(top, "middle", DIRECTORY);
    dir = chain(middle, 2);
    (void)snapshot(top, "in1", false);
    ck_assert_uint_eq(list(view_ino(0, dir), "in"), 1);
    ck_assert_int_eq(w_rename(&w, top, "middle", INO_ROOT, "middle", 0), 0);
    ck_assert_uint_eq(list(view_ino(0, dir), "in"), 0);
    (void)snapshot(top, "out1", false);
    (void)snapshot(top, "out2", false);
    (void)snapshot(middle, "in1", false); /* It hides the other one. */
    ck_assert_int_eq(w_rename(&w, INO_ROOT, "middle", top, "middle", 0), 0);
    ck_assert_uint_eq(list(view_ino(0, dir), "in"), 1);
    (void)snapshot(top, "in2", false);
    ck_assert_uint_eq(list(view_ino(0, dir), "in"), 2);
    ck_assert_int_eq(fsm_lookup(w.f, 1, view_ino(0, dir), wire_str_of("out2"), &w.a, &attr, NULL), -TC_E_NOENT);
    ck_assert_int_eq(fsm_lookup(w.f, 1, view_ino(0, dir), wire_str_of("in1"), &w.a, &attr, NULL), 0);
    ck_assert_uint_eq(attr.below, 4);
    world_close(&w);
}
END_TEST

/* The record of where these directories came from is deleted with the only snapshot that saw them there. */
START_TEST(directory_that_moved_in)
{
    uint64_t top, inner, dirs[2];
    struct attr attr;

    begin(_i & 1 ? LEVEL_NOW : LEVEL_SAFEGUARDS);
    top = make(INO_ROOT, "top", DIRECTORY);
    inner = chain(top, 1);
    dirs[0] = make(INO_ROOT, "outside", DIRECTORY);
    dirs[1] = chain(dirs[0], 2);
    if (_i & 2) /* The name exists in the snapshot, for another directory. */
        (void)make(inner, "new", DIRECTORY);
    (void)snapshot(top, "before", false);
    (void)snapshot(dirs[0], "own", false);
    ck_assert_int_eq(w_rename(&w, INO_ROOT, "outside", inner, "new", 0), 0);
    (void)snapshot(dirs[0], "own", true);
    while (fsm_snapshot_ended(w.f, &(struct fsm_snapshot){0}))
        STEP(world_apply(&w, CMD_SNAPSHOT_SWEEP, &cmd_snapshot_sweep_schema, &(struct cmd_snapshot_sweep){.k = 2}));
    for (unsigned n = 0; n < 3; n++) {
        for (unsigned i = 0; i < ARRAY_SIZE(dirs); i++) {
            ck_assert_uint_eq(list(view_ino(0, dirs[i]), "after"), n);
            ck_assert_int_eq(fsm_lookup(w.f, 1, view_ino(0, dirs[i]), wire_str_of("before"), &w.a, &attr, NULL), -TC_E_NOENT);
        }
        ck_assert_uint_eq(list(view_ino(0, inner), ""), n + 1);
        (void)snapshot(top, numbered("after", n), false);
        if (n == 1)
            ck_assert_int_eq(w_rename(&w, inner, "new", top, "renamed", 0), 0);
    }
    world_close(&w);
}
END_TEST

/* ---- log entries ---- */

static void change_moved_directory(unsigned size)
{
    uint64_t top = make(INO_ROOT, "top", DIRECTORY), dir = make(top, "a", DIRECTORY);

    (void)snapshot(top, "first", false);
    ck_assert_int_eq(w_rename(&w, top, "a", top, "b", 0), 0);
    for (unsigned i = 0; i < size; i++) {
        (void)snapshot(top, numbered("s", i), false);
        STEP(w_make(&w, dir, numbered("f", i), REGULAR, 0));
    }
}

START_TEST(long_history)
{
    scales(change_moved_directory, 60, WORK_BUDGET / 8);
}
END_TEST

static void check_files_below(uint64_t dir, uint64_t files)
{
    struct fsm_below below;

    ck_assert_int_eq(fsm_below(w.f, dir, &below), 0);
    ck_assert_uint_eq(below.files, files);
}

/* Creates a file in each of @n directories below @top, after a snapshot and a restart. */
static void create_in_each(uint64_t top, const uint64_t *dirs, unsigned n)
{
    (void)snapshot(top, "s", false);
    world_reopen(&w);
    for (unsigned i = 0; i < n; i++)
        STEP(w_make(&w, dirs[i], "f", REGULAR, 0));
    printf("# at most %llu units\n", (unsigned long long)cost.peak);
    ck_assert_uint_le(cost.peak, WORK_STEP_MAX);
    check_files_below(top, n);
    world_reopen(&w);
    check_files_below(top, n);
}

START_TEST(usage_in_a_deep_tree)
{
    uint64_t dirs[100];

    begin(LEVEL_NOW);
    for (unsigned i = 0; i < ARRAY_SIZE(dirs); i++)
        dirs[ARRAY_SIZE(dirs) - 1 - i] = chain(i ? dirs[ARRAY_SIZE(dirs) - i] : INO_ROOT, 100);
    create_in_each(INO_ROOT, dirs, ARRAY_SIZE(dirs));
    check_files_below(dirs[49], 50);
    STEP(w_rename(&w, dirs[50], "d", INO_ROOT, "half", 0));
    check_files_below(dirs[50], 1);
    check_files_below(INO_ROOT, 100);
    ck_assert_uint_le(cost.peak, WORK_STEP_MAX);
    world_close(&w);
}
END_TEST

START_TEST(usage_in_many_deep_trees)
{
    uint64_t dirs[40];

    begin(LEVEL_NOW);
    for (unsigned i = 0; i < ARRAY_SIZE(dirs); i++)
        dirs[i] = chain(make(INO_ROOT, numbered("top", i), DIRECTORY), 300);
    create_in_each(INO_ROOT, dirs, ARRAY_SIZE(dirs));
    check_files_below(w_find(&w, "top20"), 1);
    world_close(&w);
}
END_TEST

/* With @restart, the server loses its cursor after each step. */
static void sweep(unsigned size, bool restart)
{
    uint64_t dir = make(INO_ROOT, "dir", DIRECTORY), older = snapshot(dir, "older", false);
    struct cmd_snapshot_sweep cmd = {.k = 2};
    struct fsm_snapshot ended;

    fill(dir, "old", size / 2, REGULAR);
    (void)snapshot(dir, "newer", false);
    for (unsigned i = 0; i < size / 2; i++)
        ck_assert_int_eq(w_rename(&w, dir, numbered("old", i), dir, "last", 0), 0);
    fill(dir, "new", size, REGULAR);
    (void)snapshot(dir, "newer", true);
    while (fsm_snapshot_ended(w.f, &ended)) {
        STEP(world_apply(&w, CMD_SNAPSHOT_SWEEP, &cmd_snapshot_sweep_schema, &cmd));
        if (restart)
            world_reopen(&w);
    }
    ck_assert_uint_eq(w_attr(&w, older).size, 0);
}

static void delete_snapshot(unsigned size)
{
    sweep(size, false);
}

START_TEST(deletion)
{
    scales(delete_snapshot, 2000, WORK_BUDGET * 3 / 2);
}
END_TEST

START_TEST(deletion_is_deterministic)
{
    uint64_t hashes[2];

    for (unsigned restart = 0; restart < 2; restart++) {
        begin(_i ? LEVEL_BOUNDED : LEVEL_BOUNDED - 1);
        sweep(600, restart);
        ck_assert(_i ? cost.steps > 4 : cost.steps == 3); /* Earlier releases take 1000 of the 1200 rows at once. */
        hashes[restart] = fsm_state_hash(w.f);
        world_close(&w);
    }
    ck_assert_uint_eq(hashes[0], hashes[1]);
}
END_TEST

static void clone_tree(uint64_t from, uint64_t dirs, uint64_t files)
{
    struct clone_tree_req req = {.from = from, .to = INO_ROOT, .name = wire_str_of("clone")};
    struct clone_tree_res res = {.more = true};

    while (res.more) {
        req.ctx = world_ctx(&w);
        STEP(world_apply(&w, MSG_CLONE_TREE, &clone_tree_req_schema, &req));
        ck_assert_int_eq(wire_decode(slice_of(w.res.body->data, w.res.body->len), &clone_tree_res_schema, &w.a, &res), 0);
        ck_assert_uint_eq(res.status, 0);
        req.id = res.id;
        dirs -= res.dirs;
        files -= res.files;
    }
    ck_assert_uint_eq(dirs, 0);
    ck_assert_uint_eq(files, 0);
}

static void clone_old_directory(unsigned size)
{
    uint64_t dir = make(INO_ROOT, "dir", DIRECTORY), view;

    fill(dir, "old", 3, REGULAR);
    view = snapshot(dir, "three", false);
    fill(dir, "new", size, REGULAR);
    clone_tree(view, 1, 3);
}

START_TEST(clone_with_newer_entries)
{
    scales(clone_old_directory, 1000, (uint64_t)2 * WORK_BUDGET);
    begin(LEVEL_BOUNDED - 1);
    clone_old_directory(1000);
    ck_assert_uint_eq(cost.steps, 3); /* as in earlier releases */
    world_close(&w);
}
END_TEST

static void clone_directories_and_links(unsigned size)
{
    uint64_t dir = make(INO_ROOT, "dir", DIRECTORY);

    for (unsigned i = 0; i < size; i++) {
        uint64_t below = make(dir, numbered("d", i), DIRECTORY);

        ck_assert_int_eq(w_link(&w, make(below, "a", REGULAR), below, "b"), 0);
    }
    clone_tree(dir, size + 1, size);
}

START_TEST(clone_of_many_directories)
{
    scales(clone_directories_and_links, 1100, (uint64_t)2 * WORK_BUDGET);
}
END_TEST

/* ---- differences ---- */

/* Asks as a mirror does, and returns how often the reply has an entry for @ino in @dir. */
static unsigned diff(struct snapshot_diff_req req, uint64_t dir, uint64_t ino)
{
    struct snapshot_diff_res res;
    uint8_t cursor[512];
    unsigned found = 0;

    req.inos = (struct wire_u64s){&ino, req.query == DIFF_FILES || req.query == DIFF_DIRECTORIES};
    do {
        STEP(fsm_snapshot_diff(w.f, &req, &w.a, &res));
        for (uint32_t i = 0; i < res.entries.n; i++)
            found += res.entries.items[i].dir == dir && res.entries.items[i].ino == ino;
        if (res.cursor.n)
            memcpy(cursor, res.cursor.p, res.cursor.n);
        req.cursor = (struct wire_bin){cursor, res.cursor.n};
        req.inos.n -= res.answered;
    } while (req.cursor.n || req.inos.n);
    return found;
}

static struct snapshot_diff_req around_change(uint64_t top, uint64_t ino, uint32_t query)
{
    struct snapshot_diff_req req = {.older = snapshot(top, numbered("older", query), false), .query = query};

    change(ino);
    req.newer = snapshot(top, numbered("newer", query), false);
    return req;
}

static void diff_deep(unsigned size)
{
    uint64_t top = make(INO_ROOT, "top", DIRECTORY), dir = chain(top, size), file = make(dir, "file", REGULAR);
    uint64_t below = make(dir, "below", DIRECTORY);

    ck_assert_uint_eq(diff(around_change(top, file, DIFF_CHANGES), dir, file), 1);
    ck_assert_uint_eq(diff(around_change(top, file, DIFF_FILES), dir, file), 1);
    ck_assert_uint_eq(diff(around_change(top, file, DIFF_DIRECTORIES), dir, below), 2);
}

START_TEST(diff_of_a_deep_tree)
{
    scales(diff_deep, 200, (uint64_t)2 * WORK_BUDGET);
}
END_TEST

/* The only link in the tree is the last that is examined. */
static void diff_links(unsigned size)
{
    uint64_t file = make(INO_ROOT, "file", REGULAR), top, dir;

    for (unsigned i = 0; i < size; i++)
        ck_assert_int_eq(w_link(&w, file, make(INO_ROOT, numbered("d", i), DIRECTORY), "link"), 0);
    top = make(INO_ROOT, "top", DIRECTORY);
    dir = make(top, "dir", DIRECTORY);
    ck_assert_int_eq(w_link(&w, file, dir, "link"), 0);
    ck_assert_uint_eq(diff(around_change(top, file, DIFF_CHANGES), dir, file), 1);
    ck_assert_uint_eq(diff(around_change(top, file, DIFF_FILES), dir, file), 1);
}

START_TEST(diff_of_a_file_with_many_links)
{
    scales(diff_links, 400, (uint64_t)2 * WORK_BUDGET);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("snapshot work");
    TCase *c = tcase_create("snapshot work");
    SRunner *r;
    int failed;

    tcase_set_timeout(c, 100);
    tcase_add_test(c, directory_with_newer_entries);
    tcase_add_test(c, many_snapshots_of_a_deep_tree);
    tcase_add_test(c, the_walk_of_a_listing_pauses);
    tcase_add_test(c, directory_that_left_and_returned);
    tcase_add_loop_test(c, directory_that_moved_in, 0, 4);
    tcase_add_test(c, long_history);
    tcase_add_test(c, usage_in_a_deep_tree);
    tcase_add_test(c, usage_in_many_deep_trees);
    tcase_add_test(c, deletion);
    tcase_add_loop_test(c, deletion_is_deterministic, 0, 2);
    tcase_add_test(c, clone_with_newer_entries);
    tcase_add_test(c, clone_of_many_directories);
    tcase_add_test(c, diff_of_a_deep_tree);
    tcase_add_test(c, diff_of_a_file_with_many_links);
    suite_add_tcase(s, c);
    r = srunner_create(s);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed ? 1 : 0;
}
