/* SPDX-License-Identifier: Apache-2.0 */
/* Tests storage classes and layouts in the metadata state machine, and their way into the map (PROTOCOL 23). */
#include <check.h>
#include <sys/stat.h>

#include "common/wire/messages/replication.h"
#include "common/wire/messages/schedule.h"
#include "meta/class/class.h"
#include "unit/fsm-world.h"

/* Nodes 1 to 3 are SSDs with the placement table, 4 to 6 hard disks with the layouts, and 7 is a spare one. */
enum { GROUPS = 8, NODES = 7, SPARE = 7, SUCCESSOR = 40 };

#define OK(call) ck_assert_int_eq(call, 0)
#define FAILS(error, call) ck_assert_int_eq(call, -TC_E_##error)
#define SET(...) ((struct wire_u64s){(uint64_t[]){__VA_ARGS__}, ARRAY_SIZE(((uint64_t[]){__VA_ARGS__}))})
#define NONE ((struct wire_u64s){0})
#define APPLY(type, body, ...) apply(type, &body##_schema, &(struct body){__VA_ARGS__})

static const struct layout_shape coded = {2, 1, DISK_HDD}, copied = {1, 2, DISK_HDD};
static struct world w;
static struct map *follower; /* It gets every change as a delta. */

static void assert_same_classes(const struct classes *a, const struct classes *b)
{
    struct wire_bin x = classes_encode(a, 0, &w.a), y = classes_encode(b, 0, &w.a);

    ck_assert(x.n == y.n && (!x.n || memcmp(x.p, y.p, x.n) == 0));
}

/* After every entry, the map and the rows must agree with the state in memory. */
static int apply(uint32_t type, const struct wire_schema *schema, const void *body)
{
    const int r = world_apply(&w, type, schema, body);
    struct cluster_map delta;

    fsm_map(w.f, follower->epoch, &w.a, &delta);
    OK(map_apply(follower, &delta));
    assert_same_classes(follower->classes, fsm_classes(w.f));
    world_reopen(&w);
    assert_same_classes(follower->classes, fsm_classes(w.f));
    return r;
}

static int enroll(uint64_t store, uint32_t node, uint32_t level)
{
    return APPLY(CMD_STORE_REGISTER, store_register_req, .store = store, .start = 1, .node = node, .endpoint = wire_str_of("tcp://s:1"),
                 .empty = true, .level = level);
}

static void move(struct wire_u64s groups, struct wire_u64s voters, struct wire_u64s next)
{
    struct pg_move m = {.pgs = groups, .voters = voters, .next = next};

    OK(APPLY(CMD_PG_UPDATE, cmd_pg_update, .moves = {&m, 1}));
}

static int define_on(enum class_op op, const char *name, struct layout_shape shape, struct wire_u64s set)
{
    const struct class_req req = {.op = op, .name = wire_str_of(name), .shape = shape, .has_shape = true};
    uint64_t holders[GROUPS * PG_VOTERS_MAX];
    struct node_kind kinds[NODES];

    for (uint32_t i = 0; i < GROUPS * set.n; i++)
        holders[i] = set.items[i % set.n];
    for (uint32_t i = 0; i < NODES; i++)
        kinds[i] = (struct node_kind){.store = NODES - i, .kind = NODES - i <= 3 ? DISK_SSD : DISK_HDD};
    return APPLY(CMD_CLASS, cmd_class, .req = req, .has_req = true, .holders = {holders, GROUPS * set.n}, .kinds = {kinds, NODES});
}

static int define(enum class_op op, const char *name, struct layout_shape shape)
{
    return define_on(op, name, shape, SET(4, 5, 6));
}

static int remove_class(const char *name, const char *into)
{
    return APPLY(CMD_CLASS, cmd_class, .req = {.op = CLASS_REMOVE, .name = wire_str_of(name), .into = wire_str_of(into)}, .has_req = true);
}

/* This does not reopen the state machine, which would hide outdated shortcuts in its cache. */
static int assign(const char *name, uint64_t dir)
{
    const struct cmd_class cmd = {.req = {.op = CLASS_SET, .name = wire_str_of(name), .ino = dir}, .has_req = true};

    return world_apply(&w, CMD_CLASS, &cmd_class_schema, &cmd);
}

static int admin(uint32_t node, uint32_t what)
{
    return APPLY(CMD_STORE_ADMIN, node_admin_req, .node = node, .admin = what);
}

static void report_empty(uint64_t layout, uint64_t changed)
{
    struct empty_layout empty = {layout, changed};

    OK(APPLY(CMD_LAYOUTS, cmd_layouts, .empty = {&empty, 1}));
}

static uint64_t number_of(const char *name)
{
    return class_by_name(fsm_classes(w.f), wire_str_of(name))->id;
}

static const struct layout *layout_at(uint32_t i)
{
    ck_assert_uint_lt(i, layout_count(fsm_classes(w.f)));
    return &fsm_classes(w.f)->layouts[i];
}

static void assert_group(uint32_t number, struct wire_u64s voters, struct wire_u64s next)
{
    const struct map_pg *g = &layout_at(0)->groups[number];

    ck_assert_uint_eq(g->n, voters.n);
    ck_assert_uint_eq(g->n_next, next.n);
    for (uint32_t i = 0; i < voters.n; i++)
        ck_assert_uint_eq(g->voters[i], voters.items[i]);
    for (uint32_t i = 0; i < next.n; i++)
        ck_assert_uint_eq(g->next[i], next.items[i]);
}

static uint64_t make(uint64_t parent, const char *name, uint32_t type)
{
    OK(w_make(&w, parent, name, type | 0777, 0));
    return w.entry.attr.ino;
}

static void start(void)
{
    follower = map_new();
    w.snapshots = true;
    world_open(&w, false);
    world_format(&w, 1);
    w.session = 1;
    for (uint32_t node = 1; node <= NODES; node++)
        OK(enroll(node, node, 0));
    move(SET(0, 1, 2, 3, 4, 5, 6, 7), SET(1, 2, 3), NONE);
    OK(APPLY(CMD_LEVEL, cmd_level, .level = LEVEL_CLASSES - 1));
    FAILS(VERSION, define(CLASS_ADD, "archive", coded));
    OK(APPLY(CMD_LEVEL, cmd_level, .level = LEVEL_NOW));
    FAILS(INVAL, define_on(CLASS_ADD, "archive", coded, SET(4, 5, 4)));
    ck_assert(!fsm_classes(w.f) && !follower->classes);
    OK(define(CLASS_ADD, "archive", coded));
}

static void finish(void)
{
    map_free(follower);
    world_close(&w);
}

START_TEST(refusals_change_nothing)
{
    static const struct layout_shape invalid[] = {{0, 2, 0}, {3, 0, 0}, {6, 2, 0}, {1, 3, 0}, {UINT32_MAX, 2, 0}, {2, 1, DISK_KINDS}};
    static const char *const names[] = {"", "1st", "Upper", "a b", "a\033[2J", "abcdefghijklmnopqrstuvwxyz0123456"};
    const uint64_t epoch = fsm_map_epoch(w.f);

    for (size_t i = 0; i < ARRAY_SIZE(invalid); i++)
        FAILS(INVAL, define(CLASS_EDIT, "archive", invalid[i]));
    for (size_t i = 0; i < ARRAY_SIZE(names); i++)
        FAILS(INVAL, define(CLASS_ADD, names[i], coded));
    FAILS(EXIST, define(CLASS_ADD, "archive", copied));
    FAILS(EXIST, define(CLASS_ADD, "default", coded));
    FAILS(INVAL, define(CLASS_EDIT, "default", coded));
    FAILS(NOENT, define(CLASS_EDIT, "other", coded));
    FAILS(AGAIN, define_on(CLASS_EDIT, "archive", copied, SET(4, 5, 99)));
    FAILS(AGAIN, define_on(CLASS_EDIT, "archive", copied, NONE));
    FAILS(INVAL, remove_class("default", "archive"));
    FAILS(INVAL, remove_class("archive", "archive"));
    FAILS(NOENT, remove_class("archive", "other"));
    FAILS(INVAL, APPLY(CMD_REPLICATION, replication_req, .to = {1, 1, 1}, .has_to = true));
    FAILS(VERSION, enroll(1, 1, LEVEL_CLASSES - 1));
    ck_assert_uint_eq(fsm_map_epoch(w.f), epoch);
}
END_TEST

START_TEST(compression_changes_without_a_new_layout)
{
    const struct class_req req = {.op = CLASS_EDIT, .name = wire_str_of("archive"), .shape = coded, .has_shape = true,
                                  .uncompressed = true};

    OK(APPLY(CMD_CLASS, cmd_class, .req = req, .has_req = true));
    ck_assert(follower->classes->items[0].uncompressed && layout_count(follower->classes) == 1);
    FAILS(EXIST, define(CLASS_ADD, "archive", coded));
    OK(define(CLASS_EDIT, "archive", coded));
    ck_assert(!follower->classes->items[0].uncompressed);
}
END_TEST

START_TEST(classes_and_layouts_are_limited)
{
    char name[] = "a";

    for (unsigned i = 1; i < CLASSES_MAX; i++, name[0]++)
        OK(define(CLASS_ADD, name, coded));
    FAILS(LIMIT, define(CLASS_ADD, name, coded));
    for (unsigned i = CLASSES_MAX; i < LAYOUTS_MAX; i++)
        OK(define(CLASS_EDIT, "archive", i % 2 ? coded : copied));
    FAILS(LIMIT, define(CLASS_EDIT, "a", copied));
    OK(define(CLASS_ADD, "a", coded)); /* A repeated command succeeds. */
    OK(remove_class("a", "b"));
    ck_assert_uint_eq(groups_count(fsm_groups(w.f)), (uint64_t)GROUPS * (1 + LAYOUTS_MAX));
}
END_TEST

START_TEST(only_a_closed_and_unchanged_layout_is_removed)
{
    const uint64_t first = layout_at(0)->id;
    uint64_t reported;

    report_empty(first, layout_at(0)->changed);
    OK(define(CLASS_EDIT, "archive", copied));
    ck_assert(layout_at(0)->closed && layout_at(0)->groups[GROUPS - 1].epoch == 2);
    ck_assert_ptr_eq(layout_of_class(fsm_classes(w.f), number_of("archive")), layout_at(1));
    reported = layout_at(0)->changed;
    move(SET(group_id(first, 0)), SET(4, 5, 6), SET(4, SPARE, 6));
    report_empty(first, reported);
    ck_assert_uint_eq(layout_at(0)->id, first);
    report_empty(first, layout_at(0)->changed);
    ck_assert(!layout_by_id(fsm_classes(w.f), first));
    move(SET(group_id(first, 0)), SET(4, SPARE, 6), NONE); /* A late move finds no group. */
    OK(define(CLASS_EDIT, "archive", coded));
    ck_assert(layout_at(1)->id > layout_at(0)->id && layout_at(0)->id > first);
}
END_TEST

START_TEST(holders_stay_at_their_positions)
{
    const struct wire_u64s group = SET(group_id(layout_at(0)->id, 3));

    move(group, SET(4, 5, 6), SET(5, 4, 6));
    move(group, SET(4, 5, 6), SET(SPARE, 4, 6));
    move(group, SET(4, 5, 6), SET(4, 5));
    move(group, SET(4, 5, 6), SET(4, 5, 6, SPARE));
    move(group, SET(6, 5, 4), NONE);
    ck_assert_uint_eq(layout_at(0)->groups[3].epoch, 1);
    move(group, SET(4, 5, 6), SET(SPARE, 5, 6));
    move(group, SET(4, 5, 6), SET(4, SPARE, 6)); /* A new holder can be reassigned. */
    move(group, SET(SPARE, 4, 6), NONE);
    assert_group(3, SET(4, 5, 6), SET(4, SPARE, 6));
    move(group, SET(4, SPARE, 6), NONE);
    assert_group(3, SET(4, SPARE, 6), NONE);
    assert_group(2, SET(4, 5, 6), NONE);
    ck_assert_uint_eq(fsm_pg(w.f, 3)->epoch, 1);
}
END_TEST

START_TEST(a_replaced_holder_is_remembered_and_can_return)
{
    OK(enroll(SUCCESSOR, 4, LEVEL_NOW));
    assert_group(0, SET(4, 5, 6), SET(SUCCESSOR, 5, 6));
    move(SET(group_id(layout_at(0)->id, 1)), SET(SUCCESSOR, 5, 6), NONE);
    move(SET(group_id(layout_at(0)->id, 2)), SET(4, 5, 6), SET(SPARE, SUCCESSOR, 6));
    OK(APPLY(CMD_STORE_STATE, store_info, .store = 4, .state = STORE_BACK));
    assert_group(0, SET(4, 5, 6), NONE);
    assert_group(1, SET(SUCCESSOR, 5, 6), SET(4, 5, 6));
    assert_group(2, SET(4, 5, 6), NONE);
    ck_assert(fsm_store(w.f, SUCCESSOR));
    move(SET(group_id(layout_at(0)->id, 1)), SET(4, 5, 6), NONE);
    ck_assert(!fsm_store(w.f, SUCCESSOR));
}
END_TEST

START_TEST(drains_and_removals_fit_every_table)
{
    FAILS(BUSY, admin(4, STORE_REMOVE));
    OK(admin(1, STORE_DRAIN));
    OK(admin(1, STORE_IN));
    OK(define(CLASS_EDIT, "default", (struct layout_shape){.disks = DISK_SSD}));
    FAILS(QUORUM_LOST, admin(1, STORE_DRAIN));
    OK(admin(SPARE, STORE_DRAIN));
    FAILS(QUORUM_LOST, admin(4, STORE_DRAIN));
    OK(admin(SPARE, STORE_REMOVE));
    ck_assert_uint_eq(fsm_classes(w.f)->n_kinds, NODES - 1);
}
END_TEST

START_TEST(a_delta_omits_unchanged_tables)
{
    struct classes *decoded;
    const uint64_t before = fsm_map_epoch(w.f);
    struct wire_bin delta;

    OK(define(CLASS_ADD, "bulk", copied));
    delta = classes_encode(fsm_classes(w.f), before, &w.a);
    ck_assert_uint_lt(delta.n, classes_encode(fsm_classes(w.f), 0, &w.a).n);
    FAILS(STALE_MAP, classes_decode(delta, NULL, &decoded));
}
END_TEST

START_TEST(files_inherit_their_class)
{
    const uint64_t top = make(INO_ROOT, "top", S_IFDIR), middle = make(top, "middle", S_IFDIR), deep = make(middle, "deep", S_IFDIR);
    const uint64_t file = make(deep, "file", S_IFREG), deleted = file + 1000;

    OK(define(CLASS_ADD, "bulk", copied));
    ck_assert_uint_eq(fsm_class_of(w.f, file), CLASS_DEFAULT);
    OK(assign("archive", top));
    ck_assert_uint_eq(fsm_class_of(w.f, file), number_of("archive"));
    OK(assign("default", middle));
    OK(assign("bulk", INO_ROOT));
    ck_assert_uint_eq(fsm_class_of(w.f, file), CLASS_DEFAULT);
    ck_assert_uint_eq(fsm_class_of(w.f, deleted), number_of("bulk"));
    OK(assign("", middle));
    ck_assert_uint_eq(fsm_class_of(w.f, file), number_of("archive"));
    OK(w_rename(&w, top, "middle", INO_ROOT, "middle", 0));
    ck_assert_uint_eq(fsm_class_of(w.f, file), number_of("bulk"));
    FAILS(NOTDIR, assign("bulk", file));
    FAILS(NOENT, assign("bulk", deleted));
    FAILS(NOENT, assign("other", top));
    FAILS(ROFS, assign("bulk", top | INO_VIEW));

    OK(assign("", INO_ROOT));
    OK(remove_class("archive", "bulk"));
    OK(define(CLASS_ADD, "archive", coded)); /* This is another class with the same name. */
    ck_assert_uint_eq(fsm_class_of(w.f, top), number_of("bulk"));
    OK(remove_class("bulk", "archive"));
    for (uint32_t i = 0; i < layout_count(fsm_classes(w.f)); i++)
        ck_assert_uint_eq(layout_at(i)->class_id, number_of("archive"));
    ck_assert_uint_eq(fsm_class_of(w.f, top), number_of("archive"));

    OK(remove_class("archive", "default"));
    OK(define(CLASS_ADD, "next", coded)); /* It gets the layouts that have no successor, but not the directories. */
    ck_assert_uint_eq(layout_at(0)->class_id, number_of("next"));
    ck_assert_uint_eq(fsm_class_of(w.f, top), CLASS_DEFAULT);
}
END_TEST

START_TEST(deleted_files_keep_their_class)
{
    const uint64_t dir = make(INO_ROOT, "dir", S_IFDIR), before = fsm_classes(w.f)->last_command;
    uint64_t file;

    OK(assign("archive", dir));
    ck_assert_uint_eq(fsm_classes(w.f)->last_command, before); /* It is empty, so no node walks. */
    ck_assert_uint_eq(class_dir_next(w.f, 0), dir);
    file = make(dir, "file", S_IFREG);
    OK(assign("archive", dir));
    ck_assert_uint_gt(fsm_classes(w.f)->last_command, before);
    OK(w_unlink(&w, dir, "file", false));
    OK(w_unlink(&w, INO_ROOT, "dir", true));
    OK(w_reap(&w, dir));
    world_reopen(&w);
    ck_assert_uint_eq(fsm_class_of(w.f, file), number_of("archive"));
    ck_assert_uint_eq(class_dir_next(w.f, 0), UINT64_MAX);
}
END_TEST

static void take_scheduled_snapshots(uint64_t dir)
{
    OK(APPLY(MSG_SNAPSHOT, snapshot_req, .ctx = world_ctx(&w), .ino = dir, .name = wire_str_of(""), .has_schedule = true,
             .schedule.hourly = 24));
    for (unsigned hour = 0; hour < 2; hour++) {
        w.now += 3600 * NS_PER_S;
        OK(APPLY(CMD_SCHEDULE, cmd_schedule, .dir = dir));
    }
}

START_TEST(snapshots_give_way_only_on_their_own_disks)
{
    const uint64_t dirs[] = {make(INO_ROOT, "cold", S_IFDIR), make(INO_ROOT, "hot", S_IFDIR)};
    struct cmd_schedule spare;
    uint32_t cursor = 0;

    OK(assign("archive", dirs[0]));
    for (size_t i = 0; i < ARRAY_SIZE(dirs); i++) {
        ck_assert(!fsm_schedule_spare_on(w.f, 1U << DISK_SSD, &cursor, &spare));
        take_scheduled_snapshots(dirs[i]);
    }
    ck_assert(fsm_schedule_spare_on(w.f, 1U << DISK_SSD, &cursor, &spare) && spare.dir == dirs[1]);
    ck_assert(fsm_schedule_spare_on(w.f, 1U << DISK_HDD, &cursor, &spare) && spare.dir == dirs[0]);
}
END_TEST

START_TEST(snapshots_of_the_root_give_way_on_all_disks)
{
    struct cmd_schedule spare;
    uint32_t cursor = 0;

    OK(assign("archive", INO_ROOT));
    OK(assign("default", make(INO_ROOT, "database", S_IFDIR)));
    take_scheduled_snapshots(INO_ROOT);
    ck_assert(fsm_schedule_spare_on(w.f, 1U << DISK_SSD, &cursor, &spare));
    ck_assert(fsm_schedule_spare_on(w.f, 1U << DISK_HDD, &cursor, &spare));
}
END_TEST

static uint64_t evictable(enum disk_kind kind)
{
    struct fsm_shortage need = {.now = w.now, .wanted = UINT64_MAX, .kinds = 1U << kind};
    uint64_t pairs[2 * TRASH_PAIRS_MAX];

    return fsm_trash_evict(w.f, &need, pairs, TRASH_PAIRS_MAX) ? need.freed : 0;
}

START_TEST(trash_gives_way_only_on_its_own_disks)
{
    OK(define(CLASS_EDIT, "default", (struct layout_shape){.disks = DISK_SSD}));
    OK(assign("archive", INO_ROOT));
    OK(APPLY(MSG_TRASH, trash_req, .ctx = world_ctx(&w), .op = TRASH_KEEP, .dir = INO_ROOT, .keep = 3600));
    for (char name[] = "a"; name[0] <= 'f'; name[0]++) {
        OK(w_truncate(&w, make(INO_ROOT, name, S_IFREG), name[0] == 'f' ? BLOCK_SIZE : CHUNK_SIZE, 0));
        OK(w_unlink(&w, INO_ROOT, name, false));
    }
    ck_assert_uint_eq(evictable(DISK_SSD), BLOCK_SIZE);
    ck_assert_uint_eq(evictable(DISK_HDD), UINT64_C(5) * CHUNK_SIZE);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {refusals_change_nothing, classes_and_layouts_are_limited, only_a_closed_and_unchanged_layout_is_removed,
                                  holders_stay_at_their_positions, a_replaced_holder_is_remembered_and_can_return,
                                  drains_and_removals_fit_every_table, a_delta_omits_unchanged_tables, files_inherit_their_class,
                                  compression_changes_without_a_new_layout, deleted_files_keep_their_class,
                                  snapshots_give_way_only_on_their_own_disks, trash_gives_way_only_on_its_own_disks,
                                  snapshots_of_the_root_give_way_on_all_disks};
    Suite *suite = suite_create("fsm-classes");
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
