/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finding the metadata servers through the storage nodes (PROTOCOL 2.6). A client or storage node that was cut off or suspended while all
 * the servers it knows were replaced reaches no leader. It then asks the storage nodes in turn for a newer cluster map, which names the
 * current servers. During an ordinary outage this costs one small message per interval.
 *
 * This header has only the interval and two helpers, which pick the next node and check its reply. The callers keep the timer and send the
 * requests.
 */
#pragma once

#include "common/wire/rpc.h"

#define DISCOVERY_INTERVAL_NS (2 * NS_PER_S)

/* Advances @cursor over @n storage nodes until @ask has sent a MAP_GET to one, or has declined all of them. */
static inline void discovery_ask_next(uint32_t *cursor, uint32_t n, bool (*ask)(void *arg, uint32_t index), void *arg)
{
    for (uint32_t tried = 0; tried < n; tried++) {
        if (ask(arg, (*cursor)++ % n))
            return;
    }
}

/* Returns true if @reply holds a map that is newer than the epoch @have. */
static inline bool discovery_newer_map(const struct rpc_reply *reply, uint64_t have, struct wire_arena *a, struct cluster_map *ret)
{
    return reply->status == 0 && wire_decode(reply->body, &cluster_map_schema, a, ret) == 0 && ret->epoch > have;
}
