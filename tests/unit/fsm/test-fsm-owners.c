/* SPDX-License-Identifier: Apache-2.0 */
/* Tests owned directories in the metadata state machine (PROTOCOL 22). */
#include <check.h>
#include <sys/stat.h>

#include "meta/fsm/fsm_evict.h"
#include "meta/owners/owners.h"
#include "unit/fsm-world.h"

enum { FIRST = 1, SECOND, BYSTANDER };

#define OK(call) ck_assert_int_eq(call, 0)
#define FAILS(error, call) ck_assert_int_eq(call, -TC_E_##error)
#define REQUEST(type, request, ...) \
    world_apply(&w, type, &request##_schema, &(struct request){.ctx = world_ctx(&w), .has_ctx = true, __VA_ARGS__})

static struct world w;
static uint64_t top, deep, file;

static uint64_t make(uint64_t parent, const char *name, uint32_t type)
{
    OK(w_make(&w, parent, name, type | 0777, 0));
    return w.entry.attr.ino;
}

static struct owner_res record(uint64_t dir)
{
    struct fsm_owner now;

    OK(fsm_owner(w.f, w.session, dir, &w.a, &now));
    return now.res;
}

static int change(uint64_t session, enum owner_op op, uint64_t dir)
{
    w.session = session;
    w.watermark = w.seq;
    return REQUEST(MSG_OWNER, owner_req, .op = op, .ino = dir, .serial = record(dir).serial, .name = wire_str_of("node"));
}

static void move_to(uint64_t session)
{
    OK(change(session, OWNER_REVOKE, top));
    OK(change(session, OWNER_CLAIM, top));
}

static int modify(uint64_t session, uint64_t ino)
{
    w.session = session;
    return w_setattr(&w, (struct setattr_req){.ino = ino, .mask = SET_MODE, .mode = 0700});
}

static struct fsm_session reopen(uint64_t previous)
{
    struct fsm_session s;

    OK(world_apply(&w, MSG_SESSION_OPEN, &session_open_req_schema,
                   &(struct session_open_req){.has_ctx = true, .nonce = UINT32_MAX + w.index, .previous = previous}));
    ck_assert(fsm_session(w.f, w.res.session, &s));
    return s;
}

static void forget(uint64_t session)
{
    OK(world_apply(&w, CMD_SESSION_FORGET, &cmd_sessions_schema,
                   &(struct cmd_sessions){.sessions = {&(struct dead_session){session, 1}, 1}}));
}

static void start(void)
{
    world_open(&w, false);
    world_format(&w, 3);
    FAILS(VERSION, change(FIRST, OWNER_CLAIM, INO_ROOT));
    OK(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = LEVEL_BOUNDED}));
    top = make(INO_ROOT, "top", S_IFDIR);
    deep = make(make(top, "a", S_IFDIR), "b", S_IFDIR);
    file = make(deep, "file", S_IFREG);
    OK(change(FIRST, OWNER_CLAIM, top));
}

static void finish(void)
{
    world_close(&w);
}

START_TEST(every_change_is_refused)
{
    const uint64_t outside = make(INO_ROOT, "outside", S_IFREG);

    OK(w_link(&w, file, top, "link"));
    move_to(SECOND);
    for (int pass = 0; pass < 2; pass++, world_reopen(&w)) {
        FAILS(ROFS, modify(FIRST, file));
        FAILS(ROFS, modify(FIRST, top));
        FAILS(ROFS, w_get_x(&w, file));
        FAILS(ROFS, w_get_x(&w, deep));
        FAILS(ROFS, w_truncate(&w, file, 0, 0));
        FAILS(ROFS, w_make(&w, deep, "new", S_IFREG, LEASE_X));
        FAILS(ROFS, w_unlink(&w, deep, "file", false));
        FAILS(ROFS, w_link(&w, file, INO_ROOT, "out"));
        FAILS(ROFS, w_rename(&w, deep, "file", INO_ROOT, "out", 0));
        FAILS(ROFS, w_rename(&w, INO_ROOT, "outside", deep, "file", 0));
        FAILS(ROFS, w_setxattr(&w, file, "user.a", "", 0, 0));
        FAILS(ROFS, w_removexattr(&w, file, "user.a"));
        FAILS(ROFS, REQUEST(MSG_CLONE, clone_req, .ino = file, .from = outside));
        FAILS(ROFS, REQUEST(MSG_CLONE_TREE, clone_tree_req, .from = deep, .to = top, .name = wire_str_of("copy")));
        FAILS(ROFS, REQUEST(MSG_TRASH, trash_req, .op = TRASH_DROP, .dir = top, .name = wire_str_of("a")));
        FAILS(ROFS, REQUEST(MSG_TRASH, trash_req, .op = TRASH_DROP, .dir = top, .id = 1));
        OK(modify(FIRST, outside));
        OK(modify(SECOND, file));
        OK(modify(BYSTANDER, file));
    }
}
END_TEST

/* A successful fsync of a file that the next owner has deleted would make a database acknowledge rows that nobody will see. */
START_TEST(deleted_files_stay_in_the_tree)
{
    move_to(SECOND);
    OK(w_unlink(&w, deep, "file", false));
    OK(w_unlink(&w, w_find(&w, "top/a"), "b", true));
    OK(w_reap(&w, deep));
    w.session = FIRST;
    FAILS(ROFS, w_get_x(&w, file));
}
END_TEST

START_TEST(the_record_changes_in_order)
{
    const uint64_t serial = record(top).serial;
    uint64_t held = 0;

    FAILS(BUSY, change(SECOND, OWNER_CLAIM, top));
    FAILS(BUSY, change(SECOND, OWNER_SHARE, top));
    FAILS(BUSY, change(SECOND, OWNER_RELEASE, top));
    FAILS(INVAL, change(SECOND, 99, top));
    FAILS(NOTDIR, REQUEST(MSG_OWNER, owner_req, .op = OWNER_CLAIM, .ino = file));
    OK(change(FIRST, OWNER_CLAIM, top));
    FAILS(CHANGED, REQUEST(MSG_OWNER, owner_req, .op = OWNER_RELEASE, .ino = top, .serial = serial));
    OK(fsm_owned_next(w.f, FIRST, 0, &held));
    ck_assert_uint_eq(held, top);
    FAILS(NOENT, fsm_owned_next(w.f, FIRST, top, &held));
    OK(change(FIRST, OWNER_RELEASE, top));
    FAILS(NOENT, fsm_owned_next(w.f, FIRST, 0, &held));
    OK(modify(FIRST, file));
    move_to(SECOND);
    OK(change(SECOND, OWNER_SHARE, top));
    FAILS(ROFS, modify(FIRST, file));
    OK(change(FIRST, OWNER_SHARE, top));
    OK(modify(FIRST, file));
    OK(modify(SECOND, file));
}
END_TEST

START_TEST(nested_trees)
{
    move_to(SECOND);
    FAILS(ROFS, change(FIRST, OWNER_SHARE, deep));
    OK(change(BYSTANDER, OWNER_CLAIM, deep));
    FAILS(ROFS, modify(FIRST, file));
    OK(change(FIRST, OWNER_REVOKE, deep));
    OK(change(FIRST, OWNER_CLAIM, deep));
    OK(modify(FIRST, file));
    FAILS(ROFS, modify(FIRST, top));
}
END_TEST

START_TEST(a_released_inner_tree_is_no_exception)
{
    OK(change(FIRST, OWNER_CLAIM, deep));
    OK(change(FIRST, OWNER_RELEASE, deep));
    OK(modify(FIRST, file));
    move_to(SECOND);
    FAILS(ROFS, modify(FIRST, file));
    OK(change(FIRST, OWNER_CLAIM, deep));
    OK(modify(FIRST, file));
}
END_TEST

START_TEST(the_record_ends_with_its_directory)
{
    uint64_t empty = make(INO_ROOT, "empty", S_IFDIR);

    OK(change(SECOND, OWNER_CLAIM, empty));
    OK(w_unlink(&w, INO_ROOT, "empty", true));
    OK(w_reap(&w, empty));
    FAILS(NOENT, fsm_owned_next(w.f, SECOND, 0, &empty));
}
END_TEST

START_TEST(later_sessions_inherit)
{
    OK(w_expire(&w, FIRST));
    world_reopen(&w);
    forget(FIRST);
    move_to(SECOND);
    FAILS(ROFS, modify(reopen(reopen(FIRST).id).id, file));
    OK(modify(w.session, INO_ROOT));
    w.session = reopen(SECOND).id;
    ck_assert(record(top).mine);
}
END_TEST

START_TEST(no_former_owner_is_dropped_unfenced)
{
    uint64_t last = SECOND;

    move_to(SECOND);
    for (unsigned i = 1; i < OWNER_FORMER_MAX; i++)
        move_to(last = reopen(0).id);
    FAILS(LIMIT, change(BYSTANDER, OWNER_REVOKE, top));
    OK(w_expire(&w, SECOND));
    move_to(BYSTANDER);
    ck_assert(reopen(SECOND).read_only);
    FAILS(ROFS, modify(FIRST, file));
    FAILS(ROFS, modify(last, file));
}
END_TEST

START_TEST(remembered_sessions_are_bounded)
{
    uint64_t session = SECOND;

    move_to(SECOND);
    OK(w_expire(&w, FIRST));
    for (unsigned i = 0; i < EVICTED_KEPT; i++)
        session = reopen(session).id;
    forget(FIRST);
    ck_assert(!fsm_session(w.f, FIRST, &(struct fsm_session){0}));
    ck_assert(reopen(FIRST).read_only);
    ck_assert(!reopen(session).read_only);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {every_change_is_refused, deleted_files_stay_in_the_tree, the_record_changes_in_order, nested_trees,
                                  the_record_ends_with_its_directory, later_sessions_inherit, no_former_owner_is_dropped_unfenced,
                                  remembered_sessions_are_bounded, a_released_inner_tree_is_no_exception};
    Suite *suite = suite_create("fsm-owners");
    TCase *all = tcase_create("all");
    SRunner *runner = srunner_create(suite);

    tcase_add_checked_fixture(all, start, finish);
    tcase_set_timeout(all, 60);
    for (size_t i = 0; i < ARRAY_SIZE(tests); i++)
        tcase_add_test(all, tests[i]);
    suite_add_tcase(suite, all);
    srunner_run_all(runner, CK_ENV);
    srunner_free(runner);
    return 0;
}
