/* SPDX-License-Identifier: Apache-2.0 */
/* Implements s3_access.h. It does no I/O, so that the command-line tool and the gateway can share it. */
#include "namespace/s3_access.h"

#include <string.h>
#include <sys/stat.h>

struct s3_limits s3_limits_of(uint32_t mode, bool has_public_read, bool has_private, bool in_public_bucket)
{
    bool closed = S_ISDIR(mode) ? in_public_bucket && !(mode & S_IXOTH)
                                : (in_public_bucket || has_private) && !has_public_read && !(mode & S_IROTH);

    return (struct s3_limits){.not_public = !has_public_read, .is_private = has_private && !has_public_read,
                              .withheld = closed ? ~mode & (S_IRWXG | S_IRWXO) : 0};
}

size_t s3_record_withdraw(char *text, size_t len)
{
    static const char grant[] = "acl: public-read\n";
    size_t kept = 0;

    for (size_t at = 0; at < len;) {
        const char *end = memchr(text + at, '\n', len - at);
        size_t n = end ? (size_t)(end + 1 - text) - at : len - at;

        if (n != strlen(grant) || memcmp(text + at, grant, n) != 0) {
            memmove(text + kept, text + at, n);
            kept += n;
        }
        at += n;
    }
    return kept;
}

bool xattr_is_s3_setting(const char *name)
{
    return strncmp(name, S3_SETTING_PREFIX, strlen(S3_SETTING_PREFIX)) == 0;
}

bool xattr_is_s3_grant(const char *name)
{
    static const char *const harmless[] = {"cors", "ownership", "public-access-block", "tags"};

    if (!xattr_is_s3_setting(name))
        return false;
    for (size_t i = 0; i < ARRAY_SIZE(harmless); i++) {
        if (strcmp(name + strlen(S3_SETTING_PREFIX), harmless[i]) == 0)
            return false;
    }
    return true;
}
