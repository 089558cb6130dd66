/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An LD_PRELOAD library that gives a daemon the /proc of other kernels.
 *
 * While the file $EXEC_LOCKS/TID exists, that thread's entries block as they do on kernels whose execve() holds a lock while it waits for
 * the daemon. The file lists their names, separated by spaces. Every access that blocks creates $EXEC_LOCKS/TID.hit.
 *
 * With $OLD_RELEASE, uname() reports that release, and fdinfo lacks the line "ino:", as before Linux 5.14.
 */
/* These would redirect the functions that this file defines. */
#undef _FORTIFY_SOURCE /* NOLINT(clang-diagnostic-reserved-macro-identifier) */
#undef _FILE_OFFSET_BITS /* NOLINT(clang-diagnostic-reserved-macro-identifier) */
#include <fcntl.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/utsname.h>
#include <unistd.h>

#define EXPORTED __attribute__((visibility("default")))

static bool is_locked(const char *lock, const char *name)
{
    int fd = (int)syscall(SYS_openat, AT_FDCWD, lock, O_RDONLY | O_CLOEXEC);
    char names[256] = "", *rest;
    bool locked = false;

    if (fd < 0)
        return false;
    (void)syscall(SYS_read, fd, names, sizeof(names) - 1);
    (void)close(fd);
    for (char *word = strtok_r(names, " ", &rest); word; word = strtok_r(NULL, " ", &rest))
        locked = locked || (strncmp(name, word, strlen(word)) == 0 && (name[strlen(word)] == '\0' || name[strlen(word)] == '/'));
    return locked;
}

static void wait_for_exec(const char *path)
{
    const char *locks = getenv("EXEC_LOCKS");
    char lock[512], hit[sizeof(lock) + 8], *name;
    long tid;

    if (!locks || strncmp(path, "/proc/", strlen("/proc/")) != 0)
        return;
    tid = strtol(path + strlen("/proc/"), &name, 10);
    (void)snprintf(lock, sizeof(lock), "%s/%ld", locks, tid);
    if (*name != '/' || !is_locked(lock, name + 1))
        return;
    (void)snprintf(hit, sizeof(hit), "%s.hit", lock);
    (void)close((int)syscall(SYS_openat, AT_FDCWD, hit, O_WRONLY | O_CREAT | O_CLOEXEC, 0644));
    while (access(lock, F_OK) == 0)
        (void)usleep(10000);
}

EXPORTED int open(const char *path, int flags, ...)
{
    va_list args;
    int mode;

    va_start(args, flags);
    mode = va_arg(args, int);
    va_end(args);
    wait_for_exec(path);
    return (int)syscall(SYS_openat, AT_FDCWD, path, flags, mode);
}

EXPORTED int open64(const char *path, int flags, ...) __attribute__((alias("open")));

EXPORTED ssize_t readlink(const char *path, char *target, size_t size)
{
    wait_for_exec(path);
    return syscall(SYS_readlinkat, AT_FDCWD, path, target, size);
}

EXPORTED int uname(struct utsname *name)
{
    const char *release = getenv("OLD_RELEASE");
    int r = (int)syscall(SYS_uname, name);

    if (release)
        (void)snprintf(name->release, sizeof(name->release), "%s", release);
    return r;
}

EXPORTED ssize_t read(int fd, void *data, size_t size)
{
    ssize_t n = syscall(SYS_read, fd, data, size);
    char *line = n > 5 && memcmp(data, "pos:\t", 5) == 0 && getenv("OLD_RELEASE") ? memmem(data, (size_t)n, "\nino:", 5) : NULL;

    if (line)
        line[1] = '#';
    return n;
}
