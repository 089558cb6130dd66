/* SPDX-License-Identifier: Apache-2.0 */
/* Follows the advice of `tercet status` for storage classes that are full, crowded or damaged (see advice.h). */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "meta/class/class.h"
#include "sim/cases/advice.h"
#include "sim/restore.h"
#include "storage/server/server_int.h"

enum { BLOCKS = 8, SSDS = 3, RETRIES_MS = 40000 };

#define SMALL_BYTES (48 * MIB)
#define LARGE_BYTES (4096 * MIB)
#define SPREAD "add disks or free up space on the servers that have the fewest fragments"

static void set_size(uint32_t node, uint64_t bytes)
{
    node_at(node)->disk_bytes = bytes;
    sim_disk_set_limit(node_disk(node), bytes);
}

static bool holds_groups(uint32_t node)
{
    return cluster_store_holds(scene.c, cluster_store_of(scene.c, node));
}

/* Unlike FOLLOW, this is for clusters that do not become healthy. */
static void await_advice(enum problem_code code, const char *words)
{
    for (unsigned ms = 0; ms < PATIENCE_MS; ms += 1000) {
        const struct report *r = status_now();

        STATUS_FOREACH(p, r->problems) {
            if (p->code == code && strstr(p->cure, words))
                return;
        }
        run_ms(1000);
    }
    ck_abort_msg("status does not show %s with the advice \"%s\"", problem_code_words[code], words);
}

static void write_mib(struct actor *a)
{
    static const uint8_t data[MIB / 8] = {1};
    struct tc_file *f = NULL;
    char name[16];

    (void)snprintf(name, sizeof name, "%u", (unsigned)scene.n++);
    OK(a_make(a, INO_ROOT, name, S_IFREG | 0644, true));
    scene.ino = a->ino;
    OK(a_open(a, a->ino, TC_OPEN_WRITE, &f));
    scene.status = 0;
    for (uint64_t at = 0; at < MIB && scene.status == 0; at += sizeof data)
        scene.status = a_write(a, f, data, sizeof data, at, false);
    scene.status = scene.status < 0 ? scene.status : a_fsync(a, f);
    a_release(a, f, a->cl->kills);
}

/* ---- stalled migrations ---- */

static void start_separate(void)
{
    scene.metas = 3;
    scene.pgs = 16;
    scene.ttl_ms = 10000;
    (void)stripes_start((struct stripes_setup){.k = 2, .m = 1, .separate = true, .real_sizes = true, .uncompressed = true});
    await_health();
}

START_TEST(full_disks_stall_a_migration)
{
    start_separate();
    for (uint32_t node = 1; node <= 6; node++)
        set_size(node, node <= SSDS ? LARGE_BYTES : SMALL_BYTES);
    for (uint64_t bytes = 0; bytes < 2 * SMALL_BYTES; bytes += MIB) {
        as_client(write_mib, NULL);
        OK(scene.status);
    }
    FOLLOW(MIGRATION_STALLED, "add disks of the kind that the class uses, of at least ") {
        for (unsigned i = 0; i < 3; i++)
            set_size(node_add(), LARGE_BYTES);
    }
    AWAIT(is_sealed(scene.ino));
}
END_TEST

START_TEST(stopped_holders_stall_a_migration)
{
    start_separate();
    for (uint32_t node = 4; node <= 5; node++)
        store_kill(node_at(node));
    as_client(write_mib, NULL);
    allow_entries(3);
    FOLLOW(MIGRATION_STALLED, "start it with `tercet-storage --id=4`") {
        for (uint32_t node = 4; node <= 5; node++)
            store_boot(node_at(node));
    }
    AWAIT(is_sealed(scene.ino));
}
END_TEST

/* ---- crowded classes ---- */

/* The groups of node 2 are rebuilt in the zone that has three nodes. Returns a file that was written after that. */
static uint64_t crowd_the_class(void)
{
    uint64_t ino = 0;

    scene.metas = 3;
    scene.stores = 7;
    scene.zones = 3;
    (void)stripes_start((struct stripes_setup){.k = 4, .m = 2});
    await_health();
    node_lose_disk(2);
    AWAIT(!holds_groups(2));
    tercet_node(NODE_REMOVE, 2);
    ino = file_create("file", BLOCKS);
    return ino;
}

START_TEST(a_disk_spreads_a_crowded_class)
{
    const uint64_t ino = crowd_the_class();

    FOLLOW(MIGRATION_STALLED, SPREAD) {
        FOLLOW(CLASS_CROWDED, SPREAD)
            ck_assert_uint_eq(node_add(), 8);
    }
    AWAIT(is_sealed(ino));
}
END_TEST

START_TEST(a_crowded_class_is_accepted)
{
    const uint64_t ino = crowd_the_class();
    struct class_req edit = class_command(CLASS_EDIT, "archive", (struct layout_shape){4, 2, DISK_ANY});

    edit.accepts = 1;
    FOLLOW(CLASS_CROWDED, "accept it with `tercet class edit archive --survive=0`")
        OK(cluster_class(scene.c, &edit));
    AWAIT(is_sealed(ino));
}
END_TEST

/* By its size, the new disk would take a second fragment of every stripe into its zone. */
START_TEST(an_added_disk_costs_no_fault_tolerance)
{
    scene.metas = 3;
    scene.stores = scene.zones = 6;
    (void)stripes_start((struct stripes_setup){.k = 4, .m = 2});
    for (uint32_t node = 1; node <= 6; node++)
        set_size(node, LARGE_BYTES);
    (void)file_create("file", BLOCKS);
    await_tidy();
    set_size(node_add(), 4 * LARGE_BYTES);
    for (unsigned ms = 0; ms < RETRIES_MS; ms += 1000) {
        run_ms(1000);
        ck_assert_uint_eq(status_now()->leader->layouts.items[0].survives.zones, 2);
    }
    ck_assert(holds_groups(7));
}
END_TEST

/* ---- drains ---- */

static int accept_drain(struct fiber *f, void *arg TC_UNUSED)
{
    const struct node_admin_result said = node_admin_accept(f, configured_servers(), 2, NODE_DRAIN, 1 + 1);

    ck_assert_msg(!said.refused, "%s", said.text);
    free(said.text);
    return 0;
}

static void set_kind(uint32_t node, enum disk_kind kind)
{
    node_at(node)->server->kind.current = kind;
    AWAIT(classes_kind_of(fsm_classes(leader_state()), cluster_store_of(scene.c, node)) == kind);
}

/* The drain of node 2 relies on node 8, the other SSD of its zone, which is then replaced by a hard disk. */
START_TEST(a_waiting_drain_is_confirmed)
{
    scene.metas = scene.zones = 3;
    (void)stripes_start((struct stripes_setup){.k = 2, .m = 1, .spares = 2, .separate = true, .manual = true});
    (void)file_create("file", BLOCKS);
    set_kind(7, DISK_SSD);
    set_kind(8, DISK_SSD);
    node_lose_disk(8);
    AWAIT(!holds_groups(8));
    tercet_node(NODE_DRAIN, 2);
    store_boot(node_at(8));
    AWAIT(classes_kind_of(fsm_classes(leader_state()), cluster_store_of(scene.c, 8)) == DISK_HDD);
    await_advice(PROBLEM_MOVES_WITHHELD, "to accept that, run `tercet node drain 2 --survive=1`");
    run_command(accept_drain, NULL);
    await_advice(PROBLEM_NODE_DRAINED, "`tercet node remove 2`");
}
END_TEST

START_TEST(a_drain_ends_in_a_pause)
{
    struct restorer *r = NULL;
    struct restore_point point;
    uint32_t holder = 0;
    uint64_t ino = 0;

    scene.metas = 3;
    (void)stripes_start((struct stripes_setup){.k = 2, .m = 1, .spares = 1, .separate = true});
    ino = file_create("file", BLOCKS);
    await_tidy();
    holder = holder_at(only_stripe(ino).key.group, 0);
    r = restorer_new(scene.c);
    ck_assert(restore_point_dump(r, &point));
    restore_disaster(r, &point);
    ck_assert_int_eq(restore_run(r, &point, PLACEMENT_AUTO), RESTORE_ALLOWED);
    restore_redundancy(r);
    restore_accept(r);
    tercet_node(NODE_DRAIN, holder);
    await_advice(PROBLEM_NODE_DRAINED, "remove it with `tercet node remove ");
    ck_assert(status_shows(PROBLEM_DELETIONS_PAUSED) && fragments_seen(ino, holder, NULL) == 1);
    tercet_node(NODE_REMOVE, holder);
    node_lose_disk(holder);
    assert_decodes(ino);
    restore_point_fini(&point);
    restorer_free(r);
}
END_TEST

/* ---- replaced disks ---- */

/* The other file is in the same holder group, and needs the fragments that the damaged nodes still have. */
START_TEST(a_lost_stripe_does_not_hold_back_a_replacement)
{
    uint64_t lost = 0, intact = 0, old = 0;

    scene.metas = 3;
    scene.pgs = 1;
    (void)stripes_start((struct stripes_setup){.k = 2, .m = 1, .separate = true, .uncompressed = true});
    lost = file_create("lost", BLOCKS);
    intact = file_create("intact", BLOCKS);
    await_tidy();
    for (uint32_t node = 4; node <= 5; node++)
        fragment_lose_file(only_fragment(lost, node));
    for (uint32_t node = 4; node <= 5; node++)
        tercet_scrub_node(node, (struct scrub_req){.action = SCRUB_START});
    run_ms(RETRIES_MS);
    ck_assert(status_shows(PROBLEM_STRIPES_UNREADABLE));
    old = cluster_store_of(scene.c, 6);
    node_lose_disk(6);
    store_boot(node_at(6));
    AWAIT(cluster_store_of(scene.c, 6) != old && only_stripe(intact).complete && !cluster_store_holds(scene.c, old));
}
END_TEST

/* The full nodes have missed writes, and cannot catch up. */
START_TEST(a_disk_of_a_full_class_is_replaced)
{
    uint64_t first = 0, old = 0;

    scene.metas = scene.zones = 3;
    scene.pgs = 16;
    scene.ttl_ms = 10000;
    (void)stripes_start((struct stripes_setup){.k = 4, .m = 2, .real_sizes = true, .uncompressed = true});
    for (uint32_t node = 1; node <= 6; node++)
        set_size(node, SMALL_BYTES / 2);
    await_health();
    for (scene.status = 0; scene.status == 0; first = first ? first : scene.ino)
        as_client(write_mib, NULL);
    ck_assert_int_eq(scene.status, -TC_E_NOSPC);
    old = cluster_store_of(scene.c, 2);
    node_lose_disk(2);
    store_boot(node_at(2));
    run_ms(RETRIES_MS);
    ck_assert_uint_eq(cluster_store_of(scene.c, 2), old);
    await_advice(PROBLEM_NODE_EMPTY, "If the disk is lost, run `tercet node replace 2`");
    tercet_node(NODE_REPLACE, 2);
    AWAIT(only_stripe(first).complete);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        full_disks_stall_a_migration, stopped_holders_stall_a_migration, a_disk_spreads_a_crowded_class, a_crowded_class_is_accepted,
        an_added_disk_costs_no_fault_tolerance, a_waiting_drain_is_confirmed, a_drain_ends_in_a_pause,
        a_lost_stripe_does_not_hold_back_a_replacement, a_disk_of_a_full_class_is_replaced,
    };

    return cases_run("advice-classes", tests, ARRAY_SIZE(tests));
}
