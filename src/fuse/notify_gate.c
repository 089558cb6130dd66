/* SPDX-License-Identifier: Apache-2.0 */
/* Implements notify_gate.h. The state is global because a process serves one mount. */
#include "fuse/notify_gate.h"

#include <stdatomic.h>
#include <unistd.h>

#include "fuse/fuse_internal.h"
#include "fuse/proc.h"

#define POLL_MS 5

static atomic_uint sending;
static atomic_bool closed;

ssize_t notify_gate_send(int fd, const struct iovec *iov, int count)
{
    ssize_t n = -1;

    atomic_fetch_add(&sending, 1); /* This comes first, so that notify_gate_close() cannot miss a thread that finds the gate open. */
    if (atomic_load(&closed))
        errno = ENOENT; /* libfuse would print any other error. */
    else
        n = writev(fd, iov, count);
    atomic_fetch_sub(&sending, 1);
    return n;
}

void notify_gate_close(int fd)
{
    struct fuse_in_header *in = tc_malloc(FUSE_BUF_SIZE);

    atomic_store(&closed, true);
    while (atomic_load(&sending) > 0) {
        if (read(fd, in, FUSE_BUF_SIZE) >= (ssize_t)sizeof(*in)) {
            struct fuse_out_header out = {.len = sizeof(out), .error = -ENOTCONN, .unique = in->unique};

            (void)!write(fd, &out, sizeof(out)); /* The kernel rejects this if the request needs no reply. */
        } else {
            (void)poll(NULL, 0, POLL_MS);
        }
    }
    free(in);
}

bool notify_thread_sleeps(int stat_fd)
{
    return proc_own_state(stat_fd) == 'D';
}
