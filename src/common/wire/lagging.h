/* SPDX-License-Identifier: Apache-2.0 */
/* The placement and holder groups in which a storage node cannot be counted on, as it lists them in a heartbeat (PROTOCOL 6.16). */
#pragma once

#include "common/base/base.h"

#define LAGGING_MAX 64u /* A node with more such groups counts in none. */

struct lagging {
    uint64_t groups[LAGGING_MAX]; /* in ascending order */
    uint32_t n;
    bool overflow;
};

static inline bool lagging_has(const struct lagging *l, uint64_t group)
{
    const uint32_t at = LOWER_BOUND(i, l->n, l->groups[i] < group);

    return at < l->n && l->groups[at] == group;
}

static inline void lagging_add(struct lagging *l, uint64_t group)
{
    uint32_t at = l->n;

    if (lagging_has(l, group))
        return;
    l->overflow = l->overflow || l->n == LAGGING_MAX;
    if (l->overflow)
        return;
    for (l->n++; at > 0 && l->groups[at - 1] > group; at--)
        l->groups[at] = l->groups[at - 1];
    l->groups[at] = group;
}
