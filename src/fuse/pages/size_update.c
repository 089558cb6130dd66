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
 *
 * size_read() and size_await_calls() change nothing. Each uses a single probe, which reads the kernel's size or passes the inode's lock.
 */
#include "fuse/fuse_internal.h"

#include <endian.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/host/takeover_memory.h"
#include "fuse/caller/location.h"
#include "fuse/pages/size_raise.h"
#include "fuse/pages/truncation.h"
#include "fuse/takeover/notify_gate.h"
#include "fuse/takeover/requests.h"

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
/* If one of these expires, an ambiguous call of an application may be refused. */
#define READ_TIMEOUT_NS (3 * NS_PER_S)
#define LOCK_TIMEOUT_NS NS_PER_S

enum probe_task { PROBE_REFRESH, PROBE_READ, PROBE_LOCK };

struct update {
    struct tc_mount *m;
    uint64_t ino;
    uint64_t size; /* when it began */
    tc_size_fn *updated; /* NULL once it has succeeded, or cannot succeed */
    void (*done)(void *arg, bool timed_out);
    enum probe_task task;
    tc_probe_fn *report; /* replaces both callbacks unless the task is PROBE_REFRESH; NULL once it has been called */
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
    atomic_int stat; /* /proc/thread-self/stat for PROBE_LOCK: 0 until its thread has started, and -1 if it cannot be opened */
    bool answered; /* the kernel has a directory entry of this name */
    uint64_t keep_below; /* a smaller size than this is left unchanged */
    struct truncation *truncation;
    struct env_timer release;
    int error;
    struct statx st;
    char name[PROBE_NAME_LEN + 1];
    uint64_t ino;
    bool is_dir;
    enum probe_task task;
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

/* The kernel takes the inode's lock before it finds that a file cannot have a default ACL. It sends no request and no event. */
static bool pass_lock(int fd)
{
    struct {
        struct posix_acl_xattr_header header;
        struct posix_acl_xattr_entry entry;
    } acl = {{htole32(POSIX_ACL_XATTR_VERSION)}, {.e_tag = htole16(ACL_OTHER)}};
    char path[32];
    bool passed;

    if (!notify_gate_enter()) /* Like a notification, this waits uninterruptibly for a request to be answered. */
        return false;
    (void)snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
    passed = setxattr(path, "system.posix_acl_default", &acl, sizeof(acl), 0) < 0 && errno == EACCES;
    notify_gate_leave();
    return passed;
}

static int probe_perform(struct size_probe *p, int fd)
{
    if (p->task == PROBE_LOCK)
        return pass_lock(fd) ? 0 : EIO;
    return (p->task == PROBE_READ ? get_size(fd, AT_STATX_DONT_SYNC, &p->st) : refresh_size(p, fd)) ? 0 : errno;
}

static void probe_run(struct env_job *j)
{
    struct size_probe *p = container_of(j, struct size_probe, job);
    bool maybe_mapped;
    int fd;

    atomic_store(&p->tid, gettid());
    if (p->task == PROBE_LOCK)
        atomic_store(&p->stat, open("/proc/thread-self/stat", O_RDONLY | O_CLOEXEC));
    /* A lookup needs the root's lock, whose holder may be waiting for the very call that is in question. */
    fd = p->is_dir || p->task != PROBE_REFRESH ? location_open_handle(p->m, p->ino) : -1;
    if (fd < 0 && !p->is_dir)
        fd = location_open_name(p->m, p->name);
    maybe_mapped = fd < 0 && p->m->idmap; /* A caller's mount may show other owners, which cannot be compared. */
    for (unsigned n = 0; fd < 0 && n < p->n_users; n++)
        fd = location_open_through(p->m, p->users[n], p->ino);
    p->error = fd < 0 ? ENOENT : probe_perform(p, fd);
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
    if (u->report)
        u->report(u->arg, false, 0);
    else if (u->done)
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

    if (p->stat > 0)
        (void)close(p->stat);
    if (p->truncation)
        truncation_end(TAKE(p->truncation));
    if (u && u->report)
        TAKE(u->report)(u->arg, p->error == 0, p->st.stx_size);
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

static void probe_start(struct update *u)
{
    struct size_probe *p = tc_calloc(1, sizeof(*p));

    p->m = u->m;
    p->update = u;
    p->keep_below = truncation_is_late(u->m, u->ino) ? u->size : 0;
    p->ino = u->ino;
    p->is_dir = u->is_dir;
    p->task = u->task;
    find_users(p);
    (void)snprintf(p->name, sizeof(p->name), "%0*lu", PROBE_NAME_LEN, (unsigned long)++u->m->probes_started);
    p->job.run = probe_run;
    p->job.done = probe_done;
    u->probes++;
    DL_APPEND(u->m->probes, p);
    env_job_submit(u->m->env, &u->m->pages_queue, &p->job);
}

static void probes_start(struct update *u)
{
    while (u->updated && u->probes < PROBES_AT_ONCE)
        probe_start(u);
}

static void update_retry(struct env_timer *t)
{
    probes_start(container_of(t, struct update, retry));
}

static void update_timeout(struct env_timer *t)
{
    struct update *u = container_of(t, struct update, timeout);

    if (u->task == PROBE_LOCK)
        LOG_WARN("fuse", "a size update has stopped waiting for a call that holds a lock in the kernel", "ino=%lu", (unsigned long)u->ino);
    update_end(u, true);
}

static void update_raised(void *arg, bool certain)
{
    struct update *u = arg;

    if (certain && u->only_grows) {
        u->updated(u->arg, false);
        update_end(u, false);
        return;
    }
    if (certain) /* This holds even if the probes fail. */
        tc_size_raised(u->m->client, u->ino, u->size);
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

static struct update *query_new(struct tc_mount *m, uint64_t ino, enum probe_task task, tc_probe_fn *done, void *done_arg)
{
    struct update *u = tc_malloc(sizeof(*u));

    *u = (struct update){.m = m, .ino = ino, .task = task, .report = done, .arg = done_arg, .timeout.fn = update_timeout};
    DL_APPEND(m->updates, u);
    env_timer_set(m->env, &u->timeout, env_now(m->env) + (task == PROBE_READ ? READ_TIMEOUT_NS : LOCK_TIMEOUT_NS));
    return u;
}

void size_read(void *arg, uint64_t ino, tc_probe_fn *done, void *done_arg)
{
    probe_start(query_new(arg, ino, PROBE_READ, done, done_arg));
}

static uint32_t opcode_of(const struct fop *op)
{
    const struct request *q = takeover_mem_find(op->m->keep, op->request, RECORD_REQUEST);

    return q ? q->opcode : 0;
}

static bool probe_awaits_lock(const struct update *u)
{
    const struct size_probe *p = u->m->probes;
    int stat;

    while (p && p->update != u)
        p = p->next;
    stat = p ? atomic_load(&p->stat) : 0;
    return stat < 0 || (stat > 0 && notify_thread_sleeps(stat));
}

/*
 * A call holds the inode's lock from before it reads the size until it ends. One whose request has arrived may be waiting for us.
 *
 * A request for the attributes waits for us too, and its caller may hold the lock that blocks the probe: lseek() holds the inode's, and
 * unlink() the root's. Other callers hold neither, so the wait then ends without success. The same goes for a direct write, which holds no
 * lock if it is asynchronous.
 */
static void calls_look(struct env_timer *t)
{
    struct update *u = container_of(t, struct update, retry);
    bool arrived = false, may_hold = false;

    for (const struct fop *op = u->m->ops; op && !arrived; op = op->next) {
        uint32_t opcode = op->ino == u->ino ? opcode_of(op) : 0;
        bool writes = opcode == FUSE_WRITE && !op->writeback;

        arrived = (writes && (op->paged || op->append)) || opcode == FUSE_SETATTR || opcode == FUSE_FALLOCATE;
        may_hold = may_hold || writes || opcode == FUSE_GETATTR || op->found == u->ino;
    }
    if (arrived || (may_hold && probe_awaits_lock(u))) {
        TAKE(u->report)(u->arg, arrived, 0);
        update_end(u, false);
        return;
    }
    if (u->probes == 0)
        probe_start(u);
    env_timer_set(u->m->env, t, env_now(u->m->env) + RETRY_NS);
}

void size_await_calls(void *arg, uint64_t ino, tc_probe_fn *done, void *done_arg)
{
    struct update *u = query_new(arg, ino, PROBE_LOCK, done, done_arg);

    u->retry.fn = calls_look;
    env_timer_set(u->m->env, &u->retry, env_now(u->m->env));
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
