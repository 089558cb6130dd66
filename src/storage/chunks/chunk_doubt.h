/* SPDX-License-Identifier: Apache-2.0 */
/* The bounds of a doubt about a chunk's history: for each block, the generation from which its history is complete (PROTOCOL 4.13). */
#pragma once

#include "storage/chunks/chunk_impl.h"

/* Creates the history if the chunk has none (chunk_history.c). */
struct chunk_history *history_of(struct chunk *c);

uint32_t doubt_bound(const struct chunk_history *o, uint32_t b);
void doubt_set_bound(struct chunk_history *o, uint32_t b, uint32_t bound);
void doubt_end(struct chunk_history *o);

/* Puts every generation of block @b in doubt. */
void history_doubt_block(struct chunk_store *cs, struct chunk *c, uint32_t b);
/* A range of blocks with the same bound, as one number for a row or a journal record. Returns the end of the range from @first. */
uint32_t history_bound_pack(const uint32_t *bounds, uint32_t first, uint64_t *ret_packed);
/* Raises the bounds of such a range, and returns whether that changed anything. A new doubt leaves the other blocks complete. */
bool history_doubt_range(struct chunk_store *cs, struct chunk *c, uint64_t packed);
void history_bound_decode(struct chunk *c, uint64_t packed);
/* Checks the bounds of a chunk that has just been loaded. */
TC_MUST_CHECK int history_bounds_check(struct chunk_store *cs, struct chunk *c);
