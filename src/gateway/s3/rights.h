/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a key with the role "upload" may change. Whoever steals such a key must be unable to destroy anything, so it can only add to a
 * bucket: new keys, and, where versioning is enabled, new versions and delete markers.
 *
 * route.c admits it only to the operations that are marked UPLOADS. Tags are not among them, because they can make a lifecycle rule match.
 * These functions decide the cases that depend on the bucket's state. They return S3_OK for any other role.
 */
#pragma once

#include "gateway/s3/request.h"

/* Whether the user may not replace the object at the resolved key, including one that appears during the request. */
bool s3_must_not_replace(const struct s3_resolved *t);
enum s3_error s3_may_replace(const struct s3_resolved *t);
enum s3_error s3_may_delete(const struct s3_resolved *t);
/* For a request on the multipart upload that has this @record. */
enum s3_error s3_may_use_upload(const struct s3_request *r, const struct s3_fields *record);
/* Clients such as rclone create their bucket before each upload, which is allowed if it changes nothing. */
enum s3_error s3_may_create_bucket(const struct s3_request *r);
