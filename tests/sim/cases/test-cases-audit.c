/* SPDX-License-Identifier: Apache-2.0 */
/* What `tercet damaged`, `verify` and `class resume` find out about stripes (PROTOCOL 23.12). Nodes 1 to 3 have the replicas. */
#include "admin/inspect/damaged.h"
#include "meta/fsm/fsm.h"
#include "sim/cases/stripes.h"
#include "storage/stripes/stripes.h"

enum { HOLDER = 4, BLOCKS = 24 };

static uint64_t archive, ino;
static struct fibers commands;
static struct damaged found;

/* The file gets a narrow stripe, which uses two of the three holders. */
static void start(void)
{
    scene.pgs = 1;
    archive = stripes_start((struct stripes_setup){.k = 2, .m = 1, .separate = true, .manual = true, .real_sizes = true});
    commands.env = sim_node_boot(sim_node_new(scene.c->s, "operator"));
    ino = file_create("file", BLOCKS);
    AWAIT(encode_on(HOLDER, ino, 0, archive) == 0 && is_sealed(ino));
    ck_assert_uint_eq(only_stripe(ino).header.k, 1);
}

static uint32_t holder(uint32_t index)
{
    return holder_at(group_of_span(archive, ino, 0), span_position(ino, 0, 3, index));
}

/* Abandons the nodes from 1 to @last. */
static void abandon(uint32_t last)
{
    uint64_t lost[3] = {0};

    for (uint32_t i = 0; i < last; i++) {
        lost[i] = cluster_store_of(scene.c, i + 1);
        node_lose_disk(i + 1);
    }
    AWAIT(!fsm_store(leader_state(), lost[0]) || (cluster_say_abandon(scene.c, (struct wire_u64s){lost, last}), false));
    run_ms(5000);
}

static int search(struct fiber *f, void *arg TC_UNUSED)
{
    struct tool_members servers = {0};

    tool_members_add(&servers, 0, scene.c->members[0].endpoint);
    found = (struct damaged){.thorough = true};
    OK(damaged_find(f, &servers, &found));
    return 0;
}

static const struct damage_report *audit(void)
{
    OK(fiber_start(&commands, search, NULL));
    AWAIT(!commands.n);
    return &found.report;
}

/* A snapshot that is older than the unknown versions is not listed. */
static void assert_file_is_unknown(void)
{
    const struct damage_report *r = audit();

    ck_assert(r->complete);
    ck_assert_uint_eq(r->unknown_stripes, 1);
    ck_assert_uint_eq(r->unknown_files.n, 1);
    ck_assert_str_eq(r->unknown_files.items[0], "/file");
}

START_TEST(a_narrow_stripe_is_judged_by_its_own_positions)
{
    start();
    node_power_cut(holder(2));
    node_power_cut(holder(0));
    ck_assert_uint_eq(audit()->files.n, 0);
    store_boot(node_at(holder(2)));
    node_power_cut(holder(1));
    ck_assert_uint_eq(audit()->files.n, 1);
    ck_assert_uint_eq(found.report.files.items->unavailable_bytes, (uint64_t)BLOCKS * BLOCK_SIZE);
    for (uint32_t i = 0; i < 2; i++)
        store_boot(node_at(holder(i)));
    AWAIT(audit()->complete && !found.report.files.n);
    for (uint32_t i = 0; i < 2; i++)
        fragment_corrupt(only_fragment(ino, holder(i)));
    cluster_say_scrub(scene.c);
    AWAIT(encode_on(HOLDER, ino, 0, archive) == -TC_E_NODATA);
    ck_assert_uint_eq(audit()->files.n, 1);
    ck_assert_uint_eq(found.report.files.items->lost_bytes, (uint64_t)BLOCKS * BLOCK_SIZE);
}
END_TEST

START_TEST(resuming_deletes_the_stripes_that_no_replica_knows)
{
    uint64_t truncated;

    start();
    truncated = file_create("truncated", BLOCKS);
    AWAIT(encode_on(HOLDER, truncated, 0, archive) == 0);
    file_truncate(truncated, 0);
    abandon(3);
    (void)encode_on(HOLDER, ino, 0, archive);
    ck_assert_uint_eq(stripes_seen(0, NULL), 2);
    assert_file_is_unknown();
    OK(cluster_class(scene.c, &(struct class_req){.op = CLASS_RESUME}));
    AWAIT(((void)encode_on(HOLDER, ino, 0, archive), !stripes_seen(ino, NULL)));
}
END_TEST

/* The stripe with the overwritten blocks is no loss, but the one with the writes that the survivor has missed is. */
static void check_outdated_survivor(bool history)
{
    start();
    if (history)
        snapshot_take("before");
    file_write(ino, 0, 1);
    run_ms(500);
    node_power_cut(3);
    file_write(ino, 0, BLOCKS);
    AWAIT(((void)encode_on(HOLDER, ino, 0, archive), is_striped(ino)));
    node_power_cut(1);
    node_power_cut(2);
    store_boot(node_at(3));
    abandon(2);
    assert_file_is_unknown();
}

START_TEST(an_older_version_does_not_vouch_for_a_stripe)
{
    check_outdated_survivor(false);
}
END_TEST

START_TEST(a_snapshot_does_not_vouch_for_a_later_stripe)
{
    check_outdated_survivor(true);
}
END_TEST

START_TEST(overwritten_and_retained_blocks_are_known)
{
    start();
    file_write(ino, 0, 1);
    snapshot_take("before");
    file_truncate(ino, 2);
    run_ms(5000);
    abandon(2);
    ck_assert(audit()->complete);
    ck_assert_uint_eq(found.report.unknown_stripes, 0);
}
END_TEST

/* The stripe keeps the truncated blocks, because it is mostly needed. No snapshot was taken while the file had them. */
START_TEST(truncated_blocks_are_no_loss)
{
    start();
    file_truncate(ino, BLOCKS - 2);
    snapshot_take("shorter");
    file_write(ino, 0, 1);
    file_truncate(ino, BLOCKS - 4);
    file_truncate(ino, 2 * BLOCKS);
    snapshot_take("longer");
    run_ms(5000);
    abandon(2);
    ck_assert(audit()->complete);
    ck_assert_uint_eq(found.report.unknown_stripes, 0);
    ck_assert_uint_eq(found.report.unknown_files.n, 0);
}
END_TEST

START_TEST(a_snapshot_is_listed_for_blocks_that_the_file_has_truncated)
{
    uint64_t last;

    start();
    snapshot_take("before");
    file_truncate(ino, 0);
    run_ms(5000);
    abandon(2);
    ck_assert_uint_eq(audit()->unknown_stripes, 0);
    last = cluster_store_of(scene.c, 3);
    node_lose_disk(3);
    AWAIT(!fsm_store(leader_state(), last) || (cluster_say_abandon(scene.c, (struct wire_u64s){&last, 1}), false));
    run_ms(5000);
    ck_assert_uint_eq(audit()->unknown_stripes, 1);
    ck_assert_uint_eq(found.report.unknown_files.n, 1);
    ck_assert_str_eq(found.report.unknown_files.items[0], "/.snapshots/before/file");
}
END_TEST

START_TEST(a_replica_that_fails_to_answer_vouches_for_nothing)
{
    start();
    abandon(2);
    trap_set((struct trap){.type = MSG_READ, .to = 3, .drop = true});
    ck_assert(!audit()->complete);
}
END_TEST

static bool asked_again, verified;

static int count_bad_fragments(struct fiber *f, void *arg)
{
    static struct verify v;
    const struct data_file file = data_file_of(ino, (uint64_t)BLOCKS * BLOCK_SIZE);
    struct tool_members servers = {0};

    tool_members_add(&servers, 0, scene.c->members[0].endpoint);
    verify_init(&v, &file);
    ck_assert(storage_query_open(f, &servers, &v.c.d));
    while (replica_walk_next(&v.c))
        ;
    ck_assert_uint_eq(v.c.storage.stripes.n, 1);
    *(uint64_t *)arg = v.c.storage.bad_fragments;
    asked_again = v.c.patient_until != 0;
    verified = verify_ok(&v) && v.read == BLOCKS;
    replica_walk_fini(&v.c);
    tool_members_fini(&servers);
    return 0;
}

static uint64_t bad_fragments(void)
{
    static uint64_t count;

    OK(fiber_start(&commands, count_bad_fragments, &count));
    AWAIT(!commands.n);
    return count;
}

/* The node that asks the holders still remembers the silence, and the next copy of its probe is not due yet. */
START_TEST(a_holder_that_has_just_returned_is_not_unavailable)
{
    struct trap *listings, *probes;

    start();
    listings = trap_set((struct trap){.type = MSG_FRAGMENT_LIST, .to = holder(1), .drop = true});
    probes = trap_set((struct trap){.type = MSG_MAP_GET, .to = holder(1), .drop = true});
    ck_assert_uint_eq(bad_fragments(), 1);
    ck_assert_uint_eq(bad_fragments(), 1);
    ck_assert_uint_gt(probes->caught, 0);
    trap_stop(listings);
    trap_stop(probes);
    ck_assert_uint_eq(bad_fragments(), 0);
}
END_TEST

START_TEST(a_lost_listing_is_repeated)
{
    struct trap *listings;
    static uint64_t count;

    start();
    listings = trap_set((struct trap){.type = MSG_FRAGMENT_LIST, .to = holder(1), .drop = true});
    OK(fiber_start(&commands, count_bad_fragments, &count));
    AWAIT(listings->caught > 0);
    trap_stop(listings);
    AWAIT(!commands.n);
    ck_assert_uint_eq(count, 0);
    ck_assert(!asked_again); /* The command of 0.4.0 would not. */
}
END_TEST

/* The command reads the versions, waits for the state of the stripes, and only then reads the data through a replica. */
START_TEST(a_new_epoch_makes_no_replica_unavailable)
{
    struct trap *question;
    static uint64_t count;
    uint64_t epoch;

    start();
    epoch = group_now(0)->epoch;
    question = trap_set((struct trap){.type = MSG_CHUNK_STRIPES});
    OK(fiber_start(&commands, count_bad_fragments, &count));
    AWAIT(question->caught > 0);
    OK(cluster_class(scene.c, &(struct class_req){.op = CLASS_EDIT, .name = wire_str_of("default"), .has_shape = true}));
    set_admin(1, STORE_DRAIN);
    AWAIT(group_now(0)->epoch > epoch && cluster_placed(scene.c));
    run_ms(1000);
    trap_release(question);
    AWAIT(!commands.n);
    ck_assert(verified);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {a_narrow_stripe_is_judged_by_its_own_positions, resuming_deletes_the_stripes_that_no_replica_knows,
                                  an_older_version_does_not_vouch_for_a_stripe, a_snapshot_does_not_vouch_for_a_later_stripe,
                                  overwritten_and_retained_blocks_are_known, a_replica_that_fails_to_answer_vouches_for_nothing,
                                  a_holder_that_has_just_returned_is_not_unavailable, a_lost_listing_is_repeated,
                                  truncated_blocks_are_no_loss, a_snapshot_is_listed_for_blocks_that_the_file_has_truncated,
                                  a_new_epoch_makes_no_replica_unavailable};

    return cases_run("audit", tests, ARRAY_SIZE(tests));
}
