/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recognizes two kinds of file by name, which the trash treats specially (PROTOCOL 14.4, 16.9). SQLite journals are kept, but the
 * restore of a directory skips them if their database exists. The temporary copies of a failed restore or clone are not kept at all.
 * Servers and commands must agree on both.
 */
#pragma once

#include <string.h>
#include <sys/stat.h>

#include "common/wire/wire.h"

/*
 * SQLite commits a transaction by deleting NAME-journal, and rolls that transaction back if it finds the file again. Such a file is
 * therefore restored beside NAME only when it is asked for by name. Returns NAME, or an empty string if this is not a journal's name.
 */
static inline struct wire_str trash_journal_database(struct wire_str name, uint32_t mode)
{
    static const char suffix[] = "-journal";
    const uint32_t n = sizeof(suffix) - 1;

    name.n = S_ISREG(mode) && name.n > n && memcmp(name.p + name.n - n, suffix, n) == 0 ? name.n - n : 0;
    return name;
}

#define TRASH_UNFINISHED_PREFIX ".tercet-restore-"

/* A copy that a restore or clone made under a temporary name, and deleted again because it failed. It is not kept. */
static inline bool trash_is_unfinished_copy(struct wire_str name, uint32_t mode)
{
    const size_t n = strlen(TRASH_UNFINISHED_PREFIX);

    if (S_ISDIR(mode) || name.n != n + 16 || memcmp(name.p, TRASH_UNFINISHED_PREFIX, n) != 0)
        return false;
    for (size_t i = n; i < name.n; i++) {
        if (!memchr("0123456789abcdef", name.p[i], 16))
            return false;
    }
    return true;
}
