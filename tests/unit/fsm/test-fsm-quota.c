/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests quotas in the metadata state machine, case by case (PROTOCOL 15.2 to 15.6): how large a size reservation each writer gets, what a
 * rename or link may bring below a quota, what stays reserved for a dead writer, and when a soft limit is enforced. test-fsm-random.c
 * checks the overall invariant.
 */
#include <check.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "meta/quota/quota.h"
#include "unit/fsm-world.h"

#define KIB UINT64_C(1024)
#define MIB (KIB << 10)
#define DAY_NS (UINT64_C(86400) * 1000000000)

static struct world w;
static uint64_t dir, other; /* with a quota of 1 MiB; without */

static int quota(uint64_t ino, struct quota_req req)
{
    req.dir = ino;
    return world_apply(&w, CMD_QUOTA, &quota_req_schema, &req);
}

static void start(void)
{
    struct cmd_level cmd = {.level = LEVEL_NOW};

    world_open(&w, false);
    world_format(&w, 2);
    ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &cmd), 0);
    ck_assert_int_eq(w_make(&w, INO_ROOT, "q", S_IFDIR | 0755, 0), 0);
    ck_assert_int_eq(w_make(&w, INO_ROOT, "o", S_IFDIR | 0755, 0), 0);
    dir = w_find(&w, "q");
    other = w_find(&w, "o");
    ck_assert_int_eq(quota(dir, (struct quota_req){.mask = QUOTA_BYTES, .bytes = MIB}), 0);
}

static struct fsm_quota of(uint64_t ino)
{
    struct fsm_quota q;

    ck_assert(fsm_quota_of(w.f, ino, &q));
    return q;
}

static uint64_t make(uint64_t parent, const char *name)
{
    ck_assert_int_eq(w_make(&w, parent, name, S_IFREG | 0644, LEASE_X), 0);
    return w.entry.attr.ino;
}

/* Its writer has @size bytes, as far as it gets; true: all of them. */
static bool grow(uint64_t ino, uint64_t size)
{
    struct fsm_lease l;

    if (!fsm_lease(w.f, ino, &l))
        ck_assert_int_eq(w_get_x(&w, ino), 0);
    ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = ino, .want = size}), 0);
    ck_assert(fsm_lease(w.f, ino, &l));
    if (l.reach < size)
        return false;
    ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = ino, .has_size = true, .size = size, .action = COMMIT_RELEASE}), 0);
    return true;
}

START_TEST(last_byte)
{
    uint64_t a, b;

    start();
    a = make(dir, "a");
    b = make(dir, "b");
    ck_assert(grow(a, MIB - 1));
    ck_assert(!grow(b, 2));
    ck_assert(grow(b, 1));
    ck_assert_uint_eq(of(a).used.bytes + of(a).reserved, MIB);
    ck_assert(!grow(b, 2));
    ck_assert_int_eq(w_truncate(&w, b, 2, 0), -TC_E_DQUOT);
    ck_assert(grow(b, 1)); /* overwritten */
    ck_assert_int_eq(w_truncate(&w, a, 5, 0), 0);
    ck_assert(grow(b, 2));
    world_close(&w);
}
END_TEST

START_TEST(no_more_than_asked)
{
    struct fsm_lease l;
    uint64_t last = 0;
    char name[16];

    start();
    ck_assert_int_eq(quota(dir, (struct quota_req){.mask = QUOTA_BYTES, .bytes = 256 * MIB}), 0);
    for (int i = 0; i < 3000; i++) { /* all at once: they leave room for each other */
        snprintf(name, sizeof(name), "%d", i);
        last = make(dir, name);
    }
    ck_assert(fsm_lease(w.f, last, &l) && l.reach > 0);
    ck_assert(grow(last, 8 * MIB));
    world_close(&w);
}
END_TEST

START_TEST(nested)
{
    uint64_t inner, a;

    start();
    ck_assert_int_eq(w_make(&w, dir, "inner", S_IFDIR | 0755, 0), 0);
    inner = w_find(&w, "q/inner");
    ck_assert_int_eq(quota(inner, (struct quota_req){.mask = QUOTA_BYTES, .bytes = 8 * MIB}), 0);
    a = make(inner, "a");
    ck_assert(!grow(a, MIB + 1)); /* the outer one counts, too */
    ck_assert(grow(a, MIB));
    ck_assert(!grow(make(dir, "b"), 1));
    ck_assert_uint_eq(of(a).dir, inner);
    ck_assert_int_eq(quota(inner, (struct quota_req){.mask = QUOTA_BYTES, .bytes = KIB}), 0);
    ck_assert_int_eq(w_truncate(&w, a, KIB, 0), 0);
    ck_assert(!grow(a, KIB + 1));
    ck_assert(grow(w_find(&w, "q/b"), MIB - KIB));
    world_close(&w);
}
END_TEST

START_TEST(moves)
{
    uint64_t a, n = 1;
    bool dir_enters;
    struct rename_req req = {.parent = other, .name = wire_str_of("a"), .new_parent = dir, .new_name = wire_str_of("a")};

    start();
    req.parent = other;
    req.new_parent = dir;
    a = make(other, "a"); /* its writer may write more than there is room */
    ck_assert_int_eq(w_rename(&w, other, "a", dir, "a", 0), -TC_E_DQUOT);
    ck_assert_uint_eq(fsm_quota_short_rename(w.f, &req, a, 0, &dir_enters), dir);
    ck_assert(grow(a, MIB));
    ck_assert_uint_eq(fsm_quota_short_rename(w.f, &req, a, 0, &dir_enters), 0);
    ck_assert(!dir_enters);
    ck_assert_int_eq(w_rename(&w, other, "a", dir, "a", 0), 0);
    ck_assert_uint_eq(of(dir).used.bytes, MIB);
    ck_assert(grow(make(other, "b"), n));
    ck_assert_int_eq(w_rename(&w, other, "b", dir, "b", 0), -TC_E_DQUOT);
    ck_assert_int_eq(w_rename(&w, other, "b", dir, "a", 2), 0); /* they change places */
    ck_assert_uint_eq(of(dir).used.bytes, n);
    ck_assert_int_eq(w_rename(&w, dir, "a", other, "c", 0), 0);
    ck_assert_int_eq(w_rename(&w, other, "b", dir, "b", 0), 0);
    ck_assert_int_eq(w_rename(&w, dir, "b", other, "b", 0), 0);
    ck_assert_uint_eq(of(dir).used.bytes, 0);
    ck_assert_int_eq(w_make(&w, INO_ROOT, "tree", S_IFDIR | 0755, 0), 0);
    ck_assert(grow(make(w_find(&w, "tree"), "large"), MIB + 1));
    ck_assert_int_eq(w_rename(&w, INO_ROOT, "tree", dir, "tree", 0), -TC_E_DQUOT);
    ck_assert_int_eq(w_truncate(&w, w_find(&w, "tree/large"), MIB, 0), 0);
    ck_assert(grow(w_find(&w, "tree/large"), MIB));
    ck_assert_int_eq(w_rename(&w, INO_ROOT, "tree", dir, "tree", 0), 0);
    ck_assert(world_effect(&w, FSM_QUOTA_ENTERED));
    ck_assert_uint_eq(of(dir).used.bytes, MIB);
    world_close(&w);
}
END_TEST

/* A file counts where its oldest name is, and never comes to count in a quota because another name goes. */
START_TEST(links)
{
    uint64_t a;

    start();
    ck_assert(grow(make(dir, "full"), MIB - 10));
    a = make(other, "a");
    ck_assert(grow(a, 20));
    ck_assert_int_eq(w_link(&w, a, dir, "a"), -TC_E_XDEV);
    ck_assert_int_eq(w_link(&w, a, other, "a2"), 0);
    ck_assert_int_eq(w_rename(&w, other, "a2", dir, "a2", 0), -TC_E_XDEV);

    ck_assert_int_eq(w_make(&w, dir, "sub", S_IFDIR | 0755, 0), 0);
    a = make(dir, "b");
    ck_assert(grow(a, 10));
    ck_assert_int_eq(w_link(&w, a, w_find(&w, "q/sub"), "b"), 0);
    ck_assert_int_eq(w_link(&w, a, other, "b"), 0);
    ck_assert_uint_eq(of(dir).used.bytes, MIB);
    ck_assert_int_eq(w_unlink(&w, dir, "b", false), 0); /* another name below the quota takes over, though a newer one is outside */
    ck_assert_uint_eq(of(dir).used.bytes, MIB);
    ck_assert_int_eq(w_rename(&w, w_find(&w, "q/sub"), "b", other, "b3", 0), 0);
    ck_assert_uint_eq(of(dir).used.bytes, MIB - 10);
    ck_assert_int_eq(w_unlink(&w, other, "b", false), 0);
    ck_assert_uint_eq(of(dir).used.bytes, MIB - 10);
    ck_assert_int_eq(w_rename(&w, other, "b3", dir, "b", 0), 0); /* its only name by now */
    ck_assert_uint_eq(of(dir).used.bytes, MIB);
    ck_assert_uint_eq(fsm_usage_mismatch(w.f), 0);
    world_close(&w);
}
END_TEST

START_TEST(dead_writer)
{
    struct cmd_size_recovered cmd = {.found = true, .size = 100 * KIB};
    uint64_t a, b;
    struct fsm_lease l;

    start();
    a = make(dir, "a");
    b = make(dir, "b");
    ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = a, .want = MIB - 10}), 0);
    ck_assert_int_eq(w_expire(&w, w.session), 0);
    w.session = 2;
    ck_assert(fsm_lease(w.f, a, &l) && l.dead);
    world_reopen(&w);
    ck_assert_uint_ge(of(a).reserved, MIB - 10);
    cmd.ino = b;
    ck_assert(fsm_lease(w.f, b, &l) && l.dead);
    cmd.epoch = l.epoch;
    cmd.size = 0;
    ck_assert_int_eq(world_apply(&w, CMD_SIZE_RECOVERED, &cmd_size_recovered_schema, &cmd), 0);
    ck_assert(!grow(b, 20)); /* what the dead one may have written has its room */
    ck_assert(world_effect(&w, FSM_QUOTA_FULL)); /* so the leader sees to it */
    cmd.ino = a;
    ck_assert(fsm_lease(w.f, a, &l));
    cmd.epoch = l.epoch;
    cmd.size = 100 * KIB;
    ck_assert_int_eq(world_apply(&w, CMD_SIZE_RECOVERED, &cmd_size_recovered_schema, &cmd), 0);
    ck_assert_uint_eq(of(a).used.bytes, 100 * KIB);
    ck_assert(grow(b, MIB - 100 * KIB));
    world_close(&w);
}
END_TEST

START_TEST(soft_limit)
{
    struct quota_req soft = {.mask = QUOTA_SOFT_BYTES, .soft_bytes = 100 * KIB};
    uint64_t a;

    start();
    ck_assert_int_eq(quota(dir, soft), 0);
    a = make(dir, "a");
    ck_assert(grow(a, 200 * KIB));
    ck_assert_int_eq(quota(dir, (struct quota_req){0}), 0); /* as the leader does when it sees that */
    ck_assert_uint_ne(of(a).limits.bytes_since, 0);
    w.now += 6 * DAY_NS;
    ck_assert(grow(a, 300 * KIB));
    w.now += 2 * DAY_NS;
    ck_assert(!grow(a, 300 * KIB + 1));
    ck_assert_uint_eq(of(a).bytes_now, 100 * KIB);
    ck_assert(grow(a, 300 * KIB));
    ck_assert_int_eq(w_truncate(&w, a, 10, 0), 0);
    ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = a, .action = COMMIT_RELEASE}), 0);
    ck_assert_int_eq(quota(dir, (struct quota_req){0}), 0);
    ck_assert_uint_eq(of(a).limits.bytes_since, 0);
    ck_assert(grow(a, MIB)); /* anew for seven days */
    world_close(&w);
}
END_TEST

/* An entry after which the cluster time is @jump_ns further, although only @measured_ns have passed. */
static void tick(uint64_t jump_ns, uint64_t measured_ns)
{
    struct buf *body = wire_encode(&empty_msg_schema, &(struct empty_msg){0}), *entry;

    w.now += jump_ns;
    entry = wire_encode(&command_schema, &(struct command){.type = CMD_TICK, .time = w.now, .body = {body->data, body->len},
                                                           .elapsed = 1 + measured_ns});
    ck_assert_int_eq(world_apply_bytes(&w, slice_of(entry->data, entry->len)), 0);
    buf_unref(entry);
    buf_unref(body);
}

/* One grace period begins before a jump of the clocks, and one after it. Each lasts for its own seven days (PROTOCOL 9.9). */
START_TEST(grace_and_clock_jump)
{
    struct quota_req soft = {.mask = QUOTA_BYTES | QUOTA_SOFT_BYTES, .bytes = MIB, .soft_bytes = 100 * KIB};

    start();
    ck_assert(grow(make(dir, "a"), 200 * KIB) && grow(make(other, "b"), 200 * KIB));
    ck_assert_int_eq(quota(dir, soft), 0);
    tick(365 * DAY_NS, 3 * DAY_NS);
    ck_assert_int_eq(quota(other, soft), 0);
    world_reopen(&w);
    tick(3 * DAY_NS, 3 * DAY_NS);
    ck_assert(of(dir).bytes_now == MIB && of(other).bytes_now == MIB);
    tick(DAY_NS, DAY_NS);
    ck_assert(of(dir).bytes_now == 100 * KIB && of(other).bytes_now == MIB);
    tick(3 * DAY_NS, 3 * DAY_NS);
    ck_assert_uint_eq(of(other).bytes_now, 100 * KIB);
    world_close(&w);
}
END_TEST

START_TEST(names)
{
    start();
    ck_assert_int_eq(quota(dir, (struct quota_req){.mask = QUOTA_FILES, .files = 2}), 0);
    ck_assert_int_eq(w_make(&w, dir, "d", S_IFDIR | 0755, LEASE_X), 0);
    ck_assert(!w.entry.has_grant); /* nobody makes names there on his own */
    (void)make(w_find(&w, "q/d"), "a");
    ck_assert_int_eq(w_make(&w, dir, "b", S_IFREG | 0644, 0), -TC_E_DQUOT);
    ck_assert_int_eq(w_make(&w, dir, "b", S_IFDIR | 0755, 0), -TC_E_DQUOT);
    ck_assert_int_eq(w_get_x(&w, dir), -TC_E_BUSY);
    ck_assert_int_eq(w_unlink(&w, w_find(&w, "q/d"), "a", false), 0);
    ck_assert_int_eq(w_make(&w, dir, "b", S_IFREG | 0644, 0), 0);
    ck_assert_int_eq(quota(w_find(&w, "q/b"), (struct quota_req){.mask = QUOTA_FILES}), -TC_E_NOTDIR);
    ck_assert_int_eq(quota(12345, (struct quota_req){.mask = QUOTA_FILES}), -TC_E_NOENT);
    ck_assert_int_eq(quota(other, (struct quota_req){.remove = true}), -TC_E_NODATA);
    ck_assert_int_eq(quota(dir, (struct quota_req){.remove = true}), 0);
    ck_assert(!fsm_has_quotas(w.f));
    ck_assert_int_eq(w_make(&w, dir, "c", S_IFREG | 0644, 0), 0);
    world_close(&w);
}
END_TEST

static int trash(struct trash_req req)
{
    req.ctx = world_ctx(&w);
    return world_apply(&w, MSG_TRASH, &trash_req_schema, &req);
}

/* A member that starts now has what the others have. */
static uint64_t reserved(void)
{
    uint64_t n = of(INO_ROOT).reserved;

    world_reopen(&w);
    ck_assert_uint_eq(of(INO_ROOT).reserved, n);
    return n;
}

/* The tree @top goes as a whole, and files in it are still held. */
static void lose_tree(uint64_t top)
{
    struct cmd_trash cmd = {0};
    uint64_t until = 0, id = 0, pair[2], inos[8];

    ck_assert_uint_ne(reserved(), 0);
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_DROP, .dir = INO_ROOT, .name = wire_str_of("t")}), 0);
    ck_assert_uint_eq(reserved(), 0);
    w.now += DAY_NS;
    cmd.rows.items = pair;
    cmd.rows.n = 2 * fsm_trash_due(w.f, &until, &id, w.now, pair, 1);
    ck_assert_uint_eq(cmd.rows.n, 2);
    ck_assert_int_eq(world_apply(&w, CMD_TRASH, &cmd_trash_schema, &cmd), 0);
    (void)reserved();
    for (int i = 0; i < 4; i++) {
        uint32_t n = fsm_orphans(w.f, 0, inos, ARRAY_SIZE(inos));

        for (uint32_t k = 0; k < n; k++) {
            ck_assert_int_eq(w_reap(&w, inos[k]), 0);
            (void)reserved();
        }
    }
    ck_assert(!fsm_is_dir(w.f, top));
    ck_assert_uint_eq(reserved(), 0);
}

START_TEST(tree_removed)
{
    struct fsm_quota q;
    uint64_t top, sub, link;
    char name[8];

    start();
    ck_assert_int_eq(quota(INO_ROOT, (struct quota_req){.mask = QUOTA_BYTES, .bytes = 1024 * MIB}), 0);
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_KEEP, .dir = INO_ROOT, .keep = 1}), 0);
    ck_assert_int_eq(w_make(&w, INO_ROOT, "t", S_IFDIR | 0755, 0), 0);
    top = w_find(&w, "t");
    (void)make(top, "a");
    lose_tree(top);

    ck_assert_int_eq(w_make(&w, INO_ROOT, "t", S_IFDIR | 0755, 0), 0);
    top = w_find(&w, "t");
    ck_assert_int_eq(w_make(&w, top, "link", S_IFLNK | 0777, 0), 0);
    link = w.entry.attr.ino;
    for (unsigned i = 0; i < TRASH_PAIRS_MAX; i++) { /* it goes in several entries */
        snprintf(name, sizeof(name), "%u", i);
        ck_assert_int_eq(w_link(&w, link, top, name), 0);
    }
    ck_assert_int_eq(w_make(&w, top, "s", S_IFDIR | 0755, 0), 0);
    sub = w_find(&w, "t/s");
    (void)make(top, "a");
    (void)make(sub, "b");
    ck_assert_int_eq(quota(top, (struct quota_req){.mask = QUOTA_SOFT_FILES, .soft_files = 1}), 0);
    ck_assert_int_eq(quota(sub, (struct quota_req){.mask = QUOTA_BYTES, .bytes = MIB}), 0);
    lose_tree(top);
    ck_assert(fsm_quota_next(w.f, INO_ROOT, &q) && q.dir == dir);
    ck_assert(!fsm_quota_next(w.f, dir, &q)); /* theirs went with them */
    world_close(&w);
}
END_TEST

static int release(uint64_t ino)
{
    return world_apply(&w, CMD_QUOTA_RELEASE, &cmd_reap_schema, &(struct cmd_reap){.inos = {&ino, 1}});
}

START_TEST(deleted_files)
{
    uint64_t a, b, inner;

    start();
    ck_assert_int_eq(w_make(&w, dir, "inner", S_IFDIR | 0755, 0), 0);
    inner = w_find(&w, "q/inner");
    ck_assert_int_eq(quota(inner, (struct quota_req){.mask = QUOTA_BYTES, .bytes = MIB / 2}), 0);
    a = make(inner, "a");
    b = make(dir, "b");
    ck_assert(grow(a, KIB));
    ck_assert_int_eq(w_unlink(&w, inner, "a", false), 0);
    ck_assert(!grow(a, MIB / 2 + 1));
    ck_assert_int_eq(release(a), 0); /* too late: it has a writer again */
    ck_assert(grow(a, MIB / 2));
    ck_assert_int_eq(w_rename(&w, dir, "inner", other, "inner", 0), 0); /* it follows its quota */
    ck_assert_uint_eq(of(dir).deleted, 0);
    ck_assert(grow(b, MIB / 2 + 1));
    ck_assert_int_eq(w_rename(&w, other, "inner", dir, "inner", 0), -TC_E_DQUOT);
    ck_assert_int_eq(w_truncate(&w, b, 0, 0), 0);
    ck_assert(grow(b, 0));
    ck_assert_int_eq(w_rename(&w, other, "inner", dir, "inner", 0), 0);
    ck_assert_int_eq(w_unlink(&w, dir, "inner", true), 0); /* and passes to the one above */
    ck_assert_uint_eq(of(dir).deleted, MIB / 2);
    world_reopen(&w);
    ck_assert_uint_eq(of(dir).deleted, MIB / 2);
    ck_assert_uint_eq(of(dir).used.bytes + of(dir).used.dirs, 0);
    ck_assert(!grow(b, MIB / 2 + 1));
    ck_assert_int_eq(release(a), 0);
    ck_assert(grow(b, MIB / 2 + 1));

    w.expected = b; /* the leader knows that it is closed */
    ck_assert_int_eq(w_unlink(&w, dir, "b", false), 0);
    w.expected = 0;
    ck_assert(!fsm_quota_has_deleted(w.f));
    ck_assert(!grow(b, MIB + 1)); /* it counts again when somebody writes to it after all */
    ck_assert(grow(b, MIB));
    ck_assert_uint_eq(of(dir).deleted, MIB);
    ck_assert_int_eq(w_reap(&w, b), 0);
    ck_assert_uint_eq(of(dir).deleted, 0);

    ck_assert(grow(a, MIB));
    ck_assert_int_eq(quota(dir, (struct quota_req){.remove = true}), 0);
    world_reopen(&w);
    ck_assert(!fsm_quota_has_deleted(w.f));
    world_close(&w);
}
END_TEST

/* The file is deleted before its size is committed, and the room is used by another. */
START_TEST(restore_of_unknown_size)
{
    uint64_t a, until = 0, id = 0, pair[2];
    struct trash_req back = {.op = TRASH_RESTORE, .name = wire_str_of("a")};

    start();
    back.dir = back.to = dir;
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_KEEP, .dir = INO_ROOT, .keep = 100}), 0);
    a = make(dir, "a");
    ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = a, .want = MIB, .has_size = true, .size = 0}), 0);
    w.now += 2 * TRASH_SCRATCH_NS;
    w.expected = a;
    ck_assert_int_eq(w_unlink(&w, dir, "a", false), 0);
    w.expected = 0;
    ck_assert(grow(make(dir, "b"), MIB - KIB));
    ck_assert_uint_eq(fsm_trash_due(w.f, &until, &id, w.now + DAY_NS, pair, 1), 1);
    back.id = pair[1];
    ck_assert_int_eq(trash(back), -TC_E_DQUOT);
    ck_assert_uint_eq(fsm_quota_short_restore(w.f, &(struct trash_req){.dir = dir, .to = dir}, a), dir);
    ck_assert(grow(a, KIB));
    ck_assert_int_eq(trash(back), 0);
    ck_assert_uint_eq(of(dir).used.bytes + of(dir).reserved + of(dir).deleted, MIB);
    world_close(&w);
}
END_TEST

/* A tree goes to the trash as a whole while a file in it is open. */
START_TEST(open_in_trashed_tree)
{
    uint64_t a, b, tree, until = 0, id = 0, pair[2];
    struct trash_req back = {.op = TRASH_RESTORE, .name = wire_str_of("t")};

    start();
    back.dir = back.to = dir;
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_KEEP, .dir = INO_ROOT, .keep = 100}), 0);
    ck_assert_int_eq(w_make(&w, dir, "t", S_IFDIR | 0755, 0), 0);
    tree = w_find(&w, "q/t");
    a = make(tree, "a");
    b = make(tree, "b");
    ck_assert(grow(a, KIB) && grow(b, KIB));
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_DROP, .dir = dir, .name = wire_str_of("t")}), 0);
    ck_assert(grow(a, MIB - KIB) && !grow(a, MIB + 1));
    ck_assert(grow(a, MIB - KIB));
    world_reopen(&w);
    ck_assert_uint_eq(of(dir).deleted, MIB - KIB);
    ck_assert(grow(make(dir, "c"), KIB));
    ck_assert_int_eq(w_rename(&w, tree, "b", dir, "b", 0), -TC_E_DQUOT);
    ck_assert_uint_eq(fsm_trash_due(w.f, &until, &id, w.now + DAY_NS, pair, 1), 1);
    back.id = pair[1];
    ck_assert_int_eq(trash(back), -TC_E_DQUOT);
    ck_assert_int_eq(w_truncate(&w, w_find(&w, "q/c"), 0, 0), 0);
    ck_assert(grow(w_find(&w, "q/c"), 0));
    ck_assert_int_eq(trash(back), 0); /* the open file needs no room a second time */
    ck_assert_uint_eq(of(dir).used.bytes, MIB);
    ck_assert(!fsm_quota_has_deleted(w.f));
    world_close(&w);
}
END_TEST

/* The leader finds that a client holds a file of such a tree, which nobody writes. */
START_TEST(held_in_trashed_tree)
{
    uint64_t file, live;
    struct cmd_reap cmd = {.held = {&file, 1}};

    start();
    ck_assert_int_eq(w_make(&w, dir, "t", S_IFDIR | 0755, 0), 0);
    file = make(w_find(&w, "q/t"), "a");
    ck_assert(grow(file, MIB) && !fsm_quota_is_uncharged(w.f, file));
    ck_assert_int_eq(world_apply(&w, CMD_QUOTA_RELEASE, &cmd_reap_schema, &cmd), 0); /* late: its tree has been restored */
    ck_assert(!fsm_quota_has_deleted(w.f));
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_DROP, .dir = dir, .name = wire_str_of("t")}), 0);
    ck_assert(fsm_quota_is_uncharged(w.f, file));
    ck_assert_int_eq(world_apply(&w, CMD_QUOTA_RELEASE, &cmd_reap_schema, &cmd), 0);
    world_reopen(&w);
    live = make(dir, "b");
    ck_assert(!fsm_quota_is_uncharged(w.f, file) && !grow(live, KIB));
    ck_assert_int_eq(release(file), 0);
    ck_assert(grow(live, KIB));
    world_close(&w);
}
END_TEST

/* A writer that takes the last bytes one by one needs few commits. */
START_TEST(small_writes)
{
    struct fsm_lease l = {0};
    unsigned commits = 0;
    uint64_t a;

    start();
    a = make(dir, "a");
    for (; l.reach < MIB; commits++) {
        ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = a, .want = l.reach + 1}), 0);
        ck_assert(fsm_lease(w.f, a, &l) && commits < 40);
    }
    ck_assert_uint_eq(l.reach, MIB);
    world_close(&w);
}
END_TEST

/* Members of before LEVEL_QUOTA judge commits by the same reach. */
START_TEST(reach_of_before)
{
    struct cmd_level cmd = {.level = LEVEL_QUOTA - 1};
    struct fsm_lease l;
    uint64_t a;

    world_open(&w, false);
    world_format(&w, 1);
    ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &cmd), 0);
    a = make(INO_ROOT, "a");
    ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = a, .reach = 1024 * MIB}), 0);
    ck_assert_int_eq(w_get_x(&w, a), 0);
    ck_assert(fsm_lease(w.f, a, &l));
    ck_assert_uint_eq(l.reach, 64 * MIB);
    cmd.level = LEVEL_QUOTA;
    ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &cmd), 0);
    ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = a, .reach = 1024 * MIB}), 0);
    ck_assert_int_eq(w_get_x(&w, a), 0);
    ck_assert(fsm_lease(w.f, a, &l));
    ck_assert_uint_eq(l.reach, 1024 * MIB);
    world_close(&w);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("fsm-quota");
    TCase *tc = tcase_create("all");
    SRunner *sr;

    tcase_add_test(tc, last_byte);
    tcase_add_test(tc, no_more_than_asked);
    tcase_add_test(tc, nested);
    tcase_add_test(tc, moves);
    tcase_add_test(tc, links);
    tcase_add_test(tc, dead_writer);
    tcase_add_test(tc, soft_limit);
    tcase_add_test(tc, grace_and_clock_jump);
    tcase_add_test(tc, names);
    tcase_add_test(tc, tree_removed);
    tcase_add_test(tc, deleted_files);
    tcase_add_test(tc, restore_of_unknown_size);
    tcase_add_test(tc, open_in_trashed_tree);
    tcase_add_test(tc, held_in_trashed_tree);
    tcase_add_test(tc, small_writes);
    tcase_add_test(tc, reach_of_before);
    suite_add_tcase(s, tc);
    sr = srunner_create(s);
    srunner_set_fork_status(sr, CK_NOFORK);
    srunner_run_all(sr, CK_ENV);
    srunner_free(sr);
    return 0;
}
