/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the trash in the metadata state machine (PROTOCOL 14), with individual cases and with random trees that are deleted entry by entry,
 * as rm does, and then restored. A restored tree must match a record made before its deletion, and in the end nothing may remain of what
 * was deleted.
 */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "meta/quota/quota.h"
#include "meta/trash/trash.h"
#include "unit/fsm-world.h"
#include "unit/wire-gen.h"

#define DAY (86400 * NS_PER_S)

static struct world w;
static struct trash_res res;
static uint64_t seed;

static uint32_t roll(uint32_t n)
{
    return (uint32_t)(gen_random(&seed) % n);
}

static int trash(struct trash_req req)
{
    int r;

    req.ctx = world_ctx(&w);
    r = world_apply(&w, MSG_TRASH, &trash_req_schema, &req);
    res = (struct trash_res){0};
    if (r == 0)
        ck_assert_int_eq(wire_decode(slice_of(w.res.body->data, w.res.body->len), &trash_res_schema, &w.a, &res), 0);
    return r;
}

static void keep(uint64_t dir, uint64_t seconds)
{
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_KEEP, .dir = dir, .keep = seconds}), 0);
}

static void raise_to(uint32_t level)
{
    ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = level}), 0);
}

static void begin(unsigned sessions, uint64_t seconds)
{
    world_open(&w, false);
    world_format(&w, sessions);
    w.session = 1;
    raise_to(LEVEL_TRASH);
    if (seconds)
        keep(INO_ROOT, seconds);
}

/* The newest entry of that name in the trash of @dir. */
static bool find(uint64_t dir, const char *name, struct trash_item *ret)
{
    struct trash_list_req req = {.dir = dir, .here = true, .name = wire_str_of(name)};
    struct trash_list_res list;
    bool found = false;

    do {
        ck_assert_int_eq(fsm_trash_list(w.f, &req, &w.a, &list), 0);
        for (uint32_t i = 0; i < list.items.n; i++) {
            *ret = list.items.items[i];
            found = true;
        }
        req.after_id = list.after_id;
    } while (!list.eof);
    return found;
}

static int restore_as(uint64_t dir, const char *name, uint64_t to, const char *as)
{
    struct trash_item it;
    int r;

    if (!find(dir, name, &it))
        return -TC_E_NOENT;
    do {
        r = trash((struct trash_req){.op = TRASH_RESTORE, .dir = dir, .id = it.id, .to = to, .name = wire_str_of(as)});
    } while (r == 0 && res.more);
    return r;
}

static uint64_t make(uint64_t dir, const char *name, uint32_t mode)
{
    ck_assert_int_eq(w_make(&w, dir, name, mode, 0), 0);
    return w.entry.attr.ino;
}

static uint64_t make_file(uint64_t dir, const char *name, uint64_t size)
{
    uint64_t ino = make(dir, name, S_IFREG | 0640);

    ck_assert_int_eq(w_get_x(&w, ino), 0);
    ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = ino, .has_size = true, .size = size, .mtime = w.now, .vseq = 1,
                                                       .blocks = (int64_t)(size / 4096), .action = COMMIT_RELEASE}), 0);
    return ino;
}

/* The leader's part: what is due ends, what nobody holds is reaped. */
static void reap_all(uint64_t now)
{
    uint64_t pairs[2 * TRASH_PAIRS_MAX], until = 0, id = 0, inos[64];
    struct cmd_trash cmd = {.rows = {pairs, 0}};
    struct cmd_reap reap = {.inos = {inos, 0}};

    w.now = MAX(w.now, now);
    for (;;) {
        cmd.rows.n = 2 * fsm_trash_due(w.f, &until, &id, now, pairs, 1 + roll(50));
        if (!cmd.rows.n)
            break;
        ck_assert_int_eq(world_apply(&w, CMD_TRASH, &cmd_trash_schema, &cmd), 0);
    }
    for (;;) {
        reap.inos.n = fsm_orphans(w.f, 0, inos, ARRAY_SIZE(inos));
        if (!reap.inos.n)
            break;
        ck_assert_int_eq(world_apply(&w, CMD_REAP, &cmd_reap_schema, &reap), 0);
    }
}

static void check_empty(uint64_t inodes)
{
    uint64_t names, blocks, n, all;

    fsm_trash_usage(w.f, &names, &blocks);
    fsm_usage(w.f, &n, &all);
    ck_assert_uint_eq(names, 0);
    ck_assert_uint_eq(blocks, 0);
    ck_assert_uint_eq(n, inodes);
    for (const char *rows = "fmfnfpfqft"; *rows; rows += 2) { /* no row of these is left */
        uint8_t from[2] = {(uint8_t)rows[0], (uint8_t)rows[1]}, to[2] = {from[0], (uint8_t)(from[1] + 1)};
        struct kv_iter *it = kv_iter_new(w.kv, NULL, slice_of(from, 2), slice_of(to, 2));

        ck_assert(!kv_iter_valid(it));
        kv_iter_free(it);
    }
}

START_TEST(a_file_comes_back)
{
    uint64_t dir, ino, names, blocks;
    struct trash_item it;

    begin(2, 86400);
    dir = make(INO_ROOT, "d", S_IFDIR | 0755);
    ino = make_file(dir, "f", 1 << 20);
    ck_assert_int_eq(w_setxattr(&w, ino, "user.a", "b", 1, 0), 0);
    w.now += 5 * NS_PER_S;
    ck_assert_int_eq(w_unlink(&w, dir, "f", false), 0);
    ck_assert(!world_effect(&w, FSM_ORPHANED));
    ck_assert(fsm_trashed(w.f, ino));
    fsm_trash_usage(w.f, &names, &blocks);
    ck_assert_uint_eq(names, 1);
    ck_assert_uint_eq(blocks, 256);
    reap_all(w.now);
    ck_assert_uint_eq(w_attr(&w, ino).nlink, 0);
    world_reopen(&w);
    ck_assert(find(dir, "f", &it));
    ck_assert_uint_eq(it.bytes, 1 << 20);
    ck_assert_uint_eq(it.until, it.removed + DAY);

    make_file(dir, "f", 4096); /* the name is taken: nothing happens */
    ck_assert_int_eq(restore_as(dir, "f", dir, "f"), -TC_E_EXIST);
    ck_assert_int_eq(restore_as(dir, "f", dir, "old"), 0);
    ck_assert_uint_eq(w_find(&w, "d/old"), ino);
    ck_assert_uint_eq(w_attr(&w, ino).nlink, 1);
    ck_assert_uint_eq(w_attr(&w, ino).blocks, 256);
    ck_assert_int_eq(restore_as(dir, "f", dir, "again"), -TC_E_NOENT);
    check_empty(4);
    world_close(&w);
}
END_TEST

START_TEST(what_is_replaced_is_kept)
{
    uint64_t old, ino;
    struct trash_item it;

    begin(1, 86400);
    old = make_file(INO_ROOT, "f", 8192);
    w.now += 5 * NS_PER_S;
    ino = make_file(INO_ROOT, "tmp", 4096);
    ck_assert_int_eq(w_rename(&w, INO_ROOT, "tmp", INO_ROOT, "f", 0), 0);
    ck_assert(find(INO_ROOT, "f", &it));
    ck_assert_uint_eq(it.ino, old);
    ck_assert_int_eq(restore_as(INO_ROOT, "f", INO_ROOT, "f.old"), 0);
    ck_assert_uint_eq(w_find(&w, "f"), ino);
    ck_assert_uint_eq(w_find(&w, "f.old"), old);
    check_empty(3);
    world_close(&w);
}
END_TEST

START_TEST(scratch_files_cost_nothing)
{
    begin(1, 86400);
    w.now += 100 * NS_PER_S;
    make(INO_ROOT, "lock", S_IFREG | 0600);
    make(INO_ROOT, "dir", S_IFDIR | 0700);
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "lock", false), 0);
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "dir", true), 0);
    reap_all(w.now);
    check_empty(1);
    make(INO_ROOT, ".keep", S_IFREG | 0600); /* an empty file that somebody wanted */
    w.now += 2 * NS_PER_S;
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, ".keep", false), 0);
    ck_assert_int_eq(restore_as(INO_ROOT, ".keep", INO_ROOT, ".keep"), 0);
    world_close(&w);
}
END_TEST

START_TEST(off_until_told)
{
    uint64_t dir, sub;
    struct trash_item it;

    begin(1, 0);
    dir = make(INO_ROOT, "d", S_IFDIR | 0755);
    sub = make(dir, "s", S_IFDIR | 0755);
    make_file(dir, "f", 4096);
    w.now += 5 * NS_PER_S;
    ck_assert_int_eq(w_unlink(&w, dir, "f", false), 0);
    ck_assert(world_effect(&w, FSM_ORPHANED));
    keep(dir, 7ul * 86400);
    make_file(sub, "f", 4096);
    w.now += 5 * NS_PER_S;
    ck_assert_int_eq(w_unlink(&w, sub, "f", false), 0);
    ck_assert(find(sub, "f", &it));
    ck_assert_uint_eq(it.until, it.removed + 7 * DAY);
    world_reopen(&w);
    keep(sub, 0);
    make_file(sub, "g", 4096);
    w.now += 5 * NS_PER_S;
    ck_assert_int_eq(w_unlink(&w, sub, "g", false), 0);
    ck_assert(!find(sub, "g", &it));
    /* It holds what was removed before: it stays as long, though nothing removed from it would now. */
    ck_assert_int_eq(w_unlink(&w, dir, "s", true), 0);
    ck_assert(find(dir, "s", &it));
    reap_all(w.now + 6 * DAY);
    ck_assert(find(dir, "s", &it));
    reap_all(w.now + 2 * DAY);
    check_empty(2);
    world_close(&w);
}
END_TEST

START_TEST(only_the_owner_and_root)
{
    struct trash_list_req req = {.uid = 11};
    struct trash_list_res list;
    struct trash_item it;
    uint64_t dir, sub;

    begin(1, 86400);
    dir = make(INO_ROOT, "d", S_IFDIR | 0755); /* of 10 */
    sub = make(dir, "s", S_IFDIR | 0700);
    make_file(dir, "f", 4096);
    make_file(sub, "secret", 4096);
    ck_assert_int_eq(w_setattr(&w, (struct setattr_req){.ino = sub, .mask = SET_UID, .uid = 12}), 0);
    w.now += 5 * NS_PER_S;
    ck_assert_int_eq(w_unlink(&w, dir, "f", false), 0);
    ck_assert_int_eq(w_unlink(&w, sub, "secret", false), 0);
    ck_assert(find(dir, "f", &it));
    req.dir = dir;
    ck_assert_int_eq(fsm_trash_list(w.f, &req, &w.a, &list), -TC_E_PERM);
    req.uid = 10;
    ck_assert_int_eq(fsm_trash_list(w.f, &req, &w.a, &list), 0);
    ck_assert_uint_eq(list.items.n, 1); /* not what is in a directory that he cannot read */
    req.uid = 0;
    ck_assert_int_eq(fsm_trash_list(w.f, &req, &w.a, &list), 0);
    ck_assert_uint_eq(list.items.n, 2);
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_RESTORE, .uid = 11, .dir = dir, .id = it.id, .to = dir, .name = wire_str_of("f")}),
                     -TC_E_PERM);
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_DROP, .dir = dir, .uid = 11, .drop = {(uint64_t[]){dir, it.id}, 2}}), -TC_E_PERM);
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_KEEP, .uid = 11, .dir = dir}), -TC_E_PERM);
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_DROP, .dir = dir, .uid = 10, .drop = {(uint64_t[]){dir, it.id, dir, it.id}, 4}}), 0);
    ck_assert_uint_eq(res.names, 1);
    ck_assert(!find(dir, "f", &it));
    world_close(&w);
}
END_TEST

/* Somebody stands in a directory that was removed whole: it cannot come back below itself. */
START_TEST(not_below_itself)
{
    uint64_t dir, sub;

    begin(2, 86400);
    dir = make(INO_ROOT, "d", S_IFDIR | 0755);
    sub = make(dir, "sub", S_IFDIR | 0755);
    make_file(sub, "f", 4096);
    w.now += 5 * NS_PER_S;
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_DROP, .dir = INO_ROOT, .name = wire_str_of("d")}), 0);
    ck_assert_int_eq(restore_as(INO_ROOT, "d", sub, "d"), -TC_E_NOENT);
    ck_assert_int_eq(restore_as(INO_ROOT, "d", INO_ROOT, "d"), 0);
    ck_assert_uint_ne(w_find(&w, "d/sub/f"), 0);
    world_close(&w);
}
END_TEST

/* ---- deleting a tree in one step ---- */

static int take(uint64_t dir, const char *name, uint64_t min_keep)
{
    return trash((struct trash_req){.op = TRASH_DROP, .dir = dir, .name = wire_str_of(name), .keep = min_keep});
}

/* Returns the snapshot's root. */
static uint64_t snapshot(uint64_t dir, bool remove)
{
    struct snapshot_req req = {.ctx = world_ctx(&w), .ino = dir, .name = wire_str_of("s"), .remove = remove};
    struct entry_res made = {0};

    ck_assert_int_eq(world_apply(&w, MSG_SNAPSHOT, &snapshot_req_schema, &req), 0);
    if (!remove)
        ck_assert_int_eq(wire_decode(slice_of(w.res.body->data, w.res.body->len), &entry_res_schema, &w.a, &made), 0);
    return made.attr.ino;
}

static struct attr look_up(uint64_t dir, const char *name)
{
    struct attr a;

    ck_assert_int_eq(fsm_lookup(w.f, 0, dir, wire_str_of(name), &w.a, &a, NULL), 0);
    return a;
}

/* Below LEVEL_RETENTION the row must stay as the previous release writes it. An overlong user name is truncated. */
START_TEST(the_deleter_is_recorded)
{
    char name[256] = "", user[DELETER_NAME_MAX + 50] = "";
    struct unlink_req req = {.parent = INO_ROOT, .has_deleter = true};
    struct trash_item it;

    memset(name, 'n', sizeof(name) - 1);
    memset(user, 'u', sizeof(user) - 1);
    begin(1, 86400);
    raise_to(_i ? LEVEL_RETENTION : LEVEL_RECOVER);
    make_file(INO_ROOT, name, 4096);
    req.ctx = world_ctx(&w);
    req.name = wire_str_of(name);
    req.deleter = (struct deleter){.uid = 7, .user = wire_str_of(user)};
    ck_assert_int_eq(world_apply(&w, MSG_UNLINK, &unlink_req_schema, &req), 0);
    ck_assert(find(INO_ROOT, name, &it));
    ck_assert_int_eq(it.has_deleter, _i);
    ck_assert_uint_eq(it.deleter.uid, _i ? 7 : 0);
    ck_assert_uint_eq(it.deleter.user.n, _i ? DELETER_NAME_MAX : 0);
    ck_assert_int_eq(restore_as(INO_ROOT, name, INO_ROOT, name), 0);
    world_close(&w);
}
END_TEST

START_TEST(a_tree_is_taken_below_a_snapshot)
{
    uint64_t home, dir, sub, file, view;
    struct trash_item it;

    begin(1, 0);
    raise_to(LEVEL_RECOVER);
    home = make(INO_ROOT, "home", S_IFDIR | 0755);
    dir = make(home, "d", S_IFDIR | 0755);
    sub = make(dir, "sub", S_IFDIR | 0755);
    file = make_file(sub, "f", 8192);
    make_file(dir, "g", 4096);
    make(INO_ROOT, "other", S_IFDIR | 0755);
    keep(home, 86400);
    keep(dir, 0);
    keep(sub, 3ul * 86400);
    view = snapshot(home, false);
    (void)snapshot(sub, false);
    ck_assert_int_eq(take(home, "d", 0), -TC_E_NODATA);
    raise_to(LEVEL_RETENTION);
    ck_assert_int_eq(take(home, "d", 0), -TC_E_NOTEMPTY);
    ck_assert_uint_eq(w_find(&w, "home/d/sub/f"), file);
    (void)snapshot(sub, true);
    ck_assert_int_eq(take(home, "d", 0), 0);
    ck_assert(find(home, "d", &it));
    ck_assert_uint_eq(it.id, res.id);
    ck_assert_uint_eq(it.until, it.removed + 3 * DAY);
    ck_assert_uint_eq(it.files, 2);
    ck_assert_uint_eq(it.bytes, 12288);
    ck_assert_int_eq(w_rename(&w, INO_ROOT, "other", sub, "other", 0), -TC_E_NOENT);
    if (_i) { /* somebody still has the file open */
        ck_assert_int_eq(w_truncate(&w, file, 100, 8192), 0);
        ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = file, .action = COMMIT_RELEASE}), 0);
    }
    world_reopen(&w);
    reap_all(w.now + 4 * DAY);
    ck_assert_uint_eq(look_up(look_up(look_up(view, "d").ino, "sub").ino, "f").size, 8192);
    ck_assert_uint_eq(look_up(look_up(view, "d").ino, "g").size, 4096);
    ck_assert_uint_eq(look_up(view, "d").size, 2);
    check_empty(3);
    world_close(&w);
}
END_TEST

/* The caller deletes such a tree entry by entry, which lowers the link count and moves the file's size to its remaining name. */
START_TEST(a_tree_with_a_link_to_the_outside_is_not_taken)
{
    uint64_t dir, file;

    begin(1, 0);
    raise_to(LEVEL_RETENTION);
    dir = make(INO_ROOT, "d", S_IFDIR | 0755);
    file = make_file(dir, "f", 4096);
    ck_assert_int_eq(w_link(&w, file, make(dir, "sub", S_IFDIR | 0755), "inside"), 0);
    ck_assert_int_eq(w_link(&w, file, INO_ROOT, "outside"), 0);
    ck_assert_int_eq(take(INO_ROOT, "d", 0), -TC_E_NODATA);
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "outside", false), 0);
    ck_assert_int_eq(take(INO_ROOT, "d", 0), 0);
    world_close(&w);
}
END_TEST

START_TEST(taking_without_retention)
{
    struct trash_item it;

    begin(1, 0);
    raise_to(LEVEL_RETENTION);
    make_file(make(INO_ROOT, "d", S_IFDIR | 0755), "f", 4096);
    make(INO_ROOT, "empty", S_IFREG | 0644);
    ck_assert_int_eq(take(INO_ROOT, "empty", UINT64_MAX), 0);
    ck_assert(find(INO_ROOT, "empty", &it));
    ck_assert_uint_eq(it.id, res.id);
    ck_assert_uint_eq(it.until, it.removed + TRASH_UNDO_MAX * NS_PER_S);
    ck_assert_int_eq(restore_as(INO_ROOT, "empty", INO_ROOT, "empty"), 0);
    ck_assert_int_eq(take(INO_ROOT, "d", 0), 0);
    ck_assert(!find(INO_ROOT, "d", &it));
    reap_all(w.now);
    check_empty(2);
    world_close(&w);
}
END_TEST

/* ---- the rules of LEVEL_RETENTION ---- */

static void make_and_delete(uint64_t dir, const char *name, uint64_t size)
{
    make_file(dir, name, size);
    ck_assert_int_eq(w_unlink(&w, dir, name, false), 0);
}

/* The deletion is interrupted by new files and by a pause. With _i, it happens before the level is raised. */
START_TEST(the_newest_entry_of_each_name_comes_back)
{
    struct trash_item it;
    uint64_t dir;
    char name[16];

    world_open(&w, _i == 2);
    world_format(&w, 1);
    w.session = 1;
    raise_to(_i ? LEVEL_RECOVER : LEVEL_RETENTION);
    keep(INO_ROOT, 86400);
    dir = make(INO_ROOT, "d", S_IFDIR | 0755);
    make_and_delete(dir, "f0", 8192);
    make_and_delete(dir, "f7-journal", 4096);
    for (int i = 0; i < 1200; i++) {
        snprintf(name, sizeof(name), "f%d", i);
        make(dir, name, S_IFREG | 0644);
    }
    w.now += 5 * NS_PER_S;
    for (int i = 0; i < 1200; i++) {
        snprintf(name, sizeof(name), "f%d", i);
        ck_assert_int_eq(w_unlink(&w, dir, name, false), 0);
        if (i == 300) {
            make(dir, "lock", S_IFREG | 0644);
            ck_assert_int_eq(w_unlink(&w, dir, "lock", false), 0);
        }
        w.now += i == 600 ? 600 * NS_PER_S : 0;
    }
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "d", true), 0);
    if (_i)
        raise_to(LEVEL_RETENTION);
    ck_assert(find(INO_ROOT, "d", &it));
    ck_assert_uint_eq(it.files, 1200);
    ck_assert_int_eq(restore_as(INO_ROOT, "d", INO_ROOT, "d"), 0);
    dir = w_find(&w, "d");
    ck_assert_uint_eq(w_attr(&w, dir).size, 1200);
    ck_assert_uint_eq(w_attr(&w, w_find(&w, "d/f0")).size, 0);
    ck_assert(find(dir, "f7-journal", &it));
    ck_assert(find(dir, "f0", &it));
    ck_assert_uint_eq(it.bytes, 8192);
    reap_all(w.now + 2 * DAY);
    check_empty(1202);
    world_close(&w);
}
END_TEST

/* A write-ahead log comes back only if it was deleted together with its database. With _i, the feature level is too low to tell. */
START_TEST(an_outdated_log_stays_in_the_trash)
{
    uint64_t dir;

    begin(1, 86400);
    raise_to(_i ? LEVEL_FENCING : LEVEL_EVIDENCE);
    dir = make(INO_ROOT, "d", S_IFDIR | 0755);
    make_and_delete(dir, "closed-wal", 4096);
    make_file(dir, "closed", 4096);
    make_file(dir, "crashed", 4096);
    make_and_delete(dir, "crashed-wal", 4096);
    ck_assert_int_eq(w_unlink(&w, dir, "closed", false), 0);
    ck_assert_int_eq(w_unlink(&w, dir, "crashed", false), 0);
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "d", true), 0);
    ck_assert_int_eq(restore_as(INO_ROOT, "d", INO_ROOT, "d"), 0);
    ck_assert_uint_ne(w_find(&w, "d/crashed-wal"), 0);
    ck_assert_int_eq(find(w_find(&w, "d"), "closed-wal", &(struct trash_item){0}), !_i);
    world_close(&w);
}
END_TEST

START_TEST(only_empty_young_files_are_not_kept)
{
    struct unlink_req req = {.parent = INO_ROOT, .name = wire_str_of("written"), .written = true, .size = 5};
    static const char *const kept[] = {"written", "elsewhere", "link", "symlink", "dir"};
    struct trash_item it;

    begin(2, 86400);
    raise_to(LEVEL_RETENTION);
    ck_assert_int_eq(w_make(&w, INO_ROOT, "lock", S_IFREG | 0600, LEASE_X), 0);
    ck_assert_int_eq(w_make(&w, INO_ROOT, "written", S_IFREG | 0600, LEASE_X), 0);
    ck_assert_int_eq(w_link(&w, make_file(INO_ROOT, "f", 4096), INO_ROOT, "link"), 0);
    make(INO_ROOT, "symlink", S_IFLNK);
    make(INO_ROOT, "dir", S_IFDIR | 0700);
    w.session = 2;
    ck_assert_int_eq(w_make(&w, INO_ROOT, "elsewhere", S_IFREG | 0600, LEASE_X), 0);
    w.session = 1;
    req.ctx = world_ctx(&w);
    ck_assert_int_eq(world_apply(&w, MSG_UNLINK, &unlink_req_schema, &req), 0);
    for (size_t i = 1; i < ARRAY_SIZE(kept); i++)
        ck_assert_int_eq(w_unlink(&w, INO_ROOT, kept[i], strcmp(kept[i], "dir") == 0), 0);
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "lock", false), 0);
    for (size_t i = 0; i < ARRAY_SIZE(kept); i++)
        ck_assert_msg(find(INO_ROOT, kept[i], &it), "%s", kept[i]);
    ck_assert(find(INO_ROOT, "written", &it));
    ck_assert_uint_eq(it.bytes, 5);
    ck_assert(!find(INO_ROOT, "lock", &it));
    world_close(&w);
}
END_TEST

static void quota(uint64_t dir, uint64_t bytes)
{
    ck_assert_int_eq(world_apply(&w, CMD_QUOTA, &quota_req_schema, &(struct quota_req){.dir = dir, .mask = QUOTA_BYTES, .bytes = bytes}), 0);
}

START_TEST(quotas_come_back)
{
    struct fsm_quota q;
    uint64_t dir;

    begin(1, 86400);
    raise_to(LEVEL_RETENTION);
    dir = make(INO_ROOT, "d", S_IFDIR | 0755);
    quota(dir, 1 << 20);
    quota(make(dir, "s", S_IFDIR | 0755), 4096);
    for (int round = 0; round < 2; round++) {
        ck_assert_int_eq(w_unlink(&w, w_find(&w, "d"), "s", true), 0);
        ck_assert_int_eq(w_unlink(&w, INO_ROOT, "d", true), 0);
        ck_assert(!fsm_has_quotas(w.f));
        world_reopen(&w);
        if (round)
            break;
        ck_assert_int_eq(restore_as(INO_ROOT, "d", INO_ROOT, "d"), 0);
        ck_assert(fsm_quota_of(w.f, w_find(&w, "d"), &q) && q.limits.bytes == 1 << 20);
        ck_assert(fsm_quota_of(w.f, w_find(&w, "d/s"), &q) && q.limits.bytes == 4096);
    }
    reap_all(w.now + 2 * DAY);
    check_empty(1);
    world_close(&w);
}
END_TEST

/* An entry of a tree that was deleted whole is restored alone, and counts against the quota that the tree has left. */
START_TEST(part_of_a_whole_tree_comes_back)
{
    struct trash_req req = {.op = TRASH_RESTORE, .entry = wire_str_of("f"), .name = wire_str_of("f")};
    struct trash_list_res list;
    struct trash_item it;
    uint64_t file, sub;

    begin(1, 86400);
    raise_to(LEVEL_RETENTION);
    req.to = make(INO_ROOT, "home", S_IFDIR | 0755);
    req.dir = make(req.to, "d", S_IFDIR | 0755);
    file = make_file(req.dir, "f", 8192);
    ck_assert_int_eq(trash(req), -TC_E_NOENT); /* nothing is deleted yet */
    ck_assert_int_eq(take(req.to, "d", 0), 0);
    ck_assert_int_eq(fsm_trash_list(w.f, &(struct trash_list_req){.dir = req.dir, .here = true, .inside = true}, &w.a, &list), 0);
    ck_assert(list.items.n == 1 && list.items.items[0].ino == file);
    quota(req.to, 4096);
    ck_assert_int_eq(trash(req), -TC_E_DQUOT);
    quota(req.to, 8192);
    ck_assert_int_eq(trash(req), 0);
    ck_assert_uint_eq(w_find(&w, "home/f"), file);
    ck_assert_uint_eq(fsm_usage_mismatch(w.f), 0);
    sub = make(req.dir, "sub", S_IFDIR | 0755);
    make(sub, "g", S_IFREG | 0644);
    ck_assert(find(req.to, "d", &it));
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_DROP, .dir = req.to, .drop = {(uint64_t[]){req.to, it.id}, 2}}), 0);
    ck_assert_int_eq(fsm_trash_list(w.f, &(struct trash_list_req){.dir = sub, .here = true, .inside = true}, &w.a, &list), 0);
    ck_assert_uint_eq(list.items.n, 0); /* the tree is dropped, and only waits for the reaper */
    reap_all(w.now + 2 * DAY);
    check_empty(3);
    world_close(&w);
}
END_TEST

/* ---- names in a deleted tree are no hard links of what is restored (PROTOCOL 14.7) ---- */

static struct fsm_below below(uint64_t dir)
{
    struct fsm_below n;

    ck_assert_int_eq(fsm_below(w.f, dir, &n), 0);
    return n;
}

/* Restores the entry @name of @dir, which is part of a tree that was deleted whole. */
static int restore_entry(uint64_t dir, const char *name, uint64_t to)
{
    int r;

    do {
        r = trash((struct trash_req){.op = TRASH_RESTORE, .dir = dir, .entry = wire_str_of(name), .to = to, .name = wire_str_of(name)});
        world_reopen(&w);
    } while (r == 0 && res.more);
    return r;
}

/* A file records the sum of its directories' numbers, which here is its own. Following that as a parent would never end. */
/* The `parent` of a file is the sum of its directories, so it can be the file itself, or another one that leads back to it. */
START_TEST(a_request_that_names_a_file_as_the_directory_ends)
{
    uint64_t dirs[4], files[2];

    begin(1, 3600);
    raise_to(LEVEL_RETENTION);
    for (unsigned i = 0; i < ARRAY_SIZE(dirs); i++)
        dirs[i] = make(INO_ROOT, (char[]){(char)('a' + i), '\0'}, S_IFDIR | 0777);
    for (unsigned i = 0; i < ARRAY_SIZE(files); i++) {
        files[i] = make(dirs[0], i ? "g" : "f", S_IFREG | 0777);
        ck_assert_int_eq(w_setattr(&w, (struct setattr_req){.ino = files[i], .mask = SET_MODE, .mode = 0777}), 0);
    }
    for (unsigned i = 0; i < ARRAY_SIZE(files); i++) {
        const unsigned next = i ^ (unsigned)_i;

        ck_assert_uint_eq(dirs[0] + dirs[2 + next], files[next]);
        ck_assert_int_eq(w_link(&w, files[i], dirs[2 + next], "link"), 0);
    }
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_DROP, .uid = 11, .groups = {(uint64_t[]){21}, 1}, .dir = INO_ROOT,
                                              .drop = {(uint64_t[]){files[0], 1}, 2}}), -TC_E_PERM);
    world_close(&w);
}
END_TEST

/* Two directories are in each other's trash. The snapshot makes every changed inode search its ancestors. */
START_TEST(a_tree_is_not_restored_into_itself)
{
    uint64_t outer, inner;
    struct trash_item it;

    begin(1, 3600);
    outer = make(INO_ROOT, "outer", S_IFDIR | 0755);
    inner = make(outer, "inner", S_IFDIR | 0755);
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_DROP, .dir = outer, .name = wire_str_of("inner")}), 0);
    ck_assert_int_eq(w_rename(&w, INO_ROOT, "outer", inner, "outer", 0), 0);
    ck_assert_int_eq(w_unlink(&w, inner, "outer", true), 0);
    raise_to(LEVEL_NOW);
    ck_assert_int_eq(world_apply(&w, MSG_SNAPSHOT, &snapshot_req_schema,
                                 &(struct snapshot_req){.ctx = world_ctx(&w), .ino = INO_ROOT, .name = wire_str_of("s")}), 0);
    ck_assert_int_eq(restore_as(inner, "outer", INO_ROOT, "outer"), 0);
    outer = w_find(&w, "outer");
    ck_assert(find(outer, "inner", &it) && it.ino == inner);
    ck_assert_int_eq(restore_as(outer, "inner", outer, "inner"), 0);
    ck_assert_uint_eq(w_find(&w, "outer/inner"), inner);
    world_close(&w);
}
END_TEST

START_TEST(a_file_has_no_entries_to_restore)
{
    uint64_t dir, file;

    begin(1, 86400);
    raise_to(LEVEL_SAFEGUARDS);
    dir = make(INO_ROOT, "d", S_IFDIR | 0755);
    file = make(dir, "f", S_IFREG | 0644);
    ck_assert_uint_eq(file, dir + INO_ROOT);
    ck_assert_int_eq(w_link(&w, file, INO_ROOT, "f"), 0);
    ck_assert_int_eq(restore_entry(file, "x", INO_ROOT), -TC_E_NOTDIR);
    world_close(&w);
}
END_TEST

static void make_many(uint64_t dir, unsigned n)
{
    char name[16];

    for (unsigned i = 0; i < n; i++) {
        snprintf(name, sizeof(name), "n%u", i);
        make(dir, name, S_IFREG | 0644);
    }
}

/* The tree is deleted at each level that can do so. Then a directory or a file of it is restored, and afterwards the rest. */
START_TEST(a_restored_part_has_only_its_own_links)
{
    static const uint32_t levels[] = {LEVEL_RECOVER, LEVEL_SCALE, LEVEL_SAFEGUARDS};
    uint64_t home, top, monday, tuesday, file, mtime;
    struct trash_item it;
    struct fsm_quota q;

    begin(1, 86400);
    raise_to(levels[_i / 2]);
    home = make(INO_ROOT, "home", S_IFDIR | 0755);
    top = make(home, "backup", S_IFDIR | 0755);
    monday = make(top, "monday", S_IFDIR | 0755);
    tuesday = make(top, "tuesday", S_IFDIR | 0755);
    file = make_file(monday, "f", 8192);
    ck_assert_int_eq(w_link(&w, file, tuesday, "f"), 0);
    make(monday, "f-journal", S_IFREG | 0644);
    make_many(monday, TRASH_PAIRS_MAX + 10);
    quota(top, 1 << 20);
    mtime = w_attr(&w, monday).mtime;
    ck_assert_int_eq(take(home, "backup", 0), 0);
    raise_to(LEVEL_SAFEGUARDS);
    quota(home, 8192);
    w.now += 100 * NS_PER_S;
    ck_assert_int_eq(_i % 2 ? restore_entry(tuesday, "f", home) : restore_entry(top, "tuesday", home), 0);
    ck_assert_uint_eq(w_find(&w, _i % 2 ? "home/f" : "home/tuesday/f"), file);
    ck_assert_uint_eq(w_attr(&w, file).nlink, 1);
    ck_assert_uint_eq(below(home).bytes, 8192);
    ck_assert_uint_eq(fsm_usage_mismatch(w.f), 0);
    ck_assert(find(top, "monday", &it) && it.removed + 100 * NS_PER_S <= w.now);
    ck_assert_int_eq(fsm_trash_list(w.f, &(struct trash_list_req){.dir = top, .here = true, .inside = true}, &w.a,
                                    &(struct trash_list_res){0}), -TC_E_CHANGED);

    ck_assert_int_eq(restore_as(home, "backup", home, "backup"), 0); /* The quota has no room, and the file needs none. */
    ck_assert_uint_eq(w_attr(&w, file).nlink, 2);
    ck_assert_uint_eq(w_attr(&w, w_find(&w, "home/backup/monday")).size, TRASH_PAIRS_MAX + 12);
    ck_assert_uint_eq(w_attr(&w, w_find(&w, "home/backup/monday")).mtime, mtime);
    ck_assert(fsm_quota_of(w.f, w_find(&w, "home/backup"), &q) && q.limits.bytes == 1 << 20 && q.used.bytes == 8192);
    ck_assert_uint_eq(fsm_usage_mismatch(w.f), 0);
    reap_all(w.now + 2 * DAY);
    check_empty(6 + TRASH_PAIRS_MAX + 11);
    world_close(&w);
}
END_TEST

/* One name is deleted alone or with its directory, and the other with a whole tree, which may have expired since. */
START_TEST(a_link_that_was_deleted_earlier_comes_back_alone)
{
    uint64_t tree, dir, file;
    struct trash_item it;

    begin(1, 86400);
    raise_to(LEVEL_SAFEGUARDS);
    tree = make(INO_ROOT, "tree", S_IFDIR | 0755);
    dir = make(INO_ROOT, "d", S_IFDIR | 0755);
    file = make_file(make(tree, "sub", S_IFDIR | 0755), "f", 8192);
    ck_assert_int_eq(w_link(&w, file, dir, "g"), 0);
    ck_assert_int_eq(w_unlink(&w, dir, "g", false), 0);
    if (_i % 2)
        ck_assert_int_eq(w_unlink(&w, INO_ROOT, "d", true), 0);
    ck_assert_int_eq(take(INO_ROOT, "tree", 0), 0);
    ck_assert(find(INO_ROOT, "tree", &it));
    if (_i / 2)
        ck_assert_int_eq(trash((struct trash_req){.op = TRASH_DROP, .dir = INO_ROOT, .drop = {(uint64_t[]){INO_ROOT, it.id}, 2}}), 0);
    ck_assert_int_eq(_i % 2 ? restore_as(INO_ROOT, "d", INO_ROOT, "d") : restore_as(dir, "g", dir, "g"), 0);
    ck_assert_uint_eq(w_attr(&w, file).nlink, 1);
    ck_assert_uint_eq(below(w_find(&w, "d")).bytes, 8192);
    ck_assert_int_eq(restore_as(INO_ROOT, "tree", INO_ROOT, "tree"), _i / 2 ? -TC_E_NOENT : 0);
    ck_assert_uint_eq(w_attr(&w, file).nlink, _i / 2 ? 1 : 2);
    reap_all(w.now + 2 * DAY);
    check_empty(_i / 2 ? 3 : 5);
    world_close(&w);
}
END_TEST

START_TEST(dismantling_waits_for_delegations)
{
    uint64_t top, sub, file;

    begin(1, 86400);
    raise_to(LEVEL_SAFEGUARDS);
    top = make(INO_ROOT, "d", S_IFDIR | 0755);
    file = make_file(top, "f", 8192);
    ck_assert_int_eq(w_make(&w, top, "sub", S_IFDIR | 0755, LEASE_X), 0);
    sub = w.entry.attr.ino;
    ck_assert_int_eq(w_link(&w, file, sub, "f"), 0);
    ck_assert_int_eq(take(INO_ROOT, "d", 0), 0);
    ck_assert_int_eq(restore_entry(top, "f", INO_ROOT), -TC_E_LEASE_CONFLICT);
    ck_assert_uint_eq(w_attr(&w, sub).size, 1);
    ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = sub, .action = COMMIT_RELEASE}), 0);
    ck_assert_int_eq(restore_entry(top, "f", INO_ROOT), 0);
    ck_assert_uint_eq(w_attr(&w, file).nlink, 1);
    world_close(&w);
}
END_TEST

/* A quota refuses the restore, or its client stops halfway. The tree shares a file with the live one. */
START_TEST(an_unfinished_restore_is_undone)
{
    struct trash_req req = {.op = TRASH_RESTORE, .dir = INO_ROOT, .to = INO_ROOT, .name = wire_str_of("d")};
    uint64_t dir, file, pair[2] = {TRASH_ABANDONED};
    struct trash_item it;

    begin(1, 86400);
    raise_to(LEVEL_SAFEGUARDS);
    dir = make(INO_ROOT, "d", S_IFDIR | 0755);
    file = make_file(INO_ROOT, "live", 4096);
    make_many(dir, 2 * TRASH_PAIRS_MAX);
    make_file(dir, "large", 1 << 20);
    w.now += 5 * NS_PER_S;
    ck_assert_int_eq(w_unlink(&w, dir, "large", false), 0);
    for (unsigned i = 0; i < 2 * TRASH_PAIRS_MAX; i++) {
        char name[16];

        snprintf(name, sizeof(name), "n%u", i);
        ck_assert_int_eq(w_unlink(&w, dir, name, false), 0);
    }
    ck_assert_int_eq(w_link(&w, file, dir, "link"), 0);
    ck_assert_int_eq(w_unlink(&w, dir, "link", false), 0);
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "d", true), 0);
    ck_assert(find(INO_ROOT, "d", &it));
    req.id = it.id;
    if (_i) {
        quota(INO_ROOT, 8192);
        ck_assert_int_eq(restore_as(INO_ROOT, "d", INO_ROOT, "d"), -TC_E_DQUOT);
        quota(INO_ROOT, 2 << 20);
    } else {
        ck_assert(trash(req) == 0 && trash(req) == 0 && res.more);
        ck_assert_uint_eq(w_attr(&w, file).nlink, 2);
        ck_assert_uint_eq(fsm_trash_abandoned(w.f, w.now), 0);
        w.now += 100 * NS_PER_S;
        while ((pair[1] = fsm_trash_abandoned(w.f, w.now)) != 0)
            ck_assert_int_eq(world_apply(&w, CMD_TRASH, &cmd_trash_schema, &(struct cmd_trash){.rows = {pair, 2}}), 0);
    }
    ck_assert_uint_eq(w_attr(&w, file).nlink, 1);
    ck_assert_uint_eq(fsm_usage_mismatch(w.f), 0);
    ck_assert_int_eq(restore_as(INO_ROOT, "d", INO_ROOT, "d"), 0);
    ck_assert_uint_eq(w_attr(&w, w_find(&w, "d")).size, 2 * TRASH_PAIRS_MAX + 2);
    ck_assert_uint_eq(w_attr(&w, file).nlink, 2);
    reap_all(w.now + 2 * DAY);
    check_empty(2 * TRASH_PAIRS_MAX + 4);
    world_close(&w);
}
END_TEST

/* The name below the quota is deleted, alone or with its directory, and the file counts at its other name until it is restored. */
START_TEST(a_restored_link_returns_to_its_quota)
{
    uint64_t home, dir, file;

    begin(1, 86400);
    raise_to(LEVEL_SAFEGUARDS);
    home = make(INO_ROOT, "home", S_IFDIR | 0755);
    dir = make(home, "d", S_IFDIR | 0755);
    file = make_file(dir, "f", 8192);
    ck_assert_int_eq(w_link(&w, file, INO_ROOT, "outside"), 0);
    ck_assert_int_eq(w_unlink(&w, dir, "f", false), 0);
    if (_i)
        ck_assert_int_eq(w_unlink(&w, home, "d", true), 0);
    for (unsigned fits = 0; fits < 2; fits++) {
        quota(home, fits ? 8192 : 4096);
        ck_assert_int_eq(_i ? restore_as(home, "d", home, "d") : restore_as(dir, "f", dir, "f"), fits ? 0 : -TC_E_DQUOT);
        ck_assert_uint_eq(w_attr(&w, file).nlink, 1 + fits);
        ck_assert_uint_eq(below(home).bytes, fits ? 8192 : 0);
        ck_assert_uint_eq(below(INO_ROOT).bytes, 8192);
        ck_assert_uint_eq(fsm_usage_mismatch(w.f), 0);
    }
    world_close(&w);
}
END_TEST

/* Frees what @need wants, over as many calls as the leader would make. */
static void evict(struct fsm_shortage need)
{
    uint64_t pairs[2 * TRASH_PAIRS_MAX];
    struct cmd_trash cmd = {.rows = {pairs, 0}};

    for (need.now = w.now; need.wanted && !need.spent; need.wanted -= MIN(need.wanted, need.freed)) {
        cmd.rows.n = 2 * fsm_trash_evict(w.f, &need, pairs, TRASH_PAIRS_MAX);
        ck_assert_int_eq(world_apply(&w, CMD_TRASH, &cmd_trash_schema, &cmd), 0);
    }
}

START_TEST(churn_displaces_itself)
{
    const uint64_t large = 8 << 20;
    uint64_t docs, churn, names, blocks;
    struct trash_item it;
    char name[16];

    begin(1, 86400);
    raise_to(_i ? LEVEL_RECOVER : LEVEL_RETENTION);
    docs = make(INO_ROOT, "docs", S_IFDIR | 0755);
    churn = make(INO_ROOT, "churn", S_IFDIR | 0755);
    make_and_delete(docs, "letter", 4096);
    make_and_delete(churn, "note", 4096);
    make_and_delete(churn, "big", 4096);
    for (unsigned i = 0; i < 6; i++)
        make_and_delete(churn, "big", large + i);
    evict((struct fsm_shortage){.wanted = 5 * large});
    fsm_trash_usage(w.f, &names, &blocks);
    ck_assert_uint_eq(names, 3); /* the small first version of "big" went before the large ones */
    ck_assert(find(churn, "big", &it) && it.bytes == large + 5);
    evict((struct fsm_shortage){.wanted = UINT64_MAX, .spare = 65536});
    ck_assert(find(docs, "letter", &it) && find(churn, "note", &it) && !find(churn, "big", &it));
    for (int i = 0; i < 3000; i++) {
        snprintf(name, sizeof(name), "f%d", i % 1500);
        make_and_delete(churn, name, 4096);
    }
    evict((struct fsm_shortage){.names = true, .wanted = UINT64_MAX, .spare = 100});
    ck_assert(find(docs, "letter", &it) && find(churn, "f1499", &it) && !find(churn, "f1000", &it));
    evict((struct fsm_shortage){.wanted = UINT64_MAX});
    reap_all(w.now);
    check_empty(3);
    world_close(&w);
}
END_TEST

/* After its writer has died, a file has its size but no block count. It must not pass for the small remainder that is protected. */
START_TEST(a_file_without_a_block_count_gives_way)
{
    struct commit_item recovered = {.has_size = true, .size = 20 << 20, .vseq = 1, .action = COMMIT_RELEASE};
    struct trash_item it;

    begin(1, 86400);
    raise_to(LEVEL_RETENTION);
    recovered.ino = make(INO_ROOT, "film", S_IFREG | 0640);
    ck_assert_int_eq(w_get_x(&w, recovered.ino), 0);
    ck_assert_int_eq(w_commit(&w, recovered), 0);
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "film", false), 0);
    ck_assert(find(INO_ROOT, "film", &it));
    evict((struct fsm_shortage){.wanted = UINT64_MAX, .spare = 1 << 20});
    ck_assert(!find(INO_ROOT, "film", &it));
    world_close(&w);
}
END_TEST

/* ---- trees ---- */

struct text {
    char *lines[4096];
    unsigned n;
};

static int by_text(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

static void text_free(struct text *t)
{
    for (unsigned i = 0; i < t->n; i++)
        free(t->lines[i]);
    t->n = 0;
}

/* Every name below @dir: files by their inode, so that hard links are seen, directories by what they look like. */
static void describe(struct text *t, uint64_t dir, const char *path)
{
    struct attr a = w_attr(&w, dir);
    uint64_t cookie = 0;
    struct readdir_res page;
    struct wire_arena arena = {0};
    char line[600];

    snprintf(line, sizeof(line), "%s/ %o %u %lu %u", path, a.mode, a.uid, (unsigned long)a.mtime, a.nlink);
    t->lines[t->n++] = tc_strdup(line);
    do {
        wire_arena_reset(&arena);
        ck_assert_int_eq(fsm_readdir(w.f, 0, dir, cookie, 100, 0, false, &arena, &page), 0);
        for (uint32_t i = 0; i < page.entries.n; i++) {
            const struct dirent_item *e = &page.entries.items[i];

            cookie = e->cookie;
            snprintf(line, sizeof(line), "%s/%.*s", path, (int)e->name.n, e->name.p);
            if (S_ISDIR(e->mode)) {
                describe(t, e->ino, line);
                continue;
            }
            a = w_attr(&w, e->ino);
            snprintf(line, sizeof(line), "%s/%.*s %lu %o %lu %lu", path, (int)e->name.n, e->name.p, (unsigned long)e->ino, a.mode,
                     (unsigned long)a.size, (unsigned long)a.mtime);
            t->lines[t->n++] = tc_strdup(line);
        }
    } while (!page.eof);
    wire_arena_fini(&arena);
}

/* As rm -r does it: names in any order, below before above. */
static void remove_below(uint64_t dir)
{
    struct wire_arena arena = {0};
    struct readdir_res page;

    for (;;) {
        wire_arena_reset(&arena);
        ck_assert_int_eq(fsm_readdir(w.f, 0, dir, 0, 100, 0, false, &arena, &page), 0);
        if (!page.entries.n)
            break;
        for (uint32_t i = 0; i < page.entries.n; i++) {
            const struct dirent_item *e = &page.entries.items[i];
            char name[256];

            snprintf(name, sizeof(name), "%.*s", (int)e->name.n, e->name.p);
            if (S_ISDIR(e->mode))
                remove_below(e->ino);
            w.now += roll(3) ? roll(1000000) : 10 * NS_PER_S;
            ck_assert_int_eq(w_unlink(&w, dir, name, S_ISDIR(e->mode)), 0);
        }
    }
    wire_arena_fini(&arena);
}

static void compare(struct text *was, struct text *is)
{
    qsort(was->lines, was->n, sizeof(char *), by_text);
    qsort(is->lines, is->n, sizeof(char *), by_text);
    for (unsigned i = 0; i < MIN(was->n, is->n); i++)
        ck_assert_str_eq(is->lines[i], was->lines[i]);
    ck_assert_uint_eq(is->n, was->n);
    text_free(was);
    text_free(is);
}

START_TEST(a_large_tree_comes_back)
{
    static struct text was, is;
    uint64_t dir, sub, old;
    struct trash_item it;
    char name[16];

    seed = 7;
    begin(1, 86400);
    dir = make(INO_ROOT, "d", S_IFDIR | 0755);
    sub = make(dir, "sub", S_IFDIR | 02750);
    ck_assert_int_eq(w_setxattr(&w, sub, "user.a", "b", 1, 0), 0);
    make_file(dir, "gone", 4096);
    w.now += 5 * NS_PER_S;
    ck_assert_int_eq(w_unlink(&w, dir, "gone", false), 0); /* on purpose, and long ago */
    for (int i = 0; i < 2500; i++) {
        snprintf(name, sizeof(name), "f%d", i);
        make(i % 2 ? dir : sub, name, S_IFREG | 0644);
    }
    make(dir, "link", S_IFLNK);
    old = make_file(sub, "data", 1 << 20);
    ck_assert_int_eq(w_link(&w, old, dir, "data"), 0);
    w.now += 100 * NS_PER_S;
    describe(&was, dir, "");
    remove_below(dir);
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "d", true), 0);
    ck_assert(find(INO_ROOT, "d", &it));
    ck_assert_uint_eq(it.files, 2503);
    reap_all(w.now);
    ck_assert_int_eq(restore_as(INO_ROOT, "d", INO_ROOT, "d"), 0);
    dir = w_find(&w, "d");
    describe(&is, dir, "");
    compare(&was, &is);
    ck_assert_uint_eq(w_attr(&w, old).nlink, 2);
    ck_assert_int_eq(fsm_getxattr(w.f, w_find(&w, "d/sub"), wire_str_of("user.a"), &w.a, &(struct wire_bin){0}), 0);
    ck_assert(find(dir, "gone", &it)); /* still to be had, from the directory that it was in */
    ck_assert_int_eq(restore_as(dir, "gone", dir, "gone"), 0);
    reap_all(w.now);
    check_empty(1 + 2 + 2500 + 3);
    world_close(&w);
}
END_TEST

/* Nothing that was begun is left when its time has passed, or the tree above comes back, or goes. */
START_TEST(a_restore_that_ends_halfway)
{
    struct trash_item it, up;
    uint64_t dir, sub;
    char name[16];

    seed = 9;
    begin(1, 86400);
    for (int round = 0; round < 3; round++) {
        dir = make(INO_ROOT, "d", S_IFDIR | 0755);
        sub = make(dir, "s", S_IFDIR | 0755);
        for (int i = 0; i < 1500; i++) {
            snprintf(name, sizeof(name), "f%d", i);
            make(sub, name, S_IFREG | 0644);
        }
        w.now += 5 * NS_PER_S;
        remove_below(dir);
        ck_assert(find(dir, "s", &it));
        for (int i = 0; i < 2; i++) {
            ck_assert_int_eq(trash((struct trash_req){.op = TRASH_RESTORE, .dir = dir, .id = it.id, .to = INO_ROOT, .name = wire_str_of("x")}), 0);
            ck_assert(res.more);
        }
        if (round == 1) {
            ck_assert_int_eq(w_unlink(&w, INO_ROOT, "d", true), 0);
            ck_assert(find(INO_ROOT, "d", &up));
            ck_assert_int_eq(restore_as(INO_ROOT, "d", INO_ROOT, "d"), 0);
            ck_assert_uint_eq(w_attr(&w, w_find(&w, "d/s")).size, 1500);
            reap_all(w.now);
            check_empty(1503);
            remove_below(w_find(&w, "d"));
        }
        if (round < 2)
            ck_assert_int_eq(w_unlink(&w, INO_ROOT, "d", true), 0);
        reap_all(w.now + 2 * DAY);
        check_empty(round < 2 ? 1 : 2);
    }
    world_close(&w);
}
END_TEST

/* The answer to a step tells the number of the new directory. The steps that follow rely on what is in it. */
START_TEST(nobody_changes_what_comes_back)
{
    struct trash_req req = {.op = TRASH_RESTORE, .dir = INO_ROOT, .to = INO_ROOT, .name = wire_str_of("top")};
    struct trash_item it;
    uint64_t top;

    begin(1, 86400);
    top = make(INO_ROOT, "top", S_IFDIR | 0755);
    make_file(make(top, "sub", S_IFDIR | 0755), "f", 4096);
    w.now += 5 * NS_PER_S;
    remove_below(top);
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "top", true), 0);
    ck_assert(find(INO_ROOT, "top", &it));
    req.id = it.id;
    ck_assert_int_eq(trash(req), 0);
    ck_assert_int_eq(trash(req), 0);
    top = res.ino;
    ck_assert_int_eq(w_unlink(&w, top, "sub", true), -TC_E_NOENT);
    ck_assert_int_eq(w_rename(&w, top, "sub", INO_ROOT, "out", 0), -TC_E_NOENT);
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_DROP, .dir = top, .name = wire_str_of("sub")}), -TC_E_NOENT);
    ck_assert_int_eq(restore_as(INO_ROOT, "top", INO_ROOT, "top"), 0);
    ck_assert_uint_eq(w_attr(&w, w_find(&w, "top/sub/f")).size, 4096);
    make(top, "afterwards", S_IFREG | 0644);
    world_close(&w);
}
END_TEST

struct gone {
    struct text was;
    uint64_t from;
    char name[16];
};

static void grow(uint64_t dir, unsigned depth)
{
    uint64_t file = 0;
    char name[16];

    for (unsigned i = 0, n = roll(6); i < n; i++) {
        snprintf(name, sizeof(name), "%c%u", 'a' + roll(4), i);
        switch (roll(depth ? 5 : 4)) {
        case 0:
            make(dir, name, S_IFREG | 0600);
            break;
        case 1:
            make(dir, name, S_IFLNK);
            break;
        case 2:
            if (file) {
                ck_assert_int_eq(w_link(&w, file, dir, name), 0);
                break;
            }
            /* fall through */
        case 3:
            file = make_file(dir, name, 4096ul * roll(9));
            break;
        default:
            grow(make(dir, name, S_IFDIR | 0700 | roll(077)), depth - 1);
        }
    }
}

/* Trees grow, go, lose single names, come back under their name or another one; the leader reaps all the while. */
START_TEST(random_trees)
{
    static struct gone gone[8];
    static struct text is;
    uint64_t n, all;
    char name[16];

    seed = 100 + (uint64_t)_i;
    w.cookie_mask = _i % 2 ? 3 : 0;
    begin(1, 30ul * 86400);
    for (int round = 0; round < 150; round++) {
        struct gone *g = &gone[roll(ARRAY_SIZE(gone))];
        uint64_t dir;

        if (roll(10) == 0)
            world_reopen(&w);
        reap_all(w.now);
        w.now += 100 * NS_PER_S;
        if (g->was.n) {
            snprintf(name, sizeof(name), "%s%s", g->name, roll(2) ? "" : "x");
            ck_assert_int_eq(restore_as(INO_ROOT, g->name, INO_ROOT, name), 0);
            dir = w_find(&w, name);
            describe(&is, dir, "");
            compare(&g->was, &is);
        } else {
            snprintf(name, sizeof(name), "t%d", round);
            dir = make(INO_ROOT, name, S_IFDIR | 0755);
            grow(dir, 3);
        }
        w.now += 100 * NS_PER_S;
        if (roll(2)) { /* on purpose, before */
            struct readdir_res page;

            ck_assert_int_eq(fsm_readdir(w.f, 0, dir, 0, 1, 0, false, &w.a, &page), 0);
            if (page.entries.n && !S_ISDIR(page.entries.items[0].mode)) {
                char one[16];

                snprintf(one, sizeof(one), "%.*s", (int)page.entries.items[0].name.n, page.entries.items[0].name.p);
                ck_assert_int_eq(w_unlink(&w, dir, one, false), 0);
            }
            w.now += 100 * NS_PER_S;
        }
        describe(&g->was, dir, "");
        memcpy(g->name, name, sizeof(name));
        remove_below(dir);
        ck_assert_int_eq(w_unlink(&w, INO_ROOT, name, true), 0);
    }
    for (unsigned i = 0; i < ARRAY_SIZE(gone); i++)
        text_free(&gone[i].was);
    fsm_usage(w.f, &n, &all);
    ck_assert_uint_gt(n, 20);
    reap_all(w.now + 31 * DAY);
    check_empty(1);
    world_close(&w);
}
END_TEST

/* The directories of the live tree, and the file behind each of their other entries. */
struct live {
    uint64_t dirs[400], files[400];
    unsigned n_dirs, n_files;
};

static void live_walk(struct live *l, uint64_t dir)
{
    struct wire_arena arena = {0};
    struct readdir_res page;

    l->dirs[l->n_dirs++] = dir;
    ck_assert_int_eq(fsm_readdir(w.f, 0, dir, 0, 100, 0, false, &arena, &page), 0);
    for (uint32_t i = 0; i < page.entries.n; i++) {
        if (S_ISDIR(page.entries.items[i].mode))
            live_walk(l, page.entries.items[i].ino);
        else
            l->files[l->n_files++] = page.entries.items[i].ino;
    }
    wire_arena_fini(&arena);
}

static void live_check(const struct live *l)
{
    uint64_t distinct = 0;

    for (unsigned i = 0; i < l->n_files; i++) {
        unsigned names = 0, earlier = 0;

        for (unsigned k = 0; k < l->n_files; k++) {
            names += l->files[k] == l->files[i];
            earlier += l->files[k] == l->files[i] && k < i;
        }
        ck_assert_uint_eq(w_attr(&w, l->files[i]).nlink, names);
        distinct += earlier == 0;
    }
    ck_assert_uint_eq(below(INO_ROOT).files, distinct);
    ck_assert_uint_eq(below(INO_ROOT).bytes, distinct * 4096);
}

/* Restores an item of @dir, or something further down in a deleted directory, as @name in @to. */
static void restore_any(uint64_t dir, bool inside, uint64_t to, const char *name)
{
    struct trash_req req = {.op = TRASH_RESTORE, .dir = dir, .to = to, .name = wire_str_of(name)};
    struct trash_list_res list;
    struct trash_item it;
    char entry[16];
    int r;

    ck_assert_int_eq(fsm_trash_list(w.f, &(struct trash_list_req){.dir = dir, .here = true, .inside = inside}, &w.a, &list), 0);
    if (list.items.n == 0)
        return;
    it = list.items.items[roll(list.items.n)];
    if (S_ISDIR(it.mode) && roll(2)) {
        restore_any(it.ino, it.whole && roll(4), to, name);
        return;
    }
    snprintf(entry, sizeof(entry), "%.*s", it.id ? 0 : (int)it.name.n, it.name.p);
    req.id = it.id;
    req.entry = wire_str_of(entry);
    do
        r = trash(req);
    while (r == 0 && res.more);
    ck_assert_msg(r == 0 || r == -TC_E_EXIST || r == -TC_E_DQUOT || r == -TC_E_XDEV, "the restore failed with %d", r);
}

/* Whatever is deleted and restored, and in whichever way, a live file has as many links as live names and is counted once. */
START_TEST(random_links)
{
    static struct live l;

    seed = 500 + (uint64_t)_i;
    w.cookie_mask = _i % 2 ? 3 : 0;
    begin(1, 86400);
    raise_to(LEVEL_SAFEGUARDS);
    for (unsigned round = 0; round < 400; round++) {
        const char name[] = {(char)('a' + roll(3)), 0};
        uint32_t what = roll(20), mode = 0;
        uint64_t dir, there = 0;

        l.n_dirs = l.n_files = 0;
        live_walk(&l, INO_ROOT);
        live_check(&l);
        dir = l.dirs[roll(l.n_dirs)];
        if (fsm_dentry(w.f, dir, wire_str_of(name), &there, &mode) < 0)
            there = 0;
        w.now += NS_PER_S;
        if (what < 7)
            restore_any(l.dirs[roll(l.n_dirs)], false, dir, name);
        else if (what == 7 && _i % 4 > 1)
            quota(dir, below(dir).bytes + UINT64_C(4096) * (1 + roll(2)));
        else if (what == 8)
            world_reopen(&w);
        else if (what == 9)
            reap_all(w.now);
        else if (there && take(dir, name, 0) == -TC_E_NODATA) {
            remove_below(there);
            ck_assert_int_eq(w_unlink(&w, dir, name, true), 0);
        } else if (!there && what < 14)
            make(dir, name, S_IFDIR | 0755);
        else if (!there && what < 19 && l.n_files)
            (void)w_link(&w, l.files[roll(l.n_files)], dir, name);
        else if (!there && !fsm_quota_of(w.f, dir, &(struct fsm_quota){0}))
            make_file(dir, name, 4096);
    }
    remove_below(INO_ROOT);
    reap_all(w.now + 2 * DAY);
    check_empty(1);
    world_close(&w);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("fsm-trash");
    TCase *tc = tcase_create("trash");
    SRunner *sr;
    int failed;

    tcase_set_timeout(tc, 60);
    tcase_add_test(tc, a_file_comes_back);
    tcase_add_test(tc, what_is_replaced_is_kept);
    tcase_add_test(tc, scratch_files_cost_nothing);
    tcase_add_test(tc, off_until_told);
    tcase_add_test(tc, only_the_owner_and_root);
    tcase_add_test(tc, not_below_itself);
    tcase_add_loop_test(tc, the_deleter_is_recorded, 0, 2);
    tcase_add_loop_test(tc, a_tree_is_taken_below_a_snapshot, 0, 2);
    tcase_add_test(tc, taking_without_retention);
    tcase_add_loop_test(tc, the_newest_entry_of_each_name_comes_back, 0, 3);
    tcase_add_loop_test(tc, an_outdated_log_stays_in_the_trash, 0, 2);
    tcase_add_test(tc, only_empty_young_files_are_not_kept);
    tcase_add_test(tc, quotas_come_back);
    tcase_add_test(tc, a_tree_with_a_link_to_the_outside_is_not_taken);
    tcase_add_test(tc, part_of_a_whole_tree_comes_back);
    tcase_add_loop_test(tc, a_request_that_names_a_file_as_the_directory_ends, 0, 2);
    tcase_add_test(tc, a_tree_is_not_restored_into_itself);
    tcase_add_test(tc, a_file_has_no_entries_to_restore);
    tcase_add_loop_test(tc, a_restored_part_has_only_its_own_links, 0, 6);
    tcase_add_loop_test(tc, a_link_that_was_deleted_earlier_comes_back_alone, 0, 4);
    tcase_add_test(tc, dismantling_waits_for_delegations);
    tcase_add_loop_test(tc, an_unfinished_restore_is_undone, 0, 2);
    tcase_add_loop_test(tc, a_restored_link_returns_to_its_quota, 0, 2);
    tcase_add_loop_test(tc, churn_displaces_itself, 0, 2);
    tcase_add_test(tc, a_file_without_a_block_count_gives_way);
    tcase_add_test(tc, a_large_tree_comes_back);
    tcase_add_test(tc, a_restore_that_ends_halfway);
    tcase_add_test(tc, nobody_changes_what_comes_back);
    tcase_add_loop_test(tc, random_trees, 0, 8);
    tcase_add_loop_test(tc, random_links, 0, 16);
    suite_add_tcase(s, tc);
    sr = srunner_create(s);
    srunner_set_fork_status(sr, CK_NOFORK);
    srunner_run_all(sr, CK_ENV);
    failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
