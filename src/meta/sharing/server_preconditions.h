/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The preconditions of mutations, at the leader. A request fails with CHANGED if something that its sender relied on no longer holds:
 *
 * - An *expectation* says that a name still refers to a certain file, unmodified (PROTOCOL 9.6, namespace/expect.h).
 * - A *guard* says what the client's permission check saw, since another client may replace the file or change its owner (PROTOCOL 9.7,
 *   namespace/guard.h).
 * - An *epoch* ties the truncation that undoes a failed write to the write lease that it was checked under (PROTOCOL 5.8).
 *
 * The leader calls these functions in this order for every mutation, and they ignore those without a precondition.
 */
#pragma once

#include "meta/server/server_internal.h"

/* Returns whether the queued @op has to wait, because an entry in the log may invalidate a precondition. */
bool preconditions_wait(const struct meta_op *op);
/* Recalls the write leases that may conceal a modification of an expected file, including the sender's own. */
void preconditions_recall(struct meta_op *op);
/* Call this just before proposing. If it returns true, propose a refusal instead. */
bool preconditions_fail(struct meta_op *op);
