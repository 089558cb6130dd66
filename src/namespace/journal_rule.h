/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recognizes the files that SQLite keeps beside a database NAME, which every kind of restore treats specially (PROTOCOL 1.14).
 *
 * SQLite applies whatever NAME-journal or NAME-wal it finds, without checking that it belongs to the present content of NAME. A restore
 * that combines one of them with the database from another time therefore corrupts that database, often without an error.
 */
#pragma once

#include <string.h>
#include <sys/stat.h>

#include "common/wire/wire.h"

enum journal_kind {
    JOURNAL_ROLLBACK, /* It undoes a transaction, and deleting it commits that transaction. */
    JOURNAL_WAL,      /* It has committed transactions, and is deleted once they are in the database. */
    JOURNAL_SHM,      /* It is the index of the write-ahead log, and has no data of its own. */
    JOURNAL_NONE,
};

static inline const char *journal_suffix(enum journal_kind kind)
{
    return kind == JOURNAL_ROLLBACK ? "-journal" : kind == JOURNAL_WAL ? "-wal" : "-shm";
}

struct journal_name {
    enum journal_kind kind;
    struct wire_str database; /* empty for JOURNAL_NONE */
};

static inline struct journal_name journal_name_parse(struct wire_str name, uint32_t mode)
{
    for (enum journal_kind kind = JOURNAL_ROLLBACK; kind < JOURNAL_NONE && S_ISREG(mode); kind++) {
        const uint32_t n = (uint32_t)strlen(journal_suffix(kind));

        if (name.n > n && memcmp(name.p + name.n - n, journal_suffix(kind), n) == 0)
            return (struct journal_name){kind, {name.p, name.n - n}};
    }
    return (struct journal_name){JOURNAL_NONE, {name.p, 0}};
}

#define JOURNAL_MAGIC_BYTES 3u

/* Returns whether SQLite would apply a rollback journal or write-ahead log that begins with these @n bytes. */
static inline bool journal_is_active(const void *head, size_t n)
{
    return n >= JOURNAL_MAGIC_BYTES &&
           (memcmp(head, "\xd9\xd5\x05", JOURNAL_MAGIC_BYTES) == 0 || memcmp(head, "\x37\x7f\x06", JOURNAL_MAGIC_BYTES) == 0);
}
