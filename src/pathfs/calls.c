/* SPDX-License-Identifier: Apache-2.0 */
/* The callbacks that complete a fiber's call, and the wrappers that copy their borrowed results. */
#include "pathfs/calls.h"

#include <string.h>

#include "namespace/expect.h"

struct node node_of(const struct attr *a)
{
    return (struct node){.ino = a->ino, .size = a->size, .blocks = a->blocks, .rdev = a->rdev, .atime = a->atime, .mtime = a->mtime,
                         .ctime = a->ctime, .btime = a->btime, .file = a->file ? a->file : a->ino, .epoch = a->epoch, .change = a->change,
                         .mode = a->mode, .nlink = a->nlink, .uid = a->uid, .gid = a->gid, .xattrs = a->xattrs, .named = a->named,
                         .version = a->version, .versioned_since = a->versioned_since, .versioning = a->versioning, .lock = a->lock,
                         .retain_until = a->retain_until, .absent_from = a->absent_from, .absent_to = a->absent_to};
}

struct expected node_expected(const struct node *node)
{
    return (struct expected){.ino = node->ino, .ctime = node->ctime, .size = node->size};
}

bool node_satisfies(const struct node *node, const struct expected *expect)
{
    const struct attr attr = {.ino = node->ino, .size = node->size, .mtime = node->mtime, .ctime = node->ctime};

    return expected_holds(expect, node->ino ? &attr : NULL);
}

bool expected_is_set(const struct expected *expect)
{
    return expect && (expect->exists || expect->ino || expect->mtime_below);
}

struct tc_cred pathfs_new_owner(struct pathfs_user user, const struct node *dir)
{
    if (!user.mapped)
        return (struct tc_cred){.uid = dir->uid, .gid = dir->gid};
    return (struct tc_cred){.uid = user.uid, .gid = dir->mode & S_ISGID ? dir->gid : user.gid};
}

/* The sticky bit says that the users who share a directory must not change each other's files. */
uint32_t pathfs_new_mode(const struct node *dir)
{
    return dir->mode & (dir->mode & S_ISVTX ? 0755 : 0777);
}

/* ---- Callbacks ---- */

void pathfs_on_status(void *arg, int status)
{
    fiber_complete(arg, status, (struct fiber_reply){0});
}

void pathfs_on_attr(void *arg, int status, const struct tc_entry *entry)
{
    fiber_complete(arg, status, (struct fiber_reply){.data = entry});
}

void pathfs_on_entry(void *arg, int status, const struct tc_entry *entry)
{
    if (status == 0 && entry->ino)
        pathfs_own_inode(arg, entry->ino);
    pathfs_on_attr(arg, status == 0 && !entry->ino ? -TC_E_NOENT : status, entry);
}

void pathfs_on_bytes(void *arg, int status, const void *data, size_t len)
{
    fiber_complete(arg, status, (struct fiber_reply){.data = data, .len = len});
}

void pathfs_on_write(void *arg, int status, size_t len, uint64_t off)
{
    fiber_complete(arg, status, (struct fiber_reply){.len = len, .off = off});
}

void pathfs_on_seek(void *arg, int status, uint64_t off)
{
    fiber_complete(arg, status, (struct fiber_reply){.off = off});
}

static void on_read(void *arg, int status, const struct iovec *iov, int n_iov, size_t len TC_UNUSED)
{
    fiber_complete(arg, status, (struct fiber_reply){.data = iov, .len = (size_t)n_iov});
}

static int take_node(const struct fiber *f, int status, struct node *out)
{
    if (out)
        *out = status == 0 ? node_of(&((const struct tc_entry *)f->reply.data)->attr) : (struct node){0};
    return status;
}

static struct wire_str copy_bytes(struct fiber *f, const void *data, size_t len)
{
    char *copy = fiber_alloc(f, len + 1, NULL);

    if (len > 0)
        memcpy(copy, data, len);
    return (struct wire_str){copy, (uint32_t)len};
}

static int take_bytes(struct fiber *f, int status, struct wire_str *ret_bytes)
{
    if (status == 0)
        *ret_bytes = copy_bytes(f, f->reply.data, f->reply.len);
    return status;
}

/* ---- Inodes ---- */

int pathfs_getattr(struct fiber *f, uint64_t ino, struct node *out)
{
    return take_node(f, PATHFS_CALL(f, tc_getattr, ino, pathfs_on_attr), out);
}

int pathfs_refer(struct fiber *f, uint64_t ino, struct node *out)
{
    return take_node(f, PATHFS_CALL(f, tc_refer, ino, pathfs_on_entry), out);
}

int pathfs_lookup(struct fiber *f, uint64_t top, uint64_t dir, const char *name, struct node *out)
{
    return take_node(f, PATHFS_CALL(f, tc_lookup_below, top, dir, name, pathfs_on_entry), out);
}

int pathfs_probe(struct fiber *f, uint64_t top, uint64_t dir, const char *name, struct node *out)
{
    int r = pathfs_lookup(f, top, dir, name, out);

    return r == -TC_E_NOENT ? 0 : r;
}

int pathfs_setattr(struct fiber *f, const struct setattr_req *set)
{
    return PATHFS_CALL(f, tc_setattr, set, pathfs_on_attr);
}

int pathfs_readlink(struct fiber *f, uint64_t ino, const char **ret_target)
{
    int r = PATHFS_CALL(f, tc_readlink, ino, pathfs_on_bytes);

    if (r == 0)
        *ret_target = copy_bytes(f, f->reply.data, f->reply.len).p;
    return r;
}

int pathfs_getxattr(struct fiber *f, uint64_t ino, const char *name, struct wire_str *ret_value)
{
    return take_bytes(f, PATHFS_CALL(f, tc_getxattr, ino, name, pathfs_on_bytes), ret_value);
}

int pathfs_listxattr(struct fiber *f, uint64_t ino, struct wire_str *ret_names)
{
    return take_bytes(f, PATHFS_CALL(f, tc_listxattr, ino, pathfs_on_bytes), ret_names);
}

int pathfs_setxattr(struct fiber *f, uint64_t ino, const char *name, struct wire_str value, uint32_t flags)
{
    return PATHFS_CALL(f, tc_setxattr, ino, name, value.p, value.n, flags, pathfs_on_status);
}

/* ---- Names ---- */

int pathfs_make(struct fiber *f, uint64_t dir, const char *name, uint32_t mode, const char *target, struct tc_cred cred, struct node *out)
{
    return take_node(f, PATHFS_CHANGE(f, tc_make, dir, name, mode, 0, target, &cred, true, pathfs_on_entry), out);
}

int pathfs_mkdir(struct fiber *f, const struct node *dir, const char *name, struct pathfs_user user, struct node *out)
{
    return pathfs_make(f, dir->ino, name, S_IFDIR | pathfs_new_mode(dir) | (dir->mode & S_ISGID), NULL, pathfs_new_owner(user, dir), out);
}

static const struct expected *condition_of(const struct pathfs_name *at)
{
    return expected_is_set(&at->expect) ? &at->expect : NULL;
}

/* Returns @room, or NULL if the trash is to record no user. */
const struct deleter *pathfs_deleter(struct pathfs_user user, struct deleter *room)
{
    if (!user.name || !user.name[0])
        return NULL;
    *room = (struct deleter){.user = wire_str_of(user.name)};
    return room;
}

int pathfs_unlink(struct fiber *f, struct pathfs_name at, bool is_dir, struct pathfs_user user)
{
    struct deleter by;

    return PATHFS_CHANGE(f, tc_unlink_if, at.dir, at.name, is_dir, condition_of(&at), pathfs_deleter(user, &by), pathfs_on_status);
}

int pathfs_rename(struct fiber *f, struct pathfs_name from, struct pathfs_name to, uint32_t flags, struct pathfs_user user)
{
    struct deleter by;

    return PATHFS_CHANGE(f, tc_rename_if, from.dir, from.name, to.dir, to.name, flags, condition_of(&from), condition_of(&to),
                         pathfs_deleter(user, &by), pathfs_on_status);
}

/* ---- Open files ---- */

static void release_file(struct fiber *f, void *file)
{
    tc_release(pathfs_of(f)->client, file);
}

int pathfs_open(struct fiber *f, uint64_t ino, uint32_t flags, struct tc_file **ret_file, struct node *out)
{
    int r = take_node(f, PATHFS_CALL(f, tc_open, ino, flags, ret_file, pathfs_on_attr), out);

    if (r == 0)
        fiber_defer(f, release_file, *ret_file);
    return r;
}

int pathfs_create(struct fiber *f, uint64_t dir, const char *name, uint32_t mode, struct tc_cred cred, struct tc_file **ret_file,
                  struct node *out)
{
    struct node made;
    int r = pathfs_make(f, dir, name, S_IFREG | mode, NULL, cred, &made);

    if (r == 0) {
        *ret_file = tc_file_new(pathfs_of(f)->client, made.ino, TC_OPEN_WRITE);
        fiber_defer(f, release_file, *ret_file);
    }
    if (out)
        *out = made;
    return r;
}

ssize_t pathfs_pread(struct fiber *f, struct tc_file *file, void *buffer, size_t len, uint64_t off)
{
    int r = PATHFS_CALL(f, tc_read, file, off, len, on_read);

    return r < 0 ? r : (ssize_t)iov_gather(buffer, len, f->reply.data, (int)f->reply.len);
}

/* ---- Encoded replies ---- */

static void arena_fini(struct fiber *f TC_UNUSED, void *arena)
{
    wire_arena_fini(arena);
}

int pathfs_decode(struct fiber *f, struct slice message, const struct wire_schema *schema, void *ret_res)
{
    struct wire_str copy = copy_bytes(f, message.data, message.len);
    struct wire_arena *arena = fiber_alloc(f, sizeof *arena, arena_fini);

    return wire_decode(slice_of(copy.p, copy.n), schema, arena, ret_res) < 0 ? -TC_E_BAD_MESSAGE : 0;
}

int pathfs_decode_reply(struct fiber *f, int status, const struct wire_schema *schema, void *ret_res)
{
    return status < 0 ? status : pathfs_decode(f, slice_of(f->reply.data, f->reply.len), schema, ret_res);
}

int pathfs_trash_list(struct fiber *f, const struct trash_list_req *req, struct trash_list_res *out)
{
    *out = (struct trash_list_res){0};
    return pathfs_decode_reply(f, PATHFS_CALL(f, tc_trash_list, req, pathfs_on_bytes), &trash_list_res_schema, out);
}

int pathfs_trash(struct fiber *f, struct trash_req req, struct pathfs_user user, struct trash_res *ret_res)
{
    int r;

    req.has_deleter = pathfs_deleter(user, &req.deleter) != NULL;
    r = PATHFS_CHANGE(f, tc_trash, &req, pathfs_on_bytes);
    return ret_res ? pathfs_decode_reply(f, r, &trash_res_schema, ret_res) : r;
}
