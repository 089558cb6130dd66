/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The levels of free space on which the leader and the storage nodes must agree (PROTOCOL 6.13 and 17.9). They derive from
 * store_tight_below(), the level at which users' writes start to displace the trash.
 */
#pragma once

#include "common/store/space_reserve.h"

/* Early expiry never frees more than it takes to reach this level. */
static inline uint64_t store_relieved_at(uint64_t capacity)
{
    return store_tight_below(capacity) / 2 * 3;
}

/* What users must have written to a node that is short of space before that costs any retained data. */
static inline uint64_t store_space_margin(uint64_t capacity)
{
    return store_tight_below(capacity) / 8;
}

/* While there is retained data that could expire early, the cluster's own copies stop at this level. */
static inline uint64_t store_copies_stop_at(uint64_t capacity)
{
    return store_tight_below(capacity) + store_space_margin(capacity);
}

/* A shipped log below this size never causes a backup. */
static inline uint64_t store_short_log_bytes(uint64_t capacity)
{
    return MIN(MAX(capacity / 256, UINT64_C(256) << 10), UINT64_C(64) << 20);
}

/* Whether most of the reserved space in @dir has been released. False if @vfs reserves none. It blocks. */
static inline bool space_reserve_is_spent(struct vfs *vfs, const char *dir, uint64_t capacity)
{
    return vfs->ops->make_room && space_reserve_held(vfs, dir) < space_reserve_size(capacity) / 2;
}

#define RESERVE_CHECK_NS (10 * NS_PER_S)
#define RESERVE_CHECKS_FAILED 6U /* A reserve that is missing in so many consecutive checks is reported. */
