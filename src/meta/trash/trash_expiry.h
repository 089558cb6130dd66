/* SPDX-License-Identifier: Apache-2.0 */
/* What the leader asks the state machine about entries that leave the trash (server_trash.c), beside the queries in fsm.h and trash.h. */
#pragma once

#include "meta/fsm/fsm.h"

/* Returns the earliest deadline among the entries that were added since the previous call, or UINT64_MAX. Cursors must go back to it. */
uint64_t fsm_trash_earliest_added(struct fsm *f);
/* Returns whether the trash may hold more than @spare bytes that eviction could free. */
bool fsm_trash_exceeds(struct fsm *f, uint64_t spare);
