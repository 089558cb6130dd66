/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests what the trash, usage and quotas cost the state machine (PROTOCOL 14.8, 15.1). Most cases count the work of one job at two sizes:
 * the cost of an item must not follow the size, and no step may exceed the limit.
 */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/work.h"
#include "meta/quota/quota.h"
#include "meta/trash/trash_expiry.h"
#include "unit/fsm-world.h"

#define DAY (86400 * NS_PER_S)

static struct world w;
static struct trash_res res;
static bool on_rocks;

/* Evaluates @call, which is one step, and checks its work. */
#define STEP(call)                                                   \
    do {                                                             \
        const uint64_t before_ = work_done();                        \
                                                                     \
        call;                                                        \
        ck_assert_uint_le(work_done() - before_, WORK_STEP_MAX / 2); \
    } while (0)

static int trash(struct trash_req req)
{
    int r;

    req.ctx = world_ctx(&w);
    STEP(r = world_apply(&w, MSG_TRASH, &trash_req_schema, &req));
    res = (struct trash_res){0};
    if (r == 0)
        ck_assert_int_eq(wire_decode(slice_of(w.res.body->data, w.res.body->len), &trash_res_schema, &w.a, &res), 0);
    return r;
}

static void begin(void)
{
    world_open(&w, on_rocks);
    world_format(&w, 1);
    ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = LEVEL_NOW}), 0);
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_KEEP, .dir = INO_ROOT, .keep = DAY / NS_PER_S}), 0);
}

/* Runs @job, which returns the work of one item, at two sizes. */
static void check_scales(uint64_t (*job)(unsigned n), unsigned small)
{
    uint64_t cost[2];

    for (unsigned i = 0; i < 2; i++) {
        begin();
        cost[i] = job(i ? 10 * small : small);
        world_close(&w);
    }
    printf("# %llu units at size %u, and %llu at ten times that\n", (unsigned long long)cost[0], small, (unsigned long long)cost[1]);
    ck_assert_uint_le(cost[1], cost[0] + (cost[0] / 2));
}

static const char *numbered(unsigned i)
{
    static char name[16];

    (void)snprintf(name, sizeof(name), "%u", i);
    return name;
}

static uint64_t make(uint64_t dir, const char *name, uint32_t type)
{
    ck_assert_int_eq(w_make(&w, dir, name, type | 0755, 0), 0);
    return w.entry.attr.ino;
}

/* The trash keeps a FIFO however young it is. */
static void add_to_trash(uint64_t dir, const char *name)
{
    make(dir, name, S_IFIFO);
    ck_assert_int_eq(w_unlink(&w, dir, name, false), 0);
}

/* Makes @n directories in a new one called @name, each with one trash entry. */
static uint64_t make_siblings(const char *name, unsigned n)
{
    uint64_t top = make(INO_ROOT, name, S_IFDIR);

    for (unsigned i = 0; i < n; i++)
        add_to_trash(make(top, numbered(i), S_IFDIR), "f");
    return top;
}

static uint64_t make_deep(uint64_t dir, unsigned depth)
{
    while (depth--)
        dir = make(dir, "d", S_IFDIR);
    return dir;
}

static void set_quota(uint64_t dir, uint64_t files)
{
    const struct quota_req req = {.dir = dir, .mask = QUOTA_FILES, .files = files};

    ck_assert_int_eq(world_apply(&w, CMD_QUOTA, &quota_req_schema, &req), 0);
}

/* ---- listing ---- */

/* Lists from the cursor in @req on, and checks that no entry comes twice. @between is called after each page. */
static unsigned list_from(struct trash_list_req req, void (*between)(void))
{
    static bool seen[1 << 14];
    struct trash_list_res page;
    unsigned n = 0;

    memset(seen, 0, sizeof(seen));
    do {
        wire_arena_reset(&w.a);
        STEP(ck_assert_int_eq(fsm_trash_list(w.f, &req, &w.a, &page), 0));
        for (uint32_t i = 0; i < page.items.n; i++, n++) {
            ck_assert(page.items.items[i].id < ARRAY_SIZE(seen) && !seen[page.items.items[i].id]);
            seen[page.items.items[i].id] = true;
        }
        req.after = page.after;
        req.after_id = page.after_id;
        if (between)
            between();
    } while (!page.eof);
    return n;
}

static uint64_t listing_cost(uint64_t dir, unsigned expected)
{
    const uint64_t before = work_done();

    ck_assert_uint_eq(list_from((struct trash_list_req){.dir = dir}, NULL), expected);
    return (work_done() - before) / expected;
}

static uint64_t list_siblings(unsigned n)
{
    return listing_cost(make_siblings("jobs", n), n);
}

static uint64_t list_beside_others(unsigned n)
{
    make_siblings("theirs", n);
    return listing_cost(make_siblings("mine", 5), 5);
}

/* The walk of this tree takes several pages. */
static uint64_t list_large_tree_beside_others(unsigned n)
{
    uint64_t top;

    make_siblings("theirs", n);
    top = make_siblings("mine", 5);
    for (unsigned i = 5; i < 1400; i++)
        make(top, numbered(i), S_IFIFO);
    return listing_cost(top, 5);
}

static uint64_t list_beside_live_files(unsigned n)
{
    uint64_t top = make_siblings("mine", 5);

    for (unsigned i = 5; i < n; i++)
        make(top, numbered(i), S_IFIFO);
    return listing_cost(top, 5);
}

START_TEST(listing_costs_what_it_lists)
{
    check_scales(list_siblings, 150);
    check_scales(list_beside_others, 150);
    check_scales(list_large_tree_beside_others, 650);
    check_scales(list_beside_live_files, 1100);
}
END_TEST

static void change_leader(void)
{
    w.term++;
    ck_assert_int_eq(world_apply_bytes(&w, (struct slice){0}), 0);
}

static void restart(void)
{
    world_reopen(&w);
}

START_TEST(a_listing_is_complete)
{
    uint64_t top, deep;

    begin();
    make_siblings("before", 600);
    top = make_siblings("mine", 700);
    deep = make_deep(top, 1000);
    for (unsigned i = 0; i < 300; i++)
        add_to_trash(deep, numbered(i));
    make_siblings("after", 600);
    ck_assert_uint_eq(list_from((struct trash_list_req){.dir = top, .max = 7}, NULL), 1000);
    ck_assert_uint_eq(list_from((struct trash_list_req){.dir = top}, change_leader), 1000);
    ck_assert_uint_eq(list_from((struct trash_list_req){.dir = top}, restart), 1000);
    /* The cursor of an earlier release has a deadline and an ID. */
    ck_assert_uint_eq(list_from((struct trash_list_req){.dir = top, .after = w.now + DAY, .after_id = 900}, NULL), 1000);
    ck_assert_uint_eq(list_from((struct trash_list_req){.dir = INO_ROOT}, NULL), 2200);
    world_close(&w);
}
END_TEST

static uint64_t moving_top;

/* Gives the two subdirectories with trash entries new names, and with these new positions in their large parent. */
static void rename_holders(void)
{
    static unsigned renames;

    for (unsigned i = 0; i < 2; i++, renames++) {
        char from[32], to[32];

        (void)snprintf(from, sizeof(from), "moving-%u", renames);
        (void)snprintf(to, sizeof(to), "moving-%u", renames + 2);
        ck_assert_int_eq(w_rename(&w, moving_top, from, moving_top, to, 0), 0);
    }
}

START_TEST(a_listing_finds_directories_that_move)
{
    begin();
    make_siblings("theirs", 3000);
    moving_top = make(INO_ROOT, "mine", S_IFDIR);
    for (unsigned i = 0; i < 1400; i++)
        make(moving_top, numbered(i), S_IFIFO);
    add_to_trash(make(moving_top, "moving-0", S_IFDIR), "f");
    add_to_trash(make_deep(make(moving_top, "moving-1", S_IFDIR), 2), "f");
    for (unsigned i = 0; i < 30; i++)
        ck_assert_uint_eq(list_from((struct trash_list_req){.dir = moving_top}, rename_holders), 2);
    world_close(&w);
}
END_TEST

START_TEST(a_long_path_is_shortened)
{
    enum { LEVELS = 30, NAME = 199, FIT = 20 };
    struct trash_list_res page;
    char name[NAME + 1] = {0};
    uint64_t dir = INO_ROOT;

    begin();
    for (int i = 0; i < LEVELS; i++) {
        dir = make(dir, memset(name, 'A' + i, NAME), S_IFDIR);
        add_to_trash(dir, "f");
    }
    ck_assert_int_eq(fsm_trash_list(w.f, &(struct trash_list_req){.dir = INO_ROOT}, &w.a, &page), 0);
    ck_assert_uint_eq(page.items.n, LEVELS);
    for (int i = 0; i < LEVELS; i++) {
        const struct wire_str path = page.items.items[i].path;

        ck_assert_int_eq(path.n, i < FIT ? ((i + 1) * (NAME + 1)) - 1 : (FIT * (NAME + 1)) + 3);
        ck_assert_mem_eq(path.p, i < FIT ? "AAAA" : ".../", 4);
        ck_assert_int_eq(path.p[path.n - 1], 'A' + i);
    }
    world_close(&w);
}
END_TEST

/* ---- large directories ---- */

/* Deletes the directory "big" with @n entries, as one item if @whole. Returns its ID in the trash. */
static uint64_t delete_big(unsigned n, bool whole, uint64_t *ret_dir)
{
    struct trash_list_res page;

    *ret_dir = make(INO_ROOT, "big", S_IFDIR);
    for (unsigned i = 0; i < n; i++) {
        if (whole)
            make(*ret_dir, numbered(i), S_IFIFO);
        else
            add_to_trash(*ret_dir, numbered(i));
    }
    ck_assert_int_eq(whole ? trash((struct trash_req){.op = TRASH_DROP, .dir = INO_ROOT, .name = wire_str_of("big")})
                           : w_unlink(&w, INO_ROOT, "big", true), 0);
    STEP(ck_assert_int_eq(fsm_trash_list(w.f, &(struct trash_list_req){.dir = INO_ROOT, .here = true}, &w.a, &page), 0));
    ck_assert_uint_eq(page.items.n, 1);
    return page.items.items[0].id;
}

static void reclaim(uint64_t id, uint64_t dir)
{
    uint64_t pair[] = {INO_ROOT, id};

    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_DROP, .dir = INO_ROOT, .drop = {pair, 2}}), 0);
    do
        STEP(ck_assert_int_eq(w_reap(&w, dir), 0));
    while (!world_effect(&w, FSM_REAPED));
}

static uint64_t reclaim_cost(unsigned n, bool whole)
{
    uint64_t dir, id = delete_big(n, whole, &dir), before = work_done();

    reclaim(id, dir);
    return (work_done() - before) / n;
}

static uint64_t reclaim_items(unsigned n)
{
    return reclaim_cost(n, false);
}

static uint64_t reclaim_entries(unsigned n)
{
    return reclaim_cost(n, true);
}

static unsigned restore(struct trash_req req)
{
    unsigned steps = 0;

    req.op = TRASH_RESTORE;
    req.to = INO_ROOT;
    do {
        ck_assert_int_eq(trash(req), 0);
        steps++;
    } while (res.more);
    return steps;
}

static uint64_t restore_items(unsigned n)
{
    uint64_t dir, id = delete_big(n, false, &dir), before = work_done();

    restore((struct trash_req){.dir = INO_ROOT, .id = id, .name = wire_str_of("big")});
    ck_assert_uint_eq(w_attr(&w, w_find(&w, "big")).size, n);
    return (work_done() - before) / n;
}

/* Restoring one of two links out of a tree dismantles it. */
static uint64_t dismantle_entries(unsigned n)
{
    uint64_t dir = make(INO_ROOT, "big", S_IFDIR), before;

    for (unsigned i = 0; i < n; i++)
        make(dir, numbered(i), S_IFIFO);
    ck_assert_int_eq(w_link(&w, make(dir, "one", S_IFREG), dir, "other"), 0);
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_DROP, .dir = INO_ROOT, .name = wire_str_of("big")}), 0);
    before = work_done();
    restore((struct trash_req){.dir = dir, .entry = wire_str_of("one"), .name = wire_str_of("one")});
    ck_assert_uint_eq(w_attr(&w, w_find(&w, "one")).nlink, 1);
    return (work_done() - before) / n;
}

START_TEST(large_directories_take_linear_time)
{
    const unsigned n = _i ? 300 : 600;

    on_rocks = _i;
    check_scales(reclaim_items, n);
    check_scales(reclaim_entries, n);
    check_scales(restore_items, n);
    check_scales(dismantle_entries, n);
    on_rocks = false;
}
END_TEST

/* Deletes the empty directory @name, and returns the request that restores it to the root. */
static struct trash_req delete_dir(uint64_t parent, const char *name)
{
    const struct trash_list_req req = {.dir = parent, .here = true, .name = wire_str_of(name)};
    struct trash_list_res page;

    ck_assert_int_eq(w_unlink(&w, parent, name, true), 0);
    ck_assert_int_eq(fsm_trash_list(w.f, &req, &w.a, &page), 0);
    ck_assert_uint_eq(page.items.n, 1);
    return (struct trash_req){.op = TRASH_RESTORE, .dir = parent, .id = page.items.items[0].id, .to = INO_ROOT, .name = wire_str_of(name)};
}

static void check_restored(const char *name, uint64_t files, uint64_t dirs)
{
    struct fsm_below below;

    ck_assert_int_eq(fsm_below(w.f, w_find(&w, name), &below), 0);
    ck_assert_uint_eq(below.files, files);
    ck_assert_uint_eq(below.dirs, dirs);
    ck_assert_uint_eq(fsm_usage_mismatch(w.f), 0);
}

/* The restores of subtrees, either one large or many small ones, were interrupted before their directories were filled. */
START_TEST(a_restore_takes_over_unfinished_ones)
{
    enum { DIRS = 3072 };
    const unsigned trees = _i ? 12 : 1;
    uint64_t top;

    begin();
    top = make(INO_ROOT, "top", S_IFDIR);
    for (unsigned tree = 0; tree < trees; tree++) {
        uint64_t dir = make(top, numbered(tree), S_IFDIR);
        struct trash_req req;

        for (unsigned i = 0; i < DIRS / trees; i++) {
            add_to_trash(make(dir, numbered(i), S_IFDIR), "f");
            ck_assert_int_eq(w_unlink(&w, dir, numbered(i), true), 0);
        }
        req = delete_dir(top, numbered(tree));
        for (uint64_t names = 0; names < DIRS / trees; names += res.names)
            ck_assert_int_eq(trash(req), 0);
        ck_assert(res.more);
    }
    restore(delete_dir(INO_ROOT, "top"));
    check_restored("top", DIRS, DIRS + trees);
    world_close(&w);
}
END_TEST

START_TEST(a_restore_pays_for_extended_attributes)
{
    uint64_t top;

    begin();
    top = make_siblings("top", 10);
    for (unsigned i = 0; i < 10; i++) {
        uint64_t dir;
        uint32_t mode;

        ck_assert_int_eq(fsm_dentry(w.f, top, wire_str_of(numbered(i)), &dir, &mode), 0);
        for (unsigned n = 0; n < 500; n++)
            ck_assert_int_eq(w_setxattr(&w, dir, numbered(n), "a", 1, 0), 0);
        ck_assert_int_eq(w_unlink(&w, top, numbered(i), true), 0);
    }
    restore(delete_dir(INO_ROOT, "top"));
    check_restored("top", 10, 10);
    world_close(&w);
}
END_TEST

START_TEST(a_name_is_searched_in_steps)
{
    const struct trash_req missing = {.op = TRASH_RESTORE, .to = INO_ROOT, .entry = wire_str_of("none"), .name = wire_str_of("none")};
    struct trash_req req = missing;
    struct kv_iter *it;
    uint64_t dir, id;
    int r;

    begin();
    id = delete_big(9000, false, &dir);
    ck_assert_uint_eq(restore((struct trash_req){.dir = dir, .entry = wire_str_of("8999"), .name = wire_str_of("newest")}), 1);
    ck_assert_uint_gt(restore((struct trash_req){.dir = dir, .entry = wire_str_of("0"), .name = wire_str_of("oldest")}), 4);
    ck_assert_uint_eq(res.id, 1);
    ck_assert_uint_ne(w_find(&w, "oldest"), 0);
    req.dir = dir;
    req.uid = 77;
    ck_assert_int_eq(trash(req), -TC_E_PERM);
    req.uid = 0;
    while ((r = trash(req)) == 0)
        ck_assert(res.more);
    ck_assert_int_eq(r, -TC_E_NOENT);
    reclaim(id, dir);
    it = kv_iter_new(w.kv, NULL, slice_of("fs", 2), slice_of("ft", 2));
    ck_assert(!kv_iter_valid(it));
    kv_iter_free(it);
    world_close(&w);
}
END_TEST

/* A directory whose trash was emptied is remembered as such, which must not hide what is deleted next. */
START_TEST(an_emptied_trash_fills_again)
{
    uint64_t pairs[2 * 100], dir;

    begin();
    dir = make(INO_ROOT, "d", S_IFDIR);
    for (size_t i = 0; i < 100; i++) {
        add_to_trash(dir, "f");
        pairs[2 * i] = dir;
        pairs[(2 * i) + 1] = i + 1;
    }
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_DROP, .dir = dir, .drop = {pairs, ARRAY_SIZE(pairs) - 2}}), 0);
    for (unsigned expected = 1; expected < 4; expected++) {
        ck_assert_uint_eq(list_from((struct trash_list_req){.dir = dir, .here = true}, NULL), expected);
        add_to_trash(dir, "f");
    }
    world_close(&w);
}
END_TEST

START_TEST(eviction_is_bounded)
{
    struct fsm_shortage need = {.names = true, .wanted = 100000};
    uint64_t pairs[2 * TRASH_PAIRS_MAX], top;
    uint32_t n;

    begin();
    top = make_siblings("deleted", 2500);
    for (unsigned i = 0; i < 2500; i++)
        ck_assert_int_eq(w_unlink(&w, top, numbered(i), true), 0);
    make_siblings("live", 400);
    world_reopen(&w);
    do {
        STEP(n = fsm_trash_evict(w.f, &need, pairs, TRASH_PAIRS_MAX));
        ck_assert(!need.spent);
    } while (need.cursor);
    ck_assert_uint_gt(n, 0);
    world_close(&w);
}
END_TEST

/* Asks until a pass over the trash is complete, and returns how many entries were chosen. */
static uint32_t evict_pass(struct fsm_shortage *need)
{
    uint64_t pairs[2 * TRASH_PAIRS_MAX];
    uint32_t n = 0;

    do
        STEP(n += fsm_trash_evict(w.f, need, pairs, TRASH_PAIRS_MAX));
    while (need->cursor);
    return n;
}

START_TEST(deleted_directories_do_not_cost_the_remainder)
{
    struct fsm_shortage need = {.names = true, .wanted = 100000, .spare = 2510};
    uint64_t early, later, top;

    begin();
    early = make(INO_ROOT, "early", S_IFDIR);
    later = make(INO_ROOT, "later", S_IFDIR);
    add_to_trash(early, "f");
    top = make_siblings("deleted", 2500);
    for (unsigned i = 0; i < 2500; i++)
        ck_assert_int_eq(w_unlink(&w, top, numbered(i), true), 0);
    world_reopen(&w);
    ck_assert_uint_eq(evict_pass(&need), 0);
    ck_assert(need.spent);
    ck_assert(!fsm_trash_exceeds(w.f, (need.spare + 1) * BLOCK_SIZE));

    /* The search has already passed this directory. Deletions in many others push it out of the recent ones. */
    for (unsigned i = 0; i < 5; i++)
        add_to_trash(later, "f");
    make_siblings("recent", 64);
    need.spare = 1 + 2500 + 5 + 64;
    ck_assert_uint_eq(evict_pass(&need), 0);
    need.spare--;
    ck_assert_uint_eq(evict_pass(&need), 1);
    world_close(&w);
}
END_TEST

/* ---- quotas and depth ---- */

static uint64_t read_quotas_beside_deep_tree(unsigned depth)
{
    uint64_t deep = make_deep(INO_ROOT, depth), before;
    struct fsm_quota q;

    for (unsigned i = 0; i < 200; i++)
        set_quota(make(INO_ROOT, numbered(i), S_IFDIR), 10);
    for (unsigned i = 0; i < 15; i++)
        make(make(deep, numbered(i), S_IFDIR), "f", S_IFREG);
    world_reopen(&w);
    before = work_done();
    for (uint64_t after = 0; fsm_quota_next(w.f, after, &q); after = q.dir)
        ck_assert_uint_eq(q.used.files, 0);
    ck_assert_uint_le(work_done() - before, (UINT64_C(250) + depth) * (WORK_ROW_UNITS + 1)); /* Each directory is visited once. */
    before = work_done();
    for (uint64_t after = 0; fsm_quota_next(w.f, after, &q); after = q.dir)
        continue;
    return work_done() - before;
}

static uint64_t write_deep_below_quota(unsigned depth)
{
    uint64_t top = make(INO_ROOT, "top", S_IFDIR), dir, before;

    set_quota(top, 100000);
    dir = make_deep(top, depth);
    add_to_trash(dir, "first");
    before = work_done();
    for (unsigned i = 0; i < 100; i++) {
        const struct commit_item item = {.ino = make(dir, "f", S_IFREG), .has_size = true, .size = 99, .vseq = 1, .action = COMMIT_RELEASE};

        ck_assert_int_eq(w_get_x(&w, item.ino), 0);
        ck_assert_int_eq(w_commit(&w, item), 0);
        ck_assert_int_eq(w_unlink(&w, dir, "f", false), 0);
    }
    return (work_done() - before) / 100;
}

static uint64_t delete_links(unsigned n)
{
    uint64_t top = make(INO_ROOT, "top", S_IFDIR), *dirs = tc_calloc(n, sizeof(*dirs)), ino = 0, before;

    set_quota(top, 100000);
    for (unsigned i = 0; i < n; i++) {
        dirs[i] = make(top, numbered(i), S_IFDIR);
        if (i == 0)
            ino = make(dirs[0], "f", S_IFREG);
        else
            ck_assert_int_eq(w_link(&w, ino, dirs[i], "f"), 0);
    }
    before = work_done();
    for (unsigned i = 0; i < n; i++) /* This is the order in which the directories become the file's home. */
        ck_assert_int_eq(w_unlink(&w, dirs[(n - i) % n], "f", false), 0);
    free(dirs);
    return (work_done() - before) / n;
}

START_TEST(depth_and_links_do_not_multiply)
{
    check_scales(read_quotas_beside_deep_tree, 100);
    check_scales(write_deep_below_quota, 100);
    check_scales(delete_links, 100);
}
END_TEST

static uint64_t nearest_quota(uint64_t dir)
{
    struct fsm_quota q = {0};

    ck_assert_uint_eq(fsm_usage_mismatch(w.f), 0);
    return fsm_quota_of(w.f, dir, &q) ? q.dir : 0;
}

static uint64_t retention_from(uint64_t dir)
{
    struct trash_list_res page;

    ck_assert_int_eq(fsm_trash_list(w.f, &(struct trash_list_req){.dir = dir, .here = true}, &w.a, &page), 0);
    return page.from;
}

START_TEST(many_links_outside_do_not_evade_a_quota)
{
    uint64_t top, home, ino;
    struct fsm_quota q;

    begin();
    top = make(INO_ROOT, "top", S_IFDIR);
    set_quota(top, 100);
    home = make(top, "home", S_IFDIR);
    ino = make(home, "f", S_IFREG);
    ck_assert_int_eq(w_link(&w, ino, top, "stays"), 0);
    for (unsigned i = 0; i < 1100; i++)
        ck_assert_int_eq(w_link(&w, ino, make(INO_ROOT, numbered(i), S_IFDIR), "f"), 0);
    ck_assert_int_eq(w_unlink(&w, home, "f", false), 0);
    ck_assert(fsm_quota_of(w.f, top, &q));
    ck_assert_uint_eq(q.used.files, 1);
    world_close(&w);
}
END_TEST

/* Every question leaves shortcuts, which the next change has to end. */
START_TEST(shortcuts_follow_the_tree)
{
    uint64_t a, b, middle, inner, leaf;

    begin();
    a = make(INO_ROOT, "a", S_IFDIR);
    b = make(INO_ROOT, "b", S_IFDIR);
    middle = make_deep(a, 3);
    inner = make_deep(middle, 3);
    leaf = make_deep(inner, 3);
    set_quota(b, 100);
    ck_assert_uint_eq(nearest_quota(leaf), 0);
    set_quota(a, 100);
    ck_assert_uint_eq(nearest_quota(leaf), a);
    ck_assert_int_eq(w_rename(&w, middle, "d", b, "d", 0), 0);
    ck_assert_uint_eq(nearest_quota(leaf), b);
    ck_assert_uint_eq(retention_from(leaf), INO_ROOT);
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_KEEP, .dir = inner, .keep = 60}), 0);
    ck_assert_uint_eq(retention_from(leaf), inner);
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_DROP, .dir = b, .name = wire_str_of("d")}), 0);
    ck_assert_uint_eq(nearest_quota(leaf), 0);
    ck_assert_int_eq(trash((struct trash_req){.op = TRASH_RESTORE, .dir = b, .id = res.id, .to = a, .name = wire_str_of("back")}), 0);
    ck_assert_uint_eq(nearest_quota(leaf), a);
    ck_assert_uint_eq(nearest_quota(middle), a);
    ck_assert_int_eq(w_rename(&w, w_find(&w, "a/d/d"), "d", b, "empty", 0), 0);
    ck_assert_uint_eq(nearest_quota(middle), b);
    world_close(&w);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("fsm-trash-cost");
    TCase *tc = tcase_create("cost");
    SRunner *sr;
    int failed;

    tcase_set_timeout(tc, 100);
    tcase_add_test(tc, listing_costs_what_it_lists);
    tcase_add_test(tc, a_listing_is_complete);
    tcase_add_test(tc, a_listing_finds_directories_that_move);
    tcase_add_test(tc, a_long_path_is_shortened);
    tcase_add_loop_test(tc, large_directories_take_linear_time, 0, 2);
    tcase_add_loop_test(tc, a_restore_takes_over_unfinished_ones, 0, 2);
    tcase_add_test(tc, a_restore_pays_for_extended_attributes);
    tcase_add_test(tc, a_name_is_searched_in_steps);
    tcase_add_test(tc, an_emptied_trash_fills_again);
    tcase_add_test(tc, eviction_is_bounded);
    tcase_add_test(tc, deleted_directories_do_not_cost_the_remainder);
    tcase_add_test(tc, depth_and_links_do_not_multiply);
    tcase_add_test(tc, many_links_outside_do_not_evade_a_quota);
    tcase_add_test(tc, shortcuts_follow_the_tree);
    suite_add_tcase(s, tc);
    sr = srunner_create(s);
    srunner_run_all(sr, CK_ENV);
    failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
