/* SPDX-License-Identifier: Apache-2.0 */
/* The portable build includes this in every source file. It supplies the functions that glibc 2.28 lacks. */
#pragma once

#ifdef _GNU_SOURCE /* Meson's checks of the compiler do not define it. */
#include <errno.h>
#include <pthread.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <time.h>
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

/* This polls, because pthread_timedjoin_np() would follow steps of the wall clock. */
static inline int pthread_clockjoin_np(pthread_t thread, void **result, clockid_t clock, const struct timespec *end)
{
    int r;

    while ((r = pthread_tryjoin_np(thread, result)) == EBUSY) {
        struct timespec now;

        if (clock_gettime(clock, &now) < 0)
            return errno;
        if (now.tv_sec > end->tv_sec || (now.tv_sec == end->tv_sec && now.tv_nsec >= end->tv_nsec))
            return ETIMEDOUT;
        (void)usleep(200);
    }
    return r;
}
#endif
#endif
