/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Digests that let replicas compare a placement group without listing its chunks, and a log of the chunks that changed most recently.
 *
 * A group's digest is the sum, modulo 2^64, of one hash for each chunk, called the chunk's share. A share covers the version and checksum
 * of every block, including those that snapshots retain, and the file size that is stored with the chunk (struct chunk_pair). It does not
 * depend on where the bytes are stored.
 *
 * Digests are updated with every change of the node's index, and are stored in it. Every complete listing of a group recomputes its digest,
 * and corrects it if necessary. A *trim* removes blocks after a truncation or deletion.
 */
#pragma once

#include "storage/chunks/chunk_store.h"

#define DIGEST_EMPTY 1 /* the digest of an empty group; it is added to every sum, because 0 stands for no digest */

struct work_budget;

/*
 * The digest of a group, from memory. It is 0 if the group has a corrupt block, or if it is not known. A complete listing with
 * chunk_store_manifest() makes it known. It is also 0 if @budget, which may be NULL, does not suffice for the group's unmerged chunks.
 */
uint64_t chunk_store_digest(struct chunk_store *cs, uint64_t pg, const struct work_budget *budget);
/* The share is 0 if the chunk does not exist. */
TC_MUST_CHECK int chunk_store_share(struct chunk_store *cs, const struct chunk_key *key, uint64_t *ret_share);
/* Makes the digests durable that listings have established, which an idle node would otherwise not do. */
void chunk_store_save_digests(struct chunk_store *cs);
/* The digest that a listing shows for a chunk which consists of exactly these blocks, starting with block 0. */
uint64_t chunk_listed_digest(const struct chunk_block *blocks, uint32_t n, const struct chunk_pair *pair);

/* The change log is in memory and has a fixed size, so its answers are only hints. */

/* Up to @max of the group's latest changes, newest first. A chunk may appear more than once. */
uint32_t chunk_store_recent(const struct chunk_store *cs, uint64_t pg, struct chunk_key *keys, uint32_t max);
/* These return the current position in the change log, and whether a trim was applied to a chunk after such a position. */
uint64_t chunk_store_changes(const struct chunk_store *cs);
bool chunk_store_trimmed_since(const struct chunk_store *cs, const struct chunk_key *key, uint64_t position);

/* Orders the chunks of one placement group as listings do. */
static inline int chunk_key_cmp(const struct chunk_key *a, const struct chunk_key *b)
{
    if (a->ino != b->ino)
        return a->ino < b->ino ? -1 : 1;
    return a->index == b->index ? 0 : a->index < b->index ? -1 : 1;
}
