/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Expires dentries without detaching the mounts below them (docs/internals/FUSE.md 4, tests/model/dentries.c).
 *
 * The kernel revalidates a dentry without the directory's lock, so a LOOKUP reply that its thread has not processed yet would renew the
 * timeout after the notification. Each such reply is therefore recorded as a *renewal*, and the notification waits until the thread has
 * sent its next request, sleeps outside the filesystem or is gone, or until the time that any reply is allowed for has passed.
 */
#include "fuse/dentries/dentry_expiry.h"

#include <sys/uio.h>

#include "fuse/caller/proc.h"
#include "fuse/host_setup.h"
#include "fuse/takeover/notify_gate.h"

#define THREADS 1024u
#define RENEWAL_NS (150 * NS_PER_MS) /* the client's margin for a thread to run again (OUTSIDE_MARGIN_NS) */
#define LOOK_EVERY_NS NS_PER_MS
#define FUSE2_HAS_EXPIRE_ONLY (1u << 3) /* Linux 6.5. Without the feature, the flag is ignored and the mounts are detached. */
#define ENTRY_EXPIRE_ONLY 1u

struct renewal {
    int tid;
    uint64_t dir;
    uint64_t until; /* 0: none */
};

struct expiry {
    struct env_job job;
    struct env_timer timer;
    struct tc_mount *m;
    int fd;
    uint64_t node, dirs[2];
    uint64_t renewals_until; /* Later replies are covered by a later lease. */
    bool succeeded;
    void (*done)(void *arg, bool succeeded);
    void *arg;
    struct expiry *prev, *next;
    size_t size;
    char names[]; /* each with its NUL */
};

struct expiries {
    struct renewal renewals[THREADS];
    uint64_t unseen_until; /* of the renewals whose thread is unknown or has lost its slot */
    struct expiry *running;
};

bool entry_notification_takes_lock(void)
{
    unsigned version = host_kernel_version();

    return version < 619 || version > 701;
}

void expire_init(struct tc_mount *m, const struct fuse_init_in *in)
{
    if (!m->expiries && (in->flags & FUSE_INIT_EXT) && (in->flags2 & FUSE2_HAS_EXPIRE_ONLY) && entry_notification_takes_lock())
        m->expiries = tc_calloc(1, sizeof(*m->expiries));
}

void expire_free(struct tc_mount *m)
{
    struct expiry *e, *next;

    if (!m->expiries)
        return;
    DL_FOREACH_SAFE(m->expiries->running, e, next)
    {
        free(e);
    }
    free(TAKE(m->expiries));
}

/* ---- renewals ---- */

void expire_renewed(struct tc_mount *m, int tid, uint64_t dir)
{
    struct expiries *x = m->expiries;
    struct renewal *r = x ? &x->renewals[(unsigned)tid % THREADS] : NULL;

    if (!r)
        return;
    if (r->tid != tid || !tid)
        x->unseen_until = MAX(x->unseen_until, r->until);
    *r = (struct renewal){.tid = tid, .dir = dir, .until = env_now(m->env) + RENEWAL_NS};
}

/* A request that the kernel sends in the background may be older than the thread's LOOKUP. */
void expire_request_arrived(struct tc_mount *m, const struct fuse_in_header *h)
{
    struct renewal *r = m->expiries ? &m->expiries->renewals[h->pid % THREADS] : NULL;

    if (r && h->pid && r->tid == (int)h->pid && h->opcode != FUSE_READ && h->opcode != FUSE_WRITE && h->opcode != FUSE_RELEASE &&
        h->opcode != FUSE_RELEASEDIR)
        r->until = 0;
}

/* The reply has woken the thread, and it cannot sleep interruptibly again before it has set the timeout. */
static bool thread_has_passed(int tid)
{
    return strchr("STtZX", proc_state(tid)) != NULL;
}

static bool renewal_pending(const struct expiry *e)
{
    struct expiries *x = e->m->expiries;
    uint64_t now = env_now(e->m->env);

    if (now >= e->renewals_until)
        return false;
    if (now < x->unseen_until)
        return true;
    for (struct renewal *r = x->renewals; r < x->renewals + THREADS; r++) {
        if (now >= r->until || r->until > e->renewals_until || (r->dir != e->dirs[0] && r->dir != e->dirs[1]))
            continue;
        if (!thread_has_passed(r->tid))
            return true;
        r->until = 0;
    }
    return false;
}

/* ---- the notification ---- */

/* libfuse's function for this has different arguments in 3.14 and later versions. */
static void expiry_run(struct env_job *j)
{
    struct expiry *e = container_of(j, struct expiry, job);

    e->succeeded = true;
    for (char *name = e->names; name < e->names + e->size && e->succeeded; name += strlen(name) + 1) {
        struct {
            uint64_t parent;
            uint32_t namelen, flags;
        } body = {e->node, (uint32_t)strlen(name), ENTRY_EXPIRE_ONLY};
        struct fuse_out_header h = {.len = (uint32_t)(sizeof(h) + sizeof(body)) + body.namelen + 1, .error = FUSE_NOTIFY_INVAL_ENTRY};
        const struct iovec iov[] = {{&h, sizeof(h)}, {&body, sizeof(body)}, {name, (size_t)body.namelen + 1}};

        e->succeeded = notify_gate_send(e->fd, iov, ARRAY_SIZE(iov)) >= 0 || errno == ENOENT;
    }
}

static void expiry_done(struct env_job *j)
{
    struct expiry *e = container_of(j, struct expiry, job);

    DL_DELETE(e->m->expiries->running, e);
    e->done(e->arg, e->succeeded);
    free(e);
}

static void expiry_look(struct env_timer *t)
{
    struct expiry *e = container_of(t, struct expiry, timer);

    if (renewal_pending(e))
        env_timer_set(e->m->env, t, env_now(e->m->env) + LOOK_EVERY_NS);
    else
        env_job_submit(e->m->env, &e->m->entry_queue, &e->job);
}

bool expire_entries(void *arg, uint64_t parent, uint64_t moved_from, const char *const *names, unsigned n,
                    void (*done)(void *done_arg, bool succeeded), void *done_arg)
{
    struct tc_mount *m = arg;
    struct expiry *e;
    size_t size = 0;
    char *to;

    if (!m->expiries || !m->se)
        return false;
    for (unsigned k = 0; k < n; k++)
        size += strlen(names[k]) + 1;
    e = tc_malloc(sizeof(*e) + size);
    *e = (struct expiry){.job = {.run = expiry_run, .done = expiry_done}, .timer.fn = expiry_look, .m = m, .fd = fuse_session_fd(m->se),
                         .node = nodeid_of(m, parent), .dirs = {parent, moved_from}, .renewals_until = env_now(m->env) + RENEWAL_NS,
                         .done = done, .arg = done_arg, .size = size};
    to = e->names;
    for (unsigned k = 0; k < n; k++)
        to = mempcpy(to, names[k], strlen(names[k]) + 1);
    DL_APPEND(m->expiries->running, e);
    expiry_look(&e->timer);
    return true;
}
