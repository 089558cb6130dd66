/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that no step of the state machine exceeds the limit for deep trees, many links, many extended attributes or many sessions
 * (PROTOCOL 9.10). A step that follows world_reopen() finds nothing in the cache.
 */
#include <check.h>
#include <stdio.h>
#include <sys/stat.h>

#include "common/base/work.h"
#include "meta/fsm/fsm_evict.h"
#include "meta/fsm/fsm_queues.h"
#include "meta/quota/quota.h"
#include "meta/snapshot/snapshot.h"
#include "meta/trash/trash.h"
#include "unit/fsm-world.h"

#define OK(call) ck_assert_int_eq(call, 0)
#define APPLY(type, body, ...) world_apply(&w, type, &body##_schema, &(struct body){__VA_ARGS__})

enum { DEPTH = 10000, SESSIONS = 20000 };

static struct world w;
static uint64_t step_began;

static int step_end(int status, const char *what)
{
    if (work_done() - step_began > WORK_STEP_MAX)
        ck_abort_msg("%s took %llu units", what, (unsigned long long)(work_done() - step_began));
    return status;
}

/* Evaluates @call, which is one step, checks its work, and returns its status. */
#define STEP(call) (step_began = work_done(), step_end(call, #call))
#define COLD_STEP(call) (world_reopen(&w), STEP(call))

static void raise_to(uint32_t level)
{
    OK(APPLY(CMD_LEVEL, cmd_level, .level = level));
}

static void begin(uint32_t level)
{
    world_open(&w, false);
    world_format(&w, 1);
    raise_to(level);
    OK(world_apply(&w, CMD_CLONES, &empty_msg_schema, &(struct empty_msg){0}));
}

static void end(void)
{
    world_close(&w);
}

static const char *numbered(unsigned i)
{
    static char name[16];

    (void)snprintf(name, sizeof name, "%u", i);
    return name;
}

static uint64_t make(uint64_t dir, const char *name, uint32_t type)
{
    OK(w_make(&w, dir, name, type | 0755, 0));
    return w.entry.attr.ino;
}

static uint64_t chain(uint64_t dir, unsigned depth)
{
    while (depth--)
        dir = make(dir, "d", S_IFDIR);
    return dir;
}

static int set_quota(uint64_t dir)
{
    return APPLY(CMD_QUOTA, quota_req, .dir = dir, .mask = QUOTA_FILES, .files = 1000000);
}

/* Returns the view of @dir in the new snapshot. */
static uint64_t snapshot(uint64_t dir, const char *name)
{
    OK(STEP(APPLY(MSG_SNAPSHOT, snapshot_req, .ctx = world_ctx(&w), .ino = dir, .name = wire_str_of(name))));
    return w.entry.attr.ino;
}

static struct trash_res trash(struct trash_req req)
{
    struct trash_res res;

    req.ctx = world_ctx(&w);
    OK(STEP(world_apply(&w, MSG_TRASH, &trash_req_schema, &req)));
    OK(wire_decode(slice_of(w.res.body->data, w.res.body->len), &trash_res_schema, &w.a, &res));
    return res;
}

static void keep_deleted(void)
{
    (void)trash((struct trash_req){.op = TRASH_KEEP, .dir = INO_ROOT, .keep = 86400});
}

/* ---- deep trees ---- */

START_TEST(operations_in_a_deep_tree)
{
    uint64_t top, bottom, file;

    begin(LEVEL_NOW);
    keep_deleted();
    top = make(INO_ROOT, "top", S_IFDIR);
    bottom = chain(top, DEPTH);
    OK(set_quota(top));
    (void)snapshot(top, "s");
    OK(COLD_STEP(w_make(&w, bottom, "f", S_IFREG | 0644, 0)));
    file = w.entry.attr.ino;
    OK(COLD_STEP(w_get_x(&w, file)));
    OK(COLD_STEP(w_commit(&w, (struct commit_item){.ino = file, .has_size = true, .size = 99, .vseq = 1, .action = COMMIT_RELEASE})));
    OK(COLD_STEP(w_link(&w, file, top, "link")));
    OK(COLD_STEP(w_truncate(&w, file, 0, 0)));
    OK(COLD_STEP(w_unlink(&w, bottom, "f", false)));
    (void)make(INO_ROOT, "moved", S_IFDIR);
    OK(COLD_STEP(w_rename(&w, INO_ROOT, "moved", bottom, "moved", 0)));
    OK(COLD_STEP(w_unlink(&w, bottom, "moved", true)));
    OK(COLD_STEP(set_quota(bottom)));
    world_reopen(&w);
    (void)snapshot(bottom, "t");
}
END_TEST

/* Repeats a lookup in the `.snapshots` of @dir for as long as it pauses. */
static int find_snapshot(uint64_t dir, const char *name, struct attr *ret)
{
    int r = -TC_E_AGAIN;

    world_reopen(&w);
    for (unsigned steps = 0; r == -TC_E_AGAIN && steps < DEPTH / 100; steps++)
        r = STEP(fsm_lookup(w.f, w.session, view_ino(0, dir), wire_str_of(name), &w.a, ret, NULL));
    return r;
}

START_TEST(snapshots_of_a_deep_directory)
{
    uint64_t top, bottom, view;
    struct attr attr;

    begin(LEVEL_NOW);
    top = make(INO_ROOT, "top", S_IFDIR);
    bottom = chain(make(INO_ROOT, "outside", S_IFDIR), DEPTH);
    (void)snapshot(top, "before");
    OK(w_rename(&w, INO_ROOT, "outside", top, "inside", 0));
    view = snapshot(top, "after");
    OK(find_snapshot(bottom, "after", &attr));
    ck_assert_uint_eq(attr.ino - bottom, view - top);
    ck_assert_int_eq(find_snapshot(bottom, "before", &attr), -TC_E_NOENT);
}
END_TEST

/* Restoring one of two links out of a tree dismantles it. The server restarts on the way. */
START_TEST(a_deep_tree_is_dismantled)
{
    uint64_t top, before, names, blocks;
    struct trash_req req = {.op = TRASH_RESTORE, .entry = wire_str_of("one"), .to = INO_ROOT, .name = wire_str_of("one")};

    begin(LEVEL_NOW);
    keep_deleted();
    req.dir = top = make(INO_ROOT, "top", S_IFDIR);
    OK(w_link(&w, make(top, "one", S_IFREG), chain(top, DEPTH), "other"));
    (void)trash((struct trash_req){.op = TRASH_DROP, .dir = INO_ROOT, .name = wire_str_of("top")});
    before = work_done();
    for (unsigned steps = 1; trash(req).more; steps++) {
        if (steps % 50 == 0)
            world_reopen(&w);
    }
    ck_assert_uint_lt((work_done() - before) / DEPTH, 1000);
    ck_assert_uint_eq(w_attr(&w, w_find(&w, "one")).nlink, 1);
    fsm_trash_usage(w.f, &names, &blocks);
    ck_assert_uint_eq(names, DEPTH + 2);
    ck_assert_uint_eq(fsm_usage_mismatch(w.f), 0);
}
END_TEST

/* ---- links ---- */

static uint64_t files_in_quota(uint64_t dir)
{
    struct fsm_quota q;

    ck_assert(fsm_quota_of(w.f, dir, &q));
    return q.used.files;
}

static void link_outside(uint64_t file, unsigned n)
{
    for (unsigned i = 0; i < n; i++)
        OK(w_link(&w, file, make(INO_ROOT, numbered(i), S_IFDIR), "f"));
}

/* The link that stays in the quota is the last one that the search finds. */
START_TEST(links_outside_a_quota_are_limited)
{
    uint64_t top, home, file;

    begin(LEVEL_NOW);
    top = make(INO_ROOT, "top", S_IFDIR);
    home = make(top, "home", S_IFDIR);
    file = make(home, "f", S_IFREG);
    OK(set_quota(top));
    OK(w_link(&w, file, top, "stays"));
    link_outside(file, QUOTA_LINKS_MAX - 2);
    ck_assert_int_eq(w_link(&w, file, INO_ROOT, "more"), -TC_E_MLINK);
    OK(w_link(&w, file, top, "inside"));
    ck_assert_int_eq(w_rename(&w, top, "inside", INO_ROOT, "more", 0), -TC_E_MLINK);
    OK(w_rename(&w, w_find(&w, "0"), "f", INO_ROOT, "outside", 0));
    OK(COLD_STEP(w_unlink(&w, home, "f", false)));
    ck_assert_uint_eq(files_in_quota(top), 1);
}
END_TEST

START_TEST(an_earlier_release_has_made_more_links)
{
    enum { LINKS = 10 * QUOTA_LINKS_MAX };
    uint64_t top, file;

    begin(LEVEL_POSIX - 1);
    top = make(INO_ROOT, "top", S_IFDIR);
    file = make(top, "f", S_IFREG);
    OK(set_quota(top));
    link_outside(file, LINKS);
    raise_to(LEVEL_POSIX);
    OK(COLD_STEP(w_unlink(&w, top, "f", false)));
    ck_assert_uint_eq(files_in_quota(top), 0);
    for (unsigned i = 0; i < LINKS; i++)
        OK(STEP(w_unlink(&w, w_find(&w, numbered(i)), "f", false)));
    ck_assert_uint_eq(w_attr(&w, file).nlink, 0);
}
END_TEST

/* ---- extended attributes ---- */

static uint64_t file_with_xattrs(unsigned n)
{
    const uint64_t file = make(INO_ROOT, "f", S_IFREG);

    for (unsigned i = 0; i < n; i++)
        OK(w_setxattr(&w, file, numbered(i), "a", 1, 0));
    return file;
}

static unsigned count_xattrs(uint64_t file)
{
    struct wire_bin names;
    unsigned n = 0;

    OK(fsm_listxattr(w.f, file, &w.a, &names));
    for (uint32_t i = 0; i < names.n; i++)
        n += names.p[i] == 0;
    return n;
}

START_TEST(extended_attributes_are_limited)
{
    uint64_t file, before, blocks, after;

    begin(LEVEL_NOW);
    keep_deleted();
    file = file_with_xattrs(FSM_XATTRS_MAX);
    ck_assert_int_eq(w_setxattr(&w, file, "more", "a", 1, 0), -TC_E_NOSPC);
    OK(w_setxattr(&w, file, "0", "b", 1, 0));
    ck_assert_int_eq(STEP((int)count_xattrs(file)), FSM_XATTRS_MAX);
    OK(w_get_x(&w, file));
    OK(w_commit(&w, (struct commit_item){.ino = file, .has_size = true, .size = 99, .blocks = 1, .vseq = 1, .action = COMMIT_RELEASE}));
    (void)snapshot(INO_ROOT, "s");
    fsm_usage(w.f, &before, &blocks);
    OK(STEP(w_truncate(&w, file, 0, 0))); /* The previous version gets a copy of them. */
    fsm_usage(w.f, &after, &blocks);
    ck_assert_uint_gt(after, before);
}
END_TEST

START_TEST(an_earlier_release_has_stored_more_attributes)
{
    enum { XATTRS = 10 * FSM_XATTRS_MAX };
    uint64_t file, view;

    begin(LEVEL_POSIX - 1);
    file = file_with_xattrs(XATTRS + 1);
    raise_to(LEVEL_POSIX);
    OK(w_removexattr(&w, file, numbered(XATTRS)));
    OK(w_setxattr(&w, file, "0", "b", 1, 0));
    ck_assert_uint_eq(count_xattrs(file), XATTRS);
    view = snapshot(INO_ROOT, "s");
    OK(w_unlink(&w, INO_ROOT, "f", false));
    do {
        ck_assert_uint_le(fsm_reap_rows(w.f, file) * WORK_ROW_UNITS, WORK_STEP_MAX / 2);
        OK(STEP(w_reap(&w, file)));
    } while (!world_effect(&w, FSM_REAPED));
    ck_assert_uint_eq(count_xattrs(view - INO_ROOT + file), XATTRS);
}
END_TEST

/* ---- sessions ---- */

static uint64_t session_after(uint64_t previous)
{
    static uint64_t nonce = 1000;

    OK(APPLY(MSG_SESSION_OPEN, session_open_req, .nonce = ++nonce, .client = wire_str_of("host"), .previous = previous));
    return w.res.session;
}

static bool is_evicted(uint64_t id)
{
    struct fsm_session s;

    ck_assert(fsm_session(w.f, id, &s));
    return s.evicted;
}

/* The client's first session has been forgotten, and the server has restarted. */
START_TEST(an_eviction_visits_one_client)
{
    uint64_t first, second, third, other = 0, before;
    struct dead_session forgotten;

    begin(LEVEL_NOW);
    first = session_after(0);
    second = session_after(first);
    for (unsigned i = 0; i < SESSIONS; i++)
        other = session_after(0);
    third = session_after(second);
    if (_i)
        world_reopen(&w);
    forgotten = (struct dead_session){first, 1};
    OK(APPLY(CMD_SESSION_FORGET, cmd_sessions, .sessions = {&forgotten, 1}));
    before = work_done();
    ck_assert_uint_eq(fsm_client_session_next(w.f, first, 0), third);
    OK(APPLY(CMD_CLIENT_EVICT, client_req, .session = second));
    ck_assert_int_eq(fsm_evict_ended(w.f, second), -TC_E_AGAIN);
    OK(w_expire(&w, third));
    OK(fsm_evict_ended(w.f, second));
    ck_assert_uint_lt(work_done() - before, 200);
    ck_assert(is_evicted(second) && is_evicted(third) && !is_evicted(other));
}
END_TEST

/* A client keeps 4096 delegations. It is most expensive if each of them has a quota, and so a credit, of its own. */
START_TEST(a_session_ends_with_all_its_credits)
{
    enum { DELEGATIONS = 4096 };
    struct fsm_quota q;
    uint64_t dir = 0;

    begin(LEVEL_NOW);
    for (unsigned i = 0; i < DELEGATIONS; i++) {
        dir = make(INO_ROOT, numbered(i), S_IFDIR);
        OK(APPLY(CMD_QUOTA, quota_req, .dir = dir, .mask = QUOTA_BYTES, .bytes = UINT64_C(1) << 40));
    }
    for (unsigned i = 0; i < DELEGATIONS; i++)
        OK(APPLY(MSG_LEASE_GET_X, lease_get_req, .ctx = world_ctx(&w), .ino = dir - i, .want = LEASE_X, .takes_credit = true));
    ck_assert(fsm_quota_of(w.f, dir, &q) && q.reserved > 0);
    OK(COLD_STEP(w_expire(&w, w.session)));
    ck_assert(fsm_quota_of(w.f, dir, &q) && q.reserved == 0 && !fsm_has_credit(w.f, dir));
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {operations_in_a_deep_tree,
                                  snapshots_of_a_deep_directory,
                                  a_deep_tree_is_dismantled,
                                  links_outside_a_quota_are_limited,
                                  an_earlier_release_has_made_more_links,
                                  extended_attributes_are_limited,
                                  an_earlier_release_has_stored_more_attributes,
                                  a_session_ends_with_all_its_credits};
    Suite *suite = suite_create("fsm-bounds");
    TCase *all = tcase_create("all");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_checked_fixture(all, NULL, end);
    for (size_t i = 0; i < ARRAY_SIZE(tests); i++)
        tcase_add_test(all, tests[i]);
    tcase_add_loop_test(all, an_eviction_visits_one_client, 0, 2);
    suite_add_tcase(suite, all);
    srunner_run_all(runner, CK_ENV);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? 1 : 0;
}
