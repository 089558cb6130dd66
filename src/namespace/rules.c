/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The POSIX rules for create, link, unlink, rename and setattr, as pure functions that the client and the state machine share (rules.h).
 * The first half turns a request into an error or a plan, and the second applies a plan to attributes.
 */
#include "namespace/rules.h"

#include <string.h>
#include <sys/stat.h>

#include "common/base/error.h"
#include "namespace/acl.h"

uint32_t mode_without_priv(uint32_t mode)
{
    mode &= ~(uint32_t)S_ISUID;
    return mode & S_IXGRP ? mode & ~(uint32_t)S_ISGID : mode;
}

int name_check(struct wire_str name)
{
    if (name.n > NAME_LEN_MAX)
        return -TC_E_NAMETOOLONG;
    if (name.n == 0 || memchr(name.p, '/', name.n) || memchr(name.p, 0, name.n))
        return -TC_E_INVAL;
    if (name.p[0] == '.' && (name.n == 1 || (name.n == 2 && name.p[1] == '.')))
        return -TC_E_INVAL;
    return 0;
}

int new_inode_check(const struct make_req *req)
{
    switch (req->mode & S_IFMT) {
    case S_IFREG:
    case S_IFDIR:
    case S_IFIFO:
    case S_IFSOCK:
    case S_IFCHR:
    case S_IFBLK:
        break;
    case S_IFLNK:
        if (req->target.n > SYMLINK_LEN_MAX)
            return -TC_E_NAMETOOLONG;
        if (req->target.n == 0 || memchr(req->target.p, 0, req->target.n))
            return -TC_E_INVAL;
        break;
    default:
        return -TC_E_INVAL;
    }
    return name_check(req->name);
}

/* Some steps visit all links of a file, but none visits all subdirectories of a directory. */
bool ns_links_exhausted(const struct ns_inode *inode, uint32_t level)
{
    return inode->nlink >= (S_ISDIR(inode->mode) && level >= LEVEL_POSIX ? UINT32_MAX : NLINK_MAX);
}

/* ---- planning ---- */

static void plan_entry(struct ns_plan *plan, enum ns_change_kind kind, enum ns_role inode, enum ns_role dir)
{
    ASSERT(plan->n + 2 <= ARRAY_SIZE(plan->changes));
    plan->changes[plan->n++] = (struct ns_change){kind, inode, dir};
    plan->changes[plan->n++] = (struct ns_change){.kind = NS_SET_CTIME, .inode = inode};
}

static void plan_set(struct ns_plan *plan, enum ns_change_kind kind, enum ns_role inode)
{
    ASSERT(plan->n < ARRAY_SIZE(plan->changes));
    plan->changes[plan->n++] = (struct ns_change){.kind = kind, .inode = inode};
}

int ns_create(const struct make_req *req, const struct ns_inode *dir, bool exists, bool default_acl, struct ns_plan *plan)
{
    struct ns_inode *a = &plan->attrs;

    if (exists)
        return req->excl || !S_ISREG(req->mode) ? -TC_E_EXIST : 0;
    if (S_ISDIR(req->mode) && ns_links_exhausted(dir, plan->level))
        return -TC_E_MLINK;
    *a = (struct ns_inode){.mode = req->mode & (S_IFMT | 07777), .uid = req->uid, .gid = req->gid, .nlink = S_ISDIR(req->mode) ? 2 : 0};
    a->atime = a->mtime = a->ctime = a->btime = plan->now;
    if (dir->mode & S_ISGID) {
        a->gid = dir->gid;
        if (S_ISDIR(a->mode))
            a->mode |= S_ISGID;
    }
    if (S_ISCHR(a->mode) || S_ISBLK(a->mode))
        a->rdev = req->rdev;
    if (S_ISLNK(a->mode)) {
        a->mode = S_IFLNK | 0777;
        a->size = req->target.n;
    } else if (!default_acl) {
        a->mode &= ~(req->umask & 0777);
    }
    plan_set(plan, NS_SET_ATTRS, NS_INODE);
    plan_entry(plan, NS_ENTRY_ADD, NS_INODE, NS_DIR);
    plan_set(plan, NS_SET_MTIME, NS_DIR);
    return 0;
}

int ns_link(const struct ns_inode *inode, bool exists, struct ns_plan *plan)
{
    if (S_ISDIR(inode->mode))
        return -TC_E_PERM;
    if (exists)
        return -TC_E_EXIST;
    if (inode->nlink == 0)
        return -TC_E_NOENT;
    if (ns_links_exhausted(inode, plan->level))
        return -TC_E_MLINK;
    plan_entry(plan, NS_ENTRY_ADD, NS_INODE, NS_DIR);
    plan_set(plan, NS_SET_MTIME, NS_DIR);
    return 0;
}

/* May the entry be deleted by a caller that expects a directory (@dir) or expects anything else? */
static int check_delete(const struct ns_entry *entry, bool dir)
{
    if (dir != S_ISDIR(entry->inode->mode))
        return dir ? -TC_E_NOTDIR : -TC_E_ISDIR;
    if (entry->pinned)
        return entry->pinned;
    return dir && entry->inode->size > 0 ? -TC_E_NOTEMPTY : 0;
}

int ns_unlink(const struct unlink_req *req, const struct ns_entry *entry, struct ns_plan *plan)
{
    int r = entry->inode ? check_delete(entry, req->dir) : -TC_E_NOENT;

    if (r < 0)
        return r;
    plan_entry(plan, NS_ENTRY_REMOVE, NS_REPLACED, NS_DIR);
    plan_set(plan, NS_SET_MTIME, NS_DIR);
    return 0;
}

static int check_rename(const struct rename_req *req, const struct ns_entry *from, const struct ns_entry *to, uint32_t level)
{
    bool exchange = req->flags & RENAME_FLAG_EXCHANGE, dir;
    int r = 0;

    if (!from->inode || (exchange && !to->inode))
        return -TC_E_NOENT;
    if (from->loop) /* as on local filesystems, this precedes the errors about the target */
        return -TC_E_INVAL;
    if (to->inode && (req->flags & RENAME_FLAG_NOREPLACE))
        return -TC_E_EXIST;
    dir = S_ISDIR(from->inode->mode);
    if (to->inode && !exchange && to->inode->ino != from->inode->ino)
        r = check_delete(to, dir);
    if (r < 0 || from->dir->ino == to->dir->ino)
        return r;
    if ((dir && to->in_trash) || (exchange && S_ISDIR(to->inode->mode) && from->in_trash))
        return -TC_E_NOENT;
    if (exchange && to->loop)
        return to->loop;
    return dir && ns_links_exhausted(to->dir, level) ? -TC_E_MLINK : 0;
}

int ns_rename(const struct rename_req *req, const struct ns_entry *from, const struct ns_entry *to, struct ns_plan *plan)
{
    bool exchange = req->flags & RENAME_FLAG_EXCHANGE;
    int r = check_rename(req, from, to, plan->level);

    if (r < 0 || (to->inode && to->inode->ino == from->inode->ino))
        return r;
    if (exchange)
        plan_entry(plan, NS_ENTRY_MOVE, NS_REPLACED, NS_DIR);
    plan_entry(plan, NS_ENTRY_MOVE, NS_INODE, NS_DIR2);
    if (to->inode && !exchange)
        plan_entry(plan, NS_ENTRY_REMOVE, NS_REPLACED, NS_DIR2);
    plan_set(plan, NS_SET_MTIME, NS_DIR);
    plan_set(plan, NS_SET_MTIME, NS_DIR2);
    return 0;
}

bool ns_setattr_kills_priv(const struct setattr_req *req)
{
    return req->mask & (SET_UID | SET_GID | SET_KILL_PRIV);
}

int ns_setattr(const struct setattr_req *req, const struct ns_inode *inode, struct ns_plan *plan)
{
    struct ns_inode *a = &plan->attrs;

    if ((req->mask & SET_SIZE) && !S_ISREG(inode->mode))
        return S_ISDIR(inode->mode) ? -TC_E_ISDIR : -TC_E_INVAL;
    if ((req->mask & SET_MODE) && S_ISLNK(inode->mode))
        return -TC_E_OPNOTSUPP;
    *a = *inode;
    if (req->mask & SET_SIZE) {
        a->size = req->size;
        a->mtime = plan->now;
    }
    if (req->mask & (SET_ATIME | SET_ATIME_NOW))
        a->atime = req->mask & SET_ATIME_NOW ? plan->now : req->atime;
    if (req->mask & (SET_MTIME | SET_MTIME_NOW))
        a->mtime = req->mask & SET_MTIME_NOW ? plan->now : req->mtime;
    if (req->mask & SET_UID)
        a->uid = req->uid;
    if (req->mask & SET_GID)
        a->gid = req->gid;
    if (ns_setattr_kills_priv(req) && !S_ISDIR(a->mode))
        a->mode = mode_without_priv(a->mode);
    if (req->mask & SET_MODE)
        a->mode = (a->mode & S_IFMT) | (req->mode & 07777);
    plan_set(plan, NS_SET_ATTRS, NS_INODE);
    plan_set(plan, NS_SET_CTIME, NS_INODE);
    return 0;
}

uint32_t ns_mode_with_acl(const struct setxattr_req *req, uint32_t mode, bool *ret_equal)
{
    return (mode & ~(req->kill_sgid ? S_ISGID | 0777u : 0777u)) | acl_to_mode(req->value, ret_equal);
}

/* ---- applying ---- */

void ns_count_entry(struct ns_inode *inode, struct ns_inode *from, struct ns_inode *to)
{
    bool dir = S_ISDIR(inode->mode);

    if (from) {
        from->size--;
        from->nlink -= dir && from->nlink; /* a deleted tree is emptied after its directories have lost their links */
    }
    if (to) {
        to->size++;
        to->nlink += dir;
    }
    if (!to)
        inode->nlink = dir ? 0 : inode->nlink - 1;
    else if (!from && !dir)
        inode->nlink++;
}

void ns_apply(const struct ns_plan *plan, const struct ns_change *change, struct ns_inode *const inodes[NS_ROLES])
{
    struct ns_inode *inode = inodes[change->inode];
    uint64_t ino = inode->ino;

    switch (change->kind) {
    case NS_ENTRY_ADD:
        ns_count_entry(inode, NULL, inodes[change->dir]);
        break;
    case NS_ENTRY_MOVE:
        ns_count_entry(inode, inodes[ns_other_dir(change->dir)], inodes[change->dir]);
        break;
    case NS_ENTRY_REMOVE:
        ns_count_entry(inode, inodes[change->dir], NULL);
        break;
    case NS_SET_ATTRS:
        *inode = plan->attrs;
        inode->ino = ino;
        break;
    case NS_SET_CTIME:
        inode->ctime = MAX(inode->ctime, plan->now);
        break;
    case NS_SET_MTIME:
        inode->mtime = inode->ctime = plan->now;
        break;
    }
}
