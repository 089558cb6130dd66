/* SPDX-License-Identifier: Apache-2.0 */
/* Tests how a storage node finds the disks below a mount in a mock sysfs tree, and how it reads the output of smartctl. */
#include <check.h>
#include <string.h>
#include <unistd.h>

#include "common/host/block_device.h"
#include "common/status/disk_monitor.h"

static const char layout[] =
    "set -e; mkdir -p dev/block class/block fs/btrfs/one/devices fs/btrfs/two/devices; top=$PWD\n"
    "list() { ln -s $top/$1 class/block; ln -s $top/$1 dev/block/$2; }\n"
    "device() { d=$1; mkdir -p $d/slaves; list $1 $2; shift 2; for below; do ln -s $top/$below $d/slaves; done; }\n"
    "partition() { mkdir $1; touch $1/partition; list $1 $2; }\n"
    "device sda 8:0; partition sda/sda1 8:1; partition sda/sda2 8:2; device sdb 8:16; device sdc 8:32; device sdd 8:48\n"
    "device dm-0 253:0 sda/sda1 sda/sda2; mkdir dm-0/dm; echo vg-data >dm-0/dm/name\n"
    "device md0 9:0 sda/sda2 sdb; partition md0/md0p1 259:0; device dm-1 253:1 md0/md0p1\n"
    "for d in sda sdb sdd md0 dm-1; do mkdir $d/queue; echo 0 >$d/queue/rotational; done; echo 1 >sdb/queue/rotational\n"
    "ln -s $top/dm-0 $top/sdc fs/btrfs/one/devices; ln -s $top/sdd fs/btrfs/two/devices\n";
static const struct {
    const char *dev, *type, *source, *expected;
    enum disk_kind kind;
} mounts[] = {
    {"8:16", "xfs", "/dev/sdb", "/dev/sdb: /dev/sdb", DISK_HDD},
    {"8:2", "ext4", "/dev/root", "/dev/sda2: /dev/sda", DISK_SSD},
    {"253:0", "ext4", "/dev/mapper/vg-data", "/dev/mapper/vg-data: /dev/sda", DISK_SSD},
    {"253:1", "ext4", "/dev/mapper/on-raid", "/dev/mapper/on-raid: /dev/sda /dev/sdb", DISK_HDD},
    {"0:40", "btrfs", "/dev/sdc", "/dev/sdc: /dev/sda /dev/sdc", DISK_ANY},
    {"0:40", "btrfs", "/dev/mapper/vg-data", "/dev/mapper/vg-data: /dev/sda /dev/sdc", DISK_ANY},
    {"0:41", "btrfs", "/dev/sdd", "/dev/sdd: /dev/sdd", DISK_SSD},
    {"0:42", "zfs", "tank/data", "tank/data:", DISK_ANY},
    {"0:43", "tmpfs", "tmpfs", "-:", DISK_ANY},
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

START_TEST(finds_disks)
{
    static struct mountinfo m;
    struct block_stack s;
    char text[200];
    int n;

    snprintf(m.dev, sizeof m.dev, "%s", mounts[_i].dev);
    snprintf(m.type, sizeof m.type, "%s", mounts[_i].type);
    snprintf(m.source, sizeof m.source, "%s", mounts[_i].source);
    block_stack_of_mount(top, &m, &s);
    n = snprintf(text, sizeof text, "%s:", s.device ? s.device : "-");
    for (size_t i = 0; i < s.n_disks; i++)
        n += snprintf(text + n, sizeof text - (size_t)n, " %s", s.disks[i]);
    ck_assert_str_eq(text, mounts[_i].expected);
    ck_assert_int_eq(disk_kind_of_stack(top, &s), mounts[_i].kind);
    block_stack_fini(&s);
}
END_TEST

START_TEST(only_a_failure_outlasts_silence)
{
    static const char *const silent[] = {NULL, "", "[", "{\"smart_status\": {\"passed\": 1}}", "{\"smartctl\": {\"exit_status\": 2}}"};
    struct node_disk d = {0};

    for (size_t i = 0; i < ARRAY_SIZE(silent); i++) {
        disk_read_smart(&d, "{\"model_name\": \"A\\u001b\", \"serial_number\": \"1\", \"smart_status\": {\"passed\": true}}");
        ck_assert(d.verdict == DISK_VERDICT_PASSED && strcmp(d.model, "A?") == 0);
        disk_read_smart(&d, silent[i]);
        ck_assert(d.verdict == DISK_VERDICT_UNKNOWN && strcmp(d.serial, "1") == 0);
        disk_read_smart(&d, "{\"serial_number\": \"1\", \"smart_status\": {\"passed\": false}}");
        disk_read_smart(&d, silent[i]);
        ck_assert_int_eq(d.verdict, DISK_VERDICT_FAILING);
    }
    disk_read_smart(&d, "{\"scsi_model_name\": \"B\", \"serial_number\": \"2\"}");
    ck_assert(d.verdict == DISK_VERDICT_UNKNOWN && strcmp(d.model, "B") == 0);
}
END_TEST

START_TEST(heat_alone_is_no_failure)
{
    static const enum disk_verdict by_warnings[] = {DISK_VERDICT_PASSED, DISK_VERDICT_FAILING, DISK_VERDICT_TEMPERATURE,
                                                    DISK_VERDICT_FAILING, DISK_VERDICT_FAILING};
    struct node_disk d = {0};

    for (unsigned warnings = 0; warnings < ARRAY_SIZE(by_warnings); warnings++) {
        char *output = tc_asprintf("{\"smart_status\": {\"passed\": %s, \"nvme\": {\"value\": %u}}}", warnings ? "false" : "true",
                                   warnings);

        disk_read_smart(&d, output);
        ck_assert_int_eq(d.verdict, by_warnings[warnings]);
        free(output);
    }
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("devices");
    TCase *all = tcase_create("all");
    SRunner *runner = srunner_create(suite);

    tcase_add_unchecked_fixture(all, create_tree, delete_tree);
    tcase_add_loop_test(all, finds_disks, 0, (int)ARRAY_SIZE(mounts));
    tcase_add_test(all, only_a_failure_outlasts_silence);
    tcase_add_test(all, heat_alone_is_no_failure);
    suite_add_tcase(suite, all);
    srunner_run_all(runner, CK_ENV);
    srunner_free(runner);
    return 0;
}
