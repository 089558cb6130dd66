/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An LD_PRELOAD library that makes a command behave as on Linux 6.12, which reports neither the connection of a FUSE descriptor nor the
 * exit status of a pidfd.
 */
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#define PIDFD_IOCTLS 0xff

/* Everything that is read from fdinfo comes through here. */
__attribute__((visibility("default"))) size_t fread(void *data, size_t size, size_t n, FILE *f)
{
    size_t got = (fread_unlocked)(data, size, n, f);
    char *label = memmem(data, got * size, "fuse_connection:", strlen("fuse_connection:"));

    if (label)
        *label = '#';
    return got;
}

__attribute__((visibility("default"))) int ioctl(int fd, unsigned long request, ...)
{
    va_list args;
    void *arg;

    va_start(args, request);
    arg = va_arg(args, void *);
    va_end(args);
    if (_IOC_TYPE(request) != PIDFD_IOCTLS)
        return (int)syscall(SYS_ioctl, fd, request, arg);
    errno = ENOTTY;
    return -1;
}
