/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes, including the writeback of mapped pages.
 *
 * Each acquires the write lease, reserves the new size against any quota, clears setuid bits and capabilities where required, and fetches
 * the blocks that it changes only in part. The data then goes into the client's write buffer (dirty.c) and the call returns, unless the
 * file was opened with O_SYNC. Mapped pages are acknowledged at once, even before the lease is held. They never extend the file, and their
 * errors are reported by a later fsync or close.
 *
 * A write waits while the buffer is full, starts to flush each chunk that it completes, and is recorded for a daemon that takes over. An
 * append gets its offset under the lease, and invalidates the kernel's page at the old end of the file.
 */
#include "client/inodes/discards.h"
#include "client/inodes/kernel_size.h"
#include "client/ops/write_int.h"
#include "client/writeback/writeback.h"
#include "common/base/log.h"

#include <sys/stat.h>

#define ORIGIN_WAIT_NS (NS_PER_MS / 50) /* It grows with each attempt. */
#define ORIGIN_WAITS_PAGED 300u         /* about 1 s in total */
#define ORIGIN_WAITS_DIRECT 100u        /* about 0.1 s, because a thread that has submitted an asynchronous write may never sleep */

struct write_call {
    struct writer w;
    struct buf *data; /* referenced until it is in the extents */
    size_t data_off, len;
    uint64_t off; /* the requested offset, and the actual one once the write is done */
    uint64_t kernel_end; /* The kernel counts an append from its own end of the file. */
    uint64_t passes;     /* for size_bounds_sizes_passed() */
    bool append;
    bool partial; /* the caller accepts a short write */
    bool from_kernel, direct; /* see TC_WRITE_DIRECT */
    bool continues;           /* It may belong to the same system call as the previous request. */
    struct tc_file *mapper; /* Mapped pages keep a file open, through which they learn of a lost lock even after its close. */
    unsigned page_era;      /* the inode's, when those pages arrived */
    struct write_call *prev, *next; /* in write_series.appends; prev is NULL if it is not listed */
    struct waitq turn;              /* It waits here until it is the first of those. */
    enum tc_write_origin origin;
    unsigned origin_waits;
    struct series_position position;
    bool refused;      /* See overwrite_refused(). */
    size_t unused_len; /* So many of the bytes that it would replace are known to be zeros. */
    struct env_timer origin_timer;
    struct syncing sync; /* with TC_OPEN_SYNC */
    struct reservation_wait reach;
};

/* ---- steps before the data changes ---- */

static void kill_done(struct rpc *r, int status, const void *res)
{
    struct writer *w = r->arg;
    struct tc_call *call = &w->call;
    const struct entry_res *e = res;

    call->busy = false;
    if (status == 0 && e->has_attr) {
        inode_take_attr(call->c, call->ino, &e->attr, false, true);
        call->ino->killed_change = call->ino->attr.change;
    }
    w->killed = status != -TC_E_CROSSED;
    if (call->answered) {
        call_finish(call, 0);
        return;
    }
    call->kind->tick(call);
}

bool write_kill_priv(struct writer *w)
{
    struct tc_call *call = &w->call;
    struct inode *i = call->ino;
    struct setattr_req req = {.ino = i->ino, .mask = SET_KILL_PRIV};
    bool bits = (i->attr.mode & S_ISUID) || ((i->attr.mode & S_ISGID) && (i->attr.mode & S_IXGRP));

    if (!w->kill_priv)
        return !w->mapped && caps_drop(call, &w->caps);
    if (w->kill_sgid && (i->attr.mode & S_ISGID)) {
        req.mask |= SET_MODE;
        req.mode = i->attr.mode & 07777 & ~(uint32_t)(S_ISUID | S_ISGID);
    } else if (!(bits || may_have_capabilities(i)) || i->killed_change == i->attr.change) {
        return false;
    }
    if (w->killed)
        return false;
    call->busy = true;
    CHANGE_ASK(call->c, MSG_SETATTR, setattr_req, &req, kill_done, w);
    return true;
}

/* Pages that were acknowledged earlier must not overwrite this change. It waits only once, so a busy mapping cannot starve it. */
static bool mapped_pages_wait(struct writer *w)
{
    struct inode *i = w->call.ino;

    if (w->mapped || w->call.entered || i->mapped == 0)
        return false;
    if (!w->after_drain)
        w->after_drain = i->mapped_drains + 1;
    if (i->mapped_drains >= w->after_drain)
        return false;
    call_wait(&w->call, &i->io_wq);
    return true;
}

bool write_enter(struct writer *w)
{
    struct tc_call *call = &w->call;
    struct tc_client *c = call->c;
    struct inode *i = call->ino;

    if (c->leave.asked && !w->mapped) { /* The flush would never end, or this write would miss it. */
        call_finish(call, -TC_E_NOTCONN);
        return true;
    }
    if (mapped_pages_wait(w))
        return true;
    if (call->entered && lease_x_held(c, i))
        return false;
    if (call->entered)
        call_leave(call);
    if (!(w->mapped && i->phase < RECALL_COMMIT && lease_x_held(c, i))) {
        if (lease_need_x(call, i))
            return true;
    }
    if (!w->mapped && horizon_busy(i) && horizon_make_room(call, i))
        return true;
    writer_enter(call);
    return false;
}

void write_changed(struct tc_client *c, struct inode *i, uint64_t end)
{
    struct xlease *x = i->x;

    if (end > x->rec->size) {
        x->rec->size = end;
        x->rec->size_max = MAX(x->rec->size_max, end);
    }
    x->rec->mtime = session_time(&c->link);
    x->rec->meta_dirty = x->rec->wrote = true;
    lease_x_used(c, i);
}

/* ---- write --------------------------------------------------------------------------------------------------------- */

static bool write_room(struct write_call *w)
{
    struct tc_client *c = w->w.call.c;

    if (w->w.mapped || dirty_has_room(c, w->len))
        return false;
    flush_pressure(c);
    if (!writer_gives_way(&w->w.call))
        call_wait(&w->w.call, &c->room_wq);
    return true;
}

/* A request for the lease names what the write needs, which below a quota saves a commit in every turn. */
static bool write_enter_for(struct write_call *w)
{
    struct inode *i = w->w.call.ino;
    bool waits;

    i->write_end = w->append || w->w.mapped ? 0 : w->off + w->len;
    i->write_append = w->append ? w->len : 0;
    i->write_bulk = w->len >= BULK_WRITE_MIN;
    waits = write_enter(&w->w);
    i->write_end = i->write_append = 0;
    i->write_bulk = false;
    return waits;
}

static void write_synced(struct write_call *w)
{
    int status;

    if (!sync_step(&w->w.call, &w->sync, &status))
        call_finish(&w->w.call, status);
}

static void write_finish(struct write_call *w)
{
    struct tc_call *call = &w->w.call;

    if (w->from_kernel)
        kernel_size_extending(call->ino, w->kernel_end);
    else
        kernel_size_extended(call->ino, w->kernel_end);
    call_leave(call);
    if (!call->file || !(call->file->flags & TC_OPEN_SYNC)) {
        call_finish(call, 0);
        return;
    }
    w->sync.stage = SYNC_START;
    write_synced(w);
}

static void append_purged(void *arg)
{
    struct write_call *w = arg;
    struct tc_call *call = &w->w.call;

    ASSERT(call->ino->hidden > 0);
    call->ino->hidden--;
    call->busy = false;
    write_finish(w);
}

/*
 * The kernel may have cached the page at the old end of the file, padded with zeros. That page must be invalidated before anyone sees the
 * new size, so the old size is shown until then. Returns true if the call waits for that.
 */
static bool append_purge(struct write_call *w, uint64_t old_size)
{
    struct tc_call *call = &w->w.call;
    struct tc_client *c = call->c;
    struct inode *i = call->ino;

    if (!call->file || !((call->file->flags & TC_OPEN_APPEND) || (w->direct && w->append)) || !i->kernel_pages || !c->cfg.invalidate_inode)
        return false;
    if (i->hidden++ == 0)
        i->shown_size = old_size;
    call->busy = true;
    c->cfg.invalidate_inode(c->cfg.arg, i->ino, w->off, w->len, append_purged, w);
    return true;
}

/*
 * Appends through one open file take their offsets in order of arrival, whatever each has to wait for, because they may be the parts of one
 * call. For the same reason, none follows a part that has failed. Returns true if the call waits or has failed.
 */
static bool append_waits(struct write_call *w)
{
    struct tc_call *call = &w->w.call;

    if (!w->prev)
        return false;
    if (call->file->series.appends != w) {
        call_wait(call, &w->turn);
        return true;
    }
    if (!(w->append || call->file->series.refused) || !w->continues || !call->file->series.error)
        return false;
    call_finish(call, call->file->series.error);
    return true;
}

static void append_unlist(struct write_call *w)
{
    struct write_series *s;

    if (!w->prev)
        return;
    s = &w->w.call.file->series;
    DL_DELETE(s->appends, w);
    w->prev = NULL;
    if (s->appends)
        waitq_wake(&s->appends->turn);
}

static void origin_ask_again(struct env_timer *t)
{
    call_wake(&container_of(t, struct write_call, origin_timer)->w.call);
}

/* Sets w->origin, which is too slow to do for every write. Returns true if the call waits for it, and keeps the lease meanwhile. */
static bool origin_waits(struct write_call *w)
{
    struct tc_client *c = w->w.call.c;

    if (w->origin != TC_ORIGIN_PENDING)
        return false;
    if (c->cfg.write_origin && ++w->origin_waits < (w->direct ? ORIGIN_WAITS_DIRECT : ORIGIN_WAITS_PAGED))
        w->origin = c->cfg.write_origin(w->w.call.arg);
    else
        w->origin = c->cfg.write_origin ? TC_ORIGIN_UNKNOWN : TC_ORIGIN_PLAIN;
    if (w->origin != TC_ORIGIN_PENDING)
        return false;
    w->origin_timer.fn = origin_ask_again;
    env_timer_set(c->env, &w->origin_timer, env_now(c->env) + w->origin_waits * ORIGIN_WAIT_NS);
    return true;
}

/* Sets w->refused if the write would replace any byte other than zero. Returns true if the call waits for a block. */
static bool overwrite_check_waits(struct write_call *w)
{
    struct inode *i = w->w.call.ino;
    uint64_t end = MIN(w->off + w->len, MIN(i->x->rec->size, i->x->rec->data_end));

    for (uint64_t at = w->off + w->unused_len; at < end && !w->refused; at = w->off + w->unused_len) {
        size_t len = (size_t)MIN(end - at, BLOCK_SIZE - at % BLOCK_SIZE);
        const uint8_t *block;

        if (!local_block(i, at / BLOCK_SIZE, &block)) {
            if (!map_wait(&w->w.call.c->link, &w->w.call, i->barrier))
                block_fetch(&w->w.call, i, at / BLOCK_SIZE);
            return true;
        }
        for (size_t n = 0; block && n < len && !w->refused; n++)
            w->refused = block[at % BLOCK_SIZE + n] != 0;
        w->unused_len += len;
    }
    return false;
}

/*
 * A write of an unknown caller at the kernel's outdated size may be an append, so it must not replace what another client has put there. It
 * fails once the kernel has the true size, which makes a second attempt unambiguous. Returns true if the call waits or has failed.
 */
static bool overwrite_refused(struct write_call *w)
{
    struct tc_call *call = &w->w.call;

    if (!w->refused) {
        if (w->off < call->ino->x->rec->size && series_position_waits(call, &w->position))
            return true;
        if (w->position.origin == POSITION_CALLER)
            return false;
        if (overwrite_check_waits(w))
            return true;
        if (!w->refused)
            return false;
        LOG_WARN("client", "refused a write over another client's data, because it may be an append and its caller cannot be inspected",
                 "ino=%lu offset=%lu", (unsigned long)call->ino->ino, (unsigned long)w->off);
        kernel_size_catch_up(call->c, call->ino, true);
    }
    if (kernel_size_wait_write(call, true))
        return true;
    call->file->series.refused = w->direct;
    call_finish(call, -TC_E_IO);
    return true;
}

/*
 * RWF_APPEND arrives as an ordinary write at the kernel's size. The difference matters only if the file ends elsewhere. Returns true if the
 * call waits or has failed.
 */
static bool append_decide(struct write_call *w)
{
    struct tc_call *call = &w->w.call;

    if (w->refused)
        return overwrite_refused(w);
    if (w->append || !w->prev || w->off == takeover_append_offset(call->c, w->data, call->ino->x->rec->size))
        return false;
    if (origin_waits(w) || (w->origin == TC_ORIGIN_UNKNOWN && overwrite_refused(w)))
        return true;
    w->append = w->origin == TC_ORIGIN_APPEND;
    if (w->append)
        return append_waits(w);
    call->file->series.may_append = false;
    append_unlist(w);
    kernel_size_catch_up(call->c, call->ino, w->direct); /* Otherwise later writes would need this check too. */
    return false;
}

/* Limits the write to the part that fits, if a quota has refused the whole. */
static void write_shorten(struct write_call *w, uint64_t off)
{
    size_t len = reservation_partial_len(w->w.call.ino, &w->reach, off, w->len);

    if (len < w->len && w->direct) {
        series_set_error(w->w.call.file, -TC_E_DQUOT);
        w->continues = false; /* The error is for the parts that follow. */
    }
    w->len = len;
}

/* Buffers the data at @off, and updates the file's size and mtime. */
static void write_apply(struct write_call *w, uint64_t off)
{
    struct tc_client *c = w->w.call.c;
    struct inode *i = w->w.call.ino;

    if (w->prev)
        takeover_save_append(c, w->data, off);
    if (w->direct)
        series_writing(w->w.call.file);
    dirty_admit(c, w->len, w->w.mapped);
    dirty_write(c, i, w->data, w->data_off, w->len, off);
    takeover_save_write(c, i, w->data, w->data_off, w->len, off);
    if (w->w.mapped)
        takeover_set_replay(c, w->data, false);
    write_changed(c, i, off + w->len);
    if (w->direct)
        series_written(w->w.call.file, off != w->off);
    append_unlist(w);
}

/* All mappings share their pages, so any descriptor that has lost its lock may have changed these. */
static bool stores_are_void(const struct write_call *w)
{
    const struct inode *i = w->w.call.ino;

    return i->outside.voiding || w->page_era != i->outside.page_era || (w->mapper && outside_mappable(i)->failed);
}

static void write_tick(struct tc_call *call)
{
    struct write_call *w = container_of(call, struct write_call, w.call);
    struct tc_client *c = call->c;
    struct inode *i = call->ino;
    uint64_t off, end, block, old_size;

    if (w->sync.stage != SYNC_NONE) {
        write_synced(w);
        return;
    }
    if (w->w.mapped && stores_are_void(w)) {
        call_finish(call, -TC_E_IO);
        return;
    }
    if (file_refuses(call) || (!call->entered && restriction_wait(call, i)))
        return;
    if (append_waits(w) || write_enter_for(w) || append_decide(w))
        return;
    off = w->append ? takeover_append_offset(c, w->data, i->x->rec->size) : w->off;
    if (w->w.mapped) { /* a mapping never extends the file */
        w->len = off >= i->x->rec->size ? 0 : (size_t)MIN(w->len, i->x->rec->size - off);
        if (w->len == 0) {
            call_finish(call, 0);
            return;
        }
    }
    if (off + w->len < off || off + w->len > FILE_SIZE_MAX) {
        call_finish(call, -TC_E_FBIG);
        return;
    }
    /* The kernel would turn a short asynchronous write into EIO. */
    if (w->partial && w->direct && w->reach.asked && i->x->full && origin_waits(w))
        return;
    if (w->partial && !(w->direct && w->origin == TC_ORIGIN_ASYNC))
        write_shorten(w, off);
    if (reservation_waits(call, &w->reach, off + w->len) || write_kill_priv(&w->w) || write_room(w))
        return;
    if (dirty_needs(i, off, w->len, &block)) {
        if (!map_wait(&call->c->link, call, i->barrier))
            block_fetch(call, i, block);
        return;
    }
    end = off + w->len;
    if (w->from_kernel && end > i->x->rec->size && kernel_size_wait_write(call, w->direct))
        return;
    old_size = w->append ? off : i->x->rec->size;
    write_apply(w, off);
    writeback_file_written(c, i);
    if (call->file)
        call->file->dirtied = true;
    /* The kernel does not cache appended data, because it does not know the offset. */
    outside_data(call);
    c->stats.writes++;
    c->stats.write_bytes += w->len;
    c->counts.counters[MOUNT_WRITTEN_BYTES] += w->len;
    w->kernel_end = w->off + w->len;
    w->off = off;
    w->data = buf_unref(w->data);
    flush_finished_chunks(c, i, off, end, old_size);
    if (c->dirty_bytes > c->dirty_max / 2)
        flush_pressure(c);
    if (!append_purge(w, old_size))
        write_finish(w);
}

static void write_answer(struct tc_call *call, int status)
{
    const struct write_call *w = container_of(call, struct write_call, w.call);

    if (w->from_kernel)
        size_bounds_sizes_passed(&call->ino->kernel.size, w->passes);
    if (w->direct && (status < 0 || call->file->series.error))
        series_set_error(call->file, status < 0 ? status : call->file->series.error);
    if (call->fn.write)
        call->fn.write(call->arg, status, status == 0 ? w->len : 0, w->off);
    if (w->from_kernel) /* This follows the reply, because a daemon that takes over must decide an unanswered request the same way. */
        takeover_save_size(call->ino);
}

static void write_fini(struct tc_call *call)
{
    struct write_call *w = container_of(call, struct write_call, w.call);

    append_unlist(w);
    env_timer_cancel(call->c->env, &w->origin_timer);
    reservation_wait_end(call->c, &w->reach);
    if (w->data && w->w.mapped)
        takeover_set_replay(call->c, w->data, false);
    buf_unref(w->data);
    if (w->mapper)
        file_unref(call->c, w->mapper);
    call_unpin(call);
}

static const struct call_kind write_kind = {
    .size = sizeof(struct write_call), .op = MOUNT_OP_WRITE, .tick = write_tick, .answer = write_answer, .leave = writer_leave,
    .fini = write_fini};

struct tc_call *tc_write_with(struct tc_client *c, struct tc_file *f, struct buf *data, size_t data_off, size_t len, uint64_t off,
                              uint32_t flags, tc_write_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &write_kind, arg);
    struct write_call *w = container_of(call, struct write_call, w.call);

    call->fn.write = fn;
    call_file(call, f);
    w->data = buf_ref(data);
    w->data_off = data_off;
    w->len = len;
    w->off = off;
    w->append = (flags & TC_WRITE_APPEND) || ((f->flags & TC_OPEN_APPEND) && !(flags & TC_WRITE_NO_APPEND));
    w->partial = flags & TC_WRITE_PARTIAL;
    w->w.kill_priv = flags & TC_WRITE_KILL_PRIV;
    w->from_kernel = flags & (TC_WRITE_PAGED | TC_WRITE_DIRECT);
    w->direct = flags & TC_WRITE_DIRECT;
    w->passes = w->direct && !w->append ? off + len : UINT64_MAX;
    w->position = series_position(f->ino, off, false);
    w->continues = w->from_kernel && series_request(f, off, len, w->append);
    if (w->append || (w->from_kernel && f->series.may_append))
        DL_APPEND(f->series.appends, w);
    if (len == 0) {
        call_finish(call, 0);
        return call;
    }
    return call_start(call);
}

struct tc_call *tc_write(struct tc_client *c, struct tc_file *f, struct buf *data, size_t data_off, size_t len, uint64_t off,
                         bool append, bool kill_priv, tc_write_fn *fn, void *arg)
{
    return tc_write_with(c, f, data, data_off, len, off, (append ? TC_WRITE_APPEND : 0u) | (kill_priv ? TC_WRITE_KILL_PRIV : 0u), fn, arg);
}

/* ---- from mappings --------------------------------------------------------------------------------------------------- */

static void mapped_written(void *arg, int status, size_t len TC_UNUSED, uint64_t off)
{
    struct inode *i = arg;
    struct tc_file *f;

    if (status != 0) { /* The error is reported by msync, fsync or close on every open file. */
        LOG_WARN("client", "a write through a shared mapping failed and the data was discarded", "ino=%lu error=%s", (unsigned long)i->ino,
                 tc_error_name(status));
        i->c->stats.errors++;
        DL_FOREACH(i->files, f)
        file_fails(f, status, false);
        i->unheard = status;
        discards_add(i, status);
        outside_discard(i->c, i, off, UINT64_MAX);
    }
    i->c->mapped--;
    if (--i->mapped == 0) {
        i->mapped_drains++;
        waitq_wake(&i->io_wq);
    }
    inode_unpin(i->c, i);
}

static void mapped_tick(struct tc_call *call)
{
    call_finish(call, 0);
}

static const struct call_kind mapped_kind = {
    .size = sizeof(struct write_call), .op = MOUNT_OP_WRITE, .tick = mapped_tick, .answer = write_answer, .fini = write_fini};

/* Takes responsibility for the data. An internal call acquires the lease and buffers the data, without a deadline. */
static void mapped_take(struct tc_client *c, struct inode *i, struct buf *data, size_t data_off, size_t len, uint64_t off)
{
    struct tc_call *call = call_new(&c->calls, &write_kind, i);
    struct write_call *w = container_of(call, struct write_call, w.call);

    call->fn.write = mapped_written;
    call->deadline = UINT64_MAX;
    c->mapped++;
    i->mapped++;
    inode_pin(i);
    call_pin(call, i);
    w->w.mapped = true;
    w->page_era = i->outside.page_era;
    w->mapper = outside_mappable(i);
    if (w->mapper)
        (void)file_ref(w->mapper);
    w->data = buf_ref(data);
    w->data_off = data_off;
    w->len = len;
    takeover_set_replay(c, data, true);
    w->off = off;
    (void)call_start(call);
}

struct tc_call *tc_write_mapped(struct tc_client *c, uint64_t ino, struct buf *data, size_t data_off, size_t len, uint64_t off,
                                tc_write_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &mapped_kind, arg);
    struct write_call *w = container_of(call, struct write_call, w.call);

    call->fn.write = fn;
    w->len = len;
    w->off = off;
    call_pin(call, inode_get(c, ino));
    if (len > 0)
        mapped_take(c, call->ino, data, data_off, len, off);
    return call_start(call);
}

static void lock_pages_tick(struct tc_call *call)
{
    if (call->ino->outside.voiding)
        call_wait(call, &call->ino->io_wq);
    else if (!outside_holds_locked_pages(call->ino) || !lease_need_x(call, call->ino))
        call_finish(call, 0);
}

struct tc_call *tc_lock_pages(struct tc_client *c, struct tc_file *f, tc_status_fn *fn, void *arg)
{
    static const struct call_kind kind = {
        .size = sizeof(struct tc_call), .tick = lock_pages_tick, .answer = status_answer, .fini = call_unpin};
    struct tc_call *call;

    if (!f->ino->outside.voiding && !outside_holds_locked_pages(f->ino))
        return NULL;
    call = call_new(&c->calls, &kind, arg);
    call->fn.status = fn;
    call_file(call, f);
    return call_start(call);
}
