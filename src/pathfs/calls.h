/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The client's calls on single inodes (client/client.h), in the form that waits on a fiber. They return 0 or -TC_E_x, and check no
 * permissions. The references, open files and buffers that they produce belong to the fiber (fiber.h).
 *
 * Besides the wrappers for attributes, names, open files and the trash, this module has the rules for the owner and mode of the files that
 * a server such as the gateway creates for a user.
 */
#pragma once

#include <sys/stat.h>

#include "namespace/rules.h"
#include "pathfs/pathfs.h"

/* A copy of an inode's attributes. An @ino of 0 stands for a name that does not exist. */
struct node {
    uint64_t ino, size, blocks, rdev, atime, mtime, ctime, btime;
    uint64_t file; /* the inode number, which for a file in a snapshot is that of the original */
    uint64_t epoch, change;
    uint64_t named, version, versioned_since, retain_until, absent_from, absent_to;
    uint32_t mode, nlink, uid, gid, xattrs, versioning, lock;
};

struct node node_of(const struct attr *attr);
/* The condition that a name still refers to exactly this version of the file (PROTOCOL 9.6). */
struct expected node_expected(const struct node *node);
bool node_satisfies(const struct node *node, const struct expected *expect);
/* Whether @expect, which may be NULL, demands anything. */
bool expected_is_set(const struct expected *expect);

/* The user on whose behalf a server process creates and deletes files. The zero value is the process itself. */
struct pathfs_user {
    const char *name; /* recorded in the trash; NULL or "": none */
    bool mapped;      /* New files belong to @uid and @gid, instead of the owner of their directory. */
    uint32_t uid, gid;
};

/* Returns @room, or NULL if @user is the process itself. */
const struct deleter *pathfs_deleter(struct pathfs_user user, struct deleter *room);
struct tc_cred pathfs_new_owner(struct pathfs_user user, const struct node *dir);
/* The permissions of a directory that is created in @dir. Those of a file are the same without the execute bits. */
uint32_t pathfs_new_mode(const struct node *dir);

/* Whether @status means that another client has deleted the inode or the name. */
static inline bool pathfs_is_gone(int status)
{
    return status == -TC_E_NOENT || status == -TC_E_STALE;
}

/*
 * Makes any call of the client and waits for its status, as in PATHFS_CALL(f, tc_fsync, file, pathfs_on_status). The client and the
 * callback's argument are implied, and further results are in f->reply. PATHFS_CHANGE is for calls that must not be interrupted.
 */
#define PATHFS_CALL(f, fn, ...) (fiber_cancelled(f) ? -TC_E_CANCELLED : pathfs_await(f, fn(pathfs_of(f)->client, __VA_ARGS__, f)))
#define PATHFS_CHANGE(f, fn, ...) (fiber_cancelled(f) ? -TC_E_CANCELLED : (fn(pathfs_of(f)->client, __VA_ARGS__, f), fiber_await(f)))

tc_status_fn pathfs_on_status;
tc_entry_fn pathfs_on_attr;   /* data: the struct tc_entry */
tc_entry_fn pathfs_on_entry;  /* the same for the calls that count a reference, which the fiber takes over */
tc_bytes_fn pathfs_on_bytes;  /* data, len */
tc_write_fn pathfs_on_write;  /* len, off */
tc_seek_fn pathfs_on_seek;    /* off */

/* ---- Inodes. @out may be NULL, and is zeroed on failure. ---- */

/* Both read the attributes of @ino. Only pathfs_refer() also takes a reference to the inode, which the fiber releases. */
int pathfs_getattr(struct fiber *f, uint64_t ino, struct node *out);
int pathfs_refer(struct fiber *f, uint64_t ino, struct node *out);
/* Looks up one name, without following it. Unless @top is 0, snapshots are confined to that directory as in tc_lookup_below(). */
int pathfs_lookup(struct fiber *f, uint64_t top, uint64_t dir, const char *name, struct node *out);
/* The same, but it is no error if the name does not exist. */
int pathfs_probe(struct fiber *f, uint64_t top, uint64_t dir, const char *name, struct node *out);
int pathfs_setattr(struct fiber *f, const struct setattr_req *set);
int pathfs_readlink(struct fiber *f, uint64_t ino, const char **ret_target);
/* A NUL follows the value. */
int pathfs_getxattr(struct fiber *f, uint64_t ino, const char *name, struct wire_str *ret_value);
int pathfs_listxattr(struct fiber *f, uint64_t ino, struct wire_str *ret_names);
int pathfs_setxattr(struct fiber *f, uint64_t ino, const char *name, struct wire_str value, uint32_t flags);

/* ---- Names ---- */

/* Fails with EXIST if the name is taken. @target is that of a symbolic link, or NULL. */
int pathfs_make(struct fiber *f, uint64_t dir, const char *name, uint32_t mode, const char *target, struct tc_cred cred, struct node *out);
/* Creates a directory whose owner and mode follow from @user and @dir. */
int pathfs_mkdir(struct fiber *f, const struct node *dir, const char *name, struct pathfs_user user, struct node *out);

/* A name in a directory, with an optional condition on what it refers to. A change fails with CHANGED if the condition is false. */
struct pathfs_name {
    uint64_t dir;
    const char *name;
    struct expected expect;
};

int pathfs_unlink(struct fiber *f, struct pathfs_name at, bool is_dir, struct pathfs_user user);
int pathfs_rename(struct fiber *f, struct pathfs_name from, struct pathfs_name to, uint32_t flags, struct pathfs_user user);

/* ---- Open files ---- */

int pathfs_open(struct fiber *f, uint64_t ino, uint32_t flags, struct tc_file **ret_file, struct node *out);
/* Creates a regular file, and opens it for writing. */
int pathfs_create(struct fiber *f, uint64_t dir, const char *name, uint32_t mode, struct tc_cred cred, struct tc_file **ret_file,
                  struct node *out);
/* Returns the number of bytes, which is less than @len only at the end of the file. */
ssize_t pathfs_pread(struct fiber *f, struct tc_file *file, void *buffer, size_t len, uint64_t off);

/* ---- Calls whose reply is an encoded message ---- */

/* Decodes @message into @ret_res, whose strings and lists then belong to the fiber. */
int pathfs_decode(struct fiber *f, struct slice message, const struct wire_schema *schema, void *ret_res);
/* The same for the reply to the call that has just returned @status. */
int pathfs_decode_reply(struct fiber *f, int status, const struct wire_schema *schema, void *ret_res);
int pathfs_trash_list(struct fiber *f, const struct trash_list_req *req, struct trash_list_res *out);
/* Records @user in the request, unless that is the process itself. @ret_res may be NULL. */
int pathfs_trash(struct fiber *f, struct trash_req req, struct pathfs_user user, struct trash_res *ret_res);
