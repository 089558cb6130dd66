/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lists the files that have blocks without an intact replica or stripe, for `tercet damaged` and the gateway. It knows only the corruption
 * that reads and scrubs have found so far, and reads no file data itself.
 */
#pragma once

#include "admin/inspect/replica_walk.h"
#include "common/wire/messages/damage.h"

#define DAMAGED_CHUNKS_MAX 65536u
#define DAMAGED_FILES_MAX 10000u
#define DAMAGED_RANGES_MAX 1000u /* of one file */

/* The flags stand for enum block_fate, and a range without any is unavailable. The chunks of `of_inode` store it. */
#define DAMAGED_RANGE(F) \
    F(ALWAYS, u64, offset) F(ALWAYS, u64, length) F(ALWAYS, flag, lost) F(ALWAYS, flag, unconfirmed) F(OPTIONAL, flag, hole) \
    F(OPTIONAL, u64, of_inode) F(OPTIONAL, flag, striped) /* It is lost because its stripe is. */
STATUS_DECLARE(damaged_range, DAMAGED_RANGE)

#define DAMAGED_FILE(F) \
    F(ALWAYS, text, path) F(OPTIONAL, text, snapshot) F(ALWAYS, flag, in_trash) F(ALWAYS, u64, inode) F(ALWAYS, u64, size) \
    F(ALWAYS, u64, lost_bytes) F(ALWAYS, u64, unconfirmed_bytes) F(ALWAYS, u64, unavailable_bytes) F(ALWAYS, list, ranges, damaged_range) \
    F(OPTIONAL, text, version) /* of a noncurrent version in a versioned directory */ \
    /* Any hole in this part may be unreadable, although `ranges` does not list it (PROTOCOL 4.15). */ \
    F(OPTIONAL, u64, gap_offset) F(OPTIONAL, u64, gap_length)
STATUS_DECLARE(damaged_file, DAMAGED_FILE)

/*
 * The list is `complete` if all nodes have answered, none has a gap in its index, in which it cannot list what it has lost (PROTOCOL 4.15),
 * and it is not `truncated` by one of the limits above.
 */
#define DAMAGE_REPORT(F) \
    F(ALWAYS, list, files, damaged_file) F(ALWAYS, u64, corrupt_chunks) F(ALWAYS, numbers, unanswered_nodes) F(ALWAYS, flag, truncated) \
    F(ALWAYS, numbers, nodes_with_gaps) F(ALWAYS, flag, complete) \
    /* During a pause (PROTOCOL 23.10): the stripes with blocks that no replica knows, and the paths of their files. */ \
    F(OPTIONAL, u64, unknown_stripes) F(OPTIONAL, texts, unknown_files)
STATUS_DECLARE(damage_report, DAMAGE_REPORT)

struct damaged {
    bool thorough; /* The caller sets this to have all stubs checked, even if the status shows no sign of lost fragments. */
    struct damage_report report;
    struct chunk_id *chunks; /* the report's `corrupt_chunks`, in the order of chunk_id_cmp() */
    bool file_gaps;          /* Some of their files have lost chunks that are not among them. */
    const char *why;         /* why there is no report */
    struct verify verify;
};

/* Fills the zeroed @d. Returns 0, or an error that d->why explains. Call damaged_fini() in either case. */
int damaged_find(struct fiber *f, const struct tool_members *m, struct damaged *d);
json_t *damaged_json(const struct damaged *d);
void damaged_fini(struct damaged *d);

/* damaged_remedies.c. These take a list that damaged_find() has filled. */

/* Fills @bytes with the @len bytes at @offset of a copy, and with zeros beyond its end. Returns 0 or an error. */
typedef int damaged_copy_fn(void *arg, uint64_t offset, uint8_t *bytes, size_t len);
/* Offers the copy to the replicas of each lost range of @file. Returns the first error. Only a new search shows what has been repaired. */
TC_MUST_CHECK int damaged_supply(struct damaged *d, const struct damaged_file *file, damaged_copy_fn *read, void *arg);
/* Makes the listed chunks the cluster's acknowledged losses. Errors: LIMIT for too many files, and those of the leader. */
TC_MUST_CHECK int damaged_acknowledge(struct damaged *d);

int chunk_id_cmp(const void *a, const void *b);
/* Shortens a sorted list to @max chunks or fewer, and returns its length. The files with the most give way, so that they hide no others. */
uint32_t damaged_chunks_limit(struct chunk_id *chunks, uint32_t n, uint32_t max);
