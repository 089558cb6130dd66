/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the locks of files and snapshots have in common (PROTOCOL 21.2 and 21.3): which retentions may be set and changed, and the *lock
 * horizon*, the time against which they expire. That is like the expiry horizon (fsm/expiry_horizon.h), except that no command can advance
 * it while a retention is running.
 */
#pragma once

#include "common/wire/messages/events.h"
#include "common/wire/messages/retention.h"
#include "meta/feature.h"

struct retention {
    uint32_t mode; /* RETAIN_GOVERNANCE, RETAIN_COMPLIANCE, or 0 for none */
    uint64_t until;
};

/* ---- fsm_policy.c ---- */
void retention_open(struct fsm *f);
void retention_close(struct fsm *f);
int retention_load(struct fsm *f);
/* Accounts for a change of the cluster time from @from, in either direction, during which @elapsed_ns were measured. */
void retention_account(struct fsm *f, uint64_t from, uint64_t elapsed_ns);
int op_retention_policy(struct fsm *f, const struct retention_policy *cmd);

/* The lock horizon as of the last entry. A retention has expired once its date is no later than this. */
uint64_t fsm_lock_horizon(const struct fsm *f);
bool retention_is_running(const struct fsm *f, struct retention r);
/* Whether the key of @session has the governance right. The cluster key has it, and so does a session without a key. */
bool retention_may_govern(const struct fsm *f, uint64_t session);

/*
 * The checks change nothing, and return 0 or an error from common/wire/messages/retention.h. This one is for a default retention or a
 * schedule.
 */
int retention_check_period(const struct fsm *f, uint32_t mode, uint64_t keep_s);
/* Checks that @session may replace @from with @to. Either may be none. */
int retention_check_change(const struct fsm *f, uint64_t session, struct retention from, struct retention to, bool bypass_governance);
/* Whether replacing @from with @to needs the governance right, if anything allows it. */
bool retention_is_overridden(const struct fsm *f, struct retention from, struct retention to);
/* Call this once the entry is certain to use the governance right on @ino. The leader makes an event of it. */
void retention_governed(struct fsm *f, enum governance_use use, uint64_t ino);
/* The date of a retention of @keep_s that starts now. A period that was accepted once needs no further check. */
uint64_t retention_date(const struct fsm *f, uint64_t keep_s);
/* Call this in every entry that stores a date. */
void retention_granted(struct fsm *f, uint64_t until);

/* ---- server_retention.c ---- */
/* The lock horizon at this moment. The next entry will have about the same, so the state machine must check again. */
uint64_t server_lock_horizon(struct meta_server *s);
void retention_policy_request(struct meta_server *s, const struct request *q);
