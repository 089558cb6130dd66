/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reserved disk space that lets a server keep working when others have filled its disk. This implementation of the local file interface
 * (vfs.h) wraps another one, and keeps preallocated placeholder files, called pieces, in DIR/ballast. When an open, write, rename or mkdir
 * fails with NOSPC, it deletes one piece and retries. The server can thus still write its log, flush its index (RocksDB) and complete
 * deletions. vfs_make_room() deletes pieces in advance for work that needs several of them, such as a flush, and vfs_room_used() recreates
 * those that were not needed.
 *
 * vfs_space() and vfs_disk(), which servers call regularly, recreate the pieces when space is available again. They count the reserve as
 * free space.
 *
 * The reserve is SPACE_RESERVE_MAX, or a sixteenth of a small disk. It is divided into SPACE_RESERVE_FILES files, so it also reserves
 * inodes. That is enough for one more journal segment (16 MiB) and one flush of the index, provided that the index is flushed as soon as
 * space_reserve_flush_at() bytes are pending. The flush allows the journal to be trimmed and its segments to be reused.
 *
 * Files with users' data, which are opened with VFS_GROWS, never draw on the reserve, because their writers must be told that the disk is
 * full. Creating such a file also fails with NOSPC unless it leaves one free inode for each piece that is missing.
 *
 * This header also has the thresholds of free space below which a storage node is nearly full and reclaims space at once.
 */
#pragma once

#include "common/env/vfs.h"

#define SPACE_RESERVE_MAX (UINT64_C(32) << 20)
#define SPACE_RESERVE_FILES 16
#define SPACE_RESERVE_DIVISOR 16 /* A small disk reserves this fraction of its size. */

/* The free inodes that vfs_make_room() ensures along with @bytes: five for RocksDB to open a database, and one SST file per 32 MiB. */
static inline uint64_t space_reserve_inodes_for(uint64_t bytes)
{
    return 5 + (bytes >> 25);
}

/* The bytes that one data directory reserves on a disk of @total bytes. */
static inline uint64_t space_reserve_size(uint64_t total)
{
    uint64_t piece = MIN(total / SPACE_RESERVE_DIVISOR, SPACE_RESERVE_MAX) / SPACE_RESERVE_FILES;

    return (piece & ~UINT64_C(4095)) * SPACE_RESERVE_FILES;
}

/* On a nearly full disk, an index is flushed as soon as it has this many unflushed bytes. */
static inline uint64_t space_reserve_flush_at(uint64_t total)
{
    return space_reserve_size(total) / 4;
}

/*
 * Wraps @under, which must outlive the result. No piece is created before the first vfs_space() or vfs_disk(). The caller frees the result
 * with space_reserve_free().
 */
struct vfs *space_reserve_new(struct vfs *under, const char *dir);
void space_reserve_free(struct vfs *v); /* accepts NULL; the files stay */

/* Returns the bytes that are currently reserved in @dir. It reads the files, so it works before the server has started. */
uint64_t space_reserve_held(struct vfs *v, const char *dir);

/* A storage node with less free space than this is nearly full. 512 MiB is roughly the dirty data that clients may hold. */
static inline uint64_t store_tight_below(uint64_t capacity)
{
    return MAX(capacity / 20, MIN(UINT64_C(512) << 20, capacity / 4));
}

/* With less free space, including the reserve, the space of deleted index rows is reclaimed at once. */
static inline uint64_t store_reclaim_below(uint64_t capacity)
{
    return 2 * store_tight_below(capacity);
}
