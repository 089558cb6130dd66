/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides who may list, restore and drop the entries in the trash of a directory (PROTOCOL 14.6). It evaluates modes and POSIX ACLs in the
 * state machine, with the user and the groups that the request names.
 *
 * Root and the directory's owner may use all of it. Other users may use their own files, provided that ordinary calls would let them
 * reach the directory, list it and move a file out of it. Requests name directories by number, so the kernel has checked none of this.
 */
#include "meta/trash/trash_int.h"
#include "namespace/lineage.h"

bool trash_is_owner(const struct inode *in, uint32_t uid)
{
    return uid == 0 || in->uid == uid;
}

bool trash_permits(struct fsm *f, const struct inode *dir, const struct trash_user *u, uint32_t want)
{
    struct identity who = {.uid = u->uid, .groups_known = true, .n_groups = u->groups.n};
    struct ancestor a = {.mode = dir->mode, .uid = dir->uid, .gid = dir->gid};
    struct kv_value acl = {0};
    bool permits;

    if (u->groups.n == 0)
        return false;
    who.groups = tc_calloc(who.n_groups, sizeof(*who.groups));
    for (uint32_t i = 0; i < who.n_groups; i++)
        who.groups[i] = (uint32_t)u->groups.items[i];
    who.gid = who.groups[0];
    if (dir->xattrs && row_get(f, key_xattr(dir->ino, wire_str_of(ACL_ACCESS)), &acl) == 0)
        a.acl = (struct wire_bin){acl.data, (uint32_t)acl.len};
    permits = ancestor_permits(&a, &who, want) == SEARCH_ALLOWED;
    kv_value_free(&acl);
    free(who.groups);
    return permits;
}

/*
 * Can the user search every directory from the root of the mount down to the place where @dir is, or was? A request may name a file
 * instead, whose `parent` is a sum (PROTOCOL 11.7) that can lead back to it. Brent's algorithm ends such a walk, and changes no other.
 */
static bool is_reachable(struct fsm *f, const struct inode *dir, const struct trash_user *u)
{
    const struct session *s = session_find(f, u->session);
    uint64_t root = s ? s->root : INO_ROOT;

    for (uint64_t steps = 1, mark = dir->ino; dir->ino != root; steps++) {
        /* A tree that was deleted whole below LEVEL_RETENTION has the root as its parent, wherever it was. */
        if (dir->ino == INO_ROOT || (dir->nlink && dir->trash.names && dir->parent == INO_ROOT))
            return false;
        dir = fsm_inode_get(f, dir->parent);
        if (!dir || dir->ino == mark || !trash_permits(f, dir, u, MAY_SEARCH))
            return false;
        if ((steps & (steps - 1)) == 0)
            mark = dir->ino;
    }
    return true;
}

enum trash_access trash_access(struct fsm *f, const struct inode *dir, const struct trash_user *u)
{
    if (trash_is_owner(dir, u->uid))
        return ACCESS_ALL;
    return trash_permits(f, dir, u, MAY_READ | MAY_WRITE | MAY_SEARCH) && is_reachable(f, dir, u) ? ACCESS_OWN : ACCESS_NONE;
}

struct trash_user trash_user_of(const struct fsm *f, const struct trash_req *req)
{
    struct trash_user u = {.uid = req->uid, .session = req->ctx.session};

    if (fsm_level(f) >= LEVEL_RETENTION)
        u.groups = req->groups;
    return u;
}

bool trash_may_use(struct fsm *f, const struct inode *dir, const struct inode *in, const struct trash_user *u)
{
    enum trash_access access = trash_access(f, dir, u);

    return access == ACCESS_ALL || (access == ACCESS_OWN && in && in->uid == u->uid);
}
