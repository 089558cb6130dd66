/* SPDX-License-Identifier: Apache-2.0 */
/* The extended attributes that decide who can read an S3 object without a signature (DISK_FORMAT.md, "S3 objects"). */
#pragma once

#define S3_SETTING_PREFIX "trusted.tercet.s3."
#define XATTR_S3_RECORD "user.tercet.s3"
#define XATTR_S3_PRIVATE XATTR_S3_RECORD ".private"
