/* SPDX-License-Identifier: Apache-2.0 */
/* The public functions that create, delete and rename directory entries. The metadata cluster decides races with other clients. */
#include "lib/path.h"

#include "namespace/rules.h"

/* ---- Creating ---- */

/* Resolves a path that must not exist yet. */
static int resolve_new(struct tercet *fs, const char *text, bool is_dir, struct path *p)
{
    int r = path_parent(fs, text, p);

    r = r < 0 ? r : path_lookup(fs, p);
    if (r < 0 || p->exists)
        return r < 0 ? r : -EEXIST;
    return p->slash && !is_dir ? -ENOENT : access_writable(fs);
}

static int make(struct tercet *fs, const char *path, uint32_t mode, const char *target)
{
    struct path p = {0};
    int r;

    do {
        r = resolve_new(fs, path, S_ISDIR(mode), &p);
        r = r < 0 ? r : access_create(fs, path_dir(&p));
        r = r < 0 ? r : blocking_make(fs, path_dir(&p)->st.ino, p.name, mode, target);
    } while (path_retry(&p, &r));
    return r;
}

int tercet_mkdir(struct tercet *fs, const char *path, uint32_t mode)
{
    return make(fs, path, S_IFDIR | (mode & (S_ISVTX | 0777)), NULL);
}

int tercet_symlink(struct tercet *fs, const char *target, const char *path)
{
    if (!target)
        return -EFAULT;
    if (!*target || strnlen(target, SYMLINK_LEN_MAX + 1) > SYMLINK_LEN_MAX)
        return *target ? -ENAMETOOLONG : -ENOENT;
    return make(fs, path, S_IFLNK | 0777, target);
}

int tercet_link(struct tercet *fs, const char *path, const char *new_path)
{
    struct path from = {0}, to = {0};
    int r;

    do {
        r = path_resolve(fs, path, TERCET_NOFOLLOW, &from);
        r = r < 0 ? r : resolve_new(fs, new_path, false, &to);
        r = r < 0 ? r : access_link(fs, &from.node);
        r = r < 0 ? r : access_create(fs, path_dir(&to));
        if (r == 0)
            r = S_ISDIR(from.node.st.mode) ? -EPERM : blocking_link(fs, from.node.st.ino, path_dir(&to)->st.ino, to.name);
        path_fini(&to);
    } while (path_retry(&from, &r));
    return r;
}

ssize_t tercet_readlink(struct tercet *fs, const char *path, char *buffer, size_t size)
{
    struct buf *target = NULL;
    struct path p = {0};
    int r;

    do {
        r = buffer ? path_resolve(fs, path, TERCET_NOFOLLOW, &p) : -EFAULT;
        if (r == 0)
            r = S_ISLNK(p.node.st.mode) ? blocking_readlink(fs, p.node.st.ino, &target) : -EINVAL;
    } while (path_retry(&p, &r));
    if (!target)
        return r;
    r = target->len < size ? (int)target->len : -ERANGE;
    if (r >= 0)
        *(char *)mempcpy(buffer, target->data, target->len) = '\0';
    buf_unref(target);
    return r;
}

/* ---- Deleting ---- */

static int delete_last(struct tercet *fs, struct path *p, bool is_dir)
{
    struct guard guard = {.uid = fs->settings.who.uid};
    int r;

    if (p->kind != LAST_NAME)
        return !is_dir ? -EISDIR : p->kind == LAST_DOTDOT ? -ENOTEMPTY : p->kind == LAST_DOT ? -EINVAL : -EBUSY;
    r = access_writable(fs);
    r = r < 0 ? r : path_lookup(fs, p);
    if (r < 0 || !p->exists)
        return r < 0 ? r : -ENOENT;
    if (p->slash && !is_dir)
        return S_ISDIR(p->node.st.mode) ? -EISDIR : -ENOTDIR;
    r = access_delete(fs, path_dir(p), &p->node, is_dir);
    guard.checked = p->node.st.ino;
    return r < 0 ? r : blocking_unlink(fs, path_dir(p)->st.ino, p->name, is_dir, &guard);
}

static int delete_path(struct tercet *fs, const char *path, bool is_dir)
{
    struct path p = {0};
    int r;

    do {
        r = path_parent(fs, path, &p);
        r = r < 0 ? r : delete_last(fs, &p, is_dir);
    } while (path_retry(&p, &r));
    return r;
}

int tercet_unlink(struct tercet *fs, const char *path)
{
    return delete_path(fs, path, false);
}

int tercet_rmdir(struct tercet *fs, const char *path)
{
    return delete_path(fs, path, true);
}

/* ---- Renaming ---- */

static int rename_lookup(struct tercet *fs, struct path *from, struct path *to, unsigned flags)
{
    bool exchange = flags & TERCET_RENAME_EXCHANGE;
    int r;

    if (from->kind != LAST_NAME || to->kind != LAST_NAME)
        return from->kind == LAST_NAME && (flags & TERCET_RENAME_NOREPLACE) ? -EEXIST : -EBUSY;
    r = access_writable(fs);
    r = r < 0 ? r : path_lookup(fs, from);
    if (r < 0 || !from->exists)
        return r < 0 ? r : -ENOENT;
    r = path_lookup(fs, to);
    if (r < 0)
        return r;
    if (to->exists ? flags & TERCET_RENAME_NOREPLACE : exchange)
        return to->exists ? -EEXIST : -ENOENT;
    if ((from->slash && !S_ISDIR(from->node.st.mode)) || (to->slash && !S_ISDIR((exchange ? to : from)->node.st.mode)))
        return -ENOTDIR;
    if (path_is_below(to, from->node.st.ino))
        return -EINVAL;
    if (to->exists && path_is_below(from, to->node.st.ino))
        return exchange ? -EINVAL : -ENOTEMPTY;
    return 0;
}

static int rename_check(struct tercet *fs, const struct path *from, const struct path *to, bool exchange)
{
    bool is_dir = S_ISDIR(from->node.st.mode), swaps_dir = exchange && S_ISDIR(to->node.st.mode);
    int r = access_delete(fs, path_dir(from), &from->node, is_dir);

    if (r == 0)
        r = to->exists ? access_delete(fs, path_dir(to), &to->node, exchange ? swaps_dir : is_dir) : access_create(fs, path_dir(to));
    if (path_dir(from)->st.ino == path_dir(to)->st.ino)
        return r;
    /* A directory that gets another parent has its ".." changed. */
    if (r == 0 && is_dir)
        r = access_check(fs, &from->node, W_OK);
    if (r == 0 && swaps_dir)
        r = access_check(fs, &to->node, W_OK);
    return r;
}

static int rename_last(struct tercet *fs, struct path *from, struct path *to, unsigned flags)
{
    int r = rename_lookup(fs, from, to, flags);
    struct guard guard = {.uid = fs->settings.who.uid, .checked = from->node.st.ino, .checked_new = to->exists ? to->node.st.ino : 0};

    if (r < 0)
        return r;
    r = rename_check(fs, from, to, flags & TERCET_RENAME_EXCHANGE);
    /*
     * Renaming a file onto itself does nothing and needs no permission. With permission it is still sent, because the two lookups also
     * find one inode if another client has moved the file between them.
     */
    if ((r == -EACCES || r == -EPERM) && to->exists && to->node.st.ino == from->node.st.ino)
        return 0;
    return r < 0 ? r : blocking_rename(fs, path_dir(from)->st.ino, from->name, path_dir(to)->st.ino, to->name, flags, &guard);
}

int tercet_rename(struct tercet *fs, const char *path, const char *new_path, unsigned flags)
{
    struct path from = {0}, to = {0};
    int r;

    _Static_assert(TERCET_RENAME_NOREPLACE == RENAME_FLAG_NOREPLACE && TERCET_RENAME_EXCHANGE == RENAME_FLAG_EXCHANGE, "sent as they are");
    if (flags != 0 && flags != TERCET_RENAME_NOREPLACE && flags != TERCET_RENAME_EXCHANGE)
        return -EINVAL;
    do {
        r = path_parent(fs, path, &from);
        r = r < 0 ? r : path_parent(fs, new_path, &to);
        r = r < 0 ? r : rename_last(fs, &from, &to, flags);
        path_fini(&to);
    } while (path_retry(&from, &r));
    return r;
}
