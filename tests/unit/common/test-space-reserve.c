/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the reserved space on a server's disk: its size, that it is released for the journal and the database but not for user data, and
 * that it is allocated again afterwards. A disk that becomes full at any one write must not lose stored data.
 */
#include <check.h>
#include <stdio.h>

#include "common/base/log.h"
#include "common/store/space_reserve.h"
#include "sim/sim_disk.h"

#define MIB (UINT64_C(1) << 20)
#define DISK (16 * MIB)

static struct sim_disk *disk;
static struct vfs *v;

static void set_up(void)
{
    disk = sim_disk_new(1);
    sim_disk_set_limit(disk, DISK);
    ck_assert_int_eq(vfs_mkdir(sim_disk_vfs(disk), "own"), 0);
    v = space_reserve_new(sim_disk_vfs(disk), "own");
}

static void tear_down(void)
{
    space_reserve_free(v);
    sim_disk_free(disk);
}

static uint64_t room(void)
{
    uint64_t total, avail;

    ck_assert_int_eq(vfs_space(v, "own", &total, &avail), 0);
    ck_assert_uint_eq(total, DISK);
    return avail;
}

static uint64_t really_free(void)
{
    return DISK - sim_disk_used(disk);
}

/* Write @bytes into a new file, through @by. Returns the status. */
static int put(struct vfs *by, const char *path, int flags, uint64_t bytes)
{
    static const uint8_t data[4096] = {1};
    struct vfs_file *f = NULL;
    int r = vfs_open(by, path, VFS_RDWR | VFS_CREATE | flags, &f);

    for (uint64_t at = 0; r == 0 && at < bytes; at += sizeof data)
        r = vfs_pwrite(f, data, sizeof data, at);
    vfs_close(f);
    return r;
}

static void others_fill(void)
{
    ck_assert_int_eq(put(sim_disk_vfs(disk), "other", 0, DISK), -TC_E_NOSPC);
    ck_assert_uint_eq(really_free(), 0);
}

START_TEST(sizes)
{
    ck_assert_uint_eq(space_reserve_size(UINT64_C(1) << 40), 32 * MIB);
    ck_assert_uint_eq(space_reserve_size(512 * MIB), 32 * MIB);
    ck_assert_uint_eq(space_reserve_size(160 * MIB), 10 * MIB);
    ck_assert_uint_eq(space_reserve_size(1 * MIB), 64 << 10);
    ck_assert_uint_eq(space_reserve_size(1000), 0);
    /* Two flushes of what may gather, and as much again for the journal. */
    ck_assert_uint_le(2 * space_reserve_flush_at(512 * MIB), space_reserve_size(512 * MIB) / 2);
}
END_TEST

START_TEST(kept_back)
{
    ck_assert_uint_eq(room(), DISK); /* it is room to its owner ... */
    ck_assert_uint_eq(really_free(), DISK - MIB); /* ... and to nobody else */
    ck_assert_uint_eq(space_reserve_held(v, "own"), MIB);
    others_fill();
    ck_assert_uint_eq(room(), MIB);
    ck_assert_int_eq(put(v, "own/chunk", VFS_GROWS, 4096), -TC_E_NOSPC);
    ck_assert_uint_eq(room(), MIB);
    ck_assert_int_eq(put(v, "own/log", 0, MIB / 2), 0);
    ck_assert_uint_eq(room(), MIB / 2);
    ck_assert_int_eq(put(v, "own/log2", 0, MIB), -TC_E_NOSPC); /* there is an end to it */
    ck_assert_uint_eq(room(), 0);
    ck_assert_int_eq(vfs_unlink(v, "other"), 0);
    ck_assert_int_eq(vfs_sync_dir(v, "."), 0);
    (void)room();
    ck_assert_uint_eq(space_reserve_held(v, "own"), MIB);
}
END_TEST

START_TEST(room_for_a_flush)
{
    int made;

    (void)room();
    others_fill();
    ck_assert_int_eq(vfs_make_room(v, "own", 2 * MIB), -TC_E_NOSPC);
    ck_assert_uint_eq(space_reserve_held(v, "own"), MIB); /* not given up for nothing */
    made = vfs_make_room(v, "own", MIB / 4);
    ck_assert_int_ge(made, 0);
    ck_assert_uint_ge(really_free(), MIB / 4);
    ck_assert_int_eq(put(sim_disk_vfs(disk), "own/table", 0, MIB / 16), 0); /* past the ballast, as the index writes */
    vfs_room_used(v, made, MIB / 16);
    ck_assert_uint_eq(space_reserve_held(v, "own"), MIB - MIB / 16);
    ck_assert_uint_eq(really_free(), 0);
}
END_TEST

/* ---- a filesystem that does not show the space that was freed ---- */

static struct vfs_ops hiding_ops;
static const struct vfs_ops *plain_ops;

static int shows_nothing(struct vfs *under, const char *path, struct vfs_disk *ret)
{
    int r = plain_ops->disk(under, path, ret);

    ret->free = 0;
    return r;
}

static int allocates_nothing(struct vfs_file *f TC_UNUSED, uint64_t len TC_UNUSED)
{
    return -TC_E_NOSPC;
}

static void hide_free_space(void)
{
    (void)room();
    others_fill();
    plain_ops = sim_disk_vfs(disk)->ops;
    hiding_ops = *plain_ops;
    hiding_ops.disk = shows_nothing;
    sim_disk_vfs(disk)->ops = &hiding_ops;
}

/* This is how root sees ext4 within the blocks that are kept for it, and how anybody sees Btrfs before it has committed. */
START_TEST(hidden_space_is_used)
{
    int made;

    hide_free_space();
    made = vfs_make_room(v, "own", MIB / 4);
    ck_assert_int_eq(made, SPACE_RESERVE_FILES / 4);
    ck_assert_uint_ge(really_free(), MIB / 4);
    ck_assert_uint_eq(space_reserve_held(v, "own"), MIB - MIB / 4);
    for (unsigned i = 0; i < 2 * SPACE_RESERVE_FILES; i++) { /* Small flushes use up the pieces, but not their space. */
        vfs_room_used(v, made, 1);
        made = vfs_make_room(v, "own", MIB / 4);
        ck_assert_int_ge(made, 0);
    }
    ck_assert_int_eq(vfs_make_room(v, "own", 2 * MIB), -TC_E_NOSPC);
}
END_TEST

/* Another user cannot allocate those blocks of ext4. */
START_TEST(unusable_space_is_not_promised)
{
    hide_free_space();
    hiding_ops.allocate = allocates_nothing;
    ck_assert_int_eq(vfs_make_room(v, "own", MIB / 4), -TC_E_NOSPC);
    ck_assert_uint_ge(space_reserve_held(v, "own"), MIB / 2);
}
END_TEST

/* Two directories on one disk: neither takes what the other gave up for itself. */
START_TEST(side_by_side)
{
    struct vfs *second = space_reserve_new(sim_disk_vfs(disk), "second");
    uint64_t total, avail;

    ck_assert_int_eq(vfs_mkdir(sim_disk_vfs(disk), "second"), 0);
    (void)room();
    ck_assert_int_eq(vfs_space(second, "second", &total, &avail), 0);
    others_fill();
    ck_assert_int_ge(vfs_make_room(v, "own", MIB / 2), 0);
    ck_assert_int_ge(vfs_make_room(second, "second", MIB / 2), 0);
    ck_assert_uint_eq(really_free(), MIB);
    ck_assert_int_eq(vfs_space(second, "second", &total, &avail), 0);
    (void)room();
    ck_assert_uint_eq(really_free(), MIB);
    space_reserve_free(second);
}
END_TEST

/* Another life finds what the one before has left. */
START_TEST(found_again)
{
    (void)room();
    others_fill();
    space_reserve_free(v);
    v = space_reserve_new(sim_disk_vfs(disk), "own");
    ck_assert_int_eq(put(v, "own/log", 0, MIB), 0);
    ck_assert_uint_eq(space_reserve_held(v, "own"), 0);
}
END_TEST

/* Files run out, too. */
START_TEST(files)
{
    struct vfs_disk d = {.total = 100 * MIB, .free = 50 * MIB, .files_free = UINT64_MAX};

    ck_assert_uint_eq(vfs_disk_room(&d), 50 * MIB);
    d.files_free = 50;
    ck_assert_uint_eq(vfs_disk_room(&d), 50 * MIB);
    d.files_free = 7;
    ck_assert_uint_eq(vfs_disk_room(&d), 7 * MIB);
    d.files_free = 0;
    ck_assert_uint_eq(vfs_disk_room(&d), 0);
}
END_TEST

static void others_take_inodes(void)
{
    sim_disk_set_inodes(disk, 100);
    sim_disk_others_inodes(disk, true);
}

START_TEST(inodes_for_the_log)
{
    (void)room();
    others_take_inodes();
    ck_assert_uint_eq(room(), MIB);
    ck_assert_int_eq(vfs_mkdir(sim_disk_vfs(disk), "other"), -TC_E_NOSPC);
    ck_assert_int_eq(put(v, "own/chunk", VFS_GROWS, 4096), -TC_E_NOSPC);
    ck_assert_int_eq(put(v, "own/log", 0, 4096), 0);
    ck_assert_uint_eq(sim_disk_inodes_free(disk), 0);
    sim_disk_others_inodes(disk, false);
    ck_assert_int_eq(put(v, "own/chunk", VFS_GROWS, 4096), 0);
}
END_TEST

START_TEST(inodes_for_a_flush)
{
    int made;

    (void)room();
    ck_assert_int_eq(put(v, "own/old", VFS_GROWS, 4096), 0);
    others_take_inodes();
    made = vfs_make_room(v, "own", 10 * MIB); /* more than the ballast, but bytes are not what the disk lacks */
    ck_assert_int_ge(made, 0);
    ck_assert_uint_eq(sim_disk_inodes_free(disk), space_reserve_inodes_for(10 * MIB));
    ck_assert_int_eq(put(v, "own/new", VFS_GROWS, 4096), -TC_E_NOSPC);
    ck_assert_int_eq(put(v, "own/old", VFS_GROWS, 8192), 0);
    vfs_room_used(v, made, 0);
    ck_assert_uint_eq(space_reserve_held(v, "own"), MIB);
}
END_TEST

static void quiet(void *arg, const char *line)
{
    (void)arg;
    (void)line;
}

int main(void)
{
    Suite *s = suite_create("ballast");
    TCase *tc = tcase_create("ballast");
    SRunner *sr = srunner_create(s);
    int failed;

    tcase_add_checked_fixture(tc, set_up, tear_down);
    tcase_add_test(tc, sizes);
    tcase_add_test(tc, kept_back);
    tcase_add_test(tc, room_for_a_flush);
    tcase_add_test(tc, hidden_space_is_used);
    tcase_add_test(tc, unusable_space_is_not_promised);
    tcase_add_test(tc, side_by_side);
    tcase_add_test(tc, found_again);
    tcase_add_test(tc, files);
    tcase_add_test(tc, inodes_for_the_log);
    tcase_add_test(tc, inodes_for_a_flush);
    suite_add_tcase(s, tc);
    log_set_sink(quiet, NULL);
    srunner_run_all(sr, CK_ENV);
    failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return getenv("CK_TAP_LOG_FILE_NAME") ? 0 : failed != 0;
}
