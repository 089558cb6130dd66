/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks of the invariants of long-lived structures. A check takes time in proportion to its structure, so only the simulator and the
 * sanitizer builds run it, between two steps of the loop. It changes nothing, and returns the first condition that does not hold, or NULL.
 * As with ASSERT(), no input of a peer, a user or a disk may be able to violate such a condition.
 */
#pragma once

#include "common/base/base.h"

#ifdef TC_CHECK_INVARIANTS
#define CHECKS_INVARIANTS true
#else
#define CHECKS_INVARIANTS false
#endif

#define REQUIRE(condition)     \
    do {                       \
        if (!(condition))      \
            return #condition; \
    } while (0)

/* Includes the result of another @check in this one. */
#define REQUIRE_ALL_OF(check)             \
    do {                                  \
        const char *violation_ = (check); \
                                          \
        if (violation_)                   \
            return violation_;            \
    } while (0)

/* In a sanitizer build, this runs @check and aborts the process if it fails. */
#define ASSERT_INVARIANTS(check)                                      \
    do {                                                              \
        const char *violation_ = CHECKS_INVARIANTS ? (check) : NULL;  \
                                                                      \
        if (violation_)                                               \
            tc_assert_fail(violation_, __FILE__, __LINE__, __func__); \
    } while (0)
