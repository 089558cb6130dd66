/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The calls that set, remove and test file locks (PROTOCOL 9.2). They work on the state in lock_state.c.
 *
 * A caller that has to wait for another client polls with LOCK_LOOK, which needs no log entry and puts it into the leader's queue. The
 * leader notifies it of its turn, so the later polls matter only if that notice is lost or the leader is of an older release. While the
 * locks are contended, a caller that is willing to wait starts with a poll, so that it does not overtake those in the queue.
 *
 *   LOCK_LOOK ──free──► LOCK ──granted──► done
 *     │  ▲  ▲           ▲  │
 *     │  │  └──refused──┼──┘
 *     ▼  │ timer        │
 *    blocked ───turn────┘
 *
 * A test needs no entry either, unless another client holds L.
 */
#include "client/ops/locks_int.h"

#include "common/base/test_rules.h"
#include "common/wire/messages/lock_notice.h"

static const struct call_kind lock_kind;

static void lock_tick(struct tc_call *call);

/* The owner has what was asked for. */
static void lock_have(struct lock_call *ask, struct lock_state *st)
{
    const struct file_lock *l = &ask->lock;

    if (l->type != LOCK_UNLOCK)
        locker_add(ask->call.file, l);
    else if (!lock_may_own(st, l))
        locker_gone(st->ino, l);
    handoff_locks_changed(st, ask);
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
        lock_state_changed(i->locks);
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

static void lock_wait(struct lock_call *ask, struct lock_state *st)
{
    struct tc_call *call = &ask->call;

    call->deadline = UINT64_MAX; /* that is for servers that are away */
    ask->look = true;
    ask->turn = false;
    call_wait(call, &st->blocked);
    /* flock(2): what is converted is given up first. Two that both would have more wait for each other else. */
    if (ask->lock.family == LOCK_FLOCK && locks_owned(&st->own, 0, ask->lock.owner, LOCK_FLOCK))
        unlock_unasked(call->c, call->file, &ask->lock);
}

/* @other is in the way. */
static void lock_blocked(struct lock_call *ask, struct lock_state *st, const struct file_lock *other)
{
    if (ask->wait)
        lock_wait(ask, st);
    else
        lock_other(ask, other);
}

static void poll_due(struct env_timer *t)
{
    struct lock_state *st = container_of(t, struct lock_state, poll);

    waitq_wake(&st->blocked);
    lock_state_changed(st);
}

/* A poll that is already scheduled is never postponed, or new callers could keep the older ones from polling. */
static void poll_later(struct lock_state *st, bool queued)
{
    struct env *env = st->ino->c->env;
    uint64_t at = env_now(env) + (queued ? LOCK_POLL_QUEUED_NS : LOCK_POLL_NS);

    st->poll.fn = poll_due;
    if (!env_timer_armed(&st->poll) || at < st->poll.at)
        env_timer_set(env, &st->poll, at);
}

/* The leader has refused a caller that waits. */
static void lock_refused(struct lock_call *ask, struct lock_state *st, const struct lock_res *res)
{
    if (res->deadlock) {
        call_finish(&ask->call, -TC_E_DEADLK);
        return;
    }
    handoff_contended(st);
    if (ask->look) {
        poll_later(st, res->queued);
        lock_wait(ask, st);
        return;
    }
    ask->look = true; /* to join the leader's queue */
    ask->turn = false;
    lock_tick(&ask->call);
}

/* The leader has set @l: what is in that range is known. Under L it has nothing of ours. */
static void maybe_known(struct lock_state *st, const struct file_lock *l)
{
    struct file_lock none = *l;

    none.type = LOCK_UNLOCK;
    if (st->local || locks_set(&st->maybe, &none) < 0)
        st->maybe.n = 0;
}

/*
 * The parts of a granted request that are released if its caller has gone. An interrupted fcntl() does not lose the ranges that its owner
 * held before. They keep their new type, because a request to restore the old one could come after the owner's own unlock.
 */
static struct lock_table unwanted_parts(const struct lock_call *ask, const struct lock_state *st)
{
    struct lock_table parts = {0};

    locks_add(&parts, &ask->lock);
    for (uint32_t k = 0; k < st->own.n && ask->lock.family == LOCK_RANGES && !ask->call.file->failed; k++) {
        struct file_lock held = st->own.locks[k];

        held.type = LOCK_UNLOCK;
        if (held.owner == ask->lock.owner && locks_set(&parts, &held) < 0)
            parts.n = 0; /* There are too many to release one by one, so they stay until the file is closed. */
    }
    return parts;
}

static void lock_answer(struct lock_call *ask, struct lock_state *st, const struct lock_res *res)
{
    struct tc_call *call = &ask->call;

    if (res->has_other || res->queued) {
        struct file_lock other = lock_of_item(&res->other, 0);

        if (call->answered)
            call_finish(call, 0);
        else if (ask->wait)
            lock_refused(ask, st, res);
        else
            lock_other(ask, &other);
        return;
    }
    if (!ask->test) {
        bool unwanted = (call->answered || call->file->failed) && ask->lock.type != LOCK_UNLOCK;
        struct lock_table parts = unwanted ? unwanted_parts(ask, st) : (struct lock_table){0};
        int r = locks_set(&st->own, &ask->lock);

        ASSERT(r == 0); /* the leader had room for them, and for those of others */
        st->local = res->local;
        maybe_known(st, &ask->lock);
        lock_have(ask, st);
        /* The caller has gone meanwhile, or the file has failed while this waited to be sent: nobody would unlock it (9.3). */
        if (unwanted) {
            for (uint32_t k = 0; k < parts.n; k++)
                unlock_unasked(call->c, call->file, &parts.locks[k]);
            locks_fini(&parts);
            call_finish(call, -TC_E_IO);
            return;
        }
        handoff_granted(st, ask);
    }
    call_finish(call, call->file->failed && ask->test ? -TC_E_IO : 0);
}

/* After this reply to a look, the lock may be available, or only the holder of L knows. */
static bool entry_follows(const struct lock_call *ask, const struct lock_res *res)
{
    if (ask->test)
        return res->held;
    return ask->turn || !(res->has_other || res->queued);
}

static void lock_done(struct rpc *r, int status, const void *res)
{
    struct lock_call *ask = r->arg;
    struct tc_call *call = &ask->call;
    struct inode *i = call->ino;
    struct lock_state *st = i->locks;

    ASSERT(st && st->busy);
    st->busy = false;
    st->asking = NULL;
    call->busy = false;
    if (status == 0 && ask->look && call->answered) {
        call_finish(call, 0);
    } else if (status == 0 && ask->look && entry_follows(ask, res)) {
        ask->look = false;
        lock_tick(call);
    } else if (status == 0) {
        lock_answer(ask, st, res);
    } else if (status == -TC_E_FENCED && !call->answered) {
        call_wake(call); /* once more in the next session, unless the file has failed */
    } else {
        call_finish(call, status == -TC_E_LIMIT ? -TC_E_NOLCK : status);
    }
    if (i->locks)
        lock_state_changed(i->locks);
}

static void lock_send(struct lock_call *ask, struct lock_state *st)
{
    struct tc_call *call = &ask->call;
    struct lock_req req = {.ino = st->ino->ino, .lock = lock_to_item(&ask->lock), .test = ask->test};

    st->busy = true;
    call->busy = true;
    ask->look = ask->look && !ask->turn;
    if (ask->look && ask->wait) {
        req.waited_us = (env_now(call->c->env) - ask->since) / NS_PER_US + 1;
        ask->queued = true;
    }
    if (!ask->look && !ask->test && ask->lock.type != LOCK_UNLOCK) {
        st->asking = ask;
        lock_state_note(st);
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
    lock_state_changed(st);
}

static void lock_tick(struct tc_call *call)
{
    struct lock_call *ask = container_of(call, struct lock_call, call);
    const struct file_lock *other, *l = &ask->lock;
    struct lock_state *st;
    bool gives_up, owes;
    int r;

    st = call->ino->locks;
    if (call->file->failed && (ask->test || l->type != LOCK_UNLOCK || !st || !lock_may_own(st, l))) {
        call_finish(call, l->type == LOCK_UNLOCK && !ask->test ? 0 : -TC_E_IO);
        return;
    }
    if (ino_is_view(call->ino->ino)) { /* nobody can change it: no lock is in the way of another */
        call_finish(call, 0);
        return;
    }
    if (session_revalidate(&call->c->link, call))
        return;
    st = lock_state_get(call->ino);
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
        lock_state_changed(st);
        return;
    }
    if (other && (st->local || !ask->test)) { /* of those that others have too the leader knows the first */
        lock_blocked(ask, st, other);
        return;
    }
    gives_up = !ask->test && lock_gives_up(st, l);
    if (gives_up)
        handoff_exclusive_ends(st);
    if (gives_up && !st->local && l->type == LOCK_UNLOCK && st->own.n == 1)
        handoff_lease(st);
    owes = gives_up && lock_unsaved(st->ino) && TC_RULE(LOCKS_SAVE);
    if (owes && !st->local) {
        call->busy = true;
        lock_save_first(st, unlock_saved, ask);
        return;
    }
    st->owes = st->owes || owes;
    if (!st->local && (ask->test || l->type != LOCK_UNLOCK || lock_may_own(st, l))) {
        lock_send(ask, st);
        return;
    }
    r = ask->test ? 0 : locks_set(&st->own, l);
    if (r == 0 && !ask->test)
        lock_have(ask, st);
    call_finish(call, r == -TC_E_LIMIT ? -TC_E_NOLCK : r);
    lock_state_changed(st);
}

static void test_answer(struct tc_call *call, int status)
{
    const struct lock_call *ask = container_of(call, struct lock_call, call);

    call->fn.lock(call->arg, status, status == 0 && ask->found ? &ask->lock : NULL);
}

static void lock_ended(struct tc_call *call, int status)
{
    const struct lock_call *ask = container_of(call, struct lock_call, call);

    if (status < 0 && ask->queued)
        lock_wait_end(ask, status == -TC_E_CANCELLED);
    status_answer(call, status);
}

static const struct call_kind lock_kind = {
    .size = sizeof(struct lock_call), .op = MOUNT_OP_LOCK, .tick = lock_tick, .answer = lock_ended, .fini = call_unpin};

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
    const struct lock_state *st = f->ino->locks;

    ask->call.fn.status = fn;
    ask->wait = wait && l->type != LOCK_UNLOCK;
    ask->look = ask->wait && st && handoff_is_contended(st) && !lock_may_own(st, l); /* A conversion does not queue. */
    ask->since = ask->call.began;
    if (ask->wait && lock_wait_resume(ask))
        ask->look = ask->queued = true;
    return call_start(&ask->call);
}

struct tc_call *tc_lock_test(struct tc_client *c, struct tc_file *f, const struct file_lock *l, tc_lock_fn *fn, void *arg)
{
    struct lock_call *ask = lock_new(c, &test_kind, f, l, arg);

    ask->call.fn.lock = fn;
    ask->test = ask->look = true;
    return call_start(&ask->call);
}

static void turn_given(struct lock_state *st, const struct file_lock *l)
{
    struct tc_call *call;

    DL_FOREACH(st->ino->c->calls.all, call)
    {
        struct lock_call *ask = container_of(call, struct lock_call, call);

        if (call->kind != &lock_kind || call->ino != st->ino || !ask->queued || ask->lock.owner != l->owner ||
            ask->lock.family != l->family || ask->lock.start != l->start || ask->lock.end != l->end)
            continue;
        ask->turn = true;
        if (call->waiting == &st->blocked)
            call_wake(call);
    }
}

void locks_noticed(struct tc_client *c, const struct lock_notice *m)
{
    const struct file_lock l = lock_of_item(&m->lock, 0);
    const struct inode *i = inode_find(c, m->ino);

    if (m->session != c->link.session || !i || !i->locks)
        return;
    if (m->kind == LOCK_NOTICE_TURN)
        turn_given(i->locks, &l);
    else if (m->kind == LOCK_NOTICE_WANTED)
        handoff_wanted(i->locks, &l);
}

bool tc_lock_held(const struct tc_file *f, uint64_t owner, enum lock_family family)
{
    const struct lock_state *st = f->ino->locks;
    const struct file_lock l = {.owner = owner, .family = (uint8_t)family};

    /* Under L the only request is its end, which sets no lock. */
    return st && ((st->busy && !st->saves && !st->local) || st->turn.head || lock_may_own(st, &l));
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
