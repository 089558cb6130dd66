/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a session has answered itself and not sent yet: the operations of its next batch (PROTOCOL 11).
 */
#pragma once

#include "common/wire/schema.h"

struct pen {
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
void pen_add(struct pen *p, uint32_t type, const struct wire_schema *schema, const void *req, uint64_t ino);
void pen_make(struct pen *p, uint64_t parent, const char *name, uint32_t mode); /* with X, or D */
void pen_chmod(struct pen *p, uint64_t ino, uint32_t mode);
void pen_unlink(struct pen *p, uint64_t parent, const char *name, bool dir);
void pen_end(struct pen *p, uint64_t dir);
struct stream_req pen_batch(struct pen *p, uint64_t n); /* borrows from it */
void pen_clear(struct pen *p);
