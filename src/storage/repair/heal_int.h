/* SPDX-License-Identifier: Apache-2.0 */
/* One chunk being brought up to date, as heal.c (looks), heal_judge.c (decides) and heal_move.c (fetches, writes) share it. */
#pragma once

#include "storage/repair/look.h"

#define HEAL_CALL_NS (5 * NS_PER_S)

enum heal_state { LOOK, FETCH, FORGET, WRITE, RECORD };

struct party { /* this store, or a peer */
    struct heal_work *w;
    uint64_t store;
    bool self, source, target, asked;
    bool votes; /* It is a member of C1. A new replica may have a block, but its lack of one proves nothing. */
    int status;
    struct look look;
    bool lacks[BLOCKS_PER_CHUNK];
    bool gives[BLOCKS_PER_CHUNK];
    bool lacks_any, gives_any;
    /* self */
    struct chunk_read_op read;
    struct chunk_read *reads;
    struct chunk_write_op write;
    struct chunk_write *writes;
    /* peer */
    struct rpc_call call;
    struct buf *payload;  /* of FETCH */
    struct buf *outgoing; /* of WRITE */
    uint8_t sums[BLOCKS_PER_CHUNK * 8];
};

struct heal_work {
    struct heal *h;
    struct storage_server *s;
    struct heal_work *prev, *next;
    enum heal_state state;
    uint32_t n, left, tries;
    int status;
    struct env_task task;
    uint64_t pg_epoch, barrier;
    uint32_t need;
    uint32_t below;    /* versions of lower generations are compared now; 0: the newest */
    bool looked_again; /* A reconciliation has copied this generation, and is comparing it a second time. */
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

/* heal.c */
void heal_party_done(struct party *p, int status); /* it has answered, or will not; of the last, the task goes on */
struct read_item heal_item_of(const struct heal_work *w, uint32_t first, uint32_t count, bool data);

/* heal_judge.c */
/* Decides from the answers of one generation what each party lacks and gives, and what this node forgets or records as lost. */
TC_MUST_CHECK int heal_judge(struct heal_work *w);

/* heal_move.c */
void heal_record(struct heal_work *w);
void heal_fetch(struct heal_work *w);
void heal_spread(struct heal_work *w);
