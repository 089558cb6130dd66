/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The keys and file names of fragments, and their table in the index (DISK_FORMAT.md). fragment_store.h reads and writes them.
 *
 * A fragment shares the index, the file numbers and the data directories with the chunks, but it is not a struct chunk. It is immutable and
 * has no block versions, so it needs no cache entry, merge, history or digest. Its key has a type of its own, which keeps it away from the
 * code that indexes arrays by placement group, and keeps the key of every cached chunk small.
 *
 * A salvage gives a placeholder to each file whose row it may have lost, so a file without a row is an orphan. Rows without a file leave
 * no such trace, and fragment_losses() stands for them.
 */
#pragma once

#include "storage/chunks/chunk_store.h"

struct stripe_id {
    uint64_t number;
    uint64_t hash; /* of the stripe's header */
};

/* The table is ordered by group, inode, span, stripe and position. */
struct fragment_key {
    uint64_t group; /* the ID of the holder group, which includes the layout (groups.h) */
    uint64_t ino;
    struct stripe_id stripe;
    uint32_t span;
    uint8_t position; /* A former holder that rejoins at another position has both fragments for a while. */
};

enum { FRAGMENT_TABLE = 'f', FRAGMENT_KEY_BYTES = 38, FRAGMENT_NAME_SIZE = 104 };

struct slice fragment_key_encode(const struct fragment_key *key, uint8_t out[FRAGMENT_KEY_BYTES]);
/* The name is never that of a chunk file, so the search for orphaned chunk files passes over it, in earlier releases too. */
void fragment_file_name(const struct fragment_key *key, uint64_t file, char out[FRAGMENT_NAME_SIZE]);
/* Returns false unless fragment_file_name() can produce @name. */
bool fragment_file_name_parse(const char *name, struct fragment_key *ret_key, uint64_t *ret_file);

struct layout_usage fragments_of_layout(const struct chunk_store *cs, uint64_t layout);

/*
 * Finds the holder groups that have any row in the table, or a write whose guard has passed. This runs on a disk thread, because a single
 * seek may have to pass the tombstones of a whole layout. Zero-initialize it, and set `done`.
 */
struct fragment_census {
    void (*done)(struct fragment_census *c, int status); /* After an error, nothing is known about any group. */
    uint64_t *groups;                                    /* ascending, as of the start; done() may take the list */
    uint32_t n;
    /* The rest belongs to the store. */
    struct chunk_store *cs;
    struct kv_snapshot *snapshot; /* NULL unless it is under way */
    struct env_job job;
    int status;
};

/* If this returns an error, done() is not called. */
TC_MUST_CHECK int fragment_census_start(struct chunk_store *cs, struct env_queue *queue, struct fragment_census *c);
/* Must precede chunk_store_close(). */
void fragment_census_fini(struct fragment_census *c);
