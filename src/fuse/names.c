/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Names and attributes: each handler starts one client call, its callback replies. Permission checks are the
 * kernel's (default_permissions).
 */
#include "fuse/fuse_internal.h"

#include <inttypes.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "client/mapped_stores.h"
#include "control/control.h"
#include "fuse/caller/caller.h"
#include "fuse/caller/confine.h"
#include "fuse/caller/guarded_ops.h"
#include "fuse/caller/write_origin.h"
#include "fuse/dentries/dentry_expiry.h"
#include "fuse/dentries/snapshot_nodes.h"
#include "fuse/pages/page_writeback.h"
#include "fuse/pages/pinned_pages.h"
#include "fuse/xattr_limit.h"
#include "namespace/s3_access.h"
#include "namespace/xattr_cache.h"

#define TRUNCATION_RETRY_NS (NS_PER_MS / 10)

/* An entry with a reference counted by the kernel: given back if the reply does not arrive. @cacheable: its attributes. */
void answer_entry(struct fop *op, int status, const struct tc_entry *e, bool cacheable)
{
    struct tc_mount *m = op->m;
    struct fuse_entry_param ep = {0};

    if (status < 0) {
        fuse_reply_err(op->req, walk_errno(op, status));
    } else {
        mount_entry(m, e, &ep);
        view_node(op->node, e, &ep);
        if (!cacheable)
            ep.attr_timeout = 0.0;
        if (ep.entry_timeout > 0.0 && op->found) /* Only a LOOKUP may come without the directory's lock. */
            expire_renewed(m, op->tid, op->ino);
        if (fuse_reply_entry(op->req, &ep) != 0)
            tc_forget(m->client, e->ino, 1);
    }
    fop_end(op);
}

static void reply_entry(void *arg, int status, const struct tc_entry *e)
{
    struct fop *op = arg;

    if (status == 0 && op->name)
        (void)tc_dentry_given(op->m->client, e->ino, op->ino, op->name, true);
    answer_entry(op, status, e, true);
}

/* Of an inode that the kernel may know: it takes the attributes of this answer whatever it was told meanwhile, so they
 * may not last. */
static void reply_link(void *arg, int status, const struct tc_entry *e)
{
    struct fop *op = arg;

    if (status == 0) /* It has several dentries now. */
        (void)tc_dentry_given(op->m->client, e->ino, 0, "", false);
    answer_entry(op, status, e, false);
}

static void answer_attr(struct fop *op, int status, const struct tc_entry *e, bool cacheable)
{
    struct stat st;

    if (status < 0) {
        fuse_reply_err(op->req, walk_inode_errno(op, status));
    } else {
        mount_attr(op->m, &e->attr, &st);
        fuse_reply_attr(op->req, &st, cacheable ? mount_timeout(op->m, e->attr_until) : 0.0);
    }
    fop_end(op);
}

static void reply_attr(void *arg, int status, const struct tc_entry *e)
{
    if (status < 0 || !view_getattr(arg, e))
        answer_attr(arg, status, e, true);
}

/* Here it does the same. */
static void reply_setattr(void *arg, int status, const struct tc_entry *e)
{
    struct fop *op = arg;

    if (status == 0 && op->truncates)
        read_order_truncated(op->m, op->ino, e->attr.size);
    answer_attr(arg, status, e, false);
}

static void op_forget(fuse_req_t req, fuse_ino_t ino, uint64_t n)
{
    struct tc_mount *m = mount_of(req);

    tc_forget(m->client, ino_of(m, ino), n);
    fuse_reply_none(req);
}

#define FORGETS_AT_ONCE 4096U /* When the kernel shrinks its caches, one request can have 65,000. */

static void op_forget_multi(fuse_req_t req, size_t count, struct fuse_forget_data *forgets)
{
    struct tc_mount *m = mount_of(req);

    for (size_t i = 0; i < count; i++)
        (i < FORGETS_AT_ONCE ? tc_forget : tc_forget_later)(m->client, ino_of(m, forgets[i].ino), forgets[i].nlookup);
    fuse_reply_none(req);
}

static void op_getattr(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi TC_UNUSED)
{
    struct fop *op;

    if (size_getattr(req, ino_of(mount_of(req), ino)))
        return;
    op = fop_new(req, ino);
    if (!walk_getattr(op)) {
        fuse_reply_err(req, ESTALE);
        fop_end(op);
        return;
    }
    if (op->tid && op->tid == op->m->last_write.tid && op->ino == op->m->last_write.ino)
        tc_size_written(op->m->client, op->ino, op->m->last_write.end);
    op->kind = FOP_GETATTR;
    attr_begin(op);
    op->call = tc_getattr_for_kernel(op->m->client, op->ino, reply_attr, op);
}

/* Kept are nanoseconds from 1970 to 2554: what lies outside becomes the nearest, as on other filesystems. */
static uint64_t to_ns(struct timespec ts)
{
    if (ts.tv_sec < 0)
        return 0;
    if ((uint64_t)ts.tv_sec >= UINT64_MAX / NS_PER_S)
        return UINT64_MAX / NS_PER_S * NS_PER_S;
    return (uint64_t)ts.tv_sec * NS_PER_S + (uint64_t)ts.tv_nsec;
}

static void setattr_start(struct fop *op, const struct setattr_req *set)
{
    if (op->truncates && invalidation_refuses_truncation(op->m, op->ino))
        reply_status(op, -TC_E_INTR);
    else if (set->mask == 0) /* only ctime: nothing of it is the caller's to set */
        op->call = tc_getattr(op->m->client, op->ino, reply_setattr, op);
    else if (op->file && (set->mask & ~(uint32_t)SET_KILL_PRIV) == SET_SIZE)
        truncate_or_undo(op, set, reply_setattr);
    else
        guarded_setattr(op, set, reply_setattr);
}

/* A truncation that waits for the replies to direct READs (docs/internals/FUSE.md 3.2.1). */
struct waiting_truncation {
    struct setattr_req set;
    uint64_t arrived_at;
};

static void truncation_retry(struct env_timer *timer)
{
    struct fop *op = container_of(timer, struct fop, timer);
    struct waiting_truncation w = *(struct waiting_truncation *)op->state;
    struct tc_mount *m = op->m;

    if (!pinned_resize_may_start(m, op->ino, w.arrived_at)) {
        env_timer_set(m->env, timer, env_now(m->env) + MAX(TRUNCATION_RETRY_NS, (env_now(m->env) - w.arrived_at) / 4));
        return;
    }
    free(TAKE(op->state));
    tc_on_behalf(m->client, op->request);
    setattr_start(op, &w.set);
    tc_on_behalf(m->client, 0);
}

static void truncation_start(struct fop *op, const struct setattr_req *set)
{
    uint64_t now = env_now(op->m->env);
    struct waiting_truncation *w;

    if (pinned_resize_may_start(op->m, op->ino, now)) {
        setattr_start(op, set);
        return;
    }
    op->state = w = tc_malloc(sizeof(*w));
    *w = (struct waiting_truncation){*set, now};
    op->free_state = free;
    op->timer.fn = truncation_retry;
    env_timer_set(op->m->env, &op->timer, now + TRUNCATION_RETRY_NS);
}

static void op_setattr(fuse_req_t req, fuse_ino_t ino, struct stat *st, int to_set, struct fuse_file_info *fi)
{
    static const struct {
        int fuse;
        uint32_t ours;
    } masks[] = {
        {FUSE_SET_ATTR_MODE, SET_MODE},   {FUSE_SET_ATTR_UID, SET_UID},
        {FUSE_SET_ATTR_GID, SET_GID},     {FUSE_SET_ATTR_SIZE, SET_SIZE},
        {FUSE_SET_ATTR_ATIME, SET_ATIME}, {FUSE_SET_ATTR_ATIME_NOW, SET_ATIME_NOW},
        {FUSE_SET_ATTR_MTIME, SET_MTIME}, {FUSE_SET_ATTR_MTIME_NOW, SET_MTIME_NOW},
    };
    struct fop *op = fop_new(req, ino);
    struct setattr_req set = {.ino = op->ino,
                              .mode = st->st_mode,
                              .uid = st->st_uid,
                              .gid = st->st_gid,
                              .size = (uint64_t)st->st_size,
                              .atime = to_ns(st->st_atim),
                              .mtime = to_ns(st->st_mtim)};

    for (size_t i = 0; i < ARRAY_SIZE(masks); i++)
        set.mask |= (to_set & masks[i].fuse) ? masks[i].ours : 0;
    if (set.mask & SET_ATIME_NOW)
        set.mask &= ~(uint32_t)SET_ATIME;
    if (set.mask & SET_MTIME_NOW)
        set.mask &= ~(uint32_t)SET_MTIME;
    if (RAW_FIELD(op->m, struct fuse_setattr_in, valid) & FATTR_KILL_SUIDGID)
        set.mask |= SET_KILL_PRIV;
    op->file = fi && (set.mask & SET_SIZE) ? tc_file_of(op->m->client, fi->fh) : NULL;
    op->truncates = set.mask & SET_SIZE;
    op->restored = op->m->handling_restored;
    if (op->truncates && set.size == 0) {
        set.deleter.uid = caller_of(req).uid;
        set.has_deleter = set.deleter.uid != ID_UNKNOWN;
    }
    if (op->truncates)
        truncation_start(op, &set);
    else
        setattr_start(op, &set);
}

static void reply_link_target(void *arg, int status, const void *data, size_t len)
{
    struct fop *op = arg;
    struct iovec iov = {(void *)(uintptr_t)data, len};

    if (status < 0)
        fuse_reply_err(op->req, walk_inode_errno(op, status));
    else
        fuse_reply_iov(op->req, &iov, 1);
    fop_end(op);
}

static void op_readlink(fuse_req_t req, fuse_ino_t ino)
{
    struct fop *op = fop_new(req, ino);

    op->call = tc_readlink(op->m->client, op->ino, reply_link_target, op);
}

static void make(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode, dev_t rdev, const char *target)
{
    struct fop *op = fop_new(req, parent);
    struct tc_cred cred = cred_of(req);

    op->name = name;
    op->call = tc_make(op->m->client, op->ino, name, mode, rdev, target, &cred, true, reply_entry, op);
}

static void op_mknod(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode, dev_t rdev)
{
    make(req, parent, name, (mode & S_IFMT) ? mode : mode | S_IFREG, rdev, NULL);
}

static void reply_snapshot(void *arg, int status, const struct tc_entry *e)
{
    answer_entry(arg, status, e, true);
}

static void snapshot_start(void *arg, int status)
{
    struct fop *op = arg;

    if (status < 0)
        reply_status(op, status);
    else
        op->call = tc_snapshot(op->m->client, op->ino, op->name, op->uid, reply_snapshot, op);
}

static void op_mkdir(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode)
{
    uint32_t uid = tc_is_snapshots(parent) ? caller_uid_for_servers(req) : ID_UNKNOWN;
    struct fop *op;

    if (tc_is_snapshots(parent) && (uid == ID_UNKNOWN || confine_is_restricted(req, parent) || view_mkdir_is_copy(req, name))) {
        fuse_reply_err(req, EPERM);
        return;
    }
    if (tc_is_snapshots(parent)) {
        op = fop_new(req, parent);
        op->name = name;
        op->uid = uid;
        op->call = tc_collect_all_stores(op->m->client, snapshot_start, op);
        if (!op->call)
            snapshot_start(op, 0);
        return;
    }
    make(req, parent, name, (mode & ~(mode_t)S_IFMT) | S_IFDIR, 0, NULL);
}

static void op_symlink(fuse_req_t req, const char *target, fuse_ino_t parent, const char *name)
{
    make(req, parent, name, S_IFLNK | 0777, 0, target);
}

static void op_unlink(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    guarded_unlink(fop_new(req, parent), name, false);
}

static void op_rmdir(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    uint32_t uid = tc_is_snapshots(parent) ? caller_uid_for_servers(req) : ID_UNKNOWN;
    struct fop *op;

    if (tc_is_snapshots(parent) && (uid == ID_UNKNOWN || confine_is_restricted(req, parent))) {
        fuse_reply_err(req, EPERM);
        return;
    }
    op = fop_new(req, parent);
    if (tc_is_snapshots(parent))
        op->call = tc_snapshot_remove(op->m->client, op->ino, name, uid, reply_status, op);
    else
        guarded_unlink(op, name, true);
}

static void op_rename(fuse_req_t req, fuse_ino_t parent, const char *name, fuse_ino_t new_parent,
                      const char *new_name, unsigned flags)
{
    struct fop *op;

    if (flags & ~3u) { /* RENAME_NOREPLACE 1, RENAME_EXCHANGE 2: as on the wire */
        fuse_reply_err(req, EINVAL);
        return;
    }
    if (is_stand_in(parent) || is_stand_in(new_parent)) {
        fuse_reply_err(req, ESTALE);
        return;
    }
    op = fop_new(req, parent);
    walk_over(op);
    guarded_rename(op, name, ino_of(op->m, new_parent), new_name, flags);
}

static void op_link(fuse_req_t req, fuse_ino_t ino, fuse_ino_t parent, const char *name)
{
    struct fop *op = fop_new(req, ino);

    op->call = tc_link(op->m->client, op->ino, ino_of(op->m, parent), name, reply_link, op);
}

/* ---- directories: offsets are the client's cookies; "." and ".." come from it, too ---- */

struct dir_fill {
    struct fop *op;
    char *buf;
    size_t used;
};

static bool fill(struct dir_fill *d, const char *name, uint64_t ino, uint32_t mode, uint64_t next,
                 const struct tc_entry *e)
{
    struct fop *op = d->op;
    struct fuse_entry_param ep = {0};
    size_t need;

    if (!op->plus) {
        struct stat st = {.st_ino = ino, .st_mode = mode};

        need = fuse_add_direntry(op->req, d->buf + d->used, op->size - d->used, name, &st, (off_t)next);
    } else if (fuse_add_direntry_plus(op->req, NULL, 0, name, NULL, 0) > op->size - d->used) {
        return false; /* Nothing may be recorded about an entry that the kernel will not see. */
    } else {
        if (e) {
            guarded_told_name(op->m, op->ino, name, ino);
            (void)tc_dentry_given(op->m->client, ino, op->ino, name, false);
            mount_entry(op->m, e, &ep);
            view_node(op->node, e, &ep);
        } else {
            ep.attr.st_ino = ino; /* node id 0: the kernel looks it up when it needs to */
            ep.attr.st_mode = mode;
        }
        need = fuse_add_direntry_plus(op->req, d->buf + d->used, op->size - d->used, name, &ep, (off_t)next);
    }
    if (need > op->size - d->used)
        return false;
    d->used += need;
    return true;
}

static void reply_dir(void *arg, int status, const struct tc_dirent *entries, unsigned n, bool eof TC_UNUSED)
{
    struct fop *op = arg;
    struct tc_mount *m = op->m;
    struct dir_fill d = {.op = op};
    char name[256];
    unsigned fitted = 0;
    bool room = true;

    if (status < 0) {
        reply_status(op, status);
        return;
    }
    d.buf = tc_malloc(op->size);
    for (unsigned i = 0; i < n; i++) {
        const struct tc_dirent *de = &entries[i];

        if (room) {
            ASSERT(de->name.n < sizeof(name));
            memcpy(name, de->name.p, de->name.n);
            name[de->name.n] = 0;
            room = fill(&d, name, de->ino, de->mode, de->cookie, de->entry);
            fitted += room;
        }
        if (!room && de->entry && op->plus)
            tc_forget(m->client, de->ino, 1); /* counted, but it did not fit */
    }
    if (fuse_reply_buf(op->req, d.buf, d.used) != 0 && op->plus) {
        for (unsigned i = 0; i < fitted; i++) {
            if (entries[i].entry)
                tc_forget(m->client, entries[i].ino, 1); /* the reader is gone */
        }
    }
    free(d.buf);
    fop_end(op);
}

static void readdir_common(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off, bool plus)
{
    struct fop *op = fop_new(req, ino);
    unsigned max = (unsigned)(MIN(size, FUSE_IO_MAX) / (plus ? 160 : 32)) + 1;

    op->size = MIN(size, FUSE_IO_MAX);
    op->off = (uint64_t)off;
    op->plus = plus;
    /* Only a LOOKUP gives a snapshot its node ID. */
    op->call = tc_readdir(op->m->client, op->ino, op->off, max, plus && !tc_is_snapshots(op->ino), reply_dir, op);
}

static void op_readdir(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off, struct fuse_file_info *fi TC_UNUSED)
{
    readdir_common(req, ino, size, off, false);
}

static void op_readdirplus(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off,
                           struct fuse_file_info *fi TC_UNUSED)
{
    readdir_common(req, ino, size, off, true);
}

static void op_opendir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    struct tc_mount *m = mount_of(req);

    if (is_stand_in(ino)) { /* Invalidations would not reach the entries of its listing. */
        fuse_reply_err(req, ESTALE);
        return;
    }
    if (page_writeback_opendir(req, fi))
        return;
    tc_dir_open(m->client, ino_of(m, ino));
    fi->fh = tc_dir_number(m->client, ino_of(m, ino), m->handling);
    if (fuse_reply_open(req, fi) != 0 && tc_dir_end(m->client, fi->fh)) /* interrupted: there will be no releasedir */
        tc_dir_close(m->client, ino_of(m, ino));
}

static void op_releasedir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    struct tc_mount *m = mount_of(req);

    if (page_writeback_releasedir(req, fi))
        return;
    if (tc_dir_end(m->client, fi->fh))
        tc_dir_close(m->client, ino_of(m, ino));
    fuse_reply_err(req, 0);
}

static void op_fsyncdir(fuse_req_t req, fuse_ino_t ino, int datasync TC_UNUSED, struct fuse_file_info *fi TC_UNUSED)
{
    struct fop *op = fop_new(req, ino);

    op->call = tc_fsync_dir(op->m->client, op->ino, reply_status, op);
}

static void reply_statfs(void *arg, int status, const struct statfs_res *res)
{
    struct fop *op = arg;

    if (status < 0) {
        fuse_reply_err(op->req, tc_error_to_errno(status));
    } else {
        uint64_t files_left = res->inodes_max ? res->inodes_max - MIN(res->inodes_max, res->inodes) : TERCET_FILES_UNLIMITED;
        struct statvfs st = {.f_bsize = BLOCK_SIZE,
                             .f_frsize = BLOCK_SIZE,
                             .f_blocks = res->bytes_total / BLOCK_SIZE,
                             /* df derives the usage from f_bfree. Less is available if a quota exceeds the free space. */
                             .f_bfree = (res->bytes_total - MIN(res->bytes_total, res->bytes_used)) / BLOCK_SIZE,
                             .f_bavail = res->bytes_free / BLOCK_SIZE,
                             .f_files = res->inodes + files_left,
                             .f_ffree = files_left,
                             .f_favail = files_left,
                             .f_namemax = 255};

        fuse_reply_statfs(op->req, &st);
    }
    fop_end(op);
}

static void op_statfs(fuse_req_t req, fuse_ino_t ino)
{
    struct fop *op = fop_new(req, ino);

    op->call = tc_statfs(op->m->client, op->ino, reply_statfs, op);
}

/* ---- extended attributes ---- */

static bool is_acl(const char *name)
{
    return strcmp(name, "system.posix_acl_access") == 0 || strcmp(name, "system.posix_acl_default") == 0;
}

/* The namespaces of xattr(7), the kernel has checked who may; others are no more known here than anywhere. */
static int xattr_name_errno(const char *name)
{
    static const char *const spaces[] = {"user.", "trusted.", "security."};

    for (size_t n = 0; n < ARRAY_SIZE(spaces); n++) {
        if (strncmp(name, spaces[n], strlen(spaces[n])) == 0)
            return name[strlen(spaces[n])] ? 0 : EINVAL;
    }
    return is_acl(name) ? 0 : EOPNOTSUPP;
}

/* Answers the request if no attribute can have that name. */
static bool xattr_name_refused(fuse_req_t req, const char *name)
{
    int err = xattr_name_errno(name);

    if (err)
        fuse_reply_err(req, err);
    return err != 0;
}

static void reply_xattr(void *arg, int status, const void *data, size_t len)
{
    struct fop *op = arg;

    if (status < 0)
        fuse_reply_err(op->req, walk_inode_errno(op, status));
    else if (op->size == 0)
        fuse_reply_xattr(op->req, len);
    else if (len > op->size)
        fuse_reply_err(op->req, ERANGE);
    else
        fuse_reply_buf(op->req, data, len);
    fop_end(op);
}

/* `ls -l` asks it of every file, and no more of the mount once it is told that there are no such labels. */
static void reply_label(void *arg, int status, const void *data, size_t len)
{
    reply_xattr(arg, status == -TC_E_NODATA ? -TC_E_OPNOTSUPP : status, data, len);
}

static void reply_absence(void *arg, int status, const struct tc_entry *entry)
{
    const struct attr *a = status < 0 ? NULL : &entry->attr;
    char text[XATTR_S3_ABSENCE_SIZE];
    const int n = a ? snprintf(text, sizeof text, "%" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64, a->absent_from,
                               a->absent_to, a->btime, a->named, a->entered, a->lost_from)
                    : 0;

    reply_xattr(arg, status, text, (size_t)n);
}

static void op_getxattr(fuse_req_t req, fuse_ino_t ino, const char *name, size_t size)
{
    struct fop *op;

    if (strcmp(name, TERCET_XATTR_CLUSTER) == 0) {
        cluster_info_reply(req, size);
        return;
    }
    if (strcmp(name, XATTR_S3_ABSENCE) == 0) {
        op = fop_new(req, ino);
        op->size = size;
        op->call = tc_getattr(op->m->client, op->ino, reply_absence, op);
        return;
    }
    name = s3_xattr_unalias(name);
    if (xattr_name_refused(req, name)) /* This includes LINEAGE_XATTR, which describes directories that the caller may not reach. */
        return;
    op = fop_new(req, ino);
    op->size = size;
    op->call = tc_getxattr_for_kernel(op->m->client, op->ino, name, strcmp(name, "security.selinux") == 0 ? reply_label : reply_xattr, op);
}

/* xattr(7): names of "trusted." are for root's eyes; others could not read what they list. */
static void reply_list(void *arg, int status, const void *data, size_t len)
{
    struct fop *op = arg;
    const char *names = data;
    char *shown;
    size_t n = 0;
    bool is_root;

    if (status < 0 || len == 0 || !memmem(data, len, "trusted.", 8)) {
        reply_xattr(arg, status, data, len);
        return;
    }
    is_root = caller_is_root(caller_of(op->req));
    shown = tc_malloc(len);
    for (size_t at = 0, size; at < len; at += size) {
        size = strnlen(names + at, len - at - 1) + 1;
        if (is_root ? !xattr_is_s3_seal(names + at) : strncmp(names + at, "trusted.", 8) != 0) {
            memcpy(shown + n, names + at, size);
            n += size;
        }
    }
    reply_xattr(arg, status, shown, n);
    free(shown);
}

static void op_listxattr(fuse_req_t req, fuse_ino_t ino, size_t size)
{
    struct fop *op = fop_new(req, ino);

    op->size = size;
    op->call = tc_listxattr(op->m->client, op->ino, reply_list, op);
}

static void set_xattr(struct fop *op, const char *name, const void *value, size_t size, uint32_t flags)
{
    if (is_acl(name))
        guarded_acl(op, name, value, size, flags, reply_status);
    else
        op->call = tc_setxattr(op->m->client, op->ino, name, value, size, flags, reply_status, op);
}

static void op_setxattr(fuse_req_t req, fuse_ino_t ino, const char *name, const char *value, size_t size, int flags)
{
    uint32_t ours = (uint32_t)flags | (is_acl(name) && mount_of(req)->kill_sgid ? TC_XATTR_KILL_SGID : 0);

    if (xattr_name_refused(req, name))
        return;
    if (mount_of(req)->restrict_containers)
        xattr_limit_check(fop_new(req, ino), name, value, size, ours, set_xattr);
    else
        set_xattr(fop_new(req, ino), name, value, size, ours);
}

/* To remove an ACL that is not there is no error. */
static void reply_removed_acl(void *arg, int status)
{
    reply_status(arg, status == -TC_E_NODATA ? 0 : status);
}

static void op_removexattr(fuse_req_t req, fuse_ino_t ino, const char *name)
{
    struct fop *op;

    if (xattr_name_refused(req, name))
        return;
    op = fop_new(req, ino);
    if (is_acl(name))
        guarded_acl(op, name, NULL, 0, 0, reply_removed_acl);
    else
        op->call = tc_removexattr(op->m->client, op->ino, name, reply_status, op);
}

void names_set_ops(struct fuse_lowlevel_ops *ops)
{
    ops->lookup = op_lookup;
    ops->forget = op_forget;
    ops->forget_multi = op_forget_multi;
    ops->getattr = op_getattr;
    ops->setattr = op_setattr;
    ops->readlink = op_readlink;
    ops->mknod = op_mknod;
    ops->mkdir = op_mkdir;
    ops->symlink = op_symlink;
    ops->unlink = op_unlink;
    ops->rmdir = op_rmdir;
    ops->rename = op_rename;
    ops->link = op_link;
    ops->opendir = op_opendir;
    ops->readdir = op_readdir;
    ops->readdirplus = op_readdirplus;
    ops->releasedir = op_releasedir;
    ops->fsyncdir = op_fsyncdir;
    ops->statfs = op_statfs;
    ops->getxattr = op_getxattr;
    ops->listxattr = op_listxattr;
    ops->setxattr = op_setxattr;
    ops->removexattr = op_removexattr;
}
