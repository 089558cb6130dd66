/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a key with the role "upload" may change. Whoever steals such a key must be unable to destroy anything, so it can only add to a
 * bucket: new keys, and, where versioning is enabled, new versions and delete markers. Nor can it publish an object, place a legal hold, or
 * give an object less retention than the bucket's default.
 *
 * route.c admits it only to the operations that are marked UPLOADS. Tags are not among them, because they can make a lifecycle rule match.
 * These functions decide the cases that depend on what a request asks for, or on the bucket's state. They allow any other role everything.
 */
#pragma once

#include "gateway/s3/request.h"

/*
 * Checks the ACL, the tags and the legal hold that the request would set. Form fields and signed parameters have become headers by then.
 * route.c calls it for every change, and the commit again for what comes from the source of a copy or from a multipart upload.
 */
int s3_may_set_attributes(struct s3_request *r);
/* Whether the user may give an object this retention, where the bucket's default would otherwise apply. */
int s3_may_retain(struct s3_request *r, struct s3_lock lock);
/* Extends r->lock to the bucket's default, which counts from the commit, so that neither a client's clock nor a slow upload shortens it. */
int s3_enforce_default_retention(struct s3_request *r);
/* Whether the user may not replace the object at the resolved key, including one that appears during the request. */
bool s3_must_not_replace(const struct s3_resolved *t);
enum s3_error s3_may_replace(const struct s3_resolved *t);
enum s3_error s3_may_delete(const struct s3_resolved *t);
/* For a request on the multipart upload that has this @record. */
enum s3_error s3_may_use_upload(const struct s3_request *r, const struct s3_fields *record);
/* Clients such as rclone create their bucket before each upload, which is allowed if it changes nothing. */
enum s3_error s3_may_create_bucket(const struct s3_request *r);
