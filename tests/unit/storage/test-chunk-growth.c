/* SPDX-License-Identifier: Apache-2.0 */
/* Tests that the chunk store's work for one file or placement group depends on that file or group alone, and is done in bounded steps. */
#include <check.h>
#include <stdlib.h>

#include "common/base/block_checksum.h"
#include "common/base/le.h"
#include "common/base/log.h"
#include "common/store/kv_impl.h"
#include "storage/chunks/chunk_digests.h"
#include "storage/chunks/chunk_find.h"
#include "storage/chunks/chunk_impl.h"
#include "unit/storage/lone-store.h"

#define INO 7
#define TIB_CHUNKS (1u << 20)
#define GROUPS_MAX 65535u

static struct lone_store s;
static uint32_t groups, in_flight, written_block;

static void start(void)
{
    ck_assert_int_eq(lone_store_start(&s, 64 << 20, 64 << 20), 0);
}

static void begin(uint32_t pg_count)
{
    groups = pg_count;
    lone_store_init(&s, 1);
    start();
}

static bool is_idle(void *arg TC_UNUSED)
{
    return !in_flight;
}

static void wait_idle(void)
{
    ck_assert(sim_run(s.sim, sim_now(s.sim) + 60 * NS_PER_S, is_idle, NULL));
}

static bool is_merged(void *arg TC_UNUSED)
{
    return !s.cs->merge && !s.cs->n_dirty;
}

static void checkpoint(void)
{
    chunk_store_checkpoint(s.cs);
    sim_run_until(s.sim, sim_now(s.sim) + NS_PER_S);
    ck_assert(is_merged(NULL));
}

/* The cache is empty afterwards. */
static void restart(void)
{
    checkpoint();
    lone_store_stop(&s);
    start();
}

static void written(struct chunk_write_op *op)
{
    for (uint32_t i = 0; i < op->n; i++)
        ck_assert_int_eq(op->items[i].status, 0);
    in_flight--;
}

/* Writes the block `written_block` of @n chunks that are @stride apart, in generation @gen. */
static void write_chunks(uint32_t first, uint32_t n, uint32_t stride, uint32_t gen)
{
    const uint64_t epoch = (uint64_t)gen << EPOCH_GEN_SHIFT | 1;
    struct chunk_write items[64];
    uint8_t sum[8];

    for (uint32_t done = 0; done < n;) {
        struct chunk_write_op op = {.items = items, .payload = buf_new(BLOCK_SIZE), .done = written};

        op.payload->len = BLOCK_SIZE;
        memset(op.payload->data, 0, BLOCK_SIZE);
        put32(op.payload->data, gen + 1);
        put64(sum, block_sum(op.payload->data));
        for (; op.n < ARRAY_SIZE(items) && done < n; done++)
            items[op.n++] = (struct chunk_write){.key = chunk_key_of(INO, first + done * stride, groups), .first = written_block,
                                                 .count = 1, .vepoch = epoch, .vseq = 1, .pair = {epoch, 1, 1, 1}, .sums = sum,
                                                 .data = op.payload->data};
        in_flight++;
        chunk_store_write(s.cs, &op);
        wait_idle();
        buf_unref(op.payload);
    }
}

/* Checks that the file consists of @n chunks that are @stride apart, and returns the work of finding them. */
static uint64_t find_all(uint32_t n, uint32_t stride)
{
    uint64_t before = work_done();
    struct chunk_find find;
    uint32_t found = 0;
    int r;

    chunk_find_init(&find, INO, 0, TIB_CHUNKS, groups);
    do {
        const struct work_budget budget = work_budget();
        struct chunk_key key;

        while ((r = chunk_store_find(s.cs, &find, &budget, &key)) > 0)
            ck_assert_uint_eq(key.index, (uint64_t)found++ * stride);
        ck_assert_uint_le(work_done() - budget.start, UINT64_C(2) * WORK_BUDGET);
    } while (r == -TC_E_AGAIN);
    ck_assert_int_eq(r, 0);
    ck_assert_uint_eq(found, n);
    return work_done() - before;
}

static void trimmed(struct chunk_trim_op *op, int status)
{
    ck_assert_int_eq(status, 0);
    free(op);
    in_flight--;
}

/* Trims the whole range of the file, one window after another, and returns the work of that and of the merge that follows. */
static uint64_t trim_all(struct chunk_trim_op op)
{
    uint64_t before = work_done(), units;
    struct chunk_find find;
    int r = 0;

    op.ino = INO;
    op.pg_count = groups;
    op.done = trimmed;
    chunk_find_init(&find, INO, 0, TIB_CHUNKS, groups);
    (void)work_peak_take();
    while (r == 0) {
        const struct work_budget budget = work_budget();

        r = chunk_store_trim_window(s.cs, &find, &budget, &op, &units);
        ck_assert_int_ge(r, 0);
        if (op.from == op.to)
            continue;
        in_flight++;
        ck_assert_int_eq(chunk_store_trim(s.cs, memcpy(tc_malloc(sizeof op), &op, sizeof op)), 0);
        wait_idle();
    }
    checkpoint();
    return work_done() - before;
}

static void expect_small_steps(void)
{
    const struct work peak = work_peak_take();

    ck_assert_uint_le(work_units(&peak), UINT64_C(2) * WORK_BUDGET);
}

static uint32_t count_entries(void)
{
    struct kv_iter *it = kv_iter_new(s.cs->kv, NULL, slice_of("i", 1), slice_of("j", 1));
    uint32_t n = 0;

    for (; kv_iter_valid(it); kv_iter_next(it))
        n++;
    kv_iter_free(it);
    return n;
}

/* Returns the work of finding and deleting a sparse file of 1 TiB. */
static uint64_t sparse_file_work(uint32_t pg_count, uint32_t chunks)
{
    uint32_t stride = TIB_CHUNKS / chunks;
    uint64_t work;

    begin(pg_count);
    write_chunks(0, chunks, stride, 0);
    work = find_all(chunks, stride); /* They have no rows yet. */
    restart();
    ck_assert_uint_eq(count_entries(), chunks - 1);
    work += find_all(chunks, stride);
    work += trim_all((struct chunk_trim_op){.epoch = UINT64_MAX});
    expect_small_steps();
    ck_assert_uint_eq(s.cs->n_chunks, 0);
    ck_assert_uint_eq(count_entries(), 0);
    (void)find_all(0, 0);
    lone_store_fini(&s);
    return work;
}

START_TEST(sparse_file)
{
    uint64_t few_groups = sparse_file_work(64, 200), small = sparse_file_work(GROUPS_MAX, 200), large = sparse_file_work(GROUPS_MAX, 2000);

    ck_assert_uint_lt(small, 2 * few_groups);
    ck_assert_uint_lt(large, 12 * small);
}
END_TEST

/* Leaves the index as an earlier release does: it has raised the highest file number, and has neither added nor deleted entries. */
static void run_earlier_release(void)
{
    static const uint8_t stale[13] = {'i', [8] = INO, [12] = 1};
    struct kv_iter *it;
    struct kv_value v = {0};
    uint8_t totals[32];

    checkpoint();
    for (it = kv_iter_new(s.cs->kv, NULL, slice_of("i", 1), slice_of("j", 1)); kv_iter_valid(it); kv_iter_next(it))
        kv_batch_del(s.cs->batch, kv_iter_key(it));
    kv_iter_free(it);
    kv_batch_put(s.cs->batch, slice_of(stale, sizeof stale), slice_of("", 0));
    ck_assert_int_eq(kv_get(s.cs->kv, slice_of("mt", 2), &v), 0);
    memcpy(totals, v.data, sizeof totals);
    kv_value_free(&v);
    put64(totals + 24, get64(totals + 24) + FILE_NUMBERS_LOST);
    kv_batch_put(s.cs->batch, slice_of("mt", 2), slice_of(totals, sizeof totals));
    ck_assert_int_eq(kv_write(s.cs->kv, s.cs->batch), 0);
    ck_assert_int_eq(kv_flush(s.cs->kv), 0);
    lone_store_stop(&s);
    start();
    ck_assert(!file_table_is_complete(s.cs));
}

/* The file is found at every moment of the rebuild, also after a restart in the middle of it. */
START_TEST(table_is_rebuilt)
{
    uint32_t steps = 0;

    begin(64);
    write_chunks(0, 4000, 100, 0);
    run_earlier_release();
    (void)work_peak_take();
    for (; !file_table_is_complete(s.cs); steps++) {
        (void)find_all(4000, 100);
        sim_run_until(s.sim, sim_now(s.sim) + 5 * NS_PER_MS);
        if (steps != 1)
            continue;
        ck_assert_int_eq(kv_flush(s.cs->kv), 0);
        lone_store_stop(&s);
        start();
    }
    ck_assert_uint_gt(steps, 2);
    ck_assert_uint_le(work_peak_take().n[WORK_ROWS] * WORK_ROW_UNITS, UINT64_C(3) * WORK_BUDGET);
    ck_assert_uint_eq(count_entries(), 3999);
    write_chunks(4000 * 100, 1, 0, 0);
    restart();
    ck_assert(file_table_is_complete(s.cs));
    (void)find_all(4001, 100);
    lone_store_fini(&s);
}
END_TEST

/* A node that is short of space does not rebuild the table, and must be able to delete files without it. */
START_TEST(deleted_without_the_table)
{
    begin(GROUPS_MAX);
    write_chunks(0, 300, 700, 0);
    run_earlier_release();
    chunk_store_withhold(s.cs, UINT64_C(1) << 60);
    (void)trim_all((struct chunk_trim_op){.epoch = UINT64_MAX});
    expect_small_steps();
    ck_assert(!file_table_is_complete(s.cs));
    ck_assert_uint_eq(s.cs->n_chunks, 0);
    lone_store_fini(&s);
}
END_TEST

static void was_read(struct chunk_read_op *op TC_UNUSED)
{
    in_flight--;
}

/* This is how the scrub reads a chunk. */
START_TEST(each_generation_is_read_once)
{
    enum { GENERATIONS = 200 };
    struct chunk_read item = {0};
    uint64_t before;

    begin(1);
    for (uint32_t gen = 0; gen < GENERATIONS; gen++)
        write_chunks(0, 1, 0, gen);
    restart();
    before = work_done();
    for (uint32_t left = GENERATIONS; left > 0; left--) {
        struct chunk_read_op op = {.items = &item, .n = 1, .from_disk = true, .done = was_read};

        item = (struct chunk_read){
            .key = chunk_key_of(INO, 0, groups), .count = BLOCKS_PER_CHUNK, .data = true, .shallow = true, .below = item.older};
        in_flight++;
        chunk_store_read(s.cs, &op);
        wait_idle();
        ck_assert_uint_eq(get32(op.payload->data), left);
        chunk_read_op_fini(&op);
    }
    ck_assert_uint_eq(item.older, 0);
    ck_assert_uint_lt((work_done() - before) / GENERATIONS, 500);
    lone_store_fini(&s);
}
END_TEST

static int refuse_write(struct kv *kv TC_UNUSED, struct kv_batch *b TC_UNUSED)
{
    return -TC_E_NOSPC;
}

static bool has_failed(void *arg TC_UNUSED)
{
    return s.cs->failed;
}

/* The index refuses a listing's batch or a merge's, and then works again for a listing. The rows must not lack their entries. */
START_TEST(refused_batch_loses_no_entry)
{
    const struct kv_ops *working;
    struct chunk_digest page[8];
    uint32_t n = ARRAY_SIZE(page);
    struct kv_ops full;
    bool eof;

    begin(1);
    write_chunks(0, 5, 1000, 0);
    working = s.cs->kv->ops;
    full = *working;
    full.write = refuse_write;
    s.cs->kv->ops = &full;
    if (_i == 0) {
        ck_assert_int_eq(chunk_store_manifest(s.cs, 0, NULL, page, &n, &eof), -TC_E_NOSPC);
    } else {
        chunk_store_checkpoint(s.cs);
        ck_assert(sim_run(s.sim, sim_now(s.sim) + NS_PER_S, has_failed, NULL));
    }
    s.cs->kv->ops = working;
    (void)find_all(5, 1000);
    n = ARRAY_SIZE(page);
    ck_assert_int_eq(chunk_store_manifest(s.cs, 0, NULL, page, &n, &eof), _i ? -TC_E_NOSPC : 0); /* A failed store writes no rows. */
    ck_assert_int_eq(kv_flush(s.cs->kv), 0);
    lone_store_stop(&s);
    start();
    checkpoint();
    (void)find_all(5, 1000);
    lone_store_fini(&s);
}
END_TEST

static const struct kv_ops *working_index;

static int refuse_rows(struct kv *kv, struct kv_batch *b)
{
    return kv_batch_count(b) >= 20 ? -TC_E_NOSPC : working_index->write(kv, b);
}

/* The index refuses all of a listing's batches, or only the one with the rows. These delete chunks, or contain a snapshot's data. */
START_TEST(refused_batch_loses_no_change)
{
    const struct chunk_trim_op trim = {.ino = INO, .pg_count = 1, .to = 20, .epoch = UINT64_MAX, .done = trimmed};
    const bool deletes = _i / 2;
    struct chunk_digest page[32];
    uint32_t n = ARRAY_SIZE(page);
    struct lone_read r = {0};
    struct kv_ops full;
    bool eof;

    begin(1);
    write_chunks(0, 20, 1, 0);
    checkpoint();
    if (deletes) {
        in_flight++;
        ck_assert_int_eq(chunk_store_trim(s.cs, memcpy(tc_malloc(sizeof trim), &trim, sizeof trim)), 0);
        wait_idle();
    } else {
        write_chunks(0, 20, 1, 1);
    }
    working_index = s.cs->kv->ops;
    full = *working_index;
    full.write = _i % 2 ? refuse_rows : refuse_write;
    s.cs->kv->ops = &full;
    chunk_store_checkpoint(s.cs); /* This merge is under way when the listing fails. */
    ck_assert_int_eq(chunk_store_manifest(s.cs, 0, NULL, page, &n, &eof), -TC_E_NOSPC);
    s.cs->kv->ops = working_index;
    sim_run_until(s.sim, sim_now(s.sim) + NS_PER_S);
    ck_assert(_i % 2 || !s.fatal);
    lone_store_stop(&s);
    start();
    lone_store_read(&s, chunk_key_of(INO, 3, 1), 1, &r);
    ck_assert_uint_eq(r.item.blocks[0].kind, deletes ? RUN_NONE : RUN_DATA);
    chunk_read_op_fini(&r.op);
    lone_store_fini(&s);
}
END_TEST

/* Returns the work of deleting one of so many snapshots, between which every chunk has changed. */
static uint64_t snapshot_deletion_work(uint32_t snapshots, uint32_t deleted)
{
    const uint32_t chunks = 32;
    uint32_t kept[64], n = 0;
    uint64_t work;

    begin(64);
    for (uint32_t gen = 0; gen <= snapshots; gen++) {
        write_chunks(0, chunks, 1, gen);
        if (gen && gen != deleted)
            kept[n++] = gen;
    }
    restart();
    work = trim_all((struct chunk_trim_op){.kept = kept, .n_kept = n, .made = snapshots});
    ck_assert_uint_eq(s.cs->n_older, (uint64_t)chunks * n);
    for (uint32_t i = 0; i < n / 2; i++) { /* The order of the list is not trusted. */
        uint32_t other = kept[n - 1 - i];

        kept[n - 1 - i] = kept[i];
        kept[i] = other;
    }
    (void)trim_all((struct chunk_trim_op){.kept = kept, .n_kept = n, .made = snapshots});
    ck_assert_uint_eq(s.cs->n_older, (uint64_t)chunks * n);
    (void)trim_all((struct chunk_trim_op){.epoch = UINT64_MAX});
    expect_small_steps();
    ck_assert_uint_eq(s.cs->n_chunks, 0);
    lone_store_fini(&s);
    return work;
}

START_TEST(snapshot_deletion)
{
    const uint32_t of_few[] = {1, 3, 6}, of_many[] = {1, 30, 60};

    ck_assert_uint_lt(snapshot_deletion_work(60, of_many[_i]), 3 * snapshot_deletion_work(6, of_few[_i]) / 2);
}
END_TEST

START_TEST(other_groups_are_dirty)
{
    struct chunk_digest page[8];
    uint32_t n = ARRAY_SIZE(page);
    uint64_t before, pg, digest;
    bool eof;

    begin(GROUPS_MAX);
    write_chunks(0, 400, 1, 0);
    ck_assert_uint_eq(s.cs->n_dirty, 400);
    pg = chunk_key_of(INO, 0, groups).pg;
    before = work_done();
    digest = chunk_store_digest(s.cs, pg, NULL);
    ck_assert_int_eq(chunk_store_manifest(s.cs, pg, NULL, page, &n, &eof), 0);
    ck_assert_uint_lt(work_done() - before, 200);
    ck_assert_uint_gt(digest, DIGEST_EMPTY);
    checkpoint();
    ck_assert_uint_eq(chunk_store_digest(s.cs, pg, NULL), digest);
    lone_store_fini(&s);
}
END_TEST

/* The history of a chunk does not count towards the size of a page, but it does towards its work. */
START_TEST(listing_ends_with_its_budget)
{
    struct chunk_digest page[100];
    uint32_t listed = 0, pages = 0;
    struct chunk_key after;

    begin(1);
    for (uint32_t gen = 0; gen < 50; gen++)
        write_chunks(0, ARRAY_SIZE(page), 1, gen);
    checkpoint();
    for (bool eof = false; !eof; pages++) {
        uint32_t n = ARRAY_SIZE(page);
        uint64_t before = work_done();

        ck_assert_int_eq(chunk_store_manifest(s.cs, 0, pages ? &after : NULL, page, &n, &eof), 0);
        ck_assert_uint_lt(work_done() - before, WORK_BUDGET + WORK_BUDGET / 8);
        ck_assert_uint_gt(n, 0);
        for (uint32_t i = 0; i < n; i++)
            ck_assert(page[i].key.index == listed++ && page[i].blocks == 50);
        after = page[n - 1].key;
    }
    ck_assert_uint_eq(listed, ARRAY_SIZE(page));
    ck_assert_uint_gt(pages, 1);
    lone_store_fini(&s);
}
END_TEST

static void read_done(struct chunk_read_op *op TC_UNUSED)
{
    in_flight--;
}

static bool has_begun(void *op)
{
    return ((struct chunk_read_op *)op)->looked_up > 0;
}

/* Applies a record that punches out the chunk's first block in generation 100. */
static void move_to_history(const struct chunk_key *key)
{
    const struct rec_item zero = {.key = *key, .count = 1, .vepoch = UINT64_C(100) << EPOCH_GEN_SHIFT, .vseq = 1, .zero = true};
    struct chunk *c;

    ck_assert_int_eq(chunk_get(s.cs, key, false, &c), 0);
    (void)rec_apply(s.cs, c, &zero, NULL, NULL);
    chunk_put(s.cs, c);
}

/* No version is found for the unwritten blocks, so every chunk's whole history is searched. A write moves the data in the meantime. */
START_TEST(snapshot_read_takes_steps)
{
    struct chunk_read items[64];
    struct chunk_read_op op = {.items = items, .n = ARRAY_SIZE(items), .done = read_done};

    begin(64);
    for (uint32_t gen = 0; gen < 100; gen++)
        write_chunks(0, op.n, 1, gen);
    restart();
    for (uint32_t i = 0; i < op.n; i++)
        items[i] = (struct chunk_read){.key = chunk_key_of(INO, i, groups), .count = BLOCKS_PER_CHUNK, .data = true, .below = 100};
    (void)work_peak_take();
    in_flight++;
    chunk_store_read(s.cs, &op);
    ck_assert(sim_run(s.sim, sim_now(s.sim) + NS_PER_S, has_begun, &op));
    move_to_history(&items[0].key);
    wait_idle();
    expect_small_steps();
    for (uint32_t i = 0; i < op.n; i++) {
        ck_assert_int_eq(items[i].status, 0);
        ck_assert_uint_eq(get32(op.payload->data + (size_t)i * BLOCK_SIZE), 100);
    }
    chunk_read_op_fini(&op);
    lone_store_fini(&s);
}
END_TEST

/* Returns the work of reading the first @count blocks in the snapshot that ended generation @below - 1. */
static uint64_t read_as_of(uint32_t count, uint32_t below)
{
    struct chunk_read item = {.key = chunk_key_of(INO, 0, groups), .count = count, .data = true, .below = below};
    struct chunk_read_op op = {.items = &item, .n = 1, .done = read_done};
    const uint64_t before = work_done();

    in_flight++;
    chunk_store_read(s.cs, &op);
    wait_idle();
    ck_assert(get32(op.payload->data) == below && get32(op.payload->data + BLOCK_SIZE) == 1);
    chunk_read_op_fini(&op);
    return work_done() - before;
}

/* The first block changes between any two of the most snapshots that there can be, and the second never. */
START_TEST(longest_history)
{
    enum { GENERATIONS = 4095 };
    struct chunk_digest listed;
    uint32_t n = 1;
    uint64_t before;
    bool eof;

    begin(1);
    written_block = 1;
    write_chunks(0, 1, 0, 0);
    written_block = 0;
    for (uint32_t gen = 0; gen <= GENERATIONS; gen++)
        write_chunks(0, 1, 0, gen);
    restart();
    ck_assert_uint_lt(read_as_of(2, GENERATIONS), 100);
    ck_assert_uint_le(read_as_of(BLOCKS_PER_CHUNK, GENERATIONS), WORK_STEP_MAX); /* Only the whole history shows that a hole is one. */
    before = work_done();
    ck_assert_int_eq(chunk_store_manifest(s.cs, 0, NULL, &listed, &n, &eof), 0);
    ck_assert_uint_le(work_done() - before, WORK_STEP_MAX);
    ck_assert_uint_eq(listed.blocks, GENERATIONS + 2);
    restart();
    (void)work_peak_take();
    (void)trim_all((struct chunk_trim_op){.epoch = UINT64_MAX});
    ck_assert_uint_le(work_units((struct work[]){work_peak_take()}), WORK_STEP_MAX);
    ck_assert_uint_eq(s.cs->n_chunks, 0);
    lone_store_fini(&s);
}
END_TEST

static bool is_halfway(void *item)
{
    const struct chunk_read *rd = item;

    return rd->blocks[BLOCKS_PER_CHUNK - 1].vepoch || !in_flight;
}

/*
 * The last block changes in every generation, which makes each as expensive as it can be. Meanwhile (1) the live version of the first block
 * moves to the history, or (2) a late write supersedes the oldest version of the second, and a trim deletes that before the read gets there.
 */
START_TEST(one_history_is_read_in_steps)
{
    enum { GENERATIONS = 1100, LATE = GENERATIONS - 2 };
    struct chunk_read item = {.key = chunk_key_of(INO, 0, 1), .count = BLOCKS_PER_CHUNK, .data = true, .below = GENERATIONS};
    struct chunk_read_op op = {.items = &item, .n = 1, .done = read_done};
    struct rec_item zero = {.key = item.key, .first = _i == 2, .count = 1, .vseq = 1, .zero = true};
    struct chunk *c;

    begin(1);
    for (written_block = 0; written_block < 2; written_block++)
        write_chunks(0, 1, 0, 0);
    written_block = 1;
    write_chunks(0, 1, 0, GENERATIONS);
    written_block = BLOCKS_PER_CHUNK - 1;
    for (uint32_t gen = 0; gen <= GENERATIONS; gen++) {
        write_chunks(0, 1, 0, gen);
        if (gen % 100 != 0)
            continue;
        chunk_store_checkpoint(s.cs); /* Each of the hundred generations gets a chunk file. */
        ck_assert(sim_run(s.sim, sim_now(s.sim) + 60 * NS_PER_S, is_merged, NULL));
        restart();
    }
    (void)work_peak_take();
    in_flight++;
    chunk_store_read(s.cs, &op);
    ck_assert(sim_run(s.sim, sim_now(s.sim) + NS_PER_S, is_halfway, &item));
    zero.vepoch = (uint64_t)(_i == 2 ? LATE : GENERATIONS) << EPOCH_GEN_SHIFT | 1;
    ck_assert_int_eq(chunk_get(s.cs, &item.key, false, &c), 0);
    if (_i > 0)
        (void)rec_apply(s.cs, c, &zero, NULL, NULL);
    ck_assert(_i < 2 || history_remove(s.cs, c, 1, 1, 1));
    chunk_put(s.cs, c);
    wait_idle();
    expect_small_steps();
    ck_assert_int_eq(item.status, 0);
    ck_assert_uint_eq(item.blocks[1].kind, _i == 2 ? RUN_ZERO : RUN_DATA);
    ck_assert_uint_eq(get32(op.payload->data), 1);
    ck_assert_uint_eq(get32(op.payload->data + op.payload->len - BLOCK_SIZE), GENERATIONS);
    chunk_read_op_fini(&op);
    lone_store_fini(&s);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("chunk-growth");
    TCase *tc = tcase_create("chunk-growth");
    SRunner *sr;
    int failed;

    log_set_sink(lone_store_log, NULL);
    tcase_set_timeout(tc, 120);
    tcase_add_test(tc, sparse_file);
    tcase_add_test(tc, table_is_rebuilt);
    tcase_add_test(tc, each_generation_is_read_once);
    tcase_add_test(tc, deleted_without_the_table);
    tcase_add_loop_test(tc, refused_batch_loses_no_entry, 0, 2);
    tcase_add_loop_test(tc, refused_batch_loses_no_change, 0, 4);
    tcase_add_loop_test(tc, snapshot_deletion, 0, 3);
    tcase_add_test(tc, other_groups_are_dirty);
    tcase_add_test(tc, listing_ends_with_its_budget);
    tcase_add_test(tc, snapshot_read_takes_steps);
    tcase_add_test(tc, longest_history);
    tcase_add_loop_test(tc, one_history_is_read_in_steps, 0, 3);
    suite_add_tcase(suite, tc);
    sr = srunner_create(suite);
    srunner_run_all(sr, CK_ENV);
    failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return failed && !getenv("CK_TAP_LOG_FILE_NAME");
}
