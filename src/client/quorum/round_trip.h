/* SPDX-License-Identifier: Apache-2.0 */
/* How far the cluster is from this client, and the timeouts and windows that follow from that (PROTOCOL 4.16). */
#pragma once

#include "common/base/base.h"

struct quorum;

#define TRANSIT_SAMPLES 7u

/* The latest times that large messages took, and their median, which one stalled node does not move. */
struct transits {
    uint64_t latest[TRANSIT_SAMPLES], n, median;
};

/* The bytes that a stream has moved in the last few round trips. A window of that size grows until the link or the application limits
 * the stream, and keeps the queue of a slow link short. It is 0 on a local network. */
struct recent_bytes {
    uint64_t bytes, at;
};

/* In ns, but rounded down to whole milliseconds, so it is 0 on a local network. Accepts NULL. */
uint64_t quorum_round_trip(const struct quorum *q);
/* What the network may add to the time for a large message. It is 0 on a local network that is not congested. */
uint64_t quorum_allowance(const struct quorum *q);
/* A metadata server has answered a request that was sent once, @ns ago. Accepts NULL. */
void quorum_time_metadata(struct quorum *q, uint64_t ns);

void transits_add(struct transits *t, uint64_t ns);
void recent_bytes_add(struct recent_bytes *p, const struct quorum *q, uint64_t bytes);
