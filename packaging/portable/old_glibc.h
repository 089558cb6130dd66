/* SPDX-License-Identifier: Apache-2.0 */
/* The portable build includes this in every source file. It supplies the system call wrappers that glibc 2.28 lacks. */
#pragma once

#ifdef _GNU_SOURCE /* Meson's checks of the compiler do not define it. */
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <unistd.h>

#if !__GLIBC_PREREQ(2, 30)
static inline pid_t gettid(void)
{
    return (pid_t)syscall(SYS_gettid);
}

static inline int tgkill(pid_t process, pid_t thread, int signal)
{
    return (int)syscall(SYS_tgkill, process, thread, signal);
}

static inline int close_range(unsigned first, unsigned last, int flags)
{
    return (int)syscall(SYS_close_range, first, last, flags);
}

static inline int epoll_pwait2(int fd, struct epoll_event *events, int max, const struct timespec *timeout, const sigset_t *mask)
{
    return (int)syscall(SYS_epoll_pwait2, fd, events, max, timeout, mask, sizeof(uint64_t));
}
#endif
#endif
