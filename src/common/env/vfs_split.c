/* SPDX-License-Identifier: Apache-2.0 */
/* Implements vfs_split.h by forwarding each operation according to its path. A rename between the two sides fails with XDEV. */
#include "common/env/vfs_split.h"

#include "common/base/text.h"

struct split {
    struct vfs vfs, *outer, *inner;
    struct vfs_ops ops;
    const char *dir;
};

static struct split *of(struct vfs *v)
{
    return container_of(v, struct split, vfs);
}

static struct vfs *pick(struct vfs *v, const char *path)
{
    return path_is_within(path, of(v)->dir) ? of(v)->inner : of(v)->outer;
}

static int split_open(struct vfs *v, const char *path, int flags, struct vfs_file **ret_file)
{
    return vfs_open(pick(v, path), path, flags, ret_file);
}

static int split_unlink(struct vfs *v, const char *path)
{
    return vfs_unlink(pick(v, path), path);
}

static int split_mkdir(struct vfs *v, const char *path)
{
    return vfs_mkdir(pick(v, path), path);
}

static int split_rmdir(struct vfs *v, const char *path)
{
    return vfs_rmdir(pick(v, path), path);
}

static int split_list(struct vfs *v, const char *path, int (*fn)(void *arg, const char *name), void *arg)
{
    return vfs_list(pick(v, path), path, fn, arg);
}

static int split_space(struct vfs *v, const char *path, uint64_t *ret_total, uint64_t *ret_free)
{
    return vfs_space(pick(v, path), path, ret_total, ret_free);
}

static int split_disk(struct vfs *v, const char *path, struct vfs_disk *ret)
{
    return vfs_disk(pick(v, path), path, ret);
}

static int split_device_open(struct vfs *v, const char *path, struct vfs_file **ret_file)
{
    return vfs_device_open(pick(v, path), path, ret_file);
}

static int split_lock(struct vfs *v, const char *path, struct vfs_file **ret_file)
{
    return vfs_lock(pick(v, path), path, ret_file);
}

static int split_sync_dir(struct vfs *v, const char *path)
{
    return pick(v, path)->ops->sync_dir(pick(v, path), path);
}

static int split_rename(struct vfs *v, const char *from, const char *to)
{
    return pick(v, from) == pick(v, to) ? vfs_rename(pick(v, from), from, to) : -TC_E_XDEV;
}

/* room_used() has no path, so the lowest bit of the result says which vfs made the room. */
static int split_make_room(struct vfs *v, const char *path, uint64_t bytes)
{
    int made = vfs_make_room(pick(v, path), path, bytes);

    return made > 0 ? made * 2 + (pick(v, path) == of(v)->inner) : made;
}

static void split_room_used(struct vfs *v, int made, uint64_t bytes)
{
    vfs_room_used(made % 2 ? of(v)->inner : of(v)->outer, made / 2, bytes);
}

struct vfs *vfs_split_new(struct vfs *outer, const char *dir, struct vfs *inner)
{
    struct split *s = tc_malloc(sizeof *s);

    *s = (struct split){.vfs.ops = &s->ops, .outer = outer, .inner = inner, .dir = dir};
    s->ops = (struct vfs_ops){
        .open = split_open,
        .unlink = split_unlink,
        .mkdir = split_mkdir,
        .rmdir = split_rmdir,
        .list = split_list,
        .space = split_space,
        .disk = split_disk,
        .device_open = split_device_open,
        .lock = split_lock,
        .sync_dir = split_sync_dir,
        .rename = split_rename,
        .room_used = split_room_used,
        .make_room = outer->ops->make_room ? split_make_room : NULL, /* Callers take its presence to mean that space is reserved. */
    };
    return &s->vfs;
}

void vfs_split_free(struct vfs *v)
{
    if (v)
        free(of(v));
}
