/* SPDX-License-Identifier: Apache-2.0 */
/* What the chunk store's files share about fragments: their rows, journal records and totals (DISK_FORMAT.md). */
#pragma once

#include "storage/chunks/chunk_impl.h"
#include "storage/chunks/fragment_store.h"

#define FRAGMENT_FILE_UNKNOWN UINT64_MAX /* The row was lost, so any file with the fragment's key may be the right one. */
#define FRAGMENT_TOTALS_KEY "mf"

enum { FRAGMENT_PATH_SIZE = 640, FRAGMENT_FOOTER_BYTES = 8 };
enum fragment_state { FRAGMENT_PLACEHOLDER, FRAGMENT_INTACT, FRAGMENT_CORRUPT };

/* A decoded row, which borrows its slices. A corrupt row is a placeholder without a header, whose file is unknown. */
struct fragment_entry {
    struct fragment_key key;
    enum fragment_state state;
    uint64_t file;     /* 0: none */
    struct slice sums; /* of each block, or 0 if the file never had it; empty until the file is known to be durable */
    struct slice header;
};

struct fragment_records {
    struct buf **items; /* in key order */
    uint32_t n;
};

struct fragments {
    struct fragment_usage totals;
    uint64_t losses;
    struct fragment_records unwritten; /* While the index is read-only, these journal records take precedence over its rows. */
    struct fragment_op *ops;           /* the calls under way, oldest first */
    uint64_t appended, settled;        /* how many records were given to the journal, and how many of them it has finished */
    struct env_queue searches;         /* for jobs that may take long although the disk does not hang */
    struct fibers sweeps;
};

static inline size_t fragment_trailer_bytes(size_t header_bytes)
{
    return (header_bytes + FRAGMENT_FOOTER_BYTES + BLOCK_SIZE - 1) / BLOCK_SIZE * BLOCK_SIZE;
}

/* chunk_fragments.c */
struct fragment_key fragment_key_decode(const uint8_t bytes[FRAGMENT_KEY_BYTES]);
bool fragment_same_stripe(const struct fragment_key *a, const struct fragment_key *b);
int fragment_file_dir(const struct fragment_key *key);
void fragment_file_path(const struct chunk_store *cs, const struct fragment_key *key, uint64_t file, char out[FRAGMENT_PATH_SIZE]);

/* fragment_rows.c */
/* Returns 1 if there is a row, and otherwise 0 and an empty entry. The entry borrows from @value, which the caller frees. */
TC_MUST_CHECK int fragment_row_get(struct chunk_store *cs, const struct fragment_key *key, struct buf **value, struct fragment_entry *out);
/* Returns a journal record that sets the row of @key to @e, or deletes it if that is NULL. */
struct buf *fragment_record_new(const struct fragment_key *key, const struct fragment_entry *e);
TC_MUST_CHECK int fragment_record_apply(struct chunk_store *cs, struct slice record);
/* For a salvage: makes sure that there is a row which leads to @file, unless the fragment's own row has survived. */
TC_MUST_CHECK int fragment_row_trace(struct chunk_store *cs, const struct fragment_key *key, uint64_t file);
void fragment_totals_put(struct chunk_store *cs);
TC_MUST_CHECK int fragment_layouts_load(struct chunk_store *cs);
/* Corrects the totals by what a recount has found. Returns whether they have changed. */
bool fragment_totals_correct(struct chunk_store *cs, const struct chunk_recount *rc);
/* Blocking. */
TC_MUST_CHECK int fragment_totals_count(struct chunk_store *cs, struct kv_snapshot *snapshot, struct fragment_usage *out);
void fragment_records_fini(struct fragment_records *records);

/* A range of the table at one moment. It is opened and closed on the loop, and may be scanned on a disk thread. */
struct fragment_view {
    struct kv_snapshot *snapshot;
    struct fragment_records unwritten;
    uint8_t from[FRAGMENT_KEY_BYTES], to[FRAGMENT_KEY_BYTES + 1];
};

typedef bool fragment_entry_fn(void *arg, const struct fragment_entry *e); /* returns whether to continue */

void fragment_view_open(struct chunk_store *cs, const struct fragment_key *from, enum fragment_range range, struct fragment_view *out);
TC_MUST_CHECK int fragment_view_scan(struct chunk_store *cs, const struct fragment_view *v, fragment_entry_fn *fn, void *arg);
void fragment_view_close(struct chunk_store *cs, struct fragment_view *v);
/* Scans the whole table at once, for tests. */
TC_MUST_CHECK int fragment_rows_each(struct chunk_store *cs, fragment_entry_fn *fn, void *arg);

/* fragment_store.c */
void fragments_open(struct chunk_store *cs);
void fragments_close(struct chunk_store *cs); /* after the journal, and before the index */
/* Returns a new array with the group of each record that the journal has yet to finish. */
uint64_t *fragments_journaling(const struct chunk_store *cs, uint32_t *ret_n);
/* Starts deleting the orphaned fragment files with numbers from @first to @last. */
void fragments_sweep(struct chunk_store *cs, uint64_t first, uint64_t last);
