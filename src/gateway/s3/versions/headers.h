/* SPDX-License-Identifier: Apache-2.0 */
/* The response headers that identify versions and delete markers. */
#pragma once

#include "gateway/s3/request.h"
#include "gateway/s3/versions/select.h"

#define S3_VERSION_HEADER "x-amz-version-id"
#define S3_MARKER_HEADER "x-amz-delete-marker"

/* Adds nothing if @id is 0. */
void s3_add_version_id(struct s3_request *r, const char *header, uint64_t id);
/* Identifies @node, which has the request's key, unless the bucket is unversioned. */
void s3_add_version(struct s3_request *r, const struct node *node);
/* The same for an upload, whose ID is not reported while versioning is suspended. */
void s3_add_new_version(struct s3_request *r, const struct node *node);
/* For a request whose object does not exist: says whether a delete marker is the reason, and returns the precise error. */
int s3_explain_missing(struct s3_request *r);
