/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the daemon from exiting while one of its threads is inside a notification to the kernel. That thread may be waiting for a page or a
 * directory that an unanswered request has locked (docs/internals/FUSE.md 3.1). It also keeps /dev/fuse open, so the connection would never
 * be aborted, and neither the daemon nor the application could be killed.
 */
#pragma once

#include <stdbool.h>
#include <sys/uio.h>

/* These enclose any other work that may wait for a request to this mount. After notify_gate_close(), entering fails. */
bool notify_gate_enter(void);
void notify_gate_leave(void);
/* Sends a notification, from any thread. The result is that of writev(2), or ENOENT after notify_gate_close(). */
ssize_t notify_gate_send(int fd, const struct iovec *iov, int count);
/*
 * Fails new requests on the nonblocking @fd until all notifications have returned. The caller has answered those that it had read. Returns
 * false if one is still stuck 2 s after the connection has ended, in which case only the exit of the process can release it.
 */
bool notify_gate_close(int fd);
/* Whether the thread whose /proc/TID/stat is open as @stat_fd sleeps uninterruptibly, as it does while it waits for a page. */
bool notify_thread_sleeps(int stat_fd);
