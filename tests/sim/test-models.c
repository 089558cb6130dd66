/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The models of the simulation against a filesystem that is right by construction: never a complaint. And against
 * one that errs in one way: always a complaint, within a few seeds. Same seed, same trace.
 */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>

#include "sim/checks/holdings.h"
#include "sim/fake.h"
#include "sim/nemesis.h"
#include "sim/workload.h"
#include "unit/seed-offset.h"

static bool run(uint64_t seed, uint32_t wrong, uint64_t *ret_trace, char *ret_why)
{
    struct cluster_options o = {.seed = seed, .n_meta = 1, .n_store = 1, .n_client = 3, .n_actor = 3, .n = 1, .w = 1,
                                .r = 1, .pg_count = 1, .duration_ns = 5 * NS_PER_S, .settle_ns = 60 * NS_PER_S, .strike = 8,
                                .ttl_ms = 3000, .faults = FAULT_KILL_CLIENT | FAULT_CLOCK, .work = WORK_USUAL};
    struct cluster *c;
    struct workload *w;
    struct nemesis *n;
    bool ok;

    fake_reset(seed, wrong);
    c = cluster_new(&o);
    w = workload_new(c);
    n = nemesis_new(c);
    if (cluster_start(c) && workload_setup(w)) {
        uint64_t end = sim_now(c->s) + o.duration_ns;

        workload_start(w);
        nemesis_start(n, end);
        cluster_run_until(c, end);
        c->stopping = true;
        if (!cluster_run(c, end + o.settle_ns, workload_ended) && !c->failed)
            workload_say_who_waits(c, "after the faults");
        if (!c->failed)
            (void)workload_verify(w); /* what it found is in the cluster */
    }
    ok = !c->failed;
    ck_assert(!ok || c->n_ops > 100);
    *ret_trace = sim_trace(c->s);
    snprintf(ret_why, 1024, "%s", c->why);
    nemesis_free(n);
    cluster_free(c);
    workload_free(w);
    return ok;
}

START_TEST(right)
{
    uint64_t trace, again;
    char why[1024];

    ck_assert_msg(run(seed_offset() + (uint64_t)_i, 0, &trace, why), "seed %d: %s", _i, why);
    ck_assert(run(seed_offset() + (uint64_t)_i, 0, &again, why));
    ck_assert_uint_eq(trace, again);
}
END_TEST

START_TEST(wrong)
{
    uint64_t trace;
    char why[1024];
    unsigned found = 0;

    for (uint64_t seed = 100; seed < 110 && !found; seed++)
        found += !run(seed, 1u << _i, &trace, why);
    ck_assert_msg(found, "error %d is not noticed", _i);
}
END_TEST

/* Nodes 0 to 2 are on one machine, and the first two share a device. Nodes 3 and 4 are on another, and the last two in one rack. */
START_TEST(losses_survived)
{
    static const struct {
        struct holdings held;
        int survives[UNITS];
    } cases[] = {
        {{.copies = 0x29}, {2, 2, 2, 2}},
        {{.copies = 0x61}, {1, 2, 2, 2}},
        {{.copies = 0x07}, {0, 0, 1, 2}},
        {{0, 1, {{4, {2, 4, 8, 16, 32, 64}}}}, {1, 1, 2, 2}},
        {{0, 1, {{4, {1, 2, 4, 8, 32, 64}}}}, {0, 0, 1, 2}},
        {{0, 1, {{4, {1 | 16, 2, 4, 8, 32, 64}}}}, {1, 1, 2, 2}}, /* A former holder makes up for a crowded group ... */
        {{16, 1, {{4, {1, 2, 4, 8, 32, 64}}}}, {1, 1, 2, 3}},     /* ... and so does a replica. */
        {{0, 1, {{2, {1 | 8 | 32}}}}, {-1, -1, -1, -1}},          /* Copies of one fragment do not help ... */
        {{0, 2, {{2, {1}}, {2, {0, 8}}}}, {-1, -1, -1, -1}},      /* ... and nor do fragments of different stripes. */
    };
    struct cluster *c = cluster_new(&(struct cluster_options){
        .n_store = 7, .hardware = {{1, 1, true, 0}, {1, 1, true, 0}, {1, 1, false, 0}, {2, 2, false, 0}, {2, 2, false, 0},
                                   {3, 3, false, 0}, {3, 4, false, 0}}});

    for (size_t i = 0; i < ARRAY_SIZE(cases); i++) {
        for (enum unit kind = 0; kind < UNITS; kind++) {
            const int found = survived_losses(c, &cases[i].held, kind, 7);

            ck_assert_msg(found == cases[i].survives[kind], "case %zu survives the loss of %d %s", i, found, unit_names[kind]);
        }
    }
    cluster_free(c);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("models");
    TCase *tc = tcase_create("models");
    SRunner *sr = srunner_create(s);
    const char *n = getenv("TC_WORLD_SEEDS");
    int failed;

    tcase_set_timeout(tc, 60);
    tcase_add_loop_test(tc, right, 1, 1 + (n ? atoi(n) : 4));
    tcase_add_loop_test(tc, wrong, 0, 8);
    tcase_add_test(tc, losses_survived);
    suite_add_tcase(s, tc);
    srunner_run_all(sr, CK_ENV);
    failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return getenv("CK_TAP_LOG_FILE_NAME") ? 0 : failed != 0;
}
