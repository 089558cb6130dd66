/* SPDX-License-Identifier: Apache-2.0 */
/* One chunk being brought up to date, as heal.c (looks), heal_judge.c (decides) and heal_move.c (fetches, writes) share it. */
#pragma once

#include "storage/repair/look.h"

#define HEAL_CALL_NS (5 * NS_PER_S)

struct party { /* this store, or a peer */
    uint64_t store;
    bool self, source, target;
    bool votes; /* It is a member of C1. A new replica may have a block, but its lack of one proves nothing. */
    int status;
    struct look look;
    bool lacks[BLOCKS_PER_CHUNK];
    bool gives[BLOCKS_PER_CHUNK];
    bool lacks_any, gives_any;
    struct rpc_answer answer; /* of a peer; it keeps the data that was fetched */
    uint8_t sums[BLOCKS_PER_CHUNK * 8];
};

struct heal_work {
    struct heal *h;
    struct storage_server *s;
    struct fiber *f;
    uint32_t n;
    bool has_leftovers; /* What this node has is no vote yet. */
    uint64_t pg_epoch, barrier;
    uint32_t need;
    uint32_t below;    /* versions of lower generations are compared now; 0: the newest */
    bool must_copy;    /* A transition waits for this node, and may leave it as the only replica. */
    bool unsure;       /* In some generation, a block could not be brought up to date and is not known to be lost. */
    bool in_doubt;     /* In some generation, this node has not learnt the version of a block. */
    bool doubts;       /* The history is to be put in doubt after the last generation, with these bounds: */
    uint32_t bounds[BLOCKS_PER_CHUNK]; /* the oldest generation of each block that this node has got without skipping one */
    bool skipped[BLOCKS_PER_CHUNK]; /* Older generations of these blocks are left alone, or one would pass for the newest. */
    struct chunk_block refuted[BLOCKS_PER_CHUNK]; /* this node's corrupt versions that were never acknowledged; epoch 0: none */
    struct chunk_lost_op record;                  /* the lost blocks that this node has to record */
    bool refutes, records;
    bool absent[BLOCKS_PER_CHUNK]; /* never written, says a quorum */
    struct chunk_block newest[BLOCKS_PER_CHUNK];
    struct chunk_pair pair;
    const uint8_t *data[BLOCKS_PER_CHUNK];
    struct party parties[]; /* one for each replica of both sets, at most */
};

static inline int version_cmp(const struct chunk_block *a, const struct chunk_block *b)
{
    if (a->vepoch != b->vepoch)
        return a->vepoch < b->vepoch ? -1 : 1;
    return a->vseq == b->vseq ? 0 : a->vseq < b->vseq ? -1 : 1;
}

/* The flags of a write that copies @b to another replica. */
static inline uint32_t repair_flags(const struct chunk_block *b)
{
    return WRITE_REPAIR | (b->kind == RUN_ZERO ? WRITE_ZERO : 0) | (b->stub ? WRITE_STUB : 0);
}

/* heal_judge.c */
/* Decides from the answers of one generation what each party lacks and gives, and what this node forgets or records as lost. */
TC_MUST_CHECK int heal_judge(struct heal_work *w);

/* heal_move.c */
TC_MUST_CHECK int heal_fetch(struct heal_work *w);
TC_MUST_CHECK int heal_spread(struct heal_work *w);
