/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Continues the listings that have used up their work budget without finding an entry (PROTOCOL 13.22). Clients take an empty page for the
 * end of a listing, so the leader keeps the request, and runs it again from its cursor until it has something to send. The waiting listings
 * take turns, one in each step.
 */
#include "meta/snapshot/server_snapshot_int.h"

struct waiting_listing {
    struct meta_op *op; /* Its arg points back here. */
    struct waiting_listing *prev, *next;
};

static void resume_next(struct env_timer *t)
{
    struct snapshots_lead *l = container_of(t, struct snapshots_lead, listing_timer);
    struct meta_op *op = l->listings->op;
    struct meta_server *s = op->s;

    if (!server_ready(s)) {
        env_timer_set(s->env, t, env_now(s->env) + TICK_MS * NS_PER_MS);
        return;
    }
    listing_forget(op);
    if (l->listings)
        env_timer_set(s->env, t, env_now(s->env));
    read_ready(op);
}

void listing_continue(struct meta_op *op)
{
    struct snapshots_lead *l = op->s->lead->snapshots;
    struct waiting_listing *w = tc_calloc(1, sizeof(*w));

    ASSERT(op->kind == OP_READ && !op->arg);
    w->op = op;
    op->arg = w;
    DL_APPEND(l->listings, w);
    l->listing_timer.fn = resume_next;
    if (!env_timer_armed(&l->listing_timer))
        env_timer_set(op->s->env, &l->listing_timer, env_now(op->s->env));
}

void listing_forget(struct meta_op *op)
{
    struct snapshots_lead *l = op->s->lead->snapshots;
    struct waiting_listing *w = op->kind == OP_READ ? op->arg : NULL;

    if (!w)
        return;
    DL_DELETE(l->listings, w);
    free(w);
    op->arg = NULL;
    if (!l->listings)
        env_timer_cancel(op->s->env, &l->listing_timer);
}
