/* SPDX-License-Identifier: Apache-2.0 */
/* The steps that all parts of a bucket's sweep share: finding a key, checking that the rules still hold, and accounting for failures. */
#pragma once

#include "gateway/s3/lifecycle/lifecycle.h"
#include "gateway/s3/objects/remove.h"

#define S3_EXPIRY_FLIGHT 16 /* objects that are deleted at a time */

static inline bool s3_is_due(const struct s3_expiry *e, struct s3_due due)
{
    return due.rule && due.at_ms <= e->now_ms;
}

/* This only saves a request that would be refused. The metadata servers enforce locks, by a clock of their own. */
static inline bool s3_seems_locked(const struct s3_expiry *e, const struct node *node)
{
    return S_ISREG(node->mode) && ((node->lock & RETAIN_LEGAL_HOLD) || node->retain_until / NS_PER_MS > e->now_ms);
}

/* Fails with CHANGED unless the bucket still has its name and its rules. */
int s3_expiry_check(struct fiber *f, const struct s3_expiry *e);
/* @version is 0 for the current one. Sets @ret to NULL if no file can have this key. */
int s3_expiry_resolve(struct fiber *f, const struct s3_expiry *e, const char *key, uint64_t version, struct s3_resolved **ret);
/* Deletes and counts what @t refers to, if the rules and the conditions still hold. */
int s3_expiry_delete(struct s3_expiry *e, struct s3_resolved *t, const struct s3_remove_if *conditions);
/* Accounts for the outcome of one key. Returns 0 if the sweep continues. */
int s3_expiry_note(struct fiber *f, struct s3_expiry *e, const char *key, int status);
