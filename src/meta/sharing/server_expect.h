/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Conditional renames and unlinks at the leader (PROTOCOL 9.6). Such a request succeeds only if its names still refer to the files that the
 * sender expects, unmodified. The leader calls these functions for every mutation, and they ignore those without a condition.
 *
 * A request that moves a name to the trash in one step can have a condition too. The leader recalls the write leases, so that modifications
 * are known. From LEVEL_EXPECT on, the state machine then evaluates the condition, and below that level the leader does.
 */
#pragma once

#include "meta/server/server_internal.h"

/* Recalls the write leases on the files that the conditions refer to, including the sender's own. */
void expect_waits(struct meta_op *op);
/*
 * Call this just before proposing. It returns true if a condition is false and the feature level is too low for the state machine to check
 * it. The caller then proposes a refusal instead.
 */
bool expect_refuses(struct meta_op *op);
