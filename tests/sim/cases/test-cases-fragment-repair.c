/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for the members of a holder group: copies, gaps, corrupt fragments and the scrub (PROTOCOL 23.8). No encoder runs unless
 * a case asks for it, so whatever returns has been decoded from other fragments.
 */
#include <stdio.h>

#include "admin/quarantine.h"
#include "meta/class/class.h"
#include "sim/cases/stripes.h"
#include "sim/sim_disk.h"
#include "storage/stripes/repair/fragment_repair.h"

enum { ENCODER = 1, BLOCKS = 24, FILES = 8, SEVERAL_PAGES = 140, LONG_MS = 25000 };

static uint64_t archive, ino, group;
static uint32_t holders[STRIPE_WIDTH_MAX]; /* of the first file's group, at the start */

static uint64_t striped_file(void)
{
    static unsigned serial;
    char name[16];
    uint64_t made;

    (void)snprintf(name, sizeof name, "f%u", serial++);
    made = file_create(name, BLOCKS);
    AWAIT(encode_on(ENCODER, made, 0, archive) == 0 && is_striped(made));
    return made;
}

static void start(uint32_t k, uint32_t m, unsigned spares)
{
    archive = stripes_start((struct stripes_setup){.k = k, .m = m, .spares = spares, .separate = true, .manual = true,
                                                   .uncompressed = true});
    ino = striped_file();
    group = group_of_span(archive, ino, 0);
    for (uint32_t p = 0; p < k + m; p++)
        holders[p] = holder_at(group, p);
}

static struct storage_server *server(uint32_t node)
{
    return node_at(node)->server;
}

static struct sim_disk *disk(uint32_t node)
{
    return sim_node_disk(node_at(node)->node);
}

static void restart(uint32_t node)
{
    node_power_cut(node);
    store_boot(node_at(node));
}

/* Returns when the transitions have begun. */
static void boot_replacement(uint32_t node)
{
    store_boot(node_at(node));
    AWAIT(cluster_store_of(scene.c, node) == server(node)->id.store);
}

static void replace_disk(uint32_t node)
{
    node_lose_disk(node);
    boot_replacement(node);
}

/* A second call undoes the first. */
static void flip(struct seen_fragment f)
{
    ck_assert(sim_disk_flip(disk(f.node), f.path, 1, 1));
}

/* The byte is in the header's length, at the end of a trailer of one block. A second call undoes the first. */
static void flip_trailer(struct seen_fragment f)
{
    ck_assert(sim_disk_flip(disk(f.node), f.path, sim_disk_file_used(disk(f.node), f.path) - 8, 1));
}

static struct store_beat_req health(uint32_t node)
{
    struct store_beat_req beat = {0};

    scrub_beat(server(node), &beat);
    return beat;
}

static uint32_t unrepaired(uint32_t node)
{
    return fragment_repair_totals(server(node)).unrepaired;
}

static int ask_scrub(struct fiber *f, struct node_call *call)
{
    const struct rpc_query q = {.type = MSG_SCRUB, .body = call->arg, .retry_ns = NS_PER_MS};

    return rpc(f, server_peer(call->s, call->s->id.store), &q, NULL);
}

static void scrub_start(uint32_t node, uint64_t rate)
{
    OK(node_call_finish(node_call_start(node, ask_scrub, &(struct scrub_req){.action = SCRUB_START, .rate = rate})));
}

/* Makes the node salvage its index, which then lacks the row. */
static void lose_row(struct seen_fragment f)
{
    const uint64_t losses = fragment_losses(server(f.node)->cs);

    fragment_corrupt_row(f);
    restart(f.node);
    for (unsigned i = 0; i < 20; i++) {
        run_ms(100);
        if (!server(f.node))
            store_boot(node_at(f.node));
    }
    ck_assert_uint_ne(fragment_losses(server(f.node)->cs), losses);
}

static int count_read(void *reads, const char *path, uint8_t *data TC_UNUSED, size_t len)
{
    struct fragment_key key;
    uint64_t file;

    *(unsigned *)reads += len > BLOCK_SIZE && fragment_file_name_parse(strrchr(path, '/') + 1, &key, &file);
    return 0;
}

static void assert_survives_loss_of(uint32_t node)
{
    node_lose_disk(node);
    assert_decodes(ino);
}

/* ---- new holders ---- */

START_TEST(all_pairs_of_lost_holders_are_rebuilt)
{
    struct seen_stripe first;

    start(4, 2, 0);
    first = only_stripe(ino);
    ck_assert_uint_eq(first.header.k, 4);
    for (uint32_t a = 0; a < 6; a++) {
        for (uint32_t b = 0; b < a; b++) {
            struct seen_stripe now;

            node_lose_disk(holders[a]);
            node_lose_disk(holders[b]);
            ck_assert_uint_eq(only_stripe(ino).intact, 4);
            assert_decodes(ino);
            boot_replacement(holders[a]);
            boot_replacement(holders[b]);
            AWAIT(cluster_placed(scene.c));
            now = only_stripe(ino);
            ck_assert_msg(now.complete && stripe_id_cmp(now.key.stripe, first.key.stripe) == 0, "positions %u and %u", a, b);
            ck_assert(server(holders[a])->stats.copied && server(holders[b])->stats.copied);
        }
    }
}
END_TEST

START_TEST(a_transition_waits_for_every_fragment)
{
    start(2, 1, 0);
    for (unsigned i = 0; i < 2; i++) {
        struct trap *lost = trap_set((struct trap){.type = i ? MSG_FRAGMENT_LIST : MSG_FRAGMENT_GET, .from = holders[i], .drop = true});
        uint64_t behind;

        replace_disk(holders[i]);
        run_ms(LONG_MS);
        behind = recovery_backlog(server(holders[i])).groups;
        trap_stop(lost);
        AWAIT(cluster_placed(scene.c));
        ck_assert_msg(only_stripe(ino).complete, "the new holder has skipped the stripe");
        ck_assert(behind && !recovery_behind(server(holders[i])));
    }
    assert_survives_loss_of(holders[2]);
}
END_TEST

START_TEST(a_placeholder_is_filled_when_a_read_error_passes)
{
    struct seen_fragment unreadable;

    start(2, 1, 0);
    unreadable = only_fragment(ino, holders[0]);
    flip(unreadable);
    replace_disk(holders[1]);
    AWAIT(cluster_placed(scene.c) && unrepaired(holders[0]) == 1);
    restart(holders[0]);
    restart(holders[1]);
    AWAIT(unrepaired(holders[0]) == 1);
    flip(unreadable);
    AWAIT(only_stripe(ino).complete && !unrepaired(holders[0]) && !unrepaired(holders[1]));
    assert_survives_loss_of(holders[2]);
}
END_TEST

static void rejoin_at(uint32_t position)
{
    cluster_say(scene.c, holders[0], STORE_IN);
    run_ms(20);
    cluster_say(scene.c, holder_at(group, position), STORE_DRAIN);
    AWAIT(holder_at(group, position) == holders[0]);
    ck_assert_msg(only_stripe(ino).complete, "the node has relied on its old fragment");
}

/* The first holder leaves, and keeps its fragment because it cannot ask its successor. */
static void leave(void)
{
    struct trap *asks;

    scene.pgs = 1;
    start(2, 1, 0);
    asks = trap_set((struct trap){.type = MSG_FRAGMENT_GET, .from = holders[0], .to = node_add(), .drop = true});
    run_ms(2000);
    cluster_say(scene.c, holders[0], STORE_DRAIN);
    AWAIT(asks->caught);
}

START_TEST(a_fragment_of_another_position_does_not_count)
{
    leave();
    rejoin_at(1);
}
END_TEST

START_TEST(a_returning_holder_reads_its_old_fragment)
{
    leave();
    flip(only_fragment(ino, holders[0]));
    rejoin_at(0);
}
END_TEST

START_TEST(a_waiting_stripe_neither_blocks_nor_repeats_the_others)
{
    struct trap *lost;
    unsigned reads = 0;

    scene.pgs = 1;
    start(2, 2, 0);
    for (unsigned i = 0; i < SEVERAL_PAGES; i++)
        (void)striped_file();
    fragment_lose_file(only_fragment(ino, holders[1]));
    lost = trap_set((struct trap){.type = MSG_FRAGMENT_LIST, .to = holders[2], .drop = true});
    replace_disk(holders[0]);
    sim_disk_on_read(disk(holders[0]), count_read, &reads);
    run_ms(LONG_MS);
    ck_assert(group_now(group)->n_next);
    ck_assert_uint_eq(fragments_seen(0, holders[0], NULL), SEVERAL_PAGES);
    ck_assert_uint_eq(reads, 0);
    trap_stop(lost);
    AWAIT(cluster_placed(scene.c) && only_stripe(ino).complete);
}
END_TEST

START_TEST(many_groups_do_not_each_wait_for_a_silent_member)
{
    struct trap *lost;

    scene.pgs = LAYOUT_GROUPS_MAX;
    start(2, 2, 0);
    lost = trap_set((struct trap){.type = MSG_FRAGMENT_LIST, .to = holders[1], .drop = true});
    (void)trap_set((struct trap){.type = MSG_FRAGMENT_GET, .to = holders[1], .drop = true});
    replace_disk(holders[0]);
    AWAIT(cluster_placed(scene.c));
    ck_assert(only_stripe(ino).complete);
    ck_assert_uint_lt(lost->caught, LAYOUT_GROUPS_MAX / 8);
}
END_TEST

START_TEST(a_copy_spares_the_trash)
{
    struct chunk_store_stats st;

    scene.trash = 3600;
    start(2, 1, 0);
    (void)file_create("trashed", 1);
    file_delete("trashed");
    replace_disk(holders[0]);
    sim_disk_set_limit(disk(holders[0]), 1U << 30);
    sim_disk_others_take(disk(holders[0]), 800U << 20);
    restart(holders[0]);
    run_ms(LONG_MS);
    chunk_store_stats(server(holders[0])->cs, &st);
    ck_assert_uint_gt(st.free, st.total / NEARLY_FULL_DIVISOR);
    ck_assert_uint_eq(fragments_seen(ino, holders[0], NULL), 0);
    sim_disk_others(disk(holders[0]), false);
    AWAIT(cluster_placed(scene.c) && only_stripe(ino).complete);
}
END_TEST

/* The encoder's PUTs arrive after a whole transition that it has not heard of. */
START_TEST(a_late_stripe_does_not_replace_a_complete_one)
{
    struct trap *puts;
    struct node_call *round;
    uint64_t other, target;
    uint32_t leaving;

    start(2, 1, 1);
    other = class_code(CLASS_ADD, "other", 2, 1);
    run_ms(2000);
    target = group_of_span(other, ino, 0);
    leaving = holder_at(target, 0);
    puts = trap_set((struct trap){.type = MSG_FRAGMENT_PUT, .from = ENCODER});
    round = encode_start(ENCODER, ino, 0, other);
    AWAIT(puts->caught == 3);
    (void)trap_set((struct trap){.type = MSG_MAP_GET, .from = ENCODER, .drop = true});
    cluster_say(scene.c, leaving, STORE_DRAIN);
    AWAIT(holder_at(target, 0) != leaving && cluster_placed(scene.c));
    run_ms(1000);
    ck_assert(!round->done);
    trap_release(puts);
    (void)node_call_finish(round);
    ck_assert_uint_eq(fragments_seen(ino, leaving, NULL), 0);
    node_lose_disk(leaving);
    assert_survives_loss_of(holder_at(target, 1));
}
END_TEST

/* ---- gaps ---- */

static struct trap *open_gap(uint32_t node)
{
    const struct seen_fragment f = only_fragment(ino, node);
    struct trap *lists = trap_set((struct trap){.type = MSG_FRAGMENT_LIST, .from = node, .drop = true});

    fragment_lose_file(f);
    lose_row(f);
    return lists;
}

START_TEST(a_gap_outlasts_restarts_until_it_is_closed)
{
    struct trap *lists;

    start(2, 1, 0);
    lists = open_gap(holders[0]);
    run_ms(LONG_MS);
    restart(holders[0]);
    trap_stop(lists);
    AWAIT(only_stripe(ino).complete);
    await_quiet();
    restart(holders[0]);
    ck_assert(!holder_has_gap(server(holders[0]), group));
    assert_survives_loss_of(holders[1]);
}
END_TEST

START_TEST(a_gap_is_no_reason_to_skip_a_stripe)
{
    struct trap *gets;
    uint32_t spare;

    scene.pgs = 1;
    start(2, 1, 0);
    (void)open_gap(holders[0]);
    spare = node_add();
    gets = trap_set((struct trap){.type = MSG_FRAGMENT_GET, .from = spare, .drop = true});
    (void)trap_set((struct trap){.type = MSG_FRAGMENT_PUT, .to = spare, .drop = true});
    run_ms(2000);
    cluster_say(scene.c, holders[1], STORE_DRAIN);
    AWAIT(gets->caught > 2 || holder_at(group, 1) == spare);
    trap_stop(gets);
    AWAIT(holder_at(group, 1) == spare);
    assert_survives_loss_of(holders[1]);
}
END_TEST

START_TEST(only_the_node_that_fills_a_vacancy_has_a_gap)
{
    uint64_t lost[2];
    struct trap *lists;
    uint32_t taker;

    start(2, 1, 0);
    run_ms(2000);
    lists = trap_set((struct trap){.type = MSG_FRAGMENT_LIST, .drop = true});
    for (unsigned i = 0; i < 2; i++) {
        lost[i] = cluster_store_of(scene.c, holders[i]);
        node_lose_disk(holders[i]);
    }
    AWAIT((cluster_say_abandon(scene.c, (struct wire_u64s){lost, 2}), fsm_classes(leader_state())->paused));
    taker = node_add();
    AWAIT(holder_has_gap(server(taker), group));
    run_ms(2000);
    restart(taker);
    restart(holders[2]);
    ck_assert(holder_has_gap(server(taker), group) && !holder_has_gap(server(holders[2]), group));
    trap_stop(lists);
    AWAIT(!holder_has_gap(server(taker), group));
    ck_assert(only_fragment(ino, taker).row);
}
END_TEST

/* The new holder lists the only other member between the end of its gap and its first repair. */
START_TEST(a_header_is_recovered_before_the_gap_closes)
{
    struct trap *lists;

    scene.pgs = 1;
    start(1, 1, 0);
    lists = trap_set((struct trap){.type = MSG_FRAGMENT_LIST, .drop = true});
    replace_disk(holders[1]);
    lose_row(only_fragment(ino, holders[0]));
    AWAIT(!holder_has_gap(server(holders[0]), group));
    trap_stop(lists);
    restart(holders[1]);
    AWAIT(cluster_placed(scene.c));
    assert_survives_loss_of(holders[0]);
}
END_TEST

/* With @late, its trailer is unreadable until long after the pause. */
static void recover_the_last_copy(bool late)
{
    struct seen_fragment f;
    uint64_t lost[2];

    scene.pgs = 1;
    start(1, 1, 3);
    node_isolate(holders[0], true);
    f = only_fragment(ino, holders[0]);
    if (late)
        flip_trailer(f);
    lose_row(f);
    cluster_say(scene.c, holders[0], STORE_DRAIN);
    AWAIT(holder_at(group, 0) != holders[0]);
    node_power_cut(holders[0]);
    for (unsigned i = 0; i < 2; i++) {
        lost[i] = group_now(group)->voters[i];
        node_lose_disk(holder_at(group, i));
    }
    AWAIT((cluster_say_abandon(scene.c, (struct wire_u64s){lost, 2}), fsm_classes(leader_state())->paused));
    node_isolate(holders[0], false);
    store_boot(node_at(holders[0]));
    AWAIT(cluster_class(scene.c, &(struct class_req){.op = CLASS_RESUME}) == 0);
    if (late) {
        run_ms(LONG_MS);
        flip_trailer(f);
    }
    AWAIT(!fragments_seen(ino, holders[0], NULL));
    assert_decodes(ino);
}

START_TEST(a_former_holder_recovers_the_header_of_the_last_copy)
{
    recover_the_last_copy(false);
}
END_TEST

START_TEST(a_former_holder_keeps_the_last_copy_without_its_header)
{
    recover_the_last_copy(true);
}
END_TEST

/* The node with the empty disk dies before it has copied anything. */
START_TEST(a_readmitted_holder_continues_without_a_gap)
{
    struct store *substitute;
    struct trap *lists;
    uint64_t original;

    start(2, 1, 0);
    original = cluster_store_of(scene.c, holders[0]);
    lists = trap_set((struct trap){.type = MSG_FRAGMENT_LIST, .drop = true});
    node_power_cut(holders[0]);
    substitute = store_new(scene.c);
    substitute->disk_kind = DISK_HDD;
    substitute->id = holders[0];
    store_boot(substitute);
    substitute->id = scene.c->opt.n_store;
    for (unsigned i = 0; i < 30 && cluster_store_of(scene.c, holders[0]) == original; i++) {
        cluster_say(scene.c, holders[0], STORE_REPLACE); /* It has another address, so it needs confirmation. */
        run_ms(1000);
    }
    AWAIT(cluster_store_of(scene.c, holders[0]) != original && group_now(group)->n_next);
    store_kill(substitute);
    store_boot(node_at(holders[0]));
    AWAIT(cluster_store_of(scene.c, holders[0]) == original && !group_now(group)->n_next);
    run_ms(2000);
    ck_assert(!holder_has_gap(server(holders[0]), group));
    trap_stop(lists);
    await_quiet();
    assert_survives_loss_of(holders[1]);
}
END_TEST

/* ---- closed layouts ---- */

START_TEST(a_closed_layout_waits_for_rows_and_gaps)
{
    struct trap *lists;

    start(2, 1, 0);
    (void)class_code(CLASS_EDIT, "archive", 1, 1);
    run_ms(5000);
    ck_assert_msg(group_now(group), "the layout of the only stripe was removed");
    lists = open_gap(holders[0]);
    AWAIT(((void)encode_on(ENCODER, ino, 0, archive), is_striped(ino) && stripes_seen(ino, NULL) == 1));
    run_ms(5000);
    ck_assert_msg(group_now(group), "a layout with a gap was removed");
    trap_stop(lists);
    AWAIT(!group_now(group));
}
END_TEST

/* A repair has fetched its data when the stripe is dropped, and continues after the node has reported the layout empty. */
START_TEST(a_late_repair_leaves_nothing_in_a_removed_layout)
{
    struct trap *data, *maps;

    start(2, 1, 0);
    (void)class_code(CLASS_EDIT, "archive", 1, 1);
    run_ms(2000);
    data = trap_set((struct trap){.type = MSG_FRAGMENT_GET, .replies = true, .to = holders[0]});
    maps = trap_set((struct trap){.type = MSG_MAP_GET, .from = holders[0], .drop = true});
    flip(only_fragment(ino, holders[0]));
    scrub_start(holders[0], 0);
    AWAIT(data->caught == 2);
    OK(encode_on(ENCODER, ino, 0, archive));
    AWAIT(!group_now(group));
    trap_release(data);
    run_ms(1000);
    ck_assert_uint_eq(fragments_seen(ino, 0, NULL), 2); /* The next map would make the node delete the fragment anyway. */
    trap_stop(maps);
    finders_enable(true);
    await_tidy();
    ck_assert_uint_eq(fragments_seen(ino, 0, NULL), 2);
}
END_TEST

/* ---- corruption ---- */

START_TEST(the_scrub_keeps_its_rate_resumes_and_repairs)
{
    static struct seen_fragment all[SEEN_MAX];
    unsigned reads = 0;
    uint32_t node;

    scene.pgs = 16;
    start(2, 1, 0);
    node = holders[0];
    for (unsigned i = 1; i < FILES; i++)
        (void)striped_file();
    ck_assert_uint_eq(fragments_seen(0, node, all), FILES);
    flip(all[FILES - 1]);
    sim_disk_on_read(disk(node), count_read, &reads);
    scrub_start(node, BLOCKS / 2 * BLOCK_SIZE / 6); /* one fragment in six seconds */
    run_ms(33000);
    ck_assert_uint_eq(reads, 6);
    ck_assert_uint_gt(health(node).scrub_permille, 500);
    reads = 0;
    restart(node);
    AWAIT(health(node).repaired && !health(node).scrub_permille);
    ck_assert_uint_lt(reads, FILES);
    ck_assert(health(node).found == 1 && health(node).repaired == 1 && !unrepaired(node));
    ck_assert(only_stripe(all[FILES - 1].key.ino).complete);
}
END_TEST

static void assert_warnings(unsigned expected)
{
    char *text = meta_server_status_json(cluster_leader(scene.c)->server);
    struct meta_status d;
    unsigned warnings = 0;

    meta_status_parse(json_loads(text, 0, NULL), &d);
    free(text);
    STATUS_FOREACH(p, d.problems) {
        ck_assert_msg(p->severity != SEVERITY_ERROR, "%s", p->what);
        warnings += p->code == PROBLEM_NODE_LACKS_FRAGMENTS;
    }
    ck_assert_uint_eq(warnings, expected);
    ck_assert_int_eq(quarantine_needed_because(&d, holders[2]) != NULL, expected > 0);
    status_fini(&d);
}

/* One replica has missed the SEAL, and so has the last copy. */
START_TEST(a_lost_stripe_is_reported_until_it_is_rewritten)
{
    struct trap *attempts, *seals;

    scene.pgs = 1;
    start(2, 1, 0);
    ino = file_create("lost", BLOCKS);
    seals = trap_set((struct trap){.type = MSG_SEAL, .to = 3, .drop = true});
    FAILS(DEADLINE, encode_on(ENCODER, ino, 0, archive));
    trap_stop(seals);
    attempts = trap_set((struct trap){.type = MSG_FRAGMENT_LIST, .from = holders[0], .to = holders[2], .pass = true});
    flip(only_fragment(ino, holders[0]));
    flip(only_fragment(ino, holders[1]));
    scrub_start(holders[0], 0);
    run_ms(LONG_MS);
    ck_assert_uint_lt(attempts->caught, 10);
    ck_assert(health(holders[0]).found == 1 && unrepaired(holders[0]) == 1 && unrepaired(holders[1]) == 1);
    assert_warnings(2);
    finders_enable(true);
    await_tidy();
    AWAIT(!unrepaired(holders[0]) && !unrepaired(holders[1]));
    run_ms(2000);
    assert_warnings(0);
    assert_survives_loss_of(holders[2]);
}
END_TEST

/* Leaves both holders of a 1+1 stripe without its header, for as long as their disks return wrong bytes. */
static void lose_headers(struct seen_fragment *out)
{
    struct trap *lists = trap_set((struct trap){.type = MSG_FRAGMENT_LIST, .drop = true});

    for (unsigned i = 0; i < 2; i++) {
        out[i] = only_fragment(ino, holders[i]);
        flip_trailer(out[i]);
        lose_row(out[i]);
    }
    trap_stop(lists);
    AWAIT(!holder_has_gap(server(holders[0]), group) && !holder_has_gap(server(holders[1]), group));
}

START_TEST(a_stripe_without_a_header_stays_as_long_as_its_file)
{
    struct seen_fragment f[2];

    start(1, 1, 0);
    lose_headers(f);
    run_ms(LONG_MS);
    ck_assert(fragments_seen(ino, 0, NULL) == 2 && unrepaired(holders[0]) == 1);
    file_delete("f0");
    AWAIT(fragments_seen(ino, 0, NULL) == 0 && !unrepaired(holders[0]));
}
END_TEST

START_TEST(a_stripe_without_a_header_goes_when_no_stub_needs_it)
{
    struct seen_fragment f[2];
    struct trap *reads;

    start(1, 1, 1);
    lose_headers(f);
    (void)class_code(CLASS_EDIT, "archive", 1, 2);
    finders_enable(true);
    file_write(ino, 0, BLOCKS - 1);
    snapshot_take("with-one-stub");
    file_write(ino, 0, BLOCKS);
    run_ms(UINT64_C(3) * LONG_MS);
    ck_assert(group_now(group) && unrepaired(holders[0]) == 1 && unrepaired(holders[1]) == 1);
    reads = trap_set((struct trap){.type = MSG_READ, .to = 3, .drop = true});
    snapshot_delete("with-one-stub");
    run_ms(UINT64_C(3) * LONG_MS);
    ck_assert(group_now(group) && unrepaired(holders[0]) == 1 && unrepaired(holders[1]) == 1);
    trap_stop(reads);
    AWAIT(!group_now(group));
    await_tidy();
    assert_decodes(ino);
}
END_TEST

static void read_first_block(struct actor *a)
{
    struct tc_file *f;

    OK(a_open(a, ino, TC_OPEN_READ, &f));
    *(int *)a->arg = a_read(a, f, 0, BLOCK_SIZE);
    a_release(a, f, a->cl->kills);
}

/* The next repair is many seconds away. */
START_TEST(a_header_counts_as_soon_as_its_read_error_has_passed)
{
    struct seen_fragment f[2];
    struct trap *repairs;
    int status = 0;

    start(1, 1, 0);
    lose_headers(f);
    run_ms(LONG_MS);
    repairs = trap_set((struct trap){.type = MSG_FRAGMENT_LIST, .from = holders[0], .pass = true});
    AWAIT(repairs->caught);
    as_client(read_first_block, &status);
    ck_assert_int_lt(status, 0);
    flip_trailer(f[0]);
    as_client(read_first_block, &status);
    OK(status);
}
END_TEST

static bool is_drained(uint32_t node, uint64_t kept)
{
    struct store_beat_req beat = {0};

    recovery_beat(server(node), &beat);
    return !beat.held_groups && beat.kept_chunks == kept;
}

START_TEST(a_header_returns_after_all_holders_have_changed)
{
    struct seen_fragment f[2];

    scene.pgs = 1;
    start(1, 1, 2);
    lose_headers(f);
    for (unsigned i = 0; i < 2; i++) {
        cluster_say(scene.c, holders[i], STORE_DRAIN);
        AWAIT(holder_at(group, i) != holders[i]);
    }
    run_ms(LONG_MS);
    ck_assert_uint_eq(fragments_seen(ino, 0, NULL), 4);
    AWAIT(is_drained(holders[0], 1) && is_drained(holders[1], 1));
    flip_trailer(f[0]);
    AWAIT(fragments_seen(ino, 0, NULL) == 2 && only_stripe(ino).complete);
    AWAIT(is_drained(holders[0], 0) && is_drained(holders[1], 0));
    assert_decodes(ino);
}
END_TEST

START_TEST(a_placeholder_goes_if_the_header_does_not_use_its_position)
{
    struct seen_fragment f[2];

    scene.pgs = 1;
    archive = stripes_start((struct stripes_setup){.k = 2, .m = 1, .spares = 1, .separate = true, .manual = true, .real_sizes = true});
    ino = striped_file();
    group = group_of_span(archive, ino, 0);
    for (uint32_t i = 0; i < 3; i++) /* The stripe is narrow, and leaves out the last of these. */
        holders[i] = holder_at(group, span_position(ino, 0, 3, i));
    lose_headers(f);
    cluster_say(scene.c, holders[2], STORE_DRAIN);
    AWAIT(holder_at(group, span_position(ino, 0, 3, 2)) != holders[2]);
    holders[2] = holder_at(group, span_position(ino, 0, 3, 2));
    ck_assert_uint_eq(fragments_seen(ino, holders[2], NULL), 1);
    flip_trailer(f[0]);
    AWAIT(!fragments_seen(ino, holders[2], NULL) && !unrepaired(holders[1]) && !unrepaired(holders[2]));
    assert_survives_loss_of(holders[0]);
}
END_TEST

START_TEST(an_incomplete_stripe_without_a_header_is_deleted_once_all_have_answered)
{
    struct seen_fragment f;
    struct trap *lists;

    scene.pgs = 1;
    start(1, 1, 0);
    ino = file_create("incomplete", BLOCKS);
    trap_set((struct trap){.type = MSG_FRAGMENT_PUT, .to = holders[1], .drop = true});
    ck_assert_int_lt(encode_on(ENCODER, ino, 0, archive), 0);
    f = only_fragment(ino, holders[0]);
    ck_assert(sim_disk_chop(disk(f.node), f.path, BLOCK_SIZE));
    lose_row(f);
    AWAIT(!holder_has_gap(server(holders[0]), group));
    run_ms(14000); /* An encoder could still be waiting for the other holder. */
    lists = trap_set((struct trap){.type = MSG_FRAGMENT_LIST, .drop = true});
    run_ms(60000);
    ck_assert_uint_eq(fragments_seen(ino, 0, NULL), 1);
    trap_stop(lists);
    AWAIT(fragments_seen(ino, 0, NULL) == 0);
}
END_TEST

START_TEST(the_scrub_repairs_a_trailer)
{
    struct trap *lists;

    start(1, 1, 0);
    flip_trailer(only_fragment(ino, holders[0]));
    scrub_start(holders[0], 0);
    run_ms(5000);
    lists = trap_set((struct trap){.type = MSG_FRAGMENT_LIST, .drop = true});
    replace_disk(holders[1]);
    lose_row(only_fragment(ino, holders[0]));
    trap_stop(lists);
    AWAIT(cluster_placed(scene.c) && only_stripe(ino).complete);
    assert_survives_loss_of(holders[0]);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {all_pairs_of_lost_holders_are_rebuilt, a_transition_waits_for_every_fragment,
                                  a_placeholder_is_filled_when_a_read_error_passes, a_fragment_of_another_position_does_not_count,
                                  a_returning_holder_reads_its_old_fragment, a_waiting_stripe_neither_blocks_nor_repeats_the_others,
                                  many_groups_do_not_each_wait_for_a_silent_member, a_copy_spares_the_trash,
                                  a_late_stripe_does_not_replace_a_complete_one, a_gap_outlasts_restarts_until_it_is_closed,
                                  only_the_node_that_fills_a_vacancy_has_a_gap, a_closed_layout_waits_for_rows_and_gaps,
                                  a_late_repair_leaves_nothing_in_a_removed_layout, the_scrub_keeps_its_rate_resumes_and_repairs,
                                  a_lost_stripe_is_reported_until_it_is_rewritten, a_gap_is_no_reason_to_skip_a_stripe,
                                  an_incomplete_stripe_without_a_header_is_deleted_once_all_have_answered, the_scrub_repairs_a_trailer,
                                  a_stripe_without_a_header_stays_as_long_as_its_file, a_header_returns_after_all_holders_have_changed,
                                  a_placeholder_goes_if_the_header_does_not_use_its_position,
                                  a_stripe_without_a_header_goes_when_no_stub_needs_it,
                                  a_header_counts_as_soon_as_its_read_error_has_passed,
                                  a_former_holder_keeps_the_last_copy_without_its_header, a_header_is_recovered_before_the_gap_closes,
                                  a_former_holder_recovers_the_header_of_the_last_copy, a_readmitted_holder_continues_without_a_gap};

    return cases_run("fragment-repair", tests, ARRAY_SIZE(tests));
}
