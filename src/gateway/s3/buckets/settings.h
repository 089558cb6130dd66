/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stores the settings of an S3 bucket as text, each in one extended attribute of its directory. They therefore change atomically, are the
 * same for all gateways, and go wherever the directory goes. The attributes are in the namespace "trusted.", because a setting can publish
 * or delete files that an ordinary user of a mount has no access to. Root can still set anything, so a stored setting is untrusted input.
 * Those that do so are used through origin.h, which keeps copies of them from taking effect.
 *
 * Reads are cached, and an entry is used only while the directory's ctime and change counter are the same, so none is ever stale.
 */
#pragma once

#include "gateway/s3/protocol/xml.h"
#include "gateway/s3/service.h"
#include "namespace/s3_access.h"
#include "pathfs/calls.h"

#define S3_SETTING_MAX 65536 /* bytes */

enum s3_setting {
    S3_SETTING_ACL,
    S3_SETTING_OBJECT_ACLS,
    S3_SETTING_POLICY,
    S3_SETTING_PUBLIC_BLOCK,
    S3_SETTING_CORS,
    S3_SETTING_LIFECYCLE,
    S3_SETTING_TAGS,
    S3_SETTING_OWNERSHIP,
    S3_SETTING_ACL_ORIGIN, /* origin.h */
    S3_SETTING_OBJECT_ACLS_ORIGIN,
    S3_SETTING_LIFECYCLE_ORIGIN,
    S3_SETTING_POLICY_ORIGIN,
    S3_SETTING_ACL_SEAL,
    S3_SETTING_OBJECT_ACLS_SEAL,
    S3_SETTING_LIFECYCLE_SEAL,
    S3_SETTING_POLICY_SEAL,
    S3_SETTING_PUBLIC_BLOCK_SEAL,
    S3_SETTINGS,
};

/* Sets @ret_text to the setting, which belongs to the fiber, or to NULL if there is none. @bucket has the current attributes. */
int s3_setting_get(struct fiber *f, struct s3 *s3, const struct node *bucket, enum s3_setting which, const char **ret_text);
/* The same for a setting that is XML. One that is malformed is returned as an empty element whose name is "". */
int s3_setting_get_xml(struct fiber *f, struct s3 *s3, const struct node *bucket, enum s3_setting which, const struct s3_xml **ret_root);
/* Parses @text, which may be NULL, in that way. */
const struct s3_xml *s3_setting_parse(struct fiber *f, const char *text);
const char *s3_setting_attribute(enum s3_setting which);
/* Whether @text, which may be NULL, is small enough to be stored. */
int s3_setting_check(const char *text);
/* Stores the setting durably, or deletes it if @text is NULL. Returns a status as in protocol/errors.h. */
int s3_setting_set(struct fiber *f, uint64_t bucket, enum s3_setting which, const char *text);
void s3_settings_free(struct s3 *s3);
