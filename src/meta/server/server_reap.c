/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What is forgotten: orphans (removed files that nobody holds any more) are reaped, sessions that ended long ago and that nobody
 * asks for go.
 */
#include "common/base/test_rules.h"
#include "meta/fsm/fsm_evict.h"
#include "meta/server/server_expiry.h"
#include "meta/server/server_internal.h"

#define FORGET_AFTER_NS (3600 * NS_PER_S)
#define TIGHT_REAP_MS 200u /* some store is short of space: what was removed goes soon */

/* ---- orphans ---- */

static void reap_applied(struct meta_server *s, int status TC_UNUSED)
{
    for (uint32_t i = 0; i < s->lead->n_reap_inos; i++)
        lease_reaped(s->lead->leases, s->lead->reap_inos[i]);
    if (s->lead->reap_more)
        s->lead->reaped_at = 0; /* with the next tick */
}

/* @hurry: the orphan is a directory that keeps others alive, so a wait would be repeated at every level of a tree. */
static void ask(struct meta_server *s, struct lease_ref *r, bool hurry)
{
    uint64_t now = env_now(s->env), period = s->cfg.sweep_ms * NS_PER_MS;

    if (hurry && lease_hurry_orphan(r, now))
        s->lead->reaped_at = now - MIN(now, period - MIN(period, TIGHT_REAP_MS * NS_PER_MS));
    lease_ask_orphan(s->lead->leases, r, now);
}

/* An orphan waits for whoever may hold it: those who are silent for a TTL need not be waited for, others are asked. */
static void ask_holders(struct meta_server *s, uint64_t ino, bool hurry)
{
    struct lease_ref *r, *next;
    struct meta_session *holder = NULL;
    struct fsm_lease f;

    if (fsm_lease(s->fsm, ino, &f) && !f.dead) {
        holder = lead_session(s, f.session);
        if (holder && session_silent(s, holder) && session_may_suspend(s, holder))
            session_revoke_lease(s, holder, ino);
        else if (holder && session_silent(s, holder))
            session_expire(s, holder, "unresponsive, and holds a deleted file open");
    }
    for (r = lease_refs_of(s->lead->leases, ino); r; r = next) {
        struct meta_session *x = container_of(r->session, struct meta_session, lease);

        next = r->next;
        if (session_silent(s, x) && session_may_suspend(s, x)) {
            if (x != holder) /* it finds out when it is back */
                lease_ref_end(s->lead->leases, r);
        } else if (session_silent(s, x))
            session_expire(s, x, "unresponsive, and holds a deleted file open");
        else if (x != holder)
            ask(s, r, hurry);
    }
}

void reap_held(struct meta_server *s, uint64_t ino)
{
    ask_holders(s, ino, false);
}

bool reap_waits(struct meta_server *s)
{
    uint64_t any;

    return !s->lead->settled && (fsm_orphans(s->fsm, 0, &any, 1) > 0 || fsm_quota_has_deleted(s->fsm));
}

static bool quota_is_undecided(const struct meta_server *s)
{
    for (const struct meta_op *op = s->lead->ops; op; op = op->next) {
        if (op->undecided)
            return true;
    }
    return false;
}

static void reap_unsettled(struct meta_server *s)
{
    struct meta_session *x, *tmp;

    if (!reap_waits(s) && !quota_is_undecided(s))
        return;
    HASH_ITER(hh, s->lead->sessions, x, tmp)
    {
        if (x->old && session_silent(s, x) && session_may_suspend(s, x)) {
            lease_session_drop_s(s->lead->leases, &x->lease); /* a list that comes later begins another generation */
            session_asserted(s, x);
        } else if (x->old && session_silent(s, x))
            session_expire(s, x, "unresponsive, and may hold a deleted file open");
    }
}

static void reap(struct meta_server *s)
{
    struct lead *l = s->lead;
    uint64_t inos[REAP_BATCH], go[REAP_BATCH], dirs[REAP_BATCH];
    struct cmd_reap cmd = {.inos = {go, 0}, .held = {dirs, 0}};
    struct fsm_lease f;
    uint32_t n;

    if (!l->settled)
        reap_unsettled(s);
    if ((!l->settled && TC_RULE(REAP_LISTED)) || l->reap.in_flight)
        return;
    n = fsm_orphans(s->fsm, l->reap_after, inos, REAP_BATCH);
    l->reap_after = n == REAP_BATCH ? inos[n - 1] : 0;
    l->reap_more = n == REAP_BATCH;
    for (uint32_t i = 0; i < n; i++) {
        bool held = lease_any_ref(l->leases, inos[i]) || (fsm_lease(s->fsm, inos[i], &f) && !f.dead);
        bool hidden = false, holds = fsm_trash_holds(s->fsm, inos[i], &hidden);

        if (!held || !TC_RULE(REAP_REFS)) {
            go[cmd.inos.n++] = inos[i];
            l->reap_more = l->reap_more || holds; /* the next level of the tree follows */
            continue;
        }
        ask_holders(s, inos[i], holds);
        if (holds && hidden && fsm_level(s->fsm) >= LEVEL_RETENTION) {
            dirs[cmd.held.n++] = inos[i];
            l->reap_more = true;
        }
    }
    if (!cmd.inos.n && !cmd.held.n)
        return;
    if (proposal_submit(s, &l->reap, CMD_REAP, &cmd_reap_schema, &cmd, reap_applied) < 0)
        return;
    memcpy(l->reap_inos, go, cmd.inos.n * sizeof(go[0]));
    l->n_reap_inos = cmd.inos.n;
    for (uint32_t i = 0; i < cmd.inos.n; i++)
        lease_set_reaping(l->leases, go[i], true);
}

/* ---- sessions that nobody asks for any more ---- */

static void forget(struct meta_server *s)
{
    struct dead_session dead[64];
    struct cmd_sessions cmd = {.sessions = {dead, 0}};
    struct expiry_view v = expiry_view(s);
    uint64_t horizon = fsm_evict_horizon(s->fsm);
    struct fsm_session f;

    for (uint64_t after = 0; cmd.sessions.n < ARRAY_SIZE(dead) && fsm_session_next(s->fsm, after, &f); after = f.id) {
        uint64_t now = MIN(expiry_of_stamp(&v.h, f.ended, v.now), v.limit);

        if (f.evicted && f.id >= horizon)
            continue;
        if (f.state != FSM_SESSION_LIVE && f.ended + (TC_RULE(REPLIES_STAY) ? FORGET_AFTER_NS : 0) < now && f.n_x == 0)
            dead[cmd.sessions.n++] = (struct dead_session){f.id, f.incarnation};
    }
    if (cmd.sessions.n)
        (void)internal_propose(s, CMD_SESSION_FORGET, &cmd_sessions_schema, &cmd, NULL, NULL); /* or the next time */
}

void reap_tick(struct meta_server *s, uint64_t now)
{
    if (now - s->lead->reaped_at >= (stores_tight(s) ? MIN(s->cfg.sweep_ms, TIGHT_REAP_MS) : s->cfg.sweep_ms) * NS_PER_MS) {
        s->lead->reaped_at = now;
        reap(s);
    }
    if (now - s->lead->forgot_at >= 60 * NS_PER_S) {
        s->lead->forgot_at = now;
        forget(s);
    }
}
