/* SPDX-License-Identifier: Apache-2.0 */
/*
 * At a released feature level, this state machine must produce the very rows that the release does, or the metadata servers of a cluster
 * would diverge during an upgrade. This test generates logs (fsm-workload.h), and compares the state hashes along the way with those that
 * release 0.4.0 has computed. It also checks the standing of every inode, at those levels and at the newest one.
 *
 * A mismatch means that a change needs a feature level. Never record the hashes again to get past one. After a release, add rows for its
 * levels, with the hashes that this test reports for them in the release's source.
 */
#include <check.h>
#include <inttypes.h>
#include <stdlib.h>

#include "meta/quota/quota.h"
#include "meta/versions/versions.h"
#include "unit/seed-offset.h"
#include "unit/fsm/fsm-workload.h"

enum { STEPS = 1500, STEPS_PER_CHECK = 10, NEWEST_RUNS = 3 };

/* The level rises evenly from `from` to `to` during the first half of a log. */
static const struct recorded {
    uint32_t from, to;
    uint64_t seed, hash;
} logs[] = {
    {1, 1, 1, 0xa97fbf068f3d4674},
    {16, 16, 2, 0x2600ea3f5d3743ff},
    {20, 20, 3, 0x423ea1df7ca95720},
    {21, 21, 4, 0x60b54e9862f5b505},
    {22, 22, 5, 0xaee0615c8b88f464},
    {23, 23, 6, 0x3cd2611c02c10764},
    {24, 24, 7, 0x3845fc9e6bf1faad},
    {25, 25, 8, 0xdb8968adcb54f008},
    {26, 26, 9, 0x83d187ee5f1cca7d},
    {1, 26, 10, 0x40990721e1326fd9},
    {16, 26, 11, 0x4192e1f75c90fc4e},
};

static struct world w;

/* Returns a hash of the result of every step, and of the states along the way. */
static uint64_t run(const struct recorded *log)
{
    uint32_t level = log->from;
    uint64_t hash = 0;

    workload_begin(&w, log->seed, level);
    for (uint32_t step = 1; step <= STEPS; step++) {
        if (level < log->to && (level - log->from) * STEPS < 2 * (log->to - log->from) * step)
            workload_raise(++level);
        hash = hash * 1000003 + (uint64_t)tc_error_to_wire(workload_step());
        if (step % STEPS_PER_CHECK)
            continue;
        hash = hash * 1000003 + fsm_state_hash(w.f);
        world_check_standing(&w);
        ck_assert_pstr_eq(fsm_versions_mismatch(w.f), NULL);
    }
    ck_assert_uint_eq(fsm_counting(w.f) ? 0 : fsm_usage_mismatch(w.f), 0);
    world_close(&w);
    return hash;
}

START_TEST(released_levels_give_the_same_state)
{
    const struct recorded *log = &logs[_i];
    const uint64_t hash = run(log);

    ck_assert_msg(hash == log->hash, "the log of levels %" PRIu32 " to %" PRIu32 " has the hash 0x%016" PRIx64, log->from, log->to, hash);
    if (log == &logs[ARRAY_SIZE(logs) - 1])
        ck_assert_pstr_eq(workload_unexercised(), NULL);
}
END_TEST

START_TEST(every_inode_has_a_holder_at_the_newest_level)
{
    (void)run(&(struct recorded){.from = _i ? LEVEL_NOW : LEVEL_RECOVER, .to = LEVEL_NOW, .seed = seed_offset() + 100 + (uint64_t)_i});
}
END_TEST

int main(void)
{
    Suite *s = suite_create("fsm-released");
    TCase *tc = tcase_create("logs");
    SRunner *sr;
    int failed;

    tcase_set_timeout(tc, 120);
    tcase_add_loop_test(tc, released_levels_give_the_same_state, 0, ARRAY_SIZE(logs));
    tcase_add_loop_test(tc, every_inode_has_a_holder_at_the_newest_level, 0, NEWEST_RUNS);
    suite_add_tcase(s, tc);
    sr = srunner_create(s);
    srunner_set_fork_status(sr, CK_NOFORK); /* The last log checks what all of them have exercised. */
    srunner_run_all(sr, CK_ENV);
    failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
