/* SPDX-License-Identifier: Apache-2.0 */
/* What the chunk store's files share about salvaging the index and about its gaps (chunk_gaps.h). */
#pragma once

#include "storage/chunks/chunk_gaps.h"
#include "storage/chunks/chunk_impl.h"

#define POSITION_LOST 1u /* as the index's journal position, where no record can be: the whole journal is replayed */
#define META_VERSION_GAPS 3u
#define META_VERSION_FRAGMENTS 4u
#define META_VERSION_FRAGMENTS_AND_GAPS 5u
#define META_VERSION_STUBS 6u
#define META_VERSION_STUBS_AND_GAPS 7u
#define META_VERSION_FILE_GAPS 8u /* It implies all the others. */

/* chunk_salvage.c */
/* Makes the next opening salvage the index. */
void salvage_request(struct chunk_store *cs);
/* Salvages the index, which must be closed, if that was requested or interrupted or with @force. Blocking. */
TC_MUST_CHECK int salvage_index(struct chunk_store *cs, bool force);

/* chunk_gaps.c */
TC_MUST_CHECK int gaps_load(struct chunk_store *cs);
void gaps_free(struct chunk_store *cs);
/* Widens the group's gap so that it includes @more, and puts it in the batch. */
void gaps_add(struct chunk_store *cs, uint64_t pg, struct index_gap more);
/* Whether any of the chunks from @first to @last, which are in one group, may have lost its row. */
bool gaps_hide(const struct chunk_store *cs, const struct chunk_key *first, const struct chunk_key *last);
/* If @key is in a gap and has no row, this puts a placeholder in the batch and returns 1. It is read like any other corrupt row. */
TC_MUST_CHECK int gaps_put_placeholder(struct chunk_store *cs, const struct chunk_key *key);
/* This chunk has been loaded as unknown only because it has no row and lies in a gap. */
void gaps_mark_provisional(struct chunk_store *cs, const struct chunk_key *key);
/* The chunk, of which @key may name any generation, has another reason to be unknown. */
void gaps_confirm_loss(struct chunk_store *cs, const struct chunk_key *key);
/* The chunk's row is being put in the batch. This adds whether the chunk is provisional. */
void gaps_row_put(struct chunk_store *cs, const struct chunk_key *key);

/* chunk_file_gaps.c */
TC_MUST_CHECK int file_gaps_load(struct chunk_store *cs);
/* Whether the chunk lies in a file gap. It is taken to do so after an error of the index. */
bool file_gap_hides(struct chunk_store *cs, const struct chunk_key *key);
/* Makes the chunk unknown if it is empty and lies in a file gap, and returns whether it did. */
bool file_gap_cover(struct chunk_store *cs, struct chunk *c);

/* chunk_rows.c */
struct row_summary {
    bool any; /* The chunk is not empty. */
    bool needs_marker;
    uint32_t blocks, stubs, n_older;
    uint32_t stored_end; /* the block after the last one that has bytes, or 0 */
    uint64_t file, mtime;
    const uint8_t *older; /* the key generations of its history, each as a little-endian u32 */
};
/* False if the row is corrupt. */
bool chunk_row_summary(struct slice row, struct row_summary *out);
/* Puts a *trace marker* in the batch: an empty value among the packed data, which is the trace of a row that may have no data. */
void chunk_marker_put(struct chunk_store *cs, const struct chunk_key *key);
