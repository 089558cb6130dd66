/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A file grows: only as far as the group has agreed to, so that no quota is exceeded, and what was acknowledged can be saved
 * (PROTOCOL 15.2). Beyond that the writer waits for an answer.
 *
 *   asked ──► raised, the write goes on
 *     ▲ ├───► the quota is full: EDQUOT
 *     │ └───► others have reserved what it needs, and are asked for that ──► pause ──┐
 *     └──────────────────────────────────────────────────────────────────────────────┘
 */
#include "client/ops/ops.h"

#include "common/test_rules.h"

#define PAUSE_NS (10 * NS_PER_MS) /* others write out what they have, and give back X; doubled each time ... */
#define PAUSE_MAX_NS (160 * NS_PER_MS)
#define TRY_NS (40 * NS_PER_S) /* a mount that gives nothing back is ended by then */
#define MAKING_REACH (UINT64_C(64) << 20) /* of a file that nobody else knows of yet; it is below no quota */

static void on_pause(struct env_timer *t)
{
    struct reach_wait *w = container_of(t, struct reach_wait, timer);

    w->asked = false;
    call_wake(w->call);
}

static void refused(struct tc_call *call, struct reach_wait *w)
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
}

bool reach_waits(struct tc_call *call, struct reach_wait *w, uint64_t end)
{
    struct tc_client *c = call->c;
    struct inode *i = call->ino;
    struct xlease *x = i->x;

    if (end <= x->size || end <= (i->making ? MAX(x->reach, MAKING_REACH) : x->reach) || c->link.level < LEVEL_QUOTA)
        return false;
    if (!TC_RULE(REACH_FIRST))
        return false;
    if (env_timer_armed(&w->timer))
        return true;
    call_leave(call); /* who is asked to give back this very X need not wait for us */
    if (w->asked && w->epoch == x->epoch && w->refusals != x->refusals && x->refused <= end) {
        refused(call, w);
        return true;
    }
    w->asked = true;
    w->epoch = x->epoch;
    w->refusals = x->refusals;
    x->want = x->want ? MIN(x->want, end) : end;
    lease_commit(c, i);
    call_wait(call, &i->io_wq);
    return true;
}

void reach_wait_end(struct tc_client *c, struct reach_wait *w)
{
    env_timer_cancel(c->env, &w->timer);
}
