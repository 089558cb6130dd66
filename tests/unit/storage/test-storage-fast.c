/* SPDX-License-Identifier: Apache-2.0 */
/* Tests a storage node with a fast device (PROTOCOL 6.10). Node 1 has two simulated disks, which fail and lose power independently. */
#include <inttypes.h>
#include <stdio.h>

#include "common/base/log.h"
#include "common/env/vfs_tree.h"
#include "common/store/space_reserve.h"
#include "datadir/identity.h"
#include "unit/storage-world.h"
#include "storage/chunks/chunk_store.h"

#define MIB (UINT64_C(1) << 20)

enum { HDD, SSD, DISKS };
static struct world *w;
static struct sim_disk *disks[DISKS];
static struct vfs *ballast; /* of the data disk, if the node is to have ballast */
static int fatal;

static int open_mem(void *arg TC_UNUSED, struct env *env, const char *path, struct kv **ret_kv)
{
    return kv_open_mem(env_vfs(env), path, ret_kv);
}

static void on_fatal(void *arg TC_UNUSED, int err, const char *why TC_UNUSED)
{
    fatal = err;
}

/* @crashes, unless it is NULL, stops working after @steps operations. */
static int start_crashing(const char *fast, struct sim_disk *crashes, uint64_t steps)
{
    static const char *const metas[] = {"tcp://m:1"};
    struct storage_config cfg = {.node = 1, .dir = "d", .fast = fast, .fast_vfs = sim_disk_vfs(disks[SSD]), .listen = "tcp://s1:1",
                                 .metas = metas, .n_metas = 1, .kv_open = open_mem, .journal.segment_bytes = MIB, .fatal = on_fatal};
    struct env *env = sim_node_boot(w->s[1]);

    fatal = 0;
    sim_disk_reopen(disks[SSD]);
    if (ballast)
        env->vfs = ballast;
    if (crashes)
        sim_disk_crash_after(crashes, steps);
    return storage_server_open(env, &cfg, &w->server[1]);
}

static void start(const char *fast)
{
    ck_assert_int_eq(start_crashing(fast, NULL, 0), 0);
    world_settle(w);
}

/* The test may use the disks afterwards. */
static void kill_node(void)
{
    sim_disk_freeze(disks[SSD]);
    world_kill(w, 1);
    for (int i = 0; i < DISKS; i++)
        sim_disk_reopen(disks[i]);
}

static void cut_power(enum sim_loss how)
{
    kill_node();
    for (int i = 0; i < DISKS; i++) {
        sim_disk_power_loss(disks[i], how);
        sim_disk_reopen(disks[i]);
    }
}

static void on_stopped(void *arg)
{
    *(bool *)arg = true;
}

static void stop_node(void)
{
    bool stopped = false;

    storage_server_stop(w->server[1], on_stopped, &stopped);
    world_run(w, 500);
    ck_assert(stopped);
    kill_node();
}

static struct identity identity(void)
{
    struct identity id = {0};

    ck_assert_int_eq(identity_peek(sim_disk_vfs(disks[HDD]), "d", &id), 0);
    return id;
}

static size_t count_names(int disk, const char *dir)
{
    struct vfs_names names;
    size_t n = vfs_names(sim_disk_vfs(disks[disk]), dir, &names) == 0 ? names.n : 0;

    vfs_names_free(&names);
    return n;
}

static struct chunk_store_stats stats(void)
{
    struct chunk_store_stats st;

    chunk_store_stats(storage_server_chunks(w->server[1]), &st);
    return st;
}

/* Only node 1 runs, so no replica can repair what it loses. It has data in a chunk file, in the index and in the journal. */
static void setup(void)
{
    log_set_sink(world_quiet, NULL);
    w = world_new(1, 3);
    ballast = NULL;
    disks[HDD] = sim_node_disk(w->s[1]);
    disks[SSD] = sim_disk_new(2);
    ck_assert_int_eq(vfs_make_dir(sim_disk_vfs(disks[SSD]), "a"), 0);
    ck_assert_int_eq(vfs_make_dir(sim_disk_vfs(disks[SSD]), "b"), 0);
    world_kill(w, 2);
    world_kill(w, 3);
    ck_assert_int_eq(world_write(w, 1, 10, 0, 0, 40, 1, 1, 0), 0);
    ck_assert_int_eq(world_write(w, 1, 11, 0, 0, 2, 1, 1, 0), 0);
    storage_server_checkpoint(w->server[1]);
    world_run(w, 1000);
    ck_assert_int_eq(world_write(w, 1, 12, 0, 0, 1, 1, 1, 0), 0);
    kill_node();
}

static void expect_data(void)
{
    world_expect(w, 1, 10, 0, 0, 40, 1, 1);
    world_expect(w, 1, 11, 0, 0, 2, 1, 1);
    world_expect(w, 1, 12, 0, 0, 1, 1, 1);
}

static void teardown(void)
{
    world_free(w);
    space_reserve_free(ballast);
    sim_disk_free(disks[SSD]);
}

static void expect_only_in(const char *place)
{
    struct identity id = identity();

    ck_assert_str_eq(id.home.dir, place ? place : "");
    ck_assert_int_eq(count_names(HDD, "d/journal") + count_names(HDD, "d/kv") > 0, !place);
    ck_assert_uint_eq(count_names(SSD, "a") + count_names(SSD, "b"), place ? 1 : 0);
    expect_data();
}

/* Power fails at every step of each kind of move and of a plain start. The move is then either resumed or called off. */
START_TEST(interrupted_moves)
{
    static const char *const moves[][2] = {{NULL, "a"}, {"a", "b"}, {"a", NULL}, {"a", "a"}};
    const char *from = moves[_i / DISKS][0], *to = moves[_i / DISKS][1];
    struct sim_disk *disk = disks[_i % DISKS];
    bool crashed = true;
    unsigned round;

    for (round = 0; crashed; round++) {
        const char *then = round % 2 ? from : to;
        int r;

        start(from);
        ck_assert_int_eq(world_write(w, 1, 13, 0, 0, 1, 1, round + 1, 0), 0);
        kill_node();
        r = start_crashing(to, disk, round / 2);
        crashed = sim_disk_frozen(disk);
        ck_assert(r == 0 || crashed);
        cut_power(round % 3 ? SIM_LOSS_RANDOM : SIM_LOSS_ALL);
        start(then);
        expect_only_in(then);
        world_expect(w, 1, 13, 0, 0, 1, 1, round + 1);
        kill_node();
    }
    ck_assert_uint_gt(round, 20);
}
END_TEST

static void copy_tree(struct vfs *vfs, const char *from, const char *to)
{
    struct vfs_file *in, *out;
    struct vfs_names names;
    uint64_t size;

    if (vfs_names(vfs, from, &names) == 0) {
        ck_assert_int_eq(vfs_mkdir(vfs, to), 0);
    } else {
        ck_assert_int_eq(vfs_open(vfs, from, VFS_RDONLY, &in), 0);
        ck_assert_int_eq(vfs_open(vfs, to, VFS_RDWR | VFS_CREATE, &out), 0);
        ck_assert_int_eq(vfs_size(in, &size), 0);
        void *bytes = tc_malloc(size + 1);

        ck_assert(vfs_pread(in, bytes, size, 0) == (int64_t)size && vfs_pwrite(out, bytes, size, 0) == 0);
        free(bytes);
        vfs_close(in);
        vfs_close(out);
    }
    for (size_t i = 0; i < names.n; i++) {
        char *a = tc_asprintf("%s/%s", from, names.list[i]), *b = tc_asprintf("%s/%s", to, names.list[i]);

        copy_tree(vfs, a, b);
        free(a);
        free(b);
    }
    vfs_names_free(&names);
}

/* Exchanges the half on @disk with the directory @other. */
static void exchange(int disk, const char *other)
{
    struct vfs *vfs = sim_disk_vfs(disks[disk]);
    const char *half = disk == SSD ? "a" : "d";

    ck_assert(vfs_rename(vfs, half, "t") == 0 && vfs_rename(vfs, other, half) == 0 && vfs_rename(vfs, "t", other) == 0);
}

static void expect_refusal(const char *fast)
{
    uint64_t hdd = sim_disk_hash(disks[HDD]), ssd = sim_disk_hash(disks[SSD]);

    ck_assert_int_eq(start_crashing(fast, NULL, 0), -TC_E_STALE);
    kill_node();
    ck_assert(sim_disk_hash(disks[HDD]) == hdd && sim_disk_hash(disks[SSD]) == ssd);
}

/* Either half is copied before the move, between two runs, just before a stop, or some seconds before a crash. */
START_TEST(stale_half)
{
    enum { BEFORE_MOVE, BETWEEN_RUNS, BEFORE_STOP, BEFORE_CRASH };
    int disk = _i % DISKS, when = _i / DISKS;

    if (when != BEFORE_MOVE)
        start("a");
    if (when == BETWEEN_RUNS)
        kill_node();
    copy_tree(sim_disk_vfs(disks[disk]), disk == SSD ? "a" : "d", "copy");
    if (when <= BETWEEN_RUNS)
        start("a");
    ck_assert_int_eq(world_write(w, 1, 13, 0, 0, 40, 1, 1, 0), 0);
    world_run(w, when == BEFORE_CRASH ? 5500 : 0);
    if (when == BEFORE_STOP)
        stop_node();
    else
        kill_node();
    exchange(disk, "copy");
    expect_refusal("a");
    if (disk == SSD) {
        expect_refusal("b");
        expect_refusal(NULL);
    }
    exchange(disk, "copy");
    start("a");
    expect_only_in("a");
    world_expect(w, 1, 13, 0, 0, 40, 1, 1);
}
END_TEST

/* An empty data directory becomes another store, which leaves the old fast half alone. Neither store accepts the other's half. */
START_TEST(missing_data_disk_and_swapped_halves)
{
    struct vfs *ssd = sim_disk_vfs(disks[SSD]);
    char own[64], other[64];

    snprintf(own, sizeof own, "a/store-%016" PRIx64, identity().store);
    start("a");
    kill_node();
    ck_assert_int_eq(vfs_mkdir(sim_disk_vfs(disks[HDD]), "empty"), 0);
    exchange(HDD, "empty");
    ck_assert_int_eq(start_crashing("a", NULL, 0), 0);
    kill_node();
    snprintf(other, sizeof other, "a/store-%016" PRIx64, identity().store);
    exchange(HDD, "empty");
    ck_assert(vfs_rename(ssd, own, "a/kept") == 0 && vfs_rename(ssd, other, own) == 0);
    expect_refusal("a");
    ck_assert(vfs_rename(ssd, own, other) == 0 && vfs_rename(ssd, "a/kept", own) == 0);
    start("a");
    expect_data();
}
END_TEST

START_TEST(mounted_elsewhere_while_running)
{
    start("a");
    exchange(SSD, "b");
    world_run(w, 2000);
    ck_assert_int_eq(fatal, -TC_E_AGAIN);
    kill_node();
    expect_refusal("a");
    start("b");
    expect_only_in("b");
}
END_TEST

START_TEST(impossible_moves_leave_the_node_running)
{
    start("absent");
    expect_only_in(NULL);
    kill_node();
    sim_disk_set_limit(disks[SSD], MIB / 2);
    start("a");
    expect_only_in(NULL);
}
END_TEST

static const struct vfs_ops *honest_ops;

static int write_wrongly(struct vfs_file *f, const struct iovec *iov, int n, uint64_t off)
{
    uint8_t wrong = *(const uint8_t *)iov[0].iov_base ^ 1;
    int r = honest_ops->pwritev(f, iov, n, off);

    return r == 0 && iov[0].iov_len > BLOCK_SIZE ? honest_ops->pwritev(f, &(struct iovec){&wrong, 1}, 1, off) : r;
}

START_TEST(a_corrupt_copy_does_not_replace_the_original)
{
    struct vfs *ssd = sim_disk_vfs(disks[SSD]);
    struct vfs_ops faulty = *ssd->ops;

    honest_ops = ssd->ops;
    faulty.pwritev = write_wrongly;
    ssd->ops = &faulty;
    start("a");
    ssd->ops = honest_ops;
    expect_only_in(NULL);
}
END_TEST

START_TEST(appends_spare_the_data_disk)
{
    uint64_t flushes, ops;

    start("a");
    flushes = sim_disk_flushes(disks[HDD]);
    for (uint32_t i = 0; i < 1000; i++)
        ck_assert_int_eq(world_write(w, 1, 13, i / BLOCKS_PER_CHUNK, i % BLOCKS_PER_CHUNK, 1, 1, i + 1, 0), 0);
    world_run(w, 15000);
    ck_assert_uint_le(sim_disk_flushes(disks[HDD]) - flushes, 20);
    ops = sim_disk_ops(disks[HDD]) + sim_disk_ops(disks[SSD]);
    world_run(w, 20000);
    ck_assert_uint_eq(sim_disk_ops(disks[HDD]) + sim_disk_ops(disks[SSD]), ops);
}
END_TEST

/* Another program fills either device to the last byte. */
START_TEST(either_device_is_full)
{
    sim_disk_set_limit(disks[HDD], 256 * MIB);
    sim_disk_set_limit(disks[SSD], 64 * MIB);
    ballast = space_reserve_new(sim_disk_vfs(disks[HDD]), "d");
    start("a");
    ck_assert(stats().total == 256 * MIB && stats().free > 180 * MIB);
    sim_disk_others(disks[_i], true);
    world_run(w, 1000);
    ck_assert(w->leader.flags[1] & STORE_FULL);
    ck_assert_int_eq(stats().fast_limits, _i == SSD);
    ck_assert_int_eq(world_write(w, 1, 13, 0, 0, 1, 1, 1, 0), -TC_E_BACKPRESSURE);
    world_run(w, 6000);
    ck_assert_int_eq(world_write(w, 1, 13, 0, 0, 1, 1, 1, 0), -TC_E_NOSPC);
    kill_node();
    sim_disk_others(disks[_i], true);
    start("a");
    expect_data();
    sim_disk_others(disks[_i], false);
    world_run(w, 1000);
    ck_assert_int_eq(world_write(w, 1, 13, 0, 0, 1, 1, 1, 0), 0);
    ck_assert(stats().free > 180 * MIB && w->leader.flags[1] == 0 && fatal == 0);
}
END_TEST

/* Once small files have nearly filled the fast device, a little free space on it does not make the whole data disk available again. */
START_TEST(small_files_limit_the_room)
{
    sim_disk_set_limit(disks[HDD], 4096 * MIB);
    sim_disk_set_limit(disks[SSD], 128 * MIB);
    start("a");
    for (uint32_t i = 0; i < 200; i++)
        ck_assert_int_eq(world_write(w, 1, 100 + i, 0, 0, 16, 1, 1, 0), 0);
    stop_node();
    start("a");
    world_run(w, 65000);
    ck_assert_uint_eq(stats().fast_room, 0);
    sim_disk_others(disks[SSD], true);
    world_run(w, 1000);
    sim_disk_others(disks[SSD], false);
    world_run(w, 1000);
    ck_assert_uint_gt(stats().fast_room, stats().fast_free);
    ck_assert_uint_lt(stats().fast_room, stats().free / 10);
}
END_TEST

START_TEST(either_device_dies_while_idle)
{
    start("a");
    world_run(w, 15000);
    ck_assert(!stats().disk_error);
    sim_disk_break(disks[_i], SIM_DISK_READ, -TC_E_IO);
    world_run(w, 65000);
    ck_assert(w->leader.flags[1] & STORE_DISK_ERROR);
}
END_TEST

START_TEST(a_busy_journal_does_not_hide_a_hung_data_disk)
{
    start("a");
    ck_assert_int_eq(world_write(w, 1, 10, 0, 0, 1, 1, 2, 0), 0);
    sim_disk_slow(disks[HDD], SIM_DISK_SYNC, 60 * NS_PER_S);
    storage_server_checkpoint(w->server[1]);
    for (uint64_t i = 1; i <= 30; i++) {
        ck_assert_int_eq(world_write(w, 1, 13, 0, 0, 1, 1, i, 0), 0);
        world_run(w, 100);
    }
    ck_assert(w->leader.flags[1] & STORE_DISK_ERROR);
}
END_TEST

int main(void)
{
    const struct {
        const TTest *test;
        int variants;
    } tests[] = {
        {interrupted_moves, 4 * DISKS},
        {stale_half, 4 * DISKS},
        {missing_data_disk_and_swapped_halves, 1},
        {mounted_elsewhere_while_running, 1},
        {impossible_moves_leave_the_node_running, 1},
        {a_corrupt_copy_does_not_replace_the_original, 1},
        {appends_spare_the_data_disk, 1},
        {either_device_is_full, DISKS},
        {small_files_limit_the_room, 1},
        {either_device_dies_while_idle, DISKS},
        {a_busy_journal_does_not_hide_a_hung_data_disk, 1},
    };
    Suite *s = suite_create("storage-fast");
    TCase *tc = tcase_create("fast");
    SRunner *r;
    int failed;

    tcase_set_timeout(tc, 120);
    tcase_add_checked_fixture(tc, setup, teardown);
    for (unsigned i = 0; i < ARRAY_SIZE(tests); i++)
        tcase_add_loop_test(tc, tests[i].test, 0, tests[i].variants);
    suite_add_tcase(s, tc);
    r = srunner_create(s);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed != 0;
}
