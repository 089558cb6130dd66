/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The version IDs of files in a versioned directory (PROTOCOL 20.3). The metadata servers and the clients must agree on them, because a
 * file without a row keeps its ID when it gets one.
 */
#pragma once

#include <endian.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <xxhash.h>

#include "common/base/base.h"

#define VERSION_NULL UINT64_C(1)            /* S3's version "null" */
#define VERSION_DERIVED (UINT64_C(1) << 63) /* This bit marks the ID of a file that a mount wrote. */

/* Every other ID is the sequence number of its row. */
static inline bool version_id_is_alias(uint64_t id)
{
    return id == VERSION_NULL || (id & VERSION_DERIVED);
}

struct version_identity {
    uint64_t version, ino, epoch, size, mtime;
    uint64_t keyed; /* when the file got its name */
};

/* @a is a struct attr, or anything else that has these members. */
#define VERSION_IDENTITY(a) \
    ((struct version_identity){(a)->version, (a)->ino, (a)->epoch, (a)->size, (a)->mtime, MAX((a)->btime, (a)->named)})

/* @since is attr.versioned_since of the versioned directory. */
static inline uint64_t version_id_of(struct version_identity file, uint64_t since)
{
    const uint64_t words[] = {htole64(file.ino), htole64(file.epoch), htole64(file.size), htole64(file.mtime), htole64(file.keyed)};

    if (file.version)
        return file.version;
    return file.keyed < since ? VERSION_NULL : XXH3_64bits(words, sizeof(words)) | VERSION_DERIVED;
}

/* The time of a file without a row. Setting its mtime back must not place it before the versions that it follows. */
static inline uint64_t version_time_of(struct version_identity file, uint64_t since)
{
    return file.keyed < since ? file.mtime : MAX(file.mtime, file.keyed);
}

#define VERSION_ID_SIZE 17

/* Users see an ID as 16 hexadecimal digits, or as "null". Returns @out. */
static inline char *version_id_format(uint64_t id, char out[VERSION_ID_SIZE])
{
    if (id == VERSION_NULL)
        (void)snprintf(out, VERSION_ID_SIZE, "null");
    else
        (void)snprintf(out, VERSION_ID_SIZE, "%016" PRIx64, id);
    return out;
}

/* Returns 0 if @text is not an ID. */
static inline uint64_t version_id_parse(const char *text)
{
    const uint64_t id = strcmp(text, "null") == 0 ? VERSION_NULL : strtoull(text, NULL, 16);
    char canonical[VERSION_ID_SIZE];

    return strcmp(version_id_format(id, canonical), text) == 0 ? id : 0;
}
