/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state machine's part in changing the replication factor and the quorums of a running cluster (PROTOCOL 6.9). A log entry sets the new
 * values as the *target*. The placement planner then converts the placement groups one by one, and each group keeps its old quorums until
 * its transition is complete.
 *
 * These functions also tell the planner which transitions are allowed. That includes *narrowing* a group, which temporarily removes its
 * members that are down (PROTOCOL 6.11). For a restore of the metadata, they decode the groups in a dump, undo narrowing, and determine the
 * feature level that the storage nodes' map requires.
 */
#pragma once

#include "common/wire/messages/replication.h"
#include "common/wire/narrowed_sets.h"
#include "meta/fsm/fsm.h"

/* The target, which new replica sets get. fsm_genesis() has the same values. */
struct replication fsm_replication(const struct fsm *f);
/* The number of placement groups that have a replica set with other values. A change is in progress until it is 0. */
uint32_t fsm_unconverted(const struct fsm *f);
/* The lowest replication factor of any placement group, or 0 if there are none. */
uint32_t fsm_fewest_replicas(const struct fsm *f);
/* Whether @pg may start a transition to a set of @n_next nodes. */
bool fsm_may_move_to(const struct fsm *f, const struct map_pg *pg, uint32_t n_next);
/* Whether @pg may start a transition to only @n_next of its own members (PROTOCOL 6.11). */
bool fsm_may_narrow_to(const struct fsm *f, const struct map_pg *pg, uint32_t n_next);
/* The map epoch at which a group of the table last changed. */
uint64_t fsm_pg_changed(const struct fsm *f, uint32_t pg);
/* Decodes the group with the fewest replicas in a row of a dump whose header has @g. Returns false if the row has no placement group. */
bool fsm_row_pg(const struct genesis *g, struct slice key, struct slice value, struct map_pg *ret);
/* The feature level that a restore needs to adopt the nodes' encoded map. @g is the restored state's, or NULL if it is not known. */
uint32_t fsm_adoption_level(const struct genesis *g, struct wire_bin stores_map);

/* The rest is for the state machine itself. */
int op_replication(struct fsm *f, const struct replication_req *cmd);
/* Turns the narrowed groups (PROTOCOL 6.11) of a restored table into ordinary undersized ones. The caller saves the groups. */
void narrowing_forget(struct fsm *f);
void replication_set(struct fsm *f, struct replication to); /* The caller saves the groups. */
