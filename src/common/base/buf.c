/* SPDX-License-Identifier: Apache-2.0 */
#include "common/base/buf.h"

#include <stdlib.h>

static struct buf *buf_init(struct buf *b, void *data, uint32_t len, uint32_t cap)
{
    atomic_init(&b->refs, 1);
    b->len = len;
    b->cap = cap;
    b->data = data;
    b->free_fn = NULL;
    b->arg = NULL;
    return b;
}

struct buf *buf_new(uint32_t cap)
{
    struct buf *b;

    if (cap < BUF_ALIGNED_MIN) {
        b = tc_malloc(sizeof *b + cap + BUF_TAIL);
        return buf_init(b, b + 1, 0, cap);
    }
    /*
     * glibc's aligned_alloc() needs a larger free block than it returns, and gives the surplus to small allocations. A freed buffer
     * would then be too small for the next one of the same size, and the heap would keep growing.
     */
    b = tc_malloc(sizeof *b + DISK_ALIGN + (size_t)cap + BUF_TAIL);
    return buf_init(b, (uint8_t *)(b + 1) + (DISK_ALIGN - (uintptr_t)(b + 1) % DISK_ALIGN), 0, cap);
}

struct buf *buf_copy(const void *data, uint32_t len)
{
    struct buf *b = buf_new(len);

    if (len > 0)
        memcpy(b->data, data, len);
    b->len = len;
    return b;
}

struct buf *buf_wrap(void *data, uint32_t len, void (*free_fn)(struct buf *b), void *arg)
{
    struct buf *b = tc_malloc(sizeof *b);

    ASSERT(free_fn);
    buf_init(b, data, len, len);
    b->free_fn = free_fn;
    b->arg = arg;
    return b;
}

struct view {
    struct buf buf;
    struct buf *parent, *attachment;
};

static void view_end(struct buf *b)
{
    buf_unref(container_of(b, struct view, buf)->parent);
    buf_unref(container_of(b, struct view, buf)->attachment);
}

struct buf *buf_view(struct buf *parent, uint32_t off, uint32_t len)
{
    struct view *v = tc_malloc(sizeof *v);

    ASSERT((uint64_t)off + len <= parent->len);
    buf_init(&v->buf, parent->data + off, len, len)->free_fn = view_end;
    v->parent = buf_ref(parent);
    v->attachment = NULL;
    return &v->buf;
}

struct buf **buf_view_attachment(struct buf *b)
{
    return b->free_fn == view_end ? &container_of(b, struct view, buf)->attachment : NULL;
}

struct buf *buf_ref(struct buf *b)
{
    unsigned before = atomic_fetch_add_explicit(&b->refs, 1, memory_order_relaxed);

    ASSERT(before > 0 && before < UINT32_MAX / 2);
    return b;
}

bool buf_is_alone(const struct buf *b)
{
    return !b->free_fn && b->len <= b->cap && atomic_load_explicit(&b->refs, memory_order_acquire) == 1;
}

struct buf *buf_unref(struct buf *b)
{
    unsigned before;

    if (!b)
        return NULL;
    before = atomic_fetch_sub_explicit(&b->refs, 1, memory_order_acq_rel);
    ASSERT(before > 0);
    if (before > 1)
        return NULL;
    if (b->free_fn)
        b->free_fn(b);
    free(b);
    return NULL;
}

int slice_cmp(struct slice a, struct slice b)
{
    size_t n = MIN(a.len, b.len);
    int r = n > 0 ? memcmp(a.data, b.data, n) : 0;

    if (r != 0)
        return r;
    return (a.len > b.len) - (a.len < b.len);
}
