/* SPDX-License-Identifier: Apache-2.0 */
/* What storage nodes do with a block that no replica has intact (PROTOCOL 4.9 and 4.13). */
#include "common/base/log.h"
#include "common/store/kv_mem.h"
#include "sim/cases/lost_data.h"
#include "unit/storage-world.h"
#include "storage/chunks/chunk_impl.h"
#include "storage/repair/recovery_int.h"

enum { INO = 10, BAD = 7 };
#define SECOND_GENERATION ((UINT64_C(1) << EPOCH_GEN_SHIFT) + 2)
#define GENERATION(g) (((uint64_t)(g) << EPOCH_GEN_SHIFT) + 10 + (g))

static struct world *w;

static void setup(void)
{
    w = world_new(1, 4);
}

static void teardown(void)
{
    world_free(w);
}

static void single_replica(void)
{
    w->leader.single = true;
    world_place(w, (int[]){1, 0}, NULL);
}

/* Writes a whole chunk to the nodes from @first to @last, and waits until it is in their files and indexes. */
static void write_chunk(int first, int last, uint64_t epoch)
{
    for (int node = first; node <= last; node++) {
        ck_assert_int_eq(world_write(w, node, INO, 0, 0, BLOCKS_PER_CHUNK, epoch, 1, 0), 0);
        storage_server_checkpoint(w->server[node]);
    }
    world_run(w, 1000);
}

static struct version_run read_block(int node, uint32_t block, uint32_t below)
{
    uint32_t pg = map_pg_of(w->map, INO, 0);
    struct read_item it = {
        .pg = pg, .pg_epoch = w->map->pgs[pg].epoch, .ino = INO, .first = block, .count = 1, .data = true, .below = below};
    struct read_req req = {.barrier = w->map->epoch, .items = {&it, 1}};
    struct version_run run;
    struct answer a;

    world_ask(w, node, MSG_READ, &req, NULL, &a);
    ck_assert(a.status == 0 && a.u.read.items.items[0].status == 0);
    run = a.u.read.items.items[0].runs.items[0];
    answer_free(&a);
    return run;
}

static void expect_unknown(int node, uint32_t block, uint64_t epoch, uint32_t below)
{
    struct version_run run = read_block(node, block, below);

    ck_assert_uint_eq(run.kind, RUN_UNKNOWN);
    ck_assert_uint_eq(run.vepoch, epoch);
}

static void flip(int first, int last)
{
    for (int node = first; node <= last; node++)
        flip_block(sim_node_disk(w->s[node]), "d", BAD);
}

static void corrupt(int first, int last)
{
    flip(first, last);
    for (int node = first; node <= last; node++)
        ck_assert_uint_eq(read_block(node, BAD, 0).kind, RUN_UNKNOWN);
}

static void lose_versions(int first, int last)
{
    for (int node = first; node <= last; node++) {
        world_kill(w, node);
        lose_rows(sim_node_disk(w->s[node]), "d");
    }
    for (int node = first; node <= last; node++)
        world_start(w, node);
    world_settle(w);
    for (int node = first; node <= last; node++)
        expect_unknown(node, 0, 0, 0);
}

static uint32_t unknown_on(int node)
{
    return chunk_store_unknown(w->server[node]->cs, &(struct chunk_key){map_pg_of(w->map, INO, 0), INO, 0, 0}, NULL);
}

static bool fourth_ready(void *arg TC_UNUSED)
{
    for (int i = 0; i < PGS; i++) {
        if (w->leader.ready[4][i] != w->leader.pgs[i].epoch)
            return false;
    }
    return true;
}

/* Makes node 4 a replica, and restarts it as soon as it has reported that it is complete. */
static void move(const int *from, const int *to)
{
    world_place(w, from, to);
    world_wait(w, fourth_ready);
    world_kill(w, 4);
    world_place(w, to, NULL);
    world_start(w, 4);
    world_settle(w);
}

START_TEST(only_replica_keeps_its_version)
{
    single_replica();
    write_chunk(1, 1, 2);
    corrupt(1, 1);
    world_run(w, 70000);
    expect_unknown(1, BAD, 2, 0);
    ck_assert_int_eq(world_write(w, 1, INO, 0, BAD, 1, 1, 1, WRITE_REPAIR), 0);
    expect_unknown(1, BAD, 2, 0);
    flip(1, 1);
    world_run(w, 35000);
    ck_assert_uint_eq(unknown_on(1), 0);
    world_expect(w, 1, INO, 0, 0, BLOCKS_PER_CHUNK, 2, 1);
}
END_TEST

/* Otherwise status and tercet damaged would be silent about it until the next scrub. */
START_TEST(loss_is_known_after_a_crash)
{
    single_replica();
    write_chunk(1, 1, 2);
    corrupt(1, 1);
    world_run(w, 10000);
    world_kill(w, 1);
    sim_disk_power_loss(sim_node_disk(w->s[1]), SIM_LOSS_ALL);
    world_start(w, 1);
    ck_assert_uint_eq(unknown_on(1), 1);
}
END_TEST

START_TEST(older_version_does_not_return)
{
    write_chunk(1, 3, 1);
    write_chunk(1, 2, 2);
    corrupt(1, 2);
    world_run(w, 70000);
    expect_unknown(1, BAD, 2, 0);
    expect_unknown(2, BAD, 2, 0);
    world_kill(w, 3);
    world_start(w, 3);
    world_wait(w, world_caught_up);
    world_expect(w, 3, INO, 0, BAD + 1, 100, 2, 1);
    for (int node = 1; node <= 3; node++)
        ck_assert_int_eq(world_write(w, node, INO, 0, BAD, 1, 3, 1, 0), 0);
    ck_assert_uint_eq(unknown_on(1) + unknown_on(2) + unknown_on(3), 0);
}
END_TEST

START_TEST(unacknowledged_version_of_a_snapshot_is_forgotten)
{
    w->leader.held = true;
    w->leader.kept[w->leader.n_kept++] = w->leader.made = 1;
    write_chunk(1, 3, 1);
    write_chunk(1, 1, 2);
    corrupt(1, 1);
    for (int node = 1; node <= 3; node++)
        ck_assert_int_eq(world_write(w, node, INO, 0, BAD, 1, SECOND_GENERATION, 1, 0), 0);
    world_run(w, 10000);
    expect_unknown(1, BAD, 2, 1);
    w->leader.held = false;
    world_run(w, 70000);
    ck_assert_uint_eq(unknown_on(1), 0);
    world_expect_below(w, 1, INO, 0, BAD, 1, 1, 1, 1);
}
END_TEST

static void trimmed(struct chunk_trim_op *op TC_UNUSED, int status)
{
    ck_assert_int_eq(status, 0);
}

/* The other nodes have overwritten and truncated the block, so they have it only for the snapshot. That does not disprove it. */
START_TEST(truncated_version_of_a_snapshot_is_kept)
{
    static const uint32_t kept = 1;
    struct chunk_trim_op trims[2];

    w->leader.kept[w->leader.n_kept++] = w->leader.made = kept;
    write_chunk(1, 3, 1);
    corrupt(1, 3);
    world_kill(w, 1);
    for (int node = 2; node <= 3; node++)
        ck_assert_int_eq(world_write(w, node, INO, 0, BAD, 1, SECOND_GENERATION, 1, 0), 0);
    for (int i = 0; i < 2; i++) {
        trims[i] = (struct chunk_trim_op){.ino = INO, .size = (uint64_t)BAD * BLOCK_SIZE, .epoch = SECOND_GENERATION + 1, .to = 1,
                                          .kept = &kept, .n_kept = 1, .made = kept, .pg_count = PGS, .done = trimmed};
        ck_assert_int_eq(chunk_store_trim(w->server[2 + i]->cs, &trims[i]), 0);
    }
    world_run(w, 1000);
    world_start(w, 1);
    world_run(w, 70000);
    expect_unknown(1, BAD, 1, 1);
    flip(1, 1); /* Its bytes were kept too. */
    world_run(w, 70000);
    world_expect_below(w, 1, INO, 0, BAD, 1, 1, 1, 1);
}
END_TEST

START_TEST(rebuild_records_the_loss)
{
    write_chunk(1, 3, 1);
    corrupt(1, 3);
    move((int[]){1, 2, 3, 0}, (int[]){1, 2, 4, 0});
    expect_unknown(4, BAD, 1, 0);
    world_expect(w, 4, INO, 0, 0, BAD, 1, 1);
    world_expect(w, 4, INO, 0, BAD + 1, BLOCKS_PER_CHUNK - BAD - 1, 1, 1);
    world_wait(w, world_caught_up);

    flip(1, 1); /* One disk returns the right bytes again. */
    world_run(w, 70000);
    ck_assert_uint_eq(unknown_on(1) + unknown_on(2) + unknown_on(4), 0);
    world_expect(w, 4, INO, 0, 0, BLOCKS_PER_CHUNK, 1, 1);
}
END_TEST

START_TEST(rebuild_records_the_loss_in_a_snapshot)
{
    single_replica();
    w->leader.kept[w->leader.n_kept++] = w->leader.made = 1;
    write_chunk(1, 1, 1);
    corrupt(1, 1);
    write_chunk(1, 1, SECOND_GENERATION);
    move((int[]){1, 0}, (int[]){4, 0});
    world_run(w, 40000);
    expect_unknown(4, BAD, 1, 1);
    world_expect_below(w, 4, INO, 0, 0, BAD, 1, 1, 1);
    world_expect(w, 4, INO, 0, 0, BLOCKS_PER_CHUNK, SECOND_GENERATION, 1);
}
END_TEST

/* The node that is down has the only intact copy, so it must stay a replica. Everything else is copied meanwhile. */
START_TEST(rebuild_waits_for_a_silent_replica)
{
    write_chunk(1, 3, 1);
    world_kill(w, 3);
    corrupt(1, 2);
    for (uint64_t ino = INO + 1; ino < INO + 60; ino++)
        ck_assert(world_write(w, 1, ino, 0, 0, 1, 1, 1, 0) == 0 && world_write(w, 2, ino, 0, 1, 1, 1, 1, 0) == 0);
    world_place(w, (int[]){1, 2, 3, 0}, (int[]){1, 2, 4, 0});
    world_run(w, 60000);
    ck_assert(!fourth_ready(w));
    for (uint64_t ino = INO + 1; ino < INO + 60; ino++)
        world_expect(w, 4, ino, 0, 0, 2, 1, 1);
    world_start(w, 3);
    world_wait(w, fourth_ready);
    world_expect(w, 4, INO, 0, 0, BLOCKS_PER_CHUNK, 1, 1);
}
END_TEST

START_TEST(reconciliation_finishes)
{
    struct reconcile_req req = {.barrier = w->map->epoch, .ino = INO, .from_epoch = 2, .indexes = {(uint64_t[]){0}, 1}};
    struct answer a;

    w->leader.held = true;
    write_chunk(1, 3, 1);
    write_chunk(1, 2, 2);
    corrupt(1, 2);
    world_ask(w, 3, MSG_RECONCILE, &req, NULL, &a);
    ck_assert_int_eq(a.status, 0);
    answer_free(&a);
    world_expect(w, 3, INO, 0, 0, BAD, 2, 1);
    expect_unknown(1, BAD, 2, 0);
}
END_TEST

/* Once reconciliation has succeeded, readers return the older version without rewriting it. */
START_TEST(unacknowledged_version_does_not_outlive_reconciliation)
{
    struct reconcile_req req = {.barrier = w->map->epoch, .ino = INO, .from_epoch = 2, .indexes = {(uint64_t[]){0}, 1}};
    struct answer a = {.status = -1};

    w->leader.held = HELD_UNRECONCILED;
    write_chunk(1, 3, 1);
    write_chunk(1, 1, 2);
    corrupt(1, 1);
    world_run(w, 5000);
    for (int i = 0; i < 40 && a.status < 0; i++) {
        world_run(w, 1000);
        world_ask(w, 1 + i % 3, MSG_RECONCILE, &req, NULL, &a);
        answer_free(&a);
    }
    ck_assert_int_eq(a.status, 0);
    w->leader.held = false;
    world_expect(w, 2, INO, 0, BAD, 1, 1, 1);
    flip(1, 1);
    world_run(w, 70000);
    ck_assert_uint_eq(read_block(1, BAD, 0).vepoch, 1);
}
END_TEST

START_TEST(forgotten_version_does_not_return_after_a_crash)
{
    write_chunk(1, 3, 1);
    write_chunk(1, 1, 2);
    flip(1, 1);
    if (_i) { /* A merge of another chunk is under way. */
        ck_assert_int_eq(world_write(w, 1, INO, 1, BLOCKS_PER_CHUNK - 1, 1, 1, 1, 0), 0);
        sim_disk_slow(sim_node_disk(w->s[1]), SIM_DISK_SYNC, 50 * NS_PER_MS);
        storage_server_checkpoint(w->server[1]);
    }
    expect_unknown(1, BAD, 2, 0);
    world_run(w, 1000);
    world_expect(w, 1, INO, 0, BAD, 1, 1, 1);
    w->leader.held = true; /* This prevents a second repair. */
    world_kill(w, 1);
    world_start(w, 1);
    world_settle(w);
    world_expect(w, 1, INO, 0, BAD, 1, 1, 1);
}
END_TEST

static void reconciled(struct rpc_call *call, const struct rpc_reply *reply)
{
    ck_assert_int_eq(reply->status, 0);
    call->done = NULL;
}

/* Node 1 forgets a version while the others are still writing it. With a read quorum of one, readers would get either version. */
START_TEST(repair_does_not_undo_reconciliation)
{
    struct reconcile_req req = {.barrier = w->map->epoch, .ino = INO, .from_epoch = 2, .indexes = {(uint64_t[]){0}, 1}};
    struct rpc_call call = {.done = reconciled};

    w->leader.held = HELD_UNRECONCILED;
    write_chunk(1, 3, 1);
    write_chunk(1, 1, 2);
    for (int node = 2; node <= 3; node++)
        sim_disk_slow(sim_node_disk(w->s[node]), SIM_DISK_SYNC, 400 * NS_PER_MS);
    rpc_call(w->link[2], &call, MSG_RECONCILE, &reconcile_req_schema, &req, NULL, 10 * NS_PER_S);
    world_run(w, 100);
    corrupt(1, 1);
    while (call.done)
        world_run(w, 10);
    for (int node = 1; node <= 3; node++)
        ck_assert_uint_eq(read_block(node, BAD, 0).vepoch, 2);
}
END_TEST

START_TEST(many_lost_chunks_share_checkpoints)
{
    enum { CHUNKS = 200 };
    struct sim_disk *disk = sim_node_disk(w->s[1]);
    uint64_t flushes;

    single_replica();
    for (uint32_t i = 0; i < CHUNKS; i++)
        ck_assert_int_eq(world_write(w, 1, INO, i, 0, 1, 2, 1, 0), 0);
    write_chunk(1, 1, 3);
    sim_net_lag(w->sim, w->m, w->s[1], 20 * NS_PER_MS);
    lose_versions(1, 1);
    flushes = sim_disk_flushes(disk);
    for (uint32_t i = 0; i < CHUNKS; i++) {
        ck_assert(chunk_store_unknown(w->server[1]->cs, &(struct chunk_key){map_pg_of(w->map, INO, i), INO, i, 0}, NULL));
        world_run(w, 10);
    }
    world_run(w, 3000);
    ck_assert_uint_lt(sim_disk_flushes(disk) - flushes, CHUNKS / 5);
}
END_TEST

/* Without a version, a block stays unknown through a rebuild, until it is overwritten or is known to be outside the file. */
START_TEST(lost_versions)
{
    w->leader.facts = (struct ino_facts){.size = 10 * BLOCK_SIZE - 1, .epoch = 1};
    single_replica();
    write_chunk(1, 1, 1);
    lose_versions(1, 1);
    move((int[]){1, 0}, (int[]){4, 0});
    world_run(w, 40000);
    ck_assert_uint_eq(unknown_on(4), 10);
    expect_unknown(4, 9, 0, 0);

    ck_assert_int_eq(world_write(w, 4, INO, 0, 0, 2, 2, 1, 0), -TC_E_UNKNOWN_BLOCK);
    ck_assert_int_eq(world_write(w, 4, INO, 0, 0, 2, 2, 1, WRITE_REPAIR | WRITE_REPLACE), -TC_E_UNKNOWN_BLOCK);
    ck_assert_int_eq(world_write(w, 4, INO, 0, 0, 2, 2, 1, WRITE_REPLACE), 0);
    w->leader.trims[w->leader.n_trims++] = (struct ino_trim){.size = 0, .epoch = 1}; /* It may be older than what was lost. */
    world_run(w, 40000);
    ck_assert_uint_eq(unknown_on(4), 8);
    w->leader.trims[0].epoch = w->leader.facts.epoch = 2;
    world_run(w, 40000);
    ck_assert_uint_eq(unknown_on(4), 0);
    world_expect(w, 4, INO, 0, 0, 2, 2, 1);
}
END_TEST

/* A snapshot from before the loss gets no holes, not even from a new replica. The damage ends with that snapshot. */
START_TEST(lost_versions_in_a_snapshot)
{
    w->leader.facts = (struct ino_facts){.size = CHUNK_SIZE, .epoch = 1};
    w->leader.kept[w->leader.n_kept++] = w->leader.made = 1;
    single_replica();
    write_chunk(1, 1, 1);
    lose_versions(1, 1);
    ck_assert_int_eq(world_write(w, 1, INO, 0, 0, BLOCKS_PER_CHUNK, SECOND_GENERATION, 1, WRITE_REPLACE), 0);
    move((int[]){1, 0}, (int[]){4, 0});
    world_run(w, 70000);
    expect_unknown(4, BAD, 0, 1);
    world_expect_below(w, 4, INO, 0, 0, BLOCKS_PER_CHUNK, SECOND_GENERATION, 1, 2);
    w->leader.kept[0] = w->leader.made = 2;
    world_run(w, 40000);
    ck_assert_uint_eq(unknown_on(4), 0);
}
END_TEST

static void take_snapshot(void)
{
    w->leader.kept[w->leader.n_kept++] = ++w->leader.made;
}

/*
 * Loses the versions that snapshot 1 sees. The blocks up to BAD are then written in generations 1 to 3, and the others from generation 2
 * on, so that snapshot 2 sees their loss too.
 */
static void write_after_a_loss(void)
{
    w->leader.facts = (struct ino_facts){.size = CHUNK_SIZE, .epoch = 2};
    single_replica();
    write_chunk(1, 1, 2);
    take_snapshot();
    lose_versions(1, 1);
    ck_assert_int_eq(world_write(w, 1, INO, 0, 0, BAD + 1, GENERATION(1), 1, WRITE_REPLACE), 0);
    take_snapshot();
    ck_assert_int_eq(world_write(w, 1, INO, 0, 0, BLOCKS_PER_CHUNK, GENERATION(2), 1, WRITE_REPLACE), 0);
    take_snapshot();
    write_chunk(1, 1, GENERATION(3));
}

/* Delayed repairs bring versions that may be older than the lost ones, so no snapshot must see them. */
static void expect_only_later_versions(int node)
{
    ck_assert_int_eq(world_write(w, node, INO, 0, BAD, 2, 1, 1, WRITE_REPAIR), 0);
    ck_assert_int_eq(world_write(w, node, INO, 0, BAD, 2, GENERATION(1) - 1, 1, WRITE_REPAIR), 0);
    expect_unknown(node, BAD, 0, 1);
    expect_unknown(node, BAD + 1, 0, 1);
    expect_unknown(node, BAD + 1, 0, 2);
    ck_assert_uint_eq(read_block(node, BAD, 2).kind, RUN_DATA);
    world_expect_below(w, node, INO, 0, 0, BAD + 1, GENERATION(1), 1, 2);
    world_expect_below(w, node, INO, 0, 0, BLOCKS_PER_CHUNK, GENERATION(2), 1, 3);
}

START_TEST(snapshots_after_a_loss_are_readable)
{
    write_after_a_loss();
    expect_only_later_versions(1);
    world_kill(w, 1);
    world_start(w, 1);
    world_settle(w);
    expect_only_later_versions(1);
    move((int[]){1, 0}, (int[]){4, 0});
    expect_only_later_versions(4);
    world_run(w, 70000);
    expect_only_later_versions(4);
}
END_TEST

/* The row of generation 2 becomes corrupt, or an earlier release has deleted it as corrupt. Generation 1 must not take its place. */
START_TEST(a_second_loss_ends_the_bound)
{
    struct chunk_key key = {map_pg_of(w->map, INO, 0), INO, 0, 3};
    uint8_t bytes[CHUNK_KEY_BYTES];
    struct kv_batch *batch;
    struct kv *kv = NULL;

    write_after_a_loss();
    world_kill(w, 1);
    sim_disk_reopen(sim_node_disk(w->s[1]));
    ck_assert_int_eq(kv_open_mem(sim_disk_vfs(sim_node_disk(w->s[1])), "d/kv", &kv), 0);
    batch = kv_batch_new(kv);
    chunk_key_put(bytes, 'c', &key);
    if (_i)
        kv_batch_del(batch, slice_of(bytes, sizeof bytes));
    else
        kv_batch_put(batch, slice_of(bytes, sizeof bytes), slice_of("bad", 3));
    ck_assert(kv_write(kv, batch) == 0 && kv_flush(kv) == 0);
    kv_batch_free(batch);
    kv_close(kv);
    world_start(w, 1);
    world_settle(w);
    expect_unknown(1, BAD, 0, 3);
}
END_TEST

/* The one replica that still knows the versions may have missed a write, unless the file is clean. It is kept either way. */
START_TEST(one_replica_knows_the_versions)
{
    w->leader.facts = (struct ino_facts){.size = CHUNK_SIZE, .epoch = 1};
    write_chunk(1, 3, 1);
    lose_versions(1, 2);
    world_place(w, (int[]){1, 2, 3, 0}, (int[]){1, 2, 4, 0});
    world_run(w, 70000);
    ck_assert(!fourth_ready(w));
    expect_unknown(1, BAD, 0, 0);
    w->leader.facts.clean = true;
    world_wait(w, fourth_ready);
    world_expect(w, 4, INO, 0, 0, BLOCKS_PER_CHUNK, 1, 1);
}
END_TEST

static void accept_on(int first, int last)
{
    struct accept_chunks_req req = {.chunks = {(struct chunk_id[]){{INO, 0}, {INO, 1}}, 2}}; /* The second does not exist. */
    struct answer a;

    for (int node = first; node <= last; node++) {
        world_ask(w, node, MSG_ACCEPT_CHUNKS, &req, NULL, &a);
        ck_assert_int_eq(a.status, 0);
        answer_free(&a);
    }
    world_run(w, 3000);
}

/* The file has three generations and ends with a hole. It is settled, clean, unclean, or has a block that the survivor has lost too. */
START_TEST(accepting_the_survivor_ends_a_transition)
{
    const uint32_t written = 100, bad = 50; /* The history may keep its first blocks in the index. */
    const bool lost = _i == 3;

    w->leader.facts = (struct ino_facts){.size = CHUNK_SIZE, .epoch = GENERATION(2), .clean = _i == 1};
    w->leader.held = _i == 2 ? HELD_UNRECONCILED : 0;
    for (uint32_t gen = 0; gen < 3; gen++) {
        for (int node = 1; node <= 3; node++) {
            ck_assert_int_eq(world_write(w, node, INO, 0, 0, written, GENERATION(gen), 1, 0), 0);
            storage_server_checkpoint(w->server[node]);
        }
        world_run(w, 1000);
        take_snapshot();
    }
    for (int node = 1; node <= 3; node++) /* The copies for the last snapshot leave the journal too. */
        storage_server_checkpoint(w->server[node]);
    world_run(w, 1000);
    if (lost)
        flip_block(sim_node_disk(w->s[3]), "d", bad);
    lose_versions(1, 2);
    world_place(w, (int[]){1, 2, 3, 0}, (int[]){1, 2, 4, 0});
    world_run(w, 70000);
    ck_assert(!fourth_ready(w));
    accept_on(1, 4);
    world_wait(w, fourth_ready);
    for (int node = 1; node <= 4; node++) {
        for (uint32_t gen = 0; gen < 3; gen++) {
            world_expect_below(w, node, INO, 0, 0, bad, GENERATION(gen), 1, gen + 1);
            ck_assert_uint_eq(read_block(node, written, gen + 1).kind, RUN_NONE);
            ck_assert_msg(read_block(node, bad, gen + 1).kind == (lost ? RUN_UNKNOWN : RUN_DATA), "node %d, generation %u", node, gen);
        }
        ck_assert_uint_eq(unknown_on(node), lost ? 3 : 0);
    }
}
END_TEST

START_TEST(acceptance_does_not_revert_a_known_version)
{
    write_chunk(1, 3, 1);
    write_chunk(1, 2, 2);
    w->leader.held = true;
    corrupt(1, 2);
    lose_versions(1, 1);
    w->leader.held = false;
    accept_on(1, 3);
    expect_unknown(1, BAD, 2, 0);
    expect_unknown(2, BAD, 2, 0);
}
END_TEST

/* It has no effect while there is an obstacle, nor afterwards. */
START_TEST(acceptance_does_not_linger)
{
    enum { WRITER, SILENT_REPLICA, NO_CONFIRMATION, MORE_CORRUPTION };

    write_chunk(1, 3, 1);
    lose_versions(1, 2);
    w->leader.held = _i == WRITER;
    w->leader.unsure = _i >= NO_CONFIRMATION;
    if (_i == SILENT_REPLICA)
        world_kill(w, 2);
    accept_on(1, 1);
    if (_i == SILENT_REPLICA)
        world_start(w, 2);
    if (_i == NO_CONFIRMATION)
        world_run(w, 10000);
    if (_i == MORE_CORRUPTION)
        cs_damaged(w->server[1]->cs, &(struct chunk_key){map_pg_of(w->map, INO, 0), INO, 0, 0});
    w->leader.held = w->leader.unsure = false;
    world_run(w, 70000);
    expect_unknown(1, BAD, 0, 0);
    accept_on(1, 1);
    world_expect(w, 1, INO, 0, 0, BLOCKS_PER_CHUNK, 1, 1);
}
END_TEST

/* The index that a restart finds may still call the corrupt bytes intact, in the live chunk and in its history. */
START_TEST(repair_of_packed_data_survives_a_crash)
{
    single_replica();
    ck_assert_int_eq(world_write(w, 1, INO, 0, 0, 1, 1, 1, 0), 0);
    ck_assert_int_eq(world_write(w, 1, INO, 0, 0, 1, SECOND_GENERATION, 1, 0), 0);
    storage_server_checkpoint(w->server[1]);
    world_run(w, 1000);
    world_kill(w, 1);
    overwrite_rows(sim_node_disk(w->s[1]), "d", 'd');
    world_start(w, 1);
    world_settle(w);
    expect_unknown(1, 0, SECOND_GENERATION, 0);
    expect_unknown(1, 0, 1, 1);
    ck_assert_int_eq(world_write(w, 1, INO, 0, 0, 1, SECOND_GENERATION, 1, WRITE_REPAIR), 0);
    ck_assert_int_eq(world_write(w, 1, INO, 0, 0, 1, 1, 1, WRITE_REPAIR), 0);
    world_kill(w, 1);
    world_start(w, 1);
    world_settle(w);
    world_expect(w, 1, INO, 0, 0, 1, SECOND_GENERATION, 1);
    world_expect_below(w, 1, INO, 0, 0, 1, 1, 1, 1);
}
END_TEST

/* The journal has the repaired blocks, but neither the holes nor the end of the doubt. The other replicas are not there to ask again. */
START_TEST(repair_of_a_row_survives_a_crash)
{
    w->leader.facts = (struct ino_facts){.size = CHUNK_SIZE, .epoch = SECOND_GENERATION};
    take_snapshot();
    for (int node = 1; node <= 3; node++) {
        ck_assert_int_eq(world_write(w, node, INO, 0, 0, 1, 1, 1, 0), 0);
        ck_assert_int_eq(world_write(w, node, INO, 0, 0, 1, SECOND_GENERATION, 1, 0), 0);
        storage_server_checkpoint(w->server[node]);
    }
    world_run(w, 1000);
    w->leader.held = true;
    lose_versions(1, 1);
    world_run(w, 1000);
    w->leader.held = false;
    for (int i = 0; i < 400 && unknown_on(1); i++)
        world_run(w, 100);
    ck_assert_uint_eq(unknown_on(1), 0);
    world_run(w, 300);
    for (int node = 1; node <= 3; node++)
        world_kill(w, node);
    world_start(w, 1);
    world_run(w, 1000);
    ck_assert_uint_eq(unknown_on(1), 0);
}
END_TEST

int main(void)
{
    const TTest *cases[] = {only_replica_keeps_its_version, older_version_does_not_return, rebuild_records_the_loss,
                            unacknowledged_version_of_a_snapshot_is_forgotten, rebuild_records_the_loss_in_a_snapshot,
                            rebuild_waits_for_a_silent_replica, reconciliation_finishes, lost_versions, lost_versions_in_a_snapshot,
                            one_replica_knows_the_versions, repair_of_packed_data_survives_a_crash, loss_is_known_after_a_crash,
                            snapshots_after_a_loss_are_readable, repair_of_a_row_survives_a_crash};
    Suite *suite = suite_create("storage-lost");
    SRunner *runner = srunner_create(suite);
    TCase *tcase = tcase_create("all");
    int failed;

    log_set_sink(world_quiet, NULL);
    tcase_set_timeout(tcase, 60);
    tcase_add_checked_fixture(tcase, setup, teardown);
    for (size_t i = 0; i < ARRAY_SIZE(cases); i++)
        tcase_add_test(tcase, cases[i]);
    tcase_add_test(tcase, truncated_version_of_a_snapshot_is_kept);
    tcase_add_loop_test(tcase, a_second_loss_ends_the_bound, 0, 2);
    tcase_add_loop_test(tcase, accepting_the_survivor_ends_a_transition, 0, 4);
    tcase_add_test(tcase, acceptance_does_not_revert_a_known_version);
    tcase_add_loop_test(tcase, acceptance_does_not_linger, 0, 4);
    tcase_add_test(tcase, unacknowledged_version_does_not_outlive_reconciliation);
    tcase_add_test(tcase, repair_does_not_undo_reconciliation);
    tcase_add_loop_test(tcase, forgotten_version_does_not_return_after_a_crash, 0, 2);
    tcase_add_test(tcase, many_lost_chunks_share_checkpoints);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_ENV);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed && !getenv("CK_TAP_LOG_FILE_NAME");
}
