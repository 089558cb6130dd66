/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Numbers the distinct replica sets of placement groups, because messages list each set once and refer to it by number. A new table has
 * about one set for each storage node, and every rebuild or rebalancing adds more, so finding a set must not search the others.
 */
#pragma once

#include "common/wire/map.h"

struct map_sets { /* All zero is the empty table. */
    struct map_pg *items; /* a copy of the first group that had each set */
    uint32_t n, cap;
    uint32_t *slots; /* a hash table with 2 * cap slots, each 0 or the number of a set plus 1 */
};

/* Returns the number of the group's replicas and quorums. New sets are numbered consecutively from 0. */
uint32_t map_sets_number(struct map_sets *sets, const struct map_pg *pg);
/* Stores the sets in @msg, with memory from @a. */
void map_sets_to_msg(const struct map_sets *sets, struct replication target, struct wire_arena *a, struct cluster_map *msg);
void map_sets_fini(struct map_sets *sets);
