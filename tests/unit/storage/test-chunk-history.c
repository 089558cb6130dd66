/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that the chunk store retains the blocks that snapshots need (PROTOCOL 13). Whatever is written, truncated, deleted and trimmed
 * later, and whenever the power fails, each snapshot must read the data from the time when it was taken.
 */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <xxhash.h>

#include "common/base/le.h"
#include "common/base/log.h"
#include "unit/seed-offset.h"
#include "sim/cases/lost_data.h"
#include "storage/chunks/chunk_purge.h"
#include "unit/storage/chunk-life.h"

#define MERGED_SEED 94 /* a merge wrote what was trimmed over what a direct write had put there meanwhile */

/* Every place that a block can be in when it is replaced: journal, index, file; and zero marks, and holes. */
START_TEST(each_place)
{
    struct life *l = life_new(1);

    write_one(l, 0, 0, 8, false);  /* packed into the index */
    write_one(l, 1, 0, 64, false); /* straight to a file */
    write_one(l, 1, 70, 4, false);
    write_one(l, 2, 3, 2, true);
    rest(l);
    write_one(l, 1, 80, 4, false); /* only in the journal yet */
    write_one(l, 1, 2, 1, false);
    snapshot(l);
    verify_all(l);
    write_one(l, 0, 2, 100, false);
    write_one(l, 1, 0, 90, false);
    write_one(l, 2, 0, 40, false);
    verify_all(l);
    for (int i = 0; i < 3; i++) {
        rest(l);
        verify_all(l);
        lone_store_stop(&l->at);
        sim_disk_power_loss(sim_node_disk(l->at.node), SIM_LOSS_ALL);
        start_store(l);
        verify_all(l);
        snapshot(l);
        write_one(l, 1, 1, 85, i == 1);
        verify_all(l);
    }
    count_anew(l);
    while (l->n_kept)
        snapshot_end(l, l->n_kept / 2);
    count_anew(l);
    verify_all(l);
    {
        struct chunk_store_stats st;

        chunk_store_stats(l->at.cs, &st);
        ck_assert_uint_eq(st.older, 0);
    }
    life_free(l);
}
END_TEST

/* The trim of snapshot 1's end is on its way when snapshot 2 is made: what 2 sees was replaced after that, and stays. */
START_TEST(late_trim)
{
    struct life *l = life_new(2);
    struct chunk_trim_op *late;

    snapshot(l);
    write_one(l, 0, 0, 20, false);
    l->n_kept = 0;
    late = trim_of(l);
    snapshot(l);
    write_one(l, 0, 0, 20, false);
    ck_assert_int_eq(chunk_store_trim(l->at.cs, late), 0);
    rest(l);
    verify_all(l);
    life_free(l);
}
END_TEST

/* The snapshot ends at any moment of the merge that moves its blocks out of the file. The move must not bring them back. */
START_TEST(trim_during_move)
{
    for (uint64_t us = 1; us < 200000; us += us / 3 + 1) {
        struct life *l = life_new(3);
        struct chunk_store_stats st;

        write_one(l, 1, 0, 64, false);
        rest(l);
        snapshot(l);
        write_one(l, 1, 2, 4, false);
        chunk_store_checkpoint(l->at.cs);
        sim_run_until(l->at.sim, sim_now(l->at.sim) + us * 1000);
        snapshot_end(l, 0);
        count_anew(l);
        verify_all(l);
        chunk_store_stats(l->at.cs, &st);
        ck_assert_msg(st.older == 0, "%llu blocks stay after a trim at %llu us", (unsigned long long)st.older, (unsigned long long)us);
        life_free(l);
    }
}
END_TEST

static int path_of_first(void *arg, const char *name)
{
    snprintf(arg, 256, "store/data/00/%s", name);
    return 1;
}

/* Flips the same bits each time, so a second call undoes the first. */
static void flip_blocks(struct life *l, const char *path, uint32_t count)
{
    for (uint32_t b = 0; b < count; b++)
        ck_assert(sim_disk_flip(sim_node_disk(l->at.node), path, (uint64_t)b * BLOCK_SIZE + 17, 4));
}

enum { MEANWHILE_NOTHING, MEANWHILE_RESTART, MEANWHILE_TRIM, MEANWHILE_SNAPSHOT, MEANWHILE_UNNOTICED, MEANWHILE_CASES };

/* Whatever happens while the disk returns wrong bytes, every version is readable again once it returns the right ones. */
START_TEST(read_errors_pass)
{
    struct life *l = life_new(4);
    char path[256];

    write_one(l, 1, 0, 64, false);
    rest(l);
    ck_assert_int_eq(vfs_list(env_vfs(l->at.env), "store/data/00", path_of_first, path), 1);
    flip_blocks(l, path, 64);
    if (_i != MEANWHILE_UNNOTICED)
        ck_assert_uint_eq(unknown_blocks(l, 1, 0), 64);
    if (_i == MEANWHILE_TRIM) /* A file without readable blocks must not be taken for an unused one. */
        write_one(l, 1, 70, 1, true);
    if (_i >= MEANWHILE_SNAPSHOT) {
        snapshot(l);
        write_one(l, 1, 2, 8, false);
        write_one(l, 2, 20, 8, false);
    }
    rest(l);
    if (_i != MEANWHILE_NOTHING) {
        lone_store_stop(&l->at);
        sim_disk_power_loss(sim_node_disk(l->at.node), SIM_LOSS_ALL);
        start_store(l);
        rest(l);
    }
    flip_blocks(l, path, 64);
    rest(l);
    verify_all(l);
    count_anew(l);
    life_free(l);
}
END_TEST

/* A snapshot's block that stays corrupt does not hold the journal forever, and costs neither its neighbours nor the new version. */
START_TEST(corrupt_lent_block)
{
    struct life *l = life_new(5);
    struct chunk_store_stats st;
    char path[256];

    write_one(l, 1, 0, 64, false);
    rest(l);
    ck_assert_int_eq(vfs_list(env_vfs(l->at.env), "store/data/00", path_of_first, path), 1);
    flip_blocks(l, path, 1);
    snapshot(l);
    write_one(l, 1, 0, 8, false);
    sim_run_until(l->at.sim, sim_now(l->at.sim) + 700 * NS_PER_S);
    chunk_store_stats(l->at.cs, &st);
    ck_assert_uint_eq(st.pending_bytes, 0);
    ck_assert_uint_eq(unknown_blocks(l, 1, 0), 0);
    ck_assert_uint_eq(unknown_blocks(l, 1, 1), 1);
    life_free(l);
}
END_TEST

/* The wait for a snapshot's block outlasts a shortage of space (0) or a long journal (1), and keeps no checkpoint from trimming that. */
START_TEST(hold_costs_no_space)
{
    struct life *l = life_new(17);
    struct sim_disk *disk = sim_node_disk(l->at.node);
    uint64_t begin;

    write_one(l, 1, 0, 64, false);
    rest(l);
    flip_block(disk, "store", 35);
    snapshot(l);
    write_one(l, 1, 0, 40, false);
    begin = chunk_store_journal_begin(l->at.cs);
    if (!_i)
        chunk_store_withhold(l->at.cs, UINT64_C(1) << 50);
    for (int i = 0; _i && i < 40; i++)
        write_one(l, 2, 0, 31, false);
    for (int i = 0; i < 3; i++) {
        chunk_store_renew_journal(l->at.cs);
        rest(l);
    }
    ck_assert_uint_gt(chunk_store_journal_begin(l->at.cs), begin);
    stop_store(l, SIM_LOSS_ALL);
    start_store(l);
    rest(l);
    ck_assert(unknown_blocks(l, 1, 0) == 0 && unknown_blocks(l, 1, 1) == 1);
    flip_block(disk, "store", 35);
    rest(l);
    verify_all(l);
    count_anew(l);
    life_free(l);
}
END_TEST

/* A truncation at any moment of the merge that carries the waiting data is not undone by a replay. */
START_TEST(trim_during_carry)
{
    for (uint64_t us = 1; us < 200000; us += us / 3 + 1) {
        struct life *l = life_new(18);
        struct lone_read r;

        write_one(l, 1, 0, 64, false);
        rest(l);
        flip_block(sim_node_disk(l->at.node), "store", 0);
        snapshot(l);
        write_one(l, 1, 0, 1, false);
        write_one(l, 1, 100, 4, false);
        chunk_store_checkpoint(l->at.cs);
        sim_run_until(l->at.sim, sim_now(l->at.sim) + us * 1000);
        trim(l, CHUNK_SIZE + 100 * BLOCK_SIZE, false);
        write_one(l, 0, 0, 1, false);
        stop_store(l, SIM_LOSS_ALL);
        start_store(l);
        lone_store_read(&l->at, key_of(1), 0, &r);
        ck_assert_msg(r.item.blocks[0].kind == RUN_DATA && r.item.blocks[100].kind == RUN_NONE, "at %llu us", (unsigned long long)us);
        chunk_read_op_fini(&r.op);
        life_free(l);
    }
}
END_TEST

/*
 * The chunk that waits for a repair fills the write buffer. The repair arrives before (0) or after (1) the merge begins to wait. Other
 * writes must not depend on it, because a node that has left the placement group gets none.
 */
START_TEST(held_chunk_stalls_no_writes)
{
    struct life *l = life_new(5);
    struct wop stalled = {0}, repair = {.l = l, .flying = true};
    struct buf *data = buf_new(BLOCK_SIZE);
    char path[256];

    lone_store_stop(&l->at);
    ck_assert_int_eq(lone_store_start(&l->at, 8 * (uint64_t)BLOCK_SIZE, 16 << 10), 0);
    repair.item = (struct chunk_write){.key = key_of(1), .count = 1, .vepoch = epoch_of(l), .vseq = 1, .flags = WRITE_REPAIR,
                                       .proven = true, .sums = repair.sums, .data = data->data};
    repair.op = (struct chunk_write_op){.items = &repair.item, .n = 1, .payload = data, .done = wop_done};
    data->len = BLOCK_SIZE;
    block_fill(data->data, 1, 0, 1);
    put64(repair.sums, XXH3_64bits(data->data, BLOCK_SIZE));
    write_one(l, 1, 0, 64, false);
    rest(l);
    ck_assert_int_eq(vfs_list(env_vfs(l->at.env), "store/data/00", path_of_first, path), 1);
    flip_blocks(l, path, 1);
    snapshot(l);
    write_one(l, 1, 0, 8, false);
    wop_start(l, &stalled, 2, 0, 1, false);
    ck_assert(stalled.flying);
    if (_i) {
        rest(l);
        ck_assert_msg(!stalled.flying, "a write waits for memory that no merge frees");
        write_one(l, 2, 1, 8, false);
        ck_assert_uint_eq(unknown_blocks(l, 1, 1), 1);
    }
    chunk_store_write(l->at.cs, &repair.op);
    rest(l);
    ck_assert_msg(!repair.flying && !stalled.flying, "the repair and the merge wait for each other");
    ck_assert_uint_eq(unknown_blocks(l, 1, 1), 0);
    verify_all(l);
    life_free(l);
}
END_TEST

/* A read error gets its full time to pass, even if that of another chunk is nearly over. */
START_TEST(each_chunk_has_its_own_hold)
{
    struct life *l = life_new(13);

    write_one(l, 1, 0, 64, false);
    write_one(l, 2, 0, 64, false);
    rest(l);
    flip_block(sim_node_disk(l->at.node), "store", 0);
    snapshot(l);
    write_one(l, 1, 0, 8, false);
    sim_run_until(l->at.sim, sim_now(l->at.sim) + 550 * NS_PER_S);
    write_one(l, 2, 0, 8, false);
    sim_run_until(l->at.sim, sim_now(l->at.sim) + 150 * NS_PER_S);
    flip_block(sim_node_disk(l->at.node), "store", 0);
    rest(l);
    ck_assert_uint_eq(unknown_blocks(l, 1, 1), 1);
    ck_assert_uint_eq(unknown_blocks(l, 2, 1), 0);
    life_free(l);
}
END_TEST

/* The journal has the copy that made way for a newer version, but no longer that version. Only the lost row said which is the live one. */
START_TEST(replay_into_a_lost_row)
{
    struct life *l = life_new(8);
    struct lone_read r;

    write_one(l, 1, 0, 64, false);
    rest(l);
    snapshot(l);
    write_one(l, 1, 2, 4, false);
    rest(l);
    write_one(l, 1, 10, 1, false);
    lone_store_stop(&l->at);
    sim_disk_power_loss(sim_node_disk(l->at.node), SIM_LOSS_ALL);
    lose_rows(sim_node_disk(l->at.node), "store");
    start_store(l);
    lone_store_read(&l->at, key_of(1), 0, &r);
    for (uint32_t b = 0; b < 64; b++) {
        ck_assert_uint_eq(r.item.blocks[b].vseq, b == 10 ? 3 : 0);
        ck_assert_uint_eq(r.item.blocks[b].kind, b == 10 ? RUN_DATA : RUN_UNKNOWN);
    }
    chunk_read_op_fini(&r.op);
    life_free(l);
}
END_TEST

static void ignore_read(struct chunk_read_op *op TC_UNUSED)
{
}

/* One request reads a corrupt block of the index for the live file and for a snapshot. */
START_TEST(corrupt_block_read_twice)
{
    struct chunk_read items[] = {{.key = key_of(0), .count = 2, .data = true}, {.key = key_of(0), .count = 2, .data = true, .below = 1}};
    struct chunk_read_op op = {.items = items, .n = ARRAY_SIZE(items), .done = ignore_read};
    struct life *l = life_new(9);

    write_one(l, 0, 0, 1, false);
    rest(l);
    lone_store_stop(&l->at);
    overwrite_rows(sim_node_disk(l->at.node), "store", 'd');
    start_store(l);
    chunk_store_read(l->at.cs, &op);
    rest(l);
    for (size_t i = 0; i < ARRAY_SIZE(items); i++)
        ck_assert(items[i].status == 0 && items[i].blocks[0].kind == RUN_UNKNOWN);
    chunk_read_op_fini(&op);
    life_free(l);
}
END_TEST

/* Bad sectors take seconds to fail, so the readers of one chunk must not occupy one disk thread after another. */
START_TEST(one_recheck_at_a_time)
{
    struct chunk_read item = {.key = key_of(1), .count = 8};
    struct chunk_read_op op = {.items = &item, .n = 1, .done = ignore_read};
    struct lone_read second = {.item = item};
    struct life *l = life_new(10);
    uint64_t began;
    char path[256];

    write_one(l, 1, 0, 64, false);
    rest(l);
    ck_assert_int_eq(vfs_list(env_vfs(l->at.env), "store/data/00", path_of_first, path), 1);
    flip_blocks(l, path, 8);
    ck_assert_uint_eq(unknown_blocks(l, 1, 0), 8);
    rest(l);
    sim_disk_slow(sim_node_disk(l->at.node), SIM_DISK_READ, NS_PER_S);
    chunk_store_read(l->at.cs, &op);
    began = sim_now(l->at.sim) + 2 * NS_PER_S;
    sim_run_until(l->at.sim, began);
    lone_store_read_item(&l->at, &second);
    ck_assert_uint_lt(sim_now(l->at.sim) - began, NS_PER_S);
    chunk_read_op_fini(&second.op);

    sim_disk_slow(sim_node_disk(l->at.node), SIM_DISK_READ, 0);
    flip_blocks(l, path, 8);
    rest(l);
    chunk_read_op_fini(&op);
    verify_all(l);
    life_free(l);
}
END_TEST

/* A repair reads the live chunk just before its history, so a block that stays corrupt there must not use up every recheck. */
START_TEST(each_generation_is_rechecked)
{
    struct life *l = life_new(14);

    write_one(l, 1, 0, 64, false);
    snapshot(l);
    write_one(l, 1, 10, 1, true);
    rest(l);
    flip_block(sim_node_disk(l->at.node), "store", 2);
    flip_block(sim_node_disk(l->at.node), "store", 10);
    ck_assert_uint_eq(unknown_blocks(l, 1, 1), 2);
    flip_block(sim_node_disk(l->at.node), "store", 10);
    rest(l);
    ck_assert_uint_eq(unknown_blocks(l, 1, 0), 1);
    ck_assert_uint_eq(unknown_blocks(l, 1, 1), 1);
    life_free(l);
}
END_TEST

/* Gives the first run of blocks in the only row the version (0, 1). */
static void misread_first_run(struct life *l)
{
    enum { RUN_VERSION_AT = 52 };
    struct kv_batch *batch;
    struct kv_iter *it;
    uint8_t row[1024];
    struct kv *kv;
    size_t len;

    sim_disk_reopen(sim_node_disk(l->at.node));
    ck_assert_int_eq(kv_open_mem(sim_disk_vfs(sim_node_disk(l->at.node)), "store/kv", &kv), 0);
    it = kv_iter_new(kv, NULL, slice_of("c", 1), slice_of("d", 1));
    len = kv_iter_value(it).len;
    ck_assert_uint_le(len, sizeof row);
    memcpy(row, kv_iter_value(it).data, len);
    put64(row + RUN_VERSION_AT, 0);
    put64(row + RUN_VERSION_AT + 8, 1);
    put64(row + len - 8, XXH3_64bits(row, len - 8));
    batch = kv_batch_new(kv);
    kv_batch_put(batch, kv_iter_key(it), slice_of(row, len));
    kv_iter_free(it);
    ck_assert_int_eq(kv_write(kv, batch), 0);
    ck_assert_int_eq(kv_flush(kv), 0);
    kv_batch_free(batch);
    kv_close(kv);
}

/* An earlier release replays the record of blocks without a version as data. Its row must not cost the chunk's other blocks. */
START_TEST(row_of_a_rollback)
{
    struct life *l = life_new(11);

    write_one(l, 1, 0, 32, false);
    write_one(l, 1, 32, 32, false);
    rest(l);
    lone_store_stop(&l->at);
    misread_first_run(l);
    start_store(l);
    ck_assert_uint_eq(unknown_blocks(l, 1, 0), 32);
    count_anew(l);
    life_free(l);
}
END_TEST

/* The versions of the first 32 blocks are lost. Truncating one must not cost the snapshot its other blocks or its holes. */
START_TEST(doubt_about_one_block)
{
    struct life *l = life_new(12);
    struct chunk_key key = key_of(1);

    write_one(l, 1, 0, 32, false);
    write_one(l, 1, 32, 32, false);
    rest(l);
    lone_store_stop(&l->at);
    misread_first_run(l);
    start_store(l);
    snapshot(l);
    write_one(l, 1, 40, 4, false);
    chunk_store_clear_beyond(l->at.cs, &key, CHUNK_SIZE + 31 * BLOCK_SIZE, true);
    for (int start = 0; start < 2; start++) {
        ck_assert_uint_eq(unknown_blocks(l, 1, 0), 31);
        ck_assert_uint_eq(unknown_blocks(l, 1, 1), 32);
        rest(l);
        lone_store_stop(&l->at);
        start_store(l);
    }
    life_free(l);
}
END_TEST

static void note_status(void *arg, int status)
{
    *(int *)arg = status;
}

static bool is_idle(void *status)
{
    return *(int *)status <= 0;
}

/* Cuts the power as soon as a later write has been acknowledged, and so before any checkpoint. */
static void crash_after_a_write(struct life *l)
{
    write_one(l, 0, 0, 1, false);
    stop_store(l, SIM_LOSS_ALL);
    start_store(l);
}

static uint32_t blocks_of_kind(struct life *l, uint32_t below, uint8_t kind)
{
    struct lone_read r;
    uint32_t n = 0;

    lone_store_read(&l->at, key_of(1), below, &r);
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++)
        n += r.item.blocks[b].kind == kind;
    chunk_read_op_fini(&r.op);
    return n;
}

/* A version that was never acknowledged stays forgotten through a crash, although its read error passes. It is live (0), or retained. */
START_TEST(forgetting_survives_a_crash)
{
    struct chunk_block refuted[BLOCKS_PER_CHUNK] = {[3] = {.vepoch = 1, .vseq = 1}};
    struct life *l = life_new(14);
    struct chunk_key key = key_of(1);
    struct wop flying = {0};
    int status = 1;

    write_one(l, 1, 0, 64, false);
    rest(l);
    if (_i) {
        snapshot(l);
        write_one(l, 1, 3, 1, true);
        rest(l);
    }
    flip_block(sim_node_disk(l->at.node), "store", 3);
    ck_assert_uint_eq(unknown_blocks(l, 1, (uint32_t)_i), 1);
    wop_start(l, &flying, 1, 100, 1, true);
    ck_assert_int_eq(chunk_store_forget(l->at.cs, &key, refuted, note_status, &status), -TC_E_AGAIN);
    write_one(l, 0, 0, 1, false);
    ck_assert_int_eq(chunk_store_forget(l->at.cs, &key, refuted, note_status, &status), 0);
    sim_disk_fail(sim_node_disk(l->at.node), SIM_DISK_SYNC_DIR, 0, -TC_E_NOSPC); /* The checkpoint fails. */
    ck_assert(sim_run(l->at.sim, sim_now(l->at.sim) + NS_PER_S, is_idle, &status) && status == 0);
    stop_store(l, SIM_LOSS_ALL);
    start_store(l);
    flip_block(sim_node_disk(l->at.node), "store", 3);
    ck_assert_uint_eq(blocks_of_kind(l, (uint32_t)_i, RUN_DATA), 63);
    ck_assert_uint_eq(unknown_blocks(l, 1, (uint32_t)_i), 1);
    life_free(l);
}
END_TEST

/* Holes that a quorum (0) or the file's size (1) has confirmed survive a crash, and the other lost blocks stay unknown. */
START_TEST(confirmed_holes_survive_a_crash)
{
    struct life *l = life_new(15);
    struct chunk_key key = key_of(1);
    bool absent[BLOCKS_PER_CHUNK] = {0};

    write_one(l, 1, 0, 64, false);
    rest(l);
    stop_store(l, SIM_LOSS_ALL);
    lose_rows(sim_node_disk(l->at.node), "store");
    start_store(l);
    ck_assert_uint_eq(unknown_blocks(l, 1, 0), BLOCKS_PER_CHUNK);
    memset(absent + 64, true, BLOCKS_PER_CHUNK - 64);
    sim_disk_fail(sim_node_disk(l->at.node), SIM_DISK_SYNC_DIR, 0, -TC_E_NOSPC);
    if (_i)
        chunk_store_clear_beyond(l->at.cs, &key, CHUNK_SIZE + 64 * BLOCK_SIZE, false);
    else
        chunk_store_absent(l->at.cs, &key, absent);
    crash_after_a_write(l);
    ck_assert_uint_eq(unknown_blocks(l, 1, 0), 64);
    life_free(l);
}
END_TEST

static void ignore_purge(struct chunk_purge_op *op TC_UNUSED, int status TC_UNUSED)
{
}

static void spare_all(struct life *l, struct spared_block *spared, uint32_t n)
{
    struct lone_read r;

    lone_store_read(&l->at, key_of(1), 0, &r);
    for (uint32_t b = 0; b < n; b++) {
        spared[b] = (struct spared_block){.block = b, .version = r.item.blocks[b]};
        memcpy(spared[b].data, r.op.payload->data + (size_t)b * BLOCK_SIZE, BLOCK_SIZE);
    }
    chunk_read_op_fini(&r.op);
}

/*
 * The power fails, or the disk is full, while the records of a purge are written. Either the purge has happened or it has not, and the
 * spared blocks remain. With the small segments of this store, 200 blocks take seven records in two or three segments.
 */
START_TEST(power_fails_during_a_purge)
{
    static struct spared_block spared[200];
    uint32_t n = _i % 2 ? ARRAY_SIZE(spared) : 8, outcomes[2] = {0};

    for (uint64_t after = 0; after < 64; after += 1 + after / 16) {
        struct chunk_purge_op op = {.key = key_of(1), .spared = spared, .n_spared = n, .done = ignore_purge};
        struct life *l = life_new(20 + after);
        struct sim_disk *disk = sim_node_disk(l->at.node);
        uint32_t left;

        write_one(l, 1, 0, BLOCKS_PER_CHUNK, false);
        rest(l);
        spare_all(l, spared, n);
        if (_i < 2)
            sim_disk_crash_after(disk, after);
        else
            sim_disk_fail(disk, SIM_DISK_WRITE, after, -TC_E_NOSPC);
        ck_assert_int_eq(chunk_store_purge(l->at.cs, &op), 0);
        sim_run_until(l->at.sim, sim_now(l->at.sim) + NS_PER_S / 10);
        stop_store(l, SIM_LOSS_RANDOM);
        sim_disk_fail(disk, SIM_DISK_WRITE, UINT32_MAX, -TC_E_NOSPC);
        start_store(l);
        left = blocks_of_kind(l, 0, RUN_DATA);
        ck_assert_msg(left == n || left == BLOCKS_PER_CHUNK, "%u blocks are left after %u operations", left, (unsigned)after);
        outcomes[left == n]++;
        crash_after_a_write(l);
        ck_assert_uint_eq(blocks_of_kind(l, 0, RUN_DATA), left);
        life_free(l);
    }
    ck_assert(outcomes[0] && outcomes[1]);
}
END_TEST

/* The copy of an uncovered block outlasts a trim and a crash. It returns when the error passes (0), or goes with an overwrite (1). */
START_TEST(uncovered_block)
{
    static struct spared_block spared = {.block = 3, .version = {.vepoch = 1, .vseq = 1, .kind = RUN_UNKNOWN}, .uncovered = true};
    struct chunk_purge_op op = {.key = key_of(1), .spared = &spared, .n_spared = 1, .done = ignore_purge};
    struct life *l = life_new(16);
    struct chunk_store_stats st;

    write_one(l, 1, 0, 64, false);
    rest(l);
    snapshot(l);
    write_one(l, 1, 3, 1, true);
    flip_block(sim_node_disk(l->at.node), "store", 3);
    ck_assert_uint_eq(unknown_blocks(l, 1, 1), 1);
    ck_assert_int_eq(chunk_store_purge(l->at.cs, &op), 0);
    crash_after_a_write(l);
    snapshot_end(l, 0);
    rest(l);
    ck_assert(unknown_blocks(l, 1, 0) == 1 && blocks_of_kind(l, 0, RUN_DATA) == 0);
    rest(l);
    if (_i) {
        l->made = 0; /* The write has the generation of the block. */
        write_one(l, 1, 3, 1, false);
        l->made = 1;
    } else {
        flip_block(sim_node_disk(l->at.node), "store", 3);
        (void)unknown_blocks(l, 1, 0);
    }
    sim_run_until(l->at.sim, sim_now(l->at.sim) + NS_PER_S / 10);
    crash_after_a_write(l);
    ck_assert_uint_eq(blocks_of_kind(l, 0, RUN_DATA), 1);
    ck_assert_uint_eq(chunk_store_unknown(l->at.cs, &op.key, NULL), 0);
    count_anew(l);
    chunk_store_stats(l->at.cs, &st);
    ck_assert_uint_eq(st.older, 0);
    life_free(l);
}
END_TEST

/* How many blocks of the disk the only chunk file takes. Simulated files are sparse where they have been punched or truncated. */
static uint64_t file_blocks(struct life *l, const char *path)
{
    rest(l);
    return sim_disk_file_used(sim_node_disk(l->at.node), path) / BLOCK_SIZE;
}

/* Zeroed and truncated blocks give their space back, but only once no snapshot has them. */
START_TEST(holes_free_space)
{
    struct life *l = life_new(6);
    char path[256];

    write_one(l, 1, 0, 256, false);
    ck_assert_int_eq(vfs_list(env_vfs(l->at.env), "store/data/00", path_of_first, path), 1);
    ck_assert_uint_eq(file_blocks(l, path), 256);
    write_one(l, 1, 32, 64, true);
    ck_assert_uint_eq(file_blocks(l, path), 192);
    trim(l, CHUNK_SIZE + 200 * BLOCK_SIZE, false);
    ck_assert_uint_eq(file_blocks(l, path), 136);
    snapshot(l);
    write_one(l, 1, 0, 16, true);
    trim(l, CHUNK_SIZE + 150 * BLOCK_SIZE, false);
    ck_assert_uint_eq(file_blocks(l, path), 136);
    verify_all(l);
    snapshot_end(l, 0);
    ck_assert_uint_eq(file_blocks(l, path), 120);
    trim(l, CHUNK_SIZE + 150 * BLOCK_SIZE, false); /* The leader repeats the file's truncations (PROTOCOL 13.7). */
    ck_assert_uint_eq(file_blocks(l, path), 70);
    write_one(l, 1, 150, 64, false);
    ck_assert_uint_eq(file_blocks(l, path), 134);
    verify_all(l);
    life_free(l);
}
END_TEST

static void scrub_read(struct chunk_read_op *op)
{
    chunk_read_op_fini(op);
}

/* Earlier releases left unused blocks in the files, and so can a crash. */
START_TEST(scrub_frees_space)
{
    static const uint8_t garbage[8 * BLOCK_SIZE] = {1};
    struct chunk_read item = {.key = key_of(1), .count = BLOCKS_PER_CHUNK, .data = true};
    struct chunk_read_op op = {.items = &item, .n = 1, .from_disk = true, .done = scrub_read};
    struct life *l = life_new(7);
    struct vfs_file *f;
    char path[256];

    write_one(l, 1, 20, 64, false);
    ck_assert_int_eq(vfs_list(env_vfs(l->at.env), "store/data/00", path_of_first, path), 1);
    ck_assert_int_eq(vfs_open(env_vfs(l->at.env), path, VFS_RDWR, &f), 0);
    ck_assert_int_eq(vfs_pwrite(f, garbage, sizeof garbage, 0), 0);
    ck_assert_int_eq(vfs_pwrite(f, garbage, sizeof garbage, UINT64_C(84) * BLOCK_SIZE), 0);
    vfs_close(f);
    ck_assert_uint_eq(file_blocks(l, path), 80);
    chunk_store_read(l->at.cs, &op);
    ck_assert_uint_eq(file_blocks(l, path), 64);
    verify_all(l);
    life_free(l);
}
END_TEST

START_TEST(crash_anywhere)
{
    const char *more = getenv("TC_SEEDS");
    uint64_t seeds = more ? strtoull(more, NULL, 10) : 5;

    for (uint64_t seed = 0; seed <= seeds; seed++) {
        struct life *l = life_new((seed ? seed_offset() + seed : MERGED_SEED) + (uint64_t)_i * 1000);
        struct chunk_store_stats st;

        for (int i = 0; i < 6; i++) {
            one_life(l);
            start_store(l);
            verify_all(l);
        }
        count_anew(l);
        verify_all(l);
        while (l->n_kept)
            snapshot_end(l, 0);
        trim(l, 0, true);
        count_anew(l);
        chunk_store_stats(l->at.cs, &st);
        ck_assert_uint_eq(st.older, 0);
        ck_assert_uint_eq(st.blocks, 0);
        life_free(l);
    }
}
END_TEST

START_TEST(a_missing_journal_stays_missing)
{
    struct lone_store s;

    lone_store_init(&s, 1);
    s.used = true;
    for (int start = 0; start < 2; start++) {
        ck_assert_int_eq(lone_store_start(&s, 0, 0), -TC_E_DAMAGED);
        lone_store_stop(&s);
    }
    lone_store_fini(&s);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("chunk-older");
    TCase *tc = tcase_create("chunk-older");
    SRunner *sr;
    int failed;

    log_set_sink(lone_store_log, NULL);
    tcase_set_timeout(tc, 120);
    tcase_add_test(tc, each_place);
    tcase_add_test(tc, late_trim);
    tcase_add_test(tc, trim_during_move);
    tcase_add_loop_test(tc, read_errors_pass, 0, MEANWHILE_CASES);
    tcase_add_test(tc, corrupt_lent_block);
    tcase_add_loop_test(tc, hold_costs_no_space, 0, 2);
    tcase_add_test(tc, trim_during_carry);
    tcase_add_loop_test(tc, held_chunk_stalls_no_writes, 0, 2);
    tcase_add_test(tc, each_generation_is_rechecked);
    tcase_add_loop_test(tc, power_fails_during_a_purge, 0, 4);
    tcase_add_test(tc, each_chunk_has_its_own_hold);
    tcase_add_test(tc, doubt_about_one_block);
    tcase_add_loop_test(tc, uncovered_block, 0, 2);
    tcase_add_loop_test(tc, forgetting_survives_a_crash, 0, 2);
    tcase_add_loop_test(tc, confirmed_holes_survive_a_crash, 0, 2);
    tcase_add_test(tc, replay_into_a_lost_row);
    tcase_add_test(tc, corrupt_block_read_twice);
    tcase_add_test(tc, one_recheck_at_a_time);
    tcase_add_test(tc, row_of_a_rollback);
    tcase_add_test(tc, holes_free_space);
    tcase_add_test(tc, scrub_frees_space);
    tcase_add_test(tc, a_missing_journal_stays_missing);
    tcase_add_loop_test(tc, crash_anywhere, 0, 4);
    suite_add_tcase(s, tc);
    sr = srunner_create(s);
    srunner_run_all(sr, CK_ENV);
    failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return failed && !getenv("CK_TAP_LOG_FILE_NAME");
}
