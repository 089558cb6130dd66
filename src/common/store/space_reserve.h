/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Room on a disk that nobody else can take: a vfs in front of another one, which keeps files of nothing in DIR/ballast
 * and gives them up, one by one, when the records of the directory's owner find the disk full. So a log is written, an
 * index is made durable, and what was removed really goes, on a disk that others have filled to the last byte. The files
 * are made again when there is room: space() looks after it, which owners call all the time.
 *
 * What is kept back is SPACE_RESERVE_MAX, or a sixteenth of a small disk, in SPACE_RESERVE_FILES files (each is also an inode: those run
 * out, too). It is enough for one more segment of a journal (16 MiB) and one flush of the index behind it, when that is
 * done as soon as BALLAST_FLUSH of it is not on disk yet; the flush lets the journal be cut, whose segments are used again.
 *
 * Files opened with VFS_GROWS get nothing of it: a full disk is to be told to whoever makes it grow. Nor can they be
 * created with the inodes that missing pieces have released.
 */
#pragma once

#include "common/env/vfs.h"

#define SPACE_RESERVE_MAX (UINT64_C(32) << 20)
#define SPACE_RESERVE_FILES 16
#define SPACE_RESERVE_DIVISOR 16 /* of a small disk, one part */

/* The inodes that make_room() provides with @bytes: what RocksDB needs to open a database, and one for each table. */
static inline uint64_t space_reserve_inodes_for(uint64_t bytes)
{
    return 5 + (bytes >> 25);
}

/* So much a directory keeps back on a disk of @total bytes. */
static inline uint64_t space_reserve_size(uint64_t total)
{
    uint64_t piece = MIN(total / SPACE_RESERVE_DIVISOR, SPACE_RESERVE_MAX) / SPACE_RESERVE_FILES;

    return (piece & ~UINT64_C(4095)) * SPACE_RESERVE_FILES;
}

/* Unflushed bytes of an index from which on it is flushed on a disk that is nearly full. */
static inline uint64_t space_reserve_flush_at(uint64_t total)
{
    return space_reserve_size(total) / 4;
}

/* Borrows @under, which has to outlive it. Returns: caller frees with space_reserve_free(). Nothing is made before space(). */
struct vfs *space_reserve_new(struct vfs *under, const char *dir);
void space_reserve_free(struct vfs *v); /* accepts NULL; the files stay */

/* Bytes that are kept back in @dir now, by whoever. For a program that does not run yet. */
uint64_t space_reserve_held(struct vfs *v, const char *dir);

/* With less free room a store is nearly full. 512 MiB are about as much as mounts may hold that is not written yet. */
static inline uint64_t store_tight_below(uint64_t capacity)
{
    return MAX(capacity / 20, MIN(UINT64_C(512) << 20, capacity / 4));
}

/* With less free space, including the reserve, the space of deleted index rows is reclaimed at once. */
static inline uint64_t store_reclaim_below(uint64_t capacity)
{
    return 2 * store_tight_below(capacity);
}
