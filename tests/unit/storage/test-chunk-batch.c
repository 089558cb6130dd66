/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how the chunk store batches its disk I/O: how often it flushes the drive's cache for bulk data, and that an error or a power loss
 * in the middle of a batch harms no acknowledged write.
 */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/le.h"
#include "common/base/log.h"
#include "common/base/block_checksum.h"
#include "unit/storage/lone-store.h"

enum { CHUNKS_MAX = 96, WINDOW = 32, SMALL = 32 };

struct stream;

struct piece {
    struct chunk_write_op op;
    struct chunk_write item;
    uint8_t sums[BLOCKS_PER_CHUNK * 8];
    struct stream *stream;
    bool acked;
};

/* Writes the first blocks of many chunks, and keeps WINDOW of them in flight as a client does. */
struct stream {
    struct lone_store store;
    uint32_t chunks, blocks, sent, answered;
    uint64_t seq;
    struct piece pieces[CHUNKS_MAX];
};

static struct chunk_key key_of(uint32_t c)
{
    return (struct chunk_key){.pg = c, .ino = 100, .index = c};
}

static struct sim_disk *disk_of(struct stream *s)
{
    return sim_node_disk(s->store.node);
}

static void send_next(struct stream *s);

static void on_written(struct chunk_write_op *op)
{
    struct piece *p = container_of(op, struct piece, op);

    p->acked = p->item.status == 0;
    p->op.payload = buf_unref(p->op.payload);
    p->stream->answered++;
    send_next(p->stream);
}

static void send_next(struct stream *s)
{
    uint32_t c = s->sent;
    struct piece *p;
    struct buf *data;

    if (c == s->chunks)
        return;
    p = &s->pieces[s->sent++];
    data = buf_new(s->blocks * BLOCK_SIZE);
    data->len = s->blocks * BLOCK_SIZE;
    *p = (struct piece){.stream = s, .op = {.items = &p->item, .n = 1, .payload = data, .done = on_written}};
    p->item = (struct chunk_write){.key = key_of(c), .count = s->blocks, .vepoch = 1, .vseq = s->seq, .sums = p->sums, .data = data->data};
    for (size_t b = 0; b < s->blocks; b++) {
        block_fill(data->data + b * BLOCK_SIZE, c, (uint32_t)b, s->seq);
        put64(p->sums + 8 * b, block_sum(data->data + b * BLOCK_SIZE));
    }
    chunk_store_write(s->store.cs, &p->op);
}

static bool is_over(void *arg)
{
    struct stream *s = arg;

    return s->answered == s->chunks || sim_node_crashed(s->store.node);
}

static struct stream *stream_new(uint64_t seed)
{
    struct stream *s = tc_calloc(1, sizeof *s);

    lone_store_init(&s->store, seed);
    ck_assert_int_eq(lone_store_start(&s->store, 0, 0), 0);
    sim_run_until(s->store.sim, sim_now(s->store.sim) + NS_PER_S);
    return s;
}

/* Returns the number of cache flushes until the last write was answered. */
static uint64_t stream_run(struct stream *s, uint32_t chunks, uint32_t blocks)
{
    uint64_t before = sim_disk_flushes(disk_of(s));

    s->chunks = chunks;
    s->blocks = blocks;
    s->sent = s->answered = 0;
    s->seq++;
    for (int i = 0; i < WINDOW; i++)
        send_next(s);
    ck_assert(sim_run(s->store.sim, sim_now(s->store.sim) + 60 * NS_PER_S, is_over, s));
    return sim_disk_flushes(disk_of(s)) - before;
}

/* Cuts the power, checks that every acknowledged write is there, and frees the stream. Returns how many there were. */
static uint32_t stream_end(struct stream *s, enum sim_loss loss)
{
    uint8_t want[BLOCK_SIZE];
    struct lone_read r;
    uint32_t acked = 0;

    lone_store_stop(&s->store);
    sim_disk_power_loss(disk_of(s), loss);
    ck_assert_int_eq(lone_store_start(&s->store, 0, 0), 0);
    for (uint32_t c = 0; c < s->sent; c++) {
        buf_unref(s->pieces[c].op.payload);
        if (!s->pieces[c].acked)
            continue;
        acked++;
        lone_store_read(&s->store, key_of(c), 0, &r);
        ck_assert(r.op.payload && r.op.payload->len == s->blocks * BLOCK_SIZE);
        block_fill(want, c, s->blocks - 1, s->seq); /* The store has verified the checksums of all blocks. */
        ck_assert_mem_eq(r.op.payload->data + r.op.payload->len - BLOCK_SIZE, want, BLOCK_SIZE);
        chunk_read_op_fini(&r.op);
    }
    lone_store_fini(&s->store);
    free(s);
    return acked;
}

START_TEST(stream_shares_flushes)
{
    struct stream *s = stream_new(1);
    uint64_t flushes = stream_run(s, CHUNKS_MAX, BLOCKS_PER_CHUNK);

    fprintf(stderr, "# %llu flushes for %d MiB\n", (unsigned long long)flushes, CHUNKS_MAX);
    ck_assert_uint_le(flushes, CHUNKS_MAX / 4);
    ck_assert_uint_eq(stream_end(s, SIM_LOSS_ALL), CHUNKS_MAX);
}
END_TEST

START_TEST(lone_write_does_not_wait)
{
    struct stream *s = stream_new(2);
    uint64_t began = sim_now(s->store.sim);

    ck_assert_uint_eq(stream_run(s, 1, SMALL), 2); /* the file, and the journal */
    ck_assert_uint_lt(sim_now(s->store.sim) - began, 10 * NS_PER_MS);
    ck_assert_uint_eq(stream_end(s, SIM_LOSS_ALL), 1);
}
END_TEST

static bool is_merged(void *arg)
{
    struct chunk_store_stats st;

    chunk_store_stats(((struct stream *)arg)->store.cs, &st);
    return st.pending_bytes == 0;
}

/* Writes of this size go through the journal, and reach their files in a merge. */
START_TEST(merge_shares_flushes)
{
    struct stream *s = stream_new(3);
    uint64_t flushes;

    (void)stream_run(s, 24, 17);
    ck_assert(!is_merged(s));
    flushes = sim_disk_flushes(disk_of(s));
    ck_assert(sim_run(s->store.sim, sim_now(s->store.sim) + 60 * NS_PER_S, is_merged, s));
    flushes = sim_disk_flushes(disk_of(s)) - flushes;
    fprintf(stderr, "# %llu flushes to merge 24 chunks\n", (unsigned long long)flushes);
    ck_assert_uint_le(flushes, 3);
    ck_assert_uint_eq(stream_end(s, SIM_LOSS_ALL), 24);
}
END_TEST

START_TEST(error_fails_one_write)
{
    static const enum sim_disk_op ops[] = {SIM_DISK_META, SIM_DISK_WRITE, SIM_DISK_SYNC, SIM_DISK_SYNC_DIR};
    struct stream *s = stream_new(4);

    sim_disk_fail(disk_of(s), ops[_i], 5, -TC_E_IO);
    (void)stream_run(s, 12, SMALL);
    ck_assert(!s->store.fatal);
    ck_assert_uint_eq(stream_end(s, SIM_LOSS_ALL), 11);
}
END_TEST

START_TEST(power_loss_in_a_batch)
{
    uint32_t partial = 0;

    for (uint64_t after = 1; after < 200; after += 7) {
        struct stream *s = stream_new(after);
        uint32_t acked;

        sim_disk_crash_after(disk_of(s), after);
        (void)stream_run(s, WINDOW + 16, SMALL);
        acked = stream_end(s, after % 2 ? SIM_LOSS_ALL : SIM_LOSS_RANDOM);
        partial += acked > 0 && acked < WINDOW + 16;
    }
    ck_assert_uint_gt(partial, 0);
}
END_TEST

/* The idle probe meets a sector that cannot be read. It rewrites the block once, and the disk stays in service. */
START_TEST(bad_sector_under_the_probe)
{
    struct stream *s = stream_new(5);
    struct chunk_store_stats st;
    uint64_t flushes;

    sim_run_until(s->store.sim, sim_now(s->store.sim) + 20 * NS_PER_S);
    flushes = sim_disk_flushes(disk_of(s));
    sim_disk_fail(disk_of(s), SIM_DISK_READ, 0, -TC_E_IO);
    sim_run_until(s->store.sim, sim_now(s->store.sim) + 300 * NS_PER_S);
    chunk_store_stats(s->store.cs, &st);
    ck_assert(!st.disk_error);
    ck_assert_uint_eq(sim_disk_flushes(disk_of(s)) - flushes, 1);
    (void)stream_end(s, SIM_LOSS_ALL);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("chunk-batch");
    TCase *t = tcase_create("all");
    SRunner *sr;
    int failed;

    log_set_sink(lone_store_log, NULL);
    tcase_set_timeout(t, 120);
    tcase_add_test(t, stream_shares_flushes);
    tcase_add_test(t, lone_write_does_not_wait);
    tcase_add_test(t, merge_shares_flushes);
    tcase_add_loop_test(t, error_fails_one_write, 0, 4);
    tcase_add_test(t, power_loss_in_a_batch);
    tcase_add_test(t, bad_sector_under_the_probe);
    suite_add_tcase(s, t);
    sr = srunner_create(s);
    srunner_run_all(sr, CK_ENV);
    failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return failed && !getenv("CK_TAP_LOG_FILE_NAME");
}
