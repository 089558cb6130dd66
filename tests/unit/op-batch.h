/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Builds batches of a client's metadata write-back log (PROTOCOL 11) by hand, for tests and benchmarks of the metadata server. The caller
 * adds operations, sends the request, and then updates the counters and clears the batch.
 */
#pragma once

#include "common/wire/schema.h"

struct op_batch {
    struct stream_op ops[STREAM_OPS_MAX];
    struct buf *bodies[STREAM_OPS_MAX];
    uint32_t n;
    uint64_t batch; /* the number of the last batch that was sent */
    uint64_t first; /* the sequence number of ops[0] */
    uint64_t ino;   /* the inode number for the next create */
    uint64_t time;  /* the timestamp of new operations */
    struct stream_res res; /* the reply to the last batch */
};

/* Appends an operation with a copy of @req. @schema is NULL for an operation without a request body. */
void op_batch_add(struct op_batch *p, uint32_t type, const struct wire_schema *schema, const void *req, uint64_t ino);
void op_batch_make(struct op_batch *p, uint64_t parent, const char *name, uint32_t mode); /* also asks for its write lease or delegation */
void op_batch_chmod(struct op_batch *p, uint64_t ino, uint32_t mode);
void op_batch_unlink(struct op_batch *p, uint64_t parent, const char *name, bool dir);
void op_batch_end(struct op_batch *p, uint64_t dir);
struct stream_req op_batch_request(struct op_batch *p, uint64_t n); /* returns batch number @n, which borrows from @p */
void op_batch_clear(struct op_batch *p);
