/* SPDX-License-Identifier: Apache-2.0 */
/* The rule that decides whether a quota's hard or soft limit applies, for the state machine, the command line and the gateway. */
#pragma once

#include "common/wire/schema.h"

/* The limit that is enforced at @now, or 0 for none. A soft limit counts once it has been exceeded for the grace period. */
static inline uint64_t quota_limit_at(uint64_t now, uint64_t hard, uint64_t soft, uint64_t over_since)
{
    return soft && over_since && now >= over_since + QUOTA_GRACE_NS && (!hard || soft < hard) ? soft : hard;
}
