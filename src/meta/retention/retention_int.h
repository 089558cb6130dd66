/* SPDX-License-Identifier: Apache-2.0 */
/* The replicated state of retention locks, for the state machine's files in this folder. DISK_FORMAT.md describes the rows. */
#pragma once

#include "meta/fsm/fsm_int.h"
#include "meta/retention/policy.h"

/* The first number in a key of TAB_RETENTION. Any higher number is the due time of an item in the write-once queue. */
enum { RETENTION_ROW_STATE = 0, RETENTION_ROW_TALLY = 1, RETENTION_ROW_QUEUE = 2 };

struct retention_state {
    uint64_t max_s;           /* the policy */
    uint64_t lag;             /* the cluster time minus the lock horizon */
    uint64_t latest;          /* the latest date that was ever stored; while it is 0, the lag is not tracked */
    uint64_t queued, blocked; /* items in the write-once queue, and the files among them that have several names */
};

void retention_save(struct fsm *f);
