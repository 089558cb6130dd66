/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads this node's replica of a chunk from the disk, in all generations (PROTOCOL 6.12). The read marks each block that fails its
 * checksum as unknown, so afterwards the index tells what is intact.
 *
 * A node that has done so for a range of a placement group remembers it, and answers VERIFY for that range from its index.
 */
#pragma once

#include "storage/server/server_int.h"

/* Returns 1 if no block is unknown, 0 if some is, or an error if the chunk could not be examined. */
TC_MUST_CHECK int verify_chunk(struct fiber *f, struct storage_server *s, struct chunk_key key);

/* The first chunks of a placement group, which were verified during one transition. */
struct verified_range {
    uint64_t epoch; /* of that transition; 0: none */
    uint64_t at;
    struct chunk_key last;
};

/* Records that the chunks after @after (NULL: from the start) up to and including @last (NULL: to the end) were verified in @epoch. */
void verified_range_add(struct verified_range *range, uint64_t epoch, uint64_t now, const struct chunk_key *after,
                        const struct chunk_key *last);
/* Whether the chunk need not be read again while its group has this @epoch. */
bool verified_range_has(const struct verified_range *range, uint64_t epoch, uint64_t now, const struct chunk_key *key);
