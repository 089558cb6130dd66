/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deduplicates the replica sets of placement groups, because the cluster map message lists each distinct set once and refers to it by
 * number. A set here comprises a group's current storage nodes, those to which it is moving, and the quorums of both.
 *
 * The caller passes each group to map_sets_number(), and then has map_sets_to_msg() put the list into the message. A new cluster has about
 * one set for each storage node, and every rebuild or rebalancing adds more, so they are found through a hash table.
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
/* Stores the sets in @msg, with memory from @a. Quorums that equal the cluster's setting @target are omitted. */
void map_sets_to_msg(const struct map_sets *sets, struct replication target, struct wire_arena *a, struct cluster_map *msg);
void map_sets_fini(struct map_sets *sets);
