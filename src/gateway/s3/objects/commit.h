/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes a temporary file the object at the request's key, atomically and together with its record.
 *
 *   stamp and store the record ──► look at the key ──► conditions ──► missing directories ──► rename
 *                                        ▲── the key or a directory was changed meanwhile ──────┘
 */
#pragma once

#include "gateway/s3/request.h"
#include "pathfs/publish.h"

/* Whether the request may write its key, as far as r->resolved shows. */
enum s3_error s3_commit_check(const struct s3_request *r);
/* Creates the temporary file, after checking that @size bytes can fit. @size may be S3_LENGTH_UNKNOWN. */
int s3_commit_prepare(struct s3_request *r, uint64_t size, struct pathfs_temp **ret_temp);
/*
 * The data must be durable, and o->record complete. Sets o->node. For a key that ends with a slash, @temp is NULL and the directory is
 * marked as an object.
 */
int s3_commit(struct s3_request *r, struct pathfs_temp *temp, struct s3_object *o);
