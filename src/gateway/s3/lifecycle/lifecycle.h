/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Applies the lifecycle rules of S3 buckets (rules.h).
 *
 *   configuration.c  the operations that store them, and the response headers that announce their effect
 *   schedule.c       finds the buckets that have rules, and lets one gateway sweep each of them once a day
 *   expire.c         the sweep of one bucket
 *   history.c        the part of that which deletes noncurrent versions and delete markers
 */
#pragma once

#include "gateway/s3/buckets/origin.h"
#include "gateway/s3/lifecycle/rules.h"
#include "gateway/s3/request.h"

/* Who the trash says has deleted an expired object. No user can have this name, because of the colon. */
#define S3_LIFECYCLE_USER "s3:lifecycle"

/* The rules of a bucket, shared by reference. */
struct s3_configuration {
    unsigned refs;
    char *text;
    struct s3_rules rules;
    const char *problem; /* why the text is invalid, in which case there are no rules; otherwise NULL */
};

/* Sets @ret to the configuration of @bucket, which the fiber holds on to, or to NULL if it has none of its own. */
int s3_lifecycle_get(struct fiber *f, struct s3 *s3, const struct s3_bucket *bucket, const struct s3_configuration **ret);
void s3_lifecycle_free(struct s3 *s3);

/* Adds x-amz-expiration for the object @node, which has the request's key and tags. */
void s3_add_expiration(struct s3_request *r, const struct node *node);
/* Adds x-amz-abort-date and x-amz-abort-rule-id for the upload whose directory is @upload. */
void s3_add_abort_date(struct s3_request *r, const struct node *upload);

/* One sweep of one bucket. The caller sets the members up to `now_ms`. */
struct s3_expiry {
    struct s3 *s3;
    const struct user *user; /* whose home directory has the bucket, and in whose name objects are deleted */
    const char *name;
    uint64_t bucket;
    bool versioned;
    const struct s3_configuration *configuration;
    uint64_t day_ms, now_ms;

    uint64_t examined, expired, aborted, failed;
    int temporary; /* the last failure that may not recur, so that the sweep should be repeated; 0: none */
    unsigned temporary_in_a_row;
};

/*
 * Deletes the objects and uploads that are due. It continues after one that cannot be deleted, but stops with CHANGED if the bucket has
 * been renamed or deleted or has other rules, and with other errors if the cluster is unavailable or the gateway is shutting down.
 */
int s3_expire_bucket(struct fiber *f, struct s3_expiry *e);
/* The part of that for the history of a versioned bucket. It does nothing in other buckets. */
int s3_expire_history(struct fiber *f, struct s3_expiry *e);
/* Describes a status for the log. */
const char *s3_expiry_error(int status);
