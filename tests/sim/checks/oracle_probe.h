/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The only part of the oracle (oracle.h) that knows the internals of a storage node. It says which blocks a running node's index still
 * lists, and which bytes are where they could be stored. It never decides whether those bytes are right, and only the functions that
 * corrupt something have any effect on the node.
 */
#pragma once

#include "sim/cluster.h"

struct probe_chunk {
    uint64_t ino;
    uint32_t index;
};

enum probe_source { PROBE_JOURNAL, PROBE_PACKED, PROBE_OWN_FILE, PROBE_LIVE_FILE, PROBE_SOURCES };

/* A block of any generation whose version the index knows, even if the node currently believes it to be corrupt. */
struct probe_block {
    struct store *store;
    struct probe_chunk chunk;
    uint32_t gen, block;
    uint64_t vepoch, vseq;
    bool stub;
    uint64_t sum;                        /* according to the index */
    const uint8_t *bytes[PROBE_SOURCES]; /* BLOCK_SIZE bytes each, or NULL */
    const char *paths[PROBE_SOURCES];    /* of the files */
};

typedef void probe_block_fn(void *arg, const struct probe_block *b);
typedef void probe_print_fn(void *arg, struct probe_chunk chunk, uint64_t fingerprint);

/* Identifies the node's open index, or returns NULL if it has none. The other functions require one. */
const void *probe_index(struct store *s);
/* Calls @fn for each block of the chunk. Returns false if a row of the chunk is corrupt, or has been and is not yet repaired. */
bool probe_blocks(struct store *s, struct probe_chunk chunk, probe_block_fn *fn, void *arg);
/* Likewise, but for the index entries of all blocks that have a version, including zero markers. It does not look for their bytes. */
struct block;
typedef void probe_version_fn(void *arg, uint32_t block, const struct block *entry);
bool probe_versions(struct store *s, struct probe_chunk chunk, probe_version_fn *fn, void *arg);
/* Does the work of both functions in one pass. */
void probe_entries(struct store *s, struct probe_chunk chunk, probe_version_fn *version_fn, probe_block_fn *fn, void *arg);
/* Calls @fn at least once for each chunk of the node. */
void probe_chunks(struct store *s, void (*fn)(void *arg, struct probe_chunk chunk), void *arg);
/* Calls @fn for each generation of each chunk in the node's memory, with a number that changes whenever its index entry does. */
void probe_fingerprints(struct store *s, probe_print_fn *fn, void *arg);
/* Returns whether @path is a chunk file, and if so, of which chunk. */
bool probe_chunk_of_path(const char *path, struct probe_chunk *ret);
/* Whether the node has quarantined these BLOCK_SIZE bytes as @block of a purged chunk. */
bool probe_quarantined(struct store *s, uint32_t block, const uint8_t *data);

/* Flips a bit of b->bytes[@source] where it is stored, which must not be the journal. */
void probe_corrupt_block(const struct probe_block *b, enum probe_source source, struct sim_rng *rng);
/*
 * Corrupts one of the chunk's rows in the database, and returns false if it has none. With @detected, the database's own checksum fails for
 * that row (kv_faults.h), or sometimes for all of them. Otherwise the database returns a value with a flipped bit.
 */
bool probe_corrupt_row(struct store *s, struct probe_chunk chunk, bool detected, struct sim_rng *rng);
