/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Monitors the free space on the metadata server's own disk, and keeps the cluster usable when that disk is full.
 *
 * Deleting a file needs writes too. When space is nearly exhausted, operations that add metadata therefore fail with ENOSPC, while all
 * others continue by using the reserved space (common/store/space_reserve.h). A server counts as full when less than half the size of its
 * reserve is free in addition to the reserve itself, which leaves room for the entries in flight and those that are still accepted. Storage
 * nodes on the same disk refuse data earlier (chunk_store.c).
 *
 * Each server reports in every Raft message whether it is full. The leader refuses new files, links and attributes while fewer than a
 * majority have free space, and a full leader transfers leadership to a server that has some. A minority of full servers therefore does not
 * affect the service.
 *
 * A full server also checkpoints its database earlier. refusal_propose() records a refusal as a log entry, so that every retransmission
 * gets the same answer. It also serves the operations that are refused for a failed condition or guard (server_preconditions.h).
 */
#include "meta/server/server_internal.h"

#include "common/store/space_marks.h"

#define LARGE (UINT64_C(16) << 30) /* With more free space than this, the disk cannot fill up between two slow checks. */
#define LOOK_NS (5 * NS_PER_S)
#define LOOK_SOON_NS (500 * NS_PER_MS)
#define HAND_OVER_NS (10 * NS_PER_S)

/* ---- measuring ---- */

static void space_run(struct env_job *j)
{
    struct space_job *p = container_of(j, struct space_job, job);
    struct vfs_disk d;

    if (vfs_space(p->vfs, p->dir, &p->total, &p->free) < 0)
        p->total = p->free = 0;
    if (!p->checks_reserve)
        return;
    p->reserve_spent = space_reserve_is_spent(p->vfs, p->dir, p->total);
    p->disk = vfs_disk(p->vfs, p->dir, &d) == 0 ? d.id : 0;
}

/* The threshold is higher for a disk that is already full, so that the state does not flap. */
bool meta_disk_is_full(uint64_t total, uint64_t free, bool was)
{
    uint64_t ballast = space_reserve_size(total);

    return free < ballast + ballast / 2 + (was ? ballast / 4 : 0);
}

static void space_done(struct env_job *j)
{
    struct space_job *p = container_of(j, struct space_job, job);
    struct meta_server *s = p->s;

    if (s) {
        bool full = p->total && meta_disk_is_full(p->total, p->free, s->full);

        s->data_total = p->total;
        s->data_free = p->free;
        s->space = NULL;
        if (p->checks_reserve) {
            s->data_disk = p->disk;
            s->reserve_failed = p->reserve_spent ? s->reserve_failed + 1 : 0;
        }
        if (full != s->full)
            LOG_WARN("meta", full ?
                     "the disk is full; new files are refused, but files can still be deleted" : "the disk has free space again",
                     "dir=%s free=%llu", s->dir, (unsigned long long)p->free);
        s->full = full;
        replica_set_full(s->replica, full);
    }
    free(p->dir);
    free(p);
}

void server_space_tick(struct meta_server *s)
{
    uint64_t now = env_now(s->env);
    struct space_job *p;
    uint32_t other;

    if (s->full && s->lead && now - s->room_handed >= HAND_OVER_NS && replica_has_room(s->replica, &other) && other) {
        s->room_handed = now;
        if (replica_transfer(s->replica, other) == 0)
            LOG_INFO("meta", "transferring leadership to a server with free space", "member=%u", other);
    }
    if (s->space || (s->space_at && now - s->space_at < (s->data_free < LARGE ? LOOK_SOON_NS : LOOK_NS)))
        return;
    p = tc_calloc(1, sizeof(*p));
    p->s = s;
    p->vfs = env_vfs(s->env);
    p->dir = tc_strdup(s->dir);
    p->checks_reserve = p->vfs->ops->make_room && (!s->reserve_at || now - s->reserve_at >= RESERVE_CHECK_NS);
    if (p->checks_reserve)
        s->reserve_at = now;
    p->job.run = space_run;
    p->job.done = space_done;
    s->space = p;
    s->space_at = now;
    env_job_submit(s->env, s->jobs, &p->job);
}

/* What the database has not flushed yet must fit into the reserved space. */
bool full_disk_wants_checkpoint(struct meta_server *s)
{
    struct kv_stats kv;

    if (!s->full || !s->kv)
        return false;
    kv_stats(s->kv, &kv);
    return kv.unflushed > space_reserve_flush_at(s->data_total);
}

/* ---- refusing ---- */

/* Whether the request replaces an attribute with a value that is no longer, for example to withdraw a permission. */
static bool xattr_fits(struct meta_server *s, const struct setxattr_req *x)
{
    struct wire_arena arena = {0};
    struct wire_bin old = {0};
    bool fits = fsm_getxattr(s->fsm, x->ino, x->name, &arena, &old) == 0 && x->value.n <= old.n;

    wire_arena_fini(&arena);
    return fits;
}

static bool is_refused(struct meta_server *s, const struct request *q)
{
    const struct make_req *m = q->msg;
    uint32_t other, mode;
    uint64_t ino;

    if (!ns_op_has(q->type, NS_GROWS) || replica_has_room(s->replica, &other))
        return false;
    if (q->type == MSG_SETXATTR)
        return !xattr_fits(s, q->msg);
    /* Creating a name that exists needs no space: it either succeeds or fails with EXIST. */
    return q->type != MSG_MAKE || fsm_dentry(s->fsm, m->parent, m->name, &ino, &mode) == -TC_E_NOENT;
}

bool full_disk_refuses(struct meta_server *s, const struct request *q)
{
    if (!is_refused(s, q))
        return false;
    s->lead->shortage.refused_at = env_now(s->env);
    return true;
}

/*
 * A refusal is a log entry, so that it applies to every retransmission of the request (PROTOCOL 2.1). The entry identifies the request and
 * omits its arguments, so the state machine stores BAD_MESSAGE as the reply. No real request of this type can get that reply, because it
 * has been decoded before. refusal_status() translates it into the error for the client.
 */
int refusal_propose(struct meta_server *s, struct meta_op *op)
{
    struct session_close_req req = {.ctx = *(const struct req_ctx *)op->msg, .has_ctx = true};
    struct buf *b = wire_encode(&session_close_req_schema, &req);
    int r = server_propose(s, op->type, slice_of(b->data, b->len), op);

    buf_unref(b);
    return r;
}

int refusal_status(uint16_t type, int status)
{
    if (status == -TC_E_BAD_MESSAGE && (ns_op_has(type, NS_DELETES) || type == MSG_SETATTR || type == MSG_REMOVEXATTR))
        return -TC_E_CHANGED; /* these need no space, so the refusal came from preconditions_fail() */
    return status == -TC_E_BAD_MESSAGE && ns_op_has(type, NS_GROWS) ? -TC_E_NOSPC : status;
}
