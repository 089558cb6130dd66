/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The operations that make buffered changes durable: fsync of a file or a directory, the flush at close, and syncfs.
 *
 * An fsync waits for the file's data and size, and then checks that the session is still valid. It reports earlier write errors, and writes
 * that a restore of the metadata has undone. The close of a writable file does the same only when the cluster is nearly full; otherwise it
 * just reports a pending error.
 *
 * An application's fsync of a file or directory also waits for all earlier operations in the metadata write-back log (writeback.h), and
 * fails with EIO if any were lost (PROTOCOL 11.14). syncfs is an fsync of that log, and of every inode that has a write lease or data that
 * was retained when its lease was lost. It also fails once for any earlier discard that no application has been told of (discards.h).
 *
 * Other operations, such as O_SYNC writes, use the same steps through sync_step() and inode_sync(). tc_unsaved() tells how much is not
 * durable yet.
 */
#include "client/inodes/discards.h"
#include "client/ops/ops.h"
#include "client/writeback/writeback.h"
#include "client/writeback/delegation_turns.h"

#include "common/base/test_rules.h"

/* ---- one file ----------------------------------------------------------------------------------------------------- */

bool sync_step(struct tc_call *call, struct syncing *s, int *ret_status)
{
    struct tc_client *c = call->c;
    struct inode *i = call->ino;
    const bool by_application = call->file && call->kind->op != MOUNT_OP_FLUSH, whole_log = by_application && TC_RULE(FSYNC_LOG);

    *ret_status = 0;
    if (!TC_RULE(FSYNC_DATA))
        return false;
    if (s->stage == SYNC_NONE) {
        s->log = whole_log ? writeback_sync_begin(c) : (struct writeback_sync){.op = i->op};
        writeback_file_synced(c, i);
    }
    if (s->stage == SYNC_NONE || s->losses != i->losses) /* Writes that were in flight when the lease was lost are sent again. */
        s->stage = SYNC_START;
    s->losses = i->losses;
    if (i->making)
        writeback_flush_early(c, i);
    if (lost_lease_wait(call, i) || (i->making && writeback_wait(call, i->op)))
        return true;
    if (s->stage == SYNC_START && (i->mapped > 0 || i->outside.discarding)) { /* An invalidation writes back mapped pages. */
        call_wait(call, &i->io_wq);
        return true;
    }
    if (s->stage == SYNC_START && i->x) {
        if (i->x->rec->size)
            i->x->scratch_until = 0;
        if (i->dirty_blocks && map_wait(&call->c->link, call, i->barrier))
            return true;
        if (!flush_all(c, i)) {
            call_wait(call, &i->io_wq);
            return true;
        }
        s->epoch = i->x->rec->epoch;
        s->seq = i->x->rec->seq;
        s->size = i->x->rec->size;
        s->stage = SYNC_FLIGHTS;
    }
    if (s->stage == SYNC_FLIGHTS && i->x && i->x->rec->epoch == s->epoch) {
        if (flights_upto(i, s->seq)) {
            call_wait(call, &i->io_wq);
            return true;
        }
        /* The size must be stored with a block of this epoch, or be committed (PROTOCOL 4.7). */
        if (s->size > i->x->rec->size_acked && s->size > i->x->rec->committed_size && s->size <= i->x->rec->size) {
            lease_ask(c, i, 0);
            if (i->x && i->ask != ASK_NONE) {
                call_wait(call, &i->io_wq);
                return true;
            }
        }
    }
    s->stage = SYNC_SESSION;
    if (i->outside.discarding) { /* a caller that gets the error must not read the lost data afterwards */
        call_wait(call, &i->io_wq);
        return true;
    }
    if (writeback_wait(call, s->log.op))
        return true;
    if (TC_RULE(SYNC_VALID) && session_revalidate(&call->c->link, call)) /* PROTOCOL 4.5 */
        return true;
    if (rollback_wait(call, i))
        return true;
    *ret_status = rollback_take_error(i);
    if (call->file && call->file->error)
        *ret_status = file_error(call->file);
    else if (call->file && call->file->failed && by_application) /* A retry must not declare lost data durable. */
        *ret_status = -TC_E_IO;
    if (whole_log && writeback_sync_failed(c, &s->log) && *ret_status == 0)
        *ret_status = -TC_E_IO;
    return false;
}

struct fsync_call {
    struct tc_call call;
    struct syncing sync;
};

static void fsync_tick(struct tc_call *call)
{
    int status;

    if (!sync_step(call, &container_of(call, struct fsync_call, call)->sync, &status))
        call_finish(call, status);
}

/* A restore has removed a file that is still open, so its handle is stale (PROTOCOL 3.9). */
static void fsync_answer(struct tc_call *call, int status)
{
    status_answer(call, status == -TC_E_NOENT ? -TC_E_STALE : status);
}

static const struct call_kind fsync_kind = {
    .size = sizeof(struct fsync_call), .op = MOUNT_OP_FSYNC, .tick = fsync_tick, .answer = fsync_answer, .fini = call_unpin};

struct tc_call *tc_fsync(struct tc_client *c, struct tc_file *f, tc_status_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &fsync_kind, arg);

    call->fn.status = fn;
    call_file(call, f);
    return call_start(call);
}

struct tc_call *inode_sync(struct tc_client *c, struct inode *i, tc_status_fn *fn, void *arg)
{
    struct tc_call *call = call_new(&c->calls, &fsync_kind, arg);

    call->fn.status = fn;
    call_pin(call, i);
    return call_start(call);
}

static void flush_tick(struct tc_call *call)
{
    struct syncing *s = &container_of(call, struct fsync_call, call)->sync;
    int status = 0;

    call->file->told_discard = 0;
    if (call->file->flags & TC_OPEN_WRITE) { /* A reader learns of errors only through fsync. */
        /* When space is short, buffered data may not fit, and nobody could be told after the close. */
        if ((call->c->link.tight || s->stage != SYNC_NONE) && sync_step(call, s, &status))
            return;
        if (status == 0)
            status = file_error(call->file);
    }
    call_finish(call, status);
}

static const struct call_kind flush_kind = {
    .size = sizeof(struct fsync_call), .op = MOUNT_OP_FLUSH, .tick = flush_tick, .answer = fsync_answer, .fini = call_unpin};

struct tc_call *tc_flush(struct tc_client *c, struct tc_file *f, tc_status_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &flush_kind, arg);

    call->fn.status = fn;
    call_file(call, f);
    return call_start(call);
}

/* ---- directories ---- */

struct names_call {
    struct tc_call call; /* call.ino: the directory, or NULL */
    struct writeback_sync log;
    uint64_t losses;     /* the count of losses when it began, of the directory or else of the whole log */
};

static void names_tick(struct tc_call *call)
{
    const struct names_call *n = container_of(call, struct names_call, call);
    struct inode *d = call->ino;
    bool lost;

    if (writeback_wait(call, n->log.op))
        return;
    lost = writeback_sync_failed(call->c, &n->log);
    lost |= d ? writeback_take_loss(call->c, d) || d->times_lost != n->losses : writeback_losses(call->c) != n->losses;
    if (d && d->dir && d->dir->bulk.lost_below) {
        d->dir->bulk.lost_below = false;
        lost = true;
    }
    call_finish(call, lost ? -TC_E_IO : 0);
}

static const struct call_kind names_kind = {
    .size = sizeof(struct names_call), .op = MOUNT_OP_FSYNC, .tick = names_tick, .answer = status_answer, .fini = call_unpin};

struct tc_call *tc_fsync_dir(struct tc_client *c, uint64_t ino, tc_status_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &names_kind, arg);
    struct names_call *n = container_of(call, struct names_call, call);

    call->fn.status = fn;
    call_pin(call, inode_get(c, ino));
    turns_synced(c);
    n->log = writeback_sync_begin(c);
    n->losses = call->ino->times_lost;
    return call_start(call);
}

/* ---- all files ------------------------------------------------------------------------------------------------------ */

struct sync_all {
    struct tc_client *c;
    unsigned pending;
    int status;        /* the first error */
    struct waitq asks; /* the tc_sync() call, unless it was given up */
};

static void part_ended(struct sync_all *s)
{
    if (--s->pending > 0)
        return;
    if (s->asks.head) { /* A call that was given up reports nothing. */
        s->status = s->status ? s->status : discards_unsynced(s->c);
        discards_mark_synced(s->c);
    }
    waitq_fail(&s->asks, s->status);
    free(s);
}

static void file_synced(void *arg, int status)
{
    struct sync_all *s = arg;

    if (status < 0 && s->status == 0)
        s->status = status;
    part_ended(s);
}

static void sync_file(struct sync_all *s, struct tc_client *c, const struct inode *i)
{
    struct tc_file *f = tc_file_new(c, i->ino, TC_OPEN_WRITE);

    f->whole_mount = true;
    if (discards_has(i)) /* An earlier sync may have reported it. */
        f->error = 0;
    s->pending++;
    (void)tc_fsync(c, f, file_synced, s);
    tc_release(c, f); /* The fsync call holds its own reference. */
}

static void sync_tick(struct tc_call *call)
{
    struct tc_client *c = call->c;
    struct sync_all *s = tc_calloc(1, sizeof(*s));
    struct lost_lease *kept, *next;
    struct inode *i, *tmp;

    s->c = c;
    s->pending = 1;
    s->status = discards_unsynced(c); /* All the calls that overlap fail. */
    call_wait(call, &s->asks);
    if (c->writeback) {
        struct tc_call *names = call_new(&c->calls, &names_kind, s);

        names->fn.status = file_synced;
        container_of(names, struct names_call, call)->log = writeback_sync_begin(c);
        container_of(names, struct names_call, call)->losses = writeback_losses(c);
        s->pending++;
        (void)call_start(names);
    }
    DL_FOREACH_SAFE2(c->x_list, i, tmp, x_next)
    sync_file(s, c, i);
    DL_FOREACH_SAFE(c->loss.saved, kept, next)
    sync_file(s, c, kept->ino);
    part_ended(s);
}

static const struct call_kind sync_kind = {
    .size = sizeof(struct tc_call), .op = MOUNT_OP_SYNCFS, .tick = sync_tick, .answer = status_answer};

struct tc_call *tc_sync(struct tc_client *c, tc_status_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &sync_kind, arg);

    call->fn.status = fn;
    return call_start(call);
}
