/* SPDX-License-Identifier: Apache-2.0 */
/* The steps that all parts of a bucket's sweep share: finding a key, checking that the rules still hold, and accounting for failures. */
#pragma once

#include "gateway/s3/lifecycle/lifecycle.h"

#define S3_EXPIRY_FLIGHT 16 /* objects that are deleted at a time */

static inline bool s3_is_due(const struct s3_expiry *e, struct s3_due due)
{
    return due.rule && due.at_ms <= e->now_ms;
}

/* Fails with CHANGED unless the bucket still has its name and its rules. */
int s3_expiry_check(struct fiber *f, const struct s3_expiry *e);
/* Sets @ret to NULL if no file can have this key. */
int s3_expiry_resolve(struct fiber *f, const struct s3_expiry *e, const char *key, struct s3_resolved **ret);
/* Accounts for the outcome of one key. Returns 0 if the sweep continues. */
int s3_expiry_note(struct fiber *f, struct s3_expiry *e, const char *key, int status);
