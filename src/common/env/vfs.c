/* SPDX-License-Identifier: Apache-2.0 */
/* What every vfs can do by its operations. */
#include "common/env/vfs.h"

#include <stdio.h>
#include <string.h>

int vfs_make_dir(struct vfs *v, const char *path)
{
    char *parent = tc_strdup(path), *slash = strrchr(parent, '/');
    int r = vfs_mkdir(v, path);

    if (slash && slash != parent)
        *slash = '\0';
    else
        snprintf(parent, strlen(path) + 1, "%s", slash ? "/" : ".");
    if (r == 0)
        r = vfs_sync_dir(v, parent);
    free(parent);
    return r;
}

int vfs_disk(struct vfs *v, const char *path, struct vfs_disk *ret)
{
    *ret = (struct vfs_disk){.files_free = UINT64_MAX};
    return v->ops->disk ? v->ops->disk(v, path, ret) : vfs_space(v, path, &ret->total, &ret->free);
}

int vfs_make_room(struct vfs *v, const char *path, uint64_t bytes)
{
    uint64_t total, avail;
    int r;

    if (v->ops->make_room)
        return v->ops->make_room(v, path, bytes);
    r = vfs_space(v, path, &total, &avail);
    return r == 0 && avail < bytes ? -TC_E_NOSPC : r;
}

int vfs_allocate(struct vfs_file *f, uint64_t len)
{
    static const uint8_t zeros[64 << 10];
    int r = 0;

    if (f->vfs->ops->allocate)
        return f->vfs->ops->allocate(f, len);
    for (uint64_t at = 0; at < len && r == 0; at += sizeof zeros)
        r = vfs_pwrite(f, zeros, (size_t)MIN(len - at, sizeof zeros), at);
    return r;
}
