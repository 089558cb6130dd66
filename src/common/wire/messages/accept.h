/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The request behind `tercet damaged accept` (PROTOCOL 4.13). ACCEPT_CHUNKS lets a storage node make one attempt to repair these chunks
 * from fewer replicas than a read quorum. The node replies at once, and ignores the chunks that it does not have or that are intact.
 */
#pragma once

#include "common/wire/messages/damage.h"

/* This value of `held` in the reply to INO_CHECK says that the file has no write lease, and only awaits reconciliation (PROTOCOL 3.6 b). */
enum { HELD_UNRECONCILED = 2 };

#define ACCEPT_CHUNKS_MAX 256u /* Each may cost an index lookup on the node's event loop. */

#define ACCEPT_CHUNKS_REQ(F, S, L) L(chunk_id, chunks, 1, false) F(u64, store, 20, false)
WIRE_DECLARE(accept_chunks_req, ACCEPT_CHUNKS_REQ)

/*
 * The request behind `tercet damaged repair`. Its payload has whole blocks from a copy of the file, from the start of the chunk. The node
 * takes those that match the stored checksum of a corrupt block, in any generation. With `stripes`, it also writes a new stripe from those
 * that match a stub whose stripe is lost. It replies when it has tried, so the caller must check the outcome.
 */

#define SUPPLY_BLOCKS_REQ(F, S, L) S(chunk_id, chunk, 1, true) F(boolean, stripes, 2, false) F(u64, store, 20, false)
WIRE_DECLARE(supply_blocks_req, SUPPLY_BLOCKS_REQ)
