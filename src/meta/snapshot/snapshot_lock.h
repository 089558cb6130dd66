/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Locked snapshots (PROTOCOL 13.23). A lock has the modes, the policy and the expiry rule of a file's retention (meta/retention/policy.h).
 * Only root may set one, because the space that a snapshot holds counts toward no quota.
 */
#pragma once

#include "common/wire/messages/schedule.h"
#include "meta/snapshot/snapshot.h"

bool snapshot_is_locked(const struct fsm *f, const struct snapshot *s);
/*
 * Applies a request that has a lock and no schedule. Besides those in common/wire/messages/retention.h, the errors are NOENT, and BUSY for
 * a snapshot that a mirror has to delete at its source.
 */
int snapshot_lock_apply(struct fsm *f, const struct snapshot_req *req);
/*
 * Gives the new schedule @s the lock that @req asks for. It fails with ACCES if @old, which may be NULL, has a lock that the request does
 * not mention or may not weaken, and with MLINK if more snapshots would be locked at one time than a cluster can have.
 */
int schedule_lock_apply(struct fsm *f, const struct snapshot_req *req, const struct schedule *old, struct schedule *s);
/* Locks @taken if its schedule says so. */
void schedule_lock_taken(struct fsm *f, const struct schedule *schedule, struct snapshot *taken);
/* Returns the most snapshots of @s that are locked at one time. */
uint64_t schedule_locks(const struct schedule *s);
