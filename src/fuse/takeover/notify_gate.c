/* SPDX-License-Identifier: Apache-2.0 */
/* Implements notify_gate.h. The state is global because a process serves one mount. */
#include "fuse/takeover/notify_gate.h"

#include <stdatomic.h>
#include <unistd.h>

#include "fuse/caller/proc.h"
#include "fuse/fuse_internal.h"

#define POLL_MS 5
#define ABORTED_POLLS_MAX 400u

static atomic_uint sending;
static atomic_bool closed;

bool notify_gate_enter(void)
{
    atomic_fetch_add(&sending, 1); /* This comes first, so that notify_gate_close() cannot miss a thread that finds the gate open. */
    if (!atomic_load(&closed))
        return true;
    notify_gate_leave();
    return false;
}

void notify_gate_leave(void)
{
    atomic_fetch_sub(&sending, 1);
}

ssize_t notify_gate_send(int fd, const struct iovec *iov, int count)
{
    ssize_t n;

    if (!notify_gate_enter()) {
        errno = ENOENT; /* libfuse would print any other error. */
        return -1;
    }
    n = writev(fd, iov, count);
    notify_gate_leave();
    return n;
}

bool notify_gate_close(int fd)
{
    struct fuse_in_header *in = tc_malloc(FUSE_BUF_SIZE);
    unsigned aborted_polls = 0;

    atomic_store(&closed, true);
    while (atomic_load(&sending) > 0 && aborted_polls < ABORTED_POLLS_MAX) {
        ssize_t n = read(fd, in, FUSE_BUF_SIZE);

        if (n >= (ssize_t)sizeof(*in)) {
            struct fuse_out_header out = {.len = sizeof(out), .error = -ENOTCONN, .unique = in->unique};

            (void)!write(fd, &out, sizeof(out)); /* The kernel rejects this if the request needs no reply. */
        } else {
            aborted_polls += n < 0 && (errno == ENODEV || errno == ECONNABORTED);
            (void)poll(NULL, 0, POLL_MS);
        }
    }
    free(in);
    return aborted_polls < ABORTED_POLLS_MAX;
}

bool notify_thread_sleeps(int stat_fd)
{
    return proc_own_state(stat_fd) == 'D';
}
