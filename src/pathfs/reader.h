/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads a file, or a range of it, sequentially and in pieces, on a fiber (fiber.h) and optionally with read-ahead. `node` has the file's
 * attributes as of the open, and reading a range either delivers every byte or fails. Replacing the file by a rename does not affect the
 * reader. If it is overwritten in place, the reader may return new data, which only pathfs_reader_check() detects.
 */
#pragma once

#include "pathfs/calls.h"

struct pathfs_reader {
    struct node node;
    struct tc_file *file;
    bool ahead; /* The caller sets this to have the next piece read while it uses the current one, at twice the memory. */

    struct fiber *f;
    uint64_t off, end;    /* the bytes that have not been received yet */
    struct tc_call *call; /* in flight */
    char *current, *next;
    size_t piece_size;
    ssize_t next_len; /* the bytes in @next, or an error */
};

/* Opens the regular file @ino, and selects all of it. The reader belongs to the fiber. */
int pathfs_reader_open(struct fiber *f, uint64_t ino, struct pathfs_reader **ret_reader);
/* Selects a range instead, before the first piece is read. */
void pathfs_reader_select(struct pathfs_reader *rd, uint64_t off, uint64_t len);
/* Returns the length of the next piece, which is valid until the next call, or 0 at the end. NODATA: the file ends before the range. */
ssize_t pathfs_reader_next(struct pathfs_reader *rd, const char **ret_data);
/* Fails with CHANGED if the file has been written since it was opened. */
int pathfs_reader_check(struct pathfs_reader *rd);
