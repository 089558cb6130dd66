/* SPDX-License-Identifier: Apache-2.0 */
/* The part of archive.h that does not depend on the format, and a growing byte buffer. */
#include "gateway/archive/archive.h"

#include <string.h>

void bytes_add(struct bytes *b, const void *data, size_t len)
{
    if (b->len + len > b->cap) {
        b->cap = MAX(2 * b->cap, b->len + len + 512);
        b->data = tc_realloc(b->data, b->cap);
    }
    if (len > 0)
        memcpy(b->data + b->len, data, len);
    b->len += len;
}

void bytes_fini(struct bytes *b)
{
    free(b->data);
    *b = (struct bytes){0};
}

const struct archive_format *archive_format(const char *name)
{
    static const struct archive_format *const all[] = {&archive_zip, &archive_tar};

    for (size_t i = 0; i < ARRAY_SIZE(all); i++) {
        if (strcmp(name, all[i]->name) == 0)
            return all[i];
    }
    return NULL;
}

void archive_begin(struct archive *a, const struct archive_entry *e)
{
    size_t before = a->out.len;

    ASSERT(a->left == 0);
    a->at = a->off;
    a->left = a->size = e->size;
    a->format->begin(a, e);
    a->off += a->out.len - before;
}

uint64_t archive_room(const struct archive *a)
{
    size_t block = a->format->block;

    return block ? MIN(a->left, block - (a->size - a->left) % block) : a->left;
}

void archive_data(struct archive *a, const void *data, size_t len)
{
    size_t before = a->out.len;

    ASSERT(len <= archive_room(a));
    a->left -= len;
    if (a->format->data && len > 0)
        a->format->data(a, data, len);
    a->off += len + (a->out.len - before);
}

void archive_copy(struct archive *a, const void *data, size_t len)
{
    ASSERT(len <= a->left);
    for (size_t at = 0, n; at < len; at += n) {
        n = (size_t)MIN(len - at, archive_room(a));
        bytes_add(&a->out, (const char *)data + at, n);
        archive_data(a, (const char *)data + at, n);
    }
}

void archive_end(struct archive *a)
{
    size_t before = a->out.len;

    ASSERT(a->left == 0);
    a->format->end(a);
    a->off += a->out.len - before;
}

void archive_finish(struct archive *a)
{
    a->format->finish(a);
}

void archive_fini(struct archive *a)
{
    bytes_fini(&a->out);
    bytes_fini(&a->central);
}
