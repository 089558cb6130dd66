/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The POSIX rules for create, link, unlink, rename and setattr (PROTOCOL 11.11). Each operation is a pure function that turns a request and
 * the attributes involved into an error or a plan, which is a list of changes. The client applies the plan to its cache
 * (client/writeback/local_ops.c) and the metadata servers' state machine applies it to its database (meta/fsm), so they agree on errors,
 * link counts, sizes and times. Nothing here allocates memory.
 *
 * The size of a directory is its number of entries, and its link count is 2 plus its subdirectories. The caller's kernel checks
 * permissions and the sticky bit.
 */
#pragma once

#include "common/wire/schema.h"

#define NAME_LEN_MAX 255u
#define SYMLINK_LEN_MAX 4095u
#define NLINK_MAX 65000u

enum { RENAME_FLAG_NOREPLACE = 1, RENAME_FLAG_EXCHANGE = 2 };

/* The attributes that the rules read and change. The state machine's inode begins with the same fields. */
#define NS_INODE_FIELDS \
    uint64_t ino; \
    uint32_t mode, uid, gid, nlink; \
    uint64_t size, rdev, atime, mtime, ctime, btime;
struct ns_inode {
    NS_INODE_FIELDS
};

/* What a name refers to. The client leaves `loop` and `in_trash` zero, because it moves no directory to another parent. */
struct ns_entry {
    const struct ns_inode *dir, *inode; /* inode is NULL if the name does not exist */
    int pinned;    /* the error that prevents deleting the inode, such as another client's delegation or a snapshot, or 0 */
    int loop;      /* rename: an error if the inode is the other directory or an ancestor of it, or 0 */
    bool in_trash; /* rename: dir belongs to a deleted tree, which no directory may enter while there are snapshots */
};

/* The part that an inode plays in an operation. These are also the four sets of attributes in struct entry_res. */
enum ns_role {
    NS_DIR,      /* the directory of the first name */
    NS_DIR2,     /* the directory of the second name, which may be the same inode */
    NS_INODE,    /* the inode that is created, linked, renamed or modified */
    NS_REPLACED, /* the inode that is unlinked, replaced or exchanged */
    NS_ROLES,
};

struct ns_change {
    enum ns_change_kind {
        NS_ENTRY_ADD,    /* the name in `dir` refers to the inode from now on */
        NS_ENTRY_MOVE,   /* the same, and the inode gives up the operation's other name */
        NS_ENTRY_REMOVE, /* the inode loses the name in `dir` */
        NS_SET_ATTRS,    /* the inode takes the attributes in ns_plan.attrs, except for the number */
        NS_SET_CTIME,    /* the inode's ctime advances to the time of the operation */
        NS_SET_MTIME,    /* the inode is a directory whose entries changed, and both mtime and ctime are set */
    } kind;
    enum ns_role inode, dir;
};

/* A plan starts zeroed except for `now` and `level`. It stays empty if the operation fails, or succeeds without changing anything. */
struct ns_plan {
    uint64_t now;   /* the time of the operation */
    uint32_t level; /* the cluster's feature level, which ns_create() and ns_rename() need */
    unsigned n;
    struct ns_change changes[6]; /* a rename that replaces or exchanges needs the most */
    struct ns_inode attrs;
};

/* These check a request before any lookup. The operations below expect requests that have passed. */
int name_check(struct wire_str name);            /* 0, NAMETOOLONG or INVAL */
int new_inode_check(const struct make_req *req); /* its type, symlink target and name */

/* Whether @inode has as many hard links, or as many subdirectories, as it may have at the feature level @level. */
bool ns_links_exhausted(const struct ns_inode *inode, uint32_t level);

/* The plan is empty if the request opens the existing file. With @default_acl, the caller applies that ACL in place of the umask. */
int ns_create(const struct make_req *req, const struct ns_inode *dir, bool exists, bool default_acl, struct ns_plan *plan);
int ns_link(const struct ns_inode *inode, bool exists, struct ns_plan *plan);
int ns_unlink(const struct unlink_req *req, const struct ns_entry *entry, struct ns_plan *plan);
/* The plan is empty if both names refer to the same inode. */
int ns_rename(const struct rename_req *req, const struct ns_entry *from, const struct ns_entry *to, struct ns_plan *plan);
int ns_setattr(const struct setattr_req *req, const struct ns_inode *inode, struct ns_plan *plan);
/* Does the request clear the setuid and setgid bits of a file, and with them its capabilities? */
bool ns_setattr_kills_priv(const struct setattr_req *req);
/* Returns @mode as it is after @req has set a valid access ACL. *ret_equal: the ACL says no more than that mode, and is not stored. */
uint32_t ns_mode_with_acl(const struct setxattr_req *req, uint32_t mode, bool *ret_equal);
/* Returns @mode as it is after the file was written by someone other than root, or changed its owner. */
uint32_t mode_without_priv(uint32_t mode);

/* Applies one change of @plan to the attributes of the inodes, which are indexed by role. */
void ns_apply(const struct ns_plan *plan, const struct ns_change *change, struct ns_inode *const inodes[NS_ROLES]);
/* Updates sizes and link counts when a name of @inode moves between two directories. @from is NULL for a new name, @to for a deletion. */
void ns_count_entry(struct ns_inode *inode, struct ns_inode *from, struct ns_inode *to);

static inline enum ns_role ns_other_dir(enum ns_role dir)
{
    return dir == NS_DIR ? NS_DIR2 : NS_DIR;
}
