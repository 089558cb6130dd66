/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What callers had written, and the X under which they did, in memory that outlives the process (docs/internals/FUSE.md 7.4).
 *
 *  - Each X has a record as long as it is held, or something saved of it. It is struct lease_record, which the client works on in place.
 *  - Each block that is dirty or in flight is live in exactly one record: in the request that brought it, where that has the whole
 *    block, else in a copy.
 *
 * The next process has the same X, as it has its counters (PROTOCOL 3.7), and what is unsaved is dirty there. All of them are in doubt at
 * first (2.9).
 */
#pragma once

#include "client/inodes/inodes.h"

/* An open file (takeover.c). */
struct kept_file {
    uint64_t ino;
    uint64_t request; /* that opens it: until it is answered there is no such file */
    struct tc_file *file; /* of this process; NULL: a directory */
    uint32_t flags;
    uint32_t dir;
    uint32_t failed;
    uint32_t error; /* still to be told; as on the wire */
};

/* Blocks of one record that are live: it goes with the last. */
struct kept_run {
    void *record;
    struct buf *buf; /* the record is a request's; NULL: it is ours alone */
    uint64_t stamp;
    uint32_t live;
};

struct chunk_key {
    uint64_t ino, index;
};

/* Exists while a block of it is live. */
struct kept_chunk {
    struct chunk_key key;
    UT_hash_handle hh;
    struct kept_chunk *prev, *next; /* ino->lasting_chunks */
    unsigned live;
    struct kept_run *runs[BLOCKS_PER_CHUNK]; /* by block */
};

struct kept_locks {
    uint64_t ino;
    uint32_t local; /* L was held */
    uint32_t n, n_lockers;
    uint32_t n_maybe;
    struct file_lock locks[]; /* then @n_lockers of struct kept_locker, then @n_maybe locks that were asked for */
};

/* All X of the process before. They are not used, nor given back in order, before takeover_confirm_leases(). */
void takeover_restore_writes(struct tc_client *c);
/* What its own change of @ino did, of which it did not hear any more. */
void takeover_apply_grant(struct tc_client *c, const struct grant *g, const struct attr *a);
void takeover_apply_truncate(struct tc_client *c, const struct attr *a, bool truncate);
void takeover_confirm_leases(struct tc_client *c);
