/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that a node deletes a former replica only after the members have verified theirs (PROTOCOL 6.12). Each case starts with one chunk
 * on nodes 1 to 3, and node 4 then takes the place of node 3. Corruption hits the same block on all members, which therefore cannot repair
 * each other.
 */
#include <stdio.h>

#include "common/base/log.h"
#include "common/env/vfs_tree.h"
#include "common/store/kv_mem.h"
#include "sim/cases/lost_data.h"
#include "unit/storage-world.h"
#include "storage/repair/recovery_int.h"

#define NEXT_GENERATION (UINT64_C(1) << EPOCH_GEN_SHIFT | 2)

enum { INO = 10, BLOCKS = 64, BAD = 50, LEAVER = 3, DROP_MS = 40000, RETRY_MS = 140000 };
static const int BEFORE[] = {1, 2, 3, 0}, AFTER[] = {1, 2, 4, 0};

static struct world *w;
static bool earlier_releases; /* No node knows VERIFY. */
static bool lose_gifts;       /* The leaver's writes are lost. */
static bool lose_verifies;
static unsigned verifies;

static uint64_t on_message(void *arg TC_UNUSED, struct sim_node *from, struct sim_node *to TC_UNUSED, struct buf *head)
{
    struct wire_header h;
    struct slice body;

    ck_assert_int_eq(wire_check_frame(slice_of(head->data, head->len), &h, &body), 0);
    if (h.kind != WIRE_REQUEST)
        return 0;
    verifies += h.type == MSG_VERIFY;
    if (h.type == MSG_VERIFY && lose_verifies)
        return UINT64_MAX;
    if (h.type == MSG_VERIFY && earlier_releases) {
        struct buf *unknown = wire_encode_frame(&(struct wire_header){.kind = WIRE_REQUEST, .type = MSG_LOOKUP, .id = h.id}, NULL, NULL);

        memcpy(head->data, unknown->data, unknown->len);
        head->len = unknown->len;
        buf_unref(unknown);
    }
    return lose_gifts && from == w->s[LEAVER] && h.type == MSG_WRITE ? UINT64_MAX : 0;
}

static void write_at(const int *nodes, uint32_t first, uint32_t count, uint64_t epoch)
{
    for (; *nodes; nodes++)
        ck_assert_int_eq(world_write(w, *nodes, INO, 0, first, count, epoch, 1, 0), 0);
}

static void setup(void)
{
    log_set_sink(world_quiet, NULL);
    w = world_new(1, 4);
    sim_net_set_late(w->sim, on_message, NULL);
    write_at(BEFORE, 0, BLOCKS, 1);
}

static void teardown(void)
{
    world_free(w);
}

/* Flips a bit of block BAD in every chunk file of these nodes. A second call restores it. */
static void flip(const int *nodes)
{
    for (; *nodes; nodes++) {
        struct sim_disk *disk = sim_node_disk(w->s[*nodes]);
        unsigned flipped = 0;

        storage_server_checkpoint(w->server[*nodes]);
        world_run(w, 300);
        for (unsigned i = 0; i < 16; i++) {
            struct vfs_names names = {0};
            char path[300];
            int r;

            (void)snprintf(path, sizeof path, "d/data/%02x", i);
            r = vfs_names(sim_disk_vfs(disk), path, &names);
            for (size_t k = 0; r == 0 && k < names.n; k++) {
                (void)snprintf(path, sizeof path, "d/data/%02x/%s", i, names.list[k]);
                flipped += sim_disk_flip(disk, path, (uint64_t)BAD * BLOCK_SIZE + 5, 1);
            }
            vfs_names_free(&names);
        }
        ck_assert_uint_gt(flipped, 0);
    }
}

static bool newcomer_is_ready(void *arg TC_UNUSED)
{
    for (int pg = 0; pg < PGS; pg++) {
        int node = w->leader.pgs[pg].next[2] == w->leader.stores[LEAVER] ? LEAVER : 4;

        if (w->leader.ready[node][pg] != w->leader.pgs[pg].epoch)
            return false;
    }
    return true;
}

static void move(const int *from, const int *to)
{
    world_place(w, from, to);
    world_wait(w, newcomer_is_ready);
    world_place(w, to, NULL);
}

static uint64_t chunks_of(int node)
{
    struct storage_status status;

    storage_server_status(w->server[node], &status);
    return status.chunks;
}

static void expect_report(uint32_t held_groups, uint64_t kept_chunks)
{
    struct store_beat_req beat = {0};

    recovery_beat(w->server[LEAVER], &beat);
    ck_assert_uint_eq(beat.held_groups, held_groups);
    ck_assert_uint_eq(beat.kept_chunks, kept_chunks);
}

static void expect_retired(void)
{
    ck_assert_uint_eq(chunks_of(LEAVER), 0);
    expect_report(0, 0);
    for (const int *node = AFTER; *node; node++)
        world_expect_below(w, *node, INO, 0, 0, BLOCKS, 1, 1, 1);
}

/* ---- leaving ---- */

START_TEST(corrupt_members_get_the_block)
{
    move(BEFORE, AFTER);
    flip(AFTER);
    world_run(w, DROP_MS);
    expect_retired();
}
END_TEST

START_TEST(members_of_an_earlier_release_are_read)
{
    earlier_releases = true;
    move(BEFORE, AFTER);
    flip(AFTER);
    world_run(w, DROP_MS);
    expect_retired();
}
END_TEST

/* The members have a newer version, but a snapshot sees the one that the leaver has. */
START_TEST(retained_version_is_verified)
{
    write_at(BEFORE, 0, 4, NEXT_GENERATION);
    move(BEFORE, AFTER);
    for (const int *node = AFTER; *node; node++)
        ck_assert_int_eq(world_write(w, *node, INO, 0, BAD, 1, NEXT_GENERATION, 2, WRITE_ZERO), 0);
    flip(AFTER);
    world_run(w, DROP_MS);
    expect_retired();
    world_expect(w, 4, INO, 0, 0, 4, NEXT_GENERATION, 1);
}
END_TEST

/* A snapshot sees a version whose successor was truncated, so no block of the live chunk is of a later generation. */
START_TEST(truncated_version_is_verified)
{
    uint64_t snapshot = 1;

    write_at(BEFORE, BAD, 1, NEXT_GENERATION);
    w->leader.gc[w->leader.n_gc++] = (struct gc_item){.id = 1, .ino = INO, .size = BLOCK_SIZE, .epoch = NEXT_GENERATION + 1,
                                                      .reach = CHUNK_SIZE, .kept = {&snapshot, 1}, .made = 1};
    world_run(w, 1000);
    world_expect(w, LEAVER, INO, 0, BAD, 1, 0, 0);
    move(BEFORE, AFTER);
    flip(AFTER);
    world_run(w, DROP_MS);
    expect_retired();
}
END_TEST

START_TEST(waits_for_a_member_that_is_down)
{
    move(BEFORE, AFTER);
    world_kill(w, 1);
    world_run(w, DROP_MS);
    ck_assert_uint_eq(chunks_of(LEAVER), 1);
    expect_report(1, 0);
    world_start(w, 1);
    world_run(w, DROP_MS);
    expect_retired();
}
END_TEST

START_TEST(keeps_what_the_members_do_not_take)
{
    move(BEFORE, AFTER);
    flip(AFTER);
    lose_gifts = true;
    world_run(w, DROP_MS);
    expect_report(1, 1);
    world_kill(w, LEAVER);
    world_start(w, LEAVER);
    world_run(w, DROP_MS);
    expect_report(1, 1);
    lose_gifts = false;
    world_run(w, DROP_MS);
    expect_retired();
}
END_TEST

/* It holds up no drain, and saves the block once it can be read again. */
START_TEST(keeps_a_corrupt_copy_of_a_lost_block)
{
    move(BEFORE, AFTER);
    flip((int[]){1, 2, 3, 4, 0});
    world_run(w, DROP_MS);
    ck_assert_uint_eq(chunks_of(LEAVER), 1);
    expect_report(0, 1);
    flip((int[]){LEAVER, 0});
    world_run(w, RETRY_MS);
    expect_retired();
}
END_TEST

START_TEST(abandoned_write_is_not_handed_over)
{
    write_at((int[]){LEAVER, 0}, BAD, BLOCKS, 5);
    world_kill(w, LEAVER);
    move(BEFORE, AFTER);
    world_start(w, LEAVER);
    world_run(w, DROP_MS);
    expect_retired();
    world_expect(w, 1, INO, 0, BLOCKS, BAD, 0, 0);
}
END_TEST

START_TEST(canceled_transition)
{
    world_place(w, BEFORE, AFTER);
    world_wait(w, newcomer_is_ready);
    world_place(w, BEFORE, NULL);
    flip(BEFORE);
    world_run(w, DROP_MS);
    ck_assert_uint_eq(chunks_of(4), 0);
    world_expect(w, 1, INO, 0, 0, BLOCKS, 1, 1);
}
END_TEST

START_TEST(undersized_group_keeps_its_former_replica)
{
    world_place(w, (int[]){1, 2, 0}, NULL);
    world_kill(w, LEAVER);
    world_start(w, LEAVER);
    world_run(w, DROP_MS);
    ck_assert_uint_eq(chunks_of(LEAVER), 1);
    expect_report(1, 0);
    ck_assert_uint_eq(verifies, 0);
}
END_TEST

/* ---- rejoining ---- */

/* The chunk must be purged for its abandoned write, but first gives up the only intact copy of another block. */
START_TEST(purge_saves_the_last_copy)
{
    write_at((int[]){LEAVER, 0}, BLOCKS, 1, 5);
    world_kill(w, LEAVER);
    move(BEFORE, AFTER);
    flip(AFTER);
    world_place(w, AFTER, BEFORE);
    world_start(w, LEAVER);
    move(AFTER, BEFORE);
    for (const int *node = BEFORE; *node; node++) {
        world_expect(w, *node, INO, 0, 0, BLOCKS, 1, 1);
        world_expect(w, *node, INO, 0, BLOCKS, 1, 0, 0);
    }
}
END_TEST

/* In the last two cases, the error passes on a member instead, or it begins only after the block has moved to a file of its own. */
enum { IN_THE_FILE, IN_A_SNAPSHOT, UNDER_AN_ABANDONED_WRITE, A_MEMBER_RECOVERS, MOVED_BY_AN_ABANDONED_WRITE, UNREADABLE_CASES };

/* No member has the block intact, and the leaver cannot read its copy until after the purge. */
START_TEST(purge_keeps_an_unreadable_copy)
{
    struct chunk_key key = {.ino = INO};

    w->leader.kept[w->leader.n_kept++] = w->leader.made = 1;
    if (_i != MOVED_BY_AN_ABANDONED_WRITE)
        flip((int[]){LEAVER, 0});
    if (_i < UNDER_AN_ABANDONED_WRITE)
        write_at((int[]){LEAVER, 0}, BLOCKS, 1, 5);
    if (_i != IN_THE_FILE)
        write_at(_i == IN_A_SNAPSHOT ? BEFORE : (int[]){LEAVER, 0}, BAD, 1, NEXT_GENERATION);
    if (_i == MOVED_BY_AN_ABANDONED_WRITE) {
        world_run(w, 10000);
        flip((int[]){LEAVER, 0});
    }
    world_kill(w, LEAVER);
    move(BEFORE, AFTER);
    world_run(w, 10000); /* The members move the snapshot's block out of their journals. */
    flip(AFTER);
    world_place(w, AFTER, BEFORE);
    world_start(w, LEAVER);
    move(AFTER, BEFORE);
    world_kill(w, LEAVER);
    world_start(w, LEAVER);
    flip((int[]){_i == A_MEMBER_RECOVERS ? 1 : LEAVER, 0});
    world_run(w, DROP_MS);
    world_expect_below(w, LEAVER, INO, 0, 0, BLOCKS, 1, 1, 1);
    world_expect(w, LEAVER, INO, 0, BLOCKS, 1, 0, 0);
    world_expect(w, LEAVER, INO, 0, BAD, 1, _i == IN_A_SNAPSHOT ? NEXT_GENERATION : 1, 1);
    key.pg = map_pg_of(storage_server_map(w->server[LEAVER]), INO, 0);
    ck_assert_uint_eq(chunk_store_unknown(storage_server_chunks(w->server[LEAVER]), &key, NULL), 0);
}
END_TEST

static void lose_index_rows(const int *nodes)
{
    for (; *nodes; nodes++) {
        struct sim_disk *disk = sim_node_disk(w->s[*nodes]);

        storage_server_checkpoint(w->server[*nodes]);
        world_run(w, 300);
        world_kill(w, *nodes);
        sim_disk_reopen(disk);
        ck_assert_int_eq(kv_mem_spoil(sim_disk_vfs(disk), "d/kv", slice_of("c", 1), slice_of("d", 1)), 0);
        ck_assert_int_eq(vfs_write_text(sim_disk_vfs(disk), "d/kv", "CORRUPT", ""), 0);
    }
}

/* The leaver has the last intact copy, but nobody can tell whether it is current. That neither keeps the node out nor destroys the copy. */
START_TEST(purge_quarantines_what_the_members_have_lost)
{
    struct vfs *vfs = sim_disk_vfs(sim_node_disk(w->s[LEAVER]));

    move(BEFORE, AFTER);
    lose_index_rows(AFTER);
    for (const int *node = AFTER; *node; node++)
        world_start(w, *node);
    world_run(w, 3000);
    move(AFTER, BEFORE);
    world_run(w, 1000);
    ck_assert_uint_eq(w->leader.aside_of[LEAVER], 1);
    ck_assert_uint_ge(vfs_tree_bytes(vfs, "d/damaged-1"), (uint64_t)BLOCKS * BLOCK_SIZE);
}
END_TEST

/* The member that is down can confirm the leaver's copy when it returns, and the transition has to wait for it anyway. */
START_TEST(purge_quarantines_nothing_while_a_member_is_down)
{
    w->leader.facts = (struct ino_facts){.size = CHUNK_SIZE, .epoch = 1, .clean = true};
    move(BEFORE, AFTER);
    for (const int *node = AFTER; *node; node++)
        storage_server_checkpoint(w->server[*node]);
    world_run(w, 300);
    world_kill(w, 4);
    for (int node = 1; node <= 2; node++) {
        world_kill(w, node);
        lose_rows(sim_node_disk(w->s[node]), "d");
        world_start(w, node);
    }
    world_place(w, AFTER, BEFORE);
    world_run(w, 20000);
    ck_assert_uint_eq(w->leader.aside_of[LEAVER], 0);
    world_start(w, 4);
    move(AFTER, BEFORE);
    ck_assert_uint_eq(w->leader.aside_of[LEAVER], 0);
    world_expect(w, LEAVER, INO, 0, 0, BLOCKS, 1, 1);
}
END_TEST

START_TEST(purge_does_not_wait_for_a_member_that_is_down)
{
    move(BEFORE, AFTER);
    write_at(AFTER, 0, 1, 2);
    world_kill(w, 4);
    move(AFTER, BEFORE);
    world_expect(w, LEAVER, INO, 0, 0, 1, 2, 1);
}
END_TEST

static bool leaver_has_purged(void *arg TC_UNUSED)
{
    struct chunk_store_stats stats;

    chunk_store_stats(storage_server_chunks(w->server[LEAVER]), &stats);
    return stats.blocks < BLOCKS + 1;
}

/* Node 4 is down and may lack any block, so the purge takes only the abandoned write. */
START_TEST(purge_spares_what_a_member_may_lack)
{
    struct chunk_store_stats stats;

    write_at((int[]){LEAVER, 0}, BLOCKS, 1, 5);
    world_kill(w, LEAVER);
    move(BEFORE, AFTER);
    world_kill(w, 4);
    world_place(w, AFTER, BEFORE);
    world_start(w, LEAVER);
    world_wait(w, leaver_has_purged);
    chunk_store_stats(storage_server_chunks(w->server[LEAVER]), &stats);
    ck_assert_uint_eq(stats.blocks, BLOCKS);
    move(AFTER, BEFORE);
    world_kill(w, LEAVER);
    world_start(w, LEAVER);
    world_expect(w, LEAVER, INO, 0, 0, BLOCKS, 1, 1);
    world_expect(w, LEAVER, INO, 0, BLOCKS, 1, 0, 0);
}
END_TEST

static void overtake(int node, const struct store_beat_req *req TC_UNUSED)
{
    if (node != LEAVER)
        return;
    w->leader.on_beat = NULL;
    sim_disk_slow(sim_node_disk(w->s[LEAVER]), SIM_DISK_SYNC, 0);
    fake_leader_place(&w->leader, AFTER, NULL);
    fake_leader_place(&w->leader, AFTER, BEFORE);
}

/* The map is saved while the sync of a write still lasts, so the index does not show that write yet. */
START_TEST(purge_waits_for_a_write_that_is_under_way)
{
    world_run(w, 1100);
    sim_disk_slow(sim_node_disk(w->s[LEAVER]), SIM_DISK_SYNC, NS_PER_S);
    w->leader.on_beat = overtake;
    ck_assert_int_eq(world_write(w, LEAVER, INO, 0, 0, 1, 2, 1, 0), -TC_E_STALE_EPOCH);
    ck_assert_uint_eq(verifies, 0);
    world_run(w, 2000);
    ck_assert_uint_gt(verifies, 0);
}
END_TEST

/* Nodes 1 and 4 are in one zone, so the group needs this node's copy until it has rejoined, although all members have the blocks. */
START_TEST(purge_spares_what_a_crowded_group_needs)
{
    struct chunk_store_stats stats;

    w->leader.zones[1][0] = w->leader.zones[4][0] = 'a';
    write_at((int[]){LEAVER, 0}, BLOCKS, 1, 5);
    world_kill(w, LEAVER);
    move(BEFORE, AFTER);
    world_place(w, AFTER, BEFORE);
    world_start(w, LEAVER);
    world_wait(w, leaver_has_purged);
    chunk_store_stats(storage_server_chunks(w->server[LEAVER]), &stats);
    ck_assert_uint_eq(stats.blocks, BLOCKS);
}
END_TEST

static void read_from_disk(int node)
{
    struct chunk_read item = {.key = {map_pg_of(w->map, INO, 0), INO, 0, 0}, .count = BLOCKS, .data = true};
    struct chunk_read_op op = {.items = &item, .n = 1, .from_disk = true, .done = chunk_read_op_fini};

    chunk_store_read(storage_server_chunks(w->server[node]), &op);
    world_run(w, 2000);
}

/* The purge waits for answers about the blocks that it has seen, and would delete any that a repair has added since. */
START_TEST(no_repair_before_the_purge)
{
    struct chunk_store_stats stats;

    move(BEFORE, AFTER);
    write_at(AFTER, BLOCKS, 1, 2);
    flip((int[]){LEAVER, 0});
    lose_verifies = true;
    world_place(w, AFTER, BEFORE);
    world_run(w, 1000);
    ck_assert_uint_gt(verifies, 0);
    read_from_disk(LEAVER);
    chunk_store_stats(storage_server_chunks(w->server[LEAVER]), &stats);
    ck_assert(stats.corrupt == 1 && stats.blocks == BLOCKS - 1);
    lose_verifies = false;
    move(AFTER, BEFORE);
    world_expect(w, LEAVER, INO, 0, 0, BLOCKS, 1, 1);
    world_expect(w, LEAVER, INO, 0, BLOCKS, 1, 2, 1);
}
END_TEST

static uint64_t corruption_found_on_rejoining(bool leaver_is_up)
{
    struct chunk_store_stats stats;

    move(BEFORE, AFTER);
    flip((int[]){LEAVER, 0});
    if (!leaver_is_up)
        world_kill(w, 4);
    move(AFTER, BEFORE);
    chunk_store_stats(storage_server_chunks(w->server[LEAVER]), &stats);
    return stats.corrupt;
}

START_TEST(rejoining_node_reads_what_it_has)
{
    ck_assert_uint_eq(corruption_found_on_rejoining(true), 1);
    world_expect(w, LEAVER, INO, 0, 0, BLOCKS, 1, 1);
}
END_TEST

START_TEST(rebuild_after_a_failure_reads_nothing_extra)
{
    ck_assert_uint_eq(corruption_found_on_rejoining(false), 0);
    ck_assert_uint_eq(verifies, 0);
}
END_TEST

/* ---- the parts ---- */

START_TEST(version_that_a_quorum_disproves)
{
    const struct chunk_block own = {2, 1, 0, RUN_DATA, 0}, corrupt = {2, 1, 0, RUN_UNKNOWN, 0}, older = {1, 1, 0, RUN_DATA, 0};
    struct block_verdict v = retire_judge(&own, (struct chunk_block[]){corrupt, older, older}, 3, 2);

    ck_assert(v.need == RETIRE_NOT_NEEDED && v.foreign && v.give == 0);
    v = retire_judge(&own, (struct chunk_block[]){corrupt, older, corrupt}, 3, 2);
    ck_assert(v.need == RETIRE_NEEDED && !v.foreign && v.give == 7);
}
END_TEST

START_TEST(verified_range_has_no_gaps_and_expires)
{
    const struct chunk_key a = {.ino = 1}, b = {.ino = 2}, c = {.ino = 3};
    struct verified_range range = {0};

    verified_range_add(&range, 5, 0, &a, NULL);
    ck_assert(!verified_range_has(&range, 5, 0, &b));
    verified_range_add(&range, 5, 0, NULL, &a);
    verified_range_add(&range, 5, 0, &b, NULL);
    ck_assert(verified_range_has(&range, 5, 0, &a) && !verified_range_has(&range, 5, 0, &b));
    verified_range_add(&range, 5, 0, &a, NULL);
    ck_assert(verified_range_has(&range, 6, 0, &c));
    ck_assert(!verified_range_has(&range, 7, 0, &c) && !verified_range_has(&range, 6, 3600 * NS_PER_S, &c));
}
END_TEST

int main(void)
{
    const TTest *cases[] = {corrupt_members_get_the_block, members_of_an_earlier_release_are_read, retained_version_is_verified,
                            waits_for_a_member_that_is_down, keeps_what_the_members_do_not_take, keeps_a_corrupt_copy_of_a_lost_block,
                            abandoned_write_is_not_handed_over, canceled_transition, undersized_group_keeps_its_former_replica,
                            purge_saves_the_last_copy, purge_does_not_wait_for_a_member_that_is_down, rejoining_node_reads_what_it_has,
                            rebuild_after_a_failure_reads_nothing_extra, version_that_a_quorum_disproves,
                            verified_range_has_no_gaps_and_expires, purge_quarantines_what_the_members_have_lost,
                            purge_spares_what_a_member_may_lack, purge_quarantines_nothing_while_a_member_is_down,
                            no_repair_before_the_purge, truncated_version_is_verified, purge_spares_what_a_crowded_group_needs,
                            purge_waits_for_a_write_that_is_under_way};
    Suite *suite = suite_create("storage-retire");
    SRunner *runner = srunner_create(suite);
    TCase *tcase = tcase_create("all");
    int failed;

    tcase_set_timeout(tcase, 120);
    tcase_add_checked_fixture(tcase, setup, teardown);
    for (size_t i = 0; i < ARRAY_SIZE(cases); i++)
        tcase_add_test(tcase, cases[i]);
    tcase_add_loop_test(tcase, purge_keeps_an_unreadable_copy, 0, UNREADABLE_CASES);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_ENV);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed && !getenv("CK_TAP_LOG_FILE_NAME");
}
