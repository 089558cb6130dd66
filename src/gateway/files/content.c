/* SPDX-License-Identifier: Apache-2.0 */
/*
 *   clone ──► read ──► write ... ──► size ──► attributes ──► fsync
 *              ▲  └─ zeros ─► seek to the next data ─┐
 *              └─────────────────────────────────────┘
 */
#include "gateway/files/content.h"

#include <string.h>

#define PIECE (1u << 20)
#define DIRTY_MAX (UINT64_C(8) << 20) /* then what was written is synced: the client's memory is for all */

/* Returns false if the call failed or the copy was stopped, in which case `done` has been called. */
static bool resume(struct content *c, int status)
{
    if (status == 0)
        status = *c->stop;
    if (status == 0)
        return true;
    c->done(c, status);
    return false;
}

static void on_synced(void *arg, int status)
{
    struct content *c = arg;

    c->done(c, status);
}

static void on_attributes(struct attributes *a, int status)
{
    struct content *c = container_of(a, struct content, attributes);

    if (resume(c, status))
        (void)tc_fsync(c->attributes.f->client, c->out, on_synced, c);
}

static void finish(struct content *c)
{
    c->attributes.done = on_attributes;
    if (c->xattrs)
        attributes_copy(&c->attributes);
    else
        on_attributes(&c->attributes, 0);
}

static void on_size(void *arg, int status, const struct tc_entry *entry TC_UNUSED)
{
    if (resume(arg, status))
        finish(arg);
}

static void end_data(struct content *c)
{
    struct setattr_req set = {.ino = c->attributes.to, .mask = SET_SIZE, .size = c->off};

    if (c->off > c->end)
        (void)tc_setattr(c->attributes.f->client, &set, on_size, c);
    else
        finish(c);
}

static void copy_more(struct content *c);

static void on_part_synced(void *arg, int status)
{
    if (resume(arg, status))
        copy_more(arg);
}

static void on_written(void *arg, int status, size_t len, uint64_t off TC_UNUSED)
{
    struct content *c = arg;

    if (!resume(c, status))
        return;
    c->off += len;
    c->end = c->off;
    copy_more(c);
}

/* Holes stay holes. */
static void on_data(void *arg, int status, uint64_t off)
{
    struct content *c = arg;

    if (status == -TC_E_NXIO) {
        status = 0;
        off = c->size;
    }
    if (!resume(c, status))
        return;
    c->off = MIN(MAX(off, c->off), c->size);
    copy_more(c);
}

static void on_read(void *arg, int status, const struct iovec *iov, int n_iov, size_t len)
{
    struct content *c = arg;
    struct tc_client *client = c->attributes.f->client;
    struct buf *b;

    if (!resume(c, status))
        return;
    if (len == 0) { /* cut short meanwhile */
        end_data(c);
        return;
    }
    b = buf_new((uint32_t)len);
    b->len = (uint32_t)read_gather(b->data, status, iov, n_iov);
    if (all_zeros(b->data, b->len)) {
        c->off += len;
        (void)tc_seek(client, c->in, c->off, false, on_data, c);
    } else {
        (void)tc_write(client, c->out, b, 0, b->len, c->off, false, false, on_written, c);
    }
    buf_unref(b);
}

static void copy_more(struct content *c)
{
    struct tc_client *client = c->attributes.f->client;

    if (c->end - c->synced >= DIRTY_MAX) {
        c->synced = c->end;
        (void)tc_fsync(client, c->out, on_part_synced, c);
    } else if (c->off < c->size) {
        (void)tc_read(client, c->in, c->off, (size_t)MIN(PIECE, c->size - c->off), on_read, c);
    } else {
        end_data(c);
    }
}

/* What could not be shared is copied. */
static void on_cloned(void *arg, int status, size_t len, uint64_t off TC_UNUSED)
{
    struct content *c = arg;

    c->synced = len;
    on_written(c, status == -TC_E_OPNOTSUPP ? 0 : status, len, 0);
}

void content_copy(struct content *c, bool clone)
{
    if (clone)
        (void)tc_clone(c->attributes.f->client, c->out, c->in, 0, c->size, on_cloned, c);
    else
        copy_more(c);
}
