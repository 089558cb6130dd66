/* SPDX-License-Identifier: Apache-2.0 */
/* Tests retention locks, legal holds and write-once directories in the metadata state machine (PROTOCOL 21). */
#include <check.h>
#include <stdio.h>
#include <sys/stat.h>

#include "common/status/status.h"
#include "meta/retention/retention.h"
#include "meta/versions/versions.h"
#include "namespace/rules.h"
#include "unit/fsm-world.h"

enum { KEEP_S = 1000, IDLE_S = 16, SIZE = 100 };

#define OK(call) ck_assert_int_eq(call, 0)
#define FAILS(error, call) ck_assert_int_eq(call, -TC_E_##error)
#define REQUEST(type, request, ...) \
    world_apply(&w, type, &request##_schema, &(struct request){.ctx = world_ctx(&w), .has_ctx = true, __VA_ARGS__})
#define RETAIN(op_, ...) REQUEST(MSG_RETENTION, retention_req, .op = RETENTION_##op_, .ino = __VA_ARGS__)
#define KEY_OP(op_, ...) \
    REQUEST(MSG_VERSIONING, versioning_req, .op = VERSIONING_##op_, .bucket = top, .dir = top, .key = wire_str_of("k"), \
            .name = wire_str_of("k"), __VA_ARGS__)

static struct world w;
static uint64_t top;

static uint64_t directory(uint64_t parent, const char *name)
{
    OK(w_make(&w, parent, name, S_IFDIR | 0777, 0));
    return w.entry.attr.ino;
}

static void release(uint64_t ino, uint64_t size)
{
    OK(w_commit(&w, (struct commit_item){.ino = ino, .has_size = true, .size = size, .mtime = w.now, .action = COMMIT_RELEASE}));
}

static uint64_t file(uint64_t parent, const char *name)
{
    uint64_t ino;

    w.watermark = w.seq;
    OK(w_make(&w, parent, name, S_IFREG | 0666, LEASE_X));
    ino = w.entry.attr.ino;
    release(ino, SIZE);
    return ino;
}

static void start(void)
{
    world_open(&w, false);
    world_format(&w, 2);
    OK(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = LEVEL_BOUNDED}));
    OK(world_apply(&w, CMD_CLONES, &empty_msg_schema, &(struct empty_msg){0}));
    top = directory(INO_ROOT, "top");
}

static void finish(void)
{
    ck_assert_pstr_eq(fsm_versions_mismatch(w.f), NULL);
    world_close(&w);
}

static void write_once(void)
{
    OK(RETAIN(WRITE_ONCE, top, .mode = RETAIN_GOVERNANCE, .keep_s = KEEP_S, .idle_s = IDLE_S));
}

static void policy(uint64_t max_s)
{
    OK(world_apply(&w, CMD_RETENTION_POLICY, &retention_policy_schema, &(struct retention_policy){.max_s = max_s}));
}

/* Lets time pass, and then does the leader's work. Returns the number of entries that this took. */
static unsigned pass(uint64_t seconds)
{
    uint64_t dues[4], inos[4];

    w.now += seconds * NS_PER_S;
    OK(world_apply(&w, CMD_TICK, &empty_msg_schema, &(struct empty_msg){0}));
    for (unsigned n = 0;; n++) {
        struct cmd_write_once cmd = {.dues.items = dues, .inos.items = inos};

        fsm_write_once_due(w.f, w.now, ARRAY_SIZE(inos), &cmd);
        if (cmd.inos.n == 0)
            return n;
        OK(world_apply(&w, CMD_WRITE_ONCE, &cmd_write_once_schema, &cmd));
        OK(world_again(&w)); /* A new leader may propose the same. */
    }
}

static bool locked(uint64_t ino)
{
    struct retention_res res;

    OK(fsm_retention_get(w.f, ino, fsm_lock_horizon(w.f), &res));
    return res.locked;
}

static struct status_locks figures(void)
{
    struct status_locks locks;

    (void)fsm_locks_status(w.f, fsm_lock_horizon(w.f), &locks);
    return locks;
}

START_TEST(every_change_is_refused)
{
    uint64_t ino, empty, other;

    write_once();
    ino = file(top, "f");
    other = file(top, "other");
    OK(w_make(&w, top, "empty", S_IFREG | 0666, 0));
    empty = w.entry.attr.ino;
    OK(RETAIN(DEFAULT, ino));
    OK(RETAIN(HOLD, empty));
    FAILS(PERM, w_get_x(&w, ino));
    FAILS(PERM, w_truncate(&w, ino, 0, 0));
    FAILS(PERM, w_setattr(&w, (struct setattr_req){.ino = ino, .mask = SET_MTIME_NOW}));
    FAILS(PERM, w_unlink(&w, top, "f", false));
    FAILS(PERM, w_link(&w, ino, INO_ROOT, "link"));
    FAILS(PERM, w_rename(&w, top, "f", INO_ROOT, "f", 0));
    FAILS(PERM, w_rename(&w, top, "other", top, "f", 0));
    FAILS(PERM, w_rename(&w, top, "other", top, "f", RENAME_FLAG_EXCHANGE));
    FAILS(PERM, REQUEST(MSG_CLONE, clone_req, .ino = empty, .from = other, .len = SIZE));
    FAILS(PERM, REQUEST(MSG_TRASH, trash_req, .op = TRASH_DROP, .dir = top, .name = wire_str_of("f")));
    FAILS(PERM, REQUEST(MSG_TRASH, trash_req, .op = TRASH_RESTORE, .replace = true, .dir = top, .to = top, .name = wire_str_of("f")));
    FAILS(NODATA, REQUEST(MSG_TRASH, trash_req, .op = TRASH_DROP, .dir = INO_ROOT, .name = wire_str_of("top")));
    OK(w_setattr(&w, (struct setattr_req){.ino = ino, .mask = SET_MODE, .mode = 0600}));
    pass(KEEP_S);
    OK(w_unlink(&w, top, "f", false));
    FAILS(PERM, w_unlink(&w, top, "empty", false));
}
END_TEST

static int record_set(uint64_t ino, const char *text)
{
    return w_setxattr(&w, ino, "user.tercet.s3", text, strlen(text), 0);
}

START_TEST(only_the_acl_of_a_record_changes)
{
    uint64_t ino = file(top, "f");

    write_once();
    OK(record_set(ino, "etag: 1\nacl: public-read\nsize: 2\n"));
    OK(RETAIN(DEFAULT, ino));
    OK(record_set(ino, "etag: 1\nsize: 2\nacl: private\n"));
    FAILS(PERM, record_set(ino, "etag: 2\nsize: 2\n"));
    FAILS(PERM, record_set(ino, "etag: 1\nsize: 2\ncontent-encoding: gzip"));
    FAILS(PERM, w_removexattr(&w, ino, "user.tercet.s3"));
    OK(w_setxattr(&w, ino, "user.tercet.s3.tags", "a=b", 3, 0));
}
END_TEST

START_TEST(modes_and_the_policy)
{
    uint64_t ino = file(top, "f");

    FAILS(NOLCK, RETAIN(HOLD, ino));
    write_once();
    FAILS(OPNOTSUPP, RETAIN(SET, ino, .mode = RETAIN_COMPLIANCE, .keep_s = 1));
    FAILS(INVAL, RETAIN(SET, ino, .mode = RETAIN_GOVERNANCE, .until = w.now - 1));
    FAILS(INVAL, RETAIN(SET, ino, .mode = RETAIN_MODES, .keep_s = 1));
    FAILS(RANGE, RETAIN(SET, ino, .mode = RETAIN_GOVERNANCE, .until = UINT64_MAX));
    OK(RETAIN(SET, ino, .mode = RETAIN_GOVERNANCE, .keep_s = RETAIN_MAX_S));
    FAILS(PERM, RETAIN(SET, ino, .mode = RETAIN_GOVERNANCE, .keep_s = 1));
    policy(KEEP_S);
    FAILS(RANGE, RETAIN(SET, ino, .mode = RETAIN_COMPLIANCE, .until = w.now + 2 * NS_PER_S * KEEP_S, .bypass_governance = true));
    OK(RETAIN(SET, ino, .mode = RETAIN_COMPLIANCE, .keep_s = KEEP_S, .bypass_governance = true));
    policy(0);
    FAILS(PERM, RETAIN(SET, ino, .bypass_governance = true));
    FAILS(PERM, RETAIN(SET, ino, .mode = RETAIN_GOVERNANCE, .keep_s = RETAIN_MAX_S, .bypass_governance = true));
    FAILS(PERM, RETAIN(DEFAULT, ino));
    world_reopen(&w);
    ck_assert(figures().files == 1 && figures().compliance_bytes == SIZE && figures().last_expiry == w_attr(&w, ino).retain_until);
    OK(RETAIN(HOLD, ino));
    pass(KEEP_S);
    ck_assert(locked(ino) && figures().held_bytes == SIZE);
    FAILS(PERM, RETAIN(RELEASE, ino));
    OK(RETAIN(RELEASE, ino, .bypass_governance = true));
    ck_assert(!locked(ino) && figures().files == 0);
}
END_TEST

START_TEST(what_cannot_be_locked)
{
    uint64_t sub = directory(top, "sub"), delegated = file(directory(sub, "deep"), "f"), busy = file(top, "busy");
    uint64_t linked = file(INO_ROOT, "linked");

    OK(w_link(&w, linked, top, "linked"));
    OK(w_get_x(&w, sub));
    OK(w_get_x(&w, busy));
    write_once();
    FAILS(BUSY, RETAIN(HOLD, delegated));
    FAILS(BUSY, RETAIN(HOLD, busy));
    FAILS(MLINK, RETAIN(HOLD, linked));
    pass(KEEP_S);
    ck_assert(figures().files == 0 && figures().pending == 3);
    ck_assert_uint_eq(fsm_locks_status(w.f, 0, &(struct status_locks){0}), 1);
    ck_assert_uint_eq(fsm_retention_delegation(w.f, delegated), sub);
    release(sub, 0);
    release(busy, SIZE);
    OK(w_unlink(&w, INO_ROOT, "linked", false));
    pass(IDLE_S);
    ck_assert(figures().files == 3 && figures().pending == 0);
    ck_assert_uint_eq(fsm_locks_status(w.f, 0, &(struct status_locks){0}), 0);
}
END_TEST

START_TEST(files_are_locked_when_idle)
{
    enum { OLD_FILES = 200 };
    uint64_t sub = directory(top, "sub"), moved = file(INO_ROOT, "moved"), growing, leaving;
    char name[16];

    for (unsigned i = 0; i < OLD_FILES; i++) {
        (void)snprintf(name, sizeof(name), "%u", i);
        file(sub, name);
    }
    pass(IDLE_S);
    write_once();
    write_once();
    growing = file(sub, "growing");
    leaving = file(top, "leaving");
    OK(w_rename(&w, INO_ROOT, "moved", top, "moved", 0));
    OK(w_rename(&w, top, "leaving", INO_ROOT, "left", 0));
    ck_assert_uint_le(pass(IDLE_S / 2), OLD_FILES / 3);
    ck_assert(figures().files == OLD_FILES && !locked(moved));
    OK(w_get_x(&w, growing));
    release(growing, SIZE + 1);
    world_reopen(&w);
    pass(IDLE_S - 1);
    ck_assert(locked(moved) && !locked(growing));
    pass(1);
    ck_assert(locked(growing) && !locked(leaving) && figures().bytes == (OLD_FILES + 2) * SIZE + 1);
    ck_assert_uint_eq(pass(KEEP_S), 0); /* Expiry takes no entries. */
    write_once();
    OK(w_get_x(&w, growing));
    release(growing, SIZE + 2);
    pass(IDLE_S + 1);
    ck_assert(locked(growing) && figures().bytes == SIZE + 2 && figures().pending == 0);
}
END_TEST

START_TEST(a_directory_stays_protected_while_it_has_locks)
{
    uint64_t held = file(top, "held"), retained = file(top, "retained"), late = file(top, "late");

    write_once();
    FAILS(XDEV, KEY_OP(SET, .state = VERSIONING_ENABLED));
    OK(RETAIN(DEFAULT, retained));
    OK(RETAIN(WRITE_ONCE, top));
    OK(RETAIN(HOLD, held));
    pass(KEEP_S);
    ck_assert(!locked(late));
    OK(RETAIN(WRITE_ONCE, top));
    OK(RETAIN(SET, late, .mode = RETAIN_GOVERNANCE, .keep_s = RETAIN_MAX_S));
    OK(RETAIN(RELEASE, held, .bypass_governance = true));
    OK(w_unlink(&w, top, "retained", false));
    OK(RETAIN(WRITE_ONCE, top));
    ck_assert_uint_eq(w_attr(&w, top).lock, RETAIN_WRITE_ONCE);
    OK(RETAIN(SET, late, .bypass_governance = true));
    OK(RETAIN(WRITE_ONCE, top));
    ck_assert_uint_eq(w_attr(&w, top).lock, 0);
}
END_TEST

static int upload(uint64_t ino, uint32_t lock, uint64_t until)
{
    return KEY_OP(PUT, .from_dir = INO_ROOT, .from_name = wire_str_of("temp"), .has_attrs = true, .attrs = {.has_ctx = true, .ino = ino},
                  .lock = lock, .retain_until = until);
}

START_TEST(buckets)
{
    uint64_t first = file(INO_ROOT, "temp"), second, mounted, id;

    FAILS(NOLCK, RETAIN(BUCKET, top));
    OK(KEY_OP(SET, .state = VERSIONING_ENABLED));
    FAILS(NOLCK, upload(first, RETAIN_LEGAL_HOLD, 0));
    FAILS(XDEV, RETAIN(WRITE_ONCE, top));
    OK(RETAIN(BUCKET, top, .mode = RETAIN_GOVERNANCE, .keep_s = KEEP_S));
    FAILS(PERM, KEY_OP(SET, .state = VERSIONING_SUSPENDED));
    FAILS(OPNOTSUPP, upload(first, RETAIN_COMPLIANCE, w.now + NS_PER_S));
    OK(upload(first, 0, 0));
    policy(KEEP_S);
    second = file(INO_ROOT, "temp");
    OK(upload(second, RETAIN_COMPLIANCE, w.now + NS_PER_S));
    id = w_attr(&w, second).version;
    FAILS(PERM, w_get_x(&w, first));
    FAILS(CHANGED, RETAIN(HOLD, first, .version = id));
    FAILS(PERM, KEY_OP(DROP, .id = id, .bypass_governance = true));
    pass(1);
    OK(KEY_OP(DROP, .id = id));
    ck_assert(w_find(&w, "top/k") == first && locked(first));
    FAILS(PERM, w_rename(&w, top, "k", top, "other", 0));
    OK(w_unlink(&w, top, "k", false));
    mounted = file(top, "k");
    OK(RETAIN(HOLD, mounted));
    OK(w_unlink(&w, top, "k", false));
    id = w_attr(&w, mounted).version;
    FAILS(PERM, KEY_OP(DROP, .id = id, .bypass_governance = true));
    id = w_attr(&w, first).version;
    FAILS(PERM, KEY_OP(DROP, .id = id));
    OK(KEY_OP(DROP, .id = id, .bypass_governance = true));
    ck_assert_uint_eq(figures().files, 1);
}
END_TEST

static void upgrade(void)
{
    OK(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = LEVEL_POSIX}));
    OK(REQUEST(MSG_TRASH, trash_req, .op = TRASH_KEEP, .dir = INO_ROOT, .keep = 100 * (uint64_t)KEEP_S));
}

START_TEST(the_acl_of_a_record_stays_well_formed)
{
    static const char *const malformed[] = {"etag: 1\nacl: private", "etag: 1\nacl: \n", "acl: private\netag: 1\nacl: private\n",
                                            "etag: 1\nacl: a\rb\n", "etag: 1\nacl: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa\n"};
    const uint64_t ino = file(top, "f");

    upgrade();
    write_once();
    OK(record_set(ino, "etag: 1\n"));
    OK(RETAIN(DEFAULT, ino));
    for (size_t i = 0; i < ARRAY_SIZE(malformed); i++)
        FAILS(PERM, record_set(ino, malformed[i]));
    OK(record_set(ino, "etag: 1\nacl: public-read\n"));
}
END_TEST

START_TEST(a_new_default_locks_files_whose_retention_has_ended)
{
    const uint64_t ino = file(top, "f");

    upgrade();
    write_once();
    pass(2 * (uint64_t)IDLE_S);
    ck_assert(locked(ino));
    pass(2 * (uint64_t)KEEP_S);
    pass(2 * (uint64_t)IDLE_S);
    ck_assert(!locked(ino));
    write_once();
    pass(2 * (uint64_t)IDLE_S);
    ck_assert(locked(ino));
}
END_TEST

START_TEST(a_bucket_locks_what_was_not_uploaded)
{
    uint64_t before, written, moved, deleted, temporary;

    OK(KEY_OP(SET, .state = VERSIONING_ENABLED));
    OK(RETAIN(BUCKET, top, .mode = RETAIN_GOVERNANCE, .keep_s = KEEP_S));
    before = file(top, "before");
    FAILS(INVAL, KEY_OP(KEEP, .id = 0));
    upgrade();
    written = file(top, "written");
    moved = file(INO_ROOT, "temp");
    FAILS(NOLCK, REQUEST(MSG_RENAME, rename_req, .parent = INO_ROOT, .name = wire_str_of("temp"), .new_parent = top,
                         .new_name = wire_str_of("moved"), .publishes = true));
    OK(w_rename(&w, INO_ROOT, "temp", top, "moved", 0));
    deleted = file(top, "k");
    OK(KEY_OP(DELETE, .id = 0));
    temporary = file(directory(top, ".tercet"), "part");
    pass(WRITE_ONCE_IDLE_S / 2);
    ck_assert(!locked(written));
    pass(WRITE_ONCE_IDLE_S);
    ck_assert(locked(written) && locked(moved) && locked(deleted) && !locked(before) && !locked(temporary));
    OK(w_unlink(&w, top, "written", false));
    ck_assert(locked(written));

    written = file(top, "k");
    FAILS(ACCES, KEY_OP(KEEP, .uid = 1234));
    OK(KEY_OP(KEEP, .uid = 0));
    ck_assert(locked(written) && w_attr(&w, written).version);
}
END_TEST

START_TEST(a_bucket_locks_what_is_written_under_an_older_lease)
{
    uint64_t ino;

    upgrade();
    OK(KEY_OP(SET, .state = VERSIONING_ENABLED));
    OK(w_make(&w, top, "open", S_IFREG | 0644, LEASE_X));
    ino = w.entry.attr.ino;
    OK(RETAIN(BUCKET, top, .mode = RETAIN_GOVERNANCE, .keep_s = KEEP_S));
    pass(1);
    OK(w_commit(&w, (struct commit_item){.ino = ino, .has_size = true, .size = 1, .mtime = w.now, .vseq = 1, .action = COMMIT_RELEASE}));
    pass(2 * (uint64_t)WRITE_ONCE_IDLE_S);
    ck_assert(locked(ino));
}
END_TEST

/* Performs at most @steps of restoring the newest entry in the root's trash. Returns the number of lost protections. */
static uint64_t restore_newest(uint64_t to, unsigned steps)
{
    struct trash_res res = {.more = true};
    struct trash_list_res list;
    uint64_t id, lost = 0;

    OK(fsm_trash_list(w.f, &(struct trash_list_req){.dir = INO_ROOT, .here = true}, &w.a, &list));
    ck_assert_uint_gt(list.items.n, 0);
    id = list.items.items[list.items.n - 1].id;
    for (; res.more && steps > 0; steps--) {
        w.watermark = w.seq;
        OK(REQUEST(MSG_TRASH, trash_req, .op = TRASH_RESTORE, .dir = INO_ROOT, .id = id, .to = to, .name = wire_str_of("top")));
        OK(wire_decode(slice_of(w.res.body->data, w.res.body->len), &trash_res_schema, &w.a, &res));
        lost += res.protections_lost;
    }
    return lost;
}

static void delete_write_once_tree(void)
{
    const uint64_t inner = w_find(&w, "top/inner");

    OK(w_unlink(&w, inner, "f", false));
    OK(w_unlink(&w, top, "inner", true));
    OK(w_unlink(&w, INO_ROOT, "top", true));
}

START_TEST(a_protection_returns_from_the_trash)
{
    uint64_t inner = directory(top, "inner"), other = directory(INO_ROOT, "other");
    const uint64_t ino = file(inner, "f");

    upgrade();
    OK(RETAIN(WRITE_ONCE, inner, .mode = RETAIN_GOVERNANCE, .keep_s = KEEP_S, .idle_s = IDLE_S));
    delete_write_once_tree();
    ck_assert_uint_eq(restore_newest(INO_ROOT, 3), 0);
    pass(4 * (uint64_t)IDLE_S);
    ck_assert(!w_find(&w, "top") && !locked(ino)); /* Nothing is locked in the trash. */
    ck_assert_pstr_eq(fsm_versions_mismatch(w.f), NULL);
    ck_assert_uint_eq(restore_newest(INO_ROOT, 10), 0);
    pass(2 * (uint64_t)IDLE_S);
    ck_assert(locked(ino));

    pass(2 * (uint64_t)KEEP_S);
    top = w_find(&w, "top");
    delete_write_once_tree();
    OK(RETAIN(WRITE_ONCE, other, .mode = RETAIN_GOVERNANCE, .keep_s = KEEP_S));
    ck_assert_uint_eq(restore_newest(other, 10), 1);
    ck_assert_uint_eq(w_attr(&w, w_find(&w, "other/top/inner")).lock, 0);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {every_change_is_refused, only_the_acl_of_a_record_changes, modes_and_the_policy, what_cannot_be_locked,
                                  files_are_locked_when_idle, a_directory_stays_protected_while_it_has_locks, buckets,
                                  the_acl_of_a_record_stays_well_formed, a_new_default_locks_files_whose_retention_has_ended,
                                  a_bucket_locks_what_was_not_uploaded, a_protection_returns_from_the_trash,
                                  a_bucket_locks_what_is_written_under_an_older_lease};
    Suite *suite = suite_create("fsm-retention");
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
