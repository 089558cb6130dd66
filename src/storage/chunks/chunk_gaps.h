/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gaps in the index: the ranges of a placement group in which a salvage may have lost rows (PROTOCOL 4.15). A row that exists is valid
 * there too, but a chunk without a row is unknown instead of absent. repair/refill.c closes the gaps.
 */
#pragma once

#include "datadir/file_names.h"
#include "storage/chunks/chunk_store.h"

#define INDEX_PACKED_BLOCKS 16u        /* Only the first blocks of a chunk can have their data in the index. */

struct chunk_span {
    bool any;
    struct chunk_key first, last; /* with all their generations */
};

struct index_gap {
    struct chunk_span rows;     /* Chunks may have lost their rows. */
    struct chunk_span packed;   /* Chunks may have lost data that was kept in the index. Their rows still have its versions. */
    struct chunk_span untraced; /* Chunks may have lost both, so that nothing on this node shows that they existed. */
};

/* The chunks that are in both spans. */
struct chunk_span chunk_span_common(struct chunk_span a, struct chunk_span b);

/* The gap of a placement group. It has no spans if nothing was lost. */
struct index_gap chunk_store_gap(const struct chunk_store *cs, uint64_t pg);
/* The number of placement groups that have one. */
uint32_t chunk_store_gaps(const struct chunk_store *cs);
/* Whether the group may have lost the row of one of the inode's chunks [from, to). */
bool chunk_store_gap_hides(const struct chunk_store *cs, uint64_t pg, uint64_t ino, uint32_t from, uint32_t to);
/* Whether some of these blocks, as of generation @below if that is not 0, are unknown but may prove to be holes when the gap closes. */
bool chunk_store_gap_delays(struct chunk_store *cs, const struct chunk_key *key, uint32_t first, uint32_t count, uint32_t below);
/* This chunk may have existed. If it is in a gap and has no row, it stays unknown after the gap has been closed. */
TC_MUST_CHECK int chunk_store_gap_note(struct chunk_store *cs, const struct chunk_key *key);
/* Writes the notes in one batch. It must follow them before any other use of the store, and before a chunk is noted a second time. */
TC_MUST_CHECK int chunk_store_gap_commit(struct chunk_store *cs);
/* All such chunks have been noted. What is unknown only because of the gap becomes absent, as a chunk without a row will. */
void chunk_store_gap_listed(struct chunk_store *cs, uint64_t pg);
/* Every chunk that may have lost its row has been noted, or with @packed, every block that has lost its data has been read. */
TC_MUST_CHECK int chunk_store_gap_close(struct chunk_store *cs, uint64_t pg, bool packed);

/* Reports the result of chunk_store_check_index(). If the index is corrupt, the store fails, and salvages it when it is opened again. */
void chunk_store_index_checked(struct chunk_store *cs, int status);
