/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes zip archives (PKWARE's APPNOTE 6.3) without compression. A checksum follows its content, but sizes are also written in front, for
 * readers that extract while they receive. Zip64 is used from 4 GiB or 65535 entries on.
 *
 * Some streaming readers, such as Java's ZipInputStream, accept a trailing checksum only with the deflate method. Content is therefore
 * wrapped in deflate's uncompressed blocks (RFC 1951, 3.2.4). They have a fixed size, so the total is still known in advance.
 *
 * Backslashes in names and the colon of a drive letter become underscores, so that extraction on Windows stays in the target directory.
 */
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <zlib.h>

#include "common/base/text.h"
#include "gateway/archive/archive.h"

#define MAX32 UINT32_MAX
#define MAX16 UINT16_MAX
#define VERSION 20
#define VERSION_64 45
#define UNIX (3 << 8)
#define BEHIND (1 << 3) /* The checksum follows the content. */
#define UTF8 (1 << 11)
#define DEFLATE 8
#define BLOCK 65535u   /* the most that an uncompressed block of deflate holds */
#define BLOCK_HEADER 5
#define CRC_AT 16 /* in an entry of the central directory */

static void put(struct bytes *b, uint64_t value, size_t size)
{
    uint8_t le[8];

    for (size_t i = 0; i < size; i++)
        le[i] = (uint8_t)(value >> (8 * i));
    bytes_add(b, le, size);
}

/* DOS times begin in 1980, and are given in UTC here. An extra field has the exact time. */
static uint32_t dos_time(uint64_t ns)
{
    time_t t = (time_t)(ns / NS_PER_S);
    struct tm tm;

    if (!gmtime_r(&t, &tm) || tm.tm_year < 80 || tm.tm_year > 207)
        return 1 << 21 | 1 << 16;
    return (uint32_t)((tm.tm_year - 80) << 25 | (tm.tm_mon + 1) << 21 | tm.tm_mday << 16) |
           (uint32_t)(tm.tm_hour << 11 | tm.tm_min << 5 | tm.tm_sec / 2);
}

/* The length of @size bytes of content in blocks. */
static uint64_t framed(uint64_t size)
{
    return size + (size + BLOCK - 1) / BLOCK * BLOCK_HEADER;
}

/* The header of the next block of the file's content. */
static void put_block(struct archive *a)
{
    uint64_t len = MIN(a->left, BLOCK);

    put(&a->out, len == a->left, 1); /* the last one */
    put(&a->out, len, 2);
    put(&a->out, ~len, 2);
}

/* What both headers have: version, flags, method, time, checksum, sizes, and the length of the name. */
static void put_common(struct archive *a, struct bytes *b, const struct archive_entry *e, uint64_t size, bool behind)
{
    size_t len = strlen(e->path);
    uint64_t packed = behind ? framed(size) : size;

    put(b, packed >= MAX32 ? VERSION_64 : VERSION, 2);
    put(b, (behind ? BEHIND : 0) | (text_is_utf8(e->path, len) ? UTF8 : 0), 2);
    put(b, behind ? DEFLATE : 0, 2);
    put(b, dos_time(e->mtime), 4);
    put(b, a->crc, 4);
    put(b, MIN(packed, MAX32), 4);
    put(b, packed >= MAX32 ? MAX32 : size, 4); /* the zip64 field has both sizes or neither */
    put(b, len, 2);
}

/* Windows takes a backslash as a separator and "C:" as a drive, with which a name could escape from the target directory. */
static void cell_print_name(struct bytes *b, const char *path, size_t len)
{
    size_t at = b->len;

    bytes_add(b, path, len);
    for (size_t i = 0; i < len; i++) {
        if (path[i] == '\\' || (i == 1 && path[i] == ':'))
            b->data[at + i] = '_';
    }
}

static void put_time(struct bytes *b, uint64_t ns)
{
    put(b, 0x5455, 2);
    put(b, 5, 2);
    put(b, 1, 1);
    put(b, MIN(ns / NS_PER_S, (uint64_t)INT32_MAX), 4);
}

static void begin(struct archive *a, const struct archive_entry *e)
{
    size_t len = strlen(e->path), target = e->link ? strlen(e->link) : 0;
    uint64_t size = e->link ? target : e->size, packed = e->link ? target : framed(e->size);
    bool large = packed >= MAX32, far = a->at >= MAX32, behind = e->size > 0;

    a->crc = target ? (uint32_t)crc32(0, (const Bytef *)e->link, (uInt)target) : 0;
    put(&a->out, 0x04034b50, 4);
    put_common(a, &a->out, e, size, behind);
    put(&a->out, 9 + (large ? 20 : 0), 2);
    cell_print_name(&a->out, e->path, len);
    if (large) {
        put(&a->out, 1, 2);
        put(&a->out, 16, 2);
        put(&a->out, size, 8);
        put(&a->out, packed, 8);
    }
    put_time(&a->out, e->mtime);
    bytes_add(&a->out, e->link, target);
    if (behind)
        put_block(a);

    a->entry = a->central.len;
    a->n_entries++;
    put(&a->central, 0x02014b50, 4);
    put(&a->central, UNIX | VERSION_64, 2);
    put_common(a, &a->central, e, size, behind);
    put(&a->central, 9u + (large || far ? 4 : 0) + (large ? 16 : 0) + (far ? 8 : 0), 2);
    put(&a->central, 0, 2 + 2 + 2); /* comment, disk, kind */
    put(&a->central, (uint64_t)e->mode << 16 | (S_ISDIR(e->mode) ? 0x10 : 0), 4);
    put(&a->central, MIN(a->at, MAX32), 4);
    cell_print_name(&a->central, e->path, len);
    if (large || far) {
        put(&a->central, 1, 2);
        put(&a->central, (large ? 16u : 0) + (far ? 8u : 0), 2);
        if (large) {
            put(&a->central, size, 8);
            put(&a->central, packed, 8);
        }
        if (far)
            put(&a->central, a->at, 8);
    }
    put_time(&a->central, e->mtime);
}

static void data(struct archive *a, const void *content, size_t len)
{
    a->crc = (uint32_t)crc32(a->crc, content, (uInt)len);
    if (a->left > 0 && (a->size - a->left) % BLOCK == 0)
        put_block(a);
}

static void end(struct archive *a)
{
    size_t width = framed(a->size) >= MAX32 ? 8 : 4;

    if (a->size == 0)
        return;
    put(&a->out, 0x08074b50, 4);
    put(&a->out, a->crc, 4);
    put(&a->out, framed(a->size), width);
    put(&a->out, a->size, width);
    for (size_t i = 0; i < 4; i++)
        a->central.data[a->entry + CRC_AT + i] = (char)(a->crc >> (8 * i));
}

/* The central directory may be very large, so its buffer becomes the output instead of being copied. */
static void put_central(struct archive *a)
{
    struct bytes pending = a->out;
    size_t len = a->central.len;

    a->out = a->central;
    a->central = (struct bytes){0};
    if (pending.len > 0) {
        bytes_add(&a->out, pending.data, pending.len); /* makes room */
        memmove(a->out.data + pending.len, a->out.data, len);
        memcpy(a->out.data, pending.data, pending.len);
    }
    bytes_fini(&pending);
}

static void finish(struct archive *a)
{
    uint64_t start = a->off, len = a->central.len;

    put_central(a);
    if (start >= MAX32 || len >= MAX32 || a->n_entries >= MAX16) {
        put(&a->out, 0x06064b50, 4);
        put(&a->out, 44, 8); /* bytes that follow */
        put(&a->out, UNIX | VERSION_64, 2);
        put(&a->out, VERSION_64, 2);
        put(&a->out, 0, 8); /* disks */
        put(&a->out, a->n_entries, 8);
        put(&a->out, a->n_entries, 8);
        put(&a->out, len, 8);
        put(&a->out, start, 8);
        put(&a->out, 0x07064b50, 4); /* the locator of that record */
        put(&a->out, 0, 4);
        put(&a->out, start + len, 8);
        put(&a->out, 1, 4);
    }
    put(&a->out, 0x06054b50, 4);
    put(&a->out, 0, 4); /* disks */
    put(&a->out, MIN(a->n_entries, MAX16), 2);
    put(&a->out, MIN(a->n_entries, MAX16), 2);
    put(&a->out, MIN(len, MAX32), 4);
    put(&a->out, MIN(start, MAX32), 4);
    put(&a->out, 0, 2);
}

const struct archive_format archive_zip = {
    .name = "zip", .type = "application/zip", .block = BLOCK, .begin = begin, .data = data, .end = end, .finish = finish,
};
