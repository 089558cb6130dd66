/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The extended attributes that decide who can read an S3 object without a signature (DISK_FORMAT.md, "S3 objects"), and the rule for
 * restoring them: a previous version is never more public than the file that it replaces, because that access may have been revoked.
 * Nor does it become public through a grant that was made after its time. It is then "withheld" until the grant is made again.
 */
#pragma once

#include "common/base/base.h"

#define S3_SETTING_PREFIX "trusted.tercet.s3."
#define XATTR_S3_BUCKET_ACL S3_SETTING_PREFIX "acl"
#define S3_ALIAS_PREFIX "system.tercet.s3." /* Every user of a mount can read the ACL and the seals by these unlisted names. */
#define XATTR_S3_BUCKET_ACL_ALIAS S3_ALIAS_PREFIX "acl"
/* A mount answers with "ABSENT_FROM ABSENT_TO BTIME NAMED ENTERED LOST_FROM" (struct attr). */
#define XATTR_S3_ABSENCE S3_ALIAS_PREFIX "absence"
#define XATTR_S3_ABSENCE_SIZE 128
#define XATTR_S3_RECORD "user.tercet.s3"
#define XATTR_S3_PRIVATE XATTR_S3_RECORD ".private"
#define S3_WITHHELD "withheld " /* and a time, in the field "acl" of a record */
#define S3_WITHHELD_LINE_MAX 40
#define S3_RESTORED_PREFIX ".tercet-restored-" /* The file API restores under such a name first. It is never public. */

/* What the present file or directory imposes on the version that replaces it. The zero value imposes nothing. */
struct s3_limits {
    bool not_public;   /* The version loses the ACL public-read. */
    bool is_private;   /* It gets the ACL private. */
    uint32_t withheld; /* It loses these permission bits. */
    uint64_t withheld_until; /* Unless it keeps public-read, it is withheld from the grants that were made up to this time. */
};

/* When a bucket's ACL and policy were last put, and its public access block was last relaxed. Each is 0 if there is no such time. */
struct s3_grant_times {
    uint64_t acl, policy, unblocked;
};

/* The limits of a file with @mode. @in_public_bucket says that a directory above it has XATTR_S3_BUCKET_ACL. */
struct s3_limits s3_limits_of(uint32_t mode, bool has_public_read, bool has_private, bool in_public_bucket);
/* Removes the ACL public-read from the text of a record, in place. Returns the new length. */
size_t s3_record_withdraw(char *text, size_t len);
/* The time of the newest grant after @from and not after @to, or 0. A grant that a block had suspended counts from the end of that. */
uint64_t s3_grant_within(struct s3_grant_times times, uint64_t from, uint64_t to);
/* The time in the field "acl" of a record, or 0 if that does not withhold the object. */
uint64_t s3_acl_withheld_until(const char *value);
/* The same for the text of a whole record. */
uint64_t s3_record_withheld_until(const char *text, size_t len);
/* Applies not_public and withheld_until to the text of a record, which has room for @size bytes. Returns the new length. */
size_t s3_record_limit(char *text, size_t len, size_t size, const struct s3_limits *limits);
/* Returns the stored attribute that @name is an alias of, or else @name. */
const char *s3_xattr_unalias(const char *name);
/* Whether the attribute @name is a setting of a bucket. */
bool xattr_is_s3_setting(const char *name);
/* Whether it is one that may publish or delete objects. Settings that this release does not know are assumed to. */
bool xattr_is_s3_grant(const char *name);
