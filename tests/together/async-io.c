/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Submits one read or write through Linux AIO or io_uring and waits for it. ways.py loads this library.
 *
 * The functions return a byte count or a negative errno value. With @segments of 0, they use the operation for a single buffer on the
 * first element of @iov. Each thread keeps its queues, because destroying one takes several milliseconds, and a child process makes its own.
 */
#include <errno.h>
#include <libaio.h>
#include <liburing.h>
#include <stdbool.h>
#include <sys/uio.h>
#include <unistd.h>

#define EXPORTED __attribute__((visibility("default")))

EXPORTED long transfer_aio(bool writes, int fd, const struct iovec *iov, int segments, int64_t offset, int flags);
EXPORTED long transfer_uring(bool writes, int fd, const struct iovec *iov, int segments, int64_t offset, int flags, bool in_worker);
EXPORTED long truncate_uring(int fd, int64_t size);
EXPORTED long overwrite_and_append(int fd, const struct iovec *first, const struct iovec *last);

long transfer_aio(bool writes, int fd, const struct iovec *iov, int segments, int64_t offset, int flags)
{
    static _Thread_local io_context_t context;
    static _Thread_local pid_t owner;
    struct iocb request, *requests = &request;
    struct io_event event;
    int r;

    if (owner != getpid()) {
        context = NULL;
        r = io_setup(1, &context);
        if (r < 0)
            return r;
        owner = getpid();
    }
    if (segments)
        (writes ? io_prep_pwritev : io_prep_preadv)(&request, fd, iov, segments, offset);
    else
        (writes ? io_prep_pwrite : io_prep_pread)(&request, fd, iov->iov_base, iov->iov_len, offset);
    request.aio_rw_flags = (unsigned)flags;
    r = io_submit(context, 1, &requests);
    if (r < 0)
        return r;
    do
        r = io_getevents(context, 1, 1, &event, NULL);
    while (r == -EINTR);
    return r < 0 ? r : (long)event.res;
}

static _Thread_local struct io_uring ring;

static int ring_open(void)
{
    static _Thread_local pid_t owner;
    int r = owner == getpid() ? 0 : io_uring_queue_init(1, &ring, 0);

    if (r == 0)
        owner = getpid();
    return r;
}

/* Submits the prepared request, and returns its result. */
static long ring_run(void)
{
    struct io_uring_cqe *completion;
    int r = io_uring_submit(&ring);

    if (r < 0)
        return r;
    do
        r = io_uring_wait_cqe(&ring, &completion);
    while (r == -EINTR);
    if (r < 0)
        return r;
    r = completion->res;
    io_uring_cqe_seen(&ring, completion);
    return r;
}

/* With @in_worker, a kernel thread makes the call, and there is no nonblocking attempt before it. */
long transfer_uring(bool writes, int fd, const struct iovec *iov, int segments, int64_t offset, int flags, bool in_worker)
{
    struct io_uring_sqe *request;
    int r = ring_open();

    if (r < 0)
        return r;
    request = io_uring_get_sqe(&ring);
    if (segments)
        io_uring_prep_rw(writes ? IORING_OP_WRITEV : IORING_OP_READV, request, fd, iov, (unsigned)segments, (uint64_t)offset);
    else
        io_uring_prep_rw(writes ? IORING_OP_WRITE : IORING_OP_READ, request, fd, iov->iov_base, (unsigned)iov->iov_len, (uint64_t)offset);
    request->rw_flags = flags;
    io_uring_sqe_set_flags(request, in_worker ? IOSQE_ASYNC : 0);
    return ring_run();
}

/* Before Linux 6.9, this fails with EINVAL. */
long truncate_uring(int fd, int64_t size)
{
    enum { OP_FTRUNCATE = 55 }; /* IORING_OP_FTRUNCATE, which is newer than the headers that we build with */
    int r = ring_open();

    if (r < 0)
        return r;
    io_uring_prep_rw(OP_FTRUNCATE, io_uring_get_sqe(&ring), fd, NULL, 0, (uint64_t)size);
    return ring_run();
}

/* Submits a write of @first at offset 0, and appends @last while that is in flight. Returns the total count. */
long overwrite_and_append(int fd, const struct iovec *first, const struct iovec *last)
{
    struct iocb request, *requests = &request;
    struct io_event event = {0};
    io_context_t context = NULL;
    long appended;
    int r = io_setup(1, &context);

    if (r < 0)
        return r;
    io_prep_pwritev(&request, fd, first, 1, 0);
    r = io_submit(context, 1, &requests);
    appended = pwritev2(fd, last, 1, 0, RWF_APPEND);
    if (r > 0)
        r = io_getevents(context, 1, 1, &event, NULL);
    (void)io_destroy(context);
    return r < 0 ? r : (long)event.res + appended;
}
