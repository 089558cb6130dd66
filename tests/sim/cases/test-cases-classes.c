/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases for the leader's part in storage classes: refusals, disk kinds, and the planning of layouts (PROTOCOL 23.2 and 23.3). */
#include "common/base/work.h"
#include "common/status/status.h"
#include "meta/class/class.h"
#include "sim/classes.h"
#include "sim/keyring.h"
#include "sim/scene.h"
#include "sim/sim_disk.h"

enum { SSDS = 3, PATIENCE_MS = 120000, STEP_MS = 100, MAPS = 200 };

#define OK(call) ck_assert_int_eq(call, 0)
#define FAILS(error, call) ck_assert_int_eq(call, -TC_E_##error)
#define AWAIT(condition) \
    for (unsigned waited = 0; !cluster_leader(scene.c) || !(condition); waited += STEP_MS) { \
        ck_assert_msg(waited < PATIENCE_MS && !scene.c->failed, "never true: %s %s", #condition, scene.c->why); \
        scene_run(&scene, STEP_MS); \
    }

static struct scene scene;

static struct fsm *state(void)
{
    return meta_server_fsm(cluster_leader(scene.c)->server);
}

static int command(enum class_op op, const char *name, uint32_t k, uint32_t m, enum disk_kind disks)
{
    const struct class_req req = class_command(op, name, (struct layout_shape){k, m, disks});

    return cluster_class(scene.c, &req);
}

static struct store *node(uint32_t number)
{
    return &scene.c->stores[number - 1];
}

/* How many holder groups, or placement groups, name the node in either set. */
static uint32_t held(uint32_t number, bool holders)
{
    const uint64_t store = cluster_store_of(scene.c, number);
    uint32_t n = 0;

    FOR_EACH_GROUP(it, fsm_groups(state()))
        n += (it.layout != NULL) == holders && map_is_voter(it.group, store);
    return n;
}

static void boot_as(struct store *s, enum disk_kind kind)
{
    s->disk_kind = kind;
    store_boot(s);
}

/* Starts three SSDs and then @hdds hard disks, each in a zone of its own. */
static void start(unsigned hdds, unsigned pgs)
{
    scene = (struct scene){.stores = SSDS + hdds, .pgs = pgs};
    ck_assert(scene_start(&scene, 0, NULL));
    for (uint32_t i = 1; i <= scene.stores; i++) {
        store_kill(node(i));
        boot_as(node(i), i <= SSDS ? DISK_SSD : DISK_HDD);
    }
    scene_run(&scene, 2000);
}

static void replace_disk(uint32_t number, enum disk_kind kind)
{
    store_kill(node(number));
    sim_disk_erase(sim_node_disk(node(number)->node));
    boot_as(node(number), kind);
}

/* Gives the leader time to notice a change, and waits until all groups are complete and stable. */
static void settle(void)
{
    scene_run(&scene, 4000);
    AWAIT(cluster_placed(scene.c));
}

static void assert_drain_refused(uint32_t number)
{
    cluster_say(scene.c, number, STORE_DRAIN);
    scene_run(&scene, 1000);
    ck_assert_uint_eq(fsm_store(state(), cluster_store_of(scene.c, number))->admin, STORE_IN);
}

START_TEST(a_class_needs_enough_nodes_of_its_kind)
{
    start(2, 0);
    FAILS(QUORUM_LOST, command(CLASS_ADD, "archive", 2, 1, DISK_HDD));
    FAILS(QUORUM_LOST, command(CLASS_ADD, "archive", 4, 2, DISK_ANY));
    FAILS(QUORUM_LOST, command(CLASS_EDIT, "default", 0, 0, DISK_HDD));
    store_kill(node(5));
    scene_run(&scene, 3000);
    FAILS(VERSION, command(CLASS_ADD, "archive", 2, 1, DISK_SSD)); /* It might come back with an older release. */
    ck_assert(!fsm_classes(state()));
    store_boot(node(5));
    settle();
    OK(command(CLASS_ADD, "archive", 2, 1, DISK_SSD));
    ck_assert(held(1, true) == 16 && held(4, true) == 0 && held(5, true) == 0);
}
END_TEST

START_TEST(each_table_stays_on_its_kind)
{
    start(4, 0);
    OK(command(CLASS_ADD, "archive", 2, 1, DISK_HDD));
    OK(command(CLASS_EDIT, "default", 0, 0, DISK_SSD));
    settle();
    for (uint32_t i = 1; i <= scene.stores; i++)
        ck_assert_msg(held(i, i > SSDS) > 0 && held(i, i <= SSDS) == 0, "node %u", i);
    assert_drain_refused(1);
    cluster_say(scene.c, 7, STORE_DRAIN);
    AWAIT(held(7, true) == 0);
    assert_drain_refused(6);

    boot_as(store_new(scene.c), DISK_HDD);
    AWAIT(held(8, true) > 0 && cluster_placed(scene.c));
    ck_assert_uint_eq(held(8, false), 0);
    OK(command(CLASS_EDIT, "default", 0, 0, DISK_ANY));
    AWAIT(held(8, false) > 0);
}
END_TEST

START_TEST(a_disk_of_the_wrong_kind_is_better_than_none)
{
    start(3, 0);
    OK(command(CLASS_ADD, "archive", 2, 1, DISK_HDD));
    replace_disk(4, DISK_SSD);
    settle();
    ck_assert_uint_eq(held(4, true), 16);
    assert_drain_refused(4);
    boot_as(store_new(scene.c), DISK_HDD);
    AWAIT(held(4, true) == 0 && held(7, true) == 16);
}
END_TEST

/* The two nodes have no placement group, so only their holder groups show that their disks must not be given up. */
START_TEST(empty_directories_do_not_replace_the_last_holders)
{
    uint64_t first, second;

    start(3, 0);
    OK(command(CLASS_ADD, "archive", 2, 1, DISK_HDD));
    OK(command(CLASS_EDIT, "default", 0, 0, DISK_SSD));
    settle();
    first = cluster_store_of(scene.c, 4);
    second = cluster_store_of(scene.c, 5);
    replace_disk(4, DISK_HDD);
    replace_disk(5, DISK_HDD);
    scene_run(&scene, 20000);
    cluster_say(scene.c, 4, STORE_REPLACE);
    scene_run(&scene, 5000);
    ck_assert(cluster_store_of(scene.c, 4) == first && cluster_store_of(scene.c, 5) == second);
}
END_TEST

START_TEST(a_closed_layout_waits_for_a_silent_holder)
{
    start(3, 0);
    OK(command(CLASS_ADD, "archive", 2, 1, DISK_HDD));
    store_kill(node(4));
    OK(command(CLASS_EDIT, "archive", 2, 1, DISK_SSD));
    scene_run(&scene, 10000);
    member_kill(cluster_leader(scene.c));
    scene_run(&scene, 10000);
    ck_assert_uint_eq(layout_count(fsm_classes(state())), 2);
    store_boot(node(4));
    AWAIT(layout_count(fsm_classes(state())) == 1);
}
END_TEST

/* Drains the node although it is down, which the leader must accept. */
static void give_up(uint32_t number)
{
    cluster_say(scene.c, number, STORE_DRAIN);
    scene_run(&scene, 5000);
    ck_assert_uint_eq(fsm_store(state(), cluster_store_of(scene.c, number))->admin, STORE_DRAIN);
}

START_TEST(a_closed_layout_does_without_m_drained_holders)
{
    start(3, 0);
    OK(command(CLASS_ADD, "archive", 2, 1, DISK_HDD));
    OK(command(CLASS_EDIT, "default", 0, 0, DISK_SSD));
    settle();
    store_kill(node(4));
    store_kill(node(5));
    scene_run(&scene, 5000);
    assert_drain_refused(4);
    OK(command(CLASS_EDIT, "archive", 2, 1, DISK_SSD));
    assert_drain_refused(6);
    give_up(4);
    give_up(5);
    ck_assert_uint_eq(layout_count(fsm_classes(state())), 2);
    store_boot(node(5));
    AWAIT(layout_count(fsm_classes(state())) == 1);
    cluster_say(scene.c, 4, STORE_REMOVE);
    AWAIT(!cluster_store_of(scene.c, 4));
}
END_TEST

static uint64_t usable_bytes(void)
{
    char *text = meta_server_status_json(cluster_leader(scene.c)->server);
    struct meta_status status;
    uint64_t usable;

    meta_status_parse(json_loads(text, 0, NULL), &status);
    usable = status.capacity.usable;
    status_fini(&status);
    free(text);
    return usable;
}

START_TEST(losing_a_disk_adds_no_capacity_of_another_kind)
{
    uint64_t before;

    start(4, 0);
    OK(command(CLASS_EDIT, "default", 0, 0, DISK_SSD));
    settle();
    before = usable_bytes();
    store_kill(node(3));
    scene_run(&scene, 10000);
    ck_assert_double_eq_tol((double)usable_bytes() / (double)before, 1, 0.05);
}
END_TEST

static void on_map(void *answered, uint64_t peer TC_UNUSED, struct buf *head, struct buf *payload TC_UNUSED)
{
    *(unsigned *)answered += head && head->len > LAYOUT_GROUPS_MAX;
}

/* The work of the whole cluster in a second in which @endpoint is asked for so many maps. */
static int64_t work_with_maps(struct env *env, const char *endpoint, unsigned maps)
{
    const uint64_t before = work_done();
    struct net_port *port;
    unsigned answered = 0;

    OK(env_connect(env, endpoint, on_map, &answered, &port));
    for (unsigned i = 1; i <= maps; i++) {
        struct wire_header h = {.kind = WIRE_REQUEST, .type = MSG_MAP_GET, .id = i};

        OK(env_send(port, 0, wire_encode_frame(&h, &map_get_req_schema, &(struct map_get_req){0}), NULL));
    }
    scene_run(&scene, 1000);
    env_port_close(port);
    ck_assert_uint_eq(answered, maps);
    return (int64_t)(work_done() - before);
}

static int64_t cost_of_maps(struct env *env, const char *endpoint)
{
    const int64_t idle = work_with_maps(env, endpoint, 0);

    return work_with_maps(env, endpoint, MAPS) - idle;
}

START_TEST(layouts_add_nothing_to_the_cost_of_a_map_for_a_client)
{
    const int64_t one_table = (int64_t)MAPS * LAYOUT_GROUPS_MAX / 2;
    const struct key_info *key = NULL;
    struct sim_node *client;
    int64_t at_leader, at_node;
    struct env *env;

    scene = (struct scene){.keys = true, .pgs = LAYOUT_GROUPS_MAX};
    ck_assert(scene_start(&scene, 0, NULL));
    cluster_say_key(scene.c, &(struct key_admin_req){.op = KEY_ADD, .name = wire_str_of("laptop")});
    AWAIT((key = keyring_find(keyring_list(scene.c), "laptop")));
    client = sim_node_new(scene.c->s, "laptop");
    keyring_show(client, key->id, key->newest);
    env = sim_node_boot(client);
    settle();
    at_leader = cost_of_maps(env, cluster_leader(scene.c)->endpoint);
    at_node = cost_of_maps(env, node(1)->endpoint);
    for (char name[] = "a"; name[0] < 'a' + CLASSES_MAX; name[0]++)
        OK(command(CLASS_ADD, name, 2, 1, DISK_ANY));
    settle();
    ck_assert_int_lt(cost_of_maps(env, cluster_leader(scene.c)->endpoint), at_leader + one_table);
    ck_assert_int_lt(cost_of_maps(env, node(1)->endpoint), at_node + one_table);
}
END_TEST

/* The simulator aborts on a step above the work budget. */
START_TEST(the_most_layouts_stay_within_the_work_budget)
{
    char name[] = "a";
    uint64_t epoch;

    start(4, LAYOUT_GROUPS_MAX);
    for (unsigned i = 0; i < CLASSES_MAX; i++, name[0]++)
        OK(command(CLASS_ADD, name, 5, 2, DISK_ANY));
    store_kill(node(7));
    scene_run(&scene, 3000);
    for (name[0] = 'a'; layout_count(fsm_classes(state())) < LAYOUTS_MAX; name[0]++)
        OK(command(CLASS_EDIT, name, 4, 2, DISK_ANY));
    sim_disk_erase(sim_node_disk(node(7)->node));
    store_boot(node(7));
    do {
        epoch = fsm_map_epoch(state());
        settle();
    } while (epoch != fsm_map_epoch(state()));
    ck_assert_uint_eq(layout_count(fsm_classes(state())), CLASSES_MAX);
    member_kill(cluster_leader(scene.c));
    settle();
    ck_assert_msg(fsm_map_epoch(state()) == epoch, "a new leader has moved groups");
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {a_class_needs_enough_nodes_of_its_kind, each_table_stays_on_its_kind,
                                  a_disk_of_the_wrong_kind_is_better_than_none, empty_directories_do_not_replace_the_last_holders,
                                  a_closed_layout_waits_for_a_silent_holder, a_closed_layout_does_without_m_drained_holders,
                                  losing_a_disk_adds_no_capacity_of_another_kind, layouts_add_nothing_to_the_cost_of_a_map_for_a_client,
                                  the_most_layouts_stay_within_the_work_budget};

    return cases_run("classes", tests, ARRAY_SIZE(tests));
}
