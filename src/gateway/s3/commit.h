/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes a hidden file the object at the request's key, atomically and together with its record.
 *
 *   stamp and store the record ──► look at the key ──► conditions ──► missing directories ──► rename
 *                                        ▲── the key or a directory was changed meanwhile ──────┘
 */
#pragma once

#include "gateway/s3/request.h"
#include "gateway/upload/hidden.h"

/* Zero-initialize and set `r`. It is the first member of the handler's state, which is the argument of all callbacks. */
struct s3_commit {
    struct s3_request *r;
    struct hidden *hidden;   /* whose argument is this struct */
    struct s3_object object; /* the caller fills in the record, and the commit sets the facts */

    s3_done_fn *done;
    unsigned attempts;
    int status;
};

/* Whether the request may write its key, as far as r->trail shows. */
enum s3_error s3_commit_check(const struct s3_request *r);
/* Creates the hidden file, after checking that @size bytes can fit. @size may be S3_LENGTH_UNKNOWN. May call back from inside. */
void s3_commit_prepare(struct s3_commit *c, uint64_t size, s3_done_fn *done);
/* The data must be durable. For a key that ends with a slash there is no hidden file, and the directory is marked as an object. */
void s3_commit_start(struct s3_commit *c, s3_done_fn *done);
/* Deletes the hidden file unless it was committed. */
void s3_commit_fini(struct s3_commit *c);
