/* SPDX-License-Identifier: Apache-2.0 */
/* Implements volume.h. */
#include "csi/volume.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <string.h>
#include <sys/file.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "csi/ids.h"
#include "csi/root.h"

static int open_below(int dir, const char *path)
{
    struct open_how how = {.flags = O_RDONLY | O_DIRECTORY | O_CLOEXEC, .resolve = RESOLVE_NO_SYMLINKS | RESOLVE_NO_XDEV};

    return (int)syscall(SYS_openat2, dir, path, &how, sizeof(how));
}

/* Explains errno after an attempt to open the directory at @path. */
static int open_failed(struct call *call, const char *id, const char *path)
{
    if (errno == ELOOP || errno == EXDEV)
        return call_fail(call, GRPC_NOT_FOUND, "cannot open volume %s: %s leads through a symbolic link or another mount", id, path);
    if (errno == ENOENT || errno == ENOTDIR)
        return call_fail(call, GRPC_NOT_FOUND, "volume %s does not exist: %s is not a directory on the Tercet mount", id, path);
    return call_fail(call, GRPC_UNAVAILABLE, "cannot open volume %s: %s", id, strerror(errno));
}

/* A pod may have any directory of the mount but its root, so all static volumes share that one as their guard. */
static int open_static(struct call *call, const char *id, struct volume *out)
{
    *out = (struct volume){.id = id, .base = driver.static_mount, .data = -1, .guard = -1};
    if (!driver.static_mount || !id_is_plain_path(id))
        return call_fail(call, GRPC_NOT_FOUND, "there is no volume with the ID '%s'", id);
    out->guard = root_open_at(call, driver.static_mount);
    if (out->guard < 0)
        return -1;
    out->data = open_below(out->guard, id + 1);
    return out->data < 0 ? open_failed(call, id, id) : 0;
}

static int open_provisioned(struct call *call, const char *id, struct volume *out)
{
    int root = root_open(call);

    *out = (struct volume){.id = id, .base = driver.root, .data = -1, .guard = -1};
    if (root < 0)
        return -1;
    if (!id_is_valid(id))
        return call_fail(call, GRPC_NOT_FOUND, "there is no volume with the ID '%s'", id);
    out->guard = open_below(root, tc_asprintf("volumes/%s", id));
    (void)close(root); /* This preserves errno. */
    out->data = out->guard < 0 ? -1 : open_below(out->guard, "data");
    return out->data < 0 ? open_failed(call, id, tc_asprintf("%s/volumes/%s/data", driver.root, id)) : 0;
}

int volume_open(struct call *call, const char *id, struct volume *out)
{
    return id_is_static(id) ? open_static(call, id, out) : open_provisioned(call, id, out);
}

/* The lock of a directory is local to its mount. */
int volume_lock(struct call *call, const struct volume *v)
{
    return flock(v->guard, LOCK_EX) < 0 ? call_fail(call, GRPC_INTERNAL, "cannot lock volume %s: %s", v->id, strerror(errno)) : 0;
}

void volume_close(const struct volume *v)
{
    if (v->data >= 0)
        (void)close(v->data);
    if (v->guard >= 0)
        (void)close(v->guard);
}
