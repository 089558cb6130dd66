/* SPDX-License-Identifier: Apache-2.0 */
/* How fast this client's own link is when it is the bottleneck, and which connections are moving data (PROTOCOL 4.16). */
#pragma once

#include "common/env/env.h"

struct quorum;
struct qstore;

enum link_way { LINK_OUT, LINK_IN, LINK_WAYS };

struct link_speed {
    struct link_rate {
        uint64_t chunk_ns; /* how long a chunk takes; 0 if the link has not been a bottleneck */
        uint64_t measured_at;
        uint64_t bytes, ns; /* the recent congestion, from which it is computed */
        uint64_t quick_bytes; /* of the latest messages, which have all been much faster than that */
        uint64_t stalled_ns; /* congestion since any bytes last moved */
    } ways[LINK_WAYS];
    struct env_timer timer;
    uint64_t looked_at;
    uint64_t moved_at; /* when a connection was last seen to move a large message */
};

/* The state of one node's connection at the last look. */
struct link_use {
    bool known;
    bool receiving; /* A message from the node has begun to arrive. */
    struct env_flow flow;
};

/* Call it after sending a request. The connections are watched for as long as much data is under way. */
void link_speed_watch(struct qstore *s);
/* A message of @bytes, sent or requested at @since, has arrived whole. */
void link_speed_note(struct qstore *s, enum link_way way, uint64_t since, uint64_t bytes);
/* How long a chunk takes, or 0 if the link has not been a bottleneck for a minute. */
uint64_t link_chunk_time(const struct quorum *q, enum link_way way);
/* The same for timeouts. It is 0 unless the link is moving large messages, because only then can it explain a delay. */
uint64_t link_chunk_delay(const struct quorum *q, enum link_way way);
