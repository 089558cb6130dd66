/* SPDX-License-Identifier: Apache-2.0 */
/* For tests that compare the cost of the same work at two sizes. CPU time does not include the time that other programs run. */
#pragma once

#include <check.h>
#include <time.h>

#include "common/base/base.h"

static inline uint64_t thread_cpu_ns(void)
{
    struct timespec ts;

    ck_assert_int_eq(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &ts), 0);
    return (uint64_t)ts.tv_sec * NS_PER_S + (uint64_t)ts.tv_nsec;
}

/* The cheapest of five calls. */
static inline uint64_t least_cpu_ns(void (*work)(void *arg), void *arg)
{
    uint64_t least = UINT64_MAX;

    for (int i = 0; i < 5; i++) {
        uint64_t before = thread_cpu_ns(), took;

        work(arg);
        took = thread_cpu_ns() - before;
        least = MIN(least, took);
    }
    return least;
}
