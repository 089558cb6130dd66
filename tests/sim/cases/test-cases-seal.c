/* SPDX-License-Identifier: Apache-2.0 */
/* When replicas give up their bytes, and how stubs move between them (PROTOCOL 23.7). Nodes 1 to 3 have the replicas. */
#include <stdio.h>
#include <sys/stat.h>

#include "meta/fsm/fsm.h"
#include "sim/cases/stripes.h"
#include "storage/stripes/stripes.h"

enum { HOLDER = 4, BLOCKS = 32 };

static uint64_t archive, ino;

static void start(struct stripes_setup setup)
{
    scene.pgs = 1;
    setup.separate = setup.manual = true;
    archive = stripes_start(setup);
    ino = file_create("file", BLOCKS);
    run_ms(500);
}

static int round_on(uint32_t node)
{
    return encode_on(node, ino, 0, archive);
}

static int encode_urgently(struct fiber *f, struct node_call *call)
{
    struct span_encode_res res;

    return encode_span(f, call->s, &(struct span_encode_req){.ino = ino, .class_id = archive, .urgent = true}, &res);
}

static int urgent_round(void)
{
    return node_call_finish(node_call_start(1, encode_urgently, NULL));
}

static bool has(uint32_t node, uint64_t blocks, uint64_t stubs)
{
    struct chunk_store_stats st;

    if (!node_at(node)->server)
        return false;
    chunk_store_stats(node_at(node)->server->cs, &st);
    return st.blocks == blocks && st.stubs == stubs;
}

static bool replicas_have(uint64_t blocks, uint64_t stubs)
{
    return has(1, blocks, stubs) && has(2, blocks, stubs) && has(3, blocks, stubs);
}

static uint32_t replica(uint32_t i)
{
    return node_of_store(group_now(0)->voters[i]);
}

/* Leaves the last replica with the bytes. The others have stubs, which is what a new replica copies. */
static struct trap *seal_two(void)
{
    struct trap *seals = trap_set((struct trap){.type = MSG_SEAL, .to = replica(2), .drop = true});

    FAILS(DEADLINE, round_on(replica(0)));
    ck_assert(has(replica(0), 0, BLOCKS) && has(replica(1), 0, BLOCKS) && has(replica(2), BLOCKS, 0));
    return seals;
}

START_TEST(every_generation_is_sealed_once)
{
    const struct trap *seals, *reads;

    start((struct stripes_setup){.k = 2, .m = 1});
    snapshot_take("before");
    file_write(ino, 4, 8);
    AWAIT(round_on(1) == 0);
    ck_assert(replicas_have(0, BLOCKS + 8));
    seals = trap_set((struct trap){.type = MSG_SEAL, .pass = true});
    reads = trap_set((struct trap){.type = MSG_FRAGMENT_GET, .pass = true});
    OK(round_on(2));
    ck_assert_uint_eq(seals->caught + reads->caught, 0);
    assert_decodes(ino);
}
END_TEST

START_TEST(an_incomplete_stripe_seals_nothing)
{
    start((struct stripes_setup){.k = 2, .m = 1});
    trap_set((struct trap){.type = MSG_FRAGMENT_PUT, .to = HOLDER, .drop = true});
    FAILS(DEADLINE, round_on(1));
    ck_assert(replicas_have(BLOCKS, 0));
}
END_TEST

START_TEST(a_later_seal_reads_the_fragments_again)
{
    start((struct stripes_setup){.k = 2, .m = 1});
    trap_stop(seal_two());
    fragment_corrupt(only_fragment(ino, HOLDER));
    FAILS(AGAIN, round_on(2));
    ck_assert(has(replica(2), BLOCKS, 0));
    AWAIT(round_on(2) == 0);
    ck_assert(replicas_have(0, BLOCKS) && only_stripe(ino).complete);
}
END_TEST

START_TEST(a_replica_is_down)
{
    start((struct stripes_setup){.k = 2, .m = 1});
    node_power_cut(3);
    ck_assert_int_lt(round_on(1), 0);
    ck_assert(has(1, 0, BLOCKS) && has(2, 0, BLOCKS));
    FAILS(UNREACHABLE, round_on(1));
    store_boot(node_at(3));
    AWAIT(round_on(1) == 0);
    ck_assert(replicas_have(0, BLOCKS));
}
END_TEST

START_TEST(a_lost_stripe_is_reported)
{
    start((struct stripes_setup){.k = 2, .m = 1});
    OK(round_on(1));
    fragment_corrupt(only_fragment(ino, HOLDER));
    fragment_corrupt(only_fragment(ino, HOLDER + 1));
    cluster_say_scrub(scene.c);
    AWAIT(round_on(1) == -TC_E_NODATA);
    ck_assert(replicas_have(0, BLOCKS));
    ck_assert_uint_eq(fragments_seen(ino, 0, NULL), 3);
}
END_TEST

START_TEST(one_replica_rescues_a_lost_stripe)
{
    start((struct stripes_setup){.k = 2, .m = 1});
    trap_stop(seal_two());
    fragment_corrupt(only_fragment(ino, HOLDER));
    fragment_corrupt(only_fragment(ino, HOLDER + 1));
    AWAIT(round_on(1) == 0);
    ck_assert(replicas_have(0, BLOCKS) && only_stripe(ino).complete);
    assert_decodes(ino);
}
END_TEST

START_TEST(a_seal_from_before_the_pause_is_refused)
{
    const struct trap *answers;
    struct trap *seals;
    uint64_t lost[2];

    start((struct stripes_setup){.k = 2, .m = 1, .spares = 2});
    seals = trap_set((struct trap){.type = MSG_SEAL});
    answers = trap_set((struct trap){.type = MSG_SEAL, .replies = true, .pass = true});
    encode_start(1, ino, 0, archive);
    AWAIT(seals->caught == 2);
    for (uint32_t i = 0; i < 2; i++) {
        lost[i] = group_now(group_of_span(archive, ino, 0))->voters[i];
        node_lose_disk(node_of_store(lost[i]));
    }
    AWAIT(!fsm_store(leader_state(), lost[0]) || (cluster_say_abandon(scene.c, (struct wire_u64s){lost, 2}), false));
    AWAIT(node_at(2)->server->map->classes->paused && node_at(3)->server->map->classes->paused);
    trap_release(seals);
    AWAIT(answers->caught == 2);
    ck_assert(has(2, BLOCKS, 0) && has(3, BLOCKS, 0));
    AWAIT(round_on(1) <= 0 && replicas_have(0, BLOCKS));
    assert_decodes(ino);
}
END_TEST

START_TEST(urgent_rounds_avoid_silent_holders)
{
    start((struct stripes_setup){.k = 4, .m = 2, .after_s = 3600});
    node_power_cut(HOLDER);
    node_power_cut(HOLDER + 3);
    ck_assert_int_lt(round_on(1), 0);
    ck_assert(replicas_have(BLOCKS, 0));
    for (unsigned i = 0; i < 2; i++) {
        ck_assert_int_lt(urgent_round(), 0);
        ck_assert(only_stripe(ino).header.k == 2 && only_stripe(ino).header.m == 2 && only_stripe(ino).key.stripe.number == 1);
    }
    ck_assert(replicas_have(0, BLOCKS));
    assert_decodes(ino);
    store_boot(node_at(HOLDER));
    store_boot(node_at(HOLDER + 3));
    AWAIT(round_on(1) == 0);
    ck_assert_uint_eq(only_stripe(ino).header.k, 4);
    assert_decodes(ino);
}
END_TEST

START_TEST(an_urgent_round_replaces_an_interrupted_attempt)
{
    start((struct stripes_setup){.k = 4, .m = 2});
    trap_set((struct trap){.type = MSG_FRAGMENT_PUT, .to = HOLDER, .drop = true});
    FAILS(DEADLINE, round_on(1));
    node_power_cut(HOLDER);
    ck_assert_int_lt(urgent_round(), 0);
    ck_assert(replicas_have(0, BLOCKS) && only_stripe(ino).header.k == 3);
    node_isolate(HOLDER + 1, true);
    ck_assert_int_lt(urgent_round(), 0);
    ck_assert_uint_eq(only_stripe(ino).header.k, 3);
}
END_TEST

START_TEST(urgent_rounds_avoid_a_hung_disk)
{
    start((struct stripes_setup){.k = 4, .m = 2});
    sim_node_stall(node_at(HOLDER)->node, 600 * NS_PER_S);
    for (unsigned i = 0; i < 6; i++, run_ms(2000))
        ck_assert_int_lt(urgent_round(), 0);
    ck_assert(replicas_have(0, BLOCKS));
}
END_TEST

/* The slow round lists no stripe, and then finds stubs. */
START_TEST(an_overtaken_round_reports_no_loss)
{
    struct node_call *slow;
    struct trap *looks;

    start((struct stripes_setup){.k = 2, .m = 1});
    looks = trap_set((struct trap){.type = MSG_READ, .from = HOLDER});
    slow = encode_start(HOLDER, ino, 0, archive);
    AWAIT(looks->caught == 3);
    OK(round_on(1));
    trap_release(looks);
    OK(node_call_finish(slow));
}
END_TEST

START_TEST(only_one_round_waits_for_a_frozen_holder)
{
    const struct trap *lists;

    start((struct stripes_setup){.k = 2, .m = 1});
    lists = trap_set((struct trap){.type = MSG_FRAGMENT_LIST, .from = 1, .to = HOLDER, .pass = true});
    sim_node_pause(node_at(HOLDER)->node, true);
    for (unsigned i = 0; i < 25; i++, run_ms(1000))
        ck_assert_int_lt(round_on(1), 0);
    ck_assert_uint_eq(lists->caught, 1);
    sim_node_pause(node_at(HOLDER)->node, false);
    AWAIT(round_on(1) == 0);
}
END_TEST

START_TEST(urgency_never_reduces_the_parity)
{
    start((struct stripes_setup){.k = 2, .m = 2});
    node_power_cut(HOLDER);
    node_power_cut(HOLDER + 1);
    ck_assert_int_lt(urgent_round(), 0);
    ck_assert(replicas_have(BLOCKS, 0));
    ck_assert_uint_eq(fragments_seen(ino, 0, NULL), 0);
}
END_TEST

START_TEST(a_rebuild_copies_stubs_in_batches)
{
    enum { FILES = 40, STUBS = (FILES + 1) * BLOCKS };
    const struct trap *reads, *fetches;
    char name[16];

    start((struct stripes_setup){.k = 2, .m = 1});
    OK(round_on(1));
    snapshot_take("before");
    file_write(ino, 4, 8);
    for (unsigned i = 0; i < FILES; i++) {
        (void)snprintf(name, sizeof name, "file-%u", i);
        ino = file_create(name, BLOCKS);
        AWAIT(round_on(1) == 0);
    }
    reads = trap_set((struct trap){.type = MSG_READ, .from = 3, .pass = true});
    fetches = trap_set((struct trap){.type = MSG_STRIPE_READ, .pass = true});
    node_lose_disk(3);
    store_boot(node_at(3));
    AWAIT(has(3, 8, STUBS));
    ck_assert_uint_eq(fetches->caught, 0);
    ck_assert_uint_lt(reads->caught, FILES / 2);
}
END_TEST

START_TEST(a_former_replica_keeps_its_bytes_while_the_stripe_is_unreadable)
{
    const struct class_req move = class_command(CLASS_EDIT, CLASS_DEFAULT_NAME, (struct layout_shape){.disks = DISK_HDD});
    struct trap *fetches, *gets;
    uint32_t sealed, lagging;

    start((struct stripes_setup){.k = 2, .m = 1});
    seal_two();
    sealed = replica(0);
    lagging = replica(2);
    fetches = trap_set((struct trap){.type = MSG_STRIPE_READ, .drop = true});
    gets = trap_set((struct trap){.type = MSG_FRAGMENT_GET, .drop = true});
    OK(cluster_class(scene.c, &move));
    AWAIT(has(sealed, 0, 0) && fetches->caught);
    run_ms(20000);
    ck_assert(has(lagging, BLOCKS, 0));
    trap_stop(fetches);
    trap_stop(gets);
    AWAIT(has(lagging, 0, 0));
    assert_decodes(ino);
}
END_TEST

/* The node that has missed the SEAL leaves the group, and then the stripe is lost. With @traceless, so are its rows and the file's class. */
static void rescue_by_a_former_replica(bool traceless)
{
    const struct class_req move = class_command(CLASS_EDIT, CLASS_DEFAULT_NAME, (struct layout_shape){.disks = DISK_HDD});
    struct trap *questions;
    uint32_t lagging;

    snapshot_take("before");
    file_write(ino, 0, 1);
    lagging = replica(2);
    trap_set((struct trap){.type = MSG_SEAL, .to = lagging, .drop = true});
    FAILS(DEADLINE, round_on(replica(0)));
    questions = trap_set((struct trap){.type = MSG_VERIFY, .from = lagging, .drop = true});
    OK(cluster_class(scene.c, &move));
    AWAIT(replica(0) >= HOLDER && replica(1) >= HOLDER && replica(2) >= HOLDER && questions->caught);
    ck_assert(has(lagging, BLOCKS + 1, 0));
    for (uint32_t i = 0; i < 3; i++)
        ck_assert(has(replica(i), 0, BLOCKS + 1));
    if (traceless) {
        struct map_pg lost = *group_now(group_of_span(archive, ino, 0));

        OK(cluster_class(scene.c, &(struct class_req){.op = CLASS_SET, .name = move.name, .ino = INO_ROOT}));
        for (uint32_t i = 0; i < 2; i++)
            node_lose_disk(node_of_store(lost.voters[i]));
        AWAIT(!fsm_store(leader_state(), lost.voters[0]) || (cluster_say_abandon(scene.c, (struct wire_u64s){lost.voters, 2}), false));
    } else {
        for (uint32_t i = 0; i < 2; i++)
            fragment_corrupt(only_fragment(ino, holder_at(group_of_span(archive, ino, 0), i)));
    }
    trap_stop(questions);
    finders_enable(true);
    AWAIT(has(lagging, 0, 0));
    ck_assert(only_stripe(ino).complete);
    assert_decodes(ino);
}

START_TEST(a_former_replica_rescues_a_corrupt_stripe)
{
    start((struct stripes_setup){.k = 1, .m = 1, .spares = 3});
    rescue_by_a_former_replica(false);
}
END_TEST

START_TEST(a_former_replica_rescues_a_stripe_without_rows)
{
    start((struct stripes_setup){.k = 1, .m = 1, .spares = 3});
    rescue_by_a_former_replica(true);
}
END_TEST

static void move_to_uploads(struct actor *a)
{
    OK(a_make(a, INO_ROOT, ".tercet", S_IFDIR | 0700, true));
    OK(a_rename(a, INO_ROOT, "file", a->ino, "file", 0));
}

START_TEST(a_former_replica_rescues_an_upload)
{
    start((struct stripes_setup){.k = 1, .m = 1, .spares = 3});
    as_client(move_to_uploads, NULL);
    rescue_by_a_former_replica(false);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        an_urgent_round_replaces_an_interrupted_attempt, urgent_rounds_avoid_a_hung_disk, an_overtaken_round_reports_no_loss,
        only_one_round_waits_for_a_frozen_holder,
        every_generation_is_sealed_once, an_incomplete_stripe_seals_nothing, a_later_seal_reads_the_fragments_again, a_replica_is_down,
        a_lost_stripe_is_reported, one_replica_rescues_a_lost_stripe, urgent_rounds_avoid_silent_holders, urgency_never_reduces_the_parity,
        a_rebuild_copies_stubs_in_batches, a_former_replica_keeps_its_bytes_while_the_stripe_is_unreadable,
        a_former_replica_rescues_a_corrupt_stripe, a_former_replica_rescues_a_stripe_without_rows, a_former_replica_rescues_an_upload,
        a_seal_from_before_the_pause_is_refused};

    return cases_run("seal", tests, ARRAY_SIZE(tests));
}
