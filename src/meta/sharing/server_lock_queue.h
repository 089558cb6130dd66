/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's queue of the callers that wait for a file lock (PROTOCOL 9.2). Waiters poll with LOCK_LOOK. The oldest one whose lock is
 * free is notified and gets a short turn, during which conflicting waiters are told to keep waiting. A waiter that is itself blocked delays
 * nobody. The client whose lock or lock delegation is in the way is notified that it is wanted.
 *
 * The queue is advisory and exists only in memory; the state machine alone grants locks.
 */
#pragma once

#include "meta/server/server_internal.h"

/* Records a LOCK_LOOK whose result is @res, with a lock or the delegation of @blocker in its way. Returns lock_res.queued. */
bool lock_queue_look(struct meta_server *s, const struct lock_req *req, const struct lock_res *res, uint64_t blocker);
/* @op, a LOCK or LOCK_END, has been applied and answered. */
void lock_queue_applied(struct meta_server *s, const struct meta_op *op, const struct fsm_result *res);
void lock_queues_end(struct lead *l);
