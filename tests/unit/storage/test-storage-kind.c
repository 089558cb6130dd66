/* SPDX-License-Identifier: Apache-2.0 */
/* Tests how a storage node records the kind of its disk (PROTOCOL 23.1). */
#include "common/base/log.h"
#include "common/env/vfs_tree.h"
#include "common/wire/classes.h"
#include "common/wire/messages/disk_kind.h"
#include "unit/storage-world.h"

static struct world *w;
static struct sim_disk *disk;

static uint32_t reported(void)
{
    w->leader.kinds[1] = DISK_KINDS;
    world_run(w, 3000);
    return w->leader.kinds[1];
}

/* Cuts the node's power, and returns what it reports after it has detected @kind. */
static uint32_t restart(uint32_t kind)
{
    world_kill(w, 1);
    sim_disk_power_loss(disk, SIM_LOSS_ALL);
    w->disk_kind = kind;
    world_start(w, 1);
    return reported();
}

static int set_kind(uint64_t store, uint32_t kind)
{
    struct answer a;

    world_ask(w, 1, MSG_DISK_KIND, &(struct disk_kind_req){.store = store, .kind = kind}, NULL, &a);
    answer_free(&a);
    return a.status;
}

static void setup(void)
{
    w = world_new(1, 3);
    disk = sim_node_disk(w->s[1]);
    ck_assert_uint_eq(reported(), DISK_ANY);
    ck_assert_uint_eq(restart(DISK_HDD), DISK_HDD);
}

static void teardown(void)
{
    world_free(w);
}

START_TEST(only_a_new_disk_is_detected_again)
{
    ck_assert_uint_eq(restart(DISK_ANY), DISK_HDD);
    ck_assert_uint_eq(restart(DISK_SSD), DISK_HDD);
    ck_assert_int_eq(vfs_write_text(sim_disk_vfs(disk), "d", "damaged", "0\n"), 0);
    world_kill(w, 1);
    world_start(w, 1);
    ck_assert_uint_eq(reported(), DISK_HDD);
    ck_assert_uint_eq(w->leader.aside_of[1], 1);
    world_kill(w, 1);
    sim_disk_erase(disk);
    world_start(w, 1);
    ck_assert_uint_eq(reported(), DISK_SSD);
}
END_TEST

START_TEST(corruption_never_changes_the_kind)
{
    static const char *const copies[] = {"d/disk-kind.0", "d/disk-kind.1"};

    ck_assert_int_eq(set_kind(w->leader.stores[1], DISK_SSD), 0);
    ck_assert(sim_disk_flip(disk, copies[_i], 9, 1));
    ck_assert_uint_eq(restart(DISK_HDD), DISK_SSD);
    ck_assert(sim_disk_flip(disk, copies[!_i], 9, 1));
    ck_assert_uint_eq(restart(DISK_HDD), DISK_SSD);
    ck_assert(sim_disk_flip(disk, copies[0], 9, 1) && sim_disk_flip(disk, copies[1], 9, 1));
    ck_assert_uint_eq(restart(DISK_HDD), DISK_ANY);
    ck_assert_int_eq(set_kind(w->leader.stores[1], DISK_SSD), 0);
    ck_assert_uint_eq(reported(), DISK_SSD);
    ck_assert_uint_eq(restart(DISK_HDD), DISK_SSD);
}
END_TEST

START_TEST(a_refusal_changes_nothing)
{
    ck_assert_int_eq(set_kind(w->leader.stores[1], DISK_ANY), -TC_E_INVAL);
    ck_assert_int_eq(set_kind(w->leader.stores[1], DISK_KINDS), -TC_E_INVAL);
    ck_assert_int_eq(set_kind(w->leader.stores[2], DISK_SSD), -TC_E_WRONG_STORE);
    sim_disk_fail(disk, SIM_DISK_WRITE, 0, -TC_E_NOSPC);
    ck_assert_int_eq(set_kind(w->leader.stores[1], DISK_SSD), -TC_E_NOSPC);
    ck_assert_uint_eq(reported(), DISK_HDD);
    ck_assert(!w->fatal[1]);
    ck_assert_uint_eq(restart(DISK_SSD), DISK_HDD);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("storage-kind");
    TCase *tc = tcase_create("storage-kind");
    SRunner *r = srunner_create(s);

    log_set_sink(world_quiet, NULL);
    tcase_set_timeout(tc, 60);
    tcase_add_checked_fixture(tc, setup, teardown);
    tcase_add_test(tc, only_a_new_disk_is_detected_again);
    tcase_add_loop_test(tc, corruption_never_changes_the_kind, 0, 2);
    tcase_add_test(tc, a_refusal_changes_nothing);
    suite_add_tcase(s, tc);
    srunner_run_all(r, CK_ENV);
    srunner_free(r);
    return 0;
}
