/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares this node's replicas with those on other nodes, in two cheap steps that usually make a full listing of chunks unnecessary
 * (PROTOCOL 6.6): first by the digests of the placement groups, and then by the chunks that changed most recently. recovery.c schedules
 * them. Both steps only find differences, and repair nothing.
 *
 * A group is equal if a read quorum, including this node, has the same digest and no replica that answered has another. The second step is
 * trusted only if the recently changed chunks explain the whole difference between the digests.
 */
#pragma once

#include "storage/server/server_int.h"

#define COMPARE_HURRY_NS (200 * NS_PER_MS) /* for the other replicas, once a quorum has answered */

/* compare_digests.c: many placement groups at once, with one request to each peer. */
enum digest_verdict { DIGESTS_NO_QUORUM, DIGESTS_EQUAL, DIGESTS_DIFFER };

struct digest_group {
    uint64_t pg, epoch;
    enum digest_verdict verdict; /* the result; a missing digest counts as a difference */
    uint64_t own;
    uint32_t votes_missing;
};

/* The caller sets `pg` in each of the @n @groups, which are at most DIGESTS_MAX. */
void compare_digests(struct fiber *f, struct storage_server *s, struct digest_group *groups, uint32_t n);

/* compare_recent.c: one placement group, by the chunks that its replicas have changed last. */
struct recent_check {
    struct storage_server *s;
    uint64_t pg, epoch;
    uint32_t max;     /* changes that are looked at on each replica, at most */
    bool skip_silent; /* A quorum does not need the peers that have just missed a deadline. */
    /* Reports a chunk that differs, possibly more than once. @local: this node has some of it. */
    void (*differs)(void *arg, const struct chunk_key *key, bool local);
    void *arg;
};

/* Returns 0 if no other chunk differs, AGAIN if only a listing can tell, and NO_QUORUM if too few replicas have answered. */
TC_MUST_CHECK int compare_recent(struct fiber *f, const struct recent_check *check);
