/* SPDX-License-Identifier: Apache-2.0 */
/* Asks the replicas of a chunk for the versions, checksums and data of its blocks. The node that asks need not be one of them. */
#pragma once

#include "storage/server/server_int.h"

struct look_query {
    struct chunk_key key;
    uint64_t pg_epoch, barrier;
    uint32_t below; /* It asks for the newest versions of the generations below this one, or of all if it is 0. */
};

/* Whether one run of a reply, or one item of a write, can describe both blocks. */
static inline bool blocks_share_run(const struct chunk_block *a, const struct chunk_block *b)
{
    return a->kind == b->kind && a->stub == b->stub && a->vepoch == b->vepoch && a->vseq == b->vseq;
}

/* ---- one replica ---- */

struct look {
    struct chunk_block blocks[BLOCKS_PER_CHUNK];
    struct chunk_pair pair;
    uint32_t older; /* A look below this generation finds versions that these hide; 0 if there are none. */
};

/* Looks at this node's replica. After an error, @out is unchanged. */
int look_at_own(struct fiber *f, struct storage_server *s, struct chunk_key key, uint32_t below, struct look *out);
/* Asks another node. Once @batch has returned @answer, look_take() decodes and frees it. */
void look_send(struct rpc_batch *batch, struct storage_server *s, uint64_t store, const struct look_query *q, struct rpc_answer *answer);
TC_MUST_CHECK int look_take(struct rpc_answer *answer, const struct look_query *q, struct look *out);
/* Decodes one item of a reply to READ or VERIFY. Returns its status, or BAD_MESSAGE unless it has @count blocks that respect @below. */
TC_MUST_CHECK int look_decode(const struct read_result *r, uint32_t count, uint32_t below, struct chunk_block *out);
/* The same, without regard to the status and the generations. */
bool read_result_blocks(const struct read_result *r, uint32_t count, struct chunk_block *out);
/* The reverse, which sets the runs and checksums of @r. Returns false if @arena is exhausted. */
bool read_result_encode(struct read_result *r, const struct chunk_block *blocks, uint32_t count, struct wire_arena *arena);

/* ---- all replicas ---- */

struct replica_answer {
    uint64_t store;
    int status;
    struct look look;
    const struct replica_answers *all;
    struct rpc_answer reply; /* private */
};

struct replica_answers {
    struct map_pg group; /* the epoch, the sets and the quorums under which all answers were given */
    uint32_t n;
    struct replica_answer of[]; /* the members of C1, and then those that are only in C2 */
};

/*
 * Waits until every member of both sets has answered or timed out, even if the fiber is cancelled meanwhile. A member's failure is only its
 * own status, so the caller decides which answers it needs. The result belongs to the fiber. Errors: NO_MAP, CANCELLED, and STALE_EPOCH if
 * this node or a member has seen a later epoch of the group.
 */
TC_MUST_CHECK int look_at_replicas(struct fiber *f, struct storage_server *s, uint64_t ino, uint32_t index, uint32_t below,
                                   const struct replica_answers **ret_answers);

/* ---- the data of one replica ---- */

struct replica_read {
    struct chunk_read item; /* The caller sets the inode, the index, `first`, `count` and `below`. */
    /* The result begins at the block `first`. Nobody has compared the data with the checksums since it left the replica. */
    struct chunk_block blocks[BLOCKS_PER_CHUNK];
    const uint8_t *data[BLOCKS_PER_CHUNK]; /* NULL for a stub, or a block without data */
    /* The rest is private. */
    struct storage_server *s;
    struct fiber *fiber;
    struct buf *payload;
};

/* The result belongs to the fiber. */
struct replica_read *replica_read_new(struct fiber *f, struct storage_server *s);
/* @store may be this node. The answer is no vote, so the caller must know which versions it wants. */
TC_MUST_CHECK int replica_fetch(struct replica_read *rd, uint64_t store);
