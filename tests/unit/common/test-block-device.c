/* SPDX-License-Identifier: Apache-2.0 */
/* Tests how a storage node finds the block device whose statistics show that its volume is busy, using a mock sysfs tree. */
#include <check.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/base.h"
#include "common/host/block_device.h"

static const char layout[] =
    "set -e; mkdir by-name\n"
    "device() { d=$1; shift; mkdir -p $d/slaves; ln -s ../$d by-name; for below; do ln -s ../../$below $d/slaves; done; }\n"
    "partition() { mkdir $1; touch $1/partition; ln -s ../$1 by-name; }\n"
    "device sda; partition sda/sda1; partition sda/sda2; device sdb\n"
    "device crypt sda/sda1; device volume crypt; device thin volume sda/sda2\n"
    "device md0 sda/sda2 sdb; partition md0/md0p1; device on-raid md0/md0p1\n";
static const char *const bases[][2] = {
    {"by-name/sdb", "/sdb"},  {"by-name/sda2", "/sda"}, {"by-name/volume", "/sda"},
    {"by-name/thin", "/sda"}, {"by-name/md0", "/md0"},  {"by-name/on-raid", "/md0"},
};
static char top[] = "/tmp/tercet-test-XXXXXX";

static void create_tree(void)
{
    ck_assert(mkdtemp(top) && chdir(top) == 0 && system(layout) == 0);
}

static void delete_tree(void)
{
    char *command = tc_asprintf("rm -r %s", top);

    ck_assert_int_eq(system(command), 0);
    free(command);
}

START_TEST(finds_base)
{
    char *base = block_device_base(bases[_i][0]);

    ck_assert_pstr_eq(base ? strrchr(base, '/') : NULL, bases[_i][1]);
    free(base);
}
END_TEST

START_TEST(no_device)
{
    ck_assert_ptr_null(block_device_base("by-name/tmpfs"));
}
END_TEST

int main(void)
{
    Suite *s = suite_create("block-device");
    TCase *tc = tcase_create("block-device");
    SRunner *sr = srunner_create(s);

    tcase_add_unchecked_fixture(tc, create_tree, delete_tree);
    tcase_add_loop_test(tc, finds_base, 0, (int)ARRAY_SIZE(bases));
    tcase_add_test(tc, no_device);
    suite_add_tcase(s, tc);
    srunner_run_all(sr, CK_ENV);
    srunner_free(sr);
    return 0;
}
