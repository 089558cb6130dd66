/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Public access to a bucket: what its policy and ACLs allow without a signature, and whether a request may make something public. Only the
 * buckets in the directory s3_public_dir can be public, and only for reading. Snapshots never are, because they hold deleted objects.
 *
 * An object is readable if the policy says so, if its own ACL is public-read, or if it has no ACL, that of its bucket is public-read, and
 * its mode allows it (modes.h). Neither the policy nor the bucket's ACL covers an object that was absent when it was put, and has been
 * restored since (namespace/s3_access.h).
 *
 * Anyone who can write a file on a mount can set its ACL, so that counts only in a bucket in which an access key has used public-read.
 */
#pragma once

#include "gateway/s3/buckets/origin.h"
#include "gateway/s3/buckets/policy.h"
#include "gateway/s3/request.h"

/* The bits of a public access block. The first two refuse requests; the others suspend grants. */
enum { S3_BLOCK_ACLS = 1, S3_BLOCK_POLICY = 2, S3_IGNORE_ACLS = 4, S3_IGNORE_POLICY = 8 };
#define S3_BLOCK_ROOT "PublicAccessBlockConfiguration"

/* The grants that are in force, provided that the bucket is in the public directory. */
struct s3_public {
    struct s3_policy policy;
    bool bucket_acl;   /* The ACL of the bucket is public-read. */
    bool object_acls;  /* Those of its objects may be. */
    bool without_acls; /* It was created with the ownership BucketOwnerEnforced. */
    bool has_block;
    unsigned block;
    struct s3_grant_times times;
    bool is_acl_older, is_policy_older; /* as in struct s3_own_setting */
};

/* Reads the settings of @bucket. The result belongs to the fiber. */
int s3_public_load(struct fiber *f, struct s3 *s3, const struct s3_bucket *bucket, const struct s3_public **ret);
/* Sets @ret to whether the ACLs let everybody read the object @o, which has the key @t, or, if that is NULL, the bucket. */
int s3_public_by_acl(const struct s3_resolved *t, const struct s3_public *p, const struct s3_object *o, bool *ret);
/* If the object @o, which has the key @t, is withheld from a grant, so becomes the new @record that it gets by a copy onto itself. */
int s3_public_keep_withheld(const struct s3_resolved *t, const struct s3_object *o, struct s3_fields *record);
/* Sets @ret to whether the request's bucket is in the public directory. */
int s3_public_possible(struct s3_request *r, bool *ret);

/* Returns 0 if the request, which is not signed and whose key has been resolved to @o or to nothing, is allowed. */
int s3_public_authorize(struct s3_request *r, const struct s3_object *o);
/* Returns 0 if the request may make something public in its bucket, which need not exist. @block is S3_BLOCK_ACLS or S3_BLOCK_POLICY. */
int s3_public_admit(struct s3_request *r, unsigned block);
/* Lets the ACLs of objects count in the bucket, if r->acl is public-read. It comes last, so that a refused request has not done so. */
int s3_public_enable_object_acls(struct s3_request *r);

/* Parses a PublicAccessBlockConfiguration, which may be NULL. */
TC_MUST_CHECK bool s3_block_parse(const struct s3_xml *document, unsigned *ret);
/* Writes one, and leaves its root element open. */
void s3_block_write(struct bytes *b, unsigned block);
/* Deletes it if @block is NULL. */
int s3_block_store(struct fiber *f, struct s3 *s3, const struct s3_bucket *bucket, const unsigned *block);
