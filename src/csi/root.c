/* SPDX-License-Identifier: Apache-2.0 */
/* Implements root.h. The checks use the descriptor, so they hold for it even if the path is unmounted meanwhile. */
#include "csi/root.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "common/host/mountinfo.h"
#include "control/control.h"

static _Atomic bool *was_fenced; /* shared with the children */

int root_init(void)
{
    was_fenced = mmap(NULL, sizeof *was_fenced, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    return was_fenced == MAP_FAILED ? -errno : 0;
}

bool root_was_fenced(void)
{
    return was_fenced && *was_fenced;
}

bool root_is_fenced(const char *path)
{
    char value[TERCET_CLUSTER_SIZE];
    const ssize_t n = getxattr(path, TERCET_XATTR_CLUSTER, value, sizeof value - 1);

    value[MAX(n, 0)] = '\0';
    return strcmp(tercet_cluster_field(value, (size_t)MAX(n, 0), TERCET_FIELD_STATE), TERCET_FENCED) == 0;
}

static int root_failed(struct call *call, const char *path, int error)
{
    if (error == ENOTCONN || error == ECONNABORTED)
        return call_fail(call, GRPC_UNAVAILABLE, "the Tercet mount of %s has lost its daemon; mount it again", path);
    return call_fail(call, GRPC_UNAVAILABLE, "cannot open the root directory %s: %s; check that Tercet is mounted and has this directory",
                     path, strerror(error));
}

static int root_check(struct call *call, const char *path, int fd)
{
    struct tercet_about about;
    struct mountinfo mount;

    if (!mountinfo_of_fd(fd, &mount) || strcmp(mount.type, "fuse.tercet") != 0)
        return call_fail(call, GRPC_UNAVAILABLE, "the root directory %s is not on a Tercet mount; mount Tercet there", path);
    return ioctl(fd, TERCET_IOC_ABOUT, &about) < 0 ? root_failed(call, path, errno) : 0;
}

int root_open_at(struct call *call, const char *path)
{
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (fd < 0)
        return root_failed(call, path, errno);
    if (root_check(call, path, fd) < 0) {
        (void)close(fd);
        return -1;
    }
    if (was_fenced && path == driver.root)
        *was_fenced = root_is_fenced(path);
    return fd;
}

int root_open(struct call *call)
{
    return root_open_at(call, driver.root);
}
