/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the chunk store's direct I/O on real filesystems, some of which may not support it. Data written from aligned or unaligned memory
 * must be stored correctly, and ordinary reads and writes of the file must work afterwards.
 */
#include <check.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "storage/chunks/chunk_impl.h"

static const char *const dirs[] = {"/var/tmp", "/tmp", "/dev/shm"};

static void write_and_read(const char *dir, size_t shift)
{
    char *path = tc_asprintf("%s/tercet-test-past-%d", dir, getpid());
    uint8_t *memory = tc_aligned(DISK_ALIGN, CHUNK_SIZE + DISK_ALIGN), *data = memory + shift, *seen = tc_malloc(CHUNK_SIZE);
    struct vfs *v = vfs_posix();
    struct direct_io p = {0};
    struct vfs_file *f;

    for (size_t i = 0; i < CHUNK_SIZE; i++)
        data[i] = (uint8_t)(i * 7 + i / 4096);
    direct_io_open(&p);
    ck_assert_int_eq(vfs_open(v, path, VFS_RDWR | VFS_CREATE | VFS_DIRECT, &f), 0);
    for (int round = 0; round < 2; round++) /* the second takes the memory of the first */
        ck_assert_int_eq(direct_io_write(&p, f, data, CHUNK_SIZE - 2 * BLOCK_SIZE, 2ul * BLOCK_SIZE), 0);
    ck_assert_int_eq(vfs_sync(f), 0);
    ck_assert_int_eq(vfs_pread(f, seen, 1001, 2 * BLOCK_SIZE + 33), 1001);
    ck_assert_mem_eq(seen, data + 33, 1001);
    ck_assert_int_eq(vfs_pwrite(f, "odd", 3, 5), 0);
    ck_assert_int_eq(vfs_pread(f, seen, CHUNK_SIZE, 0), CHUNK_SIZE);
    ck_assert_mem_eq(seen + 5, "odd", 3);
    ck_assert_mem_eq(seen + 2ul * BLOCK_SIZE, data, CHUNK_SIZE - 2 * BLOCK_SIZE);
    vfs_close(f);
    ck_assert_int_eq(vfs_unlink(v, path), 0);
    direct_io_close(&p);
    free(memory);
    free(seen);
    free(path);
}

START_TEST(from_any_memory)
{
    if (access(dirs[_i], W_OK) < 0)
        return;
    write_and_read(dirs[_i], 0);
    write_and_read(dirs[_i], 24);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("past");
    TCase *tc = tcase_create("past");
    SRunner *sr = srunner_create(s);
    int failed;

    tcase_add_loop_test(tc, from_any_memory, 0, ARRAY_SIZE(dirs));
    suite_add_tcase(s, tc);
    srunner_run_all(sr, CK_ENV);
    failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return getenv("CK_TAP_LOG_FILE_NAME") ? 0 : failed != 0;
}
