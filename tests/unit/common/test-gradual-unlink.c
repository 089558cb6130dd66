/* SPDX-License-Identifier: Apache-2.0 */
/* Tests that the real vfs frees a large file in steps, but never one that somebody can still read. */
#include <check.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/env/vfs.h"

enum { SIZE = 40 << 20 };

static char dir[] = "/tmp/tercet-unlink-XXXXXX";
static int witness; /* An O_PATH descriptor shows the size of the file, but does not count as having it open. */

static void setup(void)
{
    int fd;

    ck_assert(mkdtemp(dir) && chdir(dir) == 0);
    fd = open("file", O_WRONLY | O_CREAT, 0600);
    ck_assert(fd >= 0 && posix_fallocate(fd, 0, SIZE) == 0 && close(fd) == 0);
    witness = open("file", O_PATH);
}

static void teardown(void)
{
    ck_assert(close(witness) == 0 && rmdir(dir) == 0);
}

static off_t size_after_unlink(const char *name)
{
    struct stat st;

    ck_assert_int_eq(vfs_unlink(vfs_posix(), name), 0);
    ck_assert_int_eq(vfs_unlink(vfs_posix(), name), -TC_E_NOENT);
    ck_assert_int_eq(fstat(witness, &st), 0);
    return st.st_size;
}

START_TEST(shrinks_only_with_its_last_name)
{
    ck_assert(link("file", "hard") == 0 && symlink("file", "symbolic") == 0);
    ck_assert_int_eq(size_after_unlink("symbolic"), SIZE);
    ck_assert_int_eq(size_after_unlink("file"), SIZE);
    ck_assert_int_le(size_after_unlink("hard"), SIZE / 8);
}
END_TEST

START_TEST(open_file_stays_whole)
{
    int fd = open("file", O_RDONLY);

    ck_assert_int_eq(size_after_unlink("file"), SIZE);
    ck_assert_int_eq(close(fd), 0);
}
END_TEST

START_TEST(mapped_file_stays_whole)
{
    int fd = open("file", O_RDONLY);
    void *map = mmap(NULL, SIZE, PROT_READ, MAP_SHARED, fd, 0);

    ck_assert(map != MAP_FAILED && close(fd) == 0);
    ck_assert_int_eq(size_after_unlink("file"), SIZE);
    ck_assert_int_eq(munmap(map, SIZE), 0);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("gradual-unlink");
    TCase *tc = tcase_create("gradual-unlink");
    SRunner *sr = srunner_create(s);
    int failed;

    tcase_set_timeout(tc, 120);
    tcase_add_checked_fixture(tc, setup, teardown);
    tcase_add_test(tc, shrinks_only_with_its_last_name);
    tcase_add_test(tc, open_file_stays_whole);
    tcase_add_test(tc, mapped_file_stays_whole);
    suite_add_tcase(s, tc);
    srunner_set_fork_status(sr, CK_FORK);
    srunner_run_all(sr, CK_ENV);
    failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return getenv("CK_TAP_LOG_FILE_NAME") ? 0 : failed != 0;
}
