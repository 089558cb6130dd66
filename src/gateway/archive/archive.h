/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Streaming writers for zip (uncompressed) and tar archives, and struct bytes, a growing byte buffer that the whole gateway uses. The
 * writers do no I/O. They never seek back, so the size of a file must be known before its content. The calls come in this order:
 *
 *   (archive_begin ──► archive_data ... ──► archive_end) ... ──► archive_finish
 *
 * Headers and trailers are appended to @out, which the caller sends and empties.
 */
#pragma once

#include "common/base/base.h"

struct bytes {
    char *data;
    size_t len, cap;
};
void bytes_add(struct bytes *b, const void *data, size_t len);
void bytes_fini(struct bytes *b);

struct archive_entry {
    const char *path; /* from the archive's root; a directory's ends with "/" */
    const char *link; /* the target of a symbolic link */
    uint32_t mode, uid, gid;
    uint64_t size; /* 0 unless it is a regular file */
    uint64_t mtime; /* ns */
};

struct archive {
    const struct archive_format *format;
    struct bytes out;
    uint64_t off; /* the position in the archive */

    uint64_t left; /* the bytes of the current file that are still to come */
    struct bytes central; /* zip: the central directory */
    uint64_t n_entries, size, at;
    uint32_t crc;
    size_t entry; /* the current file's position in @central */
};

struct archive_format {
    const char *name, *type;
    size_t block; /* if not 0: the content is framed in blocks of this size, so data() may append to @out */
    void (*begin)(struct archive *a, const struct archive_entry *e);
    void (*data)(struct archive *a, const void *data, size_t len);
    void (*end)(struct archive *a);
    void (*finish)(struct archive *a);
};
/* "zip" or "tar"; NULL: no such format. */
const struct archive_format *archive_format(const char *name);
extern const struct archive_format archive_tar, archive_zip;

void archive_begin(struct archive *a, const struct archive_entry *e);
/* How many bytes of content may follow before @out has to be sent again. */
uint64_t archive_room(const struct archive *a);
/* Account for content that the caller sends itself, after what was in @out. @len: at most archive_room(). */
void archive_data(struct archive *a, const void *data, size_t len);
/* The same for content of any length, which is copied to @out. */
void archive_copy(struct archive *a, const void *data, size_t len);
void archive_end(struct archive *a);
void archive_finish(struct archive *a);
void archive_fini(struct archive *a);
