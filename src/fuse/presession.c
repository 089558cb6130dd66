/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Holds the FUSE requests that arrive before the first session is open, as happens when a mount at boot precedes its servers. The inode,
 * owner and mode of the mounted directory are unknown until then, and the kernel would use them to decide who may enter. So requests wait,
 * and are handled in order once the session is open. A previous daemon's unanswered requests wait here too.
 *
 *   waiting ──the session opens──► handled
 *      ├──────the caller is killed──► EINTR
 *      └──────the cluster has no such directory──► ENOENT, until it exists
 *
 * INIT and the query of cluster_info.c pass through, and requests beyond 65536 fail with ENOMEM. Of the others, only those of umount(8) and
 * systemd are answered at once. They ask for attributes and statfs, and get made-up values for a directory. The reply has no cache timeout,
 * so any other process causes a new request, which waits.
 *
 * A daemon that has taken over invalidates the kernel's pages meanwhile, and no waiting request may hold that up (FUSE.md 7.5):
 *
 *  - The writeback of a mapping is acknowledged at once. It keeps its record and its place in the queue, and is never refused.
 *  - A READ or WRITE that may have locked pages, and a truncation, each get a placeholder: a fop without a libfuse request or a call,
 *    which invalidate.c treats like any other.
 */
#include "fuse/caller/caller.h"
#include "fuse/caller/proc.h"
#include "fuse/takeover/requests.h"
#include "fuse/takeover/mount_record.h"

#include <sys/stat.h>
#include <unistd.h>

#define EARLY_MAX 65536 /* one for each waiting thread; any more fail with ENOMEM */

/*
 * systemd examines mount points when it reloads and when it builds the sandbox of a service, and the cluster may need that service to
 * come up. Until it executes the service, its child is named "(name)". Only root qualifies, whom the made-up mode denies nothing.
 */
static bool is_systemd(struct tc_mount *m, const struct pending_request *t, const char *name)
{
    struct fuse_in_header h;

    memcpy(&h, t->b->data, sizeof(h));
    return h.nodeid == FUSE_ROOT_ID && (name[0] == '(' || strcmp(name, "systemd") == 0 || strcmp(name, "systemd-fstab-g") == 0) &&
           caller_is_root(caller_of_context(m, &(struct fuse_ctx){.uid = h.uid, .gid = h.gid, .pid = t->tid}));
}

/* Answers @t if it must not wait, and returns true if it did. */
static bool answered(struct tc_mount *m, const struct pending_request *t)
{
    struct fuse_attr_out attr = {.attr = {.ino = FUSE_ROOT_ID, .mode = S_IFDIR, .nlink = 2, .blksize = BLOCK_SIZE}};
    struct fuse_statfs_out statfs = {.st = {.bsize = BLOCK_SIZE, .frsize = BLOCK_SIZE, .namelen = 255}};
    char name[32];
    bool is_umount = proc_program(t->tid, name, sizeof(name)) && strcmp(name, "umount") == 0;

    if (is_umount || ((t->q->opcode == FUSE_GETATTR || t->q->opcode == FUSE_STATFS) && is_systemd(m, t, name))) {
        if (t->q->opcode == FUSE_GETATTR)
            request_reply(m, t->unique, 0, &attr, sizeof(attr));
        else if (t->q->opcode == FUSE_STATFS)
            request_reply(m, t->unique, 0, &statfs, sizeof(statfs));
        else if (m->kept->generation > 1)
            return false;
        else
            request_reply(m, t->unique, ENOTCONN, NULL, 0); /* `tercet umount` asks for a sync, but nothing can be buffered yet. */
        return true;
    }
    if (!m->refused && m->n_early < EARLY_MAX)
        return false;
    request_reply(m, t->unique, m->refused ? m->refused : ENOMEM, NULL, 0);
    return true;
}

static void interrupt(struct tc_mount *m, const struct pending_request *i)
{
    struct fuse_interrupt_in in;
    struct pending_request *t;

    if (i->b->len < sizeof(struct fuse_in_header) + sizeof(in))
        return;
    memcpy(&in, i->b->data + sizeof(struct fuse_in_header), sizeof(in));
    t = request_find(m, in.unique);
    if (!t)
        return;
    t->interrupted = true;
    t->q->interrupted = true;
    env_timer_set(m->env, &m->interrupt_timer, env_now(m->env));
}

static bool is_writeback(const struct request *q)
{
    return request_write_in(q).write_flags & FUSE_WRITE_CACHE;
}

/* The kernel ignores any further reply, such as the one that follows when the request is handled. */
static void acknowledge(struct tc_mount *m, struct pending_request *t)
{
    struct {
        struct fuse_out_header h;
        struct fuse_write_out out;
    } reply = {.h = {.len = sizeof(reply), .unique = t->unique}, .out = {.size = request_write_in(t->q).size}};

    t->acknowledged = true;
    io_writeback_queued(m, request_inode(m, t->q));
    (void)!write(fuse_session_fd(m->se), &reply, sizeof(reply));
}

static void placeholder_begin(struct tc_mount *m, struct pending_request *t)
{
    const struct fuse_read_in r = request_read_in(t->q);
    const struct fuse_write_in w = request_write_in(t->q);
    struct fop op = {.m = m, .ino = request_inode(m, t->q), .restored = t->restored, .state = t};

    op.truncates = request_is_truncation(t->q);
    op.paged = (r.size && !request_is_direct_read(t->q)) || (w.size && !(w.write_flags & FUSE_WRITE_LOCKOWNER));
    if (!op.truncates && !op.paged)
        return;
    op.kind = r.size ? FOP_READ : w.size ? FOP_WRITE : FOP_PLAIN;
    op.off = op.zeroed = r.size ? r.offset : w.offset;
    op.len = r.size ? r.size : w.size;
    t->placeholder = tc_memdup(&op, sizeof(op));
    if (op.truncates)
        DL_APPEND(m->early_truncations, t->placeholder);
    else
        io_begin(t->placeholder);
}

void presession_add(struct tc_mount *m, struct pending_request *t)
{
    DL_APPEND(m->early, t);
    if (is_writeback(t->q)) {
        acknowledge(m, t);
        return;
    }
    m->n_early++;
    placeholder_begin(m, t);
}

static void dequeue(struct tc_mount *m, struct pending_request *t)
{
    struct fop *op = TAKE(t->placeholder);

    ASSERT(t->acknowledged || m->n_early > 0);
    DL_DELETE(m->early, t);
    if (t->acknowledged)
        io_writeback_dequeued(m, request_inode(m, t->q));
    else
        m->n_early--;
    if (op && op->truncates)
        DL_DELETE(m->early_truncations, op);
    else if (op)
        io_end(op);
    free(op);
}

bool presession_take(struct tc_mount *m, struct pending_request *t)
{
    struct fuse_in_header h;

    memcpy(&h, t->b->data, sizeof(h));
    if (m->root || h.opcode == FUSE_INIT || cluster_info_is_asked(t))
        return false;
    if (!t->id) {
        if (h.opcode == FUSE_INTERRUPT)
            interrupt(m, t);
        request_put(m, t);
        return true;
    }
    if (request_is_truncation(t->q) && invalidation_refuses_truncation(m, request_inode(m, t->q)))
        request_reply(m, t->unique, EINTR, NULL, 0);
    else if (is_writeback(t->q) || !answered(m, t))
        presession_add(m, t);
    return true;
}

struct pending_request *presession_next(struct tc_mount *m)
{
    struct pending_request *t = m->early;

    if (t)
        dequeue(m, t);
    return t;
}

static void end(struct tc_mount *m, struct pending_request *t, int err)
{
    dequeue(m, t);
    request_reply(m, t->unique, err, NULL, 0);
}

/* The outcome of whatever a previous daemon has sent is resolved before any request is handled, so it precedes later writes. */
void presession_abandon(struct fop *truncation)
{
    end(truncation->m, truncation->state, truncation->restored ? ETIMEDOUT : EINTR);
}

bool presession_interrupts(struct tc_mount *m)
{
    struct pending_request *t, *next;
    bool again = false;

    for (t = m->early; t; t = next) {
        next = t->next;
        if (t->interrupted && proc_is_dying(t->tid))
            end(m, t, EINTR);
        else
            again = again || t->interrupted;
    }
    return again;
}

void presession_refuse(struct tc_mount *m, int err)
{
    struct pending_request *t, *next;

    m->refused = err;
    DL_FOREACH_SAFE(m->early, t, next)
    {
        if (err && !t->acknowledged)
            end(m, t, err);
    }
}
