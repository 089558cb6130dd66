/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a session has answered itself and not sent yet: the operations of its next batch (PROTOCOL 11).
 */
#pragma once

#include "common/wire/schema.h"

struct op_batch {
    struct stream_op ops[STREAM_OPS_MAX];
    struct buf *bodies[STREAM_OPS_MAX];
    uint32_t n;
    uint64_t batch; /* sent last */
    uint64_t first; /* number of its first operation */
    uint64_t ino;   /* of what is made next */
    uint64_t time;  /* that the callers are shown */
    struct stream_res res; /* of the batch sent last */
};

/* @schema NULL: without a request. */
void op_batch_add(struct op_batch *p, uint32_t type, const struct wire_schema *schema, const void *req, uint64_t ino);
void op_batch_make(struct op_batch *p, uint64_t parent, const char *name, uint32_t mode); /* with X, or D */
void op_batch_chmod(struct op_batch *p, uint64_t ino, uint32_t mode);
void op_batch_unlink(struct op_batch *p, uint64_t parent, const char *name, bool dir);
void op_batch_end(struct op_batch *p, uint64_t dir);
struct stream_req op_batch_request(struct op_batch *p, uint64_t n); /* borrows from it */
void op_batch_clear(struct op_batch *p);
