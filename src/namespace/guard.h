/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Permission guards (PROTOCOL 9.7). A client checks permissions before it sends an operation, and another client may replace the name or
 * change the owner in between. The request therefore carries a struct guard, with the user and group for which it is valid and the inodes
 * that were checked. These functions say whether that check still covers the operation: the sticky bit for unlink and rename, write
 * permission on a directory that changes its parent, and ownership for setattr and ACLs. The leader and a client that changes a delegated
 * directory locally evaluate them alike.
 */
#pragma once

#include <sys/stat.h>

#include "namespace/rules.h"

static inline struct ns_inode guard_operand(const struct attr *a)
{
    return (struct ns_inode){.ino = a->ino, .mode = a->mode, .uid = a->uid, .gid = a->gid};
}

/* Whether the sticky bit prevents an unprivileged @uid from taking the name of @inode out of @dir. */
static inline bool sticky_protects(const struct ns_inode *dir, const struct ns_inode *inode, uint32_t uid)
{
    return (dir->mode & S_ISVTX) && dir->uid != uid && inode->uid != uid;
}

/* Whether a rename gives the inode behind its first (0) or second (1) name another parent. A directory must be writable for that. */
static inline bool rename_reparents(uint64_t parent, uint64_t new_parent, uint32_t flags, unsigned which)
{
    return parent != new_parent && (which == 0 || (flags & RENAME_FLAG_EXCHANGE));
}

/* For the first (0) or second (1) name of an unlink or rename. */
static inline bool guard_covers_name(const struct guard *g, unsigned which, const struct ns_entry *e, bool reparents)
{
    if (!e->inode || e->inode->ino == (which == 0 ? g->checked : g->checked_new))
        return true;
    if (reparents && S_ISDIR(e->inode->mode) && (e->inode->uid != g->uid || !(e->inode->mode & S_IWUSR)))
        return false;
    return !sticky_protects(e->dir, e->inode, g->uid);
}

/* Whether only the owner may make this change. */
static inline bool setattr_needs_owner(const struct setattr_req *set)
{
    return set->mask & (SET_MODE | SET_UID | SET_GID | SET_ATIME | SET_MTIME);
}

/* For a change that only the owner may make. @set is NULL for a change of an ACL. */
static inline bool guard_covers_inode(const struct guard *g, const struct ns_inode *inode, const struct setattr_req *set)
{
    bool setgid = set && (set->mask & SET_MODE) && (set->mode & S_ISGID) && S_ISREG(inode->mode);

    return inode->uid == g->uid && (!setgid || inode->gid == g->gid);
}
