/* SPDX-License-Identifier: Apache-2.0 */
/*
 * File gaps (PROTOCOL 4.15). Each is one row that stands for the placeholders of a range of a file's chunks in one placement group, so its
 * cost does not depend on the size of the file. In that range, a chunk without a row is unknown. repair/file_gaps.c ends them.
 */
#pragma once

#include "common/wire/schema.h"
#include "storage/chunks/chunk_store.h"

#define FILE_GAP_FIRST 1024u /* The chunks before this one get placeholders, with which `tercet damaged` can list the exact ranges. */

/* Whether the group has any. */
bool chunk_store_has_file_gaps(const struct chunk_store *cs, uint64_t pg);
/* Their number in all groups. */
uint64_t chunk_store_file_gaps(const struct chunk_store *cs);
/* Whether the file may have one in any group. */
bool chunk_store_file_has_gap(struct chunk_store *cs, uint64_t ino);
/* Returns 1 if the file has one in the group, and otherwise 0 or an error. */
TC_MUST_CHECK int chunk_store_file_gap(struct chunk_store *cs, uint64_t pg, uint64_t ino, struct file_gap *ret_gap);
/* The same for the first one from the inode @ino and the group *@pg on, in this order. It sets *@pg to its group. */
TC_MUST_CHECK int chunk_store_file_gap_next(struct chunk_store *cs, uint64_t ino, uint64_t *pg, struct file_gap *ret_gap);
/*
 * Stores those of the group's file gaps that belong to the first @max files from *@ino up to @last that have a gap in any group, and
 * returns their number. *@ino becomes the inode with which to continue, or 0.
 */
TC_MUST_CHECK int chunk_store_file_gaps_list(struct chunk_store *cs, uint64_t pg, uint64_t *ino, uint64_t last, struct file_gap *out,
                                             uint32_t max);
/* Whether an unknown chunk has its history in doubt too, which is so on a node that has ever had any history. */
bool chunk_store_doubts_history(const struct chunk_store *cs);
/* Loads the chunk, which in a gap gives it a row. Returns 1 if any of its blocks is unknown, and otherwise 0 or an error. */
TC_MUST_CHECK int chunk_store_is_unknown(struct chunk_store *cs, const struct chunk_key *key);

/* Creates or widens a file gap. Returns 1 if that has changed anything, and otherwise 0 or an error. */
TC_MUST_CHECK int chunk_store_file_gap_add(struct chunk_store *cs, uint64_t pg, struct file_gap gap);
/* Whether a crash would keep all that were added. If not, this starts a checkpoint. */
bool chunk_store_file_gaps_durable(struct chunk_store *cs);
/* Narrows the file gap @was to the chunks [first, end), or deletes it. After an error, or if it is no longer @was, it stays as it is. */
int chunk_store_file_gap_narrow(struct chunk_store *cs, uint64_t pg, struct file_gap was, uint64_t first, uint64_t end);
/* Whether the damage that the store is reporting right now is only a chunk of a file gap, and so no new loss. */
bool chunk_store_is_covering(const struct chunk_store *cs);
