/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How a contended file lock moves from one client to the next (PROTOCOL 9.2). All of this is policy: no decision here grants a lock.
 *
 * The lock delegation (L) lets one client set a file's locks without asking the leader. When the leader says that another client is
 * waiting, the holder keeps L for up to 8 ms while its own callers are busy locking and unlocking, because a transfer costs as much as
 * dozens of local critical sections. It then returns L at a moment when it has no lock, so that the next client gets L in turn. After 24 ms
 * it returns L even if it has locks. A recall of L is never deferred, so other clients' non-blocking requests are not delayed.
 *
 * If the file is written under a contended exclusive lock, the write lease moves with that lock. Its holder ends or downgrades it when the
 * lock leaves, and the next client requests it as soon as it has the lock. That saves two recalls and the read lease between them.
 */
#include "client/ops/locks_int.h"

static uint64_t now_of(const struct lock_state *st)
{
    return env_now(st->ino->c->env);
}

void handoff_contended(struct lock_state *st)
{
    st->handoff.contended_until = now_of(st) + LOCK_CONTENDED_NS;
}

bool handoff_is_contended(const struct lock_state *st)
{
    return now_of(st) < st->handoff.contended_until;
}

/* ---- the lock delegation ---- */

void handoff_wanted(struct lock_state *st, const struct file_lock *l)
{
    struct lock_handoff *h = &st->handoff;

    handoff_contended(st);
    h->wanted_type = l->type;
    if (!h->wanted_at && (st->local || st->asking)) /* The notice may overtake the reply that grants L. */
        h->wanted_at = now_of(st);
    lock_state_changed(st);
}

void handoff_locks_changed(struct lock_state *st, const struct lock_call *ask)
{
    struct lock_handoff *h = &st->handoff;

    if (ask->lock.type != LOCK_UNLOCK && !h->section_began)
        h->section_began = ask->call.began;
    if (st->own.n == 0 && h->section_began) {
        hold_used(&h->hold, h->section_began, now_of(st));
        h->section_began = 0;
    }
}

static void turn_ran_out(struct env_timer *t)
{
    lock_state_changed(container_of(t, struct lock_state, handoff.timer));
}

bool handoff_is_due(struct lock_state *st)
{
    struct lock_handoff *h = &st->handoff;
    uint64_t until;

    if (!st->local)
        h->wanted_at = 0;
    if (!h->wanted_at)
        return false;
    h->hold.since = MAX(h->wanted_at, st->ino->hold.since); /* Waiting for the file's lease does not use up the turn. */
    until = MIN(h->wanted_at + LOCK_WANTED_NS, st->own.n > 0 ? UINT64_MAX : hold_until(&h->hold, LOCK_HOLD_US));
    if (now_of(st) >= until)
        return true;
    h->timer.fn = turn_ran_out;
    env_timer_set(st->ino->c->env, &h->timer, until);
    return false;
}

/* ---- the write lease ---- */

void handoff_exclusive_ends(struct lock_state *st)
{
    st->handoff.writes = st->ino->x && st->ino->x->rec->wrote;
}

void handoff_lease(struct lock_state *st)
{
    struct lock_handoff *h = &st->handoff;

    if (h->wanted_type != LOCK_UNLOCK && h->writes && handoff_is_contended(st))
        lease_yield(st->ino->c, st->ino, h->wanted_type == LOCK_EXCLUSIVE);
    h->wanted_type = LOCK_UNLOCK;
}

struct prefetch_call {
    struct tc_call call;
    bool tried; /* It tries only once, because the lock may be gone by the time it is woken. */
};

static void prefetch_tick(struct tc_call *call)
{
    struct prefetch_call *p = container_of(call, struct prefetch_call, call);
    bool tried = p->tried;

    p->tried = true;
    if (tried || !lease_need_x(call, call->ino))
        call_finish(call, 0);
}

static const struct call_kind prefetch_kind = {
    .size = sizeof(struct prefetch_call), .tick = prefetch_tick, .answer = status_answer, .fini = call_unpin};

void handoff_granted(struct lock_state *st, const struct lock_call *ask)
{
    struct tc_call *call;

    if (!ask->wait || ask->lock.type != LOCK_EXCLUSIVE || !(ask->call.file->flags & TC_OPEN_WRITE))
        return;
    if (!st->handoff.writes || !handoff_is_contended(st))
        return;
    call = call_new(&st->ino->c->calls, &prefetch_kind, NULL);
    call->deadline = UINT64_MAX;
    call_pin(call, st->ino);
    (void)call_start(call);
}
