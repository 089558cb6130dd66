/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The extended attribute in which a gateway notes that it has checked a file's ETag (gateway/s3/objects/verify.h). It is a cache that holds
 * for one inode only, and a mere read through S3 can set it. Mirrors and rollbacks therefore neither copy nor compare it. The same goes
 * for the seals of a bucket's settings (gateway/s3/buckets/origin.h), which mounts do not even list.
 */
#pragma once

#include <stdbool.h>
#include <string.h>

#define XATTR_S3_VERIFIED "user.tercet.s3.verified"
#define S3_SEAL_PREFIX "trusted.tercet.s3.seal."

static inline bool xattr_is_s3_seal(const char *name)
{
    return strncmp(name, S3_SEAL_PREFIX, strlen(S3_SEAL_PREFIX)) == 0;
}

static inline bool xattr_is_cache(const char *name)
{
    return strcmp(name, XATTR_S3_VERIFIED) == 0 || xattr_is_s3_seal(name);
}
