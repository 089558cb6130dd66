/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the version of a key that a request names (PROTOCOL 20). The ID of the file at the key's path follows from its attributes, so the
 * metadata cluster is asked only about older versions and delete markers, and never in an unversioned bucket.
 */
#pragma once

#include "gateway/s3/objects/resolve.h"
#include "pathfs/versions.h"

/* The enum versioning_state of the bucket of @t, which need not exist. */
uint32_t s3_bucket_versioning(const struct s3_resolved *t);
/* The same for its key. Directories, files in snapshots and keys that are too long to be uploaded have no history. */
uint32_t s3_key_versioning(const struct s3_resolved *t);

/* The version ID of @node, which is in the bucket of @t. */
uint64_t s3_version_of(const struct s3_resolved *t, const struct node *node);
/* Whether @node is still the version that @t names, if it names one. A write on a mount moves a version to another inode. */
bool s3_version_holds(const struct s3_resolved *t, const struct node *node);
/* Sets t->version from a request. @text is NULL or "" if that names none. */
enum s3_error s3_version_request(struct s3_resolved *t, const char *text);

/* For resolve.c: replaces t->last.node, which is what has the path, with the version t->version. STALE: resolve the path again. */
int s3_version_select(struct s3_resolved *t);
/* Sets @ret_id to the ID of the key's newest row if that is a delete marker, and otherwise to 0. */
int s3_latest_marker(const struct s3_resolved *t, uint64_t *ret_id);
/* The error for a key or version for which s3_resolved_object() is NULL. */
enum s3_error s3_missing_error(const struct s3_resolved *t);

/* A request to change the history of the key. It fails with CHANGED if the path or the bucket's state is no longer as resolved. */
struct versioning_req s3_versioning_request(const struct s3_resolved *t, enum versioning_op op);
