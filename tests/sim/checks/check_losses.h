/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Follows each operation of each write-back log until the state machine has applied it or its client has dropped it. The run fails if one
 * is dropped although PROTOCOL 11.9 does not allow that (changes.h). The real losses go to excuses.h, so that no other may be reported.
 */
#pragma once

#include "sim/cluster.h"

struct fsm;

/*
 * Call this after each event, when the outages that it has caused have begun and before any ends. @f is the latest state, or NULL if no
 * server has that, and @advanced says whether it has changed.
 */
void check_losses(struct cluster *c, struct fsm *f, bool advanced);
