/* SPDX-License-Identifier: Apache-2.0 */
/* The delay before background work is retried, which doubles with each failure in a row. */
#pragma once

#include "common/base/base.h"

struct backoff_rule {
    uint32_t first_ms, max_ms;
    uint32_t step_ms; /* added with each doubling */
};

/* Zero it after a success. */
struct backoff {
    uint32_t delay_ms; /* after the last failure */
    uint32_t failures; /* in a row */
};

/* Records a failure, and returns the delay in nanoseconds. */
static inline uint64_t backoff_fail(struct backoff *b, struct backoff_rule rule)
{
    b->delay_ms = (uint32_t)MIN(MAX(2 * (uint64_t)b->delay_ms + rule.step_ms, (uint64_t)rule.first_ms), (uint64_t)rule.max_ms);
    b->failures += b->failures < UINT32_MAX;
    return b->delay_ms * NS_PER_MS;
}
