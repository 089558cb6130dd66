/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The extended attributes that decide who can read an S3 object without a signature (DISK_FORMAT.md, "S3 objects"), and the rule for
 * restoring them: a previous version is never more public than the file that it replaces, because that access may have been revoked.
 */
#pragma once

#include "common/base/base.h"

#define S3_SETTING_PREFIX "trusted.tercet.s3."
#define XATTR_S3_BUCKET_ACL S3_SETTING_PREFIX "acl"
#define XATTR_S3_BUCKET_ACL_ALIAS "system.tercet.s3.acl" /* Every user of a mount can read it by this name, which is never listed. */
#define XATTR_S3_RECORD "user.tercet.s3"
#define XATTR_S3_PRIVATE XATTR_S3_RECORD ".private"

/* What the present file or directory imposes on the version that replaces it. The zero value imposes nothing. */
struct s3_limits {
    bool not_public;   /* The version loses the ACL public-read. */
    bool is_private;   /* It gets the ACL private. */
    uint32_t withheld; /* It loses these permission bits. */
};

/* The limits of a file with @mode. @in_public_bucket says that a directory above it has XATTR_S3_BUCKET_ACL. */
struct s3_limits s3_limits_of(uint32_t mode, bool has_public_read, bool has_private, bool in_public_bucket);
/* Removes the ACL public-read from the text of a record, in place. Returns the new length. */
size_t s3_record_withdraw(char *text, size_t len);
/* Whether the attribute @name is a setting of a bucket. */
bool xattr_is_s3_setting(const char *name);
/* Whether it is one that may publish or delete objects. Settings that this release does not know are assumed to. */
bool xattr_is_s3_grant(const char *name);
