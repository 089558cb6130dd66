/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The client's state for the file locks of one inode, and the return of the lock delegation (PROTOCOL 9.2). The client always knows the
 * locks of its own applications. While it holds the lock delegation (L), it also knows that there are no others, and locks locally.
 *
 *   SHARED ──LOCK, and nobody else had any──► LOCAL        LOCAL: the session holds L, and its locks are set only here
 *      ▲                                        │          SHARED: every lock and unlock goes to the leader
 *      └── LOCK_END: recalled, wanted or idle ──┘
 *
 * One request per inode is in flight at a time, and lock calls wait meanwhile, so the leader's record of the locks agrees with ours.
 * LOCK_END returns L and registers the remaining locks with the leader. L is idle after a second without locks.
 *
 * Data that was written under an exclusive lock is flushed before that lock is given up to other clients, with a time limit of 10 s.
 * That includes stores to a mapping, which only an invalidation of the kernel's pages brings here.
 *
 * When the session expires, all locks are lost, and the files through which one was set or that can write fail from then on (9.3).
 *
 * This file also tracks which lock owners have locked through each open file (`lockers`), for the release at close. It saves the locks for
 * the next FUSE daemon, and restores them after a takeover (locks_resume()). locks.c has the operations, and locks_int.h the interface.
 */
#include "client/ops/locks_int.h"

#define SAVE_NS (10 * NS_PER_S) /* the longest wait of an unlock for its flush, which is well within a recall's deadline */
#define IDLE_NS (1 * NS_PER_S) /* A lock delegation without locks is returned after this time. */
#define IDLE_CACHED_NS (30 * NS_PER_S) /* the same if returning it costs the kernel's cached pages */

static void on_timer(struct env_timer *t);
static void end_send(struct lock_state *st);
static bool has_locker(const struct inode *i, const struct file_lock *l);

/* ---- the state of an inode ------------------------------------------------------------------------------------- */

struct lock_state *lock_state_get(struct inode *i)
{
    struct lock_state *st = i->locks;

    if (st)
        return st;
    st = tc_calloc(1, sizeof(*st));
    st->ino = i;
    st->timer.fn = on_timer;
    i->locks = st;
    inode_pin(i);
    return st;
}

static void state_free(struct tc_client *c, struct lock_state *st)
{
    st->ino->locks = NULL;
    env_timer_cancel(c->env, &st->timer);
    env_timer_cancel(c->env, &st->poll);
    env_timer_cancel(c->env, &st->handoff.timer);
    locks_fini(&st->own);
    locks_fini(&st->maybe);
    free(st->sent);
    free(st);
}

/* Records in the inode which part of the file is locked exclusively, unless no other client can lock the rest. */
static void note_range(const struct lock_state *st, bool others_may_lock)
{
    struct inode *i = st->ino;

    i->range_start = UINT64_MAX;
    for (uint32_t k = 0; k < st->own.n && others_may_lock; k++) {
        const struct file_lock *l = &st->own.locks[k];

        if (l->type == LOCK_EXCLUSIVE && (l->start > 0 || l->end != LOCK_END))
            i->range_start = MIN(i->range_start, l->start);
    }
    i->range_locked = i->range_start != UINT64_MAX;
}

/* A lock that is being requested is recorded too, because the next process must release it with its file if it was granted. */
void lock_state_note(struct lock_state *st)
{
    struct tc_file *f = st->asking ? st->asking->call.file : NULL;
    unsigned n_lockers = f ? f->n_lockers : 0;

    st->ino->c->link.locked_files -= st->ino->counts_as_locked;
    st->ino->counts_as_locked = st->own.n > 0;
    st->ino->c->link.locked_files += st->ino->counts_as_locked;
    if (f) {
        locks_add(&st->maybe, &st->asking->lock);
        locker_add(f, &st->asking->lock);
    }
    takeover_save_locks(st->ino->c, st->ino, &st->own, &st->maybe, st->local);
    if (f) {
        st->maybe.n--;
        f->n_lockers = n_lockers;
    }
}

bool lock_may_own(const struct lock_state *st, const struct file_lock *l)
{
    return locks_owned(&st->own, 0, l->owner, l->family) || locks_owned(&st->maybe, 0, l->owner, l->family);
}

/* Wakes the next call, releases the delegation if that is due, or frees the state if it is empty. */
void lock_state_changed(struct lock_state *st)
{
    struct inode *i = st->ino;
    struct tc_client *c = i->c;

    lock_state_note(st);
    note_range(st, !st->local || st->busy); /* Under the delegation, only its return is a request. */
    if (st->busy)
        return;
    if (st->recalled || handoff_is_due(st)) {
        end_send(st);
        return;
    }
    if (st->turn.head) {
        waitq_wake(&st->turn);
        if (!env_timer_armed(&st->timer)) /* They may finish without another step, if they are cancelled or their file has failed. */
            env_timer_set(c->env, &st->timer, env_now(c->env) + IDLE_NS);
    } else if (st->local && st->own.n == 0) {
        env_timer_set(c->env, &st->timer, env_now(c->env) + (st->owes && outside_may_be_dirty(i) ? IDLE_CACHED_NS : IDLE_NS));
    } else if (!st->local && st->own.n == 0 && st->maybe.n == 0 && !st->blocked.head) {
        if (handoff_is_contended(st)) { /* The next caller needs to know that. */
            env_timer_set(c->env, &st->timer, st->handoff.contended_until);
            return;
        }
        state_free(c, st);
        inode_unpin(c, i);
    }
}

void locks_file_closed(struct inode *i)
{
    if (env_timer_armed(&i->locks->timer) && !outside_may_be_dirty(i))
        env_timer_set(i->c->env, &i->locks->timer, MIN(i->locks->timer.at, env_now(i->c->env) + IDLE_NS));
}

static void on_timer(struct env_timer *t)
{
    struct lock_state *st = container_of(t, struct lock_state, timer);

    if (st->local && st->own.n == 0 && !st->busy && !st->turn.head) {
        end_send(st);
        return;
    }
    lock_state_changed(st);
}

bool lock_gives_up(const struct lock_state *st, const struct file_lock *l)
{
    for (uint32_t k = 0; k < st->own.n && l->type != LOCK_EXCLUSIVE; k++) {
        const struct file_lock *own = &st->own.locks[k];

        if (own->type == LOCK_EXCLUSIVE && own->owner == l->owner && own->family == l->family &&
            own->start <= l->end && l->start <= own->end)
            return true;
    }
    return false;
}

bool lock_unsaved(const struct inode *i)
{
    return inode_unsaved(i) || i->mapped > 0 || outside_may_be_dirty(i);
}

/* A failed write is reported to the open files as usual. */
void lock_save_first(struct lock_state *st, tc_status_fn *then, void *arg)
{
    struct tc_client *c = st->ino->c;

    st->busy = st->saves = true;
    if (outside_may_be_dirty(st->ino) || outside_holds_locked_pages(st->ino))
        outside_discard(c, st->ino, 0, UINT64_MAX);
    call_deadline(inode_sync(c, st->ino, then, arg), env_now(c->env) + SAVE_NS);
}

/* ---- returning the lock delegation ---- */

static void end_done(struct rpc *r, int status TC_UNUSED, const void *res TC_UNUSED)
{
    struct lock_state *st = r->arg;

    /* If the request was refused or fenced, the session has ended, and locks_lost() drops its locks. */
    st->busy = st->recalled = st->local = false;
    waitq_wake(&st->blocked);
    lock_state_changed(st);
}

static void end_saved(void *arg, int status TC_UNUSED)
{
    struct lock_state *st = arg;

    st->saves = false;
    end_send(st);
}

static void end_send(struct lock_state *st)
{
    struct lock_end_req req = {.ino = st->ino->ino};
    struct lock_item *items;
    bool save = st->owes && lock_unsaved(st->ino);

    note_range(st, true);
    if (!st->busy && outside_holds_locked_pages(st->ino)) /* They may have been cached under a read lease. */
        save = true;
    st->owes = false;
    if (st->own.n == 0)
        handoff_lease(st);
    if (save) {
        lock_save_first(st, end_saved, st);
        return;
    }
    items = tc_calloc(st->own.n + 1, sizeof(*items));
    req.locks = (typeof(req.locks)){items, st->own.n};
    for (uint32_t k = 0; k < st->own.n; k++)
        items[k] = lock_to_item(&st->own.locks[k]);
    st->busy = true;
    free(st->sent);
    st->sent = items; /* borrowed by the request until it is done */
    RPC(st->ino->c, MSG_LOCK_END, RPC_MUTATION | RPC_URGENT, lock_end_req, &req, empty_msg, end_done, st);
}

static void locks_recalled(struct tc_client *c, uint64_t ino)
{
    struct lock_state *st = lock_state_get(inode_get(c, ino));

    c->stats.recalls++;
    handoff_contended(st);
    st->recalled = true;
    if (!st->busy)
        end_send(st);
}

static void locks_lost(struct tc_client *c, struct inode *i)
{
    struct lock_state *st = i->locks;
    struct tc_file *f;
    bool locked = false;

    if (!st)
        return;
    for (uint32_t k = 0; k < st->own.n; k++)
        locked = locked || has_locker(i, &st->own.locks[k]);
    /* This includes locks that the application released while the servers were unreachable. */
    if (st->own.n > 0 || st->maybe.n > 0 || st->local) {
        if (c->cfg.fence_on_lost_lock)
            session_fence_client(&c->link, "it has lost a file lock, and was mounted with fence=mount");
        outside_void_stores(c, i);
        if (i->saved) {
            i->saved->x.rec->lock_lost = true;
            i->saved->x.lock_session = c->link.previous;
        }
    }
    DL_FOREACH(i->files, f)
    {
        /* The lock's owner may write through any descriptor, and the kernel picks any for the pages of a mapping. */
        if (!f->n_lockers && !(locked && (f->flags & TC_OPEN_WRITE)))
            continue;
        f->lock_lost = true;
        file_fails(f, -TC_E_IO, true);
        f->n_lockers = 0;
    }
    st->own.n = st->maybe.n = 0;
    st->local = st->recalled = false;
    waitq_wake(&st->blocked);
    lock_state_changed(st);
}

static void locks_free(struct tc_client *c, struct inode *i)
{
    state_free(c, i->locks);
}

const struct lock_hooks lock_hooks = {.recalled = locks_recalled, .lost = locks_lost, .free = locks_free};

/* ---- who locked through which file -------------------------------------------------------------------------------- */

void locker_add(struct tc_file *f, const struct file_lock *l)
{
    for (unsigned k = 0; k < f->n_lockers; k++) {
        if (f->lockers[k].owner == l->owner && f->lockers[k].family == l->family)
            return;
    }
    f->lockers = tc_realloc(f->lockers, (f->n_lockers + 1) * sizeof(f->lockers[0]));
    f->lockers[f->n_lockers++] = (struct file_locker){l->owner, l->family};
}

void locker_gone(struct inode *i, const struct file_lock *l)
{
    struct tc_file *f;

    DL_FOREACH(i->files, f)
    {
        for (unsigned k = 0; k < f->n_lockers; k++) {
            if (f->lockers[k].owner == l->owner && f->lockers[k].family == l->family)
                f->lockers[k--] = f->lockers[--f->n_lockers];
        }
    }
}

static bool has_locker(const struct inode *i, const struct file_lock *l)
{
    const struct tc_file *f;

    DL_FOREACH(i->files, f)
    {
        for (unsigned k = 0; k < f->n_lockers; k++) {
            if (f->lockers[k].owner == l->owner && f->lockers[k].family == l->family)
                return true;
        }
    }
    return false;
}

/* Releases the locks in @t that belong to no open file. The previous process was releasing them for a file that had been closed. */
static void unlock_left(struct tc_client *c, struct inode *i, const struct lock_table *t)
{
    struct tc_file *f = NULL;

    for (uint32_t k = 0; k < t->n; k++) {
        if (has_locker(i, &t->locks[k]))
            continue;
        f = f ? f : tc_file_new(c, i->ino, 0);
        locker_add(f, &t->locks[k]);
    }
    if (f)
        tc_release(c, f);
}

void locks_resume(struct tc_client *c, struct inode *i, const struct lock_table *own, const struct lock_table *maybe, bool local)
{
    struct lock_state *st = lock_state_get(i);

    for (uint32_t k = 0; k < own->n; k++)
        locks_add(&st->own, &own->locks[k]);
    for (uint32_t k = 0; k < maybe->n; k++) {
        if (locks_set(&st->maybe, &maybe->locks[k]) < 0)
            break; /* The leader cannot hold more locks either. */
    }
    st->local = st->owes = local;
    st->recalled = local; /* The previous process may have returned the delegation, and repeating that is harmless. */
    st->undecided = st->busy = st->maybe.n > 0 || (!local && st->own.n > 0); /* An unlock may have been in flight too. */
    lock_state_changed(st); /* This replaces the record that @own and @maybe point into. */
    if (i->locks)
        unlock_left(c, i, &i->locks->own);
    if (i->locks)
        unlock_left(c, i, &i->locks->maybe);
}

/*
 * The answer that the previous process did not get may have granted L. That L is ended first: if it has been recalled, a new request
 * would wait at the leader behind the recall, and the recall would wait here for the request.
 */
void locks_decided(struct tc_client *c)
{
    struct inode *i, *tmp;

    HASH_ITER(hh, c->inodes, i, tmp)
    {
        if (!i->locks || !i->locks->undecided)
            continue;
        i->locks->undecided = i->locks->busy = false;
        i->locks->recalled = true;
        lock_state_changed(i->locks);
    }
}
