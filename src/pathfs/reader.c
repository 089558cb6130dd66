/* SPDX-License-Identifier: Apache-2.0 */
/* At most one read is in flight. Its data lands in `next`, which becomes `current` when the caller takes it. */
#include "pathfs/reader.h"

#define PIECE ((uint64_t)256 << 10)
#define PIECE_SMALL ((uint64_t)32 << 10) /* for long ranges once there are more than FEW_FIBERS, whose clients are then mostly slow */
#define FEW_FIBERS 128

static void on_read(void *arg, int status, const struct iovec *iov, int n_iov, size_t len)
{
    struct pathfs_reader *rd = arg;

    rd->call = NULL;
    rd->next_len = status < 0 ? status : len == 0 ? -TC_E_NODATA : (ssize_t)iov_gather(rd->next, rd->piece_size, iov, n_iov);
    rd->off += (uint64_t)MAX(rd->next_len, 0);
    fiber_wake(rd->f);
}

/* Where the bytes that have to be read from the cluster end. */
static uint64_t reads_end(const struct pathfs_reader *rd)
{
    return MIN(rd->end, rd->node.size - rd->tail_len);
}

/* No two pieces share a block, because reading a block of an unclean file gives it a new version. */
static void start_read(struct pathfs_reader *rd)
{
    uint64_t len;

    if (rd->off >= reads_end(rd))
        return;
    len = reads_end(rd) - rd->off;
    if (len > rd->piece_size)
        len = rd->piece_size - rd->off % BLOCK_SIZE;
    if (!rd->next)
        rd->next = tc_malloc(rd->piece_size);
    rd->call = tc_read_version(pathfs_of(rd->f)->client, rd->file, &rd->version, rd->off, (size_t)len, on_read, rd);
}

static void await_read(struct pathfs_reader *rd, bool unwanted)
{
    for (; rd->call; fiber_wait(rd->f)) {
        if (unwanted || fiber_cancelled(rd->f))
            tc_client_cancel(pathfs_of(rd->f)->client, rd->call);
    }
}

static void reader_fini(struct fiber *f TC_UNUSED, void *arg)
{
    struct pathfs_reader *rd = arg;

    await_read(rd, true);
    rd->next_len = 0;
    rd->tail_len = 0;
    free(TAKE(rd->current));
    free(TAKE(rd->next));
    free(TAKE(rd->tail));
}

/* ---- The version ---- */

int pathfs_reader_open(struct fiber *f, uint64_t ino, struct pathfs_reader **ret_reader)
{
    struct pathfs_reader opened = {.f = f}, *rd;
    int r = pathfs_open(f, ino, TC_OPEN_READ, &opened.file, &opened.node);

    if (r < 0)
        return r;
    opened.version = tc_file_version_of(&((const struct tc_entry *)f->reply.data)->attr);
    rd = *ret_reader = fiber_alloc(f, sizeof *rd, reader_fini);
    *rd = opened;
    pathfs_reader_select(rd, 0, rd->node.size);
    return 0;
}

static void on_tail(void *arg, int status, const struct iovec *iov, int n_iov, size_t len)
{
    struct pathfs_reader *rd = arg;

    if (len > 0) {
        rd->tail = tc_malloc(len);
        rd->tail_len = iov_gather(rd->tail, len, iov, n_iov);
    }
    fiber_complete(rd->f, status, (struct fiber_reply){0});
}

/* Returns 1 if it has read the tail, and 0 if that is corrupt: the rest of the file may still be of use. */
static int read_tail(struct pathfs_reader *rd, size_t unit, struct attr *ret_attr)
{
    struct fiber *f = rd->f;
    int r = fiber_cancelled(f) ? -TC_E_CANCELLED
                               : pathfs_await(f, tc_read_end(pathfs_of(f)->client, rd->file, unit, ret_attr, on_tail, rd));

    return r == 0 ? 1 : r == -TC_E_IO || r == -TC_E_DAMAGED || r == -TC_E_CHUNK_CORRUPT ? 0 : r;
}

int pathfs_reader_pin(struct pathfs_reader *rd)
{
    struct attr attr = {0};
    int r;

    reader_fini(rd->f, rd);
    r = read_tail(rd, PIECE, &attr);
    if (r > 0) {
        rd->node = node_of(&attr);
        rd->version = tc_file_version_of(&attr);
    }
    pathfs_reader_select(rd, 0, rd->node.size);
    return MIN(r, 0);
}

int pathfs_reader_check(struct pathfs_reader *rd)
{
    struct node now;
    int r = pathfs_getattr(rd->f, rd->node.ino, &now);
    const struct tc_file_version version = {.epoch = now.epoch, .size = now.size, .ctime = now.ctime};

    return r == 0 && !tc_file_version_equal(&rd->version, &version) ? -TC_E_CHANGED : r;
}

/* ---- The pieces ---- */

void pathfs_reader_select(struct pathfs_reader *rd, uint64_t off, uint64_t len)
{
    ASSERT(!rd->current && !rd->next);
    rd->off = off;
    rd->end = off + len;
    rd->piece_size = (size_t)(len > PIECE && pathfs_of(rd->f)->fibers.n > FEW_FIBERS ? PIECE_SMALL : MIN(PIECE, len));
}

static ssize_t next_of_tail(struct pathfs_reader *rd, const char **ret_data)
{
    uint64_t len;

    if (rd->off == rd->end)
        return 0;
    if (rd->off >= rd->node.size)
        return -TC_E_NODATA;
    len = MIN(rd->end, rd->node.size) - rd->off;
    // NOLINTNEXTLINE(clang-analyzer-core.NullPointerArithm): only a reader with a tail gets here
    *ret_data = rd->tail + (rd->tail_len - (rd->node.size - rd->off));
    rd->off += len;
    return (ssize_t)len;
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
        return len < 0 ? len : next_of_tail(rd, ret_data);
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

ssize_t pathfs_reader_first(struct pathfs_reader *rd, const char **ret_data)
{
    struct tc_file_version now;
    struct attr attr = {0};
    int r;

    if (rd->tail || rd->end - rd->off <= PIECE || rd->end <= rd->node.size / BLOCK_SIZE * BLOCK_SIZE)
        return pathfs_reader_next(rd, ret_data);
    start_read(rd);
    r = read_tail(rd, BLOCK_SIZE, &attr);
    now = tc_file_version_of(&attr);
    if (r > 0 && !tc_file_version_equal(&rd->version, &now))
        r = -TC_E_CHANGED;
    return r < 0 ? r : pathfs_reader_next(rd, ret_data);
}

/* In a file that has been written, the hole may be newer than the version, so the caller has to read on. */
int64_t pathfs_reader_skip_hole(struct pathfs_reader *rd)
{
    uint64_t from = rd->off, to;
    int r;

    ASSERT(!rd->ahead);
    if (from >= reads_end(rd))
        return 0;
    r = PATHFS_CALL(rd->f, tc_seek, rd->file, from, false, pathfs_on_seek);
    to = r < 0 ? rd->end : MIN(MAX(rd->f->reply.off, from), rd->end);
    r = r < 0 && r != -TC_E_NXIO ? r : pathfs_reader_check(rd);
    if (r < 0)
        return r == -TC_E_CHANGED ? 0 : r;
    rd->off = to;
    return (int64_t)(to - from);
}
