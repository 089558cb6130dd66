/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ends a wait for a lock in the leader's queue, or continues it after a signal (PROTOCOL 9.2).
 *
 * A signal ends the kernel's request, and a restarted call arrives as a new one. If each were a new wait, a process with an interval timer
 * would lose its place again and again, and would never wait long enough for the leader to prove a deadlock. The withdrawal of an
 * interrupted wait is therefore delayed, as a call without a caller.
 *
 *   interrupted ──► PAUSED ──the owner asks for the same lock──► continued
 *                      └─────timer──► withdrawn
 */
#include "client/ops/locks_int.h"

struct paused_wait {
    struct tc_call call;
    uint64_t ino, since, until;
    struct file_lock lock;
    struct env_timer timer;
};

static void withdrawn(struct rpc *r TC_UNUSED, int status TC_UNUSED, const void *res TC_UNUSED)
{
}

/* Otherwise the other waiters would wait for this one to take its turn. */
static void withdraw(struct tc_client *c, uint64_t ino, const struct file_lock *l)
{
    struct lock_req req = {.ino = ino, .lock = lock_to_item(l)};

    req.lock.type = LOCK_UNLOCK;
    RPC(c, MSG_LOCK_LOOK, RPC_READ, lock_req, &req, lock_res, withdrawn, NULL);
}

static void pause_over(struct env_timer *t)
{
    struct paused_wait *p = container_of(t, struct paused_wait, timer);

    if (p->call.finished)
        return;
    withdraw(p->call.c, p->ino, &p->lock);
    call_finish(&p->call, 0);
}

static void paused_answer(struct tc_call *call TC_UNUSED, int status TC_UNUSED)
{
}

static void paused_fini(struct tc_call *call)
{
    env_timer_cancel(call->c->env, &container_of(call, struct paused_wait, call)->timer);
}

static const struct call_kind paused_kind = {.size = sizeof(struct paused_wait), .answer = paused_answer, .fini = paused_fini};

void lock_wait_end(const struct lock_call *ask, bool interrupted)
{
    struct tc_client *c = ask->call.c;
    uint64_t now = env_now(c->env);
    struct paused_wait *p;

    if (!interrupted) {
        withdraw(c, ask->call.ino->ino, &ask->lock);
        return;
    }
    p = container_of(call_new(&c->calls, &paused_kind, NULL), struct paused_wait, call);
    p->call.deadline = UINT64_MAX;
    p->ino = ask->call.ino->ino;
    p->lock = ask->lock;
    p->since = ask->since;
    p->until = now + MIN(LOCK_RESTART_NS, (now - ask->call.began) / LOCK_RESTART_SHARE);
    p->timer.fn = pause_over;
    env_timer_set(c->env, &p->timer, p->until);
}

static bool is_same_lock(const struct file_lock *a, const struct file_lock *b)
{
    return a->owner == b->owner && a->family == b->family && a->type == b->type && a->start == b->start && a->end == b->end;
}

bool lock_wait_resume(struct lock_call *ask)
{
    struct tc_call *call;

    if (!ask->call.ino->locks) /* Nobody has waited for this file lately. */
        return false;
    DL_FOREACH(ask->call.c->calls.all, call)
    {
        struct paused_wait *p = container_of(call, struct paused_wait, call);

        if (call->kind != &paused_kind || call->finished || p->ino != ask->call.ino->ino || !is_same_lock(&p->lock, &ask->lock))
            continue;
        if (ask->call.began > p->until) { /* The timer is late. */
            pause_over(&p->timer);
            return false;
        }
        ask->since = p->since;
        call_finish(call, 0);
        return true;
    }
    return false;
}
