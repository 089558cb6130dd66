/* SPDX-License-Identifier: Apache-2.0 */
/* At most one read is in flight. Its data lands in `next`, which becomes `current` when the caller takes it. */
#include "pathfs/reader.h"

#define PIECE ((uint64_t)256 << 10)

static void on_read(void *arg, int status, const struct iovec *iov, int n_iov, size_t len)
{
    struct pathfs_reader *rd = arg;

    rd->call = NULL;
    rd->next_len = status < 0 ? status : len == 0 ? -TC_E_NODATA : (ssize_t)iov_gather(rd->next, rd->piece_size, iov, n_iov);
    rd->off += (uint64_t)MAX(rd->next_len, 0);
    fiber_wake(rd->f);
}

static void start_read(struct pathfs_reader *rd)
{
    if (rd->off == rd->end)
        return;
    if (!rd->next)
        rd->next = tc_malloc(rd->piece_size);
    rd->call = tc_read(rd->f->fs->client, rd->file, rd->off, (size_t)MIN(rd->piece_size, rd->end - rd->off), on_read, rd);
}

static void await_read(struct pathfs_reader *rd, bool unwanted)
{
    for (; rd->call; fiber_wait(rd->f)) {
        if (unwanted || fiber_cancelled(rd->f))
            tc_client_cancel(rd->f->fs->client, rd->call);
    }
}

static void reader_fini(struct fiber *f TC_UNUSED, void *arg)
{
    struct pathfs_reader *rd = arg;

    await_read(rd, true);
    free(rd->current);
    free(rd->next);
}

int pathfs_reader_open(struct fiber *f, uint64_t ino, struct pathfs_reader **ret_reader)
{
    struct pathfs_reader opened = {.f = f}, *rd;
    int r = pathfs_open(f, ino, TC_OPEN_READ, &opened.file, &opened.node);

    if (r < 0)
        return r;
    rd = *ret_reader = fiber_alloc(f, sizeof *rd, reader_fini);
    *rd = opened;
    pathfs_reader_select(rd, 0, rd->node.size);
    return 0;
}

void pathfs_reader_select(struct pathfs_reader *rd, uint64_t off, uint64_t len)
{
    ASSERT(!rd->current && !rd->next);
    rd->off = off;
    rd->end = off + len;
    rd->piece_size = (size_t)MIN(PIECE, len);
}

ssize_t pathfs_reader_next(struct pathfs_reader *rd, const char **ret_data)
{
    ssize_t len;

    if (fiber_cancelled(rd->f))
        return -TC_E_CANCELLED;
    if (!rd->call && rd->next_len == 0)
        start_read(rd);
    await_read(rd, false);
    len = rd->next_len;
    if (len <= 0)
        return len;
    *ret_data = rd->next;
    rd->next_len = 0;
    if (rd->ahead) {
        char *used = rd->current;

        rd->current = rd->next;
        rd->next = used;
        start_read(rd);
    }
    return len;
}

int pathfs_reader_check(struct pathfs_reader *rd)
{
    struct node now;
    int r = pathfs_getattr(rd->f, rd->node.ino, &now);

    return r == 0 && (now.size != rd->node.size || now.mtime != rd->node.mtime) ? -TC_E_CHANGED : r;
}
