/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases about the promises of the tables (PROTOCOL 6.14). Node n is in zone (n - 1) modulo the number of zones. */
#include "admin/node_admin.h"
#include "admin/report.h"
#include "meta/class/class.h"
#include "sim/cases/stripes.h"
#include "sim/sim_internal.h"
#include "storage/server/server_int.h"
#include "storage/stripes/stripes.h"

enum { BLOCKS = 8, RETRIES_MS = 40000, RETIREMENT_MS = 80000, NOTHING = -1 };

static uint64_t archive, ino;
static struct meta_status status;

static void start(uint32_t k, uint32_t m, unsigned nodes, unsigned zones, bool manual)
{
    scene.stores = nodes;
    scene.zones = zones;
    archive = stripes_start((struct stripes_setup){.k = k, .m = m, .manual = manual});
    ino = file_create("file", BLOCKS);
}

static const struct meta_status *leader_status(void)
{
    char *text;

    AWAIT(true);
    text = meta_server_status_json(cluster_leader(scene.c)->server);
    status_fini(&status);
    meta_status_parse(json_loads(text, 0, NULL), &status);
    free(text);
    return &status;
}

/* Whether `tercet status` would show the problem, with @words in its text or its advice. */
static bool reports(enum problem_code code, const char *words)
{
    struct report r = {.leader = leader_status()};
    bool found = false;

    report_storage(&r);
    report_classes(&r);
    STATUS_FOREACH(p, r.problems)
        found = found || (p->code == code && (strstr(p->what, words) || strstr(p->cure, words)));
    report_fini(&r);
    return found;
}

static struct survival promised(void)
{
    return layout_promised(layout_of_class(fsm_classes(leader_state()), archive));
}

/* The most members that any group has in one zone. */
static uint32_t most_in_a_zone(bool holders)
{
    uint32_t most = 0;

    FOR_EACH_GROUP(it, fsm_groups(leader_state())) {
        uint32_t members[STORES_MAX] = {0};

        for (uint32_t i = 0; i < it.group->n && (it.layout != NULL) == holders; i++) {
            const uint32_t count = ++members[(node_of_store(it.group->voters[i]) - 1) % scene.zones];

            most = MAX(most, count);
        }
    }
    return most;
}

static bool holds_nothing(uint32_t node)
{
    const struct status_node *n = status_find_node(leader_status(), node);

    return !n->pgs && !n->coming;
}

static bool has_replica_groups(uint32_t node)
{
    const struct status_node *n = status_find_node(leader_status(), node);

    return n->pgs > n->holder_groups;
}

/* ---- The command `tercet node` ---- */

struct node_request {
    uint32_t node;
    enum node_action verb;
    int survive;
    struct node_admin_result said;
};

static int ask(struct fiber *f, struct node_call *call)
{
    struct node_request *c = call->arg;
    struct tool_members servers = {0};

    tool_members_add(&servers, 0, scene.c->members[0].endpoint);
    c->said = node_admin_accept(f, &servers, c->node, c->verb, (uint32_t)(c->survive + 1));
    tool_members_fini(&servers);
    return 0;
}

/* The command must be refused with @words, or succeed if that is NULL. */
static void run(enum node_action verb, uint32_t node, int survive, const char *words)
{
    struct node_request c = {.node = node, .verb = verb, .survive = survive};

    OK(node_call_finish(node_call_start(1, ask, &c)));
    ck_assert_msg(words ? c.said.refused && strstr(c.said.text, words) : !c.said.refused, "%s", c.said.text ? c.said.text : "accepted");
    free(c.said.text);
}

/* ---- Drains ---- */

START_TEST(drain_that_crowds_fragments_needs_a_confirmation)
{
    start(4, 2, 7, 3, false);
    await_tidy();
    run(NODE_DRAIN, 2, NOTHING, "the class archive would survive the loss of 0 zones instead of 1");
    run(NODE_DRAIN, 2, 1, "`tercet node drain 2 --survive=0`");
    ck_assert(status_find_node(leader_status(), 2)->admin == ADMIN_IN && promised().zones == 1);
    run(NODE_DRAIN, 2, 0, NULL);
    ck_assert(promised().zones == 0 && promised().disks == 2);
    AWAIT(holds_nothing(2));
    ck_assert(most_in_a_zone(true) == 3 && !reports(PROBLEM_CLASS_CROWDED, ""));
    run(NODE_DRAIN_STOP, 2, NOTHING, NULL);
    AWAIT(promised().zones == 1);
    ck_assert_uint_eq(most_in_a_zone(true), 2);
    run(NODE_DRAIN, 4, NOTHING, NULL);
    AWAIT(holds_nothing(4));
    assert_decodes(ino);
}
END_TEST

START_TEST(drain_that_crowds_replicas_needs_a_confirmation)
{
    start(1, 1, 4, 3, false);
    run(NODE_DRAIN, 2, NOTHING, "replicated data would survive the loss of 1 zone instead of 2");
    run(NODE_DRAIN, 2, 1, NULL);
    AWAIT(holds_nothing(2));
    run(NODE_REMOVE, 2, NOTHING, NULL);
}
END_TEST

/* The drain of node 2 relies on node 5, so the removal of that is what would crowd the groups. */
START_TEST(drain_waits_for_the_node_beside_it)
{
    start(2, 1, 6, 3, false);
    await_tidy();
    node_power_cut(5);
    AWAIT(holds_nothing(5));
    run(NODE_DRAIN, 2, NOTHING, NULL);
    run_ms(RETRIES_MS);
    ck_assert(most_in_a_zone(true) == 1 && most_in_a_zone(false) == 1 && reports(PROBLEM_MOVES_WITHHELD, "fewer failures"));
    run(NODE_REMOVE, 5, NOTHING, "`tercet node remove 5 --survive=0`");
    store_boot(node_at(5));
    AWAIT(holds_nothing(2));
    ck_assert(most_in_a_zone(true) == 1 && most_in_a_zone(false) == 1 && !reports(PROBLEM_MOVES_WITHHELD, ""));
}
END_TEST

static void set_kind(uint32_t node, enum disk_kind kind)
{
    node_at(node)->server->kind.current = kind;
    AWAIT(classes_kind_of(fsm_classes(leader_state()), cluster_store_of(scene.c, node)) == kind);
}

/* Nodes 1 to 3 have the replicas, and node 5 is the only hard disk of its zone. */
START_TEST(change_of_kind_waits)
{
    scene.zones = 3;
    archive = stripes_start((struct stripes_setup){.k = 2, .m = 1, .spares = 1, .separate = true});
    ino = file_create("file", BLOCKS);
    await_tidy();
    set_kind(5, DISK_SSD);
    run_ms(RETRIES_MS);
    ck_assert(most_in_a_zone(true) == 1 && reports(PROBLEM_MOVES_WITHHELD, "`tercet node kind`"));
    ck_assert_uint_eq(node_add(), 8);
    AWAIT(!fragments_seen(0, 5, NULL));
    ck_assert_uint_eq(most_in_a_zone(true), 1);
}
END_TEST

/* ---- Seals ---- */

/* The groups of node 2 are rebuilt in the zone that has three nodes. */
static void crowd_the_layout(bool manual)
{
    start(4, 2, 7, 3, manual);
    node_lose_disk(2);
    AWAIT(holds_nothing(2) && most_in_a_zone(true) == 3);
    ino = file_create("later", BLOCKS);
}

START_TEST(crowded_group_takes_no_data)
{
    crowd_the_layout(false);
    run_ms(RETRIES_MS);
    ck_assert(!is_sealed(ino) && !fragments_seen(ino, 0, NULL));
    ck_assert(reports(PROBLEM_CLASS_CROWDED, "the class archive survives the loss of 0 zones instead of 1"));
    ck_assert(status.classes.items[1].waits & STATUS_BIT(CLASS_WAIT_CROWDED));
    ck_assert_uint_eq(node_add(), 8);
    AWAIT(is_sealed(ino));
    AWAIT(most_in_a_zone(true) == 2 && !reports(PROBLEM_CLASS_CROWDED, ""));
}
END_TEST

START_TEST(operator_accepts_a_crowded_layout)
{
    struct class_req req = class_command(CLASS_EDIT, "archive", (struct layout_shape){4, 2, DISK_ANY});

    crowd_the_layout(false);
    AWAIT(reports(PROBLEM_CLASS_CROWDED, "that are down"));
    run(NODE_REMOVE, 2, NOTHING, NULL);
    AWAIT(reports(PROBLEM_CLASS_CROWDED, "`tercet class edit archive --survive=0`"));
    ck_assert(!reports(PROBLEM_CLASS_CROWDED, "that are down"));
    req.accepts = 1;
    OK(cluster_class(scene.c, &req));
    AWAIT(is_sealed(ino));
    ck_assert(!reports(PROBLEM_CLASS_CROWDED, ""));
}
END_TEST

static int encode_urgently(struct fiber *f, struct node_call *call)
{
    const struct span_encode_req req = {.ino = ino, .class_id = archive, .urgent = true};
    struct span_encode_res res;

    return encode_span(f, call->s, &req, &res);
}

START_TEST(urgent_round_leaves_out_the_crowding_holder)
{
    struct seen_fragment fragments[SEEN_MAX];
    uint32_t in_first_zone = 0;

    crowd_the_layout(true);
    run_ms(2000);
    FAILS(QUORUM_LOST, node_call_finish(node_call_start(1, encode_urgently, NULL)));
    ck_assert_uint_eq(fragments_seen(ino, 0, fragments), 5);
    for (uint32_t node = 1; node <= 7; node += 3)
        in_first_zone += fragments_seen(ino, node, NULL);
    ck_assert_uint_eq(in_first_zone, 2);
    AWAIT(is_sealed(ino));
}
END_TEST

/* The stripe was complete before the repair crowded its group, but the replicas had not heard of it. */
START_TEST(crowded_stripe_is_not_sealed_later)
{
    struct trap *seals;

    start(4, 2, 7, 3, true);
    seals = trap_set((struct trap){.type = MSG_SEAL, .drop = true});
    ck_assert_int_lt(encode_on(1, ino, 0, archive), 0);
    node_lose_disk(2);
    AWAIT(holds_nothing(2) && most_in_a_zone(true) == 3);
    run_ms(2000);
    trap_stop(seals);
    seals = trap_set((struct trap){.type = MSG_SEAL, .pass = true});
    FAILS(AGAIN, encode_on(1, ino, 0, archive));
    ck_assert(only_stripe(ino).complete && !seals->caught);
}
END_TEST

/* ---- Former replicas, and growth ---- */

static uint64_t chunks_on(uint32_t node)
{
    struct chunk_store_stats st;

    chunk_store_stats(node_at(node)->server->cs, &st);
    return st.chunks;
}

/* Maintenance stands for anything that keeps the planner from giving the groups back. */
START_TEST(former_replica_makes_up_for_a_crowded_group)
{
    start(1, 1, 4, 3, true);
    AWAIT(chunks_on(2) == 1);
    node_power_cut(2);
    AWAIT(holds_nothing(2));
    set_admin(2, STORE_MAINTENANCE);
    store_boot(node_at(2));
    run_ms(RETIREMENT_MS);
    ck_assert(most_in_a_zone(false) == 2 && chunks_on(2) == 1);
    ck_assert_uint_eq(node_add(), 5);
    AWAIT(most_in_a_zone(false) == 1 && chunks_on(2) == 0);
}
END_TEST

START_TEST(promise_grows_with_the_cluster)
{
    start(2, 2, 4, 2, false);
    ck_assert_uint_eq(promised().zones, 1);
    for (uint32_t node = 3; node <= 4; node++) {
        store_kill(node_at(node));
        node_at(node)->zone[0] = (char)('a' + node - 1);
        store_boot(node_at(node));
    }
    AWAIT(promised().zones == 2);
    ck_assert_uint_eq(leader_status()->layouts.items[0].promised.zones, 2);
    ck_assert_uint_eq(node_add(), 5);
    AWAIT(!holds_nothing(5));
    run(NODE_DRAIN, 4, NOTHING, "the class archive would survive the loss of 1 zone instead of 2");
}
END_TEST

/* Node 2 is the only SSD of its zone until its kind is changed, and then it is down for so long that its groups are rebuilt. */
START_TEST(former_replica_of_another_kind_stays)
{
    scene.zones = 3;
    archive = stripes_start((struct stripes_setup){.k = 2, .m = 1, .spares = 1, .separate = true, .manual = true});
    ino = file_create("file", BLOCKS);
    set_kind(7, DISK_SSD);
    set_kind(2, DISK_HDD);
    AWAIT(chunks_on(2) == 1);
    node_power_cut(2);
    AWAIT(most_in_a_zone(false) == 2);
    store_boot(node_at(2));
    set_kind(2, DISK_HDD);
    run_ms(RETIREMENT_MS);
    ck_assert_uint_eq(chunks_on(2), 1);
}
END_TEST

START_TEST(status_explains_a_drain_that_keeps_former_replicas)
{
    start(1, 1, 6, 3, true);
    node_power_cut(5);
    AWAIT(holds_nothing(5) && chunks_on(2) == 1);
    run(NODE_DRAIN, 2, NOTHING, NULL);
    node_power_cut(2);
    AWAIT(holds_nothing(2));
    store_boot(node_at(2));
    AWAIT(reports(PROBLEM_NODE_DRAINING, "would survive fewer failures"));
    run_ms(RETRIES_MS);
    ck_assert_uint_eq(chunks_on(2), 1);
    run(NODE_REMOVE, 5, 1, NULL);
    AWAIT(holds_nothing(2) && chunks_on(2) == 0);
}
END_TEST

/* No group names node 2 any more, but it would delete the only replicas of its zone on its return. */
START_TEST(drain_of_former_replicas_needs_a_confirmation)
{
    start(1, 1, 4, 3, true);
    AWAIT(chunks_on(2) == 1);
    node_power_cut(2);
    AWAIT(holds_nothing(2));
    run(NODE_DRAIN, 2, NOTHING, "replicated data would survive the loss of 1 zone instead of 2");
    run(NODE_REMOVE, 2, NOTHING, NULL);
}
END_TEST

/* Node 2 is being drained and has only former replicas, which it keeps for as long as node 5 may come back. */
START_TEST(removal_that_releases_former_replicas_needs_a_confirmation)
{
    start(1, 1, 6, 3, true);
    node_power_cut(5);
    AWAIT(holds_nothing(5) && chunks_on(2) == 1);
    run(NODE_DRAIN, 2, NOTHING, NULL);
    node_power_cut(2);
    AWAIT(holds_nothing(2));
    run(NODE_REMOVE, 5, NOTHING, "`tercet node remove 5 --survive=1`");
    store_boot(node_at(2));
    run_ms(2000);
    run(NODE_REMOVE, 5, NOTHING, "`tercet node remove 5 --survive=1`");
}
END_TEST

/* Node 8 becomes the only SSD of its zone. Node 2 beside it still has a former replica, but is about to delete that. */
START_TEST(node_of_another_kind_excuses_no_drain)
{
    scene.zones = 3;
    archive = stripes_start((struct stripes_setup){.k = 2, .m = 1, .spares = 2, .separate = true, .manual = true});
    ino = file_create("file", BLOCKS);
    set_kind(7, DISK_SSD);
    set_kind(8, DISK_SSD);
    set_kind(2, DISK_HDD);
    AWAIT(!has_replica_groups(2));
    ck_assert_uint_eq(chunks_on(2), 1);
    run(NODE_DRAIN, 8, NOTHING, "replicated data would survive the loss of 1 zone instead of 2");
    run(NODE_DRAIN, 7, NOTHING, NULL);
}
END_TEST

/* The drain of node 2 relies on node 8, the other SSD of its zone, which is then replaced by a hard disk. */
static void replace_with_another_kind(int survive)
{
    uint64_t old;

    scene.zones = 3;
    archive = stripes_start((struct stripes_setup){.k = 2, .m = 1, .spares = 2, .separate = true, .manual = true});
    ino = file_create("file", BLOCKS);
    set_kind(7, DISK_SSD);
    set_kind(8, DISK_SSD);
    old = cluster_store_of(scene.c, 8);
    node_lose_disk(8);
    AWAIT(status_find_node(leader_status(), 8)->state == NODE_DOWN && holds_nothing(8));
    run(NODE_DRAIN, 2, survive, NULL);
    store_boot(node_at(8));
    AWAIT(cluster_store_of(scene.c, 8) != old && classes_kind_of(fsm_classes(leader_state()), cluster_store_of(scene.c, 8)) == DISK_HDD);
    run_ms(RETRIES_MS);
    ck_assert(most_in_a_zone(false) == 1 && chunks_on(2) == 1 && reports(PROBLEM_MOVES_WITHHELD, "fewer failures"));
    run(NODE_DRAIN, 2, 1, NULL);
    AWAIT(holds_nothing(2) && chunks_on(2) == 0);
}

START_TEST(replacement_of_another_kind_releases_no_drain)
{
    replace_with_another_kind(NOTHING);
}
END_TEST

START_TEST(drain_gives_up_no_more_than_was_confirmed)
{
    replace_with_another_kind(2);
}
END_TEST

/* Every node is a machine of its own, so the crowded zone says nothing about machines and disks. */
START_TEST(acceptance_gives_up_only_what_is_lacking)
{
    struct class_req req = class_command(CLASS_EDIT, "archive", (struct layout_shape){4, 2, DISK_ANY});

    crowd_the_layout(true);
    AWAIT(reports(PROBLEM_CLASS_CROWDED, ""));
    req.accepts = 1;
    OK(cluster_class(scene.c, &req));
    ck_assert(promised().zones == 0 && promised().machines == 2 && promised().disks == 2);
}
END_TEST

START_TEST(unrecorded_promise_is_kept)
{
    scene.level = LEVEL_CLASSES;
    start(2, 2, 4, 4, false);
    ck_assert(fsm_level(leader_state()) == LEVEL_CLASSES && most_in_a_zone(true) == 1);
    ck_assert_uint_eq(node_add(), 5);
    run_ms(RETRIES_MS);
    ck_assert_uint_eq(most_in_a_zone(true), 1);
    run(NODE_DRAIN, 4, NOTHING, "the class archive would survive the loss of 1 zone instead of 2");
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        drain_that_crowds_fragments_needs_a_confirmation, drain_that_crowds_replicas_needs_a_confirmation,
        drain_waits_for_the_node_beside_it, change_of_kind_waits, crowded_group_takes_no_data, operator_accepts_a_crowded_layout,
        urgent_round_leaves_out_the_crowding_holder, crowded_stripe_is_not_sealed_later, former_replica_makes_up_for_a_crowded_group,
        promise_grows_with_the_cluster,
        former_replica_of_another_kind_stays, status_explains_a_drain_that_keeps_former_replicas,
        drain_of_former_replicas_needs_a_confirmation, removal_that_releases_former_replicas_needs_a_confirmation,
        node_of_another_kind_excuses_no_drain, acceptance_gives_up_only_what_is_lacking, unrecorded_promise_is_kept,
        replacement_of_another_kind_releases_no_drain, drain_gives_up_no_more_than_was_confirmed,
    };

    return cases_run("promises", tests, ARRAY_SIZE(tests));
}
