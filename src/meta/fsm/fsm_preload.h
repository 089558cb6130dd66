/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the ancestors of an operation's inodes into the cache before the operation runs (PROTOCOL 9.10). The operation itself cannot pause
 * on its way to the root, but this can. It changes no replicated state and no result, so servers need not agree on it.
 */
#pragma once

#include "meta/fsm/fsm.h"

/* A cursor for one request or entry. Zeroed, it is at the beginning. It only advances, whatever the cache evicts in the meantime. */
struct fsm_preload {
    uint32_t done; /* the number of inodes whose ancestors have been read */
    uint64_t dir;  /* where the walk from the next one continues; 0: it has not begun */
};

/* Both do one budget of work. If they return false, call them again in a later step with the same message and cursor. */
bool fsm_preload_request(struct fsm *f, const struct wire_schema *schema, const void *msg, struct fsm_preload *at);
bool fsm_preload_entry(struct fsm *f, struct slice entry, struct fsm_preload *at);
