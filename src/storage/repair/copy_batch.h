/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies many small chunks of one placement group to this node during a rebuild, with one read from a single replica (`source`) and one
 * local write (PROTOCOL 6.3).
 *
 * A chunk is written only if it matches the digest on which the listings of a read quorum agree, so no other replica needs to be asked. The
 * batch as a whole reports no error. Each chunk that was not copied, for example because it has changed, has holes or is corrupt at the
 * source, is left to the caller, which repairs it individually (heal.c).
 */
#pragma once

#include "storage/server/server_int.h"

#define COPY_CHUNK_BLOCKS 16                /* Larger chunks are copied one by one. */
#define COPY_BATCH_BLOCKS BLOCKS_PER_CHUNK  /* A batch is paced and budgeted like one full chunk. */
#define COPY_STUBS_COST 16                  /* A chunk that has only stubs counts as so many blocks. */

struct copy_item {
    struct chunk_key key;
    uint64_t digest; /* on which the listings of a read quorum agree */
    uint32_t blocks; /* of stored data, as listed; 0 for a chunk of stubs */
    void *owner;     /* the caller's */
    bool copied;     /* the result; otherwise the chunk still needs heal_chunk() */
};

struct copy_batch {
    struct storage_server *s;
    uint64_t source, pg_epoch;
    struct copy_item items[COPY_BATCH_BLOCKS];
    uint32_t n;
    /* The rest is private, and must be zero. */
    const struct buf *payload;
    uint32_t n_writes;
    struct chunk_write writes[COPY_BATCH_BLOCKS];
    uint32_t item_of[COPY_BATCH_BLOCKS]; /* for each write */
    uint8_t sums[COPY_BATCH_BLOCKS / COPY_STUBS_COST * BLOCKS_PER_CHUNK * 8];
    uint32_t n_sums;
};

static inline uint32_t copy_cost(uint32_t blocks)
{
    return blocks ? blocks : COPY_STUBS_COST;
}

void copy_batch_run(struct fiber *f, struct copy_batch *b);
