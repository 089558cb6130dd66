/* SPDX-License-Identifier: Apache-2.0 */
/* What other operations need of a bucket's versioning state. The handlers that get and set it are in operations/handlers.h. */
#pragma once

#include "gateway/s3/request.h"
#include "gateway/s3/versions/select.h"

/* Returns a status as in protocol/errors.h. */
int s3_versioning_set(struct s3_request *r, uint64_t bucket, enum versioning_state state);
/* Fails with S3_HAS_VERSIONS if the request's bucket has any version or delete marker. */
int s3_versioning_check_empty(struct s3_request *r);
