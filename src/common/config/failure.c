/* SPDX-License-Identifier: Apache-2.0 */
/* Names the failures of commands, and classifies errors as such failures (see failure.h). */
#include "common/config/failure.h"

#include <stdlib.h>
#include <string.h>

#include "common/base/error.h"

static const char *const names[] = {
#define X(name, text) text,
    FAILURES(X)
#undef X
};

const char *failure_name(enum failure code)
{
    ASSERT((size_t)code < ARRAY_SIZE(names));
    return names[code];
}

enum failure failure_named(const char *name)
{
    for (size_t i = 0; name && i < ARRAY_SIZE(names); i++) {
        if (strcmp(name, names[i]) == 0)
            return (enum failure)i;
    }
    return FAIL_OTHER;
}

enum failure failure_of(int err)
{
    switch (abs(err) < TC_E_BASE ? -tc_error_from_errno(abs(err)) : abs(err)) {
    case TC_E_PERM:
    case TC_E_ACCES:
    case TC_E_ROFS:
        return FAIL_PERMISSION;
    case TC_E_NOENT:
        return FAIL_NOT_FOUND;
    case TC_E_EXIST:
    case TC_E_ALREADY_FORMATTED:
        return FAIL_EXISTS;
    case TC_E_NOSPC:
        return FAIL_NO_SPACE;
    case TC_E_DQUOT:
        return FAIL_QUOTA;
    case TC_E_MLINK:
    case TC_E_LIMIT:
        return FAIL_LIMIT;
    case TC_E_AGAIN:
    case TC_E_BUSY:
    case TC_E_BACKPRESSURE:
    case TC_E_LOCKED_DIR:
    case TC_E_CHANGED:
        return FAIL_AGAIN;
    case TC_E_NOT_LEADER:
    case TC_E_NO_QUORUM:
    case TC_E_NO_GENESIS:
        return FAIL_NO_LEADER;
    case TC_E_UNREACHABLE:
    case TC_E_DEADLINE:
    case TC_E_TIMEDOUT:
    case TC_E_NOTCONN:
        return FAIL_UNREACHABLE;
    case TC_E_VERSION:
        return FAIL_TOO_OLD;
    case TC_E_CONFIG:
    case TC_E_WRONG_CLUSTER:
        return FAIL_CONFIG;
    case TC_E_DAMAGED:
    case TC_E_CHUNK_CORRUPT:
        return FAIL_CORRUPT;
    case TC_E_NOTDIR:
    case TC_E_ISDIR:
    case TC_E_NAMETOOLONG:
    case TC_E_LOOP:
        return FAIL_INPUT;
    case TC_E_IO:
        return FAIL_IO;
    case TC_E_BAD_MESSAGE:
        return FAIL_PROTOCOL;
    case TC_E_INTR:
        return FAIL_INTERRUPTED;
    default:
        return FAIL_OTHER;
    }
}
