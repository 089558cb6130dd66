/* SPDX-License-Identifier: Apache-2.0 */
/* Permission checks for the identity in the connection's settings. The rules themselves are those of src/namespace. */
#include "lib/access.h"

#include "namespace/acl.h"
#include "namespace/rules.h"

bool access_is_owner(const struct call *c, const struct node *node)
{
    return c->fs->settings.who.privileged || c->fs->settings.who.uid == node->uid;
}

bool access_in_group(const struct call *c, uint32_t gid)
{
    return c->fs->settings.who.privileged || identity_is_member(&c->fs->settings.who, gid);
}

int access_writable(const struct call *c)
{
    return c->fs->settings.read_only ? -EROFS : 0;
}

int access_check(const struct call *c, const struct node *node, uint32_t want)
{
    struct ancestor a = {.mode = node->mode, .uid = node->uid, .gid = node->gid};
    struct wire_str acl = {0};
    int r = want & W_OK ? access_writable(c) : 0;

    if (r == 0 && node->xattrs && !access_is_owner(c, node))
        r = pathfs_getxattr(c->f, node->ino, ACL_ACCESS, &acl);
    if (r < 0 && r != -TC_E_NODATA)
        return r;
    a.acl = (struct wire_bin){(const uint8_t *)acl.p, acl.n};
    if (acl.p && acl_check(a.acl) < 0)
        return -EIO;
    return ancestor_permits(&a, &c->fs->settings.who, want) == SEARCH_ALLOWED ? 0 : -EACCES;
}

int access_create(const struct call *c, const struct node *dir)
{
    return access_check(c, dir, W_OK | X_OK);
}

int access_delete(const struct call *c, const struct node *dir, const struct node *victim, bool is_dir)
{
    int r = access_create(c, dir);

    if (r < 0)
        return r;
    if ((dir->mode & S_ISVTX) && !access_is_owner(c, dir) && !access_is_owner(c, victim))
        return -EPERM;
    if (is_dir != S_ISDIR(victim->mode))
        return is_dir ? -ENOTDIR : -EISDIR;
    return 0;
}

/* Nobody, not even root, follows a link that another user may have planted in a directory such as /tmp. */
int access_follow(const struct call *c, const struct node *dir, const struct node *symlink)
{
    bool shared = (dir->mode & S_ISVTX) && (dir->mode & S_IWOTH);

    return shared && symlink->uid != c->fs->settings.who.uid && symlink->uid != dir->uid ? -EACCES : 0;
}

int access_link(const struct call *c, const struct node *source)
{
    int r;

    if (access_is_owner(c, source))
        return 0;
    if (!S_ISREG(source->mode) || mode_without_priv(source->mode) != source->mode)
        return -EPERM;
    r = access_check(c, source, R_OK | W_OK);
    return r == -EACCES ? -EPERM : r;
}

static void on_lineage(void *arg, int status, const struct lineage *lineage)
{
    fiber_complete(arg, status, (struct fiber_reply){.data = lineage});
}

static int read_lineage(struct fiber *f, uint64_t dir, struct lineage *ret_lineage)
{
    int r = PATHFS_CALL(f, tc_lineage, dir, 0, TC_LINEAGE_ACLS | TC_LINEAGE_CACHED, on_lineage);

    if (r == 0)
        lineage_copy(f->reply.data, ret_lineage);
    return r;
}

int access_snapshot(const struct call *c, uint64_t view)
{
    struct lineage then = {0}, now = {0};
    int r = read_lineage(c->f, view, &then);

    r = r < 0 ? r : read_lineage(c->f, ino_count(view), &now);
    if (r == 0 && !lineage_admits(&then, &now, &c->fs->settings.who, &c->fs->root, 1))
        r = -EACCES;
    lineage_fini(&then);
    lineage_fini(&now);
    return r;
}
