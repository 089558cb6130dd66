/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The queries behind `tercet damaged`. DAMAGED_CHUNKS lists a storage node's chunks that have corrupt blocks. FILES_OF then finds every
 * name under which the blocks of those inodes can be read: in the live tree, in snapshots, in the trash, and through clones. Both are
 * paged with a cursor, so that one request does a bounded amount of work and the server keeps nothing between two of them.
 */
#pragma once

#include "common/wire/schema.h"

/* The node reads its journal, and reports a corrupt record like a corrupt block of SCRUB_CHUNKS. An older node only reports. */
enum { SCRUB_JOURNAL = 6 }; /* of enum scrub_action */

#define FILES_OF_INODES_MAX 8192u

#define CHUNK_ID(F, S, L) F(u64, ino, 1, false) F(u32, index, 2, false)
WIRE_DECLARE(chunk_id, CHUNK_ID)

#define DAMAGED_CHUNKS_REQ(F, S, L) \
    F(u32, pg, 1, false) \
    S(chunk_id, after, 2, false) /* Without it, the listing starts at the beginning of the group. */ \
    F(u64, store, 20, false)
WIRE_DECLARE(damaged_chunks_req, DAMAGED_CHUNKS_REQ)

#define DAMAGED_CHUNKS_RES(F, S, L) \
    L(chunk_id, chunks, 1, false) \
    S(damaged_chunks_req, next, 2, false) /* absent at the end */ \
    L(file_gap, gaps, 3, false)           /* of the files that have these chunks */
WIRE_DECLARE(damaged_chunks_res, DAMAGED_CHUNKS_RES)

/* The passes of FILES_OF, in order. */
enum files_pass { FILES_SHARED, FILES_LIVE, FILES_TRASH, FILES_PREIMAGES, FILES_VERSIONS, FILES_END };

#define FILES_CURSOR(F, S, L) \
    F(u32, pass, 1, false) /* enum files_pass */ \
    F(u64, dir, 2, false)  /* In FILES_SHARED, this is a position in the list of inodes. */ \
    F(u64, slot, 3, false) /* a cookie, the ID of a trash item, or the inode of a version */ \
    F(u32, preimage, 4, false) \
    F(u32, snapshot, 5, false) /* the next one in which to look for this name; 0: the name has not been examined */ \
    F(boolean, shared, 6, false) /* One of the inodes has a frozen state, so other files may share its blocks. */
WIRE_DECLARE(files_cursor, FILES_CURSOR)

#define FILES_OF_REQ(F, S, L) \
    F(u64s, inos, 1, true) /* ascending */ \
    S(files_cursor, at, 2, false)
WIRE_DECLARE(files_of_req, FILES_OF_REQ)

#define NAMED_FILE(F, S, L) \
    F(str, path, 1, true)      /* from the root of the filesystem, and through `.snapshots` for a file in a snapshot */ \
    F(str, snapshot, 2, false) \
    F(boolean, in_trash, 3, false) \
    S(attr, attr, 4, true)
WIRE_DECLARE(named_file, NAMED_FILE)

#define FILES_OF_RES(F, S, L) \
    L(named_file, files, 1, false) \
    S(files_cursor, next, 2, true)
WIRE_DECLARE(files_of_res, FILES_OF_RES)

/* A storage node that has lost part of its index asks the leader which files in a range of inodes may have chunks (PROTOCOL 4.15). */

#define FILE_SIZES_REQ(F, S, L) F(u64, first, 1, false) F(u64, last, 2, false)
WIRE_DECLARE(file_sizes_req, FILE_SIZES_REQ)

#define FILE_SIZE(F, S, L) \
    F(u64, ino, 1, true) \
    F(u64, size, 2, true) /* the largest that the file, a snapshot or a clone shows, or that a writer has reserved; never 0 */
WIRE_DECLARE(file_size, FILE_SIZE)

#define FILE_SIZES_RES(F, S, L) \
    L(file_size, files, 1, false) \
    F(u64, next, 2, false) /* the first inode of the next page; 0 at the end */
WIRE_DECLARE(file_sizes_res, FILE_SIZES_RES)
