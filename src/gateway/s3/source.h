/* SPDX-License-Identifier: Apache-2.0 */
/* An object that is opened for reading, by GetObject or as the source of a copy. */
#pragma once

#include "gateway/s3/request.h"

/* Zero-initialize. */
struct s3_source {
    struct s3_request *r;
    struct s3_trail trail;   /* of a copy's source */
    struct s3_object object; /* as of the open */
    struct tc_file *file;    /* NULL for a directory */
    s3_done_fn *done;
    void *arg;
};

/* Opens the object at the end of @t. May call back from inside. */
void s3_source_open(struct s3_source *s, struct s3_request *r, const struct s3_trail *t, s3_done_fn *done, void *arg);
/* Opens the object that x-amz-copy-source names, and checks the x-amz-copy-source-if- headers. May call back from inside. */
void s3_source_open_copy(struct s3_source *s, struct s3_request *r, s3_done_fn *done, void *arg);
/* Fails if the file has been written since it was opened. */
void s3_source_check(struct s3_source *s, s3_done_fn *done, void *arg);
void s3_source_fini(struct s3_source *s);

/* Evaluates the headers if-match, if-none-match, if-modified-since and if-unmodified-since, with @prefix in front of their names. */
enum verdict s3_read_verdict(const struct s3_request *r, const char *prefix, const struct s3_object *o);
