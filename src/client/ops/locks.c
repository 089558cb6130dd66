/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Advisory locks (PROTOCOL 9.2). The client always knows the locks that its own callers have; the question is who else does.
 *
 *   SHARED ──LOCK, and nobody else had any──► LOCAL        LOCAL: the session holds L, its locks are set here alone
 *      ▲                                        │          SHARED: every lock and unlock goes to the leader
 *      └── LOCK_END: recalled, or idle ─────────┘
 *
 * One request per inode is under way at a time, and whoever wants something of its locks meanwhile waits: so what the
 * leader has of ours is what we have. A lock that cannot be had is waited for by looking again: at once when a lock of our
 * own goes, else ever more seldom (LOCK_LOOK is no entry in the log; nor is a test, unless somebody else holds L).
 *
 * What was written under an exclusive lock is on W before that lock is given up to other mounts.
 *
 * When the session expires all of them are lost, and a file through which one was set fails from then on (9.3).
 */
#include "client/ops/ops.h"

#include "common/base/test_rules.h"

#define LOOK_NS (2 * NS_PER_MS)
#define LOOK_MAX_NS (64 * NS_PER_MS)
#define SAVE_NS (10 * NS_PER_S) /* an unlock waits no longer for stores: well within the time for a recall */
#define IDLE_NS (1 * NS_PER_S) /* L without a lock is given back */

struct lock_call {
    struct tc_call call;
    struct file_lock lock; /* asked for; the result of a test: what was found */
    bool test;  /* else it is set */
    bool wait;  /* for another that is in the way */
    bool look;  /* ask before there is an entry for it */
    bool found;
};

static const struct call_kind lock_kind;

static void lock_tick(struct tc_call *call);
static void end_send(struct lock_state *st);

/* ---- the state of an inode ------------------------------------------------------------------------------------- */

static void on_timer(struct env_timer *t);

static struct lock_state *state_get(struct inode *i)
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
    locks_fini(&st->own);
    locks_fini(&st->maybe);
    free(st->sent);
    free(st);
}

static void locker_add(struct tc_file *f, const struct file_lock *l);

/* For the next process. To that one a lock that is asked for may be there, and ends with its file. */
static void state_note(struct lock_state *st)
{
    struct tc_file *f = st->asking ? st->asking->call.file : NULL;
    unsigned n_lockers = f ? f->n_lockers : 0;

    if (f) {
        locks_add(&st->maybe, &st->asking->lock);
        locker_add(f, &st->asking->lock);
    }
    handover_locks(st->ino->c, st->ino, &st->own, &st->maybe, st->local);
    if (f) {
        st->maybe.n--;
        f->n_lockers = n_lockers;
    }
}

/* Has the owner of @l any lock of that family, here or at the leader? */
static bool may_own(const struct lock_state *st, const struct file_lock *l)
{
    return locks_owned(&st->own, 0, l->owner, l->family) || locks_owned(&st->maybe, 0, l->owner, l->family);
}

/* A step is done: the next one goes on, and what is not used is given back. */
static void state_changed(struct lock_state *st)
{
    struct inode *i = st->ino;
    struct tc_client *c = i->c;

    state_note(st);
    if (st->busy)
        return;
    if (st->recalled) {
        end_send(st);
        return;
    }
    if (st->turn.head) {
        waitq_wake(&st->turn);
        if (!env_timer_armed(&st->timer)) /* they may end without another step: cancelled, or their file has failed */
            env_timer_set(c->env, &st->timer, env_now(c->env) + IDLE_NS);
    } else if (st->local && st->own.n == 0) {
        env_timer_set(c->env, &st->timer, env_now(c->env) + IDLE_NS);
    } else if (!st->local && st->own.n == 0 && st->maybe.n == 0 && !st->blocked.head) {
        state_free(c, st);
        inode_unpin(c, i);
    }
}

static void on_timer(struct env_timer *t)
{
    struct lock_state *st = container_of(t, struct lock_state, timer);

    if (st->local && st->own.n == 0 && !st->busy && !st->turn.head) {
        end_send(st);
        return;
    }
    waitq_wake(&st->blocked);
    state_changed(st);
}

/* Does @l end an exclusive lock of its owner's, or a part of one? */
static bool gives_up(const struct lock_state *st, const struct file_lock *l)
{
    for (uint32_t k = 0; k < st->own.n && l->type != LOCK_EXCLUSIVE; k++) {
        const struct file_lock *own = &st->own.locks[k];

        if (own->type == LOCK_EXCLUSIVE && own->owner == l->owner && own->family == l->family &&
            own->start <= l->end && l->start <= own->end)
            return true;
    }
    return false;
}

static bool is_unsaved(const struct inode *i)
{
    return inode_unsaved(i) || i->mapped > 0;
}

/* Writes the file out, with a turn of its own. A write that fails is told to the files, as ever. */
static void save_first(struct lock_state *st, tc_status_fn *then, void *arg)
{
    struct tc_client *c = st->ino->c;

    st->busy = st->saves = true;
    call_deadline(inode_sync(c, st->ino, then, arg), env_now(c->env) + SAVE_NS);
}

/* ---- L ends ------------------------------------------------------------------------------------------------------ */

static void end_done(struct rpc *r, int status TC_UNUSED, const void *res TC_UNUSED)
{
    struct lock_state *st = r->arg;

    /* Refused or fenced: the session is over, and its locks with it (locks_lost). */
    st->busy = st->recalled = st->local = false;
    waitq_wake(&st->blocked);
    state_changed(st);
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
    bool save = st->owes && is_unsaved(st->ino);

    st->owes = false;
    if (save) {
        save_first(st, end_saved, st);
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
    struct lock_state *st = state_get(inode_get(c, ino));

    c->stats.recalls++;
    st->recalled = true;
    if (!st->busy)
        end_send(st);
}

static void locks_lost(struct tc_client *c TC_UNUSED, struct inode *i)
{
    struct lock_state *st = i->locks;
    struct tc_file *f;

    if (!st)
        return;
    DL_FOREACH(i->files, f)
    {
        if (!f->n_lockers)
            continue;
        file_fails(f, -TC_E_IO, true);
        f->n_lockers = 0;
    }
    st->own.n = st->maybe.n = 0;
    st->local = st->recalled = false;
    waitq_wake(&st->blocked);
    state_changed(st);
}

static void locks_free(struct tc_client *c, struct inode *i)
{
    state_free(c, i->locks);
}

const struct lock_hooks lock_hooks = {.recalled = locks_recalled, .lost = locks_lost, .free = locks_free};

/* ---- who locked through which file -------------------------------------------------------------------------------- */

static void locker_add(struct tc_file *f, const struct file_lock *l)
{
    for (unsigned k = 0; k < f->n_lockers; k++) {
        if (f->lockers[k].owner == l->owner && f->lockers[k].family == l->family)
            return;
    }
    f->lockers = tc_realloc(f->lockers, (f->n_lockers + 1) * sizeof(f->lockers[0]));
    f->lockers[f->n_lockers++] = (struct file_locker){l->owner, l->family};
}

/* Nothing is left of what the owner had on @i. */
static void locker_gone(struct inode *i, const struct file_lock *l)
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

/* The other process was unlocking these, for a file that was closed. */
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
    struct lock_state *st = state_get(i);

    for (uint32_t k = 0; k < own->n; k++)
        locks_add(&st->own, &own->locks[k]);
    for (uint32_t k = 0; k < maybe->n; k++) {
        if (locks_set(&st->maybe, &maybe->locks[k]) < 0)
            break; /* the leader has no room for more, either */
    }
    st->local = st->owes = local;
    st->recalled = local; /* the other process may have ended L: said again, it does nothing */
    st->undecided = st->busy = st->maybe.n > 0;
    state_changed(st); /* the record that had them is gone with this */
    unlock_left(c, i, &st->own);
    unlock_left(c, i, &st->maybe);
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
        state_changed(i->locks);
    }
}

/* ---- a lock ---------------------------------------------------------------------------------------------------------- */

/* The owner has what was asked for. */
static void lock_have(struct lock_call *ask, struct lock_state *st)
{
    const struct file_lock *l = &ask->lock;

    if (l->type != LOCK_UNLOCK)
        locker_add(ask->call.file, l);
    else if (!may_own(st, l))
        locker_gone(st->ino, l);
    if (l->type != LOCK_EXCLUSIVE)
        waitq_wake(&st->blocked);
}

static void lock_other(struct lock_call *ask, const struct file_lock *other)
{
    if (!ask->test) {
        call_finish(&ask->call, -TC_E_AGAIN);
        return;
    }
    ask->lock = *other;
    ask->found = true;
    call_finish(&ask->call, 0);
}

static void unlocked_unasked(void *arg, int status TC_UNUSED)
{
    struct inode *i = arg;

    if (--i->unlocks == 0 && i->locks)
        state_changed(i->locks);
}

/* Nobody waits for it, and for no time it would be given up: the lock would stay. No lock overtakes it: its owner may ask again. */
static void unlock_unasked(struct tc_client *c, struct tc_file *f, const struct file_lock *l)
{
    struct file_lock none = *l;

    none.type = LOCK_UNLOCK;
    f->ino->unlocks++;
    tc_lock(c, f, &none, false, unlocked_unasked, f->ino)->deadline = UINT64_MAX;
}

#define RING_MAX 10u

/* Does @owner wait for a lock that @to has, directly or not? Of locks of our own callers; the leader looks at those of others. */
static bool waits_for(struct tc_client *c, uint64_t owner, uint64_t to, unsigned depth)
{
    const struct tc_call *call;

    DL_FOREACH(c->calls.all, call)
    {
        const struct lock_call *ask = container_of(call, const struct lock_call, call);
        const struct lock_state *st;

        if (call->kind != &lock_kind || call->finished || call->answered)
            continue;
        if (!ask->wait || ask->lock.owner != owner || ask->lock.family != LOCK_RANGES)
            continue;
        st = call->ino->locks;
        for (uint32_t k = 0; st && call->waiting == &st->blocked && k < st->own.n; k++) {
            const struct file_lock *l = &st->own.locks[k];

            if (lock_blocks(l, &ask->lock) && (l->owner == to || (depth < RING_MAX && waits_for(c, l->owner, to, depth + 1))))
                return true;
        }
    }
    return false;
}

/* @other is in the way. */
static void lock_blocked(struct lock_call *ask, struct lock_state *st, const struct file_lock *other)
{
    struct tc_call *call = &ask->call;

    if (ask->test || !ask->wait) {
        lock_other(ask, other);
        return;
    }
    call->deadline = UINT64_MAX; /* that is for servers that are away */
    ask->look = true;
    call_wait(call, &st->blocked);
    /* flock(2): what is converted is given up first. Two that both would have more wait for each other else. */
    if (ask->lock.family == LOCK_FLOCK && locks_owned(&st->own, 0, ask->lock.owner, LOCK_FLOCK))
        unlock_unasked(call->c, call->file, &ask->lock);
}

/* The leader has set @l: what is in that range is known. Under L it has nothing of ours. */
static void maybe_known(struct lock_state *st, const struct file_lock *l)
{
    struct file_lock none = *l;

    none.type = LOCK_UNLOCK;
    if (st->local || locks_set(&st->maybe, &none) < 0)
        st->maybe.n = 0;
}

static void lock_answer(struct lock_call *ask, struct lock_state *st, const struct lock_res *res)
{
    struct tc_call *call = &ask->call;

    if (res->has_other) {
        struct file_lock other = lock_of_item(&res->other, 0);

        if (call->answered) {
            call_finish(call, 0);
            return;
        }
        if (res->deadlock && ask->wait) {
            call_finish(call, -TC_E_DEADLK);
            return;
        }
        st->again = st->again ? MIN(2 * st->again, LOOK_MAX_NS) : LOOK_NS;
        env_timer_set(call->c->env, &st->timer, env_now(call->c->env) + st->again);
        lock_blocked(ask, st, &other);
        return;
    }
    if (!ask->test) {
        int r = locks_set(&st->own, &ask->lock);

        ASSERT(r == 0); /* the leader had room for them, and for those of others */
        st->local = res->local;
        maybe_known(st, &ask->lock);
        st->again = 0;
        lock_have(ask, st);
        /* The caller has gone meanwhile, or the file has failed while this waited to be sent: nobody would unlock it (9.3). */
        if ((call->answered || call->file->failed) && ask->lock.type != LOCK_UNLOCK) {
            unlock_unasked(call->c, call->file, &ask->lock);
            call_finish(call, -TC_E_IO);
            return;
        }
    }
    call_finish(call, call->file->failed && ask->test ? -TC_E_IO : 0);
}

static void lock_done(struct rpc *r, int status, const void *res)
{
    struct lock_call *ask = r->arg;
    struct tc_call *call = &ask->call;
    struct inode *i = call->ino;
    struct lock_state *st = i->locks;
    const struct lock_res *e = res;

    ASSERT(st && st->busy);
    st->busy = false;
    st->asking = NULL;
    call->busy = false;
    if (status == 0 && ask->look && !e->has_other && (e->held || !ask->test) && !call->answered) {
        ask->look = false; /* it may be had, or somebody knows: an entry will tell */
        lock_tick(call);
        if (i->locks)
            state_changed(i->locks);
        return;
    }
    if (status == 0 && ask->look && call->answered)
        call_finish(call, 0);
    else if (status == 0)
        lock_answer(ask, st, res);
    else if (status == -TC_E_FENCED && !call->answered)
        call_wake(call); /* once more in the next session, unless the file has failed */
    else
        call_finish(call, status == -TC_E_LIMIT ? -TC_E_NOLCK : status);
    state_changed(st);
}

static void lock_send(struct lock_call *ask, struct lock_state *st)
{
    struct tc_call *call = &ask->call;
    struct lock_req req = {.ino = st->ino->ino, .lock = lock_to_item(&ask->lock), .test = ask->test};

    st->busy = true;
    call->busy = true;
    if (!ask->look && !ask->test && ask->lock.type != LOCK_UNLOCK) {
        st->asking = ask;
        state_note(st);
    }
    if (ask->look)
        RPC(call->c, MSG_LOCK_LOOK, RPC_READ, lock_req, &req, lock_res, lock_done, ask);
    else
        RPC(call->c, MSG_LOCK, RPC_MUTATION, lock_req, &req, lock_res, lock_done, ask);
}

static void unlock_saved(void *arg, int status TC_UNUSED)
{
    struct lock_call *ask = arg;
    struct lock_state *st = ask->call.ino->locks;

    st->saves = false;
    if (!ask->call.answered || ask->lock.type == LOCK_UNLOCK) {
        lock_send(ask, st);
        return;
    }
    st->busy = ask->call.busy = false; /* its caller has given up, and keeps the lock that it has */
    call_finish(&ask->call, 0);
    state_changed(st);
}

static void lock_tick(struct tc_call *call)
{
    struct lock_call *ask = container_of(call, struct lock_call, call);
    const struct file_lock *other, *l = &ask->lock;
    struct lock_state *st;
    bool owes;
    int r;

    st = call->ino->locks;
    if (call->file->failed && (ask->test || l->type != LOCK_UNLOCK || !st || !may_own(st, l))) {
        call_finish(call, l->type == LOCK_UNLOCK && !ask->test ? 0 : -TC_E_IO);
        return;
    }
    if (ino_is_view(call->ino->ino)) { /* nobody can change it: no lock is in the way of another */
        call_finish(call, 0);
        return;
    }
    if (session_revalidate(&call->c->link, call))
        return;
    st = state_get(call->ino);
    if ((st->busy || st->recalled) && !(st->local && !TC_RULE(LOCKS_WAIT))) {
        call_wait(call, &st->turn);
        return;
    }
    if (call->ino->unlocks && l->type != LOCK_UNLOCK) {
        call_wait(call, &st->turn);
        return;
    }
    other = locks_conflict(&st->own, l);
    if (other && ask->wait && l->family == LOCK_RANGES && waits_for(call->c, other->owner, l->owner, 0)) {
        call_finish(call, -TC_E_DEADLK);
        state_changed(st);
        return;
    }
    if (other && (st->local || !ask->test)) { /* of those that others have too the leader knows the first */
        lock_blocked(ask, st, other);
        return;
    }
    owes = !ask->test && is_unsaved(st->ino) && gives_up(st, l) && TC_RULE(LOCKS_SAVE);
    if (owes && !st->local) {
        call->busy = true;
        save_first(st, unlock_saved, ask);
        return;
    }
    st->owes = st->owes || owes;
    if (!st->local && (ask->test || l->type != LOCK_UNLOCK || may_own(st, l))) {
        lock_send(ask, st);
        return;
    }
    r = ask->test ? 0 : locks_set(&st->own, l);
    if (r == 0 && !ask->test)
        lock_have(ask, st);
    call_finish(call, r == -TC_E_LIMIT ? -TC_E_NOLCK : r);
    state_changed(st);
}

static void test_answer(struct tc_call *call, int status)
{
    const struct lock_call *ask = container_of(call, struct lock_call, call);

    call->fn.lock(call->arg, status, status == 0 && ask->found ? &ask->lock : NULL);
}

static const struct call_kind lock_kind = {
    .size = sizeof(struct lock_call), .op = MOUNT_OP_LOCK, .tick = lock_tick, .answer = status_answer, .fini = call_unpin};

static const struct call_kind test_kind = {
    .size = sizeof(struct lock_call), .op = MOUNT_OP_GETLOCK, .tick = lock_tick, .answer = test_answer, .fini = call_unpin};

static struct lock_call *lock_new(struct tc_client *c, const struct call_kind *kind, struct tc_file *f, const struct file_lock *l,
                                  void *arg)
{
    struct tc_call *call = call_op(&c->calls, kind, arg);
    struct lock_call *ask = container_of(call, struct lock_call, call);

    ASSERT(lock_valid(l));
    call_file(call, f);
    ask->lock = *l;
    ask->lock.session = 0;
    return ask;
}

struct tc_call *tc_lock(struct tc_client *c, struct tc_file *f, const struct file_lock *l, bool wait, tc_status_fn *fn,
                        void *arg)
{
    struct lock_call *ask = lock_new(c, &lock_kind, f, l, arg);

    ask->call.fn.status = fn;
    ask->wait = wait;
    return call_start(&ask->call);
}

struct tc_call *tc_lock_test(struct tc_client *c, struct tc_file *f, const struct file_lock *l, tc_lock_fn *fn, void *arg)
{
    struct lock_call *ask = lock_new(c, &test_kind, f, l, arg);

    ask->call.fn.lock = fn;
    ask->test = ask->look = true;
    return call_start(&ask->call);
}

bool tc_lock_held(const struct tc_file *f, uint64_t owner, enum lock_family family)
{
    const struct lock_state *st = f->ino->locks;
    const struct file_lock l = {.owner = owner, .family = (uint8_t)family};

    /* Under L the only request is its end, which sets no lock. */
    return st && ((st->busy && !st->saves && !st->local) || st->turn.head || may_own(st, &l));
}

/* The last reference of the caller's is gone: so is whatever was locked through @f and not unlocked by a close before. */
void locks_release(struct tc_client *c, struct tc_file *f)
{
    while (f->n_lockers > 0) {
        struct file_locker by = f->lockers[--f->n_lockers];
        struct file_lock l = {.owner = by.owner, .end = LOCK_END, .family = by.family};

        unlock_unasked(c, f, &l);
    }
}
