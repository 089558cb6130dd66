/* SPDX-License-Identifier: Apache-2.0 */
/* Rations the snapshot numbers, so that they last for at least 20 years (PROTOCOL 13.21). */
#pragma once

#include "meta/fsm/fsm.h"

/* The numbers that a new cluster may use at once. Whoever has more can continue when the others have used up theirs. */
enum number_allowance {
    NUMBERS_FOR_USERS = 4000000, /* their snapshots, and all clones and previous versions */
    NUMBERS_FOR_SCHEDULES = 5000000,
    NUMBERS_FOR_ROOT = 6000000,
};

/* Returns how many more numbers may be used at the cluster time @now. */
uint32_t fsm_numbers_left(struct fsm *f, enum number_allowance allowance, uint64_t now);
/* Returns whether a schedule whose last snapshot was taken at @last may have a number. Those that have waited longest go first. */
bool schedule_has_number(struct fsm *f, uint64_t last, uint64_t now);
