/* SPDX-License-Identifier: Apache-2.0 */
/* Implements s3_access.h. It does no I/O, so that the command-line tool and the gateway can share it. */
#include "namespace/s3_access.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "namespace/xattr_cache.h"

#define ACL_FIELD "acl: "
#define PUBLIC_LINE ACL_FIELD "public-read\n"

struct s3_limits s3_limits_of(uint32_t mode, bool has_public_read, bool has_private, bool in_public_bucket)
{
    bool closed = S_ISDIR(mode) ? in_public_bucket && !(mode & S_IXOTH)
                                : (in_public_bucket || has_private) && !has_public_read && !(mode & S_IROTH);

    return (struct s3_limits){.not_public = !has_public_read, .is_private = has_private && !has_public_read,
                              .withheld = closed ? ~mode & (S_IRWXG | S_IRWXO) : 0};
}

uint64_t s3_grant_within(struct s3_grant_times times, uint64_t from, uint64_t to)
{
    const uint64_t acl = times.acl ? MAX(times.acl, times.unblocked) : 0, policy = times.policy ? MAX(times.policy, times.unblocked) : 0;

    return MAX(from < acl && acl <= to ? acl : 0, from < policy && policy <= to ? policy : 0);
}

/* Returns the offset of the first line that begins with @start, or @len. */
static size_t find_line(const char *text, size_t len, const char *start)
{
    size_t at = 0;

    while (at < len && (len - at < strlen(start) || memcmp(text + at, start, strlen(start)) != 0)) {
        const char *end = memchr(text + at, '\n', len - at);

        at = end ? (size_t)(end + 1 - text) : len;
    }
    return at;
}

static size_t remove_lines(char *text, size_t len, const char *start)
{
    for (size_t at = 0; (at += find_line(text + at, len - at, start)) < len;) {
        const char *end = memchr(text + at, '\n', len - at);
        const size_t next = end ? (size_t)(end + 1 - text) : len;

        memmove(text + at, text + next, len - next);
        len -= next - at;
    }
    return len;
}

size_t s3_record_withdraw(char *text, size_t len)
{
    return remove_lines(text, len, PUBLIC_LINE);
}

uint64_t s3_acl_withheld_until(const char *value)
{
    return strncmp(value, S3_WITHHELD, strlen(S3_WITHHELD)) == 0 ? strtoull(value + strlen(S3_WITHHELD), NULL, 10) : 0;
}

uint64_t s3_record_withheld_until(const char *text, size_t len)
{
    const size_t at = find_line(text, len, ACL_FIELD S3_WITHHELD);
    char line[S3_WITHHELD_LINE_MAX] = "";

    if (at == len)
        return 0;
    memcpy(line, text + at, MIN(len - at, sizeof line - 1));
    return s3_acl_withheld_until(line + strlen(ACL_FIELD));
}

size_t s3_record_limit(char *text, size_t len, size_t size, const struct s3_limits *limits)
{
    ASSERT(size >= S3_WITHHELD_LINE_MAX);
    if (limits->not_public)
        len = s3_record_withdraw(text, len);
    if (limits->withheld_until <= s3_record_withheld_until(text, len) || find_line(text, len, PUBLIC_LINE) < len)
        return len;
    len = remove_lines(text, len, ACL_FIELD);
    if (len > size - S3_WITHHELD_LINE_MAX || (len > 0 && text[len - 1] != '\n')) /* A gateway would ignore such a record. */
        len = 0;
    return len + (size_t)snprintf(text + len, size - len, ACL_FIELD S3_WITHHELD "%" PRIu64 "\n", limits->withheld_until);
}

const char *s3_xattr_unalias(const char *name)
{
    static const char *const readable[] = {XATTR_S3_BUCKET_ACL, S3_SETTING_PREFIX "object-acls", S3_SEAL_PREFIX "acl",
                                           S3_SEAL_PREFIX "policy", S3_SEAL_PREFIX "public-access-block"};
    const bool is_alias = strncmp(name, S3_ALIAS_PREFIX, strlen(S3_ALIAS_PREFIX)) == 0;

    for (size_t i = 0; is_alias && i < ARRAY_SIZE(readable); i++) {
        if (strcmp(name + strlen(S3_ALIAS_PREFIX), readable[i] + strlen(S3_SETTING_PREFIX)) == 0)
            return readable[i];
    }
    return name;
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
