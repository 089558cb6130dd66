/* SPDX-License-Identifier: Apache-2.0 */
/* Follows the advice of `tercet status` for storage nodes, placement groups and the replication factor (see advice.h). */
#include <limits.h>

#include "common/wire/messages/replication.h"
#include "sim/cases/advice.h"
#include "sim/cases/lost_data.h"
#include "storage/chunks/chunk_store.h"

enum { BLOCKS = 32 }; /* Smaller files are stored in the index. */

#define START_NODE(id) "start it with `tercet-storage --id=" #id "`"

static void checkpoint_nodes(void)
{
    for (uint32_t node = 1; node <= scene.c->opt.n_store; node++) {
        if (node_at(node)->server)
            storage_server_checkpoint(node_at(node)->server);
    }
    run_ms(1000);
}

static uint64_t start_with_file(unsigned nodes)
{
    uint64_t ino = 0;

    scene.stores = nodes;
    advice_start(1);
    ino = file_create("file", BLOCKS);
    checkpoint_nodes();
    return ino;
}

/* ---- too few nodes ---- */

START_TEST(only_one_node_has_started)
{
    scene.c = cluster_new(&(struct cluster_options){.seed = 7, .n_meta = 3, .n_store = 3, .n = 3, .w = 2, .r = 2, .pg_count = 16});
    ck_assert(cluster_start(scene.c));
    ck_assert(!cluster_store_of(scene.c, 2) && !cluster_store_of(scene.c, 3));
    store_kill(node_at(2));
    store_kill(node_at(3));
    FOLLOW(TOO_FEW_NODES, "start the remaining storage nodes") {
        store_boot(node_at(2));
        store_boot(node_at(3));
    }
}
END_TEST

START_TEST(a_cluster_begins_with_one_node)
{
    scene.stores = 1;
    advice_start(1);
    FOLLOW(TOO_FEW_NODES, "add servers with `tercet join m1 DIR`") {
        (void)node_add();
        (void)node_add();
    }
    (void)file_create("file", BLOCKS);
}
END_TEST

START_TEST(one_node_survives)
{
    const uint64_t ino = start_with_file(3);
    uint64_t lost[] = {cluster_store_of(scene.c, 2), cluster_store_of(scene.c, 3)};

    store_kill(node_at(2));
    store_kill(node_at(3));
    AWAIT(!cluster_store_of(scene.c, 2) || (cluster_say_abandon(scene.c, (struct wire_u64s){lost, ARRAY_SIZE(lost)}), false));
    FOLLOW(PGS_UNDERSIZED, "add servers with `tercet join m1 DIR`") {
        (void)node_add();
        AWAIT(!status_shows(PROBLEM_PGS_UNDERSIZED) && !status_shows(PROBLEM_PGS_MOVING));
        FOLLOW(PGS_DEGRADED, "add servers with `tercet join m1 DIR`")
            (void)node_add();
    }
    file_write(ino, 0, BLOCKS);
}
END_TEST

/* ---- nodes that are down ---- */

START_TEST(a_node_misses_writes)
{
    const uint64_t ino = start_with_file(3);

    store_kill(node_at(1));
    file_write(ino, 0, 4 * BLOCKS_PER_CHUNK);
    FOLLOW(NODE_DOWN, START_NODE(1)) {
        FOLLOW(PGS_DEGRADED, START_NODE(1)) {
            sim_disk_slow(node_disk(1), SIM_DISK_SYNC, 300 * NS_PER_MS); /* Otherwise it catches up between two heartbeats. */
            store_boot(node_at(1));
            FOLLOW(NODE_CATCHING_UP, "no action is needed") {}
        }
    }
}
END_TEST

START_TEST(two_nodes_stop)
{
    (void)start_with_file(3);
    store_kill(node_at(1));
    store_kill(node_at(2));
    allow_entries(3);
    FOLLOW(PGS_UNAVAILABLE, "start the storage nodes that are down") {
        store_boot(node_at(1));
        store_boot(node_at(2));
    }
}
END_TEST

static void fail_to_take_a_snapshot(struct actor *a)
{
    FAILS(OPNOTSUPP, a_snapshot(a, INO_ROOT, "first"));
}

/* A leader that has never heard a node does not know its version. That matters only in a cluster that an old release has formatted. */
START_TEST(the_first_snapshot_waits_for_a_node)
{
    scene.level = LEVEL_SNAPSHOTS;
    (void)start_with_file(3);
    store_kill(node_at(1));
    scene.c->opt.snapshots = false; /* That option skips the check. */
    for (uint32_t id = 1; id <= 3; id++) {
        member_kill(server_at(id));
        member_boot(server_at(id));
    }
    run_ms(8000);
    as_client(fail_to_take_a_snapshot, NULL);
    FOLLOW(NODE_OLD_VERSION, "start it")
        store_boot(node_at(1));
    snapshot_take("first");
}
END_TEST

/* ---- two disks ---- */

static void exchange_disk(uint32_t node)
{
    store_kill(node_at(node));
    sim_node_exchange_disk(node_at(node)->node);
    store_boot(node_at(node));
}

static void break_disk(uint32_t node, int error)
{
    for (unsigned op = 0; op < SIM_DISK_OPS; op++)
        sim_disk_break(node_disk(node), op, error);
}

/* Node 3 does not know yet, because it has had nothing to read or write. */
START_TEST(an_idle_disk_has_died_before_a_replacement)
{
    uint64_t old;

    (void)start_with_file(3);
    await_health();
    old = cluster_store_of(scene.c, 2);
    break_disk(3, -TC_E_IO);
    exchange_disk(2);
    run_ms(20000);
    ck_assert_uint_eq(cluster_store_of(scene.c, 2), old);
    allow_entries(4);
    FOLLOW(NODE_EMPTY, "Keep the old disk and its files") {
        exchange_disk(2);
        break_disk(3, 0);
        store_kill(node_at(3));
        store_boot(node_at(3));
    }
}
END_TEST

static int insist_on_replacement(struct fiber *f, void *arg TC_UNUSED)
{
    for (unsigned i = 0; i < 100; i++) {
        free(node_admin_ask(f, configured_servers(), 2, NODE_REPLACE).text);
        ck_assert_int_eq(fiber_sleep_ms(f, 200), 0);
    }
    return 0;
}

/* The disk of node 3 has died or hangs, and the operator repeats the command, as `tercet node replace 2 DIR` does. */
static void approve_without_third_disk(bool hangs, bool already_waiting)
{
    uint64_t old;

    (void)start_with_file(3);
    await_health();
    old = cluster_store_of(scene.c, 2);
    if (already_waiting) {
        tercet_node(NODE_MAINTENANCE, 2); /* It prevents an automatic replacement. */
        exchange_disk(2);
        AWAIT(status_shows(PROBLEM_NODE_EMPTY));
    }
    if (hangs)
        sim_node_freeze_disk(node_at(3)->node, true);
    else
        break_disk(3, -TC_E_IO);
    if (!already_waiting)
        exchange_disk(2);
    run_command(insist_on_replacement, NULL);
    ck_assert_uint_eq(cluster_store_of(scene.c, 2), old);
}

START_TEST(an_approval_does_not_count_a_dead_disk)
{
    approve_without_third_disk(false, false);
}
END_TEST

START_TEST(an_approval_does_not_count_a_hung_disk)
{
    approve_without_third_disk(true, false);
    ck_assert(status_shows(PROBLEM_NODE_DISK_ERROR));
}
END_TEST

START_TEST(an_approval_repeats_the_test_and_ends_with_its_refusal)
{
    uint64_t old;

    approve_without_third_disk(true, true);
    old = cluster_store_of(scene.c, 2);
    sim_node_freeze_disk(node_at(3)->node, false);
    run_ms(20000);
    ck_assert_uint_eq(cluster_store_of(scene.c, 2), old);
    tercet_node(NODE_REPLACE, 2);
    AWAIT(cluster_store_of(scene.c, 2) != old);
}
END_TEST

START_TEST(a_node_stops_as_a_replacement_begins)
{
    uint64_t old;

    (void)start_with_file(3);
    old = cluster_store_of(scene.c, 2);
    exchange_disk(2);
    while (cluster_store_of(scene.c, 2) == old)
        run_ms(1);
    store_kill(node_at(3));
    allow_entries(3);
    FOLLOW(NODE_DOWN, "check `systemctl status tercet-storage@3`") {
        FOLLOW(PGS_UNAVAILABLE, "If you still have the old disk of storage node 2, restart that node with it")
            exchange_disk(2);
        store_boot(node_at(3));
    }
}
END_TEST

/* ---- corruption ---- */

START_TEST(the_only_intact_replica_is_down)
{
    (void)start_with_file(3);
    store_kill(node_at(3));
    flip_block(node_disk(1), "store", 1);
    flip_block(node_disk(2), "store", 1);
    tercet_scrub_node(1, (struct scrub_req){.action = SCRUB_START});
    allow_entries(3);
    FOLLOW(NODE_CORRUPT, "start any storage nodes that are down")
        store_boot(node_at(3));
}
END_TEST

static void clean_node_1(void)
{
    FOLLOW(NODE_QUARANTINE, "run `tercet clean node 1` now")
        tercet_scrub_node(1, (struct scrub_req){.action = SCRUB_CLEAN});
}

START_TEST(an_index_is_corrupt_while_the_other_nodes_are_down)
{
    (void)start_with_file(3);
    for (uint32_t node = 1; node <= 3; node++)
        store_kill(node_at(node));
    spoil_tables(node_disk(1), "store", "c", "d");
    store_boot(node_at(1));
    allow_entries(4);
    FOLLOW(NODE_INDEX_GAPS, "start any storage nodes that are down") {
        store_boot(node_at(2));
        store_boot(node_at(3));
        clean_node_1();
    }
}
END_TEST

START_TEST(a_scrub_is_too_slow)
{
    (void)start_with_file(3);
    (void)file_create("large", 2 * BLOCKS_PER_CHUNK);
    checkpoint_nodes();
    tercet_scrub_node(1, (struct scrub_req){.action = SCRUB_START, .rate = 1024});
    set_clocks(22 * DAY_NS);
    FOLLOW(SCRUB_OVERDUE, "run `tercet scrub node 1`; if that is slow, repeat it with --rate=200")
        tercet_scrub_node(1, (struct scrub_req){.action = SCRUB_START, .rate = 200 * MIB});
}
END_TEST

/* ---- routine work ---- */

START_TEST(maintenance_ends)
{
    (void)start_with_file(4);
    tercet_node(NODE_MAINTENANCE, 2);
    allow_entries(0);
    FOLLOW(NODE_MAINTENANCE, "run `tercet node maintenance 2 off`")
        tercet_node(NODE_MAINTENANCE_STOP, 2);
}
END_TEST

START_TEST(a_drain_is_completed)
{
    (void)start_with_file(5);
    allow_entries(0);
    tercet_node(NODE_DRAIN, 2);
    FOLLOW(NODE_DRAINING, "follow the progress with `tercet node drain 2`") {
        FOLLOW(PGS_MOVING, "no action is needed") {}
    }
    FOLLOW(NODE_DRAINED, "return it to service with `tercet node add 2`")
        tercet_node(NODE_ADD, 2);
    tercet_node(NODE_DRAIN, 3);
    FOLLOW(NODE_DRAINED, "remove it with `tercet node remove 3`")
        tercet_node(NODE_REMOVE, 3);
}
END_TEST

START_TEST(a_drain_has_nowhere_to_go)
{
    (void)start_with_file(4);
    store_kill(node_at(1));
    tercet_node(NODE_DRAIN, 2);
    allow_entries(2);
    FOLLOW(NODE_DRAINING, "restore one that is down, full or in maintenance")
        store_boot(node_at(1));
}
END_TEST

static uint64_t chunks_on(uint32_t node)
{
    struct chunk_store_stats stats;

    chunk_store_stats(storage_server_chunks(node_at(node)->server), &stats);
    return stats.chunks;
}

static void lose_requests(unsigned hold, uint16_t type)
{
    scene.holds[hold] = (struct hold){.type = type, .kind = WIRE_REQUEST, .ns = UINT64_MAX, .times = UINT_MAX};
}

/* So many new replicas become corrupt before the drained node has had them verified, and the network loses the repairs. */
static void drain_and_corrupt(unsigned replicas)
{
    uint32_t drained = 0;

    (void)start_with_file(4);
    drained = chunks_on(1) ? 1 : 2;
    lose_requests(0, MSG_VERIFY);
    tercet_node(NODE_DRAIN, drained);
    AWAIT(!cluster_store_holds(scene.c, cluster_store_of(scene.c, drained)));
    checkpoint_nodes();
    for (uint32_t i = 0; i < replicas; i++)
        flip_block(node_disk(1 + ((drained + i) % 4)), "store", 1);
    lose_requests(0, MSG_WRITE);
}

START_TEST(a_drained_node_waits_for_a_repair)
{
    drain_and_corrupt(1);
    lose_requests(1, MSG_READ);
    allow_entries(2);
    FOLLOW(NODE_KEEPS_CHUNKS, "keep the node running and its disk as it is; it deletes them once the other nodes have space and intact")
        scene.holds[0].times = scene.holds[1].times = 0;
}
END_TEST

START_TEST(a_drained_node_keeps_a_damaged_file)
{
    drain_and_corrupt(3);
    FOLLOW(NODE_KEEPS_CHUNKS, "`tercet damaged` lists the affected files")
        file_delete("file");
}
END_TEST

/* ---- the replication factor ---- */

static void tercet_replicas(struct replication to)
{
    ask_leader(MSG_REPLICATION, &(struct replication_req){.to = to, .has_to = true});
}

static void lower_to_one(void)
{
    tercet_replicas((struct replication){1, 1, 1});
    AWAIT(!status_shows(PROBLEM_REPLICATION_CHANGING));
}

START_TEST(the_replication_factor_is_raised)
{
    (void)start_with_file(3);
    lower_to_one();
    FOLLOW(REPLICATION_LOW, "`tercet replicas 3`") {
        tercet_replicas((struct replication){3, 2, 2});
        FOLLOW(REPLICATION_CHANGING, "follow the progress") {}
    }
}
END_TEST

START_TEST(a_node_stops_during_a_change)
{
    (void)start_with_file(3);
    lower_to_one();
    tercet_replicas((struct replication){3, 2, 2});
    store_kill(node_at(2));
    allow_entries(2);
    FOLLOW(REPLICATION_BLOCKED, START_NODE(2))
        store_boot(node_at(2));
}
END_TEST

START_TEST(a_blocked_change_is_undone)
{
    (void)start_with_file(3);
    lower_to_one();
    tercet_replicas((struct replication){3, 2, 2});
    tercet_node(NODE_MAINTENANCE, 2);
    FOLLOW(REPLICATION_BLOCKED, "go back with `tercet replicas 1`")
        tercet_replicas((struct replication){1, 1, 1});
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        only_one_node_has_started, a_cluster_begins_with_one_node, one_node_survives, a_node_misses_writes, two_nodes_stop,
        the_first_snapshot_waits_for_a_node, the_only_intact_replica_is_down, an_index_is_corrupt_while_the_other_nodes_are_down,
        a_scrub_is_too_slow, maintenance_ends, a_drain_is_completed, a_drain_has_nowhere_to_go, a_drained_node_waits_for_a_repair,
        a_drained_node_keeps_a_damaged_file, the_replication_factor_is_raised, a_node_stops_during_a_change,
        an_idle_disk_has_died_before_a_replacement, an_approval_does_not_count_a_dead_disk, an_approval_does_not_count_a_hung_disk,
        an_approval_repeats_the_test_and_ends_with_its_refusal, a_node_stops_as_a_replacement_begins, a_blocked_change_is_undone,
    };

    return cases_run("advice-nodes", tests, ARRAY_SIZE(tests));
}
