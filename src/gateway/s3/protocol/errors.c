/* SPDX-License-Identifier: Apache-2.0 */
/* The table of S3 errors, and the mapping of filesystem errors to them. */
#include "gateway/s3/protocol/errors.h"

#include "gateway/files/files.h"

#define TEXT(name, status, code, message) [S3_##name] = {status, code, message},
static const struct s3_error_text texts[] = {S3_ERRORS(TEXT)};

static enum s3_error from_client(int status)
{
    switch (-status) {
    case TC_E_NOENT:
    case TC_E_STALE:
        return S3_NO_KEY;
    case TC_E_PERM:
        return S3_LOCKED;
    case TC_E_ACCES:
    case TC_E_ROFS:
        return S3_DENIED;
    case TC_E_NOTDIR:
        return S3_NOT_DIRECTORY;
    case TC_E_ISDIR:
        return S3_IS_DIRECTORY;
    case TC_E_XDEV:
        return S3_OTHER_TREE;
    case TC_E_NAMETOOLONG:
        return S3_KEY_TOO_LONG;
    case TC_E_FBIG:
        return S3_TOO_LARGE;
    case TC_E_DQUOT:
        return S3_QUOTA;
    case TC_E_NOSPC:
        return S3_FULL;
    default:
        return failure_is_temporary(status) ? S3_UNAVAILABLE : S3_INTERNAL;
    }
}

const struct s3_error_text *s3_error_text(int status)
{
    ASSERT(status != 0 && status < (int)ARRAY_SIZE(texts));
    return &texts[status < 0 ? (int)from_client(status) : status];
}
