/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds out whether the cluster needs a stripe of which this node has a fragment that no holder group counts (PROTOCOL 23.17). That is so
 * on a disk that the cluster has given up, and in a layout that has been removed.
 */
#pragma once

#include "storage/stripes/holders.h"

enum stripe_evidence {
    EVIDENCE_TO_SKIP,   /* Listings and read quorums are enough, because the fragment stays on this disk. */
    EVIDENCE_TO_DELETE, /* Another stripe must be confirmed complete, or all replicas must answer. */
};

/* Prepares the group for a listing that waits for new connections, but not for members that are known to be silent. */
void holders_await_connections(struct holder_group *g);

/*
 * Sets @covered for each of the @n ascending @versions of the span of @key that some stripe in the map's layouts can supply. A holder that
 * does not answer only leaves versions uncovered. Errors: STALE_EPOCH and CANCELLED.
 */
TC_MUST_CHECK int stripes_cover(struct fiber *f, struct storage_server *s, const struct fragment_key *key,
                                const struct block_version *versions, uint32_t n, enum stripe_evidence evidence, bool *covered);

/* Points @data at the bytes of those stubs among the chunk's @blocks that the map's layouts can supply. They belong to the fiber. */
TC_MUST_CHECK int stripes_supply(struct fiber *f, struct storage_server *s, const struct chunk_key *key, const struct chunk_block *blocks,
                                 const uint8_t **data);

/* Returns 1 if a replica depends on a version in the stripe that no other can supply, 0 if none does, or an error if that is unknown. */
TC_MUST_CHECK int stripe_is_needed(struct fiber *f, struct storage_server *s, const struct fragment_key *key,
                                   const struct stripe_header *header, enum stripe_evidence evidence);
