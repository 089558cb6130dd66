/* SPDX-License-Identifier: Apache-2.0 */
/* Writes tar archives in the pax format of POSIX.1-2001. What does not fit the ustar header, or is not ASCII, goes into an extended one. */
#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/text.h"
#include "gateway/archive/archive.h"

#define BLOCK 512
#define NAME_SIZE 100
#define OCTAL_MAX(digits) ((UINT64_C(1) << (3 * (digits))) - 1)

struct header {
    char name[NAME_SIZE], mode[8], uid[8], gid[8], size[12], mtime[12], sum[8], type, link[NAME_SIZE], magic[6], version[2];
    char user[32], group[32], major[8], minor[8], prefix[155], pad[12];
};
static_assert(sizeof(struct header) == BLOCK, "a header is a block");

static void pad(struct bytes *b, uint64_t len)
{
    static const char zeros[BLOCK];

    bytes_add(b, zeros, (size_t)(-len % BLOCK));
}

/* Writes octal digits and a NUL to a field of @size bytes. A value that is too large is in the pax header. */
static void octal(char *field, size_t size, uint64_t value)
{
    char text[32];

    snprintf(text, sizeof text, "%0*" PRIo64, (int)size - 1, value > OCTAL_MAX(size - 1) ? 0 : value);
    memcpy(field, text, size);
}

static void add_header(struct bytes *out, const struct archive_entry *e, char type, uint64_t size)
{
    struct header h = {.type = type, .magic = "ustar", .version = {'0', '0'}};
    const uint8_t *bytes = (const uint8_t *)&h;
    uint32_t sum = 0;

    memcpy(h.name, e->path, MIN(strlen(e->path), sizeof h.name));
    if (e->link)
        memcpy(h.link, e->link, MIN(strlen(e->link), sizeof h.link));
    octal(h.mode, sizeof h.mode, e->mode & 07777);
    octal(h.uid, sizeof h.uid, e->uid);
    octal(h.gid, sizeof h.gid, e->gid);
    octal(h.size, sizeof h.size, size);
    octal(h.mtime, sizeof h.mtime, e->mtime / NS_PER_S);
    memset(h.sum, ' ', sizeof h.sum);
    for (size_t i = 0; i < BLOCK; i++)
        sum += bytes[i];
    octal(h.sum, sizeof h.sum - 1, sum);
    bytes_add(out, &h, sizeof h);
}

/* Adds a record such as "27 path=...\n", whose length includes its own digits. */
static void add_record(struct bytes *b, const char *key, const char *value)
{
    size_t rest = strlen(key) + strlen(value) + 3, len = rest + 1;
    char number[24];

    while (rest + (size_t)snprintf(number, sizeof number, "%zu", len) != len)
        len++;
    bytes_add(b, number, strlen(number));
    bytes_add(b, " ", 1);
    bytes_add(b, key, strlen(key));
    bytes_add(b, "=", 1);
    bytes_add(b, value, strlen(value));
    bytes_add(b, "\n", 1);
}

/* The values of records are UTF-8 unless hdrcharset says otherwise. GNU tar warns of that keyword, so it is used only if it must be. */
static bool needs_binary(const char *value)
{
    return value && strlen(value) > NAME_SIZE && !text_is_utf8(value, strlen(value));
}

/* A short name that is not UTF-8 stays in the basic header, which takes any bytes. */
static void add_text(struct bytes *b, const char *key, const char *value)
{
    size_t len = strlen(value);
    bool ascii = true;

    for (const char *s = value; *s && ascii; s++)
        ascii = (unsigned char)*s < 0x80;
    if (len > NAME_SIZE || (!ascii && text_is_utf8(value, len)))
        add_record(b, key, value);
}

static void add_number(struct bytes *b, const char *key, uint64_t value, unsigned digits)
{
    char text[24];

    if (value <= OCTAL_MAX(digits))
        return;
    snprintf(text, sizeof text, "%" PRIu64, value);
    add_record(b, key, text);
}

static void begin(struct archive *a, const struct archive_entry *e)
{
    static const struct archive_entry extended = {.path = "PaxHeaders/0", .mode = 0644};
    struct bytes pax = {0};

    if (needs_binary(e->path) || needs_binary(e->link))
        add_record(&pax, "hdrcharset", "BINARY");
    add_text(&pax, "path", e->path);
    if (e->link)
        add_text(&pax, "linkpath", e->link);
    add_number(&pax, "size", e->size, 11);
    add_number(&pax, "uid", e->uid, 7);
    add_number(&pax, "gid", e->gid, 7);
    add_number(&pax, "mtime", e->mtime / NS_PER_S, 11);
    if (pax.len > 0) {
        add_header(&a->out, &extended, 'x', pax.len);
        bytes_add(&a->out, pax.data, pax.len);
        pad(&a->out, pax.len);
    }
    bytes_fini(&pax);
    add_header(&a->out, e, S_ISDIR(e->mode) ? '5' : S_ISLNK(e->mode) ? '2' : '0', e->size);
}

static void end(struct archive *a)
{
    pad(&a->out, a->size);
}

static void finish(struct archive *a)
{
    static const char zeros[2 * BLOCK];

    bytes_add(&a->out, zeros, sizeof zeros);
}

const struct archive_format archive_tar = {.name = "tar", .type = "application/x-tar", .begin = begin, .end = end, .finish = finish};
