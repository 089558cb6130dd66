/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The handlers of the S3 operations, which s3/route.c selects, and two helpers for the parameters of listings. When a handler starts, the
 * request is authenticated and allowed, and its object key has been looked up, although the object need not exist. The bucket exists,
 * except for ListBuckets and CreateBucket.
 */
#pragma once

#include "gateway/s3/request.h"

s3_handler_fn s3_list_buckets, s3_create_bucket, s3_head_bucket, s3_delete_bucket, s3_get_location;
s3_handler_fn s3_list_objects, s3_list_versions;
s3_handler_fn s3_get_object, s3_head_object, s3_put_object, s3_copy_object, s3_delete_object, s3_delete_objects;
s3_handler_fn s3_get_attributes;
s3_handler_fn s3_create_upload, s3_upload_part, s3_upload_part_copy, s3_complete_upload, s3_abort_upload, s3_list_parts, s3_list_uploads;
s3_handler_fn s3_get_tagging, s3_put_tagging, s3_delete_tagging, s3_get_bucket_tagging, s3_put_bucket_tagging, s3_delete_bucket_tagging;
s3_handler_fn s3_get_lifecycle, s3_put_lifecycle, s3_delete_lifecycle;
s3_handler_fn s3_get_acl, s3_put_acl;
s3_handler_fn s3_get_policy, s3_put_policy, s3_delete_policy, s3_get_policy_status;
s3_handler_fn s3_get_public_block, s3_put_public_block, s3_delete_public_block;
s3_handler_fn s3_get_versioning, s3_put_versioning;
s3_handler_fn s3_get_object_lock, s3_put_object_lock, s3_get_retention, s3_put_retention, s3_get_legal_hold, s3_put_legal_hold;

/* Reads a limit such as max-keys, which is capped at @max. Returns 0, or an error to which it has responded. */
TC_MUST_CHECK int s3_read_limit(struct s3_request *r, const char *name, unsigned max, unsigned *ret);
/* Reads encoding-type in the same way. */
TC_MUST_CHECK int s3_read_encoding(struct s3_request *r, bool *ret_url);
