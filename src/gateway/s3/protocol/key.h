/* SPDX-License-Identifier: Apache-2.0 */
/* Validates S3 bucket names and object keys, maps them to paths, and percent-encodes and decodes them. It does no I/O. */
#pragma once

#include "gateway/s3/protocol/errors.h"
#include "users/path.h"

#define S3_KEY_MAX 1024      /* of a key that is written */
#define S3_KEY_READ_MAX 4096 /* files that were created on a mount may have longer paths */

/* Decodes %XX once. Returns NULL for an invalid escape or a NUL byte; otherwise the caller frees the result. */
char *s3_url_decode(const char *text, size_t len);
/* Encodes everything but unreserved characters and, with @keep_slash, slashes. The caller frees the result. */
char *s3_url_encode(const char *text, bool keep_slash);

/* Decodes "/BUCKET/KEY", whose first slash is optional. Either part may be "". The caller frees both. */
TC_MUST_CHECK bool s3_resource_parse(const char *raw, size_t len, char **ret_bucket, char **ret_key);

/* Skips the slashes before a key that a client has sent, as MinIO does. A key of only slashes stays, because "" would name the bucket. */
const char *s3_key_trim(const char *key);

/* Whether S3 allows a new bucket to have this name. */
bool s3_bucket_name_valid(const char *name);
/* Whether an existing directory with this name is a bucket. */
bool s3_bucket_name_visible(const char *name);

/*
 * Sets @ret to the bucket followed by the components of @key; ret->dir says that the key is empty or ends with a slash. If no file can
 * have this key, the result is an error and @ret holds only the bucket. The caller releases @ret in either case.
 */
enum s3_error s3_key_path(const char *bucket, const char *key, struct path *ret);
/* Checks the further limits on keys that are changed. */
enum s3_error s3_key_writable(const struct path *p);
