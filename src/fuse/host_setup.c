/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the host's kernel settings and resource limits, and removes dead mounts, before a mount starts (host_setup.h). */
#include "fuse/host_setup.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/utsname.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/host/takeover_memory.h"
#include "common/host/mountinfo.h"

#ifndef PR_SET_IO_FLUSHER
#define PR_SET_IO_FLUSHER 57
#endif

#define OLDEST_KERNEL 512u /* as host_kernel_version() returns it; see docs/guide/requirements.md */

static unsigned read_setting(const char *name)
{
    char path[96];
    unsigned value = 0;
    FILE *f;

    (void)snprintf(path, sizeof(path), "/proc/sys/fs/fuse/%s", name);
    f = fopen(path, "re");
    if (f) {
        if (fscanf(f, "%u", &value) != 1)
            value = 0;
        (void)fclose(f);
    }
    return value;
}

/* Address space that is mapped but mostly not resident: libraries, thread stacks and the arenas of malloc(). */
#define MAPPED_BESIDE (UINT64_C(512) << 20)

int host_check_limits(const struct cli *c, uint64_t memory_max)
{
    uint64_t needed = takeover_mem_size_min() + MAPPED_BESIDE + memory_max;
    struct rlimit space;

    if (getrlimit(RLIMIT_AS, &space) == 0 && space.rlim_cur != RLIM_INFINITY && space.rlim_cur < needed)
        return cli_failed(c, "the address space limit (ulimit -v, LimitAS=) is %lu KiB, but a mount with client_memory_max=%luM needs "
                          "%lu KiB; raise the limit", (unsigned long)(space.rlim_cur >> 10), (unsigned long)(memory_max >> 20),
                          (unsigned long)(needed >> 10));
    if (!takeover_mem_fits_file())
        (void)cli_failed(c, "warning: the file size limit (ulimit -f, LimitFSIZE=) is below %lu KiB, so this mount will not survive a "
                         "crash of its daemon and cannot be upgraded in place", (unsigned long)(takeover_mem_size_min() >> 10));
    return 0;
}

void host_prepare(const struct cli *c)
{
    unsigned limit = read_setting("default_request_timeout"), most = read_setting("max_request_timeout");

    if (host_kernel_version() < OLDEST_KERNEL)
        (void)cli_failed(c, "warning: Tercet supports Linux %u.%u or later, and this kernel is older; some calls may be refused",
                         OLDEST_KERNEL / 100, OLDEST_KERNEL % 100);
    limit = most && (!limit || most < limit) ? most : limit;
    if (limit)
        (void)cli_failed(c, "warning: this kernel aborts a FUSE mount when a request takes %u s, which can happen while waiting for a "
                         "lock or for servers; set the sysctls fs.fuse.default_request_timeout and fs.fuse.max_request_timeout to 0",
                         limit);
    /*
     * Our allocations then never wait for the writeback of pages that we would have to serve. It works only for root; threads inherit it.
     */
    (void)prctl(PR_SET_IO_FLUSHER, 1, 0, 0, 0);
}

void host_unmount(const char *path)
{
    int status;
    pid_t pid;

    if (umount2(path, MNT_DETACH | UMOUNT_NOFOLLOW) == 0 || errno != EPERM)
        return;
    pid = fork();
    if (pid == 0) {
        (void)execlp("fusermount3", "fusermount3", "-uz", path, (char *)NULL);
        _exit(127);
    }
    if (pid > 0)
        (void)waitpid(pid, &status, 0);
}

/* stat() would succeed for as long as the kernel has cached the attributes of the root. */
static bool is_dead(const char *path)
{
    struct statx st;

    return statx(AT_FDCWD, path, AT_STATX_FORCE_SYNC, STATX_MODE, &st) != 0 && (errno == ENOTCONN || errno == ECONNABORTED);
}

void host_detach_dead(const char *path)
{
    struct mountinfo m;

    while (mountinfo_find(path, &m) && strcmp(m.type, "fuse.tercet") == 0 && is_dead(path)) {
        char before[sizeof(m.dev)];

        memcpy(before, m.dev, sizeof(before));
        host_unmount(path);
        if (mountinfo_find(path, &m) && strcmp(m.dev, before) == 0)
            return; /* This user may not unmount it. */
    }
}

unsigned host_kernel_version(void)
{
    struct utsname u = {0};
    unsigned long major;
    char *rest;

    (void)uname(&u);
    major = strtoul(u.release, &rest, 10);
    return (unsigned)(major * 100 + (*rest ? strtoul(rest + 1, NULL, 10) : 0));
}
