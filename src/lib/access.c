/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/access.h"

#include "namespace/acl.h"
#include "namespace/rules.h"

bool access_is_owner(const struct tercet *fs, const struct node *node)
{
    return fs->settings.who.privileged || fs->settings.who.uid == node->st.uid;
}

bool access_in_group(const struct tercet *fs, uint32_t gid)
{
    return fs->settings.who.privileged || identity_is_member(&fs->settings.who, gid);
}

int access_writable(const struct tercet *fs)
{
    return fs->settings.read_only ? -EROFS : 0;
}

int access_check(struct tercet *fs, const struct node *node, uint32_t want)
{
    struct ancestor a = {.mode = node->st.mode, .uid = node->st.uid, .gid = node->st.gid};
    struct buf *acl = NULL;
    int r = want & W_OK ? access_writable(fs) : 0;

    if (r == 0 && node->has_xattrs && !access_is_owner(fs, node))
        r = blocking_getxattr(fs, node->st.ino, ACL_ACCESS, &acl);
    if (r < 0 && r != -ENODATA)
        return r;
    if (acl)
        a.acl = (struct wire_bin){acl->data, acl->len};
    if (acl && acl_check(a.acl) < 0)
        r = -EIO;
    else
        r = ancestor_permits(&a, &fs->settings.who, want) == SEARCH_ALLOWED ? 0 : -EACCES;
    buf_unref(acl);
    return r;
}

int access_create(struct tercet *fs, const struct node *dir)
{
    return access_check(fs, dir, W_OK | X_OK);
}

int access_delete(struct tercet *fs, const struct node *dir, const struct node *victim, bool is_dir)
{
    int r = access_create(fs, dir);

    if (r < 0)
        return r;
    if ((dir->st.mode & S_ISVTX) && !access_is_owner(fs, dir) && !access_is_owner(fs, victim))
        return -EPERM;
    if (is_dir != S_ISDIR(victim->st.mode))
        return is_dir ? -ENOTDIR : -EISDIR;
    return 0;
}

/* Nobody, not even root, follows a link that another user may have planted in a directory such as /tmp. */
int access_follow(const struct tercet *fs, const struct node *dir, const struct node *symlink)
{
    bool shared = (dir->st.mode & S_ISVTX) && (dir->st.mode & S_IWOTH);

    return shared && symlink->st.uid != fs->settings.who.uid && symlink->st.uid != dir->st.uid ? -EACCES : 0;
}

int access_link(struct tercet *fs, const struct node *source)
{
    int r;

    if (access_is_owner(fs, source))
        return 0;
    if (!S_ISREG(source->st.mode) || mode_without_priv(source->st.mode) != source->st.mode)
        return -EPERM;
    r = access_check(fs, source, R_OK | W_OK);
    return r == -EACCES ? -EPERM : r;
}

int access_snapshot(struct tercet *fs, uint64_t view)
{
    struct lineage then = {0}, now = {0};
    int r = blocking_lineage(fs, view, &then);

    r = r < 0 ? r : blocking_lineage(fs, ino_count(view), &now);
    if (r == 0 && !lineage_admits(&then, &now, &fs->settings.who, &fs->root, 1))
        r = -EACCES;
    lineage_fini(&then);
    lineage_fini(&now);
    return r;
}
