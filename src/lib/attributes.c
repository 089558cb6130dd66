/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The functions of libtercet that read or change attributes by path: tercet_stat(), tercet_statfs(), tercet_chmod(), tercet_chown() and
 * tercet_utimens(), with the permission checks of Linux.
 */
#include "lib/path.h"

#include "namespace/guard.h"

#define FILES_UNLIMITED (UINT64_C(1) << 40) /* what a mount reports as free without a quota */

static int stat_path(const struct call *c)
{
    struct pathfs_path p;
    int r = path_resolve(c, c->path, c->flags, &p);

    if (r == 0)
        *(struct tercet_stat *)c->data = path_stat_of(&p.node);
    return r;
}

int tercet_stat(struct tercet *fs, const char *path, struct tercet_stat *ret_stat, unsigned flags)
{
    return ret_stat ? path_run(stat_path, (struct call){.fs = fs, .path = path, .flags = flags, .data = ret_stat}) : -EFAULT;
}

static void on_statfs(void *arg, int status, const struct statfs_res *res)
{
    fiber_complete(arg, status, (struct fiber_reply){.data = res});
}

static int statfs_path(const struct call *c)
{
    struct pathfs_path p;
    int r = path_resolve(c, c->path, 0, &p);

    r = r < 0 ? r : PATHFS_CALL(c->f, tc_statfs, p.node.ino, on_statfs);
    if (r == 0)
        *(struct statfs_res *)c->data = *(const struct statfs_res *)c->f->reply.data;
    return r;
}

int tercet_statfs(struct tercet *fs, const char *path, struct tercet_statfs *ret_statfs)
{
    struct statfs_res res = {0};
    uint64_t files_free;
    int r = ret_statfs ? path_run(statfs_path, (struct call){.fs = fs, .path = path, .data = &res}) : -EFAULT;

    if (r < 0)
        return r;
    files_free = res.inodes_max ? res.inodes_max - MIN(res.inodes_max, res.inodes) : FILES_UNLIMITED;
    *ret_statfs = (struct tercet_statfs){.bytes_total = res.bytes_total, .bytes_free = res.bytes_free, .bytes_used = res.bytes_used,
                                         .files_total = res.inodes + files_free, .files_free = files_free};
    return 0;
}

/* ---- Changes ---- */

static int check_chown(const struct call *c, const struct node *node, const struct setattr_req *set)
{
    if (c->fs->settings.who.privileged)
        return 0;
    if (!access_is_owner(c, node) || ((set->mask & SET_UID) && set->uid != node->uid))
        return -EPERM;
    return (set->mask & SET_GID) && set->gid != node->gid && !access_in_group(c, set->gid) ? -EPERM : 0;
}

static int change(const struct call *c)
{
    struct setattr_req set = *(const struct setattr_req *)c->data;
    struct pathfs_path p;
    int r = path_resolve(c, c->path, c->flags, &p);

    r = r < 0 ? r : access_writable(c);
    if (r < 0 || set.mask == 0)
        return r;
    if (set.mask & (SET_UID | SET_GID))
        r = check_chown(c, &p.node, &set);
    else if (!access_is_owner(c, &p.node))
        r = set.mask == (SET_ATIME_NOW | SET_MTIME_NOW) ? access_check(c, &p.node, W_OK) : -EPERM;
    if (!access_in_group(c, p.node.gid))
        set.mode &= ~(uint32_t)S_ISGID;
    set.ino = p.node.ino;
    set.has_guard = !c->fs->settings.who.privileged && setattr_needs_owner(&set);
    set.guard = (struct guard){.uid = p.node.uid, .gid = p.node.gid};
    return r < 0 ? r : pathfs_setattr(c->f, &set);
}

static int change_path(struct tercet *fs, const char *path, unsigned flags, struct setattr_req set)
{
    return path_run(change, (struct call){.fs = fs, .path = path, .flags = flags, .data = &set});
}

int tercet_chmod(struct tercet *fs, const char *path, uint32_t mode)
{
    return change_path(fs, path, 0, (struct setattr_req){.mask = SET_MODE, .mode = mode & 07777});
}

int tercet_chown(struct tercet *fs, const char *path, uint32_t uid, uint32_t gid, unsigned flags)
{
    uint32_t mask = (uid == TERCET_ID_KEEP ? 0u : SET_UID) | (gid == TERCET_ID_KEEP ? 0u : SET_GID);

    return change_path(fs, path, flags, (struct setattr_req){.mask = mask, .uid = uid, .gid = gid});
}

static uint32_t time_mask(uint64_t ns, uint32_t given, uint32_t now)
{
    return ns == TERCET_TIME_KEEP ? 0 : ns == TERCET_TIME_NOW ? now : given;
}

int tercet_utimens(struct tercet *fs, const char *path, uint64_t atime_ns, uint64_t mtime_ns, unsigned flags)
{
    struct setattr_req set = {.mask = time_mask(atime_ns, SET_ATIME, SET_ATIME_NOW) | time_mask(mtime_ns, SET_MTIME, SET_MTIME_NOW)};

    set.atime = set.mask & SET_ATIME ? atime_ns : 0;
    set.mtime = set.mask & SET_MTIME ? mtime_ns : 0;
    return change_path(fs, path, flags, set);
}
