/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The room on the disks of the members. Whoever removes something must write, too: so near the end growing is refused, and
 * everything else goes on with what is kept back (common/store/space_reserve.h).
 *
 * A member is full when half its ballast or less is free beside it: that bears the entries that are under way and those
 * that pass. Stores on the same disk refuse data before (chunk_store.c). It says so in every message of Raft. The leader
 * refuses new names, links and attributes while fewer than a majority have room; a leader that has none hands over to a
 * member that has some. So a full member costs the others nothing, and is not pressed by what they take in.
 */
#include "meta/server/server_internal.h"

#include "common/store/space_reserve.h"

#define LARGE (UINT64_C(16) << 30) /* nobody fills so much between two looks */
#define LOOK_NS (5 * NS_PER_S)
#define LOOK_SOON_NS (500 * NS_PER_MS)
#define HAND_OVER_NS (10 * NS_PER_S)

/* ---- measuring ---- */

static void space_run(struct env_job *j)
{
    struct space_job *p = container_of(j, struct space_job, job);

    if (vfs_space(p->vfs, p->dir, &p->total, &p->free) < 0)
        p->total = p->free = 0;
}

/* Once full, it takes a little more to have room again. */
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
    p->job.run = space_run;
    p->job.done = space_done;
    s->space = p;
    s->space_at = now;
    env_job_submit(s->env, s->jobs, &p->job);
}

/* What is not in the store's files yet must fit into what is kept back. */
bool full_disk_wants_checkpoint(struct meta_server *s)
{
    struct kv_stats kv;

    if (!s->full || !s->kv)
        return false;
    kv_stats(s->kv, &kv);
    return kv.unflushed > space_reserve_flush_at(s->data_total);
}

/* ---- refusing ---- */

bool full_disk_refuses(struct meta_server *s, const struct request *q)
{
    const struct make_req *m = q->msg;
    uint32_t other, mode;
    uint64_t ino;

    if (!ns_op_has(q->type, NS_GROWS) || replica_has_room(s->replica, &other))
        return false;
    /* A name that is there needs no room: it is answered, or refused for that. */
    return q->type != MSG_MAKE || fsm_dentry(s->fsm, m->parent, m->name, &ino, &mode) == -TC_E_NOENT;
}

/*
 * The refusal is an entry, so that it counts for every copy of the request (PROTOCOL 2.1): one that says whose it is and lacks
 * the rest. The state machine keeps BAD_MESSAGE as its answer, which no other request of this kind gets: it was decoded before.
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
        return -TC_E_CHANGED; /* these need no space, so the refusal came from expect_refuses() or guard_refuses() */
    return status == -TC_E_BAD_MESSAGE && ns_op_has(type, NS_GROWS) ? -TC_E_NOSPC : status;
}
