/* SPDX-License-Identifier: Apache-2.0 */
/* Follows the advice of `tercet status` for holder groups and their fragments (see advice.h). */
#include <stdio.h>

#include "sim/cases/advice.h"
#include "sim/restore.h"

enum { BLOCKS = 8, WEEK_S = 7 * 86400 };

#define START_NODE(id) "start it with `tercet-storage --id=" #id "`"

/* Nodes 1 to 3 have the replicas, and the others the fragments of a 2+1 code. */
static uint64_t start_with_stripe(unsigned spares)
{
    uint64_t ino = 0;

    scene.metas = 3;
    (void)stripes_start((struct stripes_setup){.k = 2, .m = 1, .spares = spares, .separate = true});
    ino = file_create("file", BLOCKS);
    await_tidy();
    await_health();
    return ino;
}

START_TEST(holders_stop)
{
    const uint64_t ino = start_with_stripe(0);

    store_kill(node_at(4));
    FOLLOW(HOLDERS_DEGRADED, START_NODE(4))
        store_boot(node_at(4));
    store_kill(node_at(4));
    store_kill(node_at(5));
    allow_entries(3);
    FOLLOW(HOLDERS_UNAVAILABLE, "start the storage nodes that are down") {
        store_boot(node_at(4));
        store_boot(node_at(5));
    }
    assert_decodes(ino);
}
END_TEST

START_TEST(a_holder_is_drained)
{
    const uint64_t ino = start_with_stripe(1);

    tercet_node(NODE_DRAIN, 4);
    allow_entries(0);
    FOLLOW(HOLDERS_MOVING, "no action is needed") {}
    assert_decodes(ino);
}
END_TEST

START_TEST(a_fragment_is_corrupt_while_a_holder_is_down)
{
    const uint64_t ino = start_with_stripe(0);

    store_kill(node_at(4));
    fragment_corrupt(only_fragment(ino, 5));
    tercet_scrub_node(5, (struct scrub_req){.action = SCRUB_START});
    allow_entries(2);
    FOLLOW(NODE_LACKS_FRAGMENTS, "start any storage nodes that are down")
        store_boot(node_at(4));
    assert_decodes(ino);
}
END_TEST

/* Node 5 is the only other node in the zone of node 2. */
START_TEST(a_drain_would_crowd_a_zone)
{
    scene.metas = 3;
    scene.stores = 6;
    scene.zones = 3;
    (void)stripes_start((struct stripes_setup){.k = 2, .m = 1});
    store_kill(node_at(5));
    AWAIT(!cluster_store_holds(scene.c, cluster_store_of(scene.c, 5)));
    tercet_node(NODE_DRAIN, 2);
    allow_entries(2);
    FOLLOW(MOVES_WITHHELD, "start the nodes that are down")
        store_boot(node_at(5));
    AWAIT(status_shows(PROBLEM_NODE_DRAINED));
}
END_TEST

/* Two hard disks cannot hold a stripe that is as safe as three replicas, so the replicas stay, and outgrow the SSDs. */
START_TEST(replicas_spill_while_a_holder_is_down)
{
    scene.metas = 3;
    scene.pgs = 16;
    scene.ttl_ms = 10000;
    (void)stripes_start((struct stripes_setup){.k = 1, .m = 2, .after_s = WEEK_S, .separate = true, .real_sizes = true});
    for (uint32_t node = 1; node <= 6; node++)
        sim_disk_set_limit(node_disk(node), (node <= 3 ? 48 : 4096) * MIB);
    await_health();
    store_kill(node_at(4));
    for (unsigned i = 0; !status_shows(PROBLEM_REPLICAS_SPILLED); i++) {
        char name[16];

        (void)snprintf(name, sizeof name, "%u", i);
        (void)file_create(name, BLOCKS_PER_CHUNK);
        run_ms(200);
    }
    FOLLOW(REPLICAS_SPILLED, START_NODE(4))
        store_boot(node_at(4));
}
END_TEST

static void move_node(uint32_t node, const char *host, const char *zone)
{
    struct store *s = node_at(node);

    store_kill(s);
    (void)snprintf(s->endpoint, sizeof s->endpoint, "tcp://%s:%u", host, 7200 + node);
    (void)snprintf(s->zone, sizeof s->zone, "%s", zone);
    sim_node_set_endpoint(s->node, s->endpoint);
    store_boot(s);
    run_ms(5000);
}

START_TEST(two_nodes_of_a_server_have_no_zone)
{
    scene.metas = 3;
    (void)stripes_start((struct stripes_setup){.k = 2, .m = 1, .spares = 1});
    move_node(3, "big", "");
    move_node(4, "big", "");
    FOLLOW(ZONES_MISSING, "give the storage nodes of each server the same `zone` in the configuration, and restart them one at a time") {
        move_node(3, "big", "big");
        move_node(4, "big", "big");
    }
}
END_TEST

START_TEST(a_restore_pauses_deletions)
{
    const uint64_t ino = start_with_stripe(0);
    struct restorer *r = restorer_new(scene.c);
    struct restore_point point;

    ck_assert(restore_point_dump(r, &point));
    restore_disaster(r, &point);
    ck_assert_int_eq(restore_run(r, &point, PLACEMENT_AUTO), RESTORE_ALLOWED);
    restore_redundancy(r);
    restore_accept(r);
    FOLLOW(DELETIONS_PAUSED, "check your files, and run `tercet class resume`") {
        assert_decodes(ino);
        OK(cluster_class(scene.c, &(struct class_req){.op = CLASS_RESUME, .checked_at = status_now()->leader->map_epoch}));
    }
    restore_point_fini(&point);
    restorer_free(r);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        holders_stop, a_holder_is_drained, a_fragment_is_corrupt_while_a_holder_is_down, a_drain_would_crowd_a_zone,
        replicas_spill_while_a_holder_is_down, two_nodes_of_a_server_have_no_zone, a_restore_pauses_deletions,
    };

    return cases_run("advice-holders", tests, ARRAY_SIZE(tests));
}
