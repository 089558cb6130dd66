/* SPDX-License-Identifier: Apache-2.0 */
#include "gateway/files/ahead.h"

#include <string.h>

#define PIECE (256u << 10)

static void on_read(void *arg, int status, const struct iovec *iov, int n_iov, size_t len);

static void read_next(struct ahead *a)
{
    if (a->off == a->end || a->status < 0)
        return;
    if (!a->coming.data)
        a->coming.data = tc_malloc(PIECE);
    a->call = tc_read(a->f->client, a->file, a->off, (size_t)MIN(PIECE, a->end - a->off), on_read, a);
}

/* What has come takes the place of what was sent. */
static void turn(struct ahead *a)
{
    struct ahead_piece sent = a->now;

    a->now = a->coming;
    a->coming = (struct ahead_piece){.data = sent.data};
    read_next(a);
}

static void on_read(void *arg, int status, const struct iovec *iov, int n_iov, size_t len)
{
    struct ahead *a = arg;

    a->call = NULL;
    a->coming.len += read_gather(a->coming.data + a->coming.len, status, iov, n_iov);
    a->off += a->coming.len;
    a->status = status < 0 ? status : len == 0 ? -TC_E_NODATA : 0;
    if (!a->waits)
        return;
    a->waits = false;
    a->ready(a);
}

ssize_t ahead_take(struct ahead *a, char *buf, size_t max)
{
    size_t n;

    if (a->now.at == a->now.len && a->coming.len > 0)
        turn(a);
    n = MIN(max, a->now.len - a->now.at);
    if (n > 0) {
        memcpy(buf, a->now.data + a->now.at, n);
        a->now.at += n;
        return (ssize_t)n;
    }
    if (a->status < 0)
        return a->status;
    if (!a->call)
        read_next(a);
    a->waits = true;
    return 0;
}

bool ahead_stop(struct ahead *a)
{
    if (!a->call)
        return false;
    a->waits = true;
    tc_client_cancel(a->f->client, a->call);
    return true;
}

void ahead_fini(struct ahead *a)
{
    free(a->now.data);
    free(a->coming.data);
    a->now = a->coming = (struct ahead_piece){0};
}
