/* SPDX-License-Identifier: Apache-2.0 */
/* The messages with which an operator examines the cluster time and the expiry horizon, and corrects them (PROTOCOL 9.9). */
#pragma once

#include "common/wire/schema.h"

/* Times that differ by no more than this count as equal. Clients can push the cluster time ahead by a minute (PROTOCOL 11.13). */
#define CLOCK_TOLERANCE_NS (300 * NS_PER_S)

enum clock_op {
    CLOCK_OP_RESET = 1,   /* sets the cluster time back to the servers' clocks */
    CLOCK_OP_CONFIRM = 2, /* advances the expiry horizon to the cluster time */
};

#define CLOCK_RES(F, S, L) \
    F(u64, cluster_time, 1, true) \
    F(u64, server_time, 2, false) /* on which a majority of the metadata servers agree; 0: they do not */ \
    F(u64, expiry_horizon, 3, false)
WIRE_DECLARE(clock_res, CLOCK_RES)

#define CLOCK_REQ(F, S, L) \
    F(u32, op, 1, true) /* enum clock_op */ \
    F(u64, server_time, 2, true) /* that the operator has approved; the request fails with CHANGED if the clocks now differ from it */
WIRE_DECLARE(clock_req, CLOCK_REQ)

/* How far the cluster time is ahead of the servers' clocks, or 0 if that is within the tolerance or unknown. */
static inline uint64_t clock_ahead_ns(const struct clock_res *t)
{
    return t->server_time && t->cluster_time > t->server_time + CLOCK_TOLERANCE_NS ? t->cluster_time - t->server_time : 0;
}

static inline uint64_t clock_lag_ns(const struct clock_res *t)
{
    return t->cluster_time - MIN(t->expiry_horizon, t->cluster_time);
}

/* Rounds @ns to the unit in which people would state it, for format_duration(). */
static inline uint64_t clock_rounded_s(uint64_t ns)
{
    uint64_t s = ns / NS_PER_S, unit = s >= UINT64_C(2) * 86400 ? 86400 : s >= 7200 ? 3600 : s >= 120 ? 60 : 1;

    return (s + unit / 2) / unit * unit;
}
