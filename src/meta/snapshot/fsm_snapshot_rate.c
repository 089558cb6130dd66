/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rations the snapshot numbers (PROTOCOL 13.21). A number is a generation, of which an epoch has room for 16.7 million, and none is ever
 * used twice. A cluster starts with an allowance of several million and earns one more with each minute of its age.
 *
 * The age is that of the root directory, which a restore preserves, so this needs no state of its own.
 */
#include "meta/snapshot/snapshot_rate.h"

#include "meta/snapshot/snapshot_int.h"

#define MINUTE_NS (60 * NS_PER_S)
#define EARNED_MAX (SNAPSHOTS_EVER - NUMBERS_FOR_ROOT)
#define PRECEDENCE_MAX ((NUMBERS_FOR_ROOT - NUMBERS_FOR_SCHEDULES) / 2) /* so that no schedule takes the numbers that are left for root */

static_assert(EARNED_MAX >= 20 * 366 * 24 * 60, "the numbers last for 20 years");

static uint64_t minutes_between(uint64_t from, uint64_t to)
{
    return (to - MIN(from, to)) / MINUTE_NS;
}

static uint32_t left_of(struct fsm *f, uint64_t allowance, uint64_t now)
{
    const struct inode *root = fsm_inode_get(f, INO_ROOT);
    uint64_t limit = allowance + (root ? MIN(minutes_between(root->btime, now), (uint64_t)EARNED_MAX) : 0);

    return (uint32_t)(limit - MIN(limit, (uint64_t)fsm_snapshots_made(f)));
}

uint32_t fsm_numbers_left(struct fsm *f, enum number_allowance allowance, uint64_t now)
{
    return left_of(f, allowance, now);
}

bool schedule_has_number(struct fsm *f, uint64_t last, uint64_t now)
{
    return left_of(f, NUMBERS_FOR_SCHEDULES + MIN(minutes_between(last, now), (uint64_t)PRECEDENCE_MAX), now) > 0;
}
