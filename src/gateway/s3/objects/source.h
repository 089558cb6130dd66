/* SPDX-License-Identifier: Apache-2.0 */
/* Opens an object for reading, by GetObject or as the source of a copy, and evaluates the conditions of such a read. */
#pragma once

#include "gateway/s3/request.h"
#include "pathfs/reader.h"

/* The members belong to the request's fiber. */
struct s3_source {
    struct s3_object *object;     /* describes the version that the reader delivers */
    struct pathfs_reader *reader; /* NULL for a directory */
    struct s3_resolved *at;       /* its bucket and key */
    bool is_target;               /* It is the source of a copy onto its own key. */
};

/* Opens the object at the end of @t. If @t names a version, the reader delivers no other, and @t may be resolved again to find it. */
int s3_source_open(struct s3_request *r, struct s3_resolved *t, struct s3_source *out);
/* Moves on to the present version, after the reader has failed with CHANGED. */
int s3_source_renew(struct s3_request *r, struct s3_source *s);
/* Opens and pins the object that x-amz-copy-source names, and checks the x-amz-copy-source-if- headers. */
int s3_source_open_copy(struct s3_request *r, struct s3_source *out);

/* For a request that only describes the object of its key: settles its ETag (verify.h). Fails with S3_NO_KEY if there is no object. */
int s3_source_inspect(struct s3_request *r);

/* Evaluates the headers if-match, if-none-match, if-modified-since and if-unmodified-since, with @prefix in front of their names. */
enum verdict s3_read_verdict(const struct s3_request *r, const char *prefix, const struct s3_object *o);
/* Makes the @acl of a copy private if it has none and the source is private, by its ACL or its mode. public-read is never copied. */
int s3_source_keep_private(struct s3_request *r, const struct s3_source *s, enum s3_acl *acl);
