/* SPDX-License-Identifier: Apache-2.0 */
/* The tags that other operations accept or report. The handlers of the tagging operations themselves are in handlers.h. */
#pragma once

#include "gateway/s3/request.h"

/* These set r->tags: from the header x-amz-tagging, from a stored object or upload, or from the body of CreateBucket. */
int s3_tags_from_header(struct s3_request *r);
int s3_tags_from_object(struct s3_request *r, const struct s3_object *o);
int s3_tags_from_bucket_configuration(struct s3_request *r);
/* Gives r->tags, if there are any, to the bucket that the request has just created. */
int s3_tag_new_bucket(struct s3_request *r, uint64_t bucket);

/* Adds the headers x-amz-tagging-count and x-amz-expiration for an object that is being read. */
int s3_add_tag_headers(struct s3_request *r, const struct s3_object *o);
