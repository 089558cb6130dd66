/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The functions of libtercet that work on directory entries: mkdir, symlink, readlink, link, unlink, rmdir and rename. As on a mount, mkdir
 * and rmdir in a .snapshots directory take and delete a snapshot. The permission checks are made here, in the order of Linux, and the
 * metadata cluster decides races with other clients.
 */
#include "lib/path.h"

#include "namespace/rules.h"

/* ---- Creating ---- */

/* Resolves a path that must not exist yet. */
static int resolve_new(const struct call *c, const char *text, bool is_dir, struct pathfs_path *p)
{
    int r = path_parent(c, text, p);

    r = r < 0 ? r : pathfs_resolve_last(c->f, p);
    if (r < 0 || p->node.ino)
        return r < 0 ? r : -EEXIST;
    return p->slash && !is_dir ? -ENOENT : access_writable(c);
}

/* Creates a directory, or a symbolic link to c->other_path. A directory in .snapshots is a snapshot, here and in delete_entry(). */
static int make_entry(const struct call *c)
{
    struct pathfs_path p;
    int r = resolve_new(c, c->path, S_ISDIR(c->mode), &p);

    r = r < 0 ? r : access_create(c, pathfs_parent(&p));
    if (r == 0 && S_ISDIR(c->mode) && tc_is_snapshots(pathfs_parent(&p)->ino))
        return PATHFS_CHANGE(c->f, tc_snapshot, pathfs_parent(&p)->ino, p.name, c->fs->settings.who.uid, pathfs_on_entry);
    return r < 0 ? r : pathfs_make(c->f, pathfs_parent(&p)->ino, p.name, c->mode, c->other_path, path_creator(c), NULL);
}

int tercet_mkdir(struct tercet *fs, const char *path, uint32_t mode)
{
    return path_run(make_entry, (struct call){.fs = fs, .path = path, .mode = S_IFDIR | (mode & (S_ISVTX | 0777))});
}

int tercet_symlink(struct tercet *fs, const char *target, const char *path)
{
    if (!target)
        return -EFAULT;
    if (!*target || strnlen(target, SYMLINK_LEN_MAX + 1) > SYMLINK_LEN_MAX)
        return *target ? -ENAMETOOLONG : -ENOENT;
    return path_run(make_entry, (struct call){.fs = fs, .path = path, .other_path = target, .mode = S_IFLNK | 0777});
}

static int link_entry(const struct call *c)
{
    struct pathfs_path from, to;
    int r = path_resolve(c, c->path, TERCET_NOFOLLOW, &from);

    r = r < 0 ? r : resolve_new(c, c->other_path, false, &to);
    r = r < 0 ? r : access_link(c, &from.node);
    r = r < 0 ? r : access_create(c, pathfs_parent(&to));
    if (r < 0 || S_ISDIR(from.node.mode))
        return r < 0 ? r : -EPERM;
    return PATHFS_CHANGE(c->f, tc_link, from.node.ino, pathfs_parent(&to)->ino, to.name, pathfs_on_entry);
}

int tercet_link(struct tercet *fs, const char *path, const char *new_path)
{
    return path_run(link_entry, (struct call){.fs = fs, .path = path, .other_path = new_path});
}

static int read_link(const struct call *c)
{
    const char *target = "";
    struct pathfs_path p;
    int r = path_resolve(c, c->path, TERCET_NOFOLLOW, &p);

    r = r < 0 ? r : S_ISLNK(p.node.mode) ? pathfs_readlink(c->f, p.node.ino, &target) : -EINVAL;
    if (r < 0 || strlen(target) >= c->size)
        return r < 0 ? r : -ERANGE;
    return (int)(stpcpy(c->data, target) - (char *)c->data);
}

ssize_t tercet_readlink(struct tercet *fs, const char *path, char *buffer, size_t size)
{
    return buffer ? path_run(read_link, (struct call){.fs = fs, .path = path, .data = buffer, .size = size}) : -EFAULT;
}

/* ---- Deleting ---- */

/* The change fails with CHANGED, and is attempted again, if the guard does not cover the inodes that have the names by now. */
static const struct guard *guard_of(const struct call *c, const struct guard *guard)
{
    return c->fs->settings.who.privileged ? NULL : guard;
}

static int delete_entry(const struct call *c)
{
    struct guard guard = {.uid = c->fs->settings.who.uid};
    bool is_dir = S_ISDIR(c->mode);
    struct pathfs_path p;
    int r = path_parent(c, c->path, &p);

    if (r == 0 && p.kind != PATHFS_NAME)
        return !is_dir ? -EISDIR : p.kind == PATHFS_DOTDOT ? -ENOTEMPTY : p.kind == PATHFS_DOT ? -EINVAL : -EBUSY;
    r = r < 0 ? r : access_writable(c);
    r = r < 0 ? r : pathfs_resolve_last(c->f, &p);
    if (r < 0 || !p.node.ino)
        return r < 0 ? r : -ENOENT;
    if (p.slash && !is_dir)
        return S_ISDIR(p.node.mode) ? -EISDIR : -ENOTDIR;
    r = access_delete(c, pathfs_parent(&p), &p.node, is_dir);
    if (r < 0)
        return r;
    if (is_dir && tc_is_snapshots(pathfs_parent(&p)->ino))
        return PATHFS_CHANGE(c->f, tc_snapshot_remove, pathfs_parent(&p)->ino, p.name, guard.uid, pathfs_on_status);
    guard.checked = p.node.ino;
    return PATHFS_CHANGE(c->f, tc_unlink_as, pathfs_parent(&p)->ino, p.name, is_dir, guard.uid, guard_of(c, &guard), pathfs_on_status);
}

int tercet_unlink(struct tercet *fs, const char *path)
{
    return path_run(delete_entry, (struct call){.fs = fs, .path = path});
}

int tercet_rmdir(struct tercet *fs, const char *path)
{
    return path_run(delete_entry, (struct call){.fs = fs, .path = path, .mode = S_IFDIR});
}

/* ---- Renaming ---- */

/* Whether the directory @ino contains the last component of @p, at any depth. */
static bool is_below(const struct pathfs_path *p, uint64_t ino)
{
    for (unsigned i = 0; i < p->depth; i++) {
        if (p->dirs[i].ino == ino)
            return true;
    }
    return false;
}

static int rename_lookup(const struct call *c, struct pathfs_path *from, struct pathfs_path *to)
{
    bool exchange = c->flags & TERCET_RENAME_EXCHANGE;
    int r;

    if (from->kind != PATHFS_NAME || to->kind != PATHFS_NAME)
        return from->kind == PATHFS_NAME && (c->flags & TERCET_RENAME_NOREPLACE) ? -EEXIST : -EBUSY;
    r = access_writable(c);
    r = r < 0 ? r : pathfs_resolve_last(c->f, from);
    if (r < 0 || !from->node.ino)
        return r < 0 ? r : -ENOENT;
    r = pathfs_resolve_last(c->f, to);
    if (r < 0)
        return r;
    if (to->node.ino ? c->flags & TERCET_RENAME_NOREPLACE : exchange)
        return to->node.ino ? -EEXIST : -ENOENT;
    if ((from->slash && !S_ISDIR(from->node.mode)) || (to->slash && !S_ISDIR((exchange ? to : from)->node.mode)))
        return -ENOTDIR;
    if (is_below(to, from->node.ino))
        return -EINVAL;
    if (to->node.ino && is_below(from, to->node.ino))
        return exchange ? -EINVAL : -ENOTEMPTY;
    return 0;
}

static int rename_check(const struct call *c, const struct pathfs_path *from, const struct pathfs_path *to)
{
    bool exchange = c->flags & TERCET_RENAME_EXCHANGE, is_dir = S_ISDIR(from->node.mode), swaps_dir = exchange && S_ISDIR(to->node.mode);
    const struct node *from_dir = pathfs_parent(from), *to_dir = pathfs_parent(to);
    int r = access_delete(c, from_dir, &from->node, is_dir);

    if (r == 0)
        r = to->node.ino ? access_delete(c, to_dir, &to->node, exchange ? swaps_dir : is_dir) : access_create(c, to_dir);
    if (from_dir->ino == to_dir->ino)
        return r;
    /* A directory that gets another parent has its ".." changed. */
    if (r == 0 && is_dir)
        r = access_check(c, &from->node, W_OK);
    if (r == 0 && swaps_dir)
        r = access_check(c, &to->node, W_OK);
    return r;
}

static int rename_entry(const struct call *c)
{
    struct pathfs_path from, to;
    struct guard guard;
    int r = path_parent(c, c->path, &from);

    r = r < 0 ? r : path_parent(c, c->other_path, &to);
    r = r < 0 ? r : rename_lookup(c, &from, &to);
    if (r < 0)
        return r;
    r = rename_check(c, &from, &to);
    /*
     * Renaming a file onto itself does nothing and needs no permission. With permission it is still sent, because the two lookups also
     * find one inode if another client has moved the file between them.
     */
    if (r < 0)
        return (tc_error_to_errno(r) == EACCES || tc_error_to_errno(r) == EPERM) && to.node.ino == from.node.ino ? 0 : r;
    guard = (struct guard){.uid = c->fs->settings.who.uid, .checked = from.node.ino, .checked_new = to.node.ino};
    return PATHFS_CHANGE(c->f, tc_rename_as, pathfs_parent(&from)->ino, from.name, pathfs_parent(&to)->ino, to.name, c->flags, guard.uid,
                         guard_of(c, &guard), pathfs_on_status);
}

int tercet_rename(struct tercet *fs, const char *path, const char *new_path, unsigned flags)
{
    _Static_assert(TERCET_RENAME_NOREPLACE == RENAME_FLAG_NOREPLACE && TERCET_RENAME_EXCHANGE == RENAME_FLAG_EXCHANGE, "sent as they are");
    if (flags != 0 && flags != TERCET_RENAME_NOREPLACE && flags != TERCET_RENAME_EXCHANGE)
        return -EINVAL;
    return path_run(rename_entry, (struct call){.fs = fs, .path = path, .other_path = new_path, .flags = flags});
}
