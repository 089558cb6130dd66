/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The expiry horizon: the time against which retentions are checked (PROTOCOL 9.9). It follows the cluster time, but no faster than 1.1
 * times the time that monotonic clocks have measured, so a wrong wall clock can shorten a retention by at most a tenth. This module is pure
 * arithmetic. fsm_expiry.h replicates it, and server_expiry.h supplies the measurements.
 *
 * Deadlines are in cluster time. One that was set after a jump already includes that jump, and must not wait for the horizon to make it up.
 * Each jump therefore starts an *era* with a horizon of its own, which applies to the deadlines that were set during it. The earliest of
 * these horizons is safe for every deadline, including an absolute date that a user has chosen.
 */
#pragma once

#include "common/base/base.h"

#define EXPIRY_ERAS_MAX 8u             /* Beyond this, the two most similar neighbors are merged, which only delays expiry. */
#define EXPIRY_LAG_MAX (INT64_MAX / 4) /* 73 years; sums and differences of lags stay in range */
#define EXPIRY_JUMP_NS (2 * NS_PER_S)  /* A smaller step, such as an election causes, starts no era. */

struct expiry_era {
    uint64_t began, ended; /* the range of cluster times that were issued in it; the current era ends at UINT64_MAX */
    uint64_t last_id;      /* of the trash entries that were added in it; likewise */
    int64_t lag;           /* the cluster time minus its horizon; negative only after a reset */
};

struct expiry_horizon {
    uint64_t resets;    /* how often the cluster time was set back */
    uint64_t confirmed; /* the cluster time that an operator last confirmed */
    uint64_t n;         /* at least 1 */
    struct expiry_era eras[EXPIRY_ERAS_MAX + 1]; /* oldest first; the last slot is used only during a change */
};

/* A change of the cluster time. @last_id is the newest trash entry before it. */
struct expiry_step {
    uint64_t from, to, last_id;
};

/* How far a horizon may advance in @elapsed_ns of monotonic time. */
static inline uint64_t expiry_credit(uint64_t elapsed_ns)
{
    return elapsed_ns + elapsed_ns / 10;
}

void expiry_init(struct expiry_horizon *h);
/* The cluster time has advanced, while at least @elapsed_ns have really passed. */
void expiry_advance(struct expiry_horizon *h, struct expiry_step step, uint64_t elapsed_ns);
/* The cluster time was set back. No deadline comes closer through that. */
void expiry_reset(struct expiry_horizon *h, struct expiry_step step);
/* An operator vouches for the cluster time @now, so every horizon that is behind it catches up. */
void expiry_confirm(struct expiry_horizon *h, uint64_t now);

/* These return a horizon at the cluster time @now: that of one era, the earliest of all, and the one for a deadline set at @stamp. */
uint64_t expiry_of_era(const struct expiry_era *era, uint64_t now);
uint64_t expiry_earliest(const struct expiry_horizon *h, uint64_t now);
uint64_t expiry_of_stamp(const struct expiry_horizon *h, uint64_t stamp, uint64_t now);
/* How much later a deadline of the trash entry @id must be, to last as long in the current era. */
uint64_t expiry_carry(const struct expiry_horizon *h, uint64_t id);
