/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the state machine's side of the cleanup: what its queues cost to read, how the map fences the sessions that have ended, and how
 * long the snapshot numbers last.
 */
#include <check.h>
#include <stdio.h>

#include "common/base/work.h"
#include "common/wire/map.h"
#include "meta/fsm/fsm_int.h"
#include "meta/fsm/fsm_queues.h"
#include "meta/snapshot/snapshot_admin_int.h"
#include "meta/snapshot/snapshot_int.h"
#include "meta/snapshot/snapshot_rate.h"
#include "unit/fsm-world.h"

#define MINUTE (60 * NS_PER_S)

static struct world w;

static void open_at(uint32_t level)
{
    world_open(&w, false);
    world_format(&w, 2);
    ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = level}), 0);
}

static const char *name_of(unsigned i)
{
    static char name[16];

    (void)snprintf(name, sizeof name, "%u", i);
    w.watermark = w.seq;
    return name;
}

static uint64_t make(uint64_t dir, const char *name, uint32_t mode, uint32_t want)
{
    ck_assert_int_eq(w_make(&w, dir, name, mode, want), 0);
    return w.entry.attr.ino;
}

/* ---- queues ---- */

/* Returns the work of the leader's periodic scans, and of reaping a directory, after @n files have been written and deleted in it. */
static uint64_t work_after_churn(unsigned n)
{
    struct fsm_unclean_cursor cursor = {0};
    uint64_t dir, ino, before;

    open_at(LEVEL_BOUNDED);
    dir = make(INO_ROOT, "d", S_IFDIR | 0755, 0);
    for (unsigned i = 0; i < n; i++) {
        ino = make(dir, name_of(i), S_IFREG | 0644, LEASE_X);
        ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = ino, .action = COMMIT_RELEASE, .data_state = DATA_UNCLEAN}), 0);
        ck_assert_int_eq(w_unlink(&w, dir, name_of(i), false), 0);
        ck_assert_int_eq(w_reap(&w, ino), 0);
    }
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "d", true), 0);
    before = work_done();
    ck_assert_uint_eq(fsm_unclean(w.f, &cursor, &ino, 1), 0);
    ck_assert_uint_eq(fsm_orphans(w.f, 0, &ino, 1), 1);
    ck_assert_int_eq(w_reap(&w, ino), 0);
    before = work_done() - before;
    ck_assert_uint_eq(fsm_orphan_count(w.f), 0);
    world_close(&w);
    return before;
}

START_TEST(scans_pass_no_tombstones)
{
    uint64_t small = work_after_churn(100);

    ck_assert_uint_eq(work_after_churn(1000), small);
}
END_TEST

START_TEST(queues_equal_their_tables)
{
    enum { N = 1500 };
    static uint64_t inos[N], listed[N];

    open_at(LEVEL_BOUNDED);
    for (unsigned i = 0; i < N; i++) {
        w.session = i % 3 ? 2 : 1;
        inos[i] = make(INO_ROOT, name_of(i), S_IFREG | 0644, LEASE_X);
        if (i % 7 == 0)
            ck_assert_int_eq(w_unlink(&w, INO_ROOT, name_of(i), false), 0);
    }
    ck_assert_int_eq(w_expire(&w, 1), 0);
    for (int pass = 0; pass < 2; pass++) {
        struct fsm_unclean_cursor cursor = {0};
        uint64_t ino = 0;

        for (unsigned i = 0; i < N; i += 7)
            ck_assert(fsm_orphans(w.f, ino, &ino, 1) == 1 && ino == inos[i]);
        ck_assert_uint_eq(fsm_orphans(w.f, ino, &ino, 1), 0);
        for (unsigned i = 0; i < N; i += 3)
            ck_assert(fsm_unclean(w.f, &cursor, &ino, 1) == 1 && ino == inos[i]);
        ck_assert_uint_eq(fsm_unclean(w.f, &cursor, &ino, 1), 0);
        ck_assert_uint_eq(fsm_leases_of(w.f, 1, 0, listed, N), N / 3);
        ck_assert_uint_eq(fsm_leases_of(w.f, 2, 0, listed, N), N - N / 3);
        world_reopen(&w);
    }
    world_close(&w);
}
END_TEST

/* With colliding names, deleting one leaves a mark in its slot. */
START_TEST(marks_go_with_their_directory)
{
    struct row_bounds bounds;
    struct kv_iter *it;
    uint64_t dir;

    w.cookie_mask = 1;
    open_at(LEVEL_BOUNDED);
    dir = make(INO_ROOT, "d", S_IFDIR | 0755, 0);
    for (unsigned i = 0; i < 10; i++)
        (void)make(dir, name_of(i), S_IFREG | 0644, 0);
    for (unsigned i = 0; i < 10; i++)
        ck_assert_int_eq(w_unlink(&w, dir, name_of(i), false), 0);
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "d", true), 0);
    for (int reaped = 0; reaped < 2; reaped++) {
        it = row_iter(w.f, &bounds, key_u64(TAB_DENTRY, dir), key_u64(TAB_DENTRY, dir + 1));
        ck_assert(kv_iter_valid(it) == !reaped);
        row_iter_end(w.f, it);
        ck_assert_int_eq(w_reap(&w, dir), 0);
    }
    world_close(&w);
    w.cookie_mask = 0;
}
END_TEST

/* ---- the map ---- */

/* Returns the map as a storage node has it after a restart. */
static struct map *map_now(void)
{
    struct map *received = map_new(), *saved = map_new();
    struct cluster_map msg;

    fsm_map(w.f, 0, &w.a, &msg);
    ck_assert_int_eq(map_apply(received, &msg), 0);
    map_to_msg(received, &w.a, &msg);
    ck_assert_int_eq(map_apply(saved, &msg), 0);
    map_free(received);
    return saved;
}

static bool is_fenced(uint64_t session, uint32_t incarnation)
{
    struct map *m = map_now();
    bool dead = map_session_dead(m, session, incarnation);

    m->survivors.n = 0; /* An older node must err on the side of refusing. */
    ck_assert(!dead || map_session_dead(m, session, incarnation));
    map_free(m);
    return dead;
}

static uint64_t compact(void)
{
    ck_assert_int_eq(world_apply(&w, CMD_SESSION_FORGET, &cmd_sessions_schema, &(struct cmd_sessions){.compacts_map = true}), 0);
    return fsm_session_counts(w.f).in_map;
}

START_TEST(compacted_map_still_fences)
{
    enum { N = 3000 };
    uint64_t ino, epoch, later;

    open_at(LEVEL_EVIDENCE);
    ino = make(INO_ROOT, "f", S_IFREG | 0644, LEASE_X);
    ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = ino, .action = COMMIT_RELEASE, .data_state = DATA_UNCLEAN}), 0);
    for (unsigned i = 0; i < N; i++)
        ck_assert_int_eq(w_expire(&w, world_session(&w)), 0);
    ck_assert_uint_eq(compact(), N + 1); /* as on an older server */
    ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = LEVEL_BOUNDED}), 0);
    ck_assert_uint_eq(compact(), N + 1 - WORK_BUDGET / WORK_ROW_UNITS);
    ck_assert_uint_eq(compact(), 1);
    later = world_session(&w);
    world_reopen(&w);
    ck_assert(is_fenced(1, 1) && !is_fenced(1, 2) && !is_fenced(2, 1) && !is_fenced(later, 1));
    ck_assert(is_fenced(3, 1) && is_fenced(later - 1, 1));
    epoch = fsm_map_epoch(w.f);
    ck_assert_int_eq(w_expire(&w, 1), 0);
    ck_assert_uint_gt(fsm_map_epoch(w.f), epoch);
    ck_assert(is_fenced(1, 2) && is_fenced(3, 1) && !is_fenced(2, 1) && !is_fenced(later, 1));
    ck_assert_uint_eq(fsm_session_counts(w.f).in_map, 0);
    world_close(&w);
}
END_TEST

/* ---- snapshot numbers ---- */

static int clone_changed(uint64_t from, unsigned i)
{
    struct clone_req req = {.ino = make(INO_ROOT, name_of(i), S_IFREG | 0644, 0), .from = from, .len = UINT32_MAX};

    ck_assert_int_eq(w_get_x(&w, from), 0);
    ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = from, .has_size = true, .size = 9999, .action = COMMIT_RELEASE}), 0);
    req.ctx = world_ctx(&w);
    return world_apply(&w, MSG_CLONE, &clone_req_schema, &req);
}

START_TEST(numbers_last_twenty_years)
{
    struct snapshot_req req = {.ino = INO_ROOT, .name = wire_str_of("s")};
    uint64_t file;

    open_at(LEVEL_BOUNDED);
    ck_assert_int_eq(world_apply(&w, CMD_CLONES, &empty_msg_schema, &(struct empty_msg){0}), 0);
    ck_assert_uint_lt(fsm_numbers_left(w.f, NUMBERS_FOR_ROOT, w.now + MINUTE * 60 * 24 * 366 * 20), SNAPSHOTS_EVER);
    ck_assert_uint_eq(fsm_numbers_left(w.f, NUMBERS_FOR_ROOT, UINT64_MAX), SNAPSHOTS_EVER);
    ck_assert_uint_eq(fsm_numbers_left(w.f, NUMBERS_FOR_ROOT, 0), NUMBERS_FOR_ROOT);
    file = make(INO_ROOT, "f", S_IFREG | 0644, 0);
    w.f->past->made = NUMBERS_FOR_USERS - 2;
    req.ctx = world_ctx(&w);
    ck_assert_int_eq(world_apply(&w, MSG_SNAPSHOT, &snapshot_req_schema, &req), 0); /* This lifts the file to the highest generation. */
    ck_assert_int_eq(clone_changed(file, 0), 0);
    ck_assert_int_lt(clone_changed(file, 1), 0);
    w.now += MINUTE;
    ck_assert_int_eq(clone_changed(file, 2), 0);
    ck_assert_uint_eq(fsm_snapshots_made(w.f), NUMBERS_FOR_USERS + 1);
    world_close(&w);
}
END_TEST

/* Twice as many hourly schedules as there are numbers for. */
START_TEST(schedules_share_the_numbers)
{
    enum { N = 120, HOURS = 20 };
    unsigned taken[N] = {0};
    uint64_t dirs[N];

    open_at(LEVEL_BOUNDED);
    ck_assert_int_eq(world_apply(&w, CMD_CLONES, &empty_msg_schema, &(struct empty_msg){0}), 0);
    for (unsigned i = 0; i < N; i++) {
        struct snapshot_req req = {.ino = dirs[i] = make(INO_ROOT, name_of(i), S_IFDIR | 0755, 0), .name = wire_str_of(""),
                                   .has_schedule = true, .schedule.hourly = 1};

        req.ctx = world_ctx(&w);
        ck_assert_int_eq(world_apply(&w, MSG_SNAPSHOT, &snapshot_req_schema, &req), 0);
    }
    w.f->past->made = NUMBERS_FOR_SCHEDULES + N;
    for (unsigned minute = 0; minute < HOURS * 60; minute++) {
        uint64_t dir = 0, since;

        w.now += MINUTE;
        while (fsm_schedule_due(w.f, w.now, dir, &dir, &since)) {
            if (fsm_policy_check_due(w.f, dir, w.now) < 0)
                continue;
            ck_assert_int_eq(world_apply(&w, CMD_SCHEDULE, &cmd_schedule_schema, &(struct cmd_schedule){.dir = dir}), 0);
            taken[dir - dirs[0]]++;
        }
    }
    for (unsigned i = 0; i < N; i++)
        ck_assert_msg(taken[i] + 1 >= HOURS / 2 && taken[i] <= HOURS / 2 + 1, "schedule %u took %u", i, taken[i]);
    world_close(&w);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {scans_pass_no_tombstones,   queues_equal_their_tables, marks_go_with_their_directory,
                                  compacted_map_still_fences, numbers_last_twenty_years, schedules_share_the_numbers};
    Suite *suite = suite_create("fsm-cleanup");
    TCase *all = tcase_create("all");
    SRunner *runner = srunner_create(suite);

    tcase_set_timeout(all, 60);
    for (size_t i = 0; i < ARRAY_SIZE(tests); i++)
        tcase_add_test(all, tests[i]);
    suite_add_tcase(suite, all);
    srunner_run_all(runner, CK_ENV);
    srunner_free(runner);
    return 0;
}
