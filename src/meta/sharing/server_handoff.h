/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Passes a contended write lease from one client to the next in a single round of Raft replication instead of two (PROTOCOL 3.12). The
 * leader proposes the next grant directly behind the release, without waiting for the release to be applied.
 *
 * This applies to a file whose lease is released cleanly while exactly one request waits for it. If the release fails, the state machine
 * refuses the grant, and that client asks again.
 */
#pragma once

#include "meta/server/server_internal.h"

/* @op, of any type, has just been proposed. If it releases write leases, the requests that wait for them are proposed behind it. */
void handoff_follow(const struct meta_op *op);
