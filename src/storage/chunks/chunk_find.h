/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the chunks that this node has of one file, at a cost that depends on their number, and neither on the size of the file nor on the
 * number of placement groups.
 *
 * A search returns every chunk that existed when it began and still exists, in ascending order. It may also return newer chunks, and ones
 * that have just been deleted. It does not return those that a gap hides (chunk_gaps.h).
 */
#pragma once

#include "common/base/work.h"
#include "storage/chunks/chunk_store.h"

#define FIND_PAGE_MAX 1024u

struct chunk_find {
    uint64_t ino;
    uint32_t pg_count;
    uint32_t from, to; /* the range that has not been searched yet */
    uint32_t page;     /* the size of the next page, which grows because many callers need only the first chunk */
    bool by_group;     /* The page is being collected from each placement group in turn, and this is the next one: */
    uint32_t pg;
    uint32_t at, n; /* found[at] to found[n - 1] have not been returned yet */
    uint32_t found[FIND_PAGE_MAX];
};

/* Begins a search of the chunks [from, to). It holds no resources. */
void chunk_find_init(struct chunk_find *f, uint64_t ino, uint32_t from, uint32_t to, uint32_t pg_count);
/* Returns 1 and the next chunk, or 0 at the end. AGAIN means that @budget is used up, and a later step may continue. NULL is unlimited. */
TC_MUST_CHECK int chunk_store_find(struct chunk_store *cs, struct chunk_find *f, const struct work_budget *budget,
                                   struct chunk_key *ret_key);

/*
 * Chooses the next window [op->from, op->to) of a trim that covers the range of @f, so that applying it takes about one budget. The first
 * call needs op->to to be the start of that range, and later ones continue from the previous window. A window may be empty. Returns 1 if it
 * is the last one, and otherwise 0. @ret_units estimates the work of applying it. Implemented in chunk_trim.c.
 */
TC_MUST_CHECK int chunk_store_trim_window(struct chunk_store *cs, struct chunk_find *f, const struct work_budget *budget,
                                          struct chunk_trim_op *op, uint64_t *ret_units);
