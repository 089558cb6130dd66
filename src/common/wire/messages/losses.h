/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The lost data that an administrator has acknowledged (PROTOCOL 4.18). LOSSES_ACKNOWLEDGE replaces the whole list with the entry
 * CMD_LOSSES. Storage nodes fetch it with LOSSES when the reply to a heartbeat has another stamp than theirs.
 */
#pragma once

#include "common/wire/schema.h"

#define LOSS_RANGES_MAX 4096u

/* The chunks from `first` to `last` of one inode. */
#define LOSS_RANGE(F, S, L) F(u64, ino, 1, true) F(u32, first, 2, false) F(u32, last, 3, false)
WIRE_DECLARE(loss_range, LOSS_RANGE)

#define LOSS_LIST(F, S, L) \
    L(loss_range, ranges, 1, false) /* ascending and disjoint */ \
    F(u64, stamp, 2, false)         /* The state machine gives each list a new one. It is 0 before the first. */
WIRE_DECLARE(loss_list, LOSS_LIST)

static inline bool loss_list_is_valid(const struct loss_list *l)
{
    for (uint32_t i = 0; i < l->ranges.n; i++) {
        const struct loss_range *r = &l->ranges.items[i];

        if (r->first > r->last || (i && (r[-1].ino > r->ino || (r[-1].ino == r->ino && r[-1].last >= r->first))))
            return false;
    }
    return l->ranges.n <= LOSS_RANGES_MAX;
}

/* Whether the list has any of the chunks from @first to @last. */
static inline bool loss_list_overlaps(const struct loss_list *l, uint64_t ino, uint32_t first, uint32_t last)
{
    const struct loss_range *r = l->ranges.items;
    const uint32_t at = LOWER_BOUND(i, l->ranges.n, r[i].ino < ino || (r[i].ino == ino && r[i].last < first));

    return at < l->ranges.n && r[at].ino == ino && r[at].first <= last;
}
