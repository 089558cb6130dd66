/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Where a block's bytes are. Only chunk_place.c reads or changes a block's place, apart from the codec of the index rows, and it does so in
 * exhaustive switches and tables. A new place therefore fails to compile until every question below has an answer for it.
 *
 *   write ──► JOURNAL ──► KV        FILE of the live chunk ──► LENT, when a later generation replaces the version
 *     │          └──────► FILE      LENT ──► JOURNAL, when the version is copied to its history chunk
 *     └─────────────────► FILE      LENT ──► NONE, when the bytes cannot be copied
 *
 * SEAL turns a block in any of these places into a STUB, whose bytes are in a stripe (chunk_seal.c). That version then stays a stub.
 *
 * A block that fails its checksum becomes RUN_UNKNOWN but keeps its place. It is then *suspect*: its bytes stay on the disk, and it is
 * revived if a later read matches (chunk_recheck.c).
 */
#pragma once

#include "storage/chunks/chunk_store.h"

/* These values are stored in the index. LENT bytes belong to a history chunk, but are in the live chunk's file (chunk_history.c). */
enum place { PLACE_NONE = 0, PLACE_JOURNAL = 1, PLACE_KV = 2, PLACE_FILE = 3, PLACE_LENT = 4, PLACE_STUB = 5 };

struct block {
    uint64_t vepoch, vseq, sum;
    uint8_t kind;  /* enum run_kind */
    uint8_t place; /* enum place */
    uint8_t stub;  /* the layout_hint() in PLACE_STUB, and otherwise 0 */
};

/* Whether this node keeps space for the block, as it does for a corrupt one. Otherwise its part of the chunk's file can be freed. */
bool block_needs_space(struct block blk);
/* Whether the block is intact data whose bytes this node stores. The totals count these blocks. */
bool block_is_stored(struct block blk);
uint32_t chunk_data_blocks(const struct chunk *c); /* the number of those */
uint32_t chunk_stubs(const struct chunk *c);

/* How to read a block's bytes. */
enum source {
    SOURCE_NONE,      /* It has none, or they are gone. */
    SOURCE_MEMORY,    /* the chunk's pending data */
    SOURCE_INDEX,     /* a row of the key-value store */
    SOURCE_OWN_FILE,  /* the file of the chunk that has the block */
    SOURCE_LIVE_FILE, /* the file of the live chunk, for a block of a history chunk */
    SOURCE_STRIPE,    /* It is a stub, so the chunk store cannot read it. */
};

enum source block_source(const struct chunk *c, uint32_t b);
bool block_in_index(const struct chunk *c, uint32_t b);
bool block_in_own_file(const struct chunk *c, uint32_t b);
bool block_is_lent(const struct chunk *c, uint32_t b);
bool block_is_suspect(const struct chunk *c, uint32_t b);
/* Whether the block should have bytes and has none that are intact, so that a write of the same version must be stored. */
bool block_lacks_data(const struct chunk *c, uint32_t b);
/* Whether the chunk @c could have this block. A row that fails this test is corrupt. */
bool block_is_valid(const struct chunk *c, const struct block *blk);
/* Whether an earlier release has replayed a lost block without a version as data (chunk_lost.c). Only a row can have such a block. */
bool block_is_misread(const struct chunk *c, const struct block *blk);
/* The live chunk's block @b as its history chunk has to store it. @in_memory says that the caller has a copy of the bytes for it. */
struct block block_as_retained(const struct chunk *c, uint32_t b, bool in_memory);
/* The block that a write stores in a history chunk or in the live chunk. @in_file says that the live chunk's file has the bytes. */
struct block block_as_written(struct chunk_block v, bool history, bool in_file);
bool block_would_be_lent(const struct block *v);

/* The following functions are the only ones that change a block. They keep the store's totals, and the caller marks the chunk dirty. */

/* Replaces block @b with @v, and drops its pending data. */
void block_store(struct chunk_store *cs, struct chunk *c, uint32_t b, struct block v);
void block_clear(struct chunk_store *cs, struct chunk *c, uint32_t b);
/* The bytes of the same version are now at @to. */
void block_move(struct chunk_store *cs, struct chunk *c, uint32_t b, enum place to);
void block_mark_corrupt(struct chunk_store *cs, struct chunk *c, uint32_t b);
void block_revive(struct chunk_store *cs, struct chunk *c, uint32_t b);

/* Asserts the invariants of one chunk. This runs before each row is written. */
void chunk_check(const struct chunk *c);
/* With the option `audit`, also asserts those between a live chunk and its history. This runs after each record is applied. */
void chunk_audit(const struct chunk_store *cs, const struct chunk *c);
