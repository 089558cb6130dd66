/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A seeded generator of log entries in which the features that retain data meet: names, hard links, the trash, trashed trees, versions,
 * clones, snapshots, quotas, owners and the reaper. Its operands come from the stored rows and not from listings, so the log depends only
 * on the seed and on the replicated state.
 *
 * test-fsm-released has the state hashes of these logs, so a change of the entries that are generated invalidates all of them.
 */
#pragma once

#include "unit/fsm-world.h"

/* Opens @w, and formats a cluster at the feature level @level. */
void workload_begin(struct world *w, uint64_t seed, uint32_t level);
/* Raises the feature level, and enables what it permits. */
void workload_raise(uint32_t level);
/* Performs one random action, which may take several entries. Returns its last status. */
int workload_step(void);
/* Returns the name of an action that the current level supports, but that has not succeeded since the process began, or NULL. */
const char *workload_unexercised(void);
