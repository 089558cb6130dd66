/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Open files: data requests in, client calls out. A large WRITE's receive buffer is handed on, not copied.
 */
#include "fuse/fuse_internal.h"

#include <fcntl.h>
#include <linux/falloc.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/mapped_stores.h"
#include "client/unsaved.h"
#include "common/host/takeover_memory.h"
#include "fuse/caller/caller.h"
#include "fuse/caller/proc.h"
#include "fuse/pages/last_page.h"
#include "fuse/pages/pinned_pages.h"
#include "fuse/pages/truncation.h"

/* NULL: it is closed, as another process has done before it could say so; @req is answered. */
static struct tc_file *file_of(fuse_req_t req, const struct fuse_file_info *fi)
{
    struct tc_file *f = tc_file_of(mount_of(req)->client, fi->fh);

    if (!f)
        fuse_reply_err(req, EBADF);
    return f;
}

/* ---- read, write ---- */

static void nothing(void *arg TC_UNUSED)
{
}

static void read_go(struct fop *op);

/* A READ beyond the end of a local truncate. Until the kernel has the new size, an empty answer would be read as zeros. */
struct cut_read {
    struct fop *op; /* NULL: it has been answered */
};

static void cut_read_answer(void *arg, bool lags TC_UNUSED)
{
    struct fop *op = TAKE(((struct cut_read *)arg)->op);

    if (!op)
        return;
    fuse_reply_buf(op->req, NULL, 0);
    fop_end(op);
}

static void cut_read_done(void *arg, bool timed_out TC_UNUSED)
{
    cut_read_answer(arg, false);
    free(arg);
}

static void reply_read(void *arg, int status, const struct iovec *iov, int n_iov, size_t len)
{
    struct fop *op = arg;
    struct tc_call *call = TAKE(op->call);

    if (status == 0 && op->overtaken) {
        read_go(op);
        return;
    }
    if (status == -TC_E_CANCELLED && op->cut) {
        struct cut_read *cut = tc_malloc(sizeof(*cut));

        cut->op = op;
        size_update(op->m, op->ino, TC_SIZE_SHRINKS, cut_read_answer, cut_read_done, cut);
        return;
    }
    op->m->bulk_read = status == 0 ? call : NULL;
    if (status < 0)
        fuse_reply_err(op->req, tc_error_to_errno(status));
    else
        fuse_reply_iov(op->req, iov, n_iov);
    op->m->bulk_read = NULL;
    last_page_read(op, len);
    fop_end(op);
}

static void read_go(struct fop *op)
{
    if (op->paged && read_order_wait(op, read_go))
        return;
    op->call = tc_read(op->m->client, op->file, op->off, op->len, reply_read, op);
}

/* Its pages may be in the kernel's cache from now on. */
static void note_pages(struct tc_mount *m, uint64_t ino)
{
    uint64_t other = takeover_mem_note(m->keep, ino);

    tc_set_paged(m->client, ino, true);
    if (other) /* there is no room for both notes: nothing of that one is to be known any more */
        invalidate_inode(m, other, 0, UINT64_MAX, nothing, NULL);
}

static void op_read(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off, struct fuse_file_info *fi)
{
    struct tc_file *f = file_of(req, fi);
    struct fop *op;

    if (!f)
        return;
    op = fop_new(req, ino);
    op->off = (uint64_t)off;
    op->len = size;
    op->file = f;
    /* The kernel names a lock owner in direct I/O, and only there. */
    op->paged = !(RAW_FIELD(op->m, struct fuse_read_in, read_flags) & FUSE_READ_LOCKOWNER);
    if (op->paged) {
        op->kind = FOP_READ;
        op->restored = op->m->handling_restored;
        note_pages(op->m, op->ino);
        io_begin(op);
        tc_file_mapped(op->file);
    }
    read_go(op);
}

static void write_answer(struct fop *op)
{
    if (op->status < 0)
        fuse_reply_err(op->req, tc_error_to_errno(op->status));
    else
        fuse_reply_write(op->req, op->written);
    fop_end(op);
}

static void write_settled(struct fop *op);

static void write_settled_later(struct env_timer *t)
{
    write_settled(container_of(t, struct fop, timer));
}

static void write_settled(struct fop *op)
{
    /* The reply may raise the kernel's size above bytes that a late truncation has yet to zero. That waits for READs, so they go first. */
    if (!op->paged && truncation_is_late(op->m, op->ino)) {
        if (op->kind == FOP_WRITE)
            io_end(op);
        op->kind = FOP_PLAIN;
        op->timer.fn = write_settled_later;
        env_timer_set(op->m->env, &op->timer, env_now(op->m->env) + NS_PER_MS);
        return;
    }
    if (!op->direct || !attr_wait(op, write_answer))
        write_answer(op);
}

static void reply_synced(void *arg, int status)
{
    struct fop *op = arg;

    op->call = NULL;
    op->status = status;
    write_settled(op);
}

static void write_size_updated(void *arg, int status TC_UNUSED)
{
    struct fop *op = arg;

    op->call = NULL;
    if (op->append || op->went != op->off) /* The size may have been updated since the client ended the write. */
        tc_size_write_ended(op->m->client, op->ino);
    if (op->status == 0 && op->sync)
        op->call = tc_fsync(op->m->client, op->file, reply_synced, op);
    else
        write_settled(op);
}

static void write_pages_dropped(void *arg)
{
    struct fop *op = arg;
    uint32_t users = TC_OPEN_READ | (op->paged ? 0 : TC_OPEN_WRITE); /* A buffered write freezes the size, so an update would time out. */

    /* The kernel counts an append from its own end of the file, which another mount has moved, and undoes a failed one to that size. */
    if (op->went > op->off || (op->append && op->status < 0 && tc_append_missed_end(op->file)))
        op->call = tc_size_update(op->m->client, op->ino, users, write_size_updated, op);
    if (!op->call)
        write_size_updated(op, 0);
}

/*
 * The kernel copies a write into its pages before it sends the WRITE, and keeps them whatever the answer is. Unless all of the
 * bytes are in the file at that place, the pages are dropped before the caller continues.
 */
static void reply_write(void *arg, int status, size_t len, uint64_t off)
{
    struct fop *op = arg;
    uint64_t start, end;
    bool wrong_pages;

    op->call = NULL;
    op->status = status;
    op->went = status < 0 ? op->off : off;
    /* It goes elsewhere if O_APPEND was set by fcntl(). */
    wrong_pages = op->kind == FOP_WRITE && (status < 0 || len < op->len || op->went != op->off);
    start = MIN(op->zeroed, op->went);
    end = MAX(op->off, op->went) + op->len;
    op->written = len;
    if (op->paged && !wrong_pages)
        op->m->last_write = (struct buffered_write){op->tid, op->ino, op->off + len};
    if (wrong_pages || op->refilled)
        invalidate_inode(op->m, op->ino, start, end - start, write_pages_dropped, op);
    else
        write_pages_dropped(op);
}

/* The kernel turns a short answer to an O_DIRECT write into EIO when it has sent the write asynchronously, which we cannot see. */
static uint32_t write_flags(const struct fop *op, const struct fuse_file_info *fi, uint32_t raw)
{
    return (op->append ? TC_WRITE_APPEND : TC_WRITE_NO_APPEND) | (raw & FUSE_WRITE_KILL_SUIDGID ? TC_WRITE_KILL_PRIV : 0u) |
           (fi->flags & O_DIRECT ? 0u : TC_WRITE_PARTIAL) | (op->paged ? TC_WRITE_PAGED : TC_WRITE_DIRECT);
}

static void op_write(fuse_req_t req, fuse_ino_t ino, const char *data, size_t size, off_t off,
                     struct fuse_file_info *fi)
{
    struct tc_mount *m = mount_of(req);
    uint32_t raw = RAW_FIELD(m, struct fuse_write_in, write_flags);
    struct buf *b = m->request;
    size_t data_off = (size_t)((const uint8_t *)data - b->data);
    struct tc_file *f = file_of(req, fi);
    struct fop *op;

    if (!f)
        return;
    op = fop_new(req, ino);
    op->kind = FOP_WRITE;
    op->off = (uint64_t)off;
    op->len = size;
    op->file = f;
    op->append = (fi->flags & O_APPEND) && !fi->writepage;
    op->direct = !fi->writepage && (tc_file_flags(op->file) & TC_OPEN_APPEND);
    op->paged = !(raw & FUSE_WRITE_LOCKOWNER); /* as in op_read() */
    op->writeback = fi->writepage;
    /* The kernel has it synced afterwards, but not where its cache is passed by. One write may ask for it: RWF_DSYNC. */
    op->sync = file_direct(op->file) && !fi->writepage && (fi->flags & (O_DSYNC | O_SYNC)) &&
               !(tc_file_flags(op->file) & TC_OPEN_SYNC);
    op->zeroed = op->paged && !fi->writepage ? tc_size_before_write(f, op->off) : op->off;
    if (op->paged) {
        note_pages(m, op->ino);
        truncations_overtaken(m, op->ino, op->off + op->len);
    }
    if (op->writeback)
        pinned_file_written_back(m, op->ino);
    if (op->direct)
        op->kind = FOP_PLAIN; /* no page is locked under it; the client drops what others have cached there */
    else
        io_begin(op);
    if (fi->writepage)
        op->call = tc_write_mapped(m->client, op->ino, b, data_off, size, op->off, reply_write, op);
    else
        op->call = tc_write_with(m->client, op->file, b, data_off, size, op->off, write_flags(op, fi, raw), reply_write, op);
}

/* ---- the rest of an open file's life ---- */

/* The kernel also closes the files of a process that exits, such as its redirected output, and then drops the result. */
static void flush_done(void *arg, int status)
{
    struct fop *op = arg;

    if (status < 0 && !proc_goes_on(op->tid))
        unsaved_flush_unheard(op->file);
    reply_status(op, status);
}

static void flush_unlocked(void *arg, int status TC_UNUSED)
{
    struct fop *op = arg;

    op->call = tc_flush(op->m->client, op->file, flush_done, op);
}

/* A close: a process's range locks of the inode go with any (fcntl(2)). */
static void op_flush(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    struct file_lock all = {.owner = fi->lock_owner, .end = LOCK_END, .family = LOCK_RANGES, .type = LOCK_UNLOCK};
    struct tc_file *f = file_of(req, fi);
    struct fop *op;

    if (!f)
        return;
    op = fop_new(req, ino);
    op->file = f;
    if (tc_lock_held(op->file, all.owner, LOCK_RANGES))
        op->call = tc_lock(op->m->client, op->file, &all, false, flush_unlocked, op);
    else
        flush_unlocked(op, 0);
}

static void op_release(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    struct tc_file *f = file_of(req, fi);

    if (!f)
        return;
    tc_release(mount_of(req)->client, f);
    pinned_file_released(mount_of(req), ino_of(mount_of(req), ino));
    fuse_reply_err(req, 0);
}

static void op_fsync(fuse_req_t req, fuse_ino_t ino, int datasync TC_UNUSED, struct fuse_file_info *fi)
{
    struct tc_file *f = file_of(req, fi);
    struct fop *op = f ? fop_new(req, ino) : NULL;

    if (op)
        op->call = tc_fsync(op->m->client, f, reply_status, op);
}

static void size_updated(void *arg, int status TC_UNUSED)
{
    reply_status(arg, 0); /* The operation has taken effect, even if the wait for the size was interrupted. */
}

/* @users: as for tc_size_update(). */
static void reply_with_size(struct fop *op, int status, uint32_t users)
{
    op->call = status == 0 ? tc_size_update(op->m->client, op->ino, users, size_updated, op) : NULL;
    if (!op->call)
        reply_status(op, status);
}

/* The kernel will zero its pages from its old size on, where another client may have written. It accepts no smaller size meanwhile. */
static void reply_allocated(void *arg, int status)
{
    struct fop *op = arg;

    reply_with_size(op, status, tc_size_only_grows(op->file) ? TC_OPEN_READ : 0);
}

static void op_fallocate(fuse_req_t req, fuse_ino_t ino, int mode, off_t off, off_t len, struct fuse_file_info *fi)
{
    struct tc_file *f;
    uint32_t ours = 0, gid;
    struct fop *op;

    if (mode & ~(FALLOC_FL_KEEP_SIZE | FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE)) {
        fuse_reply_err(req, EOPNOTSUPP);
        return;
    }
    ours |= (mode & FALLOC_FL_KEEP_SIZE) ? TC_FALLOC_KEEP_SIZE : 0;
    ours |= (mode & FALLOC_FL_PUNCH_HOLE) ? TC_FALLOC_PUNCH : 0;
    ours |= (mode & FALLOC_FL_ZERO_RANGE) ? TC_FALLOC_ZERO : 0;
    ours |= caller_is_root(caller_of(req)) ? 0 : TC_FALLOC_KILL_PRIV; /* no flag says it here */
    f = file_of(req, fi);
    if (!f)
        return;
    if ((ours & TC_FALLOC_KILL_PRIV) && tc_file_setgid(f, &gid) && caller_outside_group(req, gid))
        ours |= TC_FALLOC_KILL_SGID;
    op = fop_new(req, ino);
    op->file = f;
    op->call = tc_fallocate(op->m->client, f, ours, (uint64_t)off, (uint64_t)len, reply_allocated, op);
}

static void reply_cloned(void *arg, int status, size_t len, uint64_t off TC_UNUSED)
{
    struct fop *op = arg;

    if (status < 0)
        fuse_reply_err(op->req, tc_error_to_errno(status));
    else
        fuse_reply_write(op->req, len);
    fop_end(op);
}

/* At EOPNOTSUPP the kernel copies the bytes itself. The answer's count has 32 bits. */
static void op_copy_file_range(fuse_req_t req, fuse_ino_t ino_in TC_UNUSED, off_t off_in, struct fuse_file_info *fi_in, fuse_ino_t ino,
                               off_t off, struct fuse_file_info *fi, size_t len, int flags)
{
    struct tc_file *from, *to;
    struct fop *op;

    /* A truncated clone retains all of its source's data, which no quota counts. Containers could fill the cluster that way. */
    if (off_in != off || flags || mount_of(req)->restrict_containers) {
        fuse_reply_err(req, EOPNOTSUPP);
        return;
    }
    from = file_of(req, fi_in);
    to = from ? file_of(req, fi) : NULL;
    if (!to)
        return;
    op = fop_new(req, ino);
    op->call = tc_clone(op->m->client, to, from, (uint64_t)off, MIN(len, (size_t)UINT32_MAX - (BLOCK_SIZE - 1)), reply_cloned, op);
}

static void reply_seek(void *arg, int status, uint64_t off)
{
    struct fop *op = arg;

    if (status < 0)
        fuse_reply_err(op->req, tc_error_to_errno(status));
    else
        fuse_reply_lseek(op->req, (off_t)off);
    fop_end(op);
}

static void seek_start(void *arg, int status)
{
    struct fop *op = arg;
    struct attr attr;

    if (status == -TC_E_OPNOTSUPP && tc_attr_known(op->m->client, op->ino, &attr)) /* Any hole may have been filled. */
        reply_seek(op, op->off < attr.size ? 0 : -TC_E_NXIO, op->flags == SEEK_HOLE ? attr.size : op->off);
    else if (status < 0)
        reply_status(op, status);
    else
        op->call = tc_seek(op->m->client, op->file, op->off, op->flags == SEEK_HOLE, reply_seek, op);
}

static void op_lseek(fuse_req_t req, fuse_ino_t ino, off_t off, int whence, struct fuse_file_info *fi)
{
    struct tc_file *f;
    struct fop *op;

    if (whence != SEEK_DATA && whence != SEEK_HOLE) {
        fuse_reply_err(req, EINVAL);
        return;
    }
    f = file_of(req, fi);
    if (!f)
        return;
    op = fop_new(req, ino);
    op->file = f;
    op->off = (uint64_t)off;
    op->flags = (uint32_t)whence;
    op->call = tc_collect_hole_stores(op->m->client, op->ino, op->off, seek_start, op);
    if (!op->call)
        seek_start(op, 0);
}

/* ---- locks ---- */

static struct file_lock range_of(const struct fuse_file_info *fi, const struct flock *fl)
{
    struct file_lock l = {.owner = fi->lock_owner, .start = (uint64_t)fl->l_start, .end = LOCK_END, .pid = (uint32_t)fl->l_pid,
                          .family = LOCK_RANGES};

    if (fl->l_len > 0)
        l.end = l.start + (uint64_t)fl->l_len - 1;
    l.type = fl->l_type == F_UNLCK ? LOCK_UNLOCK : fl->l_type == F_RDLCK ? LOCK_SHARED : LOCK_EXCLUSIVE;
    return l;
}

static void reply_getlk(void *arg, int status, const struct file_lock *other)
{
    struct flock fl = {.l_type = F_UNLCK, .l_whence = SEEK_SET};
    struct fop *op = arg;

    if (other) {
        fl.l_type = other->type == LOCK_SHARED ? F_RDLCK : F_WRLCK;
        fl.l_start = (off_t)other->start;
        fl.l_len = other->end == LOCK_END ? 0 : (off_t)(other->end - other->start + 1);
        fl.l_pid = (pid_t)other->pid;
    }
    if (status < 0)
        fuse_reply_err(op->req, tc_error_to_errno(status));
    else
        fuse_reply_lock(op->req, &fl);
    fop_end(op);
}

static void op_getlk(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, struct flock *fl)
{
    struct file_lock l = range_of(fi, fl);
    struct tc_file *f = file_of(req, fi);
    struct fop *op = f ? fop_new(req, ino) : NULL;

    if (op)
        op->call = tc_lock_test(op->m->client, f, &l, reply_getlk, op);
}

/* Whoever has taken a lock sees what its previous holder appended, also through calls that rely on the kernel's size. */
static void pages_locked(void *arg, int status TC_UNUSED)
{
    reply_with_size(arg, 0, TC_OPEN_READ | TC_OPEN_WRITE);
}

static void reply_locked(void *arg, int status)
{
    struct fop *op = arg;

    if (status < 0) {
        reply_status(op, status);
        return;
    }
    op->any_signal = false; /* The lock is held, and its holder relies on the remaining steps. */
    op->call = tc_lock_pages(op->m->client, op->file, pages_locked, op);
    if (!op->call)
        pages_locked(op, 0);
}

static void lock_start(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, const struct file_lock *l, bool wait)
{
    struct tc_file *f = file_of(req, fi);
    struct fop *op = f ? fop_new(req, ino) : NULL;

    if (!op)
        return;
    op->file = f;
    op->any_signal = wait && l->type != LOCK_UNLOCK; /* few programs try an unlock again */
    op->call = tc_lock(op->m->client, f, l, wait, l->type == LOCK_UNLOCK ? reply_status : reply_locked, op);
}

static void op_setlk(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, struct flock *fl, int sleep)
{
    struct file_lock l = range_of(fi, fl);

    lock_start(req, ino, fi, &l, sleep);
}

static void op_flock(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, int what)
{
    struct file_lock l = {.owner = fi->lock_owner, .end = LOCK_END, .family = LOCK_FLOCK};

    l.type = (what & LOCK_UN) ? LOCK_UNLOCK : (what & LOCK_SH) ? LOCK_SHARED : LOCK_EXCLUSIVE;
    lock_start(req, ino, fi, &l, !(what & LOCK_NB));
}

void files_set_ops(struct fuse_lowlevel_ops *ops)
{
    ops->read = op_read;
    ops->write = op_write;
    ops->flush = op_flush;
    ops->release = op_release;
    ops->fsync = op_fsync;
    ops->fallocate = op_fallocate;
    ops->copy_file_range = op_copy_file_range;
    ops->lseek = op_lseek;
    ops->getlk = op_getlk;
    ops->setlk = op_setlk;
    ops->flock = op_flock;
}
