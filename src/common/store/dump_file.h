/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The file format of metadata dumps and backups (DISK_FORMAT.md). A header names the cluster, its initial configuration ("genesis") and the
 * Raft log entry at which the dump was taken. The database follows as a stream of rows, with a row count and a checksum.
 *
 * This module decodes the header, produces the bytes that precede and follow the rows, and verifies a file's checksums step by step. The
 * caller encodes and decodes the rows, and writes the file.
 */
#pragma once

#include <xxhash.h>

#include "common/env/vfs.h"
#include "common/wire/schema.h"

#define DUMP_STREAM_HEAD "TCKD\1\0\0\0" /* the stream's magic number and version */
#define DUMP_STREAM_END UINT32_C(0xffffffff)
enum { DUMP_STREAM_HEAD_BYTES = 8, DUMP_HEAD_MAX = 64 << 10 };

struct dump_head {
    uint64_t term, index, time;
    struct genesis genesis;
    uint32_t bytes; /* of the header; the stream starts here */
};

/*
 * Decodes the header from the first bytes of a file. The genesis borrows from @bytes and @arena.
 * Errors: INVAL if it is not a dump, VERSION if a newer release wrote it, DAMAGED.
 */
TC_MUST_CHECK int dump_head_decode(struct slice bytes, struct wire_arena *arena, struct dump_head *ret);

/* Produces the parts of a file around its rows. Start with a zeroed struct and end with dump_writer_fini(). */
struct dump_writer {
    XXH3_state_t *sum; /* NULL before the header */
    uint64_t rows;
};
/* Returns what precedes the first row. The caller drops it. */
struct buf *dump_writer_head(struct dump_writer *w, const struct dump_res *view, struct wire_bin cluster);
/* Adds @count encoded rows, which the caller writes, to the checksum and the row count. */
void dump_writer_rows(struct dump_writer *w, struct wire_bin rows, uint64_t count);
/* Returns what follows the last row. The caller drops it. */
struct buf *dump_writer_tail(struct dump_writer *w);
void dump_writer_fini(struct dump_writer *w);

/* Verifies a file's checksums in steps of bounded size. Start with a zeroed struct and end with dump_check_fini(). */
struct dump_check {
    XXH3_state_t *sum;
    uint64_t offset;
};
/* Blocking. Returns AGAIN while there is more to read, 0 if the file is intact, DAMAGED, VERSION, or an I/O error. */
TC_MUST_CHECK int dump_check_step(struct dump_check *c, struct vfs_file *f);
void dump_check_fini(struct dump_check *c);
