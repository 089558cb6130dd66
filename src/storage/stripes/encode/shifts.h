/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Hides the disk work of rounds behind the write quorum (PROTOCOL 23.13). Cluster time is divided into *shifts*, which the zones take in
 * turn. A write does not wait for its slowest replica, so it is not delayed by work that only one zone does at a time.
 *
 * Shifts only delay requests, so wrong clocks or different maps cost nothing but latency.
 */
#pragma once

#include "storage/server/server_int.h"

enum { SHIFTS_MAX = 8 }; /* Further zones share a shift, which bounds the wait. */

struct shifts {
    uint64_t zones[SHIFTS_MAX];
    uint32_t n, own;          /* `n` is 0 if no quorum can do without a whole zone. */
    uint64_t suspended_until; /* env_now() */
};

void shifts_map_changed(struct storage_server *s);
/*
 * @left has a bit for each of the @stores that still awaits its request. Waits for the next shift of any of them, and returns the bits of
 * those that share it. Returns all of @left at once if shifts cannot help, or if they would hold up a repair or an urgent round.
 */
uint32_t shift_await(struct fiber *f, struct storage_server *s, const uint64_t *stores, uint32_t left);
/* Whether this node's zone has the current shift. */
bool shift_is_own(const struct storage_server *s);
