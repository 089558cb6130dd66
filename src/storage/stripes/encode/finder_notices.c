/* SPDX-License-Identifier: Apache-2.0 */
/* Lists the spans of the files whose class the leader reports as changed (PROTOCOL 23.18). */
#include "common/wire/messages/class_notices.h"
#include "storage/stripes/encode/finder.h"

#define CALL_NS NS_PER_S
#define JITTER_NS NS_PER_S /* The offset to the leader's time changes a little with each heartbeat. */

/* The leader's reply is no older than its request, which was sent after the previous reply had arrived. */
void notices_on_beat(struct finder *d, const struct store_beat_res *res)
{
    struct finder_notices *n = &d->notices;

    n->last = res->class_notices;
    if (!n->goal_at && res->unnoticed_ms < n->heard_at / NS_PER_MS) {
        n->goal = n->last;
        n->goal_at = n->heard_at - (res->unnoticed_ms * NS_PER_MS);
        n->goal_pending = n->pending_until;
    }
    n->goal = MIN(n->goal, n->last); /* The metadata may have been restored. */
    n->heard_at = env_now(d->s->env);
}

/* The position is not recorded while a walk is owed, so that a restart finds the same gap again. */
int notices_record(struct finder *d)
{
    return d->notices.gaps == d->notices.gaps_walked ? span_list_record_notices(d->list, d->notices.done) : 0;
}

int notices_fetch(struct fiber *f, struct finder *d)
{
    struct finder_notices *n = &d->notices;
    const struct class_notices_req req = {.after = n->done};
    const struct rpc_query q = {.type = MSG_CLASS_NOTICES, .body = &req, .deadline = env_now(f->env) + CALL_NS};
    struct class_notices_res res = {0};
    int r = n->last ? rpc(f, leader_current(d->s), &q, &res) : 0; /* A leader without notices may not know the request. */

    for (uint32_t i = 0; r == 0 && i < res.inos.n; i++)
        r = span_list_note_file(f, d->list, res.inos.items[i], d->s->map->pg_count);
    if (r < 0)
        return r;
    n->gaps += res.walk;
    n->done = res.last;
    n->last = res.last > req.after ? MAX(n->last, res.last) : res.last;
    return notices_record(d);
}

static bool has_asked_again(const struct finder *d)
{
    return !d->notices.goal_pending || span_list_next(d->list, SPAN_LATER) > d->s->time_off + d->notices.goal_pending + JITTER_NS;
}

uint64_t notices_lag_ns(struct finder *d)
{
    struct finder_notices *n = &d->notices;

    if (n->goal_at && n->done >= n->goal && n->done <= n->last && n->gaps == n->gaps_walked && d->counted && has_asked_again(d) &&
        !span_list_tally(d->list, SPAN_ALL_CLASSES).spans[SPAN_NEW]) {
        n->sorted_at = MAX(n->sorted_at, n->goal_at);
        n->goal_at = 0;
    }
    return env_now(d->s->env) - n->sorted_at;
}
