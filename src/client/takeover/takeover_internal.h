/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The takeover records for open files, locks and buffered writes, which takeover.c and buffered_writes.c share. The records live in memory
 * that outlives the process (docs/internals/FUSE.md 7.4), for the FUSE daemon that takes over after a crash or an upgrade. That may be of
 * another release, so the layouts of kept_file and kept_locks must not change.
 *
 *  - A write lease has a record for as long as it is held, or its unflushed data is retained. That is struct lease_record, which the client
 *    updates in place.
 *  - Each block that is dirty or in flight is *live* in exactly one record. That is the kernel's WRITE request if it contains the whole
 *    block, and otherwise a copy. If the takeover memory is full, the block has no record, and the next process reports EIO.
 *
 * The next process continues under the same write leases, because it has their version counters (PROTOCOL 3.7), and treats all live blocks
 * as dirty. It verifies each lease before using it, since any of them may have been revoked meanwhile (2.9).
 */
#pragma once

#include "client/inodes/inodes.h"

/* The record of an open file or directory. */
struct kept_file {
    uint64_t ino;
    uint64_t request; /* the kernel request that opens it; the file counts as open once that is answered */
    struct tc_file *file; /* valid only in the current process; NULL for a directory */
    uint32_t flags;
    uint32_t dir; /* nonzero for a directory */
    uint32_t failed; /* tc_file.failed plus tc_file.lock_lost; releases up to 0.4.0 only test it for 0 */
    uint32_t error; /* an error that has yet to be reported, in its wire encoding */
    /* Releases up to 0.4.0 have neither field, and leave them outdated. They are kept only for the first open file of an inode. */
    uint64_t size_generation; /* that of the process which has saved the history; 0 if none has, or while it does */
    struct size_history size;
};

/* Counts the live blocks of one record, on the heap. The record is released with the last of them. */
struct kept_run {
    void *record;
    struct buf *buf; /* the kernel request that contains the blocks; NULL if the record is a copy */
    uint64_t stamp; /* increases with each new record, so that a finished write releases no newer data */
    uint32_t live;
};

struct chunk_key {
    uint64_t ino, index;
};

/* Maps the blocks of one chunk to the records in which they are live. It exists, on the heap, while there is such a block. */
struct kept_chunk {
    struct chunk_key key;
    UT_hash_handle hh;
    struct kept_chunk *prev, *next; /* ino->lasting_chunks */
    unsigned live;
    struct kept_run *runs[BLOCKS_PER_CHUNK]; /* by block */
};

/* The record of the locks on one inode. */
struct kept_locks {
    uint64_t ino;
    uint32_t local; /* The lock delegation was held. */
    uint32_t n, n_lockers;
    uint32_t n_maybe;
    struct file_lock locks[]; /* then @n_lockers of struct kept_locker, then @n_maybe locks that were asked for */
};

/* Restores the previous process's write leases and dirty data. No lease is used or returned before takeover_confirm_leases(). */
void takeover_restore_writes(struct tc_client *c);
/*
 * These apply a grant or a truncation from a reply that the previous process did not handle. @truncate is false for a truncation that was
 * deferred to a COMMIT.
 */
void takeover_apply_grant(struct tc_client *c, const struct grant *g, const struct attr *a);
void takeover_apply_truncate(struct tc_client *c, const struct attr *a, bool truncate);
/* Starts to verify the inherited write leases. Call it when all such replies have been applied. */
void takeover_confirm_leases(struct tc_client *c);
