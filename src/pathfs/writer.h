/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes a stream to an open file, on a fiber (fiber.h). The data is gathered into pieces that end at the file's chunk boundaries, or into
 * smaller ones while all writers together hold much memory. While the caller fills one piece, the previous one can be hashed on a worker
 * thread and the one before that written. After the first error, later data is discarded, and every wait or sync returns that error.
 *
 * Nothing is durable before pathfs_writer_sync(). Releasing the writer discards what is buffered, and waits for what is in flight; unless
 * the fiber was cancelled, no write of it can land afterwards.
 */
#pragma once

#include "pathfs/calls.h"

struct pathfs_writer_options {
    uint64_t off;        /* where the stream begins in the file */
    uint64_t expected;   /* its length if that is known, which only limits the buffers; otherwise 0 */
    uint64_t sync_every; /* If not 0, the file is synced after so many bytes, which bounds its dirty data. */

    /* Optional: receives all data in order, usually on a thread of @queue. It is idle once pathfs_writer_sync() has succeeded. */
    void (*hash)(void *arg, const void *data, size_t len);
    void *hash_arg;
    struct env_queue *queue;
};

struct pathfs_writer;

/* The writer belongs to the fiber, and must be opened after @file. */
struct pathfs_writer *pathfs_writer_open(struct fiber *f, struct tc_file *file, struct pathfs_writer_options options);
/* Copies the data without waiting. The caller bounds the memory by calling pathfs_writer_wait() soon. */
void pathfs_writer_add(struct pathfs_writer *w, const void *data, size_t len);
/* Waits until there is room for more data. */
int pathfs_writer_wait(struct pathfs_writer *w);
/* Makes all data durable. More may be added afterwards. */
int pathfs_writer_sync(struct pathfs_writer *w);
/* The offset in the file after the last byte that was added. */
uint64_t pathfs_writer_end(const struct pathfs_writer *w);
