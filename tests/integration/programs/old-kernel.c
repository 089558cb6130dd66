/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An LD_PRELOAD library that makes a command behave as on Linux 6.12, which reports neither the connection of a FUSE descriptor nor the
 * exit status of a pidfd, nor the ID mapping of a mount.
 */
#include <dlfcn.h>
#include <errno.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#define PIDFD_IOCTLS 0xff
#define CALL_STATMOUNT (SYS_mount_setattr + 15)
#define STATMOUNT_MAPPING UINT64_C(0x6000)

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

__attribute__((visibility("default"))) long syscall(long number, ...)
{
    long (*real)(long, ...), result;
    va_list args;
    void *a[6];

    *(void **)&real = dlsym(RTLD_NEXT, "syscall");
    va_start(args, number);
    for (int i = 0; i < 6; i++)
        a[i] = va_arg(args, void *);
    va_end(args);
    result = real(number, a[0], a[1], a[2], a[3], a[4], a[5]);
    if (number == CALL_STATMOUNT && result == 0)
        ((uint64_t *)a[1])[1] &= ~STATMOUNT_MAPPING; /* the mask of valid fields */
    return result;
}
