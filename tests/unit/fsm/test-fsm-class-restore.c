/* SPDX-License-Identifier: Apache-2.0 */
/* Tests what restores and abandoned nodes do to classes and layouts in the state machine (PROTOCOL 23.6). */
#include <check.h>

#include "common/base/le.h"
#include "common/base/work.h"
#include "common/wire/messages/recovery.h"
#include "common/wire/messages/replication.h"
#include "meta/class/class_restore.h"
#include "meta/nodes/fsm_replication.h"
#include "meta/replica/replica.h"
#include "meta/restore/restore_plan.h"
#include "unit/fsm-world.h"

#define OK(call) ck_assert_int_eq(call, 0)
#define SET(...) ((struct wire_u64s){(uint64_t[]){__VA_ARGS__}, ARRAY_SIZE(((uint64_t[]){__VA_ARGS__}))})
#define NONE ((struct wire_u64s){0})
#define APPLY(w, type, body, ...) world_apply(w, type, &body##_schema, &(struct body){__VA_ARGS__})

enum { DEFAULT_PGS = 4096, MOST_PGS = 65535 };

/* The bits of a loop test's index. */
enum { OWN_PLACEMENT = 1, LOAD = 2, LOAD_SNAPSHOTS = 4, WAYS = 6 };

/* `live` is the cluster whose map the nodes have, and `saved` is the state that is restored. */
static struct world live, saved;
static struct map *newest;
static uint64_t restore_work;
static uint32_t restore_bytes;

/* ---- Changes ---- */

static void enroll(struct world *w, uint64_t store, uint32_t node)
{
    const char endpoint[] = {(char)('a' + node), 0};

    OK(APPLY(w, CMD_STORE_REGISTER, store_register_req, .store = store, .start = 1, .node = node, .endpoint = wire_str_of(endpoint),
             .empty = true, .level = LEVEL_NOW));
}

/* Moves all groups of a table. */
static void move(struct world *w, uint64_t layout, struct wire_u64s voters, struct wire_u64s next)
{
    static uint64_t ids[MOST_PGS];
    struct pg_move m = {.pgs = {ids, fsm_genesis(w->f)->pg_count}, .voters = voters, .next = next};

    for (uint32_t i = 0; i < m.pgs.n; i++)
        ids[i] = group_id(layout, i);
    OK(APPLY(w, CMD_PG_UPDATE, cmd_pg_update, .moves = {&m, 1}, .completes = true));
}

static void world_start(struct world *w, uint32_t groups, uint32_t replicas)
{
    static const uint8_t id[16] = {1};
    struct member_info member = {.id = 1, .endpoint = wire_str_of("tcp://m1:1")};

    world_open(w, false);
    OK(APPLY(w, CMD_GENESIS, genesis, .cluster = {id, 16}, .n = replicas, .w = 2, .r = 2, .pg_count = groups, .siphash_key = {id, 16},
             .time = w->now, .stores = 3, .root_mode = 0755, .members = {&member, 1}));
    OK(APPLY(w, CMD_LEVEL, cmd_level, .level = groups > DEFAULT_PGS ? LEVEL_BOUNDED : LEVEL_SAFEGUARDS));
    for (uint32_t node = 1; node <= 3; node++)
        enroll(w, node, node);
    move(w, 0, replicas == 3 ? SET(1, 2, 3) : SET(1, 2), NONE);
}

static void start(uint32_t groups, uint32_t replicas)
{
    world_start(&live, groups, replicas);
    world_start(&saved, groups, replicas);
}

static void teardown(void)
{
    world_close(&live);
    world_close(&saved);
    newest = map_free(newest);
}

/* Adds or recodes a class whose groups all have the hard disks @set. Returns the number of its layout. */
static uint64_t define(struct world *w, const char *name, uint32_t k, struct wire_u64s set)
{
    static uint64_t holders[LAYOUT_GROUPS_MAX * PG_VOTERS_MAX];
    const struct class_req req = {.op = class_by_name(fsm_classes(w->f), wire_str_of(name)) ? CLASS_EDIT : CLASS_ADD,
                                  .name = wire_str_of(name), .shape = {k, set.n - k, DISK_HDD}, .has_shape = true};
    const uint32_t n = MIN(fsm_genesis(w->f)->pg_count, (uint32_t)LAYOUT_GROUPS_MAX) * set.n;
    struct node_kind kinds[PG_VOTERS_MAX];

    OK(APPLY(w, CMD_LEVEL, cmd_level, .level = LEVEL_CLASSES));
    for (uint32_t i = 0; i < set.n; i++) {
        enroll(w, set.items[i], (uint32_t)set.items[i]);
        kinds[i] = (struct node_kind){.store = set.items[i], .kind = DISK_HDD};
    }
    for (uint32_t i = 0; i < n; i++)
        holders[i] = set.items[i % set.n];
    OK(APPLY(w, CMD_CLASS, cmd_class, .req = req, .has_req = true, .holders = {holders, n}, .kinds = {kinds, set.n}));
    return fsm_map_epoch(w->f);
}

static int resume(struct world *w)
{
    const struct classes *c = fsm_classes(w->f);

    return APPLY(w, CMD_CLASS, cmd_class, .req.op = CLASS_RESUME, .has_req = true, .paused_at = c ? c->paused_at : 0);
}

static void report_empty(struct world *w, uint64_t layout)
{
    struct empty_layout empty = {layout, layout_by_id(fsm_classes(w->f), layout)->changed};

    OK(APPLY(w, CMD_LAYOUTS, cmd_layouts, .empty = {&empty, 1}));
}

/* ---- Restores ---- */

static struct map *map_of(struct world *w)
{
    struct map *m = map_new();
    struct cluster_map msg;

    fsm_map(w->f, 0, &w->a, &msg);
    OK(map_apply(m, &msg));
    return m;
}

/* Replaces `saved` with a new cluster that has loaded its rows. Returns the row for the last request. */
static struct buf *load_rows(struct load_req *req)
{
    struct world dumped = saved;
    struct genesis g = *fsm_genesis(dumped.f);
    struct kv_iter *it = kv_iter_new(dumped.kv, NULL, slice_of("a", 1), slice_of("\xff", 1));
    struct buf *meta = buf_copy(kv_iter_value(it).data, (uint32_t)kv_iter_value(it).len);

    g.loading = true;
    world_open(&saved, false);
    OK(world_apply(&saved, CMD_GENESIS, &genesis_schema, &g));
    OK(APPLY(&saved, CMD_LEVEL, cmd_level, .level = fsm_level(dumped.f)));
    for (; kv_iter_valid(it); kv_iter_next(it), req->seq++) {
        const struct slice key = kv_iter_key(it), value = kv_iter_value(it);
        uint8_t *row = tc_malloc(8 + key.len + value.len);

        put_le(row, key.len, 4);
        put_le(row + 4, value.len, 4);
        memcpy(row + 8, key.data, key.len);
        fsm_row_restore(key, memcpy(row + 8 + key.len, value.data, value.len), value.len);
        req->rows = (struct wire_bin){row, (uint32_t)(8 + key.len + value.len)};
        OK(world_apply(&saved, CMD_LOAD, &load_req_schema, req));
        free(row);
    }
    kv_iter_free(it);
    world_close(&dumped);
    return meta;
}

static void restore(int way)
{
    struct load_req req = {.step = LOAD_ROWS, .id = 1, .seq = 1, .snapshots = way & LOAD_SNAPSHOTS};
    struct buf *meta = way & (LOAD | LOAD_SNAPSHOTS) ? load_rows(&req) : NULL, *map;

    newest = newest ? newest : map_of(&live);
    map = restore_map_encode(newest, &(struct restore_plan){.placement = way & OWN_PLACEMENT ? PLACEMENT_OWN : PLACEMENT_NODES});
    req.step = LOAD_END;
    req.rows = meta ? (struct wire_bin){meta->data, meta->len} : req.rows;
    req.stores_map = (struct wire_bin){map->data, map->len};
    OK(APPLY(&saved, CMD_LEVEL, cmd_level, .level = fsm_adoption_level(fsm_genesis(saved.f), req.stores_map)));
    restore_work = work_done();
    OK(meta ? world_apply(&saved, CMD_LOAD, &load_req_schema, &req) : APPLY(&saved, CMD_RECOVER, cmd_recover, req.stores_map, 0));
    restore_work = work_done() - restore_work;
    restore_bytes = saved.entry_bytes->len;
    world_reopen(&saved);
    buf_unref(map);
    buf_unref(meta);
}

/* The restored state has the classes of @m, paused and under much higher epochs, and the nodes that they name. */
static void assert_classes_of(const struct map *m)
{
    const struct classes *c = fsm_classes(saved.f);

    ck_assert(c && c->paused && c->n == m->classes->n && c->n_layouts == m->classes->n_layouts);
    ck_assert(c->paused_at > m->epoch && c->paused_at <= fsm_map_epoch(saved.f));
    for (uint32_t i = 0; i < c->n; i++)
        ck_assert_uint_eq(class_by_name(m->classes, wire_str_of(c->items[i].name))->id, c->items[i].id);
    FOR_EACH_HOLDER_GROUP(it, m->classes) {
        const struct map_pg *was = it.group, *is = groups_find((struct groups){.classes = c}, it.id);
        bool same = is && is->epoch >= was->epoch + MAP_LEAP && !memcmp(is->voters, was->voters, sizeof(is->voters)) &&
                    !memcmp(is->next, was->next, sizeof(is->next)) && layout_by_id(c, it.layout->id)->closed == it.layout->closed;

        for (const struct map_store *st = m->stores; same && st < m->stores + m->n_stores; st++) {
            const struct fsm_store *own = fsm_store(saved.f, st->store);

            same = !map_is_voter(was, st->store) || (own && own->node == st->node && own->state == st->state &&
                                                     classes_kind_of(c, st->store) == classes_kind_of(m->classes, st->store));
        }
        if (!same)
            ck_abort_msg("group %u or one of its nodes differs", group_number(it.id));
    }
}

START_TEST(before_the_first_class)
{
    uint64_t layout;

    start(8, 3);
    define(&live, "a", 2, SET(4, 5, 6));
    layout = define(&live, "a", 1, SET(6, 7));
    move(&live, 0, SET(1, 2, 3), SET(1, 2, 4));
    enroll(&live, 70, 7);
    restore(_i);
    assert_classes_of(newest);
    ck_assert_uint_eq(fsm_pg(saved.f, 0)->n_next, _i & OWN_PLACEMENT ? 0 : 3);
    ck_assert_uint_gt(define(&saved, "b", 1, SET(4, 5)), layout + MAP_LEAP / 2);
}
END_TEST

/* Since the state was saved, its layout was removed, and a node of each table was replaced. */
START_TEST(outdated_layouts_and_nodes)
{
    uint64_t first, second;

    start(8, 3);
    define(&saved, "a", 2, SET(3, 4, 5));
    first = define(&live, "a", 2, SET(3, 4, 5));
    second = define(&live, "a", 1, SET(3, 4));
    report_empty(&live, first);
    enroll(&live, 30, 3);
    enroll(&live, 40, 4);
    move(&live, 0, SET(1, 2, 30), NONE);
    move(&live, second, SET(30, 40), NONE);
    restore(_i);
    assert_classes_of(newest);
    ck_assert(!fsm_store(saved.f, 4) && map_is_voter(fsm_pg(saved.f, 0), 30));
    if (_i & OWN_PLACEMENT)
        ck_assert(fsm_store(saved.f, 3)->state == STORE_REPLACED && map_is_c1(fsm_pg(saved.f, 0), 3));
    else
        ck_assert(!fsm_store(saved.f, 3));
}
END_TEST

START_TEST(more_replicas_than_parity)
{
    start(8, 2);
    OK(APPLY(&live, CMD_REPLICATION, replication_req, .to = {3, 2, 2}, .has_to = true));
    move(&live, 0, SET(1, 2), SET(1, 2, 3));
    move(&live, 0, SET(1, 2, 3), NONE);
    define(&live, "a", 1, SET(1, 2, 3));
    restore(_i);
    ck_assert_uint_eq(fsm_genesis(saved.f)->n, 3);
    ck_assert_uint_eq(fsm_pg(saved.f, 0)->quorums.n, _i & OWN_PLACEMENT ? 2 : 3);
}
END_TEST

/* The nodes' map is older, or else it has passed through a command that does not know classes. */
START_TEST(own_classes_stay)
{
    struct map *own;

    start(8, 3);
    define(&live, "a", 2, SET(4, 5, 6));
    define(&saved, "a", 2, SET(4, 5, 6));
    define(&saved, "a", 1, SET(4, 5));
    own = map_of(&saved);
    newest = map_of(&live);
    if (_i >= WAYS) {
        newest->epoch += 100;
        newest->classes = classes_free(newest->classes);
    }
    restore(_i % WAYS);
    assert_classes_of(own);
    map_free(own);
}
END_TEST

START_TEST(without_classes)
{
    start(8, 3);
    enroll(&live, 4, 4);
    restore(_i);
    OK(APPLY(&saved, CMD_ABANDON_NODES, abandon_nodes, SET(3)));
    ck_assert_uint_eq(fsm_level(saved.f), LEVEL_SAFEGUARDS);
    OK(APPLY(&saved, CMD_LEVEL, cmd_level, .level = LEVEL_CLASSES));
    ck_assert_int_eq(resume(&saved), -TC_E_NOENT);
    ck_assert(!fsm_classes(saved.f));
}
END_TEST

START_TEST(pause_keeps_closed_layouts)
{
    struct empty_layout early;
    uint64_t closed;

    start(8, 3);
    closed = define(&live, "a", 2, SET(1, 2, 3));
    define(&live, "a", 1, SET(1, 2));
    restore(LOAD);
    report_empty(&saved, closed);
    ck_assert(layout_by_id(fsm_classes(saved.f), closed));
    early = (struct empty_layout){closed, fsm_classes(saved.f)->layouts[0].changed};
    OK(resume(&saved));
    OK(APPLY(&saved, CMD_LAYOUTS, cmd_layouts, .empty = {&early, 1}));
    ck_assert(layout_by_id(fsm_classes(saved.f), closed));
    world_reopen(&saved);
    report_empty(&saved, closed);
    ck_assert(!layout_by_id(fsm_classes(saved.f), closed));
}
END_TEST

START_TEST(resume_names_its_pause)
{
    uint64_t first, second;

    start(8, 3);
    define(&live, "a", 2, SET(4, 5, 6));
    restore(LOAD);
    first = fsm_classes(saved.f)->paused_at;
    OK(APPLY(&saved, CMD_ABANDON_NODES, abandon_nodes, SET(6)));
    second = fsm_map_epoch(saved.f);
    ck_assert_int_eq(APPLY(&saved, CMD_CLASS, cmd_class, .req.op = CLASS_RESUME, .has_req = true, .paused_at = first), -TC_E_AGAIN);
    ck_assert(fsm_classes(saved.f)->paused);
    OK(resume(&saved));
    world_reopen(&saved);
    ck_assert(!fsm_classes(saved.f)->paused);
    ck_assert_uint_eq(fsm_classes(saved.f)->paused_at, second);
}
END_TEST

/* The most groups of the greatest width, all in transition. */
START_TEST(largest_tables)
{
    uint64_t before;

    start(DEFAULT_PGS, 3);
    for (uint32_t i = 0; i < 2 * LAYOUTS_MAX; i++)
        define(i < LAYOUTS_MAX ? &live : &saved, "a", 5 + i % 2, SET(1, 2, 3, 4, 5, 6, 7));
    enroll(&live, 30, 3);
    restore(LOAD | OWN_PLACEMENT);
    assert_classes_of(newest);
    ck_assert_uint_lt(restore_bytes, REPLICA_ENTRY_MAX / 4);
    ck_assert_uint_lt(restore_work, WORK_STEP_MAX);
    before = work_done();
    OK(APPLY(&saved, CMD_ABANDON_NODES, abandon_nodes, SET(4, 5, 6, 7)));
    ck_assert_uint_lt(work_done() - before, WORK_STEP_MAX / 2);
}
END_TEST

START_TEST(most_placement_groups)
{
    start(MOST_PGS, 3);
    for (uint32_t i = 0; i < 2 * LAYOUTS_MAX; i++)
        define(i < LAYOUTS_MAX ? &live : &saved, "a", 5 + i % 2, SET(1, 2, 3, 4, 5, 6, 7));
    enroll(&live, 30, 3);
    restore(_i);
    assert_classes_of(newest);
    ck_assert_uint_lt(restore_bytes, (uint64_t)REPLICA_ENTRY_MAX / 4 * 3);
    ck_assert_uint_lt(restore_work, WORK_STEP_MAX);
}
END_TEST

static bool is_not_in(const void *silent, const char *endpoint)
{
    return !strchr(silent, endpoint[0] - 'a' + '0');
}

/* @silent has a digit for each node. */
static bool is_refused(const char *silent, enum placement placement)
{
    const struct nodes_answer answer = {newest, true, is_not_in, silent};

    return restore_plan(&(struct older_state){.placement = placement, .replicas = 3}, &answer).refusal == RESTORE_TOO_FEW_NODES;
}

/* A server that has never written a checkpoint knows of no replicas, and takes the nodes' placement. */
START_TEST(silent_nodes_cause_a_warning)
{
    start(8, 3);
    newest = map_of(&live);
    for (uint32_t replicas = 0; replicas <= 3; replicas++) {
        const struct older_state o = {.placement = PLACEMENT_AUTO, .replicas = replicas};
        const struct restore_plan plan = restore_plan(&o, &(struct nodes_answer){newest, true, is_not_in, "23"});

        ck_assert(plan.refusal == RESTORE_ALLOWED && plan.node >= 2);
        ck_assert_uint_eq(restore_plan(&o, &(struct nodes_answer){newest, true, is_not_in, "3"}).node, 0);
    }
}
END_TEST

/* The same state is recovered at various ages, each time with one node. Whatever the ages, two nodes never get the same numbers. */
START_TEST(restores_by_different_nodes_share_no_numbers)
{
    static const char *const silent[] = {"23", "13", "12"};
    static const unsigned days[] = {0, 1, 2, 3, 4, 6, 20, 31, 32, 34, 500, 1000};
    size_t owner[257] = {0}; /* of each number of bumps */

    for (size_t i = 0; i < ARRAY_SIZE(silent) * ARRAY_SIZE(days); i++) {
        const size_t node = 1 + (i % ARRAY_SIZE(silent));
        struct restore_plan plan;
        struct buf *map;
        uint64_t bumps;

        start(8, 3);
        OK(APPLY(&saved, CMD_LEVEL, cmd_level, .level = LEVEL_POSIX));
        newest = map_of(&live);
        plan = restore_plan(&(struct older_state){.replicas = 3}, &(struct nodes_answer){newest, true, is_not_in, silent[node - 1]});
        map = restore_map_encode(newest, &plan);
        OK(APPLY(&saved, CMD_RECOVER, cmd_recover, {map->data, map->len}, days[i / ARRAY_SIZE(silent)] * UINT64_C(86400) * NS_PER_S));
        bumps = (fsm_bump_ino(saved.f) + (UINT64_C(1) << 31)) >> 32;
        ck_assert(bumps > 4 && bumps < ARRAY_SIZE(owner) && fsm_map_epoch(saved.f) / MAP_LEAP == bumps);
        ck_assert_msg(!owner[bumps] || owner[bumps] == node, "nodes %zu and %zu both end after %u bumps", owner[bumps], node,
                      (unsigned)bumps);
        owner[bumps] = node;
        buf_unref(map);
        teardown();
    }
    start(8, 3);
}
END_TEST

/* The same node witnesses each recovery, and misses what follows. The cluster may create 10,000 files per second between them. */
START_TEST(restores_with_equal_bumps_share_no_inode_numbers)
{
    static const uint64_t seconds[] = {0, 60, 3600, 86400, 129600};
    uint64_t first[ARRAY_SIZE(seconds)], bumps[ARRAY_SIZE(seconds)];

    for (size_t i = 0; i < ARRAY_SIZE(seconds); i++) {
        struct restore_plan plan;
        struct buf *map;

        start(8, 3);
        OK(APPLY(&saved, CMD_LEVEL, cmd_level, .level = LEVEL_POSIX));
        newest = map_of(&live);
        plan = restore_plan(&(struct older_state){.replicas = 3}, &(struct nodes_answer){newest, true, is_not_in, "23"});
        map = restore_map_encode(newest, &plan);
        OK(APPLY(&saved, CMD_RECOVER, cmd_recover, {map->data, map->len}, seconds[i] * NS_PER_S));
        first[i] = fsm_bump_ino(saved.f);
        bumps[i] = fsm_map_epoch(saved.f) / MAP_LEAP;
        ck_assert_uint_eq(bumps[i], bumps[0]);
        for (size_t k = 0; k < i; k++) /* The subtraction wraps if the later restore has the lower numbers. */
            ck_assert_uint_gt(first[i] - first[k], 10000 * (seconds[i] - seconds[k]));
        buf_unref(map);
        teardown();
    }
    start(8, 3);
}
END_TEST

START_TEST(silent_holders)
{
    static const struct {
        uint32_t k, m;
        const char *tolerated, *refused;
    } cases[] = {{3, 2, "45", "456"}, {4, 1, "4", "45"}, {2, 2, "4", "45"}, {1, 2, "1", "4"}, {2, 1, "49", "59"}};
    struct wire_u64s set = SET(4, 5, 6, 7, 8), next = SET(9, 5, 6, 7, 8);

    start(8, 3);
    set.n = next.n = cases[_i].k + cases[_i].m;
    enroll(&live, 9, 9);
    move(&live, define(&live, "a", cases[_i].k, set), set, next);
    newest = map_of(&live);
    ck_assert(!is_refused(cases[_i].tolerated, PLACEMENT_AUTO));
    ck_assert(is_refused(cases[_i].refused, PLACEMENT_AUTO));
    ck_assert(!is_refused(cases[_i].refused, PLACEMENT_NODES) && !is_refused(cases[_i].refused, PLACEMENT_OWN));
}
END_TEST

/* ---- Abandoned nodes ---- */

static void assert_stable(uint64_t layout, uint64_t epoch, struct wire_u64s set)
{
    const struct map_pg *g;

    world_reopen(&live);
    g = layout_by_id(fsm_classes(live.f), layout)->groups;
    ck_assert_uint_eq(g->n_next, 0);
    ck_assert_uint_eq(g->epoch, epoch);
    for (uint32_t v = 0; v < set.n; v++)
        ck_assert_uint_eq(g->voters[v], set.items[v]);
}

START_TEST(abandoned_nodes_leave_vacancies)
{
    uint64_t intact, degraded, copying, lost;

    start(8, 3);
    intact = define(&live, "a", 1, SET(4, 7));
    degraded = define(&live, "b", 2, SET(4, 5, 6, 7));
    copying = define(&live, "c", 2, SET(4, 5, 6));
    lost = define(&live, "d", 2, SET(5, 4, 6));
    move(&live, copying, SET(4, 5, 6), SET(4, 5, 7));
    newest = map_of(&live);
    ck_assert_uint_eq(holder_losses(newest, SET(5, 6)).without_quorum, 16);
    OK(APPLY(&live, CMD_ABANDON_NODES, abandon_nodes, SET(5, 6)));
    ck_assert(fsm_classes(live.f)->paused && !fsm_store(live.f, 5) && !fsm_store(live.f, 6));
    assert_stable(intact, 1, SET(4, 7));
    assert_stable(copying, 3, SET(4, vacancy_at(1), 7));
    assert_stable(lost, 2, SET(vacancy_at(0), 4, vacancy_at(2)));

    newest = map_free(newest);
    restore(_i);
    assert_classes_of(newest);
    ck_assert_uint_eq(holder_losses(newest, NONE).without_quorum, 0);

    ck_assert(!fsm_vacancies_can_fill(live.f, SET(1, 4, 5))); /* They are of another kind, a member, and unknown. */
    ck_assert(fsm_vacancies_can_fill(live.f, SET(7)));
    define(&live, "e", 1, SET(7, 8));
    OK(APPLY(&live, CMD_LAYOUTS, cmd_layouts, .takers = SET(1, 4, 5, 8)));
    assert_stable(lost, 3, SET(8, 4, vacancy_at(2)));
    assert_stable(degraded, 2, SET(4, vacancy_at(1), vacancy_at(2), 7));
    move(&live, degraded, SET(4, vacancy_at(1), vacancy_at(2), 7), SET(4, 8, vacancy_at(2), 7));
    move(&live, degraded, SET(4, 8, vacancy_at(2), 7), NONE);
    assert_stable(degraded, 4, SET(4, 8, vacancy_at(2), 7));
}
END_TEST

int main(void)
{
    Suite *s = suite_create("fsm-class-restore");
    TCase *tc = tcase_create("restore");
    SRunner *sr = srunner_create(s);
    int failed;

    tcase_add_checked_fixture(tc, NULL, teardown);
    tcase_set_timeout(tc, 60);
    tcase_add_loop_test(tc, before_the_first_class, 0, WAYS);
    tcase_add_loop_test(tc, outdated_layouts_and_nodes, 0, WAYS);
    tcase_add_loop_test(tc, more_replicas_than_parity, 0, WAYS);
    tcase_add_loop_test(tc, own_classes_stay, 0, 2 * WAYS);
    tcase_add_loop_test(tc, without_classes, 0, WAYS);
    tcase_add_test(tc, pause_keeps_closed_layouts);
    tcase_add_test(tc, resume_names_its_pause);
    tcase_add_test(tc, largest_tables);
    tcase_add_loop_test(tc, most_placement_groups, 0, WAYS);
    tcase_add_test(tc, silent_nodes_cause_a_warning);
    tcase_add_test(tc, restores_by_different_nodes_share_no_numbers);
    tcase_add_test(tc, restores_with_equal_bumps_share_no_inode_numbers);
    tcase_add_loop_test(tc, silent_holders, 0, 5);
    tcase_add_loop_test(tc, abandoned_nodes_leave_vacancies, 0, WAYS);
    suite_add_tcase(s, tc);
    srunner_run_all(sr, CK_ENV);
    failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
