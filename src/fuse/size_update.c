/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Changes the size that the kernel has cached for a file to the one that the client knows (docs/internals/FUSE.md 3.6). The client decides
 * when that is needed (client/inodes/kernel_size.h).
 *
 * size_update() is asynchronous and has two callbacks. `updated` reports that the kernel has the size or, with its flag set, that the size
 * lags for now. `done` is called once at the end. Probing ends after 100 ms, or sooner if a waiting write or truncate has frozen the
 * kernel's size.
 *
 * A notification raises the size (size_raise.h), which is all that a growing file needs. Only the attributes in a reply can lower it, or
 * refresh the permissions, which the update keeps a concurrent GETATTR from doing. For these, the daemon makes the kernel ask, with a
 * *probe*: a worker thread that opens a special name in the root of this very mount and calls statx() on it.
 * size_lookup() resolves that name to the file, and size_getattr() replies with the size. The name is longer than NAME_MAX, so it collides
 * with no real one, and it is valid only for that thread. If no path leads to the mount, the probe borrows a caller's descriptor.
 * A directory, of which only the permissions matter, is opened by its handle instead, because a second name would move its dentry.
 *
 * The probe whose reply changes the size then blocks in the kernel until it can lock the pages at and beyond that size, which a READ that
 * waits for this update may hold. Two probes therefore run at once, and the one that does not block reads the kernel's size back. If the
 * kernel has ignored the replies, the probes are repeated.
 *
 * A probe that is still blocked when its update ends will zero the end of the last page later (truncation.h). Until it has done so, no
 * further probe raises that file's size, and the size is said to lag.
 */
#include "fuse/fuse_internal.h"

#include <fcntl.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/log.h"
#include "fuse/location.h"
#include "fuse/size_raise.h"
#include "fuse/truncation.h"

#define PROBES_AT_ONCE 2
#define PROBE_NAME_LEN (NAME_MAX + 1)
#define USERS_MAX 8u
#define OVERFLOW_ID 65534u
#define RETRY_NS NS_PER_MS
#define RETRY_LAGGING_NS (20 * NS_PER_MS)
/* Dropping a probe's entry queues for the root's lock, which a LOOKUP that waits for the update may hold. Later probes would be stuck. */
#define KEEP_LAGGING_ENTRY_NS (12 * NS_PER_S)
/* A truncate or an extending write freezes the kernel's size. If it waits for the recall that waits for us, the update ends sooner. */
#define UPDATE_TIMEOUT_NS (100 * NS_PER_MS)

struct update {
    struct tc_mount *m;
    uint64_t ino;
    uint64_t size; /* when it began */
    tc_size_fn *updated; /* NULL once it has succeeded, or cannot succeed */
    void (*done)(void *arg, bool timed_out);
    void *arg;
    bool only_grows, is_dir;
    unsigned probes;
    struct env_timer timeout, retry;
    struct update *prev, *next;
};

struct size_probe {
    struct env_job job;
    struct tc_mount *m;
    struct update *update; /* NULL: it has timed out, or this probe has finished */
    atomic_int tid;
    bool answered; /* the kernel has a directory entry of this name */
    uint64_t keep_below; /* a smaller size than this is left unchanged */
    struct truncation *truncation;
    struct env_timer release;
    int error;
    struct statx st;
    char name[PROBE_NAME_LEN + 1];
    uint64_t ino;
    bool is_dir;
    int users[USERS_MAX]; /* threads that wait for a request on this file, and so probably have it open */
    unsigned n_users;
    struct size_probe *prev, *next;
};

static bool get_size(int fd, int sync, struct statx *out)
{
    return statx(fd, "", AT_EMPTY_PATH | sync, STATX_BASIC_STATS, out) == 0;
}

static bool refresh_size(struct size_probe *p, int fd)
{
    if (p->keep_below && get_size(fd, AT_STATX_DONT_SYNC, &p->st) && p->st.stx_size < p->keep_below)
        return true;
    /* The first call returns what we answered, and the second what the kernel has cached. */
    return get_size(fd, AT_STATX_FORCE_SYNC, &p->st) && get_size(fd, AT_STATX_DONT_SYNC, &p->st);
}

static void probe_run(struct env_job *j)
{
    struct size_probe *p = container_of(j, struct size_probe, job);
    bool maybe_mapped;
    int fd;

    atomic_store(&p->tid, gettid());
    fd = p->is_dir ? location_open_handle(p->m, p->ino) : location_open_name(p->m, p->name);
    maybe_mapped = fd < 0 && p->m->idmap; /* A caller's mount may show other owners, which cannot be compared. */
    for (unsigned n = 0; fd < 0 && n < p->n_users; n++)
        fd = location_open_through(p->m, p->users[n], p->ino);
    p->error = fd < 0 ? ENOENT : refresh_size(p, fd) ? 0 : errno;
    if (maybe_mapped)
        p->st.stx_uid = p->st.stx_gid = OVERFLOW_ID;
    atomic_store(&p->tid, 0);
    if (fd >= 0)
        (void)close(fd);
}

static void update_end(struct update *u, bool timed_out)
{
    struct size_probe *p;

    DL_FOREACH(u->m->probes, p)
    {
        if (p->update != u)
            continue;
        p->update = NULL;
        if (p->truncation)
            truncation_set_late(p->truncation);
    }
    env_timer_cancel(u->m->env, &u->timeout);
    env_timer_cancel(u->m->env, &u->retry);
    DL_DELETE(u->m->updates, u);
    u->done(u->arg, timed_out);
    free(u);
}

/* Local writes may have continued since the update began. An owner that our user namespace does not map cannot be compared. */
static bool kernel_agrees(const struct update *u, const struct statx *st, const struct attr *now)
{
    return st->stx_size >= MIN(u->size, now->size) && st->stx_size <= MAX(u->size, now->size) && st->stx_mode == now->mode &&
           (st->stx_uid == now->uid || st->stx_uid == OVERFLOW_ID) && (st->stx_gid == now->gid || st->stx_gid == OVERFLOW_ID);
}

static void probe_result(struct update *u, const struct size_probe *p)
{
    tc_size_fn *updated = u->updated;
    struct attr now;

    if (p->error || !tc_attr_known(u->m->client, u->ino, &now)) {
        if (u->m->unreachable != u->ino)
            LOG_WARN("fuse", "cannot update the file size cached by the kernel", "ino=%lu errno=%d", (unsigned long)u->ino, p->error);
        u->m->unreachable = u->ino;
        u->updated = NULL;
    } else if (kernel_agrees(u, &p->st, &now)) {
        u->updated = NULL;
        updated(u->arg, false);
    } else {
        if (!env_timer_armed(&u->retry))
            env_timer_set(u->m->env, &u->retry, env_now(u->m->env) + (p->keep_below ? RETRY_LAGGING_NS : RETRY_NS));
        if (p->st.stx_size < p->keep_below)
            updated(u->arg, true);
    }
}

static void entry_dropped(void *arg TC_UNUSED)
{
}

static void probe_release(struct env_timer *t)
{
    struct size_probe *p = container_of(t, struct size_probe, release);

    DL_DELETE(p->m->probes, p);
    if (p->answered) /* the entry would keep the inode in the kernel */
        invalidate_entry(p->m, p->m->root, p->name, entry_dropped, NULL);
    free(p);
}

static void probe_done(struct env_job *j)
{
    struct size_probe *p = container_of(j, struct size_probe, job);
    struct update *u = TAKE(p->update);

    if (p->truncation)
        truncation_end(TAKE(p->truncation));
    if (u && u->updated)
        probe_result(u, p);
    if (u && --u->probes == 0 && (!u->updated || tc_size_frozen(u->m->client, u->ino)))
        update_end(u, u->updated != NULL);
    p->release.fn = probe_release;
    if (p->keep_below)
        env_timer_set(p->m->env, &p->release, env_now(p->m->env) + KEEP_LAGGING_ENTRY_NS);
    else
        probe_release(&p->release);
}

static void find_users(struct size_probe *p)
{
    const struct fop *op;

    DL_FOREACH(p->m->ops, op)
    {
        if ((op->ino == p->ino || op->found == p->ino) && op->tid && p->n_users < USERS_MAX)
            p->users[p->n_users++] = op->tid;
    }
}

static void probes_start(struct update *u)
{
    for (; u->updated && u->probes < PROBES_AT_ONCE; u->probes++) {
        struct size_probe *p = tc_calloc(1, sizeof(*p));

        p->m = u->m;
        p->update = u;
        p->keep_below = truncation_is_late(u->m, u->ino) ? u->size : 0;
        p->ino = u->ino;
        p->is_dir = u->is_dir;
        find_users(p);
        (void)snprintf(p->name, sizeof(p->name), "%0*lu", PROBE_NAME_LEN, (unsigned long)++u->m->probes_started);
        p->job.run = probe_run;
        p->job.done = probe_done;
        DL_APPEND(u->m->probes, p);
        env_job_submit(u->m->env, &u->m->pages_queue, &p->job);
    }
}

static void update_retry(struct env_timer *t)
{
    probes_start(container_of(t, struct update, retry));
}

static void update_timeout(struct env_timer *t)
{
    update_end(container_of(t, struct update, timeout), true);
}

static void update_raised(void *arg, bool certain)
{
    struct update *u = arg;

    if (certain && u->only_grows) {
        u->updated(u->arg, false);
        update_end(u, false);
        return;
    }
    env_timer_set(u->m->env, &u->timeout, env_now(u->m->env) + UPDATE_TIMEOUT_NS);
    probes_start(u);
}

void size_update(void *arg, uint64_t ino, enum tc_size_change change, tc_size_fn *updated, void (*done)(void *done_arg, bool timed_out),
                 void *done_arg)
{
    struct update *u = tc_calloc(1, sizeof(*u));
    struct attr now = {0};

    *u = (struct update){.m = arg, .ino = ino, .updated = updated, .done = done, .arg = done_arg};
    u->size = tc_attr_known(u->m->client, ino, &now) ? now.size : 0;
    u->is_dir = S_ISDIR(now.mode);
    u->retry.fn = update_retry;
    u->timeout.fn = update_timeout;
    DL_APPEND(u->m->updates, u);
    u->only_grows = change == TC_SIZE_GROWS;
    if (change != TC_SIZE_SHRINKS && !u->is_dir && u->size > 0 && !truncation_is_late(u->m, ino))
        size_raise(u->m, ino, u->size, update_raised, u);
    else
        update_raised(u, false);
}

void size_free(struct tc_mount *m)
{
    struct size_probe *p, *next_probe;
    struct update *u, *next_update;

    size_raises_free(m);
    DL_FOREACH_SAFE(m->probes, p, next_probe)
    {
        free(p);
    }
    DL_FOREACH_SAFE(m->updates, u, next_update)
    {
        free(u);
    }
}

/* The probe that sent @req, if its update still runs; and the attributes to answer with. */
static struct size_probe *probe_of(fuse_req_t req, struct attr *ret_attr)
{
    struct tc_mount *m = mount_of(req);
    struct size_probe *p;

    DL_FOREACH(m->probes, p)
    {
        int tid = atomic_load(&p->tid);

        if (tid && tid == fuse_req_ctx(req)->pid)
            return p->update && tc_attr_known(m->client, p->update->ino, ret_attr) ? p : NULL;
    }
    return NULL;
}

bool size_lookup(fuse_req_t req, const char *name)
{
    struct tc_mount *m = mount_of(req);
    struct attr attr;
    struct size_probe *p = probe_of(req, &attr);
    struct fuse_entry_param ep = {.generation = 1};

    if (!p || strcmp(p->name, name) != 0)
        return false;
    ep.ino = nodeid_of(m, p->update->ino);
    attr_to_stat(&attr, &ep.attr);
    /* A lookup holds the root directory's lock, so it must not wait for pages. This makes the kernel ignore its attributes. */
    (void)fuse_lowlevel_notify_inval_inode(m->se, ep.ino, -1, 0);
    p->answered = fuse_reply_entry(req, &ep) == 0 || p->answered;
    return true;
}

bool size_getattr(fuse_req_t req, uint64_t ino)
{
    struct attr attr;
    struct size_probe *p = probe_of(req, &attr);
    int tid = fuse_req_ctx(req)->pid;
    struct stat st;

    if (truncation_is_adopted(mount_of(req), tid)) { /* An ordinary GETATTR would wait for this thread to exit. */
        fuse_reply_err(req, EINTR);
        return true;
    }
    if (!p || p->update->ino != ino)
        return false;
    if (!p->truncation && !p->is_dir)
        p->truncation = truncation_begin(p->m, ino, attr.size, tid);
    attr_to_stat(&attr, &st); /* A request that the kernel has checked against the previous owner may still be on its way. */
    fuse_reply_attr(req, &st, 0.0);
    return true;
}
