/* SPDX-License-Identifier: Apache-2.0 */
/* Tests that the chunk store gives up the bytes of exactly the sealed versions, and never forgets those versions (PROTOCOL 23.14). */
#include <check.h>
#include <stdlib.h>

#include "common/base/le.h"
#include "common/base/log.h"
#include "common/env/vfs_tree.h"
#include "common/store/kv_mem.h"
#include "unit/seed-offset.h"
#include "sim/cases/lost_data.h"
#include "storage/chunks/chunk_purge.h"
#include "storage/chunks/chunk_salvage.h"
#include "storage/chunks/span_list.h"
#include "unit/storage/chunk-life.h"

#define OK(call) ck_assert_int_eq(call, 0)
#define FILES_DIR "store/data/00"

enum { HINT = 200 };

static struct life *l;
static struct sim_disk *disk;

static void begin(uint64_t seed)
{
    if (l)
        life_free(l);
    l = life_new(seed);
    l->hint = HINT;
    disk = sim_node_disk(l->at.node);
}

static void run_us(uint64_t us)
{
    sim_run_until(l->at.sim, sim_now(l->at.sim) + us * 1000);
}

static void run_s(uint64_t seconds)
{
    run_us(seconds * 1000000);
}

static void restart(enum sim_loss loss)
{
    stop_store(l, loss);
    start_store(l);
}

static bool is_sealed(void *arg TC_UNUSED)
{
    return l->seal_status != 1;
}

static void seal(uint64_t seq, uint32_t first, uint32_t count)
{
    seal_start(l, seq, first, count);
    ck_assert(sim_run(l->at.sim, sim_now(l->at.sim) + 60 * NS_PER_S, is_sealed, NULL));
    OK(l->seal_status);
}

static struct chunk_store_stats stats(void)
{
    struct chunk_store_stats st;

    chunk_store_stats(l->at.cs, &st);
    return st;
}

struct usage {
    uint64_t files, blocks;
};

static int add_file(void *arg, const char *name)
{
    struct usage *u = arg;
    char *path = tc_asprintf(FILES_DIR "/%s", name);

    u->files++;
    u->blocks += sim_disk_file_used(disk, path) / BLOCK_SIZE;
    free(path);
    return 0;
}

/* What the chunk files and the packed blocks take. */
static struct usage usage(void)
{
    struct kv_iter *it = kv_iter_new(l->at.cs->kv, NULL, slice_of("d", 1), slice_of("e", 1));
    struct usage u = {0};

    for (; kv_iter_valid(it); kv_iter_next(it))
        u.blocks += kv_iter_value(it).len > 0;
    kv_iter_free(it);
    OK(vfs_list(l->at.cs->vfs, FILES_DIR, add_file, &u));
    return u;
}

static uint64_t index_word(const char *key, size_t word)
{
    struct kv_value v = {0};
    const uint64_t value = kv_get(l->at.cs->kv, slice_of(key, strlen(key)), &v) == 0 ? get64(v.data + 8 * word) : 0;

    kv_value_free(&v);
    return value;
}

static uint64_t listed_digest(void)
{
    struct chunk_digest item;
    uint32_t n = 1;
    bool eof;

    OK(chunk_store_manifest(l->at.cs, 0, NULL, &item, &n, &eof));
    ck_assert_uint_eq(n, 1);
    return item.digest;
}

/* Repeats the first blocks of the first write as a repair does, with their bytes or as stubs. */
static int copy_first_write(uint32_t count, bool stubs)
{
    struct wop w = {.l = l, .flying = true};
    struct buf *data = buf_new(count * BLOCK_SIZE);

    for (uint32_t b = 0; b < count; b++, data->len += BLOCK_SIZE) {
        block_fill(data->data + data->len, 1, b, 1);
        put64(w.sums + sizeof(uint64_t) * b, block_sum_of(1, b, 1));
    }
    w.item = (struct chunk_write){.key = key_of(1), .count = count, .vepoch = l->writes[1].epoch, .vseq = 1, .sums = w.sums,
                                  .flags = WRITE_REPAIR | (stubs ? WRITE_STUB : 0), .stub = stubs ? HINT : 0,
                                  .data = stubs ? NULL : data->data};
    w.op = (struct chunk_write_op){.items = &w.item, .n = 1, .payload = data, .done = wop_done};
    chunk_store_write(l->at.cs, &w.op);
    run_s(5);
    ck_assert(!w.flying);
    return w.item.status;
}

enum where { IN_JOURNAL, IN_INDEX, IN_FILE, LENT, IN_HISTORY_INDEX, IN_HISTORY_FILE, PLACES };

/* Leaves the first write, which is to chunk 1, as the only one with bytes. Returns its number of blocks. */
static uint32_t place_first_write(enum where where)
{
    const uint32_t count = where == IN_JOURNAL ? 24 : where == IN_INDEX || where == IN_HISTORY_INDEX ? 8 : 40;

    write_one(l, 1, 0, count, false);
    if (where == IN_JOURNAL)
        return count;
    rest(l);
    if (where < LENT)
        return count;
    snapshot(l);
    if (where == IN_HISTORY_FILE) {
        write_one(l, 1, 0, count, false);
        rest(l);
    }
    write_one(l, 1, 0, count, true);
    rest(l);
    return count;
}

/* The second half of the cases have a disk that others have filled to the last byte. */
START_TEST(frees_each_place)
{
    uint32_t count;
    uint64_t digest;

    begin(1);
    count = place_first_write((enum where)(_i % PLACES));
    digest = listed_digest();
    if (_i >= PLACES) {
        sim_disk_set_limit(disk, 64 << 20);
        sim_disk_others(disk, true);
    }
    seal(1, 2, count - 4);
    run_s(5);
    verify_all(l);
    ck_assert_uint_eq(stats().stubs, count - 4);
    if (_i != PLACES + IN_JOURNAL) /* The rest of that write has nowhere to go. */
        ck_assert_uint_eq(usage().blocks, 4);
    seal(1, 0, BLOCKS_PER_CHUNK);
    run_s(5);
    ck_assert_uint_eq(usage().blocks + usage().files + stats().blocks + stats().pending_bytes, 0);
    sim_disk_others(disk, false);
    OK(copy_first_write(count, false));
    count_anew(l);
    restart(SIM_LOSS_ALL);
    verify_all(l);
    ck_assert_uint_eq(stats().stubs, count);
    ck_assert_uint_eq(listed_digest(), digest);
}
END_TEST

START_TEST(power_fails_at_each_point)
{
    for (uint64_t point = 0, crashed = 1; crashed; point++) {
        uint32_t count;

        begin(point);
        count = place_first_write((enum where)_i);
        sim_disk_crash_after(disk, point);
        for (uint32_t half = 0; half < 2 && !sim_disk_frozen(disk); half++) {
            seal_start(l, 1, half * count / 2, count / 2);
            run_s(1);
            rest(l);
        }
        crashed = sim_disk_frozen(disk);
        restart(SIM_LOSS_RANDOM);
        verify_all(l);
        count_anew(l);
        ck_assert_uint_eq(stats().stubs + stats().blocks, count);
    }
}
END_TEST

/* The new version has no stripe, so its bytes would be gone for good. It arrives before the SEAL, or is just ahead of it in the journal. */
START_TEST(late_seal)
{
    struct wop w = {0};

    begin(1);
    write_one(l, 1, 0, 40, false);
    wop_start(l, &w, 1, 4, 8, false);
    if (_i)
        rest(l);
    seal(1, 0, 40);
    verify_all(l);
    ck_assert_uint_eq(stats().stubs, 32);
}
END_TEST

static int seal_mismatches(struct fiber *f, void *arg TC_UNUSED)
{
    static struct chunk_block blocks[BLOCKS_PER_CHUNK];
    const struct chunk_key key = key_of(1), absent = key_of(2);

    blocks[0] = (struct chunk_block){1, 1, block_sum_of(1, 0, 1) + 1, RUN_DATA, HINT};
    OK(chunk_seal(f, l->at.cs, &key, blocks));
    OK(chunk_seal(f, l->at.cs, &absent, blocks));
    blocks[1] = (struct chunk_block){UINT64_C(1) << EPOCH_GEN_SHIFT, 1, 0, RUN_DATA, HINT};
    l->seal_status = chunk_seal(f, l->at.cs, &key, blocks);
    return 0;
}

static void assert_record(uint64_t pos, uint8_t type, uint32_t count)
{
    const uint8_t head[] = {type, 4, 1, 0, 0, 0, 0, 0, 0, 0, 0, HINT};
    struct buf *record;

    OK(journal_read(l->at.cs->journal, pos, &record, &pos));
    ck_assert_uint_eq(record->len, 88 + 8 * count);
    ck_assert_mem_eq(record->data, head, sizeof head);
    buf_unref(record);
}

/* The numbers are those of DISK_FORMAT.md. */
START_TEST(formats)
{
    const uint8_t runs[] = {3, 0, HINT + 1, 5, 1, [12] = 1, [20] = 2, 0, HINT, 5};
    const struct chunk_key key = key_of(1);
    uint8_t bytes[CHUNK_KEY_BYTES];
    struct kv_value row = {0};
    uint64_t pos;

    begin(1);
    place_first_write(IN_FILE);
    pos = journal_end(l->at.cs->journal);
    OK(fiber_start(&l->fibers, seal_mismatches, NULL));
    ck_assert_int_eq(l->seal_status, -TC_E_INVAL);
    rest(l);
    ck_assert(index_word("mt", 0) == 1 && index_word("ms", 0) == 0 && stats().chunks == 1);
    seal(1, 0, 5);
    assert_record(pos, 5, 5);
    rest(l);
    pos = journal_end(l->at.cs->journal);
    seal(1, 0, 5); /* This needs no record. */
    l->as_stubs = true;
    write_one(l, 2, 0, 256, false);
    assert_record(pos, 1, 256);
    l->hint++;
    seal(1, 0, 3);
    rest(l);
    ck_assert(index_word("mt", 0) == 6 && index_word("mt", 2) == 35 && index_word("ms", 1) == 261);
    chunk_key_put(bytes, 'c', &key);
    OK(kv_get(l->at.cs->kv, slice_of(bytes, sizeof bytes), &row));
    ck_assert_mem_eq(row.data + 48, runs, sizeof runs);
    kv_value_free(&row);
}
END_TEST

/* The index on the disk never learns of the corruption, so only the record can tell the replay that the bytes are gone. */
START_TEST(copies_replace_only_corrupt_bytes)
{
    static const enum where places[] = {IN_FILE, LENT, IN_HISTORY_FILE};
    uint32_t count;

    begin(1);
    count = place_first_write(places[_i]);
    flip_block(disk, "store", 20);
    ck_assert_uint_eq(unknown_blocks(l, 1, 1), 1);
    OK(copy_first_write(count, true));
    l->writes[1].sealed[20] = SEALED_SURELY;
    verify_all(l);
    ck_assert_uint_eq(usage().blocks, count - 1);
    restart(SIM_LOSS_ALL);
    verify_all(l);
    flip_block(disk, "store", 21);
    ck_assert_uint_eq(unknown_blocks(l, 1, 1), 1);
    seal(1, 21, 1);
    verify_all(l);
}
END_TEST

static void purged(struct chunk_purge_op *op TC_UNUSED, int status)
{
    OK(status);
}

START_TEST(purge_and_copy_into_the_history)
{
    static struct spared_block spared;
    struct chunk_purge_op op = {.key = key_of(1), .spared = &spared, .n_spared = 1, .done = purged};

    begin(1);
    write_one(l, 1, 0, 40, false);
    seal(1, 0, 40);
    snapshot(l);
    spared = (struct spared_block){.block = 39, .version = {1, 1, block_sum_of(1, 39, 1), RUN_DATA, HINT}};
    OK(chunk_store_purge(l->at.cs, &op));
    run_s(1);
    ck_assert_uint_eq(stats().stubs, 1);
    write_one(l, 1, 0, 40, false);
    OK(copy_first_write(39, true));
    restart(SIM_LOSS_ALL);
    verify_all(l);
    ck_assert(stats().stubs == 40 && stats().older == 0);
}
END_TEST

static struct chunk_write result_of(uint32_t first, uint32_t count, bool zero)
{
    struct wop w = {0};

    wop_start(l, &w, 1, first, count, zero);
    run_s(6);
    return w.item;
}

START_TEST(data_for_quotas_but_not_for_the_disk)
{
    begin(1);
    sim_disk_set_limit(disk, 256 << 20);
    write_one(l, 1, 0, 64, false);
    seal(1, 0, 32);
    ck_assert_uint_eq(result_of(0, 2, false).new_blocks, 0);
    ck_assert_uint_eq(result_of(2, 3, true).freed_blocks, 3);
    chunk_store_withhold(l->at.cs, stats().space);
    OK(result_of(40, 1, false).status);
    ck_assert_int_eq(result_of(20, 1, false).status, -TC_E_BACKPRESSURE);
    l->as_stubs = true;
    ck_assert_uint_eq(result_of(64, 192, false).new_blocks, 192);
    l->as_stubs = false;
    chunk_store_withhold(l->at.cs, 0);
    snapshot(l);
    ck_assert_uint_eq(result_of(8, 4, false).replaced_blocks, 4);
    ck_assert_uint_eq(stats().older, 0);
    verify_all(l);
}
END_TEST

static void check_read(struct chunk_read_op *op)
{
    size_t at = 0;

    OK(op->items->status);
    for (uint32_t b = 0; b < op->items->count; b++) {
        uint8_t want[BLOCK_SIZE];

        ck_assert_uint_eq(op->items->blocks[b].kind, RUN_DATA);
        if (op->items->blocks[b].stub)
            continue;
        block_fill(want, 1, b, 1);
        ck_assert(op->payload && memcmp(op->payload->data + at, want, BLOCK_SIZE) == 0);
        at += BLOCK_SIZE;
    }
    ck_assert_uint_eq(op->payload ? op->payload->len : 0, at);
    chunk_read_op_fini(op);
}

/* The SEAL of the old version (0) or of both (1) arrives at any moment of a slow read, a copy-on-write and the merge that follows. */
START_TEST(seal_during_a_merge)
{
    for (uint64_t us = 1; us < 200000; us += us / 2 + 100) {
        struct chunk_read item = {.key = key_of(1), .count = 40, .data = true, .below = 1};
        struct chunk_read_op op = {.items = &item, .n = 1, .from_disk = true, .done = check_read};

        begin(3);
        place_first_write(IN_FILE);
        snapshot(l);
        write_one(l, 1, 14, 4, false);
        sim_disk_slow(disk, SIM_DISK_READ, 10 * NS_PER_MS);
        chunk_store_checkpoint(l->at.cs);
        run_us(us);
        chunk_store_read(l->at.cs, &op);
        seal_start(l, 2, 14, 4 * (uint32_t)_i);
        seal_start(l, 1, 0, 40);
        count_anew(l);
        ck_assert_msg(usage().blocks == (_i ? 0 : 4) && !stats().corrupt && !op.blocks, "after a SEAL at %lu us", us);
        restart(SIM_LOSS_ALL);
        verify_all(l);
    }
}
END_TEST

START_TEST(stubs_overtake_a_direct_write)
{
    struct wop w = {0};

    begin(1);
    wop_start(l, &w, 1, 0, 64, false);
    OK(copy_first_write(_i ? 64 : 60, true));
    ck_assert_uint_eq(usage().blocks, _i ? 0 : 4);
    ck_assert_uint_eq(usage().files, !_i);
}
END_TEST

/* The replay names a file that a SEAL (0), a trim (1) or a hole (2) has deleted, and the newer row has other data. */
START_TEST(replay_over_a_newer_row)
{
    struct wop w = {0};

    begin(1);
    write_one(l, 1, 0, 64, false);
    if (_i == 0) {
        seal(1, 0, 64);
    } else if (_i == 1) {
        trim(l, 0, false);
        run_us(200000);
    } else {
        write_one(l, 1, 0, 64, true);
    }
    wop_start(l, &w, 1, 20, 1, false);
    run_s(1);
    (void)listed_digest();
    OK(kv_flush(l->at.cs->kv));
    OK(vfs_tree_remove(l->at.cs->vfs, FILES_DIR)); /* as the next merge would */
    for (int start = 0; start < 2; start++) {
        restart(start ? SIM_LOSS_ALL : SIM_LOSS_NONE);
        count_anew(l);
        verify_all(l);
    }
}
END_TEST

/* A merge has stored the history chunk's row with its stubs, but not yet the live chunk's, which still says that those blocks are lent. */
START_TEST(replay_over_a_newer_history)
{
    const struct chunk_key key = key_of(1);
    uint8_t bytes[CHUNK_KEY_BYTES];
    struct kv_value row = {0};

    begin(1);
    place_first_write(LENT);
    chunk_key_put(bytes, 'c', &key);
    OK(kv_get(l->at.cs->kv, slice_of(bytes, sizeof bytes), &row));
    seal(1, 0, BLOCKS_PER_CHUNK);
    (void)listed_digest();
    kv_batch_put(l->at.cs->batch, slice_of(bytes, sizeof bytes), slice_of(row.data, row.len));
    kv_value_free(&row);
    OK(cs_index_commit(l->at.cs));
    OK(kv_flush(l->at.cs->kv));
    restart(SIM_LOSS_NONE);
    count_anew(l);
    verify_all(l);
    ck_assert_uint_eq(usage().files, 0);
}
END_TEST

/* The only trace of the chunk is its marker (0 and 1), or the SEAL in the journal (2). */
START_TEST(a_lost_row_is_not_a_hole)
{
    begin(1);
    l->as_stubs = true;
    write_one(l, 0, 0, 10, false);
    l->as_stubs = false;
    write_one(l, 1, 0, 64, false);
    if (_i == 1) {
        snapshot(l);
        write_one(l, 1, 0, 64, false);
        seal(3, 0, 64);
    }
    rest(l);
    seal(2, 0, 64);
    if (_i < 2)
        rest(l);
    run_s(5);
    ck_assert_uint_eq(usage().files, 0);
    salvage_request(l->at.cs);
    stop_store(l, SIM_LOSS_NONE);
    sim_disk_reopen(disk);
    OK(kv_mem_spoil(sim_disk_vfs(disk), "store/kv", slice_of("c\0\0\0\0\0\0\0\0\0\7\0\0\0\1", 15), slice_of("c\0\1", 3)));
    start_store(l);
    ck_assert_uint_eq(index_word("mt", 0), 7);
    chunk_store_gap_listed(l->at.cs, 0);
    OK(chunk_store_gap_close(l->at.cs, 0, false));
    ck_assert_uint_eq(unknown_blocks(l, 1, (uint32_t)_i % 2), BLOCKS_PER_CHUNK);
    ck_assert_uint_eq(unknown_blocks(l, 2, 0), 0);
    ck_assert_uint_eq(stats().stubs, 10);
    rest(l);
}
END_TEST

static void note_wake(void *woken)
{
    *(bool *)woken = true;
}

START_TEST(only_losing_a_stub_is_work)
{
    struct span_list *list;
    bool listed = false;

    begin(1);
    write_one(l, 0, 0, 64, false);
    rest(l);
    list = span_list_open(l->at.cs, false, note_wake, &listed);
    seal(1, 0, 64);
    rest(l);
    ck_assert(!listed);
    trim(l, 0, false);
    rest(l);
    ck_assert(listed);
    span_list_close(list);
}
END_TEST

START_TEST(crash_anywhere)
{
    const char *more = getenv("TC_SEEDS");

    for (uint64_t seed = more ? strtoull(more, NULL, 10) : 6; seed > 0; seed--) {
        begin(seed_offset() + seed);
        for (int i = 0; i < 6; i++) {
            one_life(l);
            start_store(l);
            verify_all(l);
        }
        for (uint64_t seq = 1; seq <= l->seq; seq++)
            seal(seq, 0, BLOCKS_PER_CHUNK);
        rest(l);
        restart(SIM_LOSS_NONE); /* The sweep finds the orphans of a life that recorded nothing only after the next one. */
        run_s(15);
        chunk_store_sweep_all(l->at.cs); /* as a scrub does */
        count_anew(l);
        verify_all(l);
        ck_assert_msg(!stats().blocks && !usage().blocks && !usage().files, "seed %lu leaves %lu blocks, of which %lu are in use", seed,
                      usage().blocks, stats().blocks);
        l->n_kept = 0;
        trim(l, 0, true);
        count_anew(l);
        ck_assert_uint_eq(stats().stubs, 0);
    }
}
END_TEST

static void teardown(void)
{
    life_free(TAKE(l));
}

int main(void)
{
    const struct {
        const TTest *test;
        int variants;
    } cases[] = {{frees_each_place, 2 * PLACES}, {power_fails_at_each_point, PLACES}, {late_seal, 2}, {formats, 1},
                 {copies_replace_only_corrupt_bytes, 3}, {purge_and_copy_into_the_history, 1}, {data_for_quotas_but_not_for_the_disk, 1},
                 {seal_during_a_merge, 2}, {stubs_overtake_a_direct_write, 2}, {replay_over_a_newer_row, 3}, {replay_over_a_newer_history, 1},
                 {a_lost_row_is_not_a_hole, 3}, {only_losing_a_stub_is_work, 1}, {crash_anywhere, 1}};
    const char *only = getenv("TC_CASE");
    Suite *s = suite_create("chunk-stubs");
    TCase *tc = tcase_create("chunk-stubs");
    SRunner *sr;
    int failed;

    log_set_sink(lone_store_log, NULL);
    tcase_set_timeout(tc, 120);
    tcase_add_checked_fixture(tc, NULL, teardown);
    for (size_t i = 0; i < ARRAY_SIZE(cases); i++) {
        if (!only || strcmp(only, cases[i].test->name) == 0)
            tcase_add_loop_test(tc, cases[i].test, 0, cases[i].variants);
    }
    suite_add_tcase(s, tc);
    sr = srunner_create(s);
    srunner_run_all(sr, CK_ENV);
    failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return failed && !getenv("CK_TAP_LOG_FILE_NAME");
}
