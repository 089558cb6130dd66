/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The messages with which storage nodes compare their replicas of placement groups without listing all chunks (PROTOCOL 6.6). A group's
 * digest is the sum of one hash per chunk, which is called the chunk's share. A digest of 0 means that the node cannot vouch for the group.
 *
 * DIGESTS fetches the digests of many groups at once. If one differs, RECENT_CHUNKS fetches it again with the shares of the chunks that
 * either node changed last, to find out whether only those differ. Earlier releases answer both with BAD_MESSAGE.
 *
 * In the requests, `barrier` is the lowest epoch of the cluster map that the receiver must have, and `store` is the receiver's ID.
 */
#pragma once

#include "common/wire/schema.h"

#define DIGESTS_MAX 4096u      /* placement groups in one request */
#define RECENT_CHUNKS_MAX 512u /* chunks that each side may name */

#define DIGESTS_REQ(F, S, L)                                                                   \
    F(u64, barrier, 1, true)                                                                   \
    F(u64s, pgs, 2, false)                                                                     \
    F(u64s, epochs, 3, false) /* of those groups */                                            \
    F(u64, store, 20, false)
WIRE_DECLARE(digests_req, DIGESTS_REQ)

#define DIGESTS_RES(F, S, L) F(u64s, digests, 1, false)
WIRE_DECLARE(digests_res, DIGESTS_RES)

#define CHUNK_SHARE(F, S, L)                                                                   \
    F(u64, ino, 1, true)                                                                       \
    F(u32, index, 2, true)                                                                     \
    F(u64, share, 3, false) /* the chunk's term in the group's digest; unused in a request */
WIRE_DECLARE(chunk_share, CHUNK_SHARE)

#define RECENT_CHUNKS_REQ(F, S, L)                                                             \
    F(u64, barrier, 1, true)                                                                   \
    F(u64, pg, 2, true)                                                                        \
    F(u64, pg_epoch, 3, true)                                                                  \
    L(chunk_share, chunks, 4, false) /* the sender's latest changes */                         \
    F(u32, max, 5, false) /* how many of its own the receiver adds */                          \
    F(u64, store, 20, false)
WIRE_DECLARE(recent_chunks_req, RECENT_CHUNKS_REQ)

#define RECENT_CHUNKS_RES(F, S, L)                                                             \
    F(u64, digest, 1, false)                                                                   \
    L(chunk_share, chunks, 2, false) /* in ascending order, as of the same moment as the digest */
WIRE_DECLARE(recent_chunks_res, RECENT_CHUNKS_RES)
