/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The directory entries that the kernel may have cached, and their revocation (docs/internals/FUSE.md 4, tests/model/dentries.c).
 *
 * Every name that is given out with a timeout is recorded until that has passed, so the recall of any other name costs nothing.
 *
 * A notification for a name needs the directory's lock in the kernel. One of our own requests may hold that lock while it waits at the
 * leader behind this very recall. The revocation then closes a *gate*. It invalidates the directory's attributes, which needs no lock, and
 * holds the GETATTR with which every later path walk checks its permission to enter. No new system call can reach the dentry, so the recall
 * is acknowledged, our request completes, and the notification gets the lock.
 *
 *   NOTIFYING ──a change holds the lock──► CLOSING ──attributes invalidated──► CLOSED
 *       ▲                                     │
 *       └───────── the change has ended ──────┘
 *
 * In every state, the revocation ends when the notification returns or the timeout passes. Only the timeout is left if the kernel cannot
 * expire a dentry without detaching the mounts below it, if its notification may miss a dentry, or if not all names were recorded.
 */
#include "client/inodes/dentry_revocation.h"

#include "client/inodes/kernel_owner.h"

#define GIVEN_MAX 16384u /* about 2 MiB; only a fast listing gives out more names within one timeout */
#define QUIET_NS (5 * NS_PER_S)

struct given_name {
    UT_hash_handle hh;              /* dir->dentries.given */
    struct given_name *prev, *next; /* c->outside.given, oldest first */
    struct inode *dir;
    struct outside_dentry dentry;
    char name[];
};

struct revocation {
    struct tc_client *c;
    struct inode *dir; /* pinned; NULL once it has ended */
    char *name;        /* NULL: all names */
    uint64_t serial;   /* It covers the names that were given up to this one. */
    enum { BY_TIMEOUT, NOTIFYING, CLOSING, CLOSED } state;
    unsigned notifications; /* in flight, which may be long after it has ended */
    struct env_timer timer;
    void (*done)(void *arg); /* NULL: it has been called, or nobody waits */
    void *arg;
    struct recall *rc;
    struct revocation *prev, *next;         /* c->outside.revocations */
    struct revocation *dir_prev, *dir_next; /* dir->dentries.revocations */
};

/* ---- the names that were given ---- */

static void given_free(struct given_name *g)
{
    struct tc_client *c = g->dir->c;

    // NOLINTNEXTLINE(clang-analyzer-unix.Malloc,clang-analyzer-core.NullDereference): it does not follow uthash
    HASH_DEL(g->dir->dentries.given, g);
    DL_DELETE(c->outside.given, g);
    ASSERT(c->outside.n_given > 0);
    c->outside.n_given--;
    free(g);
}

static struct given_name *given_find(const struct inode *d, struct wire_str name)
{
    struct given_name *g;

    HASH_FIND(hh, d->dentries.given, name.p, name.n, g);
    return g;
}

static void given_note(struct inode *d, struct wire_str name, uint64_t ino, uint64_t until)
{
    struct tc_client *c = d->c;
    struct given_name *g;

    for (struct given_name *old = c->outside.given, *next; old && !outside_running(c, old->dentry.until); old = next) {
        next = old->next;
        given_free(old);
    }
    d->dentries.given_until = MAX(d->dentries.given_until, until);
    g = given_find(d, name);
    if (g) {
        DL_DELETE(c->outside.given, g);
    } else if (c->outside.n_given >= GIVEN_MAX || ino_is_view(d->ino)) { /* A view can have several nodes in the kernel. */
        d->dentries.unrecorded_until = MAX(d->dentries.unrecorded_until, until);
        return;
    } else {
        g = tc_calloc(1, sizeof(*g) + name.n + 1);
        memcpy(g->name, name.p, name.n);
        g->dir = d;
        HASH_ADD_KEYPTR(hh, d->dentries.given, g->name, name.n, g);
        c->outside.n_given++;
    }
    g->dentry = (struct outside_dentry){MAX(g->dentry.until, until), ino, ++c->outside.serial};
    DL_APPEND(c->outside.given, g);
}

static struct outside_dentry given_dentry(const struct inode *d, const char *name)
{
    const struct given_name *g = given_find(d, wire_str_of(name));
    struct outside_dentry e =
        g && g->dentry.until >= d->dentries.unrecorded_until ? g->dentry : (struct outside_dentry){d->dentries.unrecorded_until, 0, 0};

    return outside_running(d->c, e.until) ? e : (struct outside_dentry){0};
}

uint64_t outside_give_name(struct tc_client *c, struct inode *d, struct wire_str name, uint64_t ino, bool listed)
{
    uint64_t known, until;

    if (d->recall.list || d->phase != RECALL_IDLE || env_now(c->env) < d->dentries.quiet_until || kernel_owner_unsettled(c, ino))
        return 0;
    if (listed ? !lease_s_ok(c, d) : !dir_find(c, d, name.p, &known) || known != ino)
        return 0;
    until = outside_give(c, &d->dentries.given_until);
    if (until) {
        given_note(d, name, ino, until);
        kernel_owner_named(d, ino, until);
    }
    return until;
}

struct outside_dentry outside_renamed(struct inode *from, const char *name, struct inode *to, const char *new_name)
{
    struct outside_dentry e = given_dentry(from, name);

    if (e.until) {
        given_note(to, wire_str_of(new_name), 0, e.until); /* Which inode it has depends on the outcome. */
        kernel_owner_named(to, e.ino, e.until);
    }
    return e;
}

bool outside_names(struct tc_client *c, const struct inode *d)
{
    return outside_running(c, d->dentries.given_until);
}

/* Drops the records of the names that @v has removed from the kernel, unless they have been given again. */
static void given_revoked(const struct revocation *v)
{
    struct inode *d = v->dir;
    struct given_name *g, *tmp;

    if (v->name) {
        g = given_find(d, wire_str_of(v->name));
        if (g && g->dentry.serial <= v->serial)
            given_free(g);
    } else {
        HASH_ITER(hh, d->dentries.given, g, tmp)
        {
            if (g->dentry.serial <= v->serial)
                given_free(g);
        }
    }
    if (!d->dentries.given)
        d->dentries.given_until = d->dentries.unrecorded_until;
}

/* ---- a revocation ---- */

static void revocation_report(struct revocation *v)
{
    void (*done)(void *arg) = v->done;

    v->done = NULL;
    if (v->rc)
        TAKE(v->rc)->outside = NULL;
    if (done)
        done(v->arg);
}

static void revocation_free(struct revocation *v)
{
    env_timer_cancel(v->c->env, &v->timer);
    DL_DELETE(v->c->outside.revocations, v);
    free(v->name);
    free(v);
}

static void revocation_put(struct revocation *v)
{
    if (!v->dir && !v->notifications)
        revocation_free(v);
}

static void revocation_end(struct revocation *v)
{
    struct inode *d = TAKE(v->dir);

    env_timer_cancel(v->c->env, &v->timer);
    DL_DELETE2(d->dentries.revocations, v, dir_prev, dir_next);
    if (v->state == CLOSED)
        waitq_wake(&v->c->outside.gate_wq);
    revocation_report(v);
    inode_unpin(v->c, d);
}

static void timed_out(struct env_timer *t)
{
    struct revocation *v = container_of(t, struct revocation, timer);

    revocation_end(v);
    revocation_put(v);
}

static void names_expired(void *arg, bool succeeded)
{
    struct revocation *v = arg;

    if (v->dir && succeeded && v->state != BY_TIMEOUT) {
        given_revoked(v);
        revocation_end(v);
    }
    v->notifications--;
    revocation_put(v);
}

static void name_invalidated(void *arg)
{
    names_expired(arg, true);
}

/* Without a change that holds the lock, another thread may have it, and holding that thread's GETATTR would block the notification. */
static void attributes_invalidated(void *arg)
{
    struct revocation *v = arg;

    if (v->dir) {
        v->state = v->dir->dentries.kernel_locks ? CLOSED : NOTIFYING;
        if (v->state == CLOSED)
            revocation_report(v);
    }
    v->notifications--;
    revocation_put(v);
}

static void gate_close(struct revocation *v)
{
    if (v->state != NOTIFYING || !v->dir->dentries.kernel_locks || ino_is_view(v->dir->ino))
        return;
    v->state = CLOSING;
    v->notifications += outside_drop(v->c, v->dir, false, attributes_invalidated, v);
}

static struct revocation *revocation_new(struct inode *d, const char *name, void (*done)(void *arg), void *arg)
{
    struct tc_client *c = d->c;
    uint64_t until = name ? given_dentry(d, name).until : d->dentries.given_until;
    struct revocation *v;

    if (!outside_running(c, until))
        return NULL;
    v = tc_malloc(sizeof(*v));
    *v = (struct revocation){.c = c, .dir = d, .name = name ? tc_strdup(name) : NULL, .serial = c->outside.serial,
                             .timer.fn = timed_out, .done = done, .arg = arg};
    inode_pin(d);
    DL_APPEND(c->outside.revocations, v);
    DL_APPEND2(d->dentries.revocations, v, dir_prev, dir_next);
    env_timer_set(c->env, &v->timer, until + OUTSIDE_MARGIN_NS);
    return v;
}

static void revocation_notifies(struct revocation *v)
{
    v->state = NOTIFYING;
    v->notifications++;
    gate_close(v);
}

/* A contended directory pays for a revocation only once in a while. */
static void names_pause(struct inode *d)
{
    d->dentries.quiet_until = env_now(d->c->env) + QUIET_NS;
}

bool outside_recall_name(struct recall *rc, void (*done)(void *rc))
{
    struct inode *d = rc->ino;
    struct revocation *v = revocation_new(d, rc->name, done, rc);

    if (!v)
        return false;
    names_pause(d);
    v->rc = rc;
    rc->outside = v;
    if (d->c->cfg.invalidate_entry_may_miss)
        v->notifications++; /* It proves nothing, but usually makes the kernel release the inode. */
    else
        revocation_notifies(v);
    d->c->cfg.invalidate_entry(d->c->cfg.arg, d->ino, rc->name, name_invalidated, v);
    return true;
}

void outside_recall_forget(struct recall *rc)
{
    struct revocation *v = TAKE(rc->outside);

    if (v) {
        v->rc = NULL;
        v->done = NULL;
    }
}

static void expire(struct revocation *v, uint64_t moved_from, const char *const *names, unsigned n)
{
    const struct tc_client_config *cfg = &v->c->cfg;

    if (cfg->expire_entries && cfg->expire_entries(cfg->arg, v->dir->ino, moved_from, names, n, names_expired, v))
        revocation_notifies(v);
}

bool outside_expire_names(struct inode *d, void (*done)(void *arg), void *arg)
{
    struct revocation *v = revocation_new(d, NULL, done, arg);
    const char **names;
    unsigned n = 0;

    if (!v)
        return false;
    names_pause(d);
    if (outside_running(d->c, d->dentries.unrecorded_until))
        return true;
    names = tc_calloc(HASH_COUNT(d->dentries.given) + 1, sizeof(*names));
    for (const struct given_name *g = d->dentries.given; g; g = g->hh.next)
        names[n++] = g->name;
    expire(v, 0, names, n);
    free(names);
    return true;
}

/* Closing the gate after the rename would be too late: a walk that had passed it could find the moved dentry when that is outdated. */
bool outside_expire_moved(struct inode *to, const char *new_name, struct inode *from, void (*done)(void *arg), void *arg)
{
    struct revocation *v = revocation_new(to, new_name, done, arg);

    if (!v)
        return false;
    names_pause(from);
    expire(v, from->ino, &new_name, 1);
    if (v->state != BY_TIMEOUT)
        return true;
    v->done = NULL;
    timed_out(&v->timer);
    return false;
}

bool outside_wait_moved(struct inode *to, const char *new_name, struct inode *from, void (*done)(void *arg), void *arg)
{
    if (!revocation_new(to, new_name, done, arg))
        return false;
    names_pause(from);
    return true;
}

/* ---- the gate ---- */

void outside_dir_locked(struct inode *d)
{
    d->dentries.kernel_locks++;
    for (struct revocation *v = d->dentries.revocations; v; v = v->dir_next)
        gate_close(v);
}

void outside_dir_unlocked(struct inode *d)
{
    d->dentries.kernel_locks--;
}

bool outside_gate_wait(struct tc_call *call)
{
    for (const struct revocation *v = call->ino->dentries.revocations; v; v = v->dir_next) {
        if (v->state == CLOSED) {
            call_wait(call, &call->c->outside.gate_wq);
            return true;
        }
    }
    return false;
}

/* ---- the end ---- */

void outside_names_forget(struct inode *d)
{
    while (d->dentries.given)
        given_free(d->dentries.given); // NOLINT(clang-analyzer-unix.Malloc): it does not follow uthash
}

void outside_names_fini(struct tc_client *c)
{
    struct revocation *v, *next;

    DL_FOREACH_SAFE(c->outside.revocations, v, next)
    {
        revocation_free(v);
    }
}
