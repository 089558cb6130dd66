/* SPDX-License-Identifier: Apache-2.0 */
/*
 * S3 object lock, as other operations need it: the x-amz-object-lock- headers, and the errors. The metadata servers enforce the locks and
 * apply a bucket's default retention (PROTOCOL 21). The gateway decides only whether an access key may bypass governance retention.
 */
#pragma once

#include "gateway/s3/request.h"
#include "pathfs/retention.h"

#define S3_LOCK_HEADERS "x-amz-object-lock-"

/* Returns RETAIN_GOVERNANCE, RETAIN_COMPLIANCE, or 0 for any other text and for NULL. */
uint32_t s3_lock_mode_parse(const char *name);
/* Returns NULL if @flags has no mode. */
const char *s3_lock_mode_name(uint32_t flags);
/* Whether the bucket has object lock, and the key can have a lock. */
enum s3_error s3_lock_check_key(const struct s3_resolved *t);
/* Translates the result of a request that sets or overrides a lock. */
int s3_lock_status(int status);
/* Whether the request asks to bypass governance retention, and may. */
bool s3_bypasses_governance(const struct s3_request *r);

/* Sets r->lock from the headers of an upload. */
int s3_lock_from_headers(struct s3_request *r);
/* Foresees whether the cluster's policy allows r->lock. */
int s3_lock_check_policy(struct s3_request *r);
/* Keeps those headers in the @record of a new multipart upload. It checks the policy, so that no parts are sent in vain. */
int s3_lock_to_upload(struct s3_request *r, struct s3_fields *record);
/* Sets r->lock from that record. A retention that has already ended gives way to the bucket's default. */
int s3_lock_from_upload(struct s3_request *r, const struct s3_fields *record);
/* Adds the headers for an object that is being read. */
void s3_add_lock_headers(struct s3_request *r, const struct node *node);

/* Enables versioning and object lock in the bucket that the request has just created. */
int s3_lock_new_bucket(struct s3_request *r, uint64_t bucket);
