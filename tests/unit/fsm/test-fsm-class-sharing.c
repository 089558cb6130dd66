/* SPDX-License-Identifier: Apache-2.0 */
/* Tests the class of blocks that several files or names share, and the notices of changed classes (PROTOCOL 23.5 and 23.18). */
#include <stdio.h>

#include "common/wire/messages/migration.h"
#include "unit/fsm/class-world.h"

enum { MANY = 3000 };

#define DUE(ino, rank) ck_assert_uint_eq(fsm_class_due(w.f, ino), ids[rank])
#define UNDECIDED(ino) ck_assert_uint_eq(fsm_class_due(w.f, ino), CLASS_PROVISIONAL)

static uint64_t copy(uint64_t from, uint64_t dir, const char *name)
{
    const uint64_t ino = make(dir, name, S_IFREG);

    OK(share(ino, from));
    return ino;
}

static void purge(uint64_t dir, const char *name, uint64_t ino)
{
    OK(w_unlink(&w, dir, name, false));
    OK(w_reap(&w, ino));
}

static void sweep(void)
{
    struct fsm_snapshot s;

    while (fsm_snapshot_ended(w.f, &s))
        OK(APPLY(CMD_SNAPSHOT_SWEEP, cmd_snapshot_sweep, .k = s.k));
}

static void snapshot(bool remove)
{
    OK(REQUEST(MSG_SNAPSHOT, snapshot_req, .ino = INO_ROOT, .name = wire_str_of("s"), .remove = remove));
    sweep();
}

/* Reads the new notices, and returns how many name @ino, or any inode for 0. */
static unsigned noticed(uint64_t ino)
{
    struct class_notices_res res;
    unsigned n = 0;

    for (; notices_read < fsm_reclassify_state(w.f).notices; notices_read = res.last) {
        OK(fsm_class_notices(w.f, notices_read, &w.a, &res));
        ck_assert(!res.walk);
        for (uint32_t i = 0; i < res.inos.n; i++)
            n += !ino || res.inos.items[i] == ino;
    }
    return n;
}

static unsigned class_rows(void)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(w.f, &bounds, class_key(ROW_CLAIM, 0), key_table(TAB_CLASS + 1)); /* claims and tallies */
    unsigned n = 0;

    for (; kv_iter_valid(it); kv_iter_next(it))
        n++;
    row_iter_end(w.f, it);
    return n;
}

/* ---- Shared blocks ---- */

START_TEST(the_safest_clone_decides)
{
    const uint64_t file = store(dirs[WEAK], "file", SIZE), wide = copy(file, dirs[WIDE], "wide");
    uint64_t narrow;

    DUE(file, WIDE);
    ck_assert_uint_eq(noticed(file), 1);
    (void)copy(file, dirs[WEAK], "weak");
    ck_assert_uint_eq(noticed(0), 0);
    narrow = copy(wide, dirs[NARROW], "narrow");
    DUE(file, NARROW);
    OK(w_rename(&w, dirs[NARROW], "narrow", dirs[DEFAULT], "narrow", 0));
    DUE(file, DEFAULT);
    (void)noticed(0);
    purge(dirs[DEFAULT], "narrow", narrow);
    (void)settle();
    world_reopen(&w);
    DUE(file, WIDE);
    ck_assert_uint_eq(noticed(file), 1);
    OK(w_truncate(&w, wide, 0, 0));
    (void)settle();
    DUE(file, WEAK);
}
END_TEST

START_TEST(the_order_follows_edits_and_removals)
{
    const uint64_t file = store(dirs[NARROW], "file", SIZE);

    (void)copy(file, dirs[WIDE], "copy");
    DUE(file, NARROW);
    define(CLASS_EDIT, NARROW, shapes[WEAK]);
    DUE(file, WIDE);
    define(CLASS_EDIT, NARROW, shapes[WIDE]);
    DUE(file, WIDE); /* It is the older class. */
    OK(APPLY(CMD_CLASS, cmd_class, .req = {.op = CLASS_REMOVE, .name = wire_str_of("wide"), .into = wire_str_of("weak")}, .has_req = true));
    DUE(file, NARROW);
}
END_TEST

START_TEST(a_copy_inherits_the_blocks_of_its_original)
{
    const uint64_t file = store(dirs[DEFAULT], "file", SIZE), first = copy(file, dirs[WEAK], "first");
    uint64_t second;

    OK(w_get_x(&w, first)); /* This lengthens the chain. */
    OK(w_commit(&w, (struct commit_item){.ino = first, .action = COMMIT_RELEASE}));
    second = copy(first, dirs[WIDE], "second");
    DUE(file, DEFAULT);
    DUE(first, WIDE);
    (void)noticed(0);
    purge(dirs[DEFAULT], "file", file);
    ck_assert_uint_eq(noticed(file), 1);
    purge(dirs[WEAK], "first", first);
    (void)settle();
    DUE(file, WIDE);
    DUE(first, WIDE);
    purge(dirs[WIDE], "second", second);
    (void)settle();
    ck_assert_uint_eq(class_rows(), 0);
}
END_TEST

START_TEST(a_copy_into_the_default_class_gets_its_own_replicas)
{
    const uint64_t large = store(dirs[WIDE], "large", SIZE), small = store(dirs[WIDE], "small", BLOCK_SIZE);

    ck_assert_int_eq(share(make(dirs[DEFAULT], "large", S_IFREG), large), -TC_E_OPNOTSUPP);
    (void)copy(small, dirs[DEFAULT], "small");
    DUE(large, WIDE);
}
END_TEST

START_TEST(snapshots_keep_the_class_of_deleted_files)
{
    const uint64_t sub = make(dirs[WIDE], "sub", S_IFDIR), file = store(sub, "file", SIZE);
    const uint64_t source = store(dirs[WEAK], "source", SIZE), clone = copy(source, dirs[NARROW], "clone");

    snapshot(false);
    purge(sub, "file", file);
    OK(w_unlink(&w, dirs[WIDE], "sub", true));
    OK(w_reap(&w, sub));
    purge(dirs[NARROW], "clone", clone);
    (void)settle();
    DUE(file, WIDE);
    DUE(source, NARROW);
    (void)copy(view_ino(snapshot_live(w.f, fsm_snapshots_made(w.f))->slot, file), dirs[WEAK], "restored");
    DUE(file, WIDE);
    (void)noticed(0);
    snapshot(true);
    ck_assert_uint_eq(noticed(file), 1);
    (void)settle();
    DUE(file, WEAK);
    DUE(source, WEAK);
}
END_TEST

START_TEST(stripes_get_the_safest_code_among_the_users)
{
    const uint64_t file = store(dirs[WEAK], "file", SIZE);

    OK(w_link(&w, file, dirs[DEFAULT], "plain"));
    DUE(file, DEFAULT);
    ck_assert_uint_eq(fsm_class_of_stripes(w.f, file), ids[WEAK]);
    (void)noticed(0);
    (void)copy(file, dirs[WIDE], "copy");
    ck_assert_uint_eq(fsm_class_of_stripes(w.f, file), ids[WIDE]);
    ck_assert_uint_eq(noticed(file), 1);
    OK(w_link(&w, file, dirs[NARROW], "link"));
    ck_assert_uint_eq(fsm_class_of_stripes(w.f, file), ids[NARROW]);
    ck_assert_uint_eq(fsm_class_of_stripes(w.f, store(dirs[DEFAULT], "alone", SIZE)), 0);
}
END_TEST

START_TEST(a_name_in_the_default_class_hides_no_code_of_a_clone)
{
    const uint64_t file = store(dirs[WEAK], "file", SIZE), clone = copy(file, dirs[WEAK], "clone");

    OK(w_link(&w, clone, dirs[DEFAULT], "plain"));
    (void)noticed(0);
    OK(w_link(&w, clone, dirs[NARROW], "link"));
    DUE(file, DEFAULT);
    ck_assert_uint_eq(fsm_class_of_stripes(w.f, file), ids[NARROW]);
    ck_assert_uint_gt(noticed(file), 0);
    OK(w_unlink(&w, dirs[NARROW], "link", false));
    DUE(file, DEFAULT);
    ck_assert_uint_eq(fsm_class_of_stripes(w.f, file), ids[WEAK]);
    OK(w_link(&w, clone, dirs[WIDE], "link"));
    snapshot(false);
    OK(w_truncate(&w, clone, 0, 0));
    (void)settle();
    DUE(file, DEFAULT);
    ck_assert_uint_eq(fsm_class_of_stripes(w.f, file), ids[WIDE]);
    snapshot(true);
    (void)settle();
    DUE(file, WEAK);
}
END_TEST

START_TEST(a_snapshot_keeps_the_claim_of_a_truncated_clone)
{
    const uint64_t first = store(dirs[WEAK], "first", SIZE), second = store(dirs[WEAK], "second", SIZE);
    const uint64_t clone = copy(first, dirs[NARROW], "clone");

    snapshot(false);
    OK(w_truncate(&w, clone, 0, 0));
    (void)settle();
    DUE(first, NARROW);
    OK(w_commit(&w, (struct commit_item){.ino = clone, .action = COMMIT_RELEASE}));
    OK(share(clone, second));
    assign(WEAK, INO_ROOT); /* All claims are scanned. */
    (void)settle();
    DUE(first, NARROW);
    DUE(second, NARROW);
    purge(dirs[NARROW], "clone", clone);
    (void)settle();
    DUE(first, NARROW);
    (void)noticed(0);
    snapshot(true);
    (void)settle();
    DUE(first, WEAK);
    DUE(second, WEAK);
    ck_assert_uint_eq(noticed(first), 1);
    ck_assert_uint_eq(class_rows(), 0);
}
END_TEST

START_TEST(the_trash_keeps_the_claim_of_a_truncated_clone)
{
    const uint64_t file = store(dirs[WEAK], "file", SIZE), clone = copy(file, dirs[NARROW], "clone");

    OK(REQUEST(MSG_TRASH, trash_req, .op = TRASH_KEEP, .dir = INO_ROOT, .keep = 3600));
    OK(w_truncate(&w, clone, 0, 0));
    ck_assert_uint_eq(w.f->trash_names, 1);
    (void)settle();
    DUE(file, NARROW);
}
END_TEST

/* Loads all rows into a new cluster, but not the snapshots. */
static void restore(void)
{
    struct world old = w;
    struct genesis g = *fsm_genesis(old.f);
    struct kv_iter *it = kv_iter_new(old.kv, NULL, slice_of("a", 1), slice_of("\xff", 1));
    struct kv_value meta = {0};
    uint64_t seq = 0;

    w = (struct world){.snapshots = true};
    world_open(&w, false);
    g.loading = true;
    OK(world_apply(&w, CMD_GENESIS, &genesis_schema, &g));
    OK(APPLY(CMD_LEVEL, cmd_level, .level = LEVEL_NOW));
    for (; kv_iter_valid(it); kv_iter_next(it)) {
        const struct slice k = kv_iter_key(it), v = kv_iter_value(it);
        const uint32_t size = (uint32_t)(8 + k.len + v.len);
        uint8_t *row = tc_malloc(size);
        struct rowbuf b = {row, row + size, false};

        put_u32(&b, (uint32_t)k.len);
        put_u32(&b, (uint32_t)v.len);
        put_bytes(&b, k.data, k.len);
        put_bytes(&b, v.data, v.len);
        fsm_row_restore(k, row + 8 + k.len, v.len);
        OK(APPLY(CMD_LOAD, load_req, .id = 1, .seq = ++seq, .step = LOAD_ROWS, .rows = {row, size}));
        free(row);
    }
    kv_iter_free(it);
    OK(kv_get(old.kv, slice_of("a", 1), &meta));
    OK(APPLY(CMD_LOAD, load_req, .id = 1, .seq = ++seq, .step = LOAD_END, .rows = {meta.data, (uint32_t)meta.len}));
    kv_value_free(&meta);
    world_close(&old);
}

START_TEST(a_restore_without_snapshots_ends_their_claims)
{
    const uint64_t file = store(dirs[WEAK], "file", SIZE), deleted = copy(file, dirs[NARROW], "deleted");

    (void)copy(file, dirs[WIDE], "kept");
    snapshot(false);
    purge(dirs[NARROW], "deleted", deleted);
    (void)settle();
    DUE(file, NARROW);
    restore();
    (void)settle();
    DUE(file, WIDE);
}
END_TEST

START_TEST(a_clone_into_the_default_class_is_counted_or_refused)
{
    const uint64_t tree = make(dirs[WIDE], "tree", S_IFDIR), file = store(tree, "file", SIZE);
    struct clone_tree_res res = {.more = true};
    uint64_t coded = 0;
    uint32_t slot;

    (void)store(tree, "small", BLOCK_SIZE);
    while (res.more) {
        OK(REQUEST(MSG_CLONE_TREE, clone_tree_req, .from = tree, .to = dirs[DEFAULT], .name = wire_str_of("tree"), .id = res.id));
        OK(wire_decode(slice_of(w.res.body->data, w.res.body->len), &clone_tree_res_schema, &w.a, &res));
        coded += res.coded;
    }
    ck_assert_uint_eq(coded, 1);
    snapshot(false);
    slot = snapshot_live(w.f, fsm_snapshots_made(w.f))->slot;
    for (enum rank rank = NARROW; rank <= DEFAULT; rank++) {
        (void)store(dirs[rank], "file", SIZE);
        ck_assert_int_eq(REQUEST(MSG_TRASH, trash_req, .op = TRASH_RESTORE, .replace = true, .dir = dirs[rank], .to = dirs[rank],
                                 .name = wire_str_of("file"), .version = view_ino(slot, file), .version_dir = view_ino(slot, tree)),
                         rank == DEFAULT ? -TC_E_OPNOTSUPP : 0);
    }
}
END_TEST

START_TEST(previous_versions_claim_nothing)
{
    const uint64_t file = store(dirs[WIDE], "file", SIZE);

    assign(DEFAULT, INO_ROOT);
    OK(REQUEST(MSG_TRASH, trash_req, .op = TRASH_KEEP, .dir = INO_ROOT, .keep = 3600));
    OK(w_truncate(&w, file, 0, 0));
    ck_assert_uint_eq(w.f->trash_names, 1);
    (void)settle();
    DUE(file, WIDE);
}
END_TEST

START_TEST(trees_keep_their_class_outside_the_namespace)
{
    const uint64_t tree = make(dirs[WIDE], "tree", S_IFDIR), file = store(tree, "file", SIZE);
    const uint64_t other = make(dirs[WIDE], "other", S_IFDIR), deleted = store(other, "file", SIZE);
    struct clone_tree_res res = {.more = true};
    struct trash_res dropped;

    while (res.more) {
        OK(REQUEST(MSG_CLONE_TREE, clone_tree_req, .from = tree, .to = dirs[NARROW], .name = wire_str_of("tree"), .id = res.id));
        OK(wire_decode(slice_of(w.res.body->data, w.res.body->len), &clone_tree_res_schema, &w.a, &res));
    }
    DUE(file, NARROW);
    sweep(); /* The clone was made from a snapshot. */
    OK(REQUEST(MSG_TRASH, trash_req, .op = TRASH_DROP, .dir = dirs[WIDE], .name = wire_str_of("other"), .keep = 600));
    OK(wire_decode(slice_of(w.res.body->data, w.res.body->len), &trash_res_schema, &w.a, &dropped));
    world_reopen(&w);
    DUE(deleted, WIDE);
    (void)noticed(0);
    OK(REQUEST(MSG_TRASH, trash_req, .op = TRASH_RESTORE, .dir = dirs[WIDE], .id = dropped.id, .to = dirs[NARROW],
               .name = wire_str_of("b")));
    (void)settle();
    DUE(deleted, NARROW);
    ck_assert_uint_eq(noticed(deleted), 1);
}
END_TEST

START_TEST(an_upload_has_no_class_until_it_is_renamed)
{
    const uint64_t uploads = make(make(INO_ROOT, ".tercet", S_IFDIR), "s3", S_IFDIR), upload = store(uploads, "put", SIZE);
    const uint64_t file = store(dirs[WEAK], "file", SIZE);

    ck_assert_uint_eq(fsm_class_due(w.f, upload), ids[WEAK] | CLASS_PROVISIONAL);
    OK(w_rename(&w, uploads, "put", dirs[WEAK], "put", 0));
    DUE(upload, WEAK);
    ck_assert_uint_eq(noticed(upload), 1);
    assign(DEFAULT, INO_ROOT);
    (void)settle();
    (void)copy(file, uploads, "copy");
    DUE(file, WEAK);
    OK(w_rename(&w, uploads, "copy", dirs[WIDE], "copy", 0));
    DUE(file, WIDE);
}
END_TEST

/* ---- Bounded work ---- */

START_TEST(many_clones_cost_no_more_than_one)
{
    const uint64_t file = store(dirs[WEAK], "file", SIZE), tree = make(dirs[WEAK], "tree", S_IFDIR);
    uint64_t before;
    char name[16];

    for (unsigned i = 0; i < MANY; i++) {
        (void)snprintf(name, sizeof(name), "%u", i);
        (void)copy(file, tree, name);
    }
    before = work_done();
    OK(w_rename(&w, dirs[WEAK], "tree", dirs[WIDE], "tree", 0));
    UNDECIDED(file);
    ck_assert_uint_lt(work_done() - before, WORK_BUDGET / 8);
    ck_assert_uint_gt(settle(), 1);
    before = work_done();
    DUE(file, WIDE);
    ck_assert_uint_lt(work_done() - before, WORK_BUDGET / 64);
    ck_assert_uint_eq(noticed(0), 1);
    assign(NARROW, tree);
    UNDECIDED(file);
    ck_assert_uint_gt(settle(), 1);
    DUE(file, NARROW);
}
END_TEST

START_TEST(only_large_files_that_change_their_class_are_noticed)
{
    const uint64_t sub = make(dirs[WEAK], "sub", S_IFDIR), own = make(sub, "own", S_IFDIR), file = store(sub, "file", SIZE);

    assign(NARROW, own);
    (void)store(own, "file", SIZE);
    (void)store(sub, "small", BLOCK_SIZE);
    OK(w_rename(&w, dirs[WEAK], "sub", INO_ROOT, "sub", 0));
    ck_assert_uint_eq(settle(), 0);
    OK(w_rename(&w, INO_ROOT, "sub", dirs[WIDE], "sub", 0));
    (void)settle();
    ck_assert_uint_eq(fsm_reclassify_state(w.f).notices, 1);
    ck_assert_uint_eq(noticed(file), 1);
}
END_TEST

START_TEST(a_file_is_noticed_before_its_first_commit)
{
    const uint64_t file = make(dirs[WEAK], "file", S_IFREG);

    OK(w_get_x(&w, file));
    OK(w_rename(&w, dirs[WEAK], "file", dirs[WIDE], "file", 0));
    ck_assert_uint_eq(noticed(file), 1);
}
END_TEST

/* A deleted file has the class that it had until it is reaped, and then that of the directory in which a snapshot sees it. */
START_TEST(a_retained_file_that_changes_its_class_is_noticed)
{
    const uint64_t changed = store(dirs[WEAK], "file", SIZE), unchanged = store(dirs[NARROW], "file", SIZE);

    snapshot(false);
    OK(w_unlink(&w, dirs[WEAK], "file", false));
    assign(WIDE, dirs[WEAK]);
    (void)settle();
    DUE(changed, WEAK);
    (void)noticed(0);
    purge(dirs[NARROW], "file", unchanged);
    ck_assert_uint_eq(noticed(0), 0);
    OK(w_reap(&w, changed));
    DUE(changed, WIDE);
    ck_assert_uint_eq(noticed(changed), 1);
}
END_TEST

/* So does a deleted directory. No entry lists the files that only a snapshot has below it, so the nodes must walk. */
START_TEST(a_retained_directory_that_changes_its_class_starts_a_walk)
{
    const uint64_t changed = make(dirs[WEAK], "sub", S_IFDIR), unchanged = make(dirs[NARROW], "sub", S_IFDIR);
    const uint64_t file = store(changed, "file", SIZE);
    struct class_notices_res res;

    snapshot(false);
    purge(changed, "file", file);
    OK(w_unlink(&w, dirs[WEAK], "sub", true));
    OK(w_unlink(&w, dirs[NARROW], "sub", true));
    assign(WIDE, dirs[WEAK]);
    (void)settle();
    DUE(file, WEAK);
    (void)noticed(0);
    OK(w_reap(&w, unchanged));
    ck_assert_uint_eq(noticed(0), 0);
    OK(w_reap(&w, changed));
    DUE(file, WIDE);
    OK(fsm_class_notices(w.f, notices_read, &w.a, &res));
    ck_assert(res.walk);
}
END_TEST

START_TEST(a_class_that_ends_with_its_directory_starts_a_walk)
{
    const uint64_t own = make(dirs[NARROW], "own", S_IFDIR), file = store(own, "file", SIZE);
    struct class_notices_res res;

    snapshot(false);
    assign(WEAK, own);
    (void)settle();
    purge(own, "file", file);
    OK(w_unlink(&w, dirs[NARROW], "own", true));
    DUE(file, WEAK);
    (void)noticed(0);
    OK(w_reap(&w, own));
    DUE(file, NARROW);
    OK(fsm_class_notices(w.f, notices_read, &w.a, &res));
    ck_assert(res.walk);
}
END_TEST

/* Neither the directory nor any ancestor has a class when it is deleted, but it had inherited one in the snapshot. */
START_TEST(the_end_of_a_directory_without_a_class_starts_a_walk)
{
    const uint64_t sub = make(dirs[NARROW], "sub", S_IFDIR), plain = make(INO_ROOT, "plain", S_IFDIR), file = store(sub, "file", SIZE);
    struct class_notices_res res;

    OK(APPLY(CMD_CLASS, cmd_class, .req = {.op = CLASS_SET, .ino = INO_ROOT}, .has_req = true));
    snapshot(false);
    OK(w_rename(&w, dirs[NARROW], "sub", plain, "sub", 0));
    (void)settle();
    purge(sub, "file", file);
    OK(w_unlink(&w, plain, "sub", true));
    DUE(file, DEFAULT);
    notices_read = fsm_reclassify_state(w.f).notices;
    OK(w_reap(&w, sub));
    DUE(file, NARROW);
    OK(fsm_class_notices(w.f, notices_read, &w.a, &res));
    ck_assert(res.walk);
}
END_TEST

static bool walk_is_noticed(void)
{
    struct class_notices_res res;

    (void)settle();
    OK(fsm_class_notices(w.f, notices_read, &w.a, &res));
    notices_read = res.last;
    return res.walk;
}

START_TEST(a_move_starts_a_walk_only_if_snapshots_may_have_files_below_it)
{
    const uint64_t sub = make(dirs[WEAK], "sub", S_IFDIR), source = store(dirs[WEAK], "source", SIZE);
    const uint64_t file = store(sub, "file", SIZE), clone = copy(source, sub, "clone");
    uint64_t last_command;

    OK(w_rename(&w, dirs[WEAK], "sub", dirs[WIDE], "sub", 0));
    OK(w_rename(&w, dirs[WIDE], "sub", dirs[WEAK], "sub", 0));
    ck_assert(!walk_is_noticed());
    snapshot(false);
    purge(sub, "file", file);
    purge(sub, "clone", clone);
    OK(w_rename(&w, dirs[WEAK], "sub", INO_ROOT, "sub", 0));
    last_command = fsm_classes(w.f)->last_command;
    assign(WIDE, make(INO_ROOT, "volume", S_IFDIR));
    (void)store(make(make(dirs[WEAK], "new", S_IFDIR), "sub", S_IFDIR), "file", SIZE);
    OK(w_rename(&w, dirs[WEAK], "new", dirs[WIDE], "new", 0));
    ck_assert(!walk_is_noticed() && fsm_classes(w.f)->last_command == last_command);
    OK(w_rename(&w, INO_ROOT, "sub", dirs[WIDE], "sub", 0));
    ck_assert(walk_is_noticed());
    DUE(file, WIDE);
    DUE(source, WIDE);
    assign(NARROW, sub);
    ck_assert_uint_gt(fsm_classes(w.f)->last_command, last_command);
    (void)settle();
    DUE(source, NARROW);
    snapshot(true);
    (void)settle();
    ck_assert_uint_eq(class_rows(), 0);
}
END_TEST

START_TEST(moves_do_not_restart_the_scan_of_retained_clones)
{
    const uint64_t source = store(dirs[WEAK], "source", SIZE), sub = make(dirs[WEAK], "sub", S_IFDIR), other = make(sub, "other", S_IFDIR);
    const uint64_t file = store(other, "file", SIZE);
    uint64_t clones[MANY / 10];
    struct class_notices_res res;
    bool found = false;
    unsigned entries;
    char name[16];

    for (unsigned i = 0; i < ARRAY_SIZE(clones); i++) {
        (void)snprintf(name, sizeof(name), "%u", i);
        clones[i] = copy(source, sub, name);
    }
    snapshot(false);
    for (unsigned i = 0; i < ARRAY_SIZE(clones); i++) {
        (void)snprintf(name, sizeof(name), "%u", i);
        purge(sub, name, clones[i]);
    }
    (void)settle();
    OK(w_rename(&w, dirs[WEAK], "sub", dirs[WIDE], "sub", 0));
    entries = settle();
    ck_assert_uint_gt(entries, 2);
    OK(w_rename(&w, dirs[WIDE], "sub", dirs[NARROW], "sub", 0));
    step();
    notices_read = fsm_reclassify_state(w.f).notices;
    OK(w_rename(&w, sub, "other", dirs[WEAK], "other", 0));
    for (unsigned i = 0; i < entries; i++) { /* The tasks must run meanwhile. */
        OK(w_rename(&w, dirs[i % 2], "other", dirs[1 - (i % 2)], "other", 0));
        step();
    }
    OK(fsm_class_notices(w.f, notices_read, &w.a, &res));
    for (uint32_t i = 0; i < res.inos.n; i++)
        found = found || res.inos.items[i] == file;
    ck_assert(found);
}
END_TEST

START_TEST(deep_deleted_trees_stay_within_the_budget)
{
    enum { DEPTH = 30, FILES = 200 };
    const uint64_t source = store(dirs[WEAK], "source", SIZE);
    uint64_t path[DEPTH + 1] = {dirs[WEAK]}, clones[FILES];
    struct fsm_snapshot ended;
    char name[16];

    for (unsigned i = 0; i < DEPTH; i++)
        path[i + 1] = make(path[i], "sub", S_IFDIR);
    for (unsigned i = 0; i < FILES; i++) {
        (void)snprintf(name, sizeof(name), "%u", i);
        clones[i] = copy(source, path[DEPTH - 1], name);
    }
    OK(REQUEST(MSG_SNAPSHOT, snapshot_req, .ino = INO_ROOT, .name = wire_str_of("older")));
    for (unsigned i = 0; i < FILES; i++) {
        (void)snprintf(name, sizeof(name), "%u", i);
        OK(w_rename(&w, path[DEPTH - 1], name, path[DEPTH], name, 0));
    }
    snapshot(false);
    for (unsigned i = 0; i < FILES; i++) {
        (void)snprintf(name, sizeof(name), "%u", i);
        purge(path[DEPTH], name, clones[i]);
    }
    for (unsigned i = DEPTH; i > 0; i--) {
        OK(w_unlink(&w, path[i - 1], "sub", true));
        OK(w_reap(&w, path[i]));
    }
    (void)settle();
    OK(REQUEST(MSG_SNAPSHOT, snapshot_req, .ino = INO_ROOT, .name = wire_str_of("s"), .remove = true));
    while (fsm_snapshot_ended(w.f, &ended)) {
        const uint64_t before = work_done();

        OK(APPLY(CMD_SNAPSHOT_SWEEP, cmd_snapshot_sweep, .k = ended.k));
        ck_assert_uint_lt(work_done() - before, UINT64_C(2) * WORK_BUDGET);
    }
    ck_assert_uint_gt(settle(), 1);
}
END_TEST

/* The pre-image names only the weaker of the two directories. */
START_TEST(a_retained_file_with_hard_links_is_not_weakened)
{
    const uint64_t file = store(dirs[WEAK], "file", SIZE);

    OK(w_link(&w, file, dirs[NARROW], "link"));
    snapshot(false);
    OK(w_unlink(&w, dirs[WEAK], "file", false));
    purge(dirs[NARROW], "link", file);
    (void)settle();
    DUE(file, DEFAULT);
    ck_assert_uint_eq(fsm_class_of_stripes(w.f, file), ids[WEAK]);
}
END_TEST

/* The blocks of a file can arrive before its create. Its directory may have a safer class than the root, or the create may be lost. */
START_TEST(a_file_has_no_class_before_its_create)
{
    const uint64_t next = make(dirs[WIDE], "first", S_IFREG) + 1;

    ck_assert_uint_eq(fsm_class_due(w.f, next), CLASS_DEFAULT | CLASS_PROVISIONAL);
    ck_assert_uint_eq(store(dirs[WIDE], "second", SIZE), next);
    DUE(next, WIDE);
}
END_TEST

/* A restore holds the blocks of the files that it has lost, and they may have had a safer class than the root. */
START_TEST(unused_blocks_stay_as_they_are)
{
    const uint64_t file = store(dirs[WIDE], "file", SIZE);

    purge(dirs[WIDE], "file", file);
    DUE(file, DEFAULT);
    ck_assert_uint_eq(fsm_class_of_stripes(w.f, file), 0);
}
END_TEST

/* A node may postpone the walk, so the files that are named next to it must not depend on it. */
START_TEST(a_walk_hides_no_other_notice)
{
    const uint64_t sub = make(dirs[NARROW], "sub", S_IFDIR);
    const uint64_t before = store(dirs[WEAK], "before", SIZE), after = store(dirs[WEAK], "after", SIZE);
    struct class_notices_res res;

    snapshot(false);
    assign(WEAK, sub);
    OK(w_rename(&w, dirs[WEAK], "before", dirs[WIDE], "before", 0));
    OK(w_unlink(&w, dirs[NARROW], "sub", true));
    OK(w_reap(&w, sub));
    (void)settle();
    OK(w_rename(&w, dirs[WEAK], "after", dirs[WIDE], "after", 0));
    OK(fsm_class_notices(w.f, 0, &w.a, &res));
    ck_assert(res.walk && res.last == 3 && res.inos.n == 2 && res.inos.items[0] == before && res.inos.items[1] == after);
}
END_TEST

START_TEST(a_node_that_has_missed_notices_walks)
{
    struct class_notices_res res;

    (void)store(dirs[WEAK], "f", SIZE);
    for (unsigned i = 0; i <= CLASS_NOTICES_KEPT; i++) {
        w.watermark = w.seq;
        OK(w_rename(&w, dirs[i % 2], "f", dirs[1 - (i % 2)], "f", 0));
    }
    OK(fsm_class_notices(w.f, 1, &w.a, &res));
    ck_assert(!res.walk && res.inos.n && res.last == 1 + res.inos.n);
    OK(fsm_class_notices(w.f, 0, &w.a, &res));
    ck_assert(res.walk && res.last == CLASS_NOTICES_KEPT + 1);
    OK(fsm_class_notices(w.f, CLASS_NOTICES_KEPT + 2, &w.a, &res)); /* The metadata has been restored. */
    ck_assert(res.walk && res.last == CLASS_NOTICES_KEPT + 1);
}
END_TEST

START_TEST(an_upgrade_counts_older_clones_and_links)
{
    uint64_t file, linked, gone;

    finish();
    start_at(LEVEL_CLASSES);
    file = store(dirs[WEAK], "file", SIZE);
    linked = store(dirs[WEAK], "linked", SIZE);
    gone = store(dirs[WIDE], "gone", SIZE);
    (void)copy(file, dirs[DEFAULT], "copy");
    (void)copy(gone, dirs[WIDE], "restored");
    purge(dirs[WIDE], "gone", gone);
    OK(w_link(&w, linked, dirs[NARROW], "link"));
    ck_assert_int_eq(APPLY(CMD_RECLASSIFY, empty_msg, 0), -TC_E_VERSION);
    ck_assert_uint_eq(class_rows(), 0);
    DUE(gone, DEFAULT); /* It stays as it is. */
    OK(APPLY(CMD_LEVEL, cmd_level, .level = LEVEL_NOW));
    UNDECIDED(file);
    UNDECIDED(linked);
    UNDECIDED(gone);
    (void)settle();
    DUE(file, DEFAULT);
    DUE(linked, NARROW);
    DUE(gone, WIDE);
}
END_TEST

/* ---- Random histories, judged by a model that searches all names ---- */

enum { DIRS = 8, SLOTS = 24, OPERATIONS = 600, PADDING = 300 };

static struct {
    struct {
        uint64_t ino;
        int parent, rank; /* -1: the root, and none */
    } dirs[DIRS];
    struct {
        int file, dir; /* The file is -1 if the name does not exist. */
    } slots[SLOTS];
    struct {
        uint64_t ino;
        int source; /* the file whose blocks it has, which may be itself */
        int told;   /* the class that a storage node believes it to have */
    } files[OPERATIONS];
    int n_files;
    uint64_t random;
} m;

static int draw(int n)
{
    m.random = (m.random * UINT64_C(6364136223846793005)) + 1442695040888963407;
    return (int)((m.random >> 33) % (uint64_t)n);
}

static const char *name_of(char kind, int i, char out[16])
{
    (void)snprintf(out, 16, "%c%d", kind, i);
    return out;
}

static uint64_t dir_ino(int dir)
{
    return dir < 0 ? INO_ROOT : m.dirs[dir].ino;
}

/* Returns -1 if nothing uses the file's blocks. */
static int model_rank(int file)
{
    int safest = -1;

    for (int s = 0; s < SLOTS; s++) {
        int dir = m.slots[s].dir;

        if (m.slots[s].file < 0 || m.files[m.slots[s].file].source != file)
            continue;
        while (dir >= 0 && m.dirs[dir].rank < 0)
            dir = m.dirs[dir].parent;
        safest = MAX(safest, dir < 0 ? WEAK : m.dirs[dir].rank);
    }
    return safest;
}

static void fill_slot(int s, int dir)
{
    const int other = m.slots[draw(SLOTS)].file, how = other < 0 ? 0 : draw(3), file = how == 2 ? other : m.n_files++;
    char name[16];

    if (how == 2) {
        OK(w_link(&w, m.files[other].ino, dir_ino(dir), name_of('f', s, name)));
    } else if (how == 1) {
        m.files[file].ino = make(dir_ino(dir), name_of('f', s, name), S_IFREG);
        m.files[file].source = share(m.files[file].ino, m.files[other].ino) == 0 ? m.files[other].source : -1;
    } else {
        m.files[file].ino = store(dir_ino(dir), name_of('f', s, name), SIZE);
        m.files[file].source = file;
    }
    m.slots[s].file = file;
    m.slots[s].dir = dir;
    if (how == 0)
        m.files[file].told = model_rank(file);
}

static void random_operation(void)
{
    const int s = draw(SLOTS), dir = draw(DIRS), to = draw(DIRS + 1) - 1, what = draw(10);
    char name[16];

    if (what == 0) {
        m.dirs[dir].rank = draw(RANKS);
        assign((enum rank)m.dirs[dir].rank, dir_ino(dir));
        for (int i = 0; i < m.n_files; i++)
            m.files[i].told = -1; /* The nodes walk. */
    } else if (what <= 2) {
        if (w_rename(&w, dir_ino(m.dirs[dir].parent), name_of('d', dir, name), dir_ino(to), name, 0) == 0)
            m.dirs[dir].parent = to;
    } else if (m.slots[s].file < 0) {
        fill_slot(s, to);
    } else if (what <= 5) {
        purge(dir_ino(m.slots[s].dir), name_of('f', s, name), m.files[m.slots[s].file].ino);
        m.slots[s].file = -1;
    } else {
        OK(w_rename(&w, dir_ino(m.slots[s].dir), name_of('f', s, name), dir_ino(to), name, 0));
        m.slots[s].dir = to;
    }
}

/* A class is never too weak. Once the work is done it is exact, and a node that follows the notices knows it. */
static void judge(void)
{
    const struct reclassify_state state = fsm_reclassify_state(w.f);
    const uint64_t from = notices_read;

    for (int i = 0; i < m.n_files; i++) {
        const int rank = m.files[i].source == i ? model_rank(i) : -1;
        uint64_t due;
        int found = 0;

        if (rank < 0)
            continue;
        due = fsm_class_due(w.f, m.files[i].ino);
        notices_read = from;
        if (due == CLASS_PROVISIONAL) {
            ck_assert(state.undecided);
            m.files[i].told = noticed(m.files[i].ino) ? -1 : m.files[i].told;
            continue;
        }
        while (ids[found] != due)
            ck_assert_int_lt(++found, RANKS);
        ck_assert_int_ge(found, rank);
        if (noticed(m.files[i].ino) || m.files[i].told < 0 || found == DEFAULT)
            m.files[i].told = found;
        if (!state.has_work) {
            ck_assert_int_eq(found, rank);
            ck_assert_int_eq(m.files[i].told, rank);
        }
    }
    notices_read = state.notices;
}

/* With @restarts, the server forgets its caches before every operation. */
static void run_history(int seed, bool restarts)
{
    char name[16];

    memset(&m, 0, sizeof(m));
    m.random = (uint64_t)seed;
    for (int d = 0; d < DIRS; d++) {
        m.dirs[d].ino = make(INO_ROOT, name_of('d', d, name), S_IFDIR);
        m.dirs[d].parent = m.dirs[d].rank = -1;
        for (int i = 0; i < PADDING; i++) /* A directory then takes more than one entry. */
            (void)make(m.dirs[d].ino, name_of('p', i, name), S_IFIFO);
    }
    for (int s = 0; s < SLOTS; s++)
        m.slots[s].file = -1;
    for (int i = 0; i < OPERATIONS; i++) {
        if (restarts)
            world_reopen(&w);
        random_operation();
        if (i % 40 == 39) { /* Directories that have their own class would stop all inheritance. */
            for (int d = 2; d < DIRS; d++) {
                OK(APPLY(CMD_CLASS, cmd_class, .req = {.op = CLASS_SET, .ino = dir_ino(d)}, .has_req = true));
                m.dirs[d].rank = -1;
            }
            for (int k = 0; k < m.n_files; k++)
                m.files[k].told = -1;
        }
        judge();
        for (int steps = draw(4); steps > 0 && fsm_reclassify_state(w.f).has_work; steps--) {
            step();
            judge();
        }
    }
    for (int s = 0; s < SLOTS; s++) {
        if (m.slots[s].file >= 0)
            purge(dir_ino(m.slots[s].dir), name_of('f', s, name), m.files[m.slots[s].file].ino);
    }
    (void)settle();
    ck_assert_uint_eq(class_rows(), 0);
}

START_TEST(random_histories)
{
    run_history(_i, false);
}
END_TEST

START_TEST(restarts_change_no_row)
{
    struct world first;
    struct kv_iter *a, *b;

    run_history(0, false);
    first = w;
    start();
    run_history(0, true);
    ck_assert_uint_eq(w.index, first.index);
    a = kv_iter_new(first.kv, NULL, slice_of("b", 1), slice_of("\xff", 1));
    b = kv_iter_new(w.kv, NULL, slice_of("b", 1), slice_of("\xff", 1));
    for (; kv_iter_valid(a) && kv_iter_valid(b); kv_iter_next(a), kv_iter_next(b))
        ck_assert(slice_cmp(kv_iter_key(a), kv_iter_key(b)) == 0 && slice_cmp(kv_iter_value(a), kv_iter_value(b)) == 0);
    ck_assert(!kv_iter_valid(a) && !kv_iter_valid(b));
    kv_iter_free(a);
    kv_iter_free(b);
    world_close(&first);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {the_safest_clone_decides, the_order_follows_edits_and_removals,
                                  a_copy_inherits_the_blocks_of_its_original,
                                  a_copy_into_the_default_class_gets_its_own_replicas, snapshots_keep_the_class_of_deleted_files,
                                  previous_versions_claim_nothing, trees_keep_their_class_outside_the_namespace,
                                  an_upload_has_no_class_until_it_is_renamed, many_clones_cost_no_more_than_one,
                                  only_large_files_that_change_their_class_are_noticed, a_node_that_has_missed_notices_walks,
                                  an_upgrade_counts_older_clones_and_links, stripes_get_the_safest_code_among_the_users,
                                  a_snapshot_keeps_the_claim_of_a_truncated_clone, the_trash_keeps_the_claim_of_a_truncated_clone,
                                  a_restore_without_snapshots_ends_their_claims, a_clone_into_the_default_class_is_counted_or_refused,
                                  a_name_in_the_default_class_hides_no_code_of_a_clone, a_retained_file_that_changes_its_class_is_noticed,
                                  a_retained_directory_that_changes_its_class_starts_a_walk, a_file_has_no_class_before_its_create,
                                  a_class_that_ends_with_its_directory_starts_a_walk, restarts_change_no_row,
                                  the_end_of_a_directory_without_a_class_starts_a_walk, a_walk_hides_no_other_notice,
                                  a_move_starts_a_walk_only_if_snapshots_may_have_files_below_it,
                                  a_retained_file_with_hard_links_is_not_weakened, moves_do_not_restart_the_scan_of_retained_clones,
                                  deep_deleted_trees_stay_within_the_budget, a_file_is_noticed_before_its_first_commit,
                                  unused_blocks_stay_as_they_are};
    Suite *suite = suite_create("fsm-class-sharing");
    TCase *all = tcase_create("all");
    SRunner *runner = srunner_create(suite);

    tcase_add_checked_fixture(all, start, finish);
    tcase_set_timeout(all, 60);
    for (size_t i = 0; i < ARRAY_SIZE(tests); i++)
        tcase_add_test(all, tests[i]);
    tcase_add_loop_test(all, random_histories, 0, 10);
    suite_add_tcase(suite, all);
    srunner_run_all(runner, CK_ENV);
    srunner_free(runner);
    return 0;
}
