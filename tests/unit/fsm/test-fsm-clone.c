/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests clones and previous versions in the metadata state machine (PROTOCOL 16): which requests are refused, the limits, which blocks the
 * storage nodes are told to discard, and that no row remains after everything has been deleted.
 */
#include <check.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "meta/events/early_expiry.h"
#include "meta/quota/quota.h"
#include "unit/fsm-world.h"
#include "unit/wire-gen.h"

enum { SIZE = 100000, NAMES = 12 };

static struct world w;

static void setup(void)
{
    struct cmd_level level = {.level = LEVEL_CLONES};

    world_open(&w, false);
    world_format(&w, 1);
    ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &level), 0);
    ck_assert_int_eq(world_apply(&w, CMD_CLONES, &empty_msg_schema, &(struct empty_msg){0}), 0);
}

static void teardown(void)
{
    world_close(&w);
}

static uint64_t make(uint64_t dir, const char *name, uint32_t mode)
{
    ck_assert_int_eq(w_make(&w, dir, name, mode, 0), 0);
    return w.entry.attr.ino;
}

static void release(uint64_t ino, uint64_t size)
{
    ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = ino, .has_size = true, .size = size, .action = COMMIT_RELEASE}), 0);
}

static uint64_t written(uint64_t ino)
{
    ck_assert_int_eq(w_get_x(&w, ino), 0);
    release(ino, SIZE);
    return ino;
}

static void cut(uint64_t ino, uint64_t size)
{
    ck_assert_int_eq(w_truncate(&w, ino, size, 0), 0);
    release(ino, size);
}

static int share(uint64_t to, uint64_t from)
{
    struct clone_req req = {.ctx = world_ctx(&w), .ino = to, .from = from, .len = UINT32_MAX};

    return world_apply(&w, MSG_CLONE, &clone_req_schema, &req);
}

static int kept(uint64_t ino, uint32_t *ret_made)
{
    static uint64_t ks[FSM_KEPT_MAX];
    uint32_t made;

    return fsm_kept(w.f, ino, ks, ret_made ? ret_made : &made);
}

static void reap_all(void)
{
    uint64_t ino;

    while (fsm_orphans(w.f, 0, &ino, 1))
        ck_assert_int_eq(w_reap(&w, ino), 0);
}

static void keep_trash(uint64_t seconds)
{
    struct trash_req req = {.ctx = world_ctx(&w), .op = TRASH_KEEP, .dir = INO_ROOT, .keep = seconds};

    ck_assert_int_eq(world_apply(&w, MSG_TRASH, &trash_req_schema, &req), 0);
}

static struct trash_list_res trash(void)
{
    struct trash_list_res res;

    ck_assert_int_eq(fsm_trash_list(w.f, &(struct trash_list_req){.dir = INO_ROOT, .here = true}, &w.a, &res), 0);
    return res;
}

static unsigned rows(char table)
{
    const char to = (char)(table + 1);
    struct kv_iter *it = kv_iter_new(w.kv, NULL, slice_of(&table, 1), slice_of(&to, 1));
    unsigned n = 0;

    for (; kv_iter_valid(it); kv_iter_next(it))
        n++;
    kv_iter_free(it);
    return n;
}

START_TEST(refused)
{
    uint64_t a = written(make(INO_ROOT, "a", S_IFREG | 0644)), b = make(INO_ROOT, "b", S_IFREG | 0644);

    ck_assert_int_eq(share(a, a), -TC_E_OPNOTSUPP);
    ck_assert_int_eq(share(a, b), -TC_E_OPNOTSUPP);
    ck_assert_int_eq(share(b, INO_ROOT), -TC_E_OPNOTSUPP);
    ck_assert_int_eq(share(INO_ROOT, a), -TC_E_OPNOTSUPP);
    ck_assert_int_eq(share(b, 999), -TC_E_STALE);
    ck_assert_int_eq(share(b, INO_VIEW | UINT64_C(7) << INO_VIEW_SLOT | a), -TC_E_STALE);
    ck_assert_int_eq(share(make(INO_ROOT, "suid", S_IFREG | 04755), a), -TC_E_OPNOTSUPP);
    ck_assert_int_eq(share(written(make(INO_ROOT, "full", S_IFREG | 0644)), a), -TC_E_OPNOTSUPP);
    for (uint64_t held = a; held <= b; held += b - a) { /* somebody writes the one, or the other */
        ck_assert_int_eq(w_get_x(&w, held), 0);
        ck_assert_int_eq(share(b, a), -TC_E_OPNOTSUPP);
        release(held, 0);
    }
    ck_assert_uint_eq(rows('}'), 0);
    ck_assert_int_eq(share(b, a), 0);
    ck_assert_uint_eq(w_attr(&w, b).size, SIZE);
}
END_TEST

START_TEST(counts_for_a_quota)
{
    uint64_t a = written(make(INO_ROOT, "a", S_IFREG | 0644)), dir = make(INO_ROOT, "d", S_IFDIR | 0755);
    struct quota_req quota = {.dir = dir, .mask = QUOTA_BYTES, .bytes = 2 * SIZE - 1};

    ck_assert_int_eq(world_apply(&w, CMD_QUOTA, &quota_req_schema, &quota), 0);
    ck_assert_int_eq(share(make(dir, "b", S_IFREG | 0644), a), 0);
    ck_assert_int_eq(share(make(dir, "c", S_IFREG | 0644), a), -TC_E_DQUOT);
    ck_assert_uint_eq(fsm_usage_mismatch(w.f), 0);
}
END_TEST

/* A clone that nobody wrote adds no layer; others do, up to the limit. */
START_TEST(chains)
{
    uint64_t from = written(make(INO_ROOT, "a", S_IFREG | 0644));
    char name[8];

    for (unsigned i = 0; i < 2 * BASES_COPY_MAX; i++) {
        uint64_t to = make(INO_ROOT, (sprintf(name, "c%u", i), name), S_IFREG | 0644);

        ck_assert_int_eq(share(to, from), 0);
        ck_assert_uint_eq(w_attr(&w, to).bases.n, i / 2 + 1);
        from = i % 2 ? written(to) : to;
    }
    ck_assert_int_eq(share(make(INO_ROOT, "last", S_IFREG | 0644), from), -TC_E_OPNOTSUPP);
}
END_TEST

/* Whatever comes to see a file later has a number above the one that a trim of now bears. */
START_TEST(late_trims)
{
    uint64_t a = written(make(INO_ROOT, "a", S_IFREG | 0644)), b = written(make(INO_ROOT, "b", S_IFREG | 0644));
    uint64_t c = make(INO_ROOT, "c", S_IFREG | 0644);
    uint32_t made;

    ck_assert_int_eq(share(make(INO_ROOT, "other", S_IFREG | 0644), a), 0);
    ck_assert_int_eq(kept(b, &made), 0);
    ck_assert_int_eq(share(c, b), 0);
    ck_assert_uint_gt(w_attr(&w, c).bases.items[0].below, made);
    ck_assert_int_eq(kept(b, NULL), 1);
    ck_assert_uint_eq(fsm_snapshots_made(w.f), 1); /* one generation serves both */
}
END_TEST

/* A file that is written and cloned without end leaves generations to snapshots. */
START_TEST(generations_are_paced)
{
    uint64_t a = written(make(INO_ROOT, "a", S_IFREG | 0644)), b = make(INO_ROOT, "b", S_IFREG | 0644);
    unsigned n = 0;

    for (; n < 2000 && share(b, a) == 0; n++) {
        written(a);
        cut(b, 0);
    }
    ck_assert_uint_eq(n, 1025);
    world_reopen(&w);
    ck_assert_int_eq(share(b, a), -TC_E_OPNOTSUPP);
    w.now += 60 * NS_PER_S;
    ck_assert_int_eq(share(b, a), 0);
}
END_TEST

START_TEST(cuts)
{
    uint64_t a = make(INO_ROOT, "first", S_IFREG | 0640);
    struct trash_list_res res;
    char name[8];

    for (unsigned i = 0; i < 5000; i++) /* more than are searched */
        (void)make(INO_ROOT, (sprintf(name, "f%u", i), name), S_IFREG | 0644);
    ck_assert_int_eq(w_rename(&w, INO_ROOT, "first", INO_ROOT, "thesis", 0), 0);
    ck_assert_int_eq(w_setxattr(&w, a, "user.x", "y", 1, 0), 0);
    cut(written(a), 0);
    ck_assert_uint_eq(trash().items.n, 0);
    keep_trash(1000);
    cut(written(a), 1);
    ck_assert_int_eq(w_setattr(&w, (struct setattr_req){.ino = a, .mask = SET_SIZE | SET_UNKEPT}), 0);
    release(a, 0);
    ck_assert_uint_eq(trash().items.n, 0);
    for (unsigned i = 0; i < 100; i++)
        cut(written(a), 0);
    res = trash();
    ck_assert_uint_eq(res.items.n, 60);
    ck_assert_mem_eq(res.items.items[0].name.p, "thesis", 6);
    ck_assert_uint_eq(res.items.items[0].bytes, SIZE);
    ck_assert_uint_eq(res.items.items[0].mode, S_IFREG | 0640);
    ck_assert_uint_eq(w_attr(&w, res.items.items[0].ino).xattrs, 1);
    w.now += 3600 * NS_PER_S;
    cut(written(a), 0);
    ck_assert_uint_eq(trash().items.n, 61);
}
END_TEST

/* ---- helpers for snapshots and trees ---- */

static int snapshot(unsigned i, bool remove)
{
    char name[2] = {(char)('0' + i), 0};
    struct snapshot_req req = {.ctx = world_ctx(&w), .ino = INO_ROOT, .name = wire_str_of(name), .remove = remove};

    return world_apply(&w, MSG_SNAPSHOT, &snapshot_req_schema, &req);
}

static void sweep_all(void)
{
    struct fsm_snapshot s;

    while (fsm_snapshot_ended(w.f, &s))
        ck_assert_int_eq(world_apply(&w, CMD_SNAPSHOT_SWEEP, &cmd_snapshot_sweep_schema, &(struct cmd_snapshot_sweep){.k = s.k}), 0);
}

static void trash_empty(void)
{
    uint64_t until = 0, id = 0, pairs[2 * TRASH_PAIRS_MAX];
    struct cmd_trash cmd = {.rows = {pairs, 2 * fsm_trash_due(w.f, &until, &id, UINT64_MAX, pairs, TRASH_PAIRS_MAX)}};

    ck_assert_int_eq(world_apply(&w, CMD_TRASH, &cmd_trash_schema, &cmd), 0);
}

/* The root, so many steps far. */
static void tree(uint64_t from, unsigned steps)
{
    struct clone_tree_req req = {.from = from, .to = INO_ROOT, .name = wire_str_of("tree")};
    struct clone_tree_res res = {.more = true};

    for (; steps && res.more; steps--) {
        req.ctx = world_ctx(&w);
        ck_assert_int_eq(world_apply(&w, MSG_CLONE_TREE, &clone_tree_req_schema, &req), 0);
        ck_assert_int_eq(wire_decode(slice_of(w.res.body->data, w.res.body->len), &clone_tree_res_schema, &w.a, &res), 0);
        req.id = res.id;
    }
}

/* Any number can be called a view. Members do not differ by what they have looked at, and no generation ends under its writer. */
START_TEST(views_of_what_is_in_no_snapshot)
{
    uint64_t dir = make(INO_ROOT, "dir", S_IFDIR | 0755), a = written(make(INO_ROOT, "a", S_IFREG | 0644));
    uint64_t b = make(INO_ROOT, "b", S_IFREG | 0644), view = INO_VIEW | UINT64_C(1) << INO_VIEW_SLOT | a;
    struct snapshot_req req = {.ctx = world_ctx(&w), .ino = dir, .name = wire_str_of("s")};

    ck_assert_int_eq(world_apply(&w, MSG_SNAPSHOT, &snapshot_req_schema, &req), 0);
    ck_assert_uint_eq(w_attr(&w, view).size, SIZE);
    ck_assert_int_eq(w_get_x(&w, a), 0);
    ck_assert_int_eq(share(b, view), -TC_E_OPNOTSUPP);
    release(a, 2ul * SIZE);
    ck_assert_int_eq(share(b, view), 0);
    ck_assert_uint_eq(w_attr(&w, b).size, 2ul * SIZE);
}
END_TEST

START_TEST(a_tree_is_left_in_a_removed_directory)
{
    uint64_t from = make(INO_ROOT, "from", S_IFDIR | 0755), until = 0, id = 0, pairs[2];
    struct clone_tree_req req = {.from = from, .to = make(INO_ROOT, "to", S_IFDIR | 0755), .name = wire_str_of("tree")};
    struct cmd_trash cmd = {.rows = {pairs, 2}};

    keep_trash(1000);
    req.ctx = world_ctx(&w);
    ck_assert_int_eq(world_apply(&w, MSG_CLONE_TREE, &clone_tree_req_schema, &req), 0);
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "to", true), 0);
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "from", true), -TC_E_NOTEMPTY);
    w.now += 200 * NS_PER_S;
    ck_assert_uint_eq(fsm_trash_due(w.f, &until, &id, w.now, pairs, 1), 1);
    ck_assert_int_eq(world_apply(&w, CMD_TRASH, &cmd_trash_schema, &cmd), 0);
    reap_all();
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "from", true), 0);
}
END_TEST

/* Blocks that add up to more than a number holds, and more items than an answer has room for. */
START_TEST(commits_that_lie)
{
    static struct commit_item many[COMMIT_ITEMS_MAX + 1];
    static const int64_t blocks[] = {INT64_MAX, INT64_MAX, 2};
    uint64_t inos[ARRAY_SIZE(blocks)], n, all;

    for (unsigned i = 0; i < ARRAY_SIZE(blocks); i++) {
        inos[i] = make(INO_ROOT, &"abc"[i], S_IFREG | 0644);
        ck_assert_int_eq(w_get_x(&w, inos[i]), 0);
        ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = inos[i], .blocks = blocks[i]}), 0);
    }
    for (unsigned i = 0; i < ARRAY_SIZE(blocks); i++) {
        ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = inos[i], .blocks = INT64_MAX}), 0);
        ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = inos[i], .blocks = INT64_MIN}), 0);
    }
    fsm_usage(w.f, &n, &all);
    ck_assert_uint_eq(all, 0);
    ck_assert_int_eq(world_apply(&w, MSG_COMMIT, &commit_req_schema,
                                 &(struct commit_req){.ctx = world_ctx(&w), .items = {many, ARRAY_SIZE(many)}}), -TC_E_LIMIT);
}
END_TEST

/* A clone has no blocks of its own, and may be all that holds those of its source. */
START_TEST(no_more_goes_than_room_is_wanted)
{
    uint64_t a = make(INO_ROOT, "a", S_IFREG | 0644), pairs[4];
    struct commit_item all = {.ino = a, .has_size = true, .size = SIZE, .blocks = SIZE / BLOCK_SIZE, .action = COMMIT_RELEASE};

    ck_assert_int_eq(w_get_x(&w, a), 0);
    ck_assert_int_eq(w_commit(&w, all), 0);
    ck_assert_int_eq(share(make(INO_ROOT, "b", S_IFREG | 0644), a), 0);
    keep_trash(1000);
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "b", false), 0);
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "a", false), 0);
    ck_assert_uint_eq(fsm_trash_evict(w.f, &(struct fsm_shortage){.now = w.now, .wanted = 2ul * BLOCK_SIZE}, pairs, 2), 1);
}
END_TEST

/* ---- previous versions at LEVEL_RETENTION ---- */

static void retention(void)
{
    ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = LEVEL_RETENTION}), 0);
    keep_trash(TRASH_KEEP_MAX);
}

/* Gives the file a content of @size bytes, by which its version is recognized, and truncates it @later. */
static void rewrite(uint64_t ino, uint64_t size, uint64_t later)
{
    ck_assert_int_eq(w_get_x(&w, ino), 0);
    release(ino, size);
    w.now += later;
    cut(ino, 0);
}

static const struct trash_item *newest(void)
{
    struct trash_list_res res = trash();

    ck_assert_uint_gt(res.items.n, 0);
    return &res.items.items[res.items.n - 1];
}

/* Why truncating the file to zero keeps no version. */
static uint64_t refusal(uint64_t ino, uint32_t mask)
{
    const struct fsm_effect *lost;
    uint64_t why;

    ck_assert_int_eq(w_setattr(&w, (struct setattr_req){.ino = ino, .mask = SET_SIZE | mask}), 0);
    lost = world_effect(&w, FSM_VERSION_LOST);
    why = lost ? lost->epoch : REFUSAL_NONE;
    release(ino, 0);
    return why;
}

static uint64_t deep_copy(void)
{
    uint64_t from = written(make(INO_ROOT, "a", S_IFREG | 0644));
    char name[16];

    for (unsigned i = 0; i < BASES_COPY_MAX; i++) {
        uint64_t to = make(INO_ROOT, (sprintf(name, "c%u", i), name), S_IFREG | 0644);

        ck_assert_int_eq(share(to, from), 0);
        from = written(to);
    }
    return from;
}

START_TEST(deep_copies_are_kept)
{
    uint64_t file = deep_copy();
    char name[16];

    retention();
    for (unsigned depth = BASES_COPY_MAX + 1; depth <= BASES_MAX; depth++) {
        struct trash_req back = {.op = TRASH_RESTORE, .dir = INO_ROOT, .to = INO_ROOT};

        ck_assert_uint_eq(refusal(file, 0), REFUSAL_NONE);
        file = newest()->ino;
        ck_assert_uint_eq(w_attr(&w, file).bases.n, depth);
        back.id = newest()->id;
        back.name = wire_str_of((sprintf(name, "v%u", depth), name));
        back.ctx = world_ctx(&w);
        ck_assert_int_eq(world_apply(&w, MSG_TRASH, &trash_req_schema, &back), 0);
        ck_assert_int_eq(share(make(INO_ROOT, (sprintf(name, "copy%u", depth), name), S_IFREG | 0644), file), -TC_E_OPNOTSUPP);
        written(file);
    }
    ck_assert_uint_eq(refusal(file, 0), REFUSAL_DEPTH);
}
END_TEST

/* Members of the previous release must reach the same state. */
START_TEST(deep_copies_below_the_level)
{
    uint64_t file = deep_copy();

    keep_trash(1000);
    ck_assert_uint_eq(refusal(file, 0), REFUSAL_DEPTH);
    ck_assert_uint_eq(trash().items.n, 0);
}
END_TEST

/* Copies use up both their states and their generations. */
START_TEST(copies_leave_room_for_versions)
{
    uint64_t a = written(make(INO_ROOT, "a", S_IFREG | 0644));
    unsigned n = 0;
    char name[16];

    retention();
    w.now += NS_PER_S;
    while (share(make(INO_ROOT, (sprintf(name, "c%u", n), name), S_IFREG | 0644), a) == 0) {
        written(a);
        w.now += ++n > 1024 && n < FSM_STATES_COPY_MAX ? 60 * NS_PER_S : 0;
    }
    ck_assert_uint_eq(n, FSM_STATES_COPY_MAX);
    for (n = 1; n <= 3; n++) {
        rewrite(a, SIZE + n, 0);
        ck_assert_uint_eq(newest()->bytes, SIZE + n);
    }
}
END_TEST

START_TEST(a_burst_displaces_itself)
{
    enum { DAYS = 5, BURST = 2200 };
    uint64_t a = make(INO_ROOT, "a", S_IFREG | 0644);
    struct trash_list_res res;

    retention();
    for (unsigned i = 1; i <= DAYS + BURST; i++) {
        rewrite(a, i, i <= DAYS ? 86400 * NS_PER_S : NS_PER_MS);
        if (i == 1000)
            world_reopen(&w);
    }
    res = trash();
    ck_assert_uint_eq(res.items.n, FSM_VERSIONS_MAX);
    ck_assert_uint_eq(rows('}'), FSM_VERSIONS_MAX);
    ck_assert_uint_gt(fsm_early_expiry(w.f, EARLY_VERSION_LIMIT, 0).count, 0);
    ck_assert_uint_eq(fsm_early_expiry(w.f, EARLY_VERSION_LIMIT, fsm_applied(w.f)).count, 0);
    for (unsigned i = 0; i < DAYS; i++)
        ck_assert_uint_eq(res.items.items[i].bytes, i + 1);
    for (unsigned i = 0; i < FSM_VERSIONS_NEWEST; i++)
        ck_assert_uint_eq(res.items.items[FSM_VERSIONS_MAX - 1 - i].bytes, DAYS + BURST - i);
    trash_empty();
    reap_all();
    ck_assert_uint_eq(rows('}'), 0);
    ck_assert_uint_eq(rows('i'), 2);
}
END_TEST

/* A file that is rewritten without end is slowed to one version a minute, and costs other files neither versions nor sharing. */
START_TEST(churn_harms_no_other_file)
{
    uint64_t a = make(INO_ROOT, "a", S_IFREG | 0644), b = make(INO_ROOT, "b", S_IFREG | 0644);
    unsigned n = 0;

    retention();
    while (n < 5000 && refusal(written(a), 0) == REFUSAL_NONE)
        n++;
    ck_assert(n >= 4096 && n < 4100);
    world_reopen(&w);
    ck_assert_uint_eq(refusal(written(a), 0), REFUSAL_PACE);
    ck_assert_uint_eq(refusal(written(b), 0), REFUSAL_NONE);
    w.now += 60 * NS_PER_S;
    ck_assert_uint_eq(refusal(written(a), 0), REFUSAL_NONE);
    ck_assert_int_eq(snapshot(0, false), 0);
    ck_assert_uint_eq(refusal(written(b), 0), REFUSAL_NONE);
    ck_assert_int_eq(share(make(INO_ROOT, "c", S_IFREG | 0644), written(b)), 0);
}
END_TEST

START_TEST(links_and_unkept_content)
{
    uint64_t off = make(INO_ROOT, "off", S_IFDIR | 0755), a = make(off, "a", S_IFREG | 0644);
    struct trash_req none = {.op = TRASH_KEEP, .dir = off};

    retention();
    none.ctx = world_ctx(&w);
    ck_assert_int_eq(world_apply(&w, MSG_TRASH, &trash_req_schema, &none), 0);
    ck_assert_uint_eq(refusal(written(a), SET_UNKEPT), REFUSAL_NONE); /* no version is wanted there, so none is missed */
    ck_assert_int_eq(w_link(&w, a, INO_ROOT, "link"), 0);
    ck_assert_uint_eq(refusal(written(a), SET_UNKEPT), REFUSAL_CLIENT);
    ck_assert_int_eq(w_get_x(&w, written(a)), 0);
    ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = a, .cut = SIZE + 1, .unkept = true, .action = COMMIT_RELEASE}), 0);
    ck_assert_uint_eq(trash().items.n, 0);
    rewrite(a, SIZE, 0);
    ck_assert_mem_eq(newest()->name.p, "link", 4);
}
END_TEST

/* Below LEVEL_SAFEGUARDS the row must stay as the previous release writes it. */
START_TEST(a_version_names_its_user)
{
    uint64_t a = make(INO_ROOT, "a", S_IFREG | 0644);

    retention();
    ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = _i ? LEVEL_SAFEGUARDS : LEVEL_SCALE}), 0);
    ck_assert_int_eq(w_setattr(&w, (struct setattr_req){.ino = written(a), .mask = SET_SIZE, .has_deleter = true, .deleter.uid = 7}), 0);
    release(a, 0);
    ck_assert_int_eq(newest()->has_deleter, _i);
    ck_assert_uint_eq(newest()->deleter.uid, _i ? 7 : 0);
    ck_assert_int_eq(w_get_x(&w, written(a)), 0);
    ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = a, .cut = SIZE + 1, .has_deleter = true, .deleter.uid = 8,
                                                       .action = COMMIT_RELEASE}), 0);
    ck_assert_uint_eq(trash().items.n, 2);
    ck_assert_int_eq(newest()->has_deleter, _i);
    ck_assert_uint_eq(newest()->deleter.uid, _i ? 8 : 0);
}
END_TEST

/* ---- at random ---- */

/* Stores are told to keep each of its bases. */
static void bases_are_kept(uint64_t ino)
{
    static uint64_t ks[FSM_KEPT_MAX];
    struct attr a;

    if (fsm_getattr(w.f, 0, ino, &w.a, &a) < 0)
        return;
    for (uint32_t k = 0; k < a.bases.n; k++) {
        uint32_t made;
        int n = fsm_kept(w.f, a.bases.items[k].file, ks, &made);

        while (n > 0 && ks[n - 1] != a.bases.items[k].below)
            n--;
        ck_assert_int_gt(n, 0);
    }
}

/* From a snapshot, or else the oldest entry of the trash. */
static int restore_in_place(const char *name, uint64_t version)
{
    struct trash_req req = {.op = TRASH_RESTORE, .dir = INO_ROOT, .to = INO_ROOT, .name = wire_str_of(name), .replace = true,
                            .version = version};
    struct trash_list_res res = trash();
    uint64_t before = w_find(&w, name), entries = w_attr(&w, INO_ROOT).size;
    int r;

    req.id = !version && res.items.n ? res.items.items[0].id : 0;
    req.ctx = world_ctx(&w);
    r = world_apply(&w, MSG_TRASH, &trash_req_schema, &req);
    ck_assert(w_find(&w, name) != 0 && (w_find(&w, name) != before) == (r == 0));
    ck_assert_uint_eq(w_attr(&w, INO_ROOT).size, entries);
    return r;
}

START_TEST(restored_in_place)
{
    uint64_t a = written(make(INO_ROOT, "a", S_IFREG | 0640)), view = INO_VIEW | UINT64_C(1) << INO_VIEW_SLOT;
    uint64_t other = written(make(INO_ROOT, "other", S_IFREG | 0600));

    ck_assert_int_eq(snapshot(0, false), 0);
    ck_assert_int_eq(restore_in_place("a", view | a), -TC_E_NOENT); /* below the level, as members of the previous release answer */
    retention();
    cut(a, 5);
    ck_assert_int_eq(restore_in_place("a", view | other), -TC_E_OPNOTSUPP);
    ck_assert_int_eq(restore_in_place("a", view | a), 0);
    ck_assert_uint_eq(w_attr(&w, w_find(&w, "a")).size, SIZE);
    ck_assert_uint_eq(newest()->ino, a);
    ck_assert_int_eq(restore_in_place("a", 0), 0);
    ck_assert_uint_eq(w_find(&w, "a"), a);
    ck_assert_uint_eq(trash().items.n, 1);
    ck_assert_uint_eq(fsm_usage_mismatch(w.f), 0);
}
END_TEST

static void one_step(uint64_t *seed)
{
    char name[2] = {(char)('a' + gen_random(seed) % NAMES), 0}, other[2] = {(char)('a' + gen_random(seed) % NAMES), 0};
    uint64_t ino = w_find(&w, name), from = w_find(&w, other), view = 0, what = gen_random(seed) % 20;
    struct fsm_snapshot s;

    if (fsm_snapshot_next(w.f, (uint32_t)(gen_random(seed) % (fsm_snapshots_made(w.f) + 1)), &s) && !s.ended)
        view = INO_VIEW | (uint64_t)s.slot << INO_VIEW_SLOT;
    if (!ino)
        ino = make(INO_ROOT, name, S_IFREG | 0644);
    bases_are_kept(ino | view);
    bases_are_kept(ino);
    if (what < 3)
        written(ino);
    else if (what < 7)
        cut(ino, what % 4 ? 0 : w_attr(&w, ino).size / 2);
    else if (what < 12)
        (void)share(ino, what < 9 ? from | view : from);
    else if (what < 14)
        ck_assert_int_eq(w_unlink(&w, INO_ROOT, name, false), 0);
    else if (what < 15)
        (void)w_link(&w, ino, INO_ROOT, other);
    else if (what < 17)
        (void)snapshot((unsigned)(gen_random(seed) % 3), what == 16);
    else if (what < 18 && gen_random(seed) % 2)
        (void)restore_in_place(name, view ? ino | view : 0);
    else if (what < 18)
        tree(INO_ROOT | view, 1 + (unsigned)(gen_random(seed) % 4));
    else if (what < 19)
        trash_empty();
    else
        sweep_all(), reap_all();
}

START_TEST(nothing_stays)
{
    uint64_t seed = (uint64_t)_i + 1, inodes, blocks;

    if (_i >= 4)
        retention();
    keep_trash(_i % 2 ? 1000 : 0);
    for (unsigned n = 0; n < 1500; n++) {
        one_step(&seed);
        if (n % 300 == 0)
            world_reopen(&w);
    }
    reap_all();
    ck_assert_uint_gt(rows('}'), 0);
    ck_assert_uint_eq(fsm_usage_mismatch(w.f), 0);
    for (unsigned i = 0; i < NAMES; i++) {
        (void)w_unlink(&w, INO_ROOT, (char[]){(char)('a' + i), 0}, false);
        (void)snapshot(i, true);
    }
    trash_empty();
    reap_all();
    sweep_all();
    fsm_usage(w.f, &inodes, &blocks);
    ck_assert_uint_eq(inodes, 1);
    ck_assert_uint_eq(rows('i'), 1);
    ck_assert_uint_eq(rows('}') + rows('h') + rows('j') + rows('b'), 0);
    ck_assert_uint_eq(rows('f') + rows('z'), 2); /* how long the root keeps, and how many snapshots there were */
}
END_TEST

int main(void)
{
    Suite *s = suite_create("clone");
    TCase *c = tcase_create("clone");
    SRunner *r;
    int failed;

    tcase_add_checked_fixture(c, setup, teardown);
    tcase_set_timeout(c, 60);
    tcase_add_test(c, refused);
    tcase_add_test(c, counts_for_a_quota);
    tcase_add_test(c, chains);
    tcase_add_test(c, late_trims);
    tcase_add_test(c, generations_are_paced);
    tcase_add_test(c, cuts);
    tcase_add_test(c, views_of_what_is_in_no_snapshot);
    tcase_add_test(c, a_tree_is_left_in_a_removed_directory);
    tcase_add_test(c, commits_that_lie);
    tcase_add_test(c, no_more_goes_than_room_is_wanted);
    tcase_add_test(c, deep_copies_are_kept);
    tcase_add_test(c, deep_copies_below_the_level);
    tcase_add_test(c, copies_leave_room_for_versions);
    tcase_add_test(c, a_burst_displaces_itself);
    tcase_add_test(c, churn_harms_no_other_file);
    tcase_add_test(c, links_and_unkept_content);
    tcase_add_loop_test(c, a_version_names_its_user, 0, 2);
    tcase_add_test(c, restored_in_place);
    tcase_add_loop_test(c, nothing_stays, 0, 8);
    suite_add_tcase(s, c);
    r = srunner_create(s);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed ? 1 : 0;
}
