/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases about former holders, the trims of fragments and the pause (PROTOCOL 23.8 to 23.10). */
#include <sys/stat.h>

#include "sim/cases/stripes.h"
#include "sim/restore.h"
#include "sim/sim_disk.h"
#include "storage/background/turns.h"
#include "storage/server/server_int.h"
#include "storage/stripes/stripes.h"

enum { BLOCKS = 4, RETRIES_MS = 20000 };

static uint64_t archive, ino, group;
static uint32_t first, second; /* the original holders of positions 0 and 1 */

/* Stripes one file as @k+1. There is a single group, which only drains move, and no encoder makes up for a loss. */
static void start(uint32_t k, unsigned spares)
{
    scene.pgs = 1;
    archive = stripes_start((struct stripes_setup){.k = k, .m = 1, .spares = spares, .separate = true, .manual = true});
    ino = file_create("file", BLOCKS);
    group = group_of_span(archive, ino, 0);
    first = holder_at(group, 0);
    second = holder_at(group, 1);
    OK(encode_on(first, ino, 0, archive));
    ck_assert(only_stripe(ino).complete);
}

/* Drains the holder of @position, and returns its successor. */
static uint32_t move(uint32_t position)
{
    const uint32_t leaving = holder_at(group, position);

    set_admin(leaving, STORE_DRAIN);
    AWAIT(holder_at(group, position) != leaving);
    return holder_at(group, position);
}

static bool is_drained(uint32_t node)
{
    struct store_beat_req beat = {0};

    recovery_beat(node_at(node)->server, &beat);
    return !beat.held_groups;
}

static bool trims_done(void)
{
    uint64_t oldest, newest;

    fsm_gc_range(leader_state(), &oldest, &newest);
    return newest && oldest > newest;
}

static void abandon(const uint32_t *nodes, uint32_t n)
{
    uint64_t lost[STORES_MAX] = {0};

    for (uint32_t i = 0; i < n; i++) {
        lost[i] = cluster_store_of(scene.c, nodes[i]);
        node_lose_disk(nodes[i]);
    }
    AWAIT(!fsm_store(leader_state(), lost[0]) || (cluster_say_abandon(scene.c, (struct wire_u64s){lost, n}), false));
}

static int resume(void)
{
    return cluster_class(scene.c, &(struct class_req){.op = CLASS_RESUME});
}

/* ---- Former holders ---- */

START_TEST(drain_waits_for_the_fragments)
{
    struct trap *questions;

    start(2, 1);
    questions = trap_set((struct trap){.type = MSG_FRAGMENT_GET, .from = first, .drop = true});
    move(0);
    AWAIT(questions->caught > 1);
    ck_assert(only_fragment(ino, first).intact && !is_drained(first));
    trap_stop(questions);
    AWAIT(is_drained(first));
    ck_assert_uint_eq(fragments_seen(0, first, NULL), 0);
    ck_assert(only_stripe(ino).complete);
    await_quiet();
}
END_TEST

/* The successor cannot rebuild the fragment, so the node keeps it. That delays the drain only while it has something to give. */
START_TEST(last_resort)
{
    struct seen_fragment f;
    struct trap *copies;

    start(1, 1);
    f = only_fragment(ino, first);
    ck_assert(sim_disk_flip(sim_node_disk(node_at(first)->node), f.path, 1, 1));
    fragment_corrupt(only_fragment(ino, second));
    move(0);
    AWAIT(is_drained(first));
    ck_assert_uint_eq(fragments_seen(ino, first, NULL), 1);
    copies = trap_set((struct trap){.type = MSG_FRAGMENT_PUT, .from = first, .drop = true});
    ck_assert(sim_disk_flip(sim_node_disk(node_at(first)->node), f.path, 1, 1));
    AWAIT(!is_drained(first));
    trap_stop(copies);
    AWAIT(is_drained(first) && only_stripe(ino).complete);
}
END_TEST

/* Nodes 4 to 9 have the fragments, and are dealt into three zones. */
static uint32_t beside_first(void)
{
    return first > 6 ? first - 3 : first + 3;
}

/*
 * Both disks of one zone are down until the repair has put two fragments of a 2+1 stripe into another zone. The former holder then returns
 * in maintenance, which stands for a busy planner that has yet to reach the group.
 */
static void crowd_a_zone(void)
{
    scene.zones = 3;
    start(2, 3);
    node_power_cut(first);
    node_power_cut(beside_first());
    AWAIT(holder_at(group, 0) != first);
    set_admin(first, STORE_MAINTENANCE);
    store_boot(node_at(first));
    run_ms(RETRIES_MS);
    ck_assert(!group_now(group)->n_next && only_fragment(ino, first).intact);
}

START_TEST(crowded_group)
{
    crowd_a_zone();
    set_admin(first, STORE_IN);
    AWAIT(map_is_c1(group_now(group), cluster_store_of(scene.c, first)) && fragments_seen(ino, 0, NULL) == 3);
    ck_assert(only_stripe(ino).complete);
}
END_TEST

START_TEST(drain_from_a_crowded_group)
{
    crowd_a_zone();
    set_admin(first, STORE_DRAIN);
    run_ms(RETRIES_MS);
    ck_assert(only_fragment(ino, first).intact && !is_drained(first));
    store_boot(node_at(beside_first()));
    AWAIT(is_drained(first));
}
END_TEST

/* The group may never be spread again, and its layout must still go. */
START_TEST(new_code_for_a_crowded_group)
{
    crowd_a_zone();
    set_admin(beside_first(), STORE_DRAIN);
    class_code(CLASS_EDIT, "archive", 1, 1);
    finders_enable(true);
    AWAIT(!group_now(group));
    ck_assert(fragments_seen(ino, 0, NULL) == 2 && only_stripe(ino).complete);
    assert_decodes(ino);
}
END_TEST

START_TEST(full_disk_beside_a_crowded_group)
{
    struct sim_disk *disk;

    crowd_a_zone();
    disk = sim_node_disk(node_at(first)->node);
    sim_disk_set_limit(disk, sim_disk_used(disk));
    run_ms(RETRIES_MS);
    ck_assert(only_fragment(ino, first).intact);
    store_boot(node_at(beside_first()));
    AWAIT(!fragments_seen(ino, first, NULL));
}
END_TEST

/* The stripe survives the loss of a disk while the new holder has nothing yet. */
START_TEST(leaving_holder)
{
    start(2, 1);
    trap_set((struct trap){.type = MSG_FRAGMENT_LIST, .drop = true});
    set_admin(first, STORE_DRAIN);
    AWAIT(group_now(group)->n_next);
    run_ms(3000);
    node_lose_disk(second);
    assert_decodes(ino);
}
END_TEST

/* The former holder has missed the whole transition, and the members cannot rebuild its fragment. */
START_TEST(corrupt_successor)
{
    start(2, 1);
    node_power_cut(first);
    fragment_corrupt(only_fragment(ino, move(0)));
    fragment_corrupt(only_fragment(ino, second));
    store_boot(node_at(first));
    AWAIT(!fragments_seen(0, first, NULL));
    assert_decodes(ino);
}
END_TEST

static void check_other_position(bool restart)
{
    struct trap *questions;
    uint32_t spare = 4;

    start(2, 1);
    while (map_is_voter(group_now(group), cluster_store_of(scene.c, spare)))
        spare++;
    questions = trap_set((struct trap){.type = MSG_FRAGMENT_GET, .from = first, .to = spare, .drop = true});
    move(0);
    set_admin(first, STORE_IN);
    ck_assert_uint_eq(move(1), first);
    run_ms(1000);
    ck_assert_uint_eq(fragments_seen(ino, first, NULL), 2);
    if (restart) {
        node_power_cut(first);
        store_boot(node_at(first));
    }
    trap_stop(questions);
    AWAIT(fragments_seen(ino, 0, NULL) == 3);
    ck_assert(only_stripe(ino).complete);
}

START_TEST(other_position)
{
    check_other_position(false);
}
END_TEST

START_TEST(other_position_after_a_restart)
{
    check_other_position(true);
}
END_TEST

/* The successor's confirmation arrives when the node has been told to take its position back. */
START_TEST(late_confirmation)
{
    struct trap *answers, *listings;
    uint32_t successor;

    start(2, 1);
    answers = trap_set((struct trap){.type = MSG_FRAGMENT_GET, .replies = true, .to = first});
    successor = move(0);
    AWAIT(answers->caught);
    listings = trap_set((struct trap){.type = MSG_FRAGMENT_LIST, .from = first});
    set_admin(first, STORE_IN);
    set_admin(successor, STORE_DRAIN);
    AWAIT(listings->caught);
    trap_release(answers);
    run_ms(1000);
    ck_assert(only_fragment(ino, first).intact);
    trap_release(listings);
    AWAIT(is_drained(successor));
    ck_assert(only_stripe(ino).complete);
}
END_TEST

/* The leader keeps no trims for a node without groups. Its fragment is garbage only when all members have said so. */
START_TEST(missed_trim)
{
    struct trap *listings;

    start(2, 1);
    node_power_cut(first);
    move(0);
    file_delete("file");
    AWAIT(trims_done());
    listings = trap_set((struct trap){.type = MSG_FRAGMENT_LIST, .to = second, .drop = true});
    store_boot(node_at(first));
    AWAIT(listings->caught > 1);
    ck_assert(only_fragment(ino, first).intact);
    trap_stop(listings);
    AWAIT(!fragments_seen(0, 0, NULL));
}
END_TEST

/* The node needs its few turns for repairs, above all when another node has failed. */
START_TEST(silent_successor)
{
    struct trap *questions;

    start(2, 1);
    questions = trap_set((struct trap){.type = MSG_FRAGMENT_GET, .from = first, .drop = true});
    move(0);
    AWAIT(questions->caught);
    ck_assert_msg(!turns_have_stripes(node_at(first)->server), "a turn is waiting for the successor");
    trap_stop(questions);
    AWAIT(is_drained(first));
}
END_TEST

/* ---- Trims ---- */

static void clone_file(struct actor *a)
{
    struct tc_file *from, *to;

    OK(a_make(a, INO_ROOT, "clone", S_IFREG | 0644, true));
    OK(a_open(a, a->ino, TC_OPEN_WRITE, &to));
    OK(a_open(a, ino, TC_OPEN_READ, &from));
    OK(a_clone(a, to, from, 0, (uint64_t)(BLOCKS - 1) * BLOCK_SIZE));
    a_release(a, from, 0);
    a_release(a, to, 0);
}

static void assert_survives_trims(void)
{
    run_ms(5000);
    AWAIT(trims_done());
    ck_assert(only_stripe(ino).complete);
}

START_TEST(only_the_final_trim)
{
    start(2, 0);
    file_truncate(ino, BLOCKS - 1);
    assert_survives_trims();
    snapshot_take("before");
    as_client(clone_file, NULL);
    file_delete("file");
    assert_survives_trims();
    snapshot_delete("before");
    assert_survives_trims();
    file_delete("clone");
    AWAIT(!fragments_seen(0, 0, NULL));
}
END_TEST

/* The final trim knows only the size that the snapshot or the clone has seen. */
static void check_grown_file(bool clone)
{
    archive = stripes_start((struct stripes_setup){.k = 2, .m = 1, .separate = true});
    ino = file_create("file", BLOCKS);
    if (clone)
        as_client(clone_file, NULL);
    else
        snapshot_take("small");
    for (uint32_t span = 1; span < 6; span++)
        file_write(ino, 1000 * span * SPAN_BLOCKS, BLOCKS);
    AWAIT(stripes_seen(ino, NULL) == 6);
    run_ms(RETRIES_MS);
    await_quiet();
    file_delete("file");
    AWAIT(trims_done());
    if (clone)
        file_delete("clone");
    else
        snapshot_delete("small");
    AWAIT(!fragments_seen(ino, 0, NULL));
}

START_TEST(grown_after_a_snapshot)
{
    check_grown_file(false);
}
END_TEST

START_TEST(grown_after_a_clone)
{
    check_grown_file(true);
}
END_TEST

/* Nodes 4 to 6 have nothing but holder groups. */
START_TEST(trim_while_down_and_full)
{
    start(2, 0);
    node_power_cut(first);
    sim_disk_set_limit(sim_node_disk(node_at(second)->node), sim_disk_used(sim_node_disk(node_at(second)->node)));
    file_delete("file");
    AWAIT(fragments_seen(ino, 0, NULL) == 1);
    run_ms(RETRIES_MS);
    store_boot(node_at(first));
    AWAIT(trims_done());
    ck_assert_uint_eq(fragments_seen(0, 0, NULL), 0);
}
END_TEST

/* Both the former holder and the trim need several pages of rows, and a power cut interrupts the trim. */
START_TEST(many_fragments)
{
    enum { SPANS = 140 };

    start(1, 1);
    for (uint32_t span = 1; span < SPANS; span++) {
        file_write(ino, span * SPAN_BLOCKS, 1);
        OK(encode_on(first, ino, span, archive));
    }
    ck_assert_uint_eq(fragments_seen(ino, move(0), NULL), SPANS);
    AWAIT(is_drained(first));
    sim_disk_slow(sim_node_disk(node_at(second)->node), SIM_DISK_SYNC, 5 * NS_PER_MS);
    file_delete("file");
    AWAIT(fragments_seen(ino, second, NULL) < SPANS);
    node_power_cut(second);
    ck_assert_uint_gt(fragments_seen(ino, second, NULL), SPANS / 2);
    store_boot(node_at(second));
    AWAIT(trims_done());
    AWAIT(!fragments_seen(0, 0, NULL));
}
END_TEST

static void grow_to_a_petabyte(struct actor *a)
{
    OK(a_truncate(a, ino, UINT64_C(1) << 50));
}

/* One file is huge and the other has been truncated. Their spans are in an open and a closed layout. */
START_TEST(trim_in_every_layout)
{
    enum { STRIPED = 64, FAR_SPAN = 1000000 };
    uint64_t shrunk, neighbor;

    scene.pgs = 16;
    archive = stripes_start((struct stripes_setup){.k = 2, .m = 1, .separate = true, .manual = true, .real_sizes = true});
    ino = file_create("huge", STRIPED);
    shrunk = file_create("shrunk", STRIPED);
    neighbor = file_create("neighbor", STRIPED);
    file_write(ino, FAR_SPAN * SPAN_BLOCKS, STRIPED);
    file_write(shrunk, 2 * SPAN_BLOCKS, STRIPED);
    OK(encode_on(4, ino, 0, archive));
    OK(encode_on(4, shrunk, 0, archive));
    OK(encode_on(4, neighbor, 0, archive));
    class_code(CLASS_EDIT, "archive", 1, 1);
    run_ms(1000);
    OK(encode_on(4, ino, FAR_SPAN, archive));
    OK(encode_on(4, shrunk, 2, archive));
    ck_assert_uint_eq(stripes_seen(0, NULL), 5);
    as_client(grow_to_a_petabyte, NULL);
    file_truncate(shrunk, 1);
    file_delete("huge");
    file_delete("shrunk");
    AWAIT(stripes_seen(0, NULL) == 1);
    assert_decodes(neighbor);
}
END_TEST

/* ---- The pause ---- */

/* The new replicas are empty, and agree that every block is absent. */
START_TEST(all_replicas_abandoned)
{
    start(2, 0);
    abandon((const uint32_t[]){1, 2, 3}, 3);
    run_ms(RETRIES_MS);
    (void)encode_on(first, ino, 0, archive);
    ck_assert(only_stripe(ino).complete);
    OK(resume());
    run_ms(1000);
    (void)encode_on(first, ino, 0, archive); /* The PG is undersized, so the round asks to be repeated. */
    AWAIT(!fragments_seen(0, 0, NULL));
}
END_TEST

/* The fragment stays on the drained disk until the pause ends. */
START_TEST(drain_in_a_pause)
{
    struct trap *confirmations;

    start(2, 1);
    abandon((const uint32_t[]){1, 2}, 2);
    store_boot(node_at(1));
    store_boot(node_at(2));
    run_ms(RETRIES_MS);
    confirmations = trap_set((struct trap){.type = MSG_FRAGMENT_GET, .from = first, .drop = true});
    move(0);
    run_ms(RETRIES_MS);
    ck_assert(!is_drained(first));
    trap_stop(confirmations);
    AWAIT(is_drained(first));
    run_ms(RETRIES_MS);
    ck_assert(is_drained(first) && only_fragment(ino, first).intact && only_stripe(ino).complete);
    OK(resume());
    AWAIT(!fragments_seen(0, first, NULL) && is_drained(first));
}
END_TEST

/* The stripe that justified the DROP is lost. The other one is on SSDs, in a group whose epoch does not change. */
START_TEST(drop_from_before_the_pause)
{
    const struct class_req add = class_command(CLASS_ADD, "fast", (struct layout_shape){1, 1, DISK_SSD});
    struct trap *drops, *answers;
    uint32_t encoder = 1;

    start(1, 0);
    OK(cluster_class(scene.c, &add));
    OK(cluster_class(scene.c, &(struct class_req){.op = CLASS_SET, .name = add.name, .ino = INO_ROOT}));
    run_ms(1000);
    OK(encode_on(first, ino, 0, class_by_name(node_at(first)->server->map->classes, add.name)->id));
    OK(cluster_class(scene.c, &(struct class_req){.op = CLASS_SET, .name = wire_str_of("archive"), .ino = INO_ROOT}));
    drops = trap_set((struct trap){.type = MSG_FRAGMENT_DROP});
    answers = trap_set((struct trap){.type = MSG_FRAGMENT_DROP, .replies = true, .pass = true});
    while (fragments_seen(ino, encoder, NULL))
        encoder++;
    encode_start(encoder, ino, 0, archive);
    AWAIT(drops->caught == 2);
    abandon((const uint32_t[]){first, second}, 2);
    OK(resume());
    run_ms(1000);
    trap_release(drops);
    AWAIT(answers->caught == 2);
    assert_decodes(ino);
}
END_TEST

static void check_last_copy(bool closed)
{
    struct trap *copies;
    int while_down, while_busy;

    start(1, 3);
    if (closed)
        class_code(CLASS_EDIT, "archive", 1, 2);
    node_power_cut(first);
    abandon((const uint32_t[]){move(0), second}, 2);
    AWAIT(holder_at(group, 0) && holder_at(group, 1));
    while_down = resume();
    copies = trap_set((struct trap){.type = MSG_FRAGMENT_PUT, .from = first, .drop = true});
    store_boot(node_at(first));
    run_ms(2000);
    while_busy = resume();
    ck_assert(only_fragment(ino, first).intact);
    FAILS(QUORUM_LOST, while_down);
    FAILS(BUSY, while_busy);
    trap_stop(copies);
    AWAIT(only_stripe(ino).complete);
    await_quiet();
    ck_assert(only_fragment(ino, first).intact);
    OK(resume());
    AWAIT(!fragments_seen(0, first, NULL));
    ck_assert(only_stripe(ino).complete);
}

START_TEST(last_copy_on_a_former_holder)
{
    check_last_copy(false);
}
END_TEST

START_TEST(last_copy_in_a_closed_layout)
{
    check_last_copy(true);
}
END_TEST

static int trim_late(struct fiber *f, struct node_call *call)
{
    const struct gc_item item = {.ino = ino, .epoch = UINT64_MAX, .reach = CHUNK_SIZE};

    return fragments_trim(f, call->s, &item, 1, *(const uint64_t *)call->arg);
}

/* The backup knows neither the layout nor one of its nodes. The same stripe must survive, because an encoder could write another. */
START_TEST(old_backup)
{
    struct restore_point backup;
    struct restorer *r;
    uint64_t hash, sent;

    start(2, 0);
    AWAIT(!fsm_lease(leader_state(), ino, &(struct fsm_lease){0})); /* Otherwise a clone in lost+found would keep the file. */
    r = restorer_new(scene.c);
    ck_assert(restore_point_dump(r, &backup));
    node_add();
    run_ms(3000);
    class_code(CLASS_EDIT, "archive", 2, 2);
    finders_enable(true);
    await_tidy();
    hash = only_stripe(ino).key.stripe.hash;
    sent = fsm_map_epoch(leader_state());
    trap_set((struct trap){.type = MSG_FRAGMENT_PUT, .drop = true});

    restore_disaster(r, &backup);
    ck_assert_int_eq(restore_run(r, &backup, PLACEMENT_AUTO), RESTORE_ALLOWED);
    restore_redundancy(r);
    restore_accept(r);
    OK(resume());
    FAILS(FENCED, node_call_finish(node_call_start(first, trim_late, &sent)));
    await_quiet();
    OK(encode_on(first, ino, 0, archive));
    ck_assert(only_stripe(ino).complete && only_stripe(ino).key.stripe.hash == hash);
    assert_decodes(ino);
    finders_enable(false);
    file_delete("file");
    AWAIT(!fragments_seen(0, 0, NULL));
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {drain_waits_for_the_fragments, leaving_holder, corrupt_successor, other_position,
                                  other_position_after_a_restart, late_confirmation, missed_trim, only_the_final_trim, many_fragments,
                                  trim_while_down_and_full, trim_in_every_layout, all_replicas_abandoned, drop_from_before_the_pause,
                                  last_copy_on_a_former_holder, last_copy_in_a_closed_layout, old_backup, silent_successor,
                                  grown_after_a_snapshot, grown_after_a_clone, last_resort, crowded_group, drain_from_a_crowded_group,
                                  new_code_for_a_crowded_group, full_disk_beside_a_crowded_group, drain_in_a_pause};

    return cases_run("former-holders", tests, ARRAY_SIZE(tests));
}
