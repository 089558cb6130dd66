/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stores the canned ACL of an object or a multipart upload. An object without one follows its bucket, which may be public, so the two ACLs
 * are stored in different ways, and losing or replacing the record never publishes anything.
 *
 * public-read is the field "acl" of the record, and ends when the object is replaced. private is an extended attribute of its own that
 * counts unless the record has that field. It is never removed, and a file that replaces this one through a gateway inherits it. Many
 * programs on a mount drop the attribute, so buckets/modes.h backs it up with the file's mode.
 */
#pragma once

#include "gateway/s3/objects/record.h"

#define S3_PUBLIC_READ "public-read"

enum s3_acl { S3_ACL_NONE, S3_ACL_PRIVATE, S3_ACL_PUBLIC };

/* Parses the value of x-amz-acl, which may be empty. A canned ACL that grants anything else is S3_NOT_IMPLEMENTED. */
enum s3_error s3_acl_parse(const char *name, enum s3_acl *ret);
/* @o has its record. */
int s3_acl_load(struct fiber *f, const struct s3_object *o, enum s3_acl *ret);
/* Gives @acl to the file @ino, whose new @record the caller stores afterwards. */
int s3_acl_prepare(struct fiber *f, uint64_t ino, enum s3_acl acl, struct s3_fields *record);
/* Changes the ACL of an existing file, and leaves the other fields of its record as they are, whether they apply or not. */
int s3_acl_change(struct fiber *f, uint64_t ino, enum s3_acl acl);
