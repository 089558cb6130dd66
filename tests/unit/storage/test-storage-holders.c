/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A storage node as a holder (PROTOCOL 23.3): its reports, its fragment table, and its look at the replicas of a chunk. The node HOLDER
 * belongs to no placement group unless a test says so.
 */
#include <stdio.h>

#include "common/base/log.h"
#include "common/env/vfs_tree.h"
#include "common/store/kv_mem.h"
#include "common/wire/groups.h"
#include "unit/storage-world.h"
#include "storage/chunks/chunk_fragments.h"
#include "storage/chunks/chunk_impl.h"
#include "storage/repair/look.h"
#include "storage/stripes/repair/fragment_repair.h"

enum { HOLDER = 4, FIRST_LAYOUT = 2, INO = 10, FILE_NUMBER = 7, ROW_BYTES = 40 << 10, PLACEHOLDER_BYTES = 24 };

static struct world *w;
static struct classes classes;
static struct map_pg tables[LAYOUTS_MAX][LAYOUT_GROUPS_MAX];
static struct wire_arena arena;

static struct { /* by the leader, from HOLDER */
    uint64_t ready[LAYOUTS_MAX][LAYOUT_GROUPS_MAX];
    uint32_t held, pgs_ready, holders_ready, empty; /* in the last heartbeat; `empty` has a bit for each layout */
    uint32_t ever_empty;
    bool ever_idle, ever_held;
} heard;

static void on_beat(int node, const struct store_beat_req *req)
{
    if (node != HOLDER)
        return;
    heard.pgs_ready = heard.empty = 0;
    for (uint32_t i = 0; i < req->ready.n; i++) {
        const struct pg_ready *r = &req->ready.items[i];

        ASSERT(r->epoch <= req->map_epoch);
        if (group_layout(r->pg))
            heard.ready[group_layout(r->pg) - FIRST_LAYOUT][group_number(r->pg)] = r->epoch;
        else
            heard.pgs_ready++;
    }
    for (uint32_t i = 0; i < req->empty_layouts.n; i++)
        heard.empty |= 1U << (req->empty_layouts.items[i] - FIRST_LAYOUT);
    heard.holders_ready = req->ready.n - heard.pgs_ready;
    heard.held = req->held_groups;
    heard.ever_empty |= heard.empty;
    heard.ever_idle = heard.ever_idle || !heard.held;
    heard.ever_held = heard.ever_held || heard.held;
}

static void setup(void)
{
    w = world_new(1, STORES);
    w->leader.on_beat = on_beat;
    w->leader.epoch += LAYOUTS_MAX;
}

static void teardown(void)
{
    world_free(w);
    wire_arena_fini(&arena);
}

/* Publishes @n layouts, all closed but the first. Each group has the nodes 1 and @second, which @next replaces unless it is 0. */
static void publish(uint32_t n, uint32_t groups, int second, int next)
{
    const uint64_t epoch = ++w->leader.epoch, *stores = w->leader.stores;

    classes = (struct classes){.items = {{.id = FIRST_LAYOUT, .name = "cold"}}, .n = 1, .n_layouts = n};
    for (uint32_t i = 0; i < n; i++) {
        classes.layouts[i] = (struct layout){.id = FIRST_LAYOUT + i, .class_id = FIRST_LAYOUT, .changed = epoch, .shape = {.k = 1, .m = 1},
                                             .closed = i > 0, .n_groups = groups, .groups = tables[i]};
        for (uint32_t g = 0; g < groups; g++)
            tables[i][g] = (struct map_pg){.epoch = epoch, .n = 2, .voters = {stores[1], stores[second]}, .n_next = next ? 2 : 0,
                                           .next = {stores[1], stores[next]}};
    }
    w->leader.classes = classes_encode(&classes, 0, &arena);
    world_settle(w);
    world_run(w, 2000);
}

static void restart(void)
{
    world_kill(w, HOLDER);
    world_start(w, HOLDER);
}

/* ---- transitions ---- */

static void expect_all_reported(void)
{
    uint32_t missing = 0;

    memset(&heard, 0, sizeof heard); /* A new leader knows nothing. */
    for (unsigned beat = 0; beat < 2 * LAYOUTS_MAX; beat++) {
        world_run(w, 250);
        ck_assert_uint_eq(heard.pgs_ready, PGS);
    }
    FOR_EACH_HOLDER_GROUP(it, &classes)
        missing += heard.ready[it.layout->id - FIRST_LAYOUT][group_number(it.id)] != it.group->epoch;
    ck_assert_uint_eq(missing, 0);
}

START_TEST(every_transition_is_reported_repeatedly)
{
    world_place(w, (int[]){1, 2, 3, 0}, (int[]){1, 2, HOLDER, 0});
    publish(LAYOUTS_MAX, LAYOUT_GROUPS_MAX, 2, HOLDER);
    expect_all_reported();
    expect_all_reported();
    ck_assert_uint_eq(heard.held, PGS + LAYOUTS_MAX * LAYOUT_GROUPS_MAX);
}
END_TEST

START_TEST(a_node_without_placement_groups_joins_and_leaves)
{
    static const struct {
        int second, next;
        uint32_t ready, held;
    } steps[] = {{2, 0, 0, 0}, {2, HOLDER, PGS, PGS}, {HOLDER, 0, 0, PGS}, {HOLDER, 3, 0, PGS}, {3, 0, 0, 0}};

    for (size_t i = 0; i < ARRAY_SIZE(steps); i++) {
        publish(1, PGS, steps[i].second, steps[i].next);
        ck_assert_uint_eq(heard.holders_ready, steps[i].ready);
        ck_assert_uint_eq(heard.held, steps[i].held);
    }
    ck_assert_uint_eq(heard.ever_empty, 0);
}
END_TEST

START_TEST(a_drained_node_stays_empty_while_others_move)
{
    publish(1, PGS, 2, 0);
    heard.ever_held = false;
    for (unsigned i = 0; i < 10; i++) {
        classes.layouts[0].changed = ++w->leader.epoch;
        w->leader.classes = classes_encode(&classes, 0, &arena);
        world_run(w, 250);
    }
    ck_assert(!heard.ever_held);
}
END_TEST

static void republish(void)
{
    w->leader.epoch++;
    for (uint32_t i = 0; i < classes.n_layouts; i++)
        classes.layouts[i].changed = w->leader.epoch;
    w->leader.classes = classes_encode(&classes, 0, &arena);
}

START_TEST(endangered_groups_are_copied_first)
{
    const uint32_t endangered = LAYOUT_GROUPS_MAX - 1;

    publish(1, LAYOUT_GROUPS_MAX, 2, 0);
    for (struct map_pg *g = tables[0]; g < tables[0] + LAYOUT_GROUPS_MAX; g++) {
        g->epoch++;
        g->n_next = 2;
        g->next[1] = w->leader.stores[HOLDER];
    }
    tables[0][endangered].voters[1] = UINT64_MAX;
    republish();
    while (!holder_has_copied(w->server[HOLDER], group_id(FIRST_LAYOUT, endangered)))
        world_run(w, 1);
    ck_assert_uint_gt(recovery_backlog(w->server[HOLDER]).groups, LAYOUT_GROUPS_MAX / 2);
}
END_TEST

/* While the node is down, the groups advance by 0 to 3 epochs. In the second run, there is also a restore. */
START_TEST(missed_epochs_open_a_gap_only_after_a_pause)
{
    publish(1, PGS, HOLDER, 0);
    world_kill(w, 1);
    restart();
    for (uint32_t g = 0; g < PGS; g++)
        tables[0][g].epoch += g + (_i ? MAP_LEAP : 0);
    classes.paused_at = _i ? w->leader.epoch : 0;
    republish();
    world_settle(w);
    for (uint32_t g = 0; g < PGS; g++)
        ck_assert_msg(holder_has_gap(w->server[HOLDER], group_id(FIRST_LAYOUT, g)) == (_i && g == 3), "after %u epochs", g);
}
END_TEST

/* ---- the fragment table ---- */

static struct chunk_store *store(void)
{
    return storage_server_chunks(w->server[HOLDER]);
}

static struct fragment_key fragment(uint32_t layout, uint32_t group, uint64_t stripe)
{
    return (struct fragment_key){.group = group_id(FIRST_LAYOUT + layout, group), .ino = INO, .stripe = {stripe, UINT64_MAX}};
}

static void put_file(struct fragment_key key)
{
    char name[FRAGMENT_NAME_SIZE];

    fragment_file_name(&key, FILE_NUMBER, name);
    ck_assert_int_eq(vfs_write_text(store()->vfs, store()->file_dirs[group_number(key.group)], name, "data"), 0);
}

static void set_row(struct fragment_key key, bool present)
{
    static const uint8_t row[ROW_BYTES] = {1};
    uint8_t bytes[FRAGMENT_KEY_BYTES];

    if (present)
        kv_batch_put(store()->batch, fragment_key_encode(&key, bytes), slice_of(row, sizeof row));
    else
        kv_batch_del(store()->batch, fragment_key_encode(&key, bytes));
    ck_assert(kv_write(store()->kv, store()->batch) == 0 && kv_flush(store()->kv) == 0);
}

/* The file must exist if and only if the row does. @row is the length of the row, or the error of its lookup. */
static void expect_fragment(struct fragment_key key, int row)
{
    uint8_t bytes[FRAGMENT_KEY_BYTES];
    char name[FRAGMENT_NAME_SIZE];
    struct kv_value v = {0};
    int r = kv_get(store()->kv, fragment_key_encode(&key, bytes), &v);

    ck_assert_int_eq(r < 0 ? r : (int)v.len, row);
    kv_value_free(&v);
    fragment_file_name(&key, FILE_NUMBER, name);
    ck_assert_int_eq(vfs_has_name(store()->vfs, store()->file_dirs[group_number(key.group)], name), row >= 0);
}

START_TEST(keys_and_names)
{
    static const char *const others[] = {"", "s", "0001-a-0-0.7", "s1-2-3-4-5-6", "s1-2-3-4-5-6.7~", "s1-2-3-4-5-100.7", "f1-2-3-4-5-6.7"};
    static const uint8_t expected[FRAGMENT_KEY_BYTES] = {'f', [6] = 2, [8] = 1, [16] = 10, [20] = 3, [28] = 4, [36] = 5, [37] = 6};
    struct fragment_key key;
    uint8_t bytes[FRAGMENT_KEY_BYTES];
    char name[FRAGMENT_NAME_SIZE];
    uint64_t file = 0;

    ck_assert(fragment_file_name_parse("s20001-a-3-4-5-6.7", &key, &file) && file == 7);
    ck_assert_mem_eq(fragment_key_encode(&key, bytes).data, expected, sizeof expected);
    memset(&key, UINT8_MAX, sizeof key);
    fragment_file_name(&key, UINT64_MAX, name);
    ck_assert(fragment_file_name_parse(name, &key, &file) && file == UINT64_MAX);
    for (size_t i = 0; i < ARRAY_SIZE(others); i++)
        ck_assert_msg(!fragment_file_name_parse(others[i], &key, &file), "'%s' was taken for a fragment", others[i]);
}
END_TEST

START_TEST(reports_follow_the_table)
{
    const struct fragment_key keys[] = {fragment(0, 3, 1), fragment(2, 0, 1), fragment(2, 0, 2), fragment(2, 1, 1)};

    publish(1, PGS, 2, 0);
    publish(1, PGS, HOLDER, 0); /* The census under this map finds nothing, and must not count for the next. */
    for (size_t i = 0; i < ARRAY_SIZE(keys); i++)
        set_row(keys[i], true);
    set_row(fragment(LAYOUTS_MAX, 0, 1), true); /* of a layout that the map lacks */
    heard.ever_idle = false;
    world_kill(w, 2); /* A former holder keeps its fragments while a member is silent. */
    publish(4, PGS, 2, 0);
    ck_assert_uint_eq(heard.held, 3);
    ck_assert_uint_eq(heard.ever_empty, 1U << 1 | 1U << 3);
    ck_assert(!heard.ever_idle);
    for (size_t i = 0; i < ARRAY_SIZE(keys); i++)
        set_row(keys[i], false);
    world_run(w, 2000);
    ck_assert_uint_eq(heard.held, 0);
    ck_assert_uint_eq(heard.empty, 1U << 1 | 1U << 2 | 1U << 3);
}
END_TEST

START_TEST(an_index_that_cannot_tell_is_not_empty)
{
    if (_i) {
        store()->kv_read_only = true;
    } else {
        kv_batch_put(store()->batch, slice_of("f?", 2), slice_of("", 0));
        ck_assert_int_eq(kv_write(store()->kv, store()->batch), 0);
    }
    store()->opt.fatal = NULL; /* It would ask to be reopened. */
    publish(2, PGS, 2, 0);
    ck_assert_uint_eq(heard.ever_empty, 0);
    ck_assert_uint_eq(heard.held, 1);
}
END_TEST

/* The census finds the corruption. After the salvage, the node sweeps, scrubs, rebuilds its file table and drops every placement group. */
START_TEST(fragments_outlast_a_salvage_and_all_cleaning)
{
    const struct fragment_key before = fragment(0, 1, 1), lost = fragment(1, 0, 1), after = fragment(2, 0, 1), orphan = fragment(3, 0, 1);
    const struct fragment_key keys[] = {before, lost, after}, end = fragment(1, 1, 0);
    uint8_t from[FRAGMENT_KEY_BYTES], to[FRAGMENT_KEY_BYTES];
    struct sim_disk *disk = sim_node_disk(w->s[HOLDER]);
    struct answer a;

    for (size_t i = 0; i < ARRAY_SIZE(keys); i++) {
        put_file(keys[i]);
        set_row(keys[i], true);
    }
    put_file(orphan);
    world_kill(w, 2); /* A former holder keeps its fragments while a member is silent. */
    publish(4, PGS, 2, 0);
    world_kill(w, HOLDER);
    sim_disk_reopen(disk);
    ck_assert_int_eq(kv_mem_spoil(sim_disk_vfs(disk), "d/kv", slice_of(fragment_key_encode(&lost, from).data, 9),
                                  slice_of(fragment_key_encode(&end, to).data, 9)), 0);
    world_start(w, HOLDER);
    world_run(w, 1000);
    ck_assert(w->fatal[HOLDER]);
    restart();
    world_run(w, 1000);
    expect_fragment(before, ROW_BYTES);
    expect_fragment(lost, PLACEHOLDER_BYTES);
    expect_fragment(after, ROW_BYTES);
    world_ask(w, HOLDER, MSG_SCRUB, &(struct scrub_req){.action = SCRUB_START}, NULL, &a);
    ck_assert_int_eq(a.status, 0);
    answer_free(&a);
    world_run(w, 40000);
    for (size_t i = 0; i < ARRAY_SIZE(keys); i++)
        expect_fragment(keys[i], PLACEHOLDER_BYTES); /* The scrub has recorded that none of them is a valid fragment. */
    expect_fragment(orphan, -TC_E_NOENT);
    ck_assert_uint_eq(store()->n_chunks, 0);
    ck_assert_uint_eq(heard.held, 3);
    ck_assert_uint_eq(heard.ever_empty, 1U << 3);
}
END_TEST

/* ---- looking at the replicas ---- */

static struct {
    uint32_t below;
    char result[128]; /* an error, or for each replica "-" or the sequence number of its first block */
} looking;

static int looker(struct fiber *f, void *server)
{
    const struct replica_answers *all = NULL;
    int r = look_at_replicas(f, server, INO, 0, looking.below, &all);

    if (r < 0)
        (void)snprintf(looking.result, sizeof looking.result, "%s", tc_error_name(r));
    for (uint32_t i = 0; r == 0 && i < all->n; i++) {
        ck_assert_uint_eq(all->of[i].store, w->leader.stores[i + 1]);
        looking.result[i] = (char)(all->of[i].status < 0 ? '-' : '0' + all->of[i].look.blocks[0].vseq);
    }
    return 0;
}

static void start_look(int node, uint32_t below)
{
    memset(&looking, 0, sizeof looking);
    looking.below = below;
    ck_assert_int_eq(fiber_start(&w->server[node]->fibers, looker, w->server[node]), 0);
}

static bool has_looked(void *arg TC_UNUSED)
{
    return looking.result[0];
}

static const char *look_from(int node, uint32_t below)
{
    start_look(node, below);
    world_wait(w, has_looked);
    return looking.result;
}

START_TEST(any_node_can_look_at_both_sets)
{
    const uint64_t next_generation = UINT64_C(1) << EPOCH_GEN_SHIFT | 1;

    for (int node = 1; node <= 3; node++)
        ck_assert_int_eq(world_write(w, node, INO, 0, 0, 1, 1, 1, 0), 0);
    for (int node = 1; node <= 2; node++)
        ck_assert_int_eq(world_write(w, node, INO, 0, 0, 1, next_generation, 2, 0), 0);
    ck_assert_str_eq(look_from(_i ? 1 : HOLDER, 0), "221");
    ck_assert_str_eq(look_from(_i ? 1 : HOLDER, 1), "111");
    world_place(w, (int[]){1, 2, 3, 0}, (int[]){1, 2, HOLDER, 0});
    world_wait(w, world_caught_up);
    world_kill(w, 3);
    ck_assert_str_eq(look_from(_i ? 1 : HOLDER, 0), "22-2");
    start_look(1, 0); /* Closing the server abandons this one. */
}
END_TEST

/* Either the members have the new epoch first, or the node gets it while it waits for one of them. */
START_TEST(a_look_spans_no_epochs)
{
    sim_net_cut(w->sim, _i ? w->m : w->s[3], w->s[HOLDER], true);
    if (!_i)
        start_look(HOLDER, 0);
    world_run(w, 100);
    fake_leader_place(&w->leader, (int[]){1, 2, 3, 0}, NULL);
    world_run(w, 1000);
    if (_i)
        start_look(HOLDER, 0);
    world_wait(w, has_looked);
    ck_assert_str_eq(looking.result, tc_error_name(-TC_E_STALE_EPOCH));
}
END_TEST

int main(void)
{
    const struct {
        const TTest *test;
        int loops;
    } tests[] = {{every_transition_is_reported_repeatedly, 1}, {a_node_without_placement_groups_joins_and_leaves, 1}, {keys_and_names, 1},
                 {a_drained_node_stays_empty_while_others_move, 1}, {endangered_groups_are_copied_first, 1},
                 {missed_epochs_open_a_gap_only_after_a_pause, 2},
                 {reports_follow_the_table, 1}, {an_index_that_cannot_tell_is_not_empty, 2},
                 {fragments_outlast_a_salvage_and_all_cleaning, 1}, {any_node_can_look_at_both_sets, 2}, {a_look_spans_no_epochs, 2}};
    const char *only = getenv("TC_CASE");
    Suite *s = suite_create("storage-holders");
    TCase *tc = tcase_create("storage-holders");
    SRunner *r = srunner_create(s);
    int failed;

    log_set_sink(world_quiet, NULL);
    work_strict(true);
    tcase_set_timeout(tc, 60);
    tcase_add_checked_fixture(tc, setup, teardown);
    for (size_t i = 0; i < ARRAY_SIZE(tests); i++) {
        if (!only || strcmp(only, tests[i].test->name) == 0)
            tcase_add_loop_test(tc, tests[i].test, 0, tests[i].loops);
    }
    suite_add_tcase(s, tc);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed ? 1 : 0;
}
