/* SPDX-License-Identifier: Apache-2.0 */
/* The queue and the back-off of a storage node's background work. */
#include <check.h>
#include <stdlib.h>

#include "sim/sim_rng.h"
#include "storage/background/backoff.h"
#include "storage/background/work_queue.h"

enum { ITEMS = 200 };

struct item {
    struct queue_place place;
    bool queued;
    unsigned priority;
    uint64_t due, arrival;
};

static struct item *expected_next(struct item *items, uint64_t now)
{
    struct item *best = NULL;

    for (struct item *it = items; it < items + ITEMS; it++) {
        if (!it->queued || it->due > now)
            continue;
        if (!best || it->priority < best->priority ||
            (it->priority == best->priority && (it->due < best->due || (it->due == best->due && it->arrival < best->arrival))))
            best = it;
    }
    return best;
}

static struct item *move_all(struct work_queue *q, struct item *from)
{
    struct item *to = tc_calloc(ITEMS, sizeof(*to));

    for (unsigned i = 0; i < ITEMS; i++) {
        to[i] = from[i];
        work_queue_relocate(q, &from[i].place, &to[i].place);
    }
    free(from);
    return to;
}

START_TEST(the_queue_agrees_with_a_scan)
{
    struct item *items = tc_calloc(ITEMS, sizeof(*items));
    struct work_queue q = {0};
    struct sim_rng rng = sim_stream((uint64_t)_i, 0, 0);
    uint64_t now = 100;

    for (uint64_t step = 0; step < 20000; step++) {
        struct item *it = &items[sim_below(&rng, ITEMS)], *next;
        const unsigned priority = (unsigned)sim_below(&rng, WORK_PRIORITIES);
        const uint64_t due = now - 20 + sim_below(&rng, 40);
        uint64_t first = UINT64_MAX;

        if (sim_below(&rng, 3)) {
            if (!it->queued || it->priority != priority || MAX(it->due, now) != MAX(due, now))
                *it = (struct item){it->place, true, priority, MAX(due, now), step};
            work_queue_put(&q, &it->place, priority, due, now);
        } else {
            it = sim_below(&rng, 2) && expected_next(items, now) ? expected_next(items, now) : it;
            it->queued = false;
            work_queue_remove(&q, &it->place);
        }
        ck_assert(work_queue_has(&it->place) == it->queued);
        now += sim_below(&rng, 10) == 0;
        if (step % 1000 == 0)
            items = move_all(&q, items);
        next = expected_next(items, now);
        ck_assert(work_queue_next(&q, now) == (next ? &next->place : NULL));
        for (it = items; it < items + ITEMS; it++)
            first = it->queued ? MIN(first, it->due) : first;
        ck_assert(work_queue_due(&q) == first);
    }
    work_queue_fini(&q);
    free(items);
}
END_TEST

START_TEST(delays_double_up_to_their_limit)
{
    const uint64_t plain_ms[] = {250, 500, 1000, 1500, 1500}, stepped_ms[] = {1000, 3000, 7000, 8000, 8000};
    struct backoff plain = {0}, stepped = {0};

    for (unsigned i = 0; i < ARRAY_SIZE(plain_ms); i++) {
        ck_assert_uint_eq(backoff_fail(&plain, (struct backoff_rule){.first_ms = 250, .max_ms = 1500}), plain_ms[i] * NS_PER_MS);
        ck_assert_uint_eq(backoff_fail(&stepped, (struct backoff_rule){.max_ms = 8000, .step_ms = 1000}), stepped_ms[i] * NS_PER_MS);
        ck_assert_uint_eq(plain.failures, i + 1);
    }
}
END_TEST

int main(void)
{
    Suite *s = suite_create("work-queue");
    TCase *tc = tcase_create("work-queue");
    SRunner *runner = srunner_create(s);
    int failed;

    tcase_add_loop_test(tc, the_queue_agrees_with_a_scan, 0, 3);
    tcase_add_test(tc, delays_double_up_to_their_limit);
    suite_add_tcase(s, tc);
    srunner_run_all(runner, CK_ENV);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
