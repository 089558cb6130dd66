/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the file API from bringing back S3 access that was revoked, when a version or a copy replaces a file (namespace/s3_access.h). */
#pragma once

#include "gateway/request.h"
#include "namespace/s3_access.h"
#include "pathfs/resolve.h"

/* Finds the limits that @present, whose ino may be 0, imposes. @at is its path, or NULL if the replacement gets its mode anyway. */
int replacement_limits_find(struct request *rq, const struct pathfs_path *at, const struct node *present, struct s3_limits *out);
/* Adds the limit for a copy of the file @from, if the bucket of @at has a grant that may not have covered it. */
int replacement_limits_withhold(struct request *rq, const struct pathfs_path *at, const struct path *from, struct s3_limits *limits);
/* Adds "withheld" to @report, which it returns, if a grant leaves out the restored @path or may leave out files in it. */
json_t *replacement_report_withheld(struct request *rq, const struct path *path, json_t *report);
/* Imposes them on the replacement @ino, before that gets the name. */
int replacement_limits_apply(struct fiber *f, uint64_t ino, const struct s3_limits *limits);
