/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recognizes two kinds of file by name, which the trash treats specially (PROTOCOL 14.4, 16.9). SQLite journals are kept, but the
 * restore of a directory skips those that their database has outlived. The temporary copies of a failed restore or clone are not kept
 * at all. Servers and commands must agree on both.
 */
#pragma once

#include <string.h>
#include <sys/stat.h>

#include "namespace/journal_rule.h"

/*
 * Returns whether a journal that was deleted at @removed, in the same run of deletions as its database and before it, is restored with that
 * database. A write-ahead log may have transactions that the database lacks, and is harmless unless the database was written afterwards.
 * The same is true of a rollback journal that was @hot. Any other would undo the transaction that its deletion has committed.
 */
static inline bool trash_journal_belongs(enum journal_kind kind, bool hot, uint64_t removed, uint64_t database_mtime,
                                         uint64_t database_btime)
{
    return (kind != JOURNAL_ROLLBACK || (hot && database_btime <= removed)) && database_mtime <= removed;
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
