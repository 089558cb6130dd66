/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that the cost of comparing replicas depends on how much has changed and not on how much is stored (PROTOCOL 6.3 and 6.6). The cases
 * count the requests with which replicas compare and copy their chunks, and check that no difference is missed when the digests or the
 * change log cannot be used.
 */
#include "common/base/le.h"
#include "common/base/log.h"
#include "common/wire/messages/digests.h"
#include "sim/checks/digest_audit.h"
#include "unit/storage-world.h"

#define ALL ((int[]){1, 2, 3, 0})
#define FIRST_TWO ((int[]){1, 2, 0})
#define QUICK_MS 32000 /* long enough for one quick comparison */
#define FULL_MS 605000

static struct world *w;
static unsigned sent[CMD_GENESIS]; /* requests of storage nodes, by type */
static int earlier_release;        /* the node that does not know the comparison's requests, or 0 */

static uint64_t on_message(void *arg TC_UNUSED, struct sim_node *from, struct sim_node *to, struct buf *head)
{
    struct wire_header h;
    struct slice body;

    ck_assert_int_eq(wire_check_frame(slice_of(head->data, head->len), &h, &body), 0);
    if (h.kind != WIRE_REQUEST || from == w->c)
        return 0;
    sent[h.type]++;
    if (to == w->s[earlier_release] && (h.type == MSG_DIGESTS || h.type == MSG_RECENT_CHUNKS)) {
        struct buf *unknown = wire_encode_frame(&(struct wire_header){.kind = WIRE_REQUEST, .type = MSG_LOOKUP, .id = h.id}, NULL, NULL);

        memcpy(head->data, unknown->data, unknown->len);
        head->len = unknown->len;
        buf_unref(unknown);
    }
    return 0;
}

static void write_files(const int *nodes, uint64_t first, uint64_t count, uint32_t blocks, uint64_t epoch)
{
    for (; *nodes; nodes++) {
        for (uint64_t ino = first; ino < first + count; ino++)
            ck_assert_int_eq(world_write(w, *nodes, ino, 0, 0, blocks, epoch, 1, 0), 0);
    }
}

static void expect_files(int node, uint64_t first, uint64_t count, uint32_t blocks, uint64_t epoch)
{
    for (uint64_t ino = first; ino < first + count; ino++)
        world_expect(w, node, ino, 0, 0, blocks, epoch, epoch ? 1 : 0);
}

static void checkpoint(void)
{
    for (int node = 1; node <= 3; node++)
        storage_server_checkpoint(w->server[node]);
    world_run(w, 1000);
}

static void count_from_here(void)
{
    memset(sent, 0, sizeof sent);
}

static void restart(int node)
{
    if (w->server[node])
        world_kill(w, node);
    world_start(w, node);
    world_wait(w, world_caught_up);
}

/* The inodes 100 to 199 are on nodes 1 to 3. */
static void setup(void)
{
    w = world_new(1, 4);
    earlier_release = 0;
    sim_net_set_late(w->sim, on_message, NULL);
    write_files(ALL, 100, 100, 1, 1);
    checkpoint();
    count_from_here();
}

static void teardown(void)
{
    for (int node = 1; node <= STORES; node++) {
        for (uint32_t pg = 0; pg < PGS && w->server[node]; pg++)
            ck_assert(!digest_audit(storage_server_chunks(w->server[node]), pg).wrong);
    }
    world_free(w);
}

START_TEST(equal_replicas_list_nothing)
{
    world_run(w, QUICK_MS);
    ck_assert_uint_eq(sent[MSG_DIGESTS], 6); /* one from each replica to each other */
    write_files(ALL, 100, 10, 2, 2);         /* These are still in the journal at the restart. */
    restart(3);
    world_run(w, FULL_MS);
    ck_assert_uint_eq(sent[MSG_RECENT_CHUNKS] + sent[MSG_MANIFEST] + sent[MSG_READ], 0);
}
END_TEST

START_TEST(missed_write_is_repaired_soon)
{
    write_files(FIRST_TWO, 150, 1, 2, 2);
    world_run(w, QUICK_MS);
    expect_files(3, 150, 1, 2, 2);
    ck_assert_uint_eq(sent[MSG_MANIFEST], 0);
    ck_assert_uint_le(sent[MSG_RECENT_CHUNKS], 6);
    ck_assert_uint_le(sent[MSG_READ], 7); /* Each replica looks at two others, and one fetches. */
}
END_TEST

START_TEST(short_absence_lists_nothing)
{
    world_kill(w, 3);
    write_files(FIRST_TWO, 170, 60, 3, 2);
    restart(3);
    expect_files(3, 170, 60, 3, 2);
    ck_assert_uint_eq(sent[MSG_MANIFEST], 0);
}
END_TEST

START_TEST(long_absence_is_listed)
{
    world_kill(w, 3);
    write_files(FIRST_TWO, 200, 400, 1, 1);
    restart(3);
    expect_files(3, 200, 400, 1, 1);
    ck_assert_uint_gt(sent[MSG_MANIFEST], 0);
}
END_TEST

/* Newer changes hide the missed write from the quick comparisons, which give up after one attempt. */
START_TEST(old_difference_waits_for_a_full_comparison)
{
    write_files(FIRST_TWO, 99, 1, 1, 1);
    write_files(ALL, 200, 400, 1, 1);
    world_run(w, QUICK_MS);
    count_from_here();
    world_run(w, QUICK_MS);
    ck_assert_uint_eq(sent[MSG_RECENT_CHUNKS] + sent[MSG_MANIFEST], 0);
    expect_files(3, 99, 1, 1, 0);
    world_run(w, 2 * (uint64_t)QUICK_MS);
    expect_files(3, 99, 1, 1, 1);
}
END_TEST

/* The newest versions are the same everywhere. */
START_TEST(retained_version_is_a_difference)
{
    write_files(FIRST_TWO, 300, 1, 2, 1);
    write_files(ALL, 300, 1, 2, UINT64_C(1) << EPOCH_GEN_SHIFT | 2);
    world_run(w, QUICK_MS);
    world_expect_below(w, 3, 300, 0, 0, 2, 1, 1, 1);
    count_from_here();
    world_run(w, QUICK_MS);
    ck_assert_uint_eq(sent[MSG_RECENT_CHUNKS] + sent[MSG_MANIFEST], 0);
}
END_TEST

static bool third_has_a_digest(void *arg TC_UNUSED)
{
    return chunk_store_digest(storage_server_chunks(w->server[3]), map_pg_of(w->map, 300, 0), NULL) != 0;
}

/* The node restarts after it has found the corruption, and so forgets that it wanted to repair it. */
START_TEST(corrupt_block_is_a_difference)
{
    uint32_t pg = map_pg_of(w->map, 300, 0);
    struct read_item item = {.pg = pg, .pg_epoch = w->map->pgs[pg].epoch, .ino = 300, .count = 32, .data = true};
    char *path = tc_asprintf("d/data/%02x/%04x-12c-0-0.10001", pg, pg);
    struct answer answer;

    write_files(ALL, 300, 1, 32, 1);
    world_kill(w, 1);
    world_kill(w, 2);
    ck_assert(sim_disk_flip(sim_node_disk(w->s[3]), path, 5, 1));
    free(path);
    world_ask(w, 3, MSG_READ, &(struct read_req){.barrier = w->map->epoch, .items = {&item, 1}}, NULL, &answer);
    answer_free(&answer);
    storage_server_checkpoint(w->server[3]);
    world_run(w, 1000);
    world_kill(w, 3);
    for (int node = 1; node <= 3; node++)
        world_start(w, node);
    ck_assert(!third_has_a_digest(NULL));
    world_wait(w, third_has_a_digest);
    expect_files(3, 300, 1, 32, 1);
}
END_TEST

static void on_trimmed(struct chunk_trim_op *op TC_UNUSED, int status)
{
    ck_assert_int_eq(status, 0);
}

START_TEST(garbage_is_not_copied_back)
{
    for (int node = 1; node <= 3; node++) {
        struct chunk_trim_op op = {.ino = 120, .epoch = 2, .to = 1, .pg_count = PGS, .done = on_trimmed};

        ck_assert_int_eq(chunk_store_trim(storage_server_chunks(w->server[node]), &op), 0);
        world_run(w, QUICK_MS);
    }
    for (int node = 1; node <= 3; node++)
        expect_files(node, 120, 1, 1, 0);
}
END_TEST

START_TEST(missed_write_after_a_trim_is_repaired_early)
{
    for (int node = 1; node <= 3; node++) {
        struct chunk_trim_op op = {.ino = 120, .epoch = 2, .to = 1, .pg_count = PGS, .done = on_trimmed};

        ck_assert_int_eq(chunk_store_trim(storage_server_chunks(w->server[node]), &op), 0);
        world_run(w, 100);
    }
    write_files(FIRST_TWO, 120, 1, 1, 2);
    world_run(w, 4 * (uint64_t)QUICK_MS);
    expect_files(3, 120, 1, 1, 2);
}
END_TEST

START_TEST(peer_of_an_earlier_release_is_listed)
{
    earlier_release = 1;
    write_files((int[]){1, 0}, 300, 1, 1, 1);
    world_run(w, 3 * (uint64_t)QUICK_MS);
    ck_assert_uint_eq(sent[MSG_MANIFEST], 0);
    restart(3);
    expect_files(3, 300, 1, 1, 1);
}
END_TEST

/* Does to a stopped node's index what an earlier release would: it deletes a chunk and raises the file number, but leaves the digests. */
static void run_earlier_release(int node, uint8_t ino)
{
    const uint8_t row[19] = {'c', 0, (uint8_t)map_pg_of(w->map, ino, 0), [10] = ino};
    struct kv_value totals = {0};
    struct kv_batch *batch;
    uint8_t changed[32];
    struct kv *kv;

    ck_assert_int_eq(kv_open_mem(env_vfs(sim_node_boot(w->s[node])), "d/kv", &kv), 0);
    ck_assert_int_eq(kv_get(kv, slice_of("mt", 2), &totals), 0);
    memcpy(changed, totals.data, sizeof changed);
    kv_value_free(&totals);
    put64(changed + 24, get64(changed + 24) + 65536);
    batch = kv_batch_new(kv);
    kv_batch_del(batch, slice_of(row, sizeof row));
    kv_batch_put(batch, slice_of("mt", 2), slice_of(changed, sizeof changed));
    ck_assert_int_eq(kv_write(kv, batch), 0);
    ck_assert_int_eq(kv_flush(kv), 0);
    kv_batch_free(batch);
    kv_close(kv);
    sim_node_kill(w->s[node]);
}

START_TEST(rollback_discards_the_digests_once)
{
    world_kill(w, 3);
    run_earlier_release(3, 130);
    restart(3);
    expect_files(3, 100, 100, 1, 1);
    world_run(w, QUICK_MS);
    count_from_here();
    restart(3);
    ck_assert_uint_eq(sent[MSG_RECENT_CHUNKS] + sent[MSG_MANIFEST], 0);
}
END_TEST

/* Rows change before, at and after the position of a listing that is recounting the digest. */
START_TEST(recount_follows_writes)
{
    struct chunk_store *cs = storage_server_chunks(w->server[1]);
    struct chunk_digest page[4];
    uint64_t own, peers;
    bool eof = false;

    for (uint64_t epoch = 2; !eof; epoch++) {
        struct chunk_key after = epoch > 2 ? page[3].key : (struct chunk_key){0};
        uint32_t n = ARRAY_SIZE(page);

        ck_assert_int_eq(chunk_store_manifest(cs, 0, epoch > 2 ? &after : NULL, page, &n, &eof), 0);
        write_files(FIRST_TWO, 100, 100, 1, epoch);
    }
    own = chunk_store_digest(cs, 0, NULL);
    peers = chunk_store_digest(storage_server_chunks(w->server[2]), 0, NULL);
    ck_assert_uint_eq(own, peers);
}
END_TEST

static bool fourth_is_ready(void *arg TC_UNUSED)
{
    for (int pg = 0; pg < PGS; pg++) {
        if (w->leader.ready[4][pg] != w->leader.pgs[pg].epoch)
            return false;
    }
    return true;
}

static void rebuild_on_the_fourth(void)
{
    count_from_here();
    world_place(w, ALL, (int[]){1, 2, 4, 0});
    world_wait(w, fourth_is_ready);
}

START_TEST(small_chunks_are_rebuilt_in_batches)
{
    write_files(ALL, 200, 100, 16, 1);
    w->listings = 8 << 20;
    restart(4);
    rebuild_on_the_fourth();
    ck_assert_uint_le(sent[MSG_READ], 3 * (uintmax_t)PGS); /* One by one, 200 chunks take 800 requests. */
    expect_files(4, 100, 100, 1, 1);
    expect_files(4, 200, 100, 16, 1);
}
END_TEST

/* A batch must not take a part of a chunk for all of it. */
START_TEST(batches_leave_irregular_chunks)
{
    struct chunk_store *first = storage_server_chunks(w->server[1]);

    for (int node = 1; node <= 3; node++) {
        ck_assert_int_eq(world_write(w, node, 110, 0, 5, 1, 1, 2, 0), 0);          /* a hole */
        ck_assert_int_eq(world_write(w, node, 111, 0, 1, 1, 1, 2, WRITE_ZERO), 0); /* a zero marker at the end */
        ck_assert_int_eq(world_write(w, node, 112, 0, 1, 2, 1, 2, 0), 0);          /* two versions */
    }
    write_files(ALL, 113, 1, 1, UINT64_C(1) << EPOCH_GEN_SHIFT | 2); /* a retained version */
    w->listings = 8 << 20;
    restart(4);
    rebuild_on_the_fourth();
    for (uint32_t pg = 0; pg < PGS; pg++)
        ck_assert_uint_eq(digest_audit(storage_server_chunks(w->server[4]), pg).listing, digest_audit(first, pg).listing);
    world_expect(w, 4, 112, 0, 1, 2, 1, 2);
    world_expect_below(w, 4, 113, 0, 0, 1, 1, 1, 1);
}
END_TEST

int main(void)
{
    const TTest *cases[] = {equal_replicas_list_nothing, missed_write_is_repaired_soon, short_absence_lists_nothing, long_absence_is_listed,
                            old_difference_waits_for_a_full_comparison, retained_version_is_a_difference, garbage_is_not_copied_back,
                            missed_write_after_a_trim_is_repaired_early,
                            corrupt_block_is_a_difference, peer_of_an_earlier_release_is_listed, rollback_discards_the_digests_once,
                            recount_follows_writes, small_chunks_are_rebuilt_in_batches, batches_leave_irregular_chunks};
    Suite *suite = suite_create("storage-digests");
    SRunner *runner = srunner_create(suite);
    TCase *tcase = tcase_create("all");
    int failed;

    log_set_sink(world_quiet, NULL);
    tcase_set_timeout(tcase, 120);
    tcase_add_checked_fixture(tcase, setup, teardown);
    for (size_t i = 0; i < ARRAY_SIZE(cases); i++)
        tcase_add_test(tcase, cases[i]);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_ENV);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed && !getenv("CK_TAP_LOG_FILE_NAME");
}
