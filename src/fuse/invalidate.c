/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Dropping what the kernel has cached, without ever waiting for ourselves (docs/internals/FUSE.md 3.1).
 *
 * A notification waits in the kernel for pages locked under a READ or a partial WRITE that we have not
 * answered yet, and that may itself wait for the lease whose recall asked for the notification. So:
 *  - notifications run in env jobs, never on the loop;
 *  - they leave out the ranges of READs in flight: a page locked under one is not up to date, nobody can
 *    read it before it is read afresh;
 *  - under a WRITE in flight all pages may be up to date, or one may be locked and is not. So its range is a piece
 *    of its own, which is given up when its thread is seen to sleep. So is that of a READ which a
 *    previous daemon may have answered;
 *  - the writeback of a mapping is simply waited for, because nothing delays its answer. A truncation keeps the kernel from sending it,
 *    so one that blocks a piece after the caching window has closed is made to fail (PROTOCOL 8.3);
 *  - a request that arrives meanwhile supersedes each piece it overlaps: the piece's thread may hang on it
 *    until it is answered, and new pieces do the rest of the range around it;
 *  - the range of a READ that was answered meanwhile is done once more before the end, as its pages may
 *    have been filled behind the notification.
 * done() runs when every piece that was not superseded has ended, and the client has received all that they have written back.
 */
#include "fuse/fuse_internal.h"

#include <fcntl.h>
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

#include "client/mapped_stores.h"
#include "common/base/invariant.h"
#include "common/base/log.h"
#include "fuse/pages/bulk_reply.h"
#include "fuse/pages/last_page.h"
#include "fuse/pages/pinned_pages.h"
#include "fuse/takeover/notify_gate.h"

#define PIECES_RUNNING_MAX 16 /* each has a thread, and a takeover or a leader change invalidates every cached file at once */
#define INVAL_PASSES_MAX 3
#define INVAL_TRIES_MAX 300 /* of 1 ms: longer than any attribute is given out for */
/* A piece that may hang: looked at so often, one after the other, it slept each time. */
#define LOOK_EVERY_NS NS_PER_MS
#define LOOKS_ASLEEP 3
#define LOOKS_BLOCKED 10 /* before a truncation fails, so that a short wait for a clean page is not mistaken for writeback */
#define LOOKS_BLIND 20
#define READER_LOOK_NS (NS_PER_MS / 10)

struct inval {
    struct fuse_inode_io *io;
    struct inval_piece *pieces; /* running, not superseded */
    void (*done)(void *arg);
    void *done_arg;
    unsigned passes;
    struct ranges again;
    struct env_task end_task;
    bool pages;
    bool for_client;
    bool expired; /* The caching window has been closed while it ran. */
    bool blocked; /* A truncation has been made to fail for it. */
    uint64_t removed_at; /* when its last piece ended */
    struct env_timer end_timer;
    struct inval *prev, *next;
};

struct inval_piece {
    struct env_job job;
    struct tc_mount *m;
    struct inval *inval; /* NULL: superseded, or on its own (then done is set) */
    struct range range;
    uint64_t ino;
    int result;
    unsigned tries;
    struct env_timer again_timer;
    struct page_removal removal;
    bool may_hang; /* on a page locked under a WRITE */
    bool counted;  /* in m->pieces_running; a piece that is expected to hang is not */
    struct inval_piece *queue_prev, *queue_next; /* m->pieces_waiting */
    atomic_int stat; /* of its thread, opened by itself: 0 not yet, -1 it cannot be */
    unsigned looks, asleep;
    struct env_timer look_timer;
    char *name; /* entry */
    void (*done)(void *arg);
    void *done_arg;
    struct inval_piece *prev, *next;
    struct inval_piece *all_prev, *all_next; /* m->pieces */
};

static void piece_free(struct inval_piece *p)
{
    DL_DELETE2(p->m->pieces, p, all_prev, all_next);
    free(p->name);
    free(p);
}

static struct fuse_inode_io *io_get(struct tc_mount *m, uint64_t ino)
{
    struct fuse_inode_io *io;

    HASH_FIND(hh, m->io, &ino, sizeof(ino), io);
    if (!io) {
        io = tc_calloc(1, sizeof(*io));
        io->ino = ino;
        io->m = m;
        HASH_ADD(hh, m->io, ino, sizeof(io->ino), io);
    }
    return io;
}

static void io_sweep(struct env_timer *t);

static void io_put(struct fuse_inode_io *io)
{
    if (io->busy || io->ops || io->invals || io->attrs || io->queued)
        return;
    if (read_order_tracks_refills(io)) {
        io->m->io_timer.fn = io_sweep;
        if (!env_timer_armed(&io->m->io_timer))
            env_timer_set(io->m->env, &io->m->io_timer, env_now(io->m->env) + NS_PER_S);
        return;
    }
    HASH_DEL(io->m->io, io);
    free(io);
}

static void io_sweep(struct env_timer *t)
{
    struct tc_mount *m = container_of(t, struct tc_mount, io_timer);
    struct fuse_inode_io *io, *tmp;

    HASH_ITER(hh, m->io, io, tmp)
    {
        io_put(io);
    }
}

static void piece_run(struct env_job *j)
{
    struct inval_piece *p = container_of(j, struct inval_piece, job);
    fuse_ino_t nodeid = nodeid_of(p->m, p->ino);
    uint64_t len = p->range.end - p->range.start;

    if (p->look_timer.fn && atomic_load(&p->stat) == 0)
        atomic_store(&p->stat, open("/proc/thread-self/stat", O_RDONLY | O_CLOEXEC));
    if (p->name)
        p->result = fuse_lowlevel_notify_inval_entry(p->m->se, nodeid, p->name, strlen(p->name));
    else if (p->range.end == 0)
        p->result = fuse_lowlevel_notify_inval_inode(p->m->se, nodeid, -1, 0); /* attributes only */
    else
        p->result = fuse_lowlevel_notify_inval_inode(p->m->se, nodeid, (off_t)p->range.start,
                                                     p->range.end == UINT64_MAX ? 0 : (off_t)len);
}

static void start_pass(struct inval *v, struct range r);

static void inval_finish(struct env_timer *t)
{
    struct inval *v = container_of(t, struct inval, end_timer);
    struct fuse_inode_io *io = v->io;

    v->blocked = false;
    if (v->pages && io->queued)
        return; /* io_writeback_dequeued() resumes it. */
    if (v->pages && (last_page_in_use(io->m, io->ino, v->removed_at) || page_removal_is_settling(io->m, io->ino))) {
        env_timer_set(io->m->env, t, env_now(io->m->env) + READER_LOOK_NS);
        return;
    }
    env_defer_cancel(io->m->env, &v->end_task);
    DL_DELETE(io->invals, v);
    io->busy = true; /* it may end a request of this inode */
    if (v->done)
        v->done(v->done_arg);
    io->busy = false;
    free(v);
    io_put(io);
}

static void inval_end(struct env_task *t)
{
    struct inval *v = container_of(t, struct inval, end_task);
    struct ranges again = v->again;

    if (v->pieces || v->end_timer.fn)
        return;
    if (again.n > 0 && ++v->passes < INVAL_PASSES_MAX) {
        v->again.n = 0;
        for (unsigned i = 0; i < again.n; i++)
            start_pass(v, again.r[i]);
        if (v->pieces)
            return;
    }
    v->removed_at = env_now(v->io->m->env);
    v->end_timer.fn = inval_finish;
    inval_finish(&v->end_timer);
}

/* In a turn of its own: READs that the client had finished before have been answered then, and are among
 * those to be done again. */
static void inval_check(struct inval *v)
{
    if (!v->pieces)
        env_defer(v->io->m->env, &v->end_task);
}

static void piece_end(struct inval_piece *p)
{
    ASSERT(!p->counted && !env_timer_armed(&p->again_timer));
    env_timer_cancel(p->m->env, &p->look_timer);
    if (p->range.end)
        page_removal_ended(p->m, &p->removal, p->ino);
    piece_free(p);
}

/* Does its thread sleep in the kernel as one does that waits for a page? If that cannot be seen: so it seems, after a while. */
static bool piece_sleeps(const struct inval_piece *p)
{
    int fd = atomic_load(&p->stat);

    return fd > 0 ? notify_thread_sleeps(fd) : fd < 0 && p->looks > LOOKS_BLIND;
}

/* The inode's lock admits one truncation at a time. */
static struct fop *truncation_of(struct fop *op, uint64_t ino)
{
    while (op && !(op->truncates && op->ino == ino))
        op = op->next;
    return op;
}

static void piece_watch(struct env_timer *t)
{
    struct inval_piece *p = container_of(t, struct inval_piece, look_timer);
    struct fop *op, *early;

    if (!p->inval)
        return;
    env_timer_set(p->m->env, t, env_now(p->m->env) + LOOK_EVERY_NS);
    p->inval->expired = p->inval->expired || (p->m->client && tc_caching_expired(p->m->client));
    op = p->inval->expired ? truncation_of(p->m->ops, p->ino) : NULL;
    early = p->inval->expired ? truncation_of(p->m->early_truncations, p->ino) : NULL;
    p->looks++;
    p->asleep = (op || early) && piece_sleeps(p) ? p->asleep + 1 : 0;
    if (p->asleep < LOOKS_BLOCKED)
        return;
    if (early)
        presession_abandon(early);
    else if (op && op->call)
        tc_client_abandon(op->call, op->restored);
    else
        return;
    p->inval->blocked = true;
}

bool invalidation_is_running(const struct tc_mount *m, uint64_t ino)
{
    const struct fuse_inode_io *io;

    HASH_FIND(hh, m->io, &ino, sizeof(ino), io);
    return io && io->invals;
}

/* Between two truncations the kernel may write back only one page, so a caller that repeats its call must not cause a wait each time. */
bool invalidation_refuses_truncation(struct tc_mount *m, uint64_t ino)
{
    const struct fuse_inode_io *io;
    const struct inval *v;

    HASH_FIND(hh, m->io, &ino, sizeof(ino), io);
    for (v = io ? io->invals : NULL; v && !v->blocked; v = v->next)
        ;
    return v != NULL;
}

static void pieces_start(struct tc_mount *m)
{
    while (m->pieces_waiting && m->pieces_running < PIECES_RUNNING_MAX) {
        struct inval_piece *p = m->pieces_waiting;

        DL_DELETE2(m->pieces_waiting, p, queue_prev, queue_next);
        if (!p->inval) { /* superseded before it ran */
            piece_end(p);
            continue;
        }
        p->counted = true;
        m->pieces_running++;
        p->look_timer.fn = piece_watch;
        env_timer_set(m->env, &p->look_timer, env_now(m->env) + LOOK_EVERY_NS);
        env_job_submit(m->env, &m->pages_queue, &p->job);
    }
}

/* It has ended, or has been superseded and may hang. The caller then calls pieces_start(). */
static void piece_uncount(struct inval_piece *p)
{
    ASSERT(p->m->pieces_running >= p->counted);
    p->m->pieces_running -= p->counted;
    p->counted = false;
}

/* Pages may hang, attributes do not. */
static void piece_submit(struct inval_piece *p)
{
    if (p->range.end && !page_removal_may_start(p->m, &p->removal, p->ino)) {
        env_timer_set(p->m->env, &p->again_timer, env_now(p->m->env) + READER_LOOK_NS);
        return;
    }
    if (!p->range.end || p->may_hang) {
        env_job_submit(p->m->env, p->range.end ? &p->m->pages_queue : &p->m->notify_queue, &p->job);
        return;
    }
    DL_APPEND2(p->m->pieces_waiting, p, queue_prev, queue_next);
    pieces_start(p->m);
}

static void piece_again(struct env_timer *t)
{
    struct inval_piece *p = container_of(t, struct inval_piece, again_timer);

    if (p->inval)
        piece_submit(p);
    else /* superseded while it waited */
        piece_end(p);
}

/* A page that is locked under a WRITE is not up to date: once its thread is seen to wait, nothing else is to be waited for. */
static void piece_look(struct env_timer *t)
{
    struct inval_piece *p = container_of(t, struct inval_piece, look_timer);
    struct inval *v = p->inval;

    if (!v)
        return;
    p->looks++;
    p->asleep = piece_sleeps(p) ? p->asleep + 1 : 0;
    if (p->asleep < LOOKS_ASLEEP) {
        env_timer_set(p->m->env, t, env_now(p->m->env) + LOOK_EVERY_NS);
        return;
    }
    DL_DELETE(v->pieces, p);
    p->inval = NULL; /* it frees itself when the WRITE is answered */
    inval_check(v);
}

/* ENOENT: the kernel does not know the inode. If it has references, either the answer that tells it of the inode is
 * still on its way, with attributes from before, or a FORGET is on its way to us (docs/internals/FUSE.md). */
static bool piece_retry(struct inval_piece *p)
{
    if (p->name || p->result != -ENOENT || !p->inval || p->tries >= INVAL_TRIES_MAX ||
        !tc_referenced(p->m->client, p->ino))
        return false;
    p->tries++;
    env_timer_set(p->m->env, &p->again_timer, env_now(p->m->env) + NS_PER_MS);
    return true;
}

static void piece_done(struct env_job *j)
{
    struct inval_piece *p = container_of(j, struct inval_piece, job);
    struct inval *v = p->inval;
    int fd = atomic_exchange(&p->stat, 0);

    if (fd > 0)
        (void)close(fd);
    piece_uncount(p);
    pieces_start(p->m);
    if (piece_retry(p))
        return;
    /* Any request that has filled a page since the piece began has superseded it. */
    if (v && p->result == 0 && p->range.start == 0 && p->range.end == UINT64_MAX)
        tc_set_paged(p->m->client, p->ino, false);
    if (p->done)
        p->done(p->done_arg);
    if (v) {
        DL_DELETE(v->pieces, p);
        inval_check(v);
    }
    piece_end(p);
}

static struct inval_piece *piece_new(struct tc_mount *m, uint64_t ino)
{
    struct inval_piece *p = tc_calloc(1, sizeof(*p));

    p->m = m;
    p->ino = ino;
    p->job = (struct env_job){.run = piece_run, .done = piece_done};
    p->again_timer.fn = piece_again;
    DL_APPEND2(m->pieces, p, all_prev, all_next);
    return p;
}

static void start_piece(struct inval *v, struct range r, bool may_hang)
{
    struct inval_piece *p = piece_new(v->io->m, v->io->ino);

    p->inval = v;
    p->range = r;
    p->may_hang = may_hang;
    DL_APPEND(v->pieces, p);
    if (may_hang) {
        p->look_timer.fn = piece_look;
        env_timer_set(p->m->env, &p->look_timer, env_now(p->m->env) + LOOK_EVERY_NS);
    }
    piece_submit(p);
}

/* Pieces that cover @r: what is under requests of @kind in flight is left out, or a piece apart. */
static void split(struct inval *v, struct range r, enum fop_kind kind)
{
    struct fop *op;

    DL_FOREACH2(v->io->ops, op, io_next)
    {
        struct range held = pages_of(op);

        if (!may_block_pages(op) || (op->restored ? FOP_WRITE : op->kind) != kind || held.end <= r.start || held.start >= r.end)
            continue;
        if (held.start > r.start)
            split(v, (struct range){r.start, held.start}, kind);
        if (kind == FOP_WRITE)
            start_piece(v, (struct range){MAX(r.start, held.start), MIN(r.end, held.end)}, true);
        if (held.end >= r.end)
            return;
        r.start = held.end;
    }
    if (r.start >= r.end)
        return;
    if (kind == FOP_READ)
        split(v, r, FOP_WRITE);
    else
        start_piece(v, r, false);
}

static void start_pass(struct inval *v, struct range r)
{
    read_order_invalidating(v->io, r);
    split(v, r, FOP_READ);
}

static struct inval *inval_start(struct tc_mount *m, uint64_t ino, uint64_t off, uint64_t len, void (*done)(void *done_arg), void *done_arg)
{
    struct inval *v = tc_calloc(1, sizeof(*v));

    bulk_replies_finish(m, ino);
    v->io = io_get(m, ino);
    v->end_task.fn = inval_end;
    v->pages = len > 0;
    v->done = done;
    v->done_arg = done_arg;
    DL_APPEND(v->io->invals, v);
    if (m->unmounted) { /* The kernel would reject the notification. */
        inval_check(v);
        return v;
    }
    if (len == 0)
        start_piece(v, (struct range){0, 0}, false);
    else
        start_pass(v, pages_around(off, len));
    if (!v->pieces) /* all of it is under requests in flight: only the attributes are left */
        start_piece(v, (struct range){0, 0}, false);
    return v;
}

void invalidate_inode(void *arg, uint64_t ino, uint64_t off, uint64_t len, void (*done)(void *done_arg), void *done_arg)
{
    (void)inval_start(arg, ino, off, len, done, done_arg);
}

void invalidate_for_client(void *arg, uint64_t ino, uint64_t off, uint64_t len, void (*done)(void *done_arg), void *done_arg)
{
    inval_start(arg, ino, off, len, done, done_arg)->for_client = true;
}

void invalidations_detach(struct tc_mount *m)
{
    for (struct fuse_inode_io *io = m->io; io; io = io->hh.next) {
        for (struct inval *v = io->invals; v; v = v->next)
            v->done = v->for_client ? NULL : v->done;
    }
}

void io_writeback_queued(struct tc_mount *m, uint64_t ino)
{
    io_get(m, ino)->queued++;
}

void io_writeback_dequeued(struct tc_mount *m, uint64_t ino)
{
    struct fuse_inode_io *io = io_get(m, ino);

    ASSERT(io->queued > 0);
    if (--io->queued > 0)
        return;
    for (struct inval *v = io->invals; v; v = v->next) {
        if (v->end_timer.fn)
            env_timer_set(m->env, &v->end_timer, env_now(m->env));
    }
    io_put(io);
}

void invalidate_entry(void *arg, uint64_t parent, const char *name, void (*done)(void *done_arg), void *done_arg)
{
    struct tc_mount *m = arg;
    struct inval_piece *p = piece_new(m, parent);

    p->name = tc_strdup(name);
    p->done = done;
    p->done_arg = done_arg;
    env_job_submit(m->env, &m->entry_queue, &p->job);
}

static void supersede(struct inval *v, struct range held)
{
    struct inval_piece *p, *tmp;
    struct ranges old = {0};

    DL_FOREACH_SAFE(v->pieces, p, tmp)
    {
        if (p->range.end > held.start && p->range.start < held.end) {
            DL_DELETE(v->pieces, p);
            p->inval = NULL; /* its thread may hang on; it frees itself */
            piece_uncount(p);
            ranges_add(&old, p->range);
        }
    }
    for (unsigned i = 0; i < old.n; i++)
        start_pass(v, old.r[i]);
    pieces_start(v->io->m);
}

void io_begin(struct fop *op)
{
    struct fuse_inode_io *io = io_get(op->m, op->ino);
    struct inval *v;

    ASSERT(op->kind == FOP_READ || op->kind == FOP_WRITE);
    DL_APPEND2(io->ops, op, io_prev, io_next);
    read_order_began(io, op);
    if (!may_block_pages(op))
        return;
    DL_FOREACH(io->invals, v)
    {
        supersede(v, pages_of(op));
    }
    /* A superseded piece that was all there was leaves nothing to wait for. */
    DL_FOREACH(io->invals, v)
    {
        inval_check(v);
    }
}

/* ---- GETATTR beside direct writes ---- */

void attr_begin(struct fop *op)
{
    struct fuse_inode_io *io = io_get(op->m, op->ino);

    ASSERT(op->kind == FOP_GETATTR);
    op->seq = ++io->attr_seq;
    DL_APPEND2(io->attrs, op, io_prev, io_next);
}

void attr_end(struct fop *op)
{
    struct fop *w, *tmp;
    struct fuse_inode_io *io;

    HASH_FIND(hh, op->m->io, &op->ino, sizeof(op->ino), io);
    ASSERT(io);
    DL_DELETE2(io->attrs, op, io_prev, io_next);
    io->busy = true; /* the answers below end requests of this inode */
    DL_FOREACH_SAFE2(io->waiting, w, tmp, wait_next)
    {
        if (io->attrs && io->attrs->seq <= w->seq)
            continue;
        DL_DELETE2(io->waiting, w, wait_prev, wait_next);
        w->answer(w);
    }
    io->busy = false;
    io_put(io);
}

bool attr_wait(struct fop *op, void (*answer)(struct fop *op))
{
    struct fuse_inode_io *io;

    HASH_FIND(hh, op->m->io, &op->ino, sizeof(op->ino), io);
    if (!io || !io->attrs)
        return false;
    op->seq = io->attr_seq;
    op->answer = answer;
    DL_APPEND2(io->waiting, op, wait_prev, wait_next);
    return true;
}

void io_end(struct fop *op)
{
    struct fuse_inode_io *io;
    struct inval *v;

    HASH_FIND(hh, op->m->io, &op->ino, sizeof(op->ino), io);
    ASSERT(io);
    DL_DELETE2(io->ops, op, io_prev, io_next);
    DL_FOREACH(io->invals, v)
    {
        if (may_block_pages(op))
            ranges_add(&v->again, pages_of(op));
    }
    io->busy = true;
    read_order_ended(io, op);
    io->busy = false;
    io_put(io);
}

const char *invalidations_violation(const struct tc_mount *m)
{
    unsigned counted = 0, owned = 0;

    for (const struct inval_piece *p = m->pieces; p; p = p->all_next) {
        REQUIRE(p->m == m && p->range.start <= p->range.end && IMPLIES(p->counted, p->inval && !p->may_hang));
        counted += p->counted;
        owned += p->inval != NULL;
    }
    REQUIRE(counted == m->pieces_running && counted <= PIECES_RUNNING_MAX);
    REQUIRE(IMPLIES(m->pieces_waiting, counted == PIECES_RUNNING_MAX));
    for (const struct fuse_inode_io *io = m->io; io; io = io->hh.next) {
        for (const struct inval *v = io->invals; v; v = v->next) {
            /* A recall waits for each invalidation, so something must be going to end it. */
            REQUIRE(v->io == io && (v->pieces || v->end_task.queued || env_timer_armed(&v->end_timer) || (v->end_timer.fn && io->queued)));
            for (const struct inval_piece *p = v->pieces; p; p = p->next)
                REQUIRE(p->inval == v && p->ino == io->ino && owned-- > 0);
        }
    }
    REQUIRE(owned == 0);
    return NULL;
}

void invalidate_free(struct tc_mount *m)
{
    struct fuse_inode_io *io, *tmp;
    struct inval *v, *next;

    while (m->pieces)
        piece_free(m->pieces);
    HASH_ITER(hh, m->io, io, tmp)
    {
        DL_FOREACH_SAFE(io->invals, v, next)
        {
            free(v);
        }
        HASH_DEL(m->io, io);
        free(io);
    }
}
