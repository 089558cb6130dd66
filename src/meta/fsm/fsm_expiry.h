/* SPDX-License-Identifier: Apache-2.0 */
/* The replicated expiry horizon (expiry_horizon.h), and the entry that resets or confirms the cluster time (PROTOCOL 9.9). */
#pragma once

#include "common/wire/messages/clock.h"
#include "meta/fsm/expiry_horizon.h"
#include "meta/fsm/fsm.h"

/* As of the last entry. Below LEVEL_EVIDENCE it equals the cluster time. */
const struct expiry_horizon *fsm_expiry(const struct fsm *f);

/* ---- for the state machine ---- */

int expiry_load(struct fsm *f);
/* Accounts for the advance of the cluster time from @from to the entry being applied, in which @elapsed_ns were measured. */
void expiry_account(struct fsm *f, uint64_t from, uint64_t elapsed_ns);
int op_clock(struct fsm *f, const struct clock_req *cmd);

/* After a reset, these bring what lies beyond the new cluster time back to it. The cluster time went back by @by_ns. */
void snapshots_clock_reset(struct fsm *f, uint64_t by_ns); /* first, because it records the snapshots' original times */
void schedules_clock_reset(struct fsm *f, uint64_t by_ns);
void events_clock_reset(struct fsm *f);
