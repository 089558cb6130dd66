/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The handlers for FUSE OPEN and CREATE. They translate the open flags, clear the setuid and setgid bits before an O_TRUNC if the kernel
 * asks for that, choose between direct I/O and the page cache, and always keep cached pages. An OPEN of a file that was deleted after its
 * lookup fails with ESTALE, so that the kernel walks the path again.
 *
 * The kernel sends CREATE after it has found no file, and checks no permission on the file in the reply. If another client has created the
 * name in between, the daemon makes those checks itself before it opens that file (docs/internals/FUSE.md 4). They include the sysctl
 * fs.protected_regular:
 *
 *   create ──exists──► look up ──► check the directory ──► check the file ──► open
 *      ▲                  │                                      │              │
 *      └──────────────────┴───────── deleted again ──────────────┴──────────────┘
 */
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fuse/caller/access.h"
#include "fuse/caller/write_origin.h"
#include "fuse/pages/page_writeback.h"

static uint32_t open_flags(int flags)
{
    uint32_t f = 0;

    switch (flags & O_ACCMODE) {
    case O_RDONLY:
        f = TC_OPEN_READ;
        break;
    case O_WRONLY:
        f = TC_OPEN_WRITE;
        break;
    default:
        f = TC_OPEN_READ | TC_OPEN_WRITE;
        break;
    }
    /* O_DIRECT bypasses the pages without direct_io, with which asynchronous reads would stop at the kernel's size (FUSE.md 3.4). */
    f |= (flags & O_APPEND) && (f & TC_OPEN_WRITE) && !((flags & O_DIRECT) && (f & TC_OPEN_READ)) ? TC_OPEN_APPEND : 0;
    f |= (flags & O_DIRECT) ? TC_OPEN_O_DIRECT : 0;
    f |= (flags & O_TRUNC) ? TC_OPEN_TRUNC : 0;
    f |= (flags & (O_SYNC | O_DSYNC)) ? TC_OPEN_SYNC : 0;
    return f;
}

static uint32_t file_flags(const struct fop *op)
{
    uint32_t f = open_flags((int)op->flags);

    return f | ((f & TC_OPEN_WRITE) && write_origin_is_hidden(op) ? TC_OPEN_UNSEEN : 0u);
}

static void fill_open(struct fuse_file_info *fi, const struct fop *op)
{
    *fi = (struct fuse_file_info){.flags = (int)op->flags, .fh = tc_file_number(op->m->client, op->file, op->request)};
    /* The kernel would cache an append at its own idea of the end of the file (docs/internals/FUSE.md 3.3). */
    fi->direct_io = file_direct(op->file);
    /* A recall has already dropped stale pages. Dropping the others would make the caller wait uninterruptibly for readers (3.1). */
    fi->keep_cache = true;
    /* The daemon could not exit if one of its own descriptors needed a FLUSH. */
    fi->noflush = page_writeback_is_caller(op->m, op->tid);
}

static void privileges_cleared(void *arg, int status, const struct tc_entry *e TC_UNUSED)
{
    struct fop *op = arg;
    uint32_t deleter = op->flags & O_TRUNC ? caller_of(op->req).uid : ID_UNKNOWN;

    if (status < 0)
        op->opened(op, status, NULL);
    else
        op->call = tc_open_as(op->m->client, op->ino, file_flags(op), deleter, &op->file, op->opened, op);
}

/* Opens op->ino. With @clear_privileges, the file first loses its setuid and setgid bits, because it is being truncated. */
static void open_existing(struct fop *op, bool clear_privileges, tc_entry_fn *opened)
{
    op->opened = opened;
    if (clear_privileges)
        op->call = tc_setattr(op->m->client, &(struct setattr_req){.ino = op->ino, .mask = SET_KILL_PRIV}, privileges_cleared, op);
    else
        privileges_cleared(op, 0, NULL);
}

/* ---- OPEN ---- */

static void reply_open(void *arg, int status, const struct tc_entry *e TC_UNUSED)
{
    struct fop *op = arg;
    struct fuse_file_info fi;

    if (status < 0) {
        /* If the file was deleted after its lookup, the kernel walks the path again, because another file may have that name. */
        fuse_reply_err(op->req, walk_errno(op, status == -TC_E_NOENT ? -TC_E_STALE : status));
    } else {
        fill_open(&fi, op);
        if (op->flags & O_TRUNC)
            read_order_truncated(op->m, op->ino, 0);
        if (fuse_reply_open(op->req, &fi) != 0)
            tc_release(op->m->client, op->file);
    }
    lookup_release(op->m, op);
    fop_end(op);
}

static void op_open(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    struct fop *op = fop_new(req, ino);

    op->flags = (uint32_t)fi->flags;
    open_existing(op, RAW_FIELD(op->m, struct fuse_open_in, open_flags) & FUSE_OPEN_KILL_SUIDGID, reply_open);
}

/* ---- CREATE ---- */

struct create {
    uint64_t dir;
    uint32_t mode;
    bool clear_privileges;
    struct attr found; /* another client's file; unless its number is 0, we hold the reference from its lookup */
};

static void create_start(struct fop *op);

static void reply_create(struct fop *op, const struct tc_entry *e)
{
    const struct create *c = op->state;
    struct fuse_entry_param ep;
    struct fuse_file_info fi;

    (void)tc_dentry_given(op->m->client, e->ino, c->dir, op->name, !c->found.ino);
    mount_entry(op->m, e, &ep);
    if (!e->fresh)
        ep.attr_timeout = 0.0; /* The kernel does not check these attributes against intervening notifications. */
    fill_open(&fi, op);
    if (fuse_reply_create(op->req, &ep, &fi) != 0) {
        tc_release(op->m->client, op->file);
        tc_forget(op->m->client, e->ino, 1);
    }
    fop_end(op);
}

/* The existing file will not be opened. CHANGED becomes ESTALE, after which the kernel looks the name up and decides for itself. */
static void existing_failed(struct fop *op, int status)
{
    struct create *c = op->state;

    tc_forget(op->m->client, c->found.ino, 1);
    c->found.ino = 0;
    if ((status == -TC_E_NOENT || status == -TC_E_STALE) && fop_may_retry(op))
        create_start(op);
    else
        reply_status(op, status);
}

static void existing_opened(void *arg, int status, const struct tc_entry *e)
{
    struct fop *op = arg;

    if (status < 0) {
        existing_failed(op, status);
        return;
    }
    if (op->flags & O_TRUNC)
        read_order_truncated(op->m, op->ino, 0);
    reply_create(op, e);
}

static void existing_checked(struct fop *op, int status, enum search verdict)
{
    const struct create *c = op->state;

    if (status < 0 || verdict != SEARCH_ALLOWED) {
        existing_failed(op, status < 0 ? status : verdict == SEARCH_DENIED ? -TC_E_ACCES : -TC_E_CHANGED);
        return;
    }
    op->ino = c->found.ino;
    open_existing(op, c->clear_privileges, existing_opened);
}

/* Whether the sysctl fs.protected_regular forbids @uid, who may be root, to open @file with O_CREAT. */
static bool is_protected(const struct attr *dir, const struct attr *file, uint32_t uid)
{
    char level = '2'; /* Assume the strictest setting if it cannot be read. */
    int fd;

    if (!(dir->mode & S_ISVTX) || file->uid == uid || file->uid == dir->uid)
        return false;
    fd = open("/proc/sys/fs/protected_regular", O_RDONLY | O_CLOEXEC);
    if (fd >= 0) {
        (void)!read(fd, &level, 1);
        (void)close(fd);
    }
    return (level >= '1' && (dir->mode & S_IWOTH)) || (level >= '2' && (dir->mode & S_IWGRP));
}

static void directory_loaded(void *arg, int status, const struct tc_entry *dir)
{
    struct fop *op = arg;
    const struct create *c = op->state;
    uint32_t flags = open_flags((int)op->flags);
    uint32_t want = (flags & TC_OPEN_READ ? R_OK : 0u) | (flags & (TC_OPEN_WRITE | TC_OPEN_TRUNC) ? W_OK : 0u);

    if (status == 0 && is_protected(&dir->attr, &c->found, fuse_req_ctx(op->req)->uid))
        status = -TC_E_ACCES;
    if (status < 0)
        existing_failed(op, status);
    else
        access_check(op, &c->found, want, existing_checked);
}

static void existing_found(void *arg, int status, const struct tc_entry *e)
{
    struct fop *op = arg;
    struct create *c = op->state;

    if (status == 0) {
        c->found = e->attr;
        status = S_ISREG(e->attr.mode) ? 0 : S_ISDIR(e->attr.mode) ? -TC_E_ISDIR : -TC_E_CHANGED;
    }
    if (status < 0)
        existing_failed(op, status);
    else
        op->call = tc_getattr(op->m->client, c->dir, directory_loaded, op);
}

static void created(void *arg, int status, const struct tc_entry *e)
{
    struct fop *op = arg;

    if (status == -TC_E_EXIST && !(op->flags & O_EXCL)) {
        op->call = tc_lookup(op->m->client, op->ino, op->name, existing_found, op);
    } else if (status < 0) {
        reply_status(op, status);
    } else {
        op->file = tc_file_new(op->m->client, e->ino, file_flags(op));
        reply_create(op, e);
    }
}

static void create_start(struct fop *op)
{
    const struct create *c = op->state;
    struct tc_cred cred = cred_of(op->req);

    op->ino = c->dir;
    op->call = tc_make(op->m->client, c->dir, op->name, c->mode, 0, NULL, &cred, true, created, op);
}

static void op_create(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode, struct fuse_file_info *fi)
{
    struct fop *op = fop_new(req, parent);
    struct create *c = op->state = tc_malloc(sizeof(*c));

    *c = (struct create){.dir = op->ino, .mode = (mode & 07777) | S_IFREG,
                         .clear_privileges = RAW_FIELD(op->m, struct fuse_create_in, open_flags) & FUSE_OPEN_KILL_SUIDGID};
    op->free_state = free;
    op->flags = (uint32_t)fi->flags;
    op->name = name;
    create_start(op);
}

void open_set_ops(struct fuse_lowlevel_ops *ops)
{
    ops->open = op_open;
    ops->create = op_create;
}
