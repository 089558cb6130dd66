/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Size reservations, which enforce quotas on buffered writes (PROTOCOL 15.2). A file may grow only up to the size that the leader has
 * reserved for it, which the code calls its *reach*. No quota is then exceeded, and every acknowledged write can be flushed. A call that
 * needs more asks for it in a commit to the leader, and waits. If the leader cannot decide yet, the call asks again after growing pauses,
 * and fails with EDQUOT after 40 s. Only a caller that accepts short writes gets the part that fits. A file whose create is still pending
 * has an initial reservation, and nothing is enforced below the feature level LEVEL_QUOTA. ops.h has the interface.
 *
 *   asked ──► granted, and the write continues
 *     ▲ ├───► the quota is full: the part that fits is written, or EDQUOT
 *     │ └───► the leader is finding out what the other clients really use ──► pause ──┐
 *     └───────────────────────────────────────────────────────────────────────────────┘
 *
 * While it waits for an answer, the call counts as a writer. A recall therefore cannot take the lease before the write is made.
 */
#include "client/ops/ops.h"
#include "client/writeback/writeback.h"

#include "common/base/test_rules.h"

#define PAUSE_NS (10 * NS_PER_MS) /* for other clients to flush and return their leases; it doubles each time */
#define PAUSE_MAX_NS (160 * NS_PER_MS)
#define TRY_NS (40 * NS_PER_S) /* By then, the session of a client that returns nothing has been ended. */
#define MAKING_REACH (UINT64_C(64) << 20) /* for a file whose create is pending, unless it is below a quota */

static void on_pause(struct env_timer *t)
{
    struct reservation_wait *w = container_of(t, struct reservation_wait, timer);

    w->asked = false;
    call_wake(w->call);
}

static void pause_or_fail(struct tc_call *call, struct reservation_wait *w)
{
    uint64_t now = env_now(call->c->env);

    w->until = w->until ? w->until : now + TRY_NS;
    if (call->ino->x->full || now >= w->until) {
        call_finish(call, -TC_E_DQUOT);
        return;
    }
    w->pause = w->pause ? MIN(2 * w->pause, PAUSE_MAX_NS) : PAUSE_NS;
    w->call = call;
    w->timer.fn = on_pause;
    env_timer_set(call->c->env, &w->timer, now + w->pause);
    call_leave(call); /* the leader may be recalling this very lease */
}

bool reservation_covers(const struct tc_client *c, const struct inode *i, uint64_t end)
{
    uint64_t reach = i->x->rec->reach;

    if (i->making)
        reach = i->credit_reach ? i->credit_reach : MAX(reach, MAKING_REACH);
    return end <= i->x->rec->size || end <= reach || c->link.level < LEVEL_QUOTA || !TC_RULE(REACH_FIRST);
}

static bool was_refused(const struct xlease *x, const struct reservation_wait *w, uint64_t end)
{
    return w->asked && w->epoch == x->rec->epoch && w->refusals != x->refusals && x->refused <= end;
}

bool reservation_waits(struct tc_call *call, struct reservation_wait *w, uint64_t end)
{
    struct tc_client *c = call->c;
    struct inode *i = call->ino;
    struct xlease *x = i->x;

    if (reservation_covers(c, i, end))
        return false;
    if (env_timer_armed(&w->timer)) {
        call_leave(call);
        return true;
    }
    if (was_refused(x, w, end)) {
        pause_or_fail(call, w);
        return true;
    }
    w->asked = true;
    w->epoch = x->rec->epoch;
    w->refusals = x->refusals;
    x->want = x->want ? MIN(x->want, end) : end;
    writer_enter(call);
    lease_commit(c, i);
    if (i->making)
        writeback_hurry(c);
    call_wait(call, &i->io_wq);
    return true;
}

size_t reservation_partial_len(const struct inode *i, struct reservation_wait *w, uint64_t off, size_t len)
{
    const struct xlease *x = i->x;

    if (!was_refused(x, w, off + len) || !x->full || x->fits <= off || x->fits >= off + len)
        return len;
    w->asked = false;
    return (size_t)(x->fits - off);
}

bool reservation_reply_waits(struct tc_call *call, struct reservation_wait *w, uint64_t end)
{
    if (call->entered && call->ino->x) {
        if (reservation_waits(call, w, end))
            return true;
        w->raised = true;
    }
    call_leave(call);
    return false;
}

void reservation_wait_end(struct tc_client *c, struct reservation_wait *w)
{
    env_timer_cancel(c->env, &w->timer);
}
