/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares this node's replicas with those on other nodes, in two cheap steps that usually make a full listing of chunks unnecessary
 * (PROTOCOL 6.6): first by the digests of the placement groups, and then by the chunks that changed most recently. recovery.c schedules
 * them. Both steps only find differences, and repair nothing.
 *
 * A group is equal if a read quorum, including this node, has the same digest and no replica that answered has another. The second step is
 * trusted only if the recently changed chunks explain the whole difference between the digests.
 *
 * The caller owns the memory of each operation. Its done() runs once, on the loop, and never from inside the call that starts it.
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

struct digest_round {
    struct storage_server *s;
    struct digest_group *groups; /* at most DIGESTS_MAX */
    uint32_t n;
    void (*done)(struct digest_round *round);
    struct digest_peer *peers;
    uint32_t left;
    struct env_task task;
};
void digest_round_start(struct digest_round *round);
void digest_round_cancel(struct digest_round *round);

/* compare_recent.c: one placement group, by the chunks that its replicas have changed last. */
struct recent_peer {
    struct recent_check *check;
    struct rpc_call call;
    uint64_t store;
    uint32_t max;
};

struct recent_check {
    struct storage_server *s;
    uint64_t pg, epoch;
    uint32_t max;     /* changes that are looked at on each replica, at most */
    bool skip_silent; /* A quorum does not need the peers that have just missed a deadline. */
    /* Reports a chunk that differs, possibly more than once. @local: this node has some of it. */
    void (*differs)(struct recent_check *check, const struct chunk_key *key, bool local);
    /* @status is 0 if no other chunk differs, AGAIN if only a listing can tell, and NO_QUORUM if too few replicas answered. */
    void (*done)(struct recent_check *check, int status);
    struct recent_peer peers[PG_VOTERS_MAX];
    uint32_t left, votes, quorum;
    bool unexplained;
    struct env_task task;
};
void recent_check_start(struct recent_check *check);
void recent_check_cancel(struct recent_check *check);
