/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A term as leader: sessions as this member hears them, keepalives, lists, recalls on their way, expiry.
 *
 * A session's struct exists from lead_begin() (or the entry that opened it) to the entry that ends it. Times
 * of liveness are this member's own and begin anew with each term (PROTOCOL 2.4).
 */
#include "meta/fsm/fsm_queues.h"
#include "meta/retention/retention.h"
#include "meta/server/server_expiry.h"
#include "meta/server/server_internal.h"
#include "meta/sharing/server_dir_turns.h"
#include "meta/sharing/server_lock_queue.h"
#include "meta/restore/server_salvage.h"

#include "common/base/steps.h"
#include "common/base/test_rules.h"
#include "meta/server/server_backup.h"
#include "meta/clients/server_clients.h"
#include "meta/backup/server_history.h"
#include "meta/status/server_activity.h"

/* A session that does not know an X gives it back when it learns of it; after so long we take it. */
#define DISOWNED_NS (2 * NS_PER_S)

/* The leader waits a tenth longer than a client believes to have, as their clocks run at different speeds. */
static uint64_t outlasting(uint64_t ms)
{
    return ms * NS_PER_MS / 10 * (TC_RULE(LEADER_TTL) ? 11 : 9);
}

static uint64_t ttl_ns(const struct meta_server *s)
{
    return outlasting(s->cfg.session_ttl_ms);
}

static uint64_t caching_ns(const struct meta_server *s)
{
    return s->cfg.caching_ms * NS_PER_MS / 10 * 11;
}

/* Silent for so long, a client that can sleep uses nothing any more (PROTOCOL 2.7). */
uint64_t session_right_ns(const struct meta_server *s)
{
    return outlasting(s->cfg.caching_ms);
}

/* ---- sessions ---- */

struct meta_session *lead_session(struct meta_server *s, uint64_t id)
{
    struct meta_session *x;

    HASH_FIND(hh, s->lead->sessions, &id, sizeof(id), x);
    return x;
}

static void session_add(struct meta_server *s, const struct fsm_session *f, bool fresh)
{
    struct meta_session *x = tc_calloc(1, sizeof(*x));

    x->lease.id = f->id;
    x->incarnation = f->incarnation;
    x->level = f->sleeps ? LEVEL_SLEEP : 0;
    x->heard_at = env_now(s->env);
    if (!fresh && !TC_RULE(TTL_ANEW))
        x->heard_at -= MIN(x->heard_at, 2 * ttl_ns(s));
    x->old = !fresh;
    lease_session_init(s->lead->leases, &x->lease, fresh);
    HASH_ADD(hh, s->lead->sessions, lease.id, sizeof(x->lease.id), x);
}

/* What may conflict with an unknown S need not wait any more. */
static void grace_over(struct meta_server *s)
{
    struct meta_op *op, *tmp;

    if (!s->lead->grace)
        return;
    s->lead->grace = false;
    DL_FOREACH_SAFE(s->lead->ops, op, tmp)
    {
        if (op->kind == OP_MUTATION && op->lease.state == LEASE_OP_QUEUED)
            op_ready(op);
    }
}

void session_asserted(struct meta_server *s, struct meta_session *x)
{
    if (!x->old)
        return;
    x->old = false;
    ASSERT(s->lead->unasserted > 0);
    s->lead->unasserted--;
    if (!s->lead->unasserted) {
        s->lead->settled = true;
        grace_over(s);
    }
}

/* A session may have hundreds of thousands of references, which sessions_drain() frees later. */
static void session_retire(struct lead *l, struct meta_session *x, const struct work_budget *budget)
{
    HASH_DEL(l->sessions, x);
    ASSERT(l->n_expiring >= x->expiring);
    l->n_expiring -= x->expiring;
    lease_session_retire(l->leases, &x->lease, budget);
    free(TAKE(x->stats));
    LL_PREPEND2(l->ended, x, next_ended);
}

static void session_gone(struct meta_server *s, struct meta_session *x, const struct work_budget *budget)
{
    session_retire(s->lead, x, budget);
    session_asserted(s, x);
}

/* Returns true once all of @ended are freed. */
static bool sessions_drain(struct leases *leases, struct meta_session **ended, const struct work_budget *budget)
{
    while (*ended && lease_session_drain(leases, &(*ended)->lease, budget)) {
        struct meta_session *x = *ended;

        *ended = x->next_ended;
        free(x);
    }
    return !*ended;
}

bool session_silent(const struct meta_server *s, const struct meta_session *x)
{
    return env_now(s->env) - x->heard_at > ttl_ns(s);
}

void sessions_expire(struct meta_server *s, struct meta_session *const *list, uint32_t n, const char *why)
{
    struct dead_session dead[EXPIRE_BATCH];
    struct cmd_sessions cmd = {.sessions = {dead, 0}};
    struct work_budget entry = work_budget_exact();

    for (uint32_t i = 0; i < MIN(n, EXPIRE_BATCH - s->lead->n_expiring) && work_left(&entry); i++) {
        dead[cmd.sessions.n++] = (struct dead_session){list[i]->lease.id, list[i]->incarnation};
        work_spend(&entry, WORK_ROWS, fsm_session_end_rows(s->fsm, list[i]->lease.id));
    }
    if (!cmd.sessions.n || internal_propose(s, CMD_SESSION_EXPIRE, &cmd_sessions_schema, &cmd, NULL, NULL) < 0)
        return;
    for (uint32_t i = 0; i < cmd.sessions.n; i++) {
        struct meta_session *x = list[i];

        ASSERT(!x->expiring);
        s->lead->n_expiring++;
        x->expiring = true;
        s->n.expired++;
        event_client(s, x->lease.id, session_is_evicting(s, x) ? "was evicted; any writes that it had not flushed are discarded"
                                                               : "was expired; any writes that it had not flushed may be lost");
        LOG_WARN("meta", "expiring a client session; any writes that it has not flushed may be lost",
                 "session=%llu why=\"%s\" silent_ms=%llu", (unsigned long long)x->lease.id, why,
                 (unsigned long long)((env_now(s->env) - x->heard_at) / NS_PER_MS));
    }
}

void session_expire(struct meta_server *s, struct meta_session *x, const char *why)
{
    if (!x->expiring)
        sessions_expire(s, &x, 1, why);
}

struct meta_session *session_of(struct meta_server *s, const struct request *q)
{
    struct meta_session *x = lead_session(s, q->ctx->session);

    if (!x || (x->expiring && TC_RULE(EXPIRING_SILENCE)) || (x->taking && TC_RULE(TAKING_SILENCE)) || x->overdue ||
        session_is_evicting(s, x)) {
        struct fsm_session f;
        bool known = fsm_session(s->fsm, q->ctx->session, &f);

        if (x)
            return NULL; /* what ends it, or takes something from it, is in the log: silence until it is applied */
        server_reply(s, q->peer, q->id, q->type, known ? -TC_E_SESSION_EXPIRED : -TC_E_SESSION_UNKNOWN, NULL, NULL);
        return NULL;
    }
    if (!q->op)
        x->peer = q->peer;
    return x;
}

/* ---- the term ---- */

void lead_begin(struct meta_server *s)
{
    struct lead *l = tc_calloc(1, sizeof(*l));
    struct fsm_session f;

    ASSERT(!s->lead);
    s->lead = l;
    l->term = s->leads_term;
    l->began = l->awake_at = env_now(s->env);
    l->clock_began = fsm_clock(s->fsm);
    l->leases = leases_new(l->term);
    quota_lead_begin(l);
    snapshots_lead_begin(l);
    trash_lead_begin(l);
    for (uint64_t id = fsm_live_session_next(s->fsm, 0); fsm_session(s->fsm, id, &f); id = fsm_live_session_next(s->fsm, id)) {
        session_add(s, &f, false);
        l->unasserted++;
    }
    l->grace = l->unasserted > 0 && TC_RULE(GRACE);
    l->settled = l->unasserted == 0;
    server_announce(s);
}

struct past_lead {
    struct leases *leases;
    struct meta_session *ended;
    struct past_lead *next;
};

static void past_lead_add(struct meta_server *s, struct lead *l)
{
    struct past_lead *p = tc_malloc(sizeof(*p));

    leases_abandon(l->leases);
    while (l->sessions)
        session_retire(l, l->sessions, NULL);
    *p = (struct past_lead){.leases = TAKE(l->leases), .ended = TAKE(l->ended)};
    LL_PREPEND(s->past_leads, p);
}

bool past_leads_drain(struct meta_server *s, const struct work_budget *budget)
{
    while (s->past_leads) {
        struct past_lead *p = s->past_leads;

        if (!sessions_drain(p->leases, &p->ended, budget) || leases_free(p->leases, budget))
            return false;
        s->past_leads = p->next;
        free(p);
    }
    return true;
}

void lead_end(struct meta_server *s)
{
    struct lead *l = s->lead;
    struct meta_op *op, *tmp;

    if (!l)
        return;
    fibers_fini(&s->fibers);
    past_lead_add(s, l);
    DL_FOREACH_SAFE(l->ops, op, tmp)
    {
        for (unsigned i = 0; i < op->n_waiters && !op->answered; i++)
            server_reply_not_leader(s, op->waiters[i].peer, op->waiters[i].id, op->type);
        op_free(op);
    }
    s->lead = NULL;
    placement_end(l);
    free(l->backups);
    stream_end(l);
    free(l->salvage);
    dir_turns_end(l);
    free(l->dir_usage);
    free(l->reaper);
    lock_queues_end(l);
    quota_lead_end(l);
    snapshots_lead_end(l);
    free(l->trash);
    free(l);
}

/* ---- what entries changed ---- */

static void effect(struct meta_server *s, const struct fsm_effect *e, const struct work_budget *budget)
{
    struct leases *ls = s->lead->leases;
    struct meta_session *x = NULL;
    struct fsm_session f;

    if (e->kind <= FSM_X_ENDED || (e->kind >= FSM_SESSION_OPENED && e->kind <= FSM_SESSION_FENCED) ||
        e->kind == FSM_LOCKS_ENDED)
        x = lead_session(s, e->session);
    switch ((enum fsm_effect_kind)e->kind) {
    case FSM_X_GRANTED:
        if (x)
            lease_x_granted(ls, &x->lease, e->ino, e->gterm, e->gcount);
        delegation_granted(s, x, e->ino);
        break;
    case FSM_X_ENDED:
        if (x)
            lease_x_ended(ls, &x->lease, e->ino, e->gterm, e->gcount, e->keep, e->gcount2);
        break;
    case FSM_SESSION_OPENED:
        if (!x && fsm_session(s->fsm, e->session, &f))
            session_add(s, &f, true);
        break;
    case FSM_SESSION_ENDED:
        if (x)
            session_gone(s, x, budget);
        break;
    case FSM_SESSION_FENCED:
        if (x) {
            x->incarnation = (uint32_t)e->epoch;
            x->unheard = true;
        }
        break;
    case FSM_MENDED:
        lease_recovered(ls, e->ino);
        break;
    case FSM_QUOTA_FULL:
        quota_full(s, e->ino, e->epoch, e->keep);
        break;
    case FSM_CREDITS_WANTED:
        credits_recall(s, NULL, e->ino);
        break;
    case FSM_QUOTA_ENTERED:
        quota_dirs_unsure(s);
        break;
    case FSM_LINKS_CHANGED:
        trash_links_changed(s, e->ino);
        break;
    case FSM_VERSION_LOST:
        version_lost_log(e->ino, (enum fsm_refusal)e->epoch);
        break;
    case FSM_UNCLEAN:
        s->lead->sweep_at = 0; /* soon */
        break;
    case FSM_ORPHANED:
    case FSM_REAPED:
    case FSM_X_EPOCH:
    case FSM_ATTR_CHANGED:
    case FSM_MAP_CHANGED:
    case FSM_GC_ADDED:
    case FSM_PG_TABLE:
    case FSM_GOVERNED:
        break;
    case FSM_LOCKS_ENDED:
        if (x)
            lease_locks_ended(ls, &x->lease, e->ino);
        break;
    case FSM_STORE_CHANGED:
        placement_soon(s);
        break;
    }
}

void lead_effects(struct meta_server *s, const struct fsm_result *res)
{
    const struct work_budget budget = work_budget(); /* for the recalls of all the sessions that the entry has ended */

    for (uint32_t i = 0; i < res->n_effects; i++)
        effect(s, &res->effects[i], &budget);
}

/* ---- keepalives, lists ---- */

void keepalive(struct meta_server *s, const struct request *q)
{
    const struct keepalive_req *req = q->msg;
    struct meta_session *x = session_of(s, q);
    struct keepalive_res res;
    bool current;

    if (!x)
        return;
    x->heard_at = env_now(s->env);
    x->unheard = false;
    if (req->progress != x->progress)
        lease_progress(&x->lease, x->heard_at);
    x->progress = req->progress;
    x->level = MAX(req->level, (uint32_t)LEVEL_RELEASED);
    build_take(x->version, x->commit, x->level, req->version, req->commit);
    x->n_mute = MIN(req->mute.n, (uint32_t)MUTE_MAX);
    for (unsigned i = 0; i < x->n_mute; i++)
        x->mute[i] = req->mute.items[i];
    x->locked_files = req->locked_files;
    x->fenced = req->fenced;
    stats_mount(s, x, req->stats);
    activity_reported(s, x->lease.id, req->activity);
    current = q->ctx->gen_term == s->lead->term && q->ctx->gen_n == x->lease.gen_n;
    res = (struct keepalive_res){
        .gen_term = s->lead->term,
        .gen_n = x->lease.gen_n,
        .caching = req->caching && current && x->lease.asserted,
        .want_list = !current || !x->lease.asserted,
        .time = server_time(s),
        .map_epoch = fsm_map_epoch(s->fsm),
        .incarnation = x->incarnation,
        .tight = stores_tight(s),
        .trash = fsm_trash_on(s->fsm),
        .clones = fsm_clones_on(s->fsm),
        .takes_s = true,
        .watched = stats_watched(s),
        .level = fsm_level(s->fsm),
        .keys_only = fsm_keys(s->fsm)->plaintext == PLAINTEXT_NEVER,
        .limits = keys_limits(s, q->peer),
    };
    res.expiry_lag = res.time - MIN(server_expiry_horizon(s), res.time);
    res.time_was_reset = fsm_expiry(s->fsm)->resets > 0;
    if (res.caching)
        x->lease.caching_until = x->heard_at + caching_ns(s);
    server_reply(s, q->peer, q->id, q->type, 0, &keepalive_res_schema, &res);
}

void leases_list(struct meta_server *s, const struct request *q)
{
    const struct lease_list_req *req = q->msg;
    struct meta_session *x = session_of(s, q);
    bool complete, current;

    if (!x)
        return;
    complete = lease_session_list(s->lead->leases, &x->lease, req);
    delegations_listed(s, x, req);
    current = req->gen_term == s->lead->term && req->gen_n == x->lease.gen_n;
    if (current && x->lease.asserted && TC_RULE(LIST_RIGHT)) /* before anything goes on: the S that it asserts has to be recalled */
        x->lease.caching_until = env_now(s->env) + caching_ns(s);
    if (complete) {
        session_asserted(s, x);
        quota_dirs_unsure(s);
        server_turn(s);
    }
    server_reply(s, q->peer, q->id, q->type, current ? 0 : -TC_E_CROSSED, NULL, NULL);
}

void lease_release_msg(struct meta_server *s, const struct request *q)
{
    const struct lease_release_req *req = q->msg;
    struct meta_session *x = session_of(s, q);

    if (!x)
        return;
    for (uint32_t i = 0; i < req->items.n; i++)
        leases_release(s->lead->leases, &x->lease, &req->items.items[i]);
    server_reply(s, q->peer, q->id, q->type, 0, NULL, NULL);
}

void recall_ack(struct meta_server *s, const struct request *q)
{
    const struct recall_ack_req *req = q->msg;
    struct meta_session *x = session_of(s, q);

    if (!x)
        return;
    for (uint32_t i = 0; i < req->items.n; i++) {
        struct lease_recall *c = leases_ack(s->lead->leases, &x->lease, &req->items.items[i]);

        if (c && !c->disowned_at)
            c->disowned_at = env_now(s->env); /* the answer that granted it may be on its way: session_tick() */
    }
    for (uint32_t i = 0; i < req->blocked.n; i++)
        lease_overtake(s->lead->leases, &x->lease, req->blocked.items[i].ino);
    server_reply(s, q->peer, q->id, q->type, 0, NULL, NULL);
    server_turn(s);
}

/* ---- recalls on their way ---- */

static void recalls_send(struct meta_server *s, struct meta_session *x, uint64_t now)
{
    struct wire_header h = {.kind = WIRE_NOTICE, .type = MSG_RECALL, .cluster = s->cluster_tag};
    struct recall_msg m = {.session = x->lease.id, .term = s->lead->term};
    struct recall_item items[RECALL_BATCH];
    struct lease_recall *c;
    uint64_t resend = s->cfg.recall_resend_ms * NS_PER_MS;

    m.items.items = items;
    while (m.items.n < RECALL_BATCH && (c = lease_recall_due(&x->lease, now, resend))) { /* The rest follow in the next turn. */
        work_count(WORK_ITEMS, 1);
        if (c->sent_at)
            s->n.recall_resends++;
        else
            s->n.recalls++;
        lease_recall_sent(c, now);
        items[m.items.n++] = (struct recall_item){
            .ino = c->kind == RECALL_LOCKS ? c->ino & ~LEASE_LOCKS_OF(0) : c->ino,
            .gterm = c->gterm,
            .gcount = c->gcount,
            .kind = c->kind,
            .recall = c->number,
            .orphan = c->orphan,
            .owner = c->owner,
            .turn_us = lease_turn_us(s->lead->leases, c),
            .name = {c->name, c->name_len},
        };
    }
    if (m.items.n && x->peer)
        (void)env_send(s->port, x->peer, wire_encode_frame(&h, &recall_msg_schema, &m), NULL); /* resent if lost */
}

static void sessions_turn(struct meta_server *s)
{
    struct work_budget budget = work_budget();
    uint64_t now = env_now(s->env);
    struct meta_session *x, *tmp;

    HASH_ITER(hh, s->lead->sessions, x, tmp)
    {
        if (x->lease.recalls)
            recalls_send(s, x, now);
        if (!lease_session_prune(s->lead->leases, &x->lease, &budget) || !work_left(&budget)) {
            server_turn(s);
            break;
        }
    }
}

void lead_turn(struct meta_server *s)
{
    struct work_budget budget = work_budget();
    struct lease_op *op;
    unsigned n = 0;

    if (!sessions_drain(s->lead->leases, &s->lead->ended, &budget))
        server_turn(s);
    if (!server_ready(s))
        return; /* the tick comes back to it */
    lead_awake(s);
    budget = work_budget();
    while ((op = lease_ready_next(s->lead->leases))) {
        struct meta_op *ready = container_of(op, struct meta_op, lease);

        step_part(STEP_REQUEST, msg_name(ready->type));
        step_about(ready->session, ready->n_inos ? ready->inos[0] : 0);
        op_ready(ready);
        if (++n >= 1000 || !work_left(&budget)) { /* let others in */
            server_turn(s);
            break;
        }
    }
    if (n > 0)
        step_part(STEP_TASK, "leases");
    sessions_turn(s);
    stream_turn(s);
}

/* ---- the memory of leases ---- */

#define RECLAIM_BATCH (2 * RECALL_BATCH) /* from one session in a tick */

static uint64_t refs_budget(const struct meta_server *s)
{
    return MIN(s->cfg.memory.leases / LEASE_REF_BYTES, (uint64_t)LEASE_REFS_MAX);
}

uint32_t lease_affordable(const struct meta_server *s, uint32_t want)
{
    return leases_refs(s->lead->leases) < refs_budget(s) ? want : want & ~(uint32_t)LEASE_S;
}

/* Above seven eighths of the budget, each session gives back a part of the excess in proportion to what it holds. */
static void reclaim_tick(struct meta_server *s, uint64_t now)
{
    uint64_t refs = leases_refs(s->lead->leases), goal = refs_budget(s) / 8 * 7;
    struct meta_session *x, *tmp;

    if (refs <= goal)
        return;
    HASH_ITER(hh, s->lead->sessions, x, tmp)
    {
        uint64_t part = (refs - goal) * x->lease.n_refs / refs;

        if (!x->expiring)
            lease_reclaim(s->lead->leases, &x->lease, (uint32_t)MIN(part, (uint64_t)RECLAIM_BATCH), now);
    }
    server_turn(s);
}

/* ---- expiry ---- */

/* Whether the client has stopped using its leases, by its own clock. */
static bool leases_lapsed(struct meta_server *s, const struct meta_session *x, uint64_t now)
{
    return now > x->lease.caching_until && now - x->heard_at > session_right_ns(s) && (session_may_suspend(s, x) || session_silent(s, x));
}

/* All sessions share @lapsed for giving up their leases. What it does not cover is left for the next tick. */
static void session_tick(struct meta_server *s, struct meta_session *x, uint64_t now, struct work_budget *lapsed)
{
    uint64_t before = work_done();
    uint32_t share = WORK_BUDGET / MAX(HASH_COUNT(s->lead->sessions), 1U) + 1; /* Later ticks check the other recalls. */

    if (x->expiring)
        return;
    if (work_left(lapsed))
        lease_expire_caching(s->lead->leases, &x->lease, now);
    work_spend(lapsed, WORK_ITEMS, work_done() - before);
    if ((leases_lapsed(s, x, now) || !TC_RULE(EVICT_WINDOW)) && session_is_evicting(s, x)) {
        session_expire(s, x, "evicted by an administrator");
        return;
    }
    if (x->overdue && leases_lapsed(s, x, now)) {
        session_expire(s, x, "a lease recall was not acknowledged");
        return;
    }
    if (now - x->heard_at >= s->cfg.session_idle_ms * NS_PER_MS && TC_RULE(IDLE_EXPIRY)) {
        session_expire(s, x, "unresponsive for too long");
        return;
    }
    before = work_done();
    if (work_left(lapsed) && now - x->heard_at > session_right_ns(s) && session_may_suspend(s, x))
        session_revoke_tick(s, x);
    work_spend(lapsed, WORK_ITEMS, work_done() - before);
    for (uint32_t i = 0; i < MIN(x->lease.n_recalls, share); i++) {
        struct lease_recall *c = lease_recall_next(&x->lease);

        if (!c->of_x && now > x->lease.caching_until)
            continue; /* lease_expire_caching() has yet to reach it. */
        if (session_silent(s, x) && (!c->of_x || c->kind == RECALL_LOCKS || !session_may_suspend(s, x)) && TC_RULE(CONFLICT_EXPIRY)) {
            session_expire(s, x, "unresponsive, and a request is waiting for it");
            return;
        }
        if (c->disowned_at && now - c->disowned_at > DISOWNED_NS) {
            c->disowned_at = now;
            release_unknown_x(s, x, c->ino);
        }
        if (now - lease_progress_at(c) > s->cfg.recall_timeout_ms * NS_PER_MS && TC_RULE(RECALL_LIMIT))
            x->overdue = true;
    }
}

/* Old sessions that have not asserted: their caching right has run out by now. */
static void grace_tick(struct meta_server *s, uint64_t now)
{
    struct lead *l = s->lead;
    struct meta_session *x, *tmp;

    if (!l->grace || now - l->began <= caching_ns(s))
        return;
    HASH_ITER(hh, l->sessions, x, tmp)
    {
        if (x->old && x->lease.gen_n == 1 && TC_RULE(LATE_GENERATION))
            lease_session_drop_s(l->leases, &x->lease); /* a list that comes late asserts no S */
    }
    grace_over(s);
}

#define STOOD_NS NS_PER_S /* twenty ticks were left out */

/* While the leader stood still it heard nobody: that is no session's silence. In a larger group another would lead by now. */
void lead_awake(struct meta_server *s)
{
    uint64_t now = env_now(s->env), stood = now - s->lead->awake_at;
    struct meta_session *x, *tmp;

    s->lead->awake_at = now;
    if (stood < STOOD_NS)
        return;
    stores_awake(s, stood);
    HASH_ITER(hh, s->lead->sessions, x, tmp)
    {
        x->heard_at = MIN(now, x->heard_at + stood);
        lease_progress(&x->lease, now);
    }
}

void lead_tick(struct meta_server *s)
{
    struct work_budget lapsed = work_budget_exact();
    uint64_t now = env_now(s->env);
    struct meta_session *x, *tmp;

    lead_awake(s);
    if (!server_has_lease(s))
        return;
    if (s->lead->term <= fsm_term_floor(s->fsm)) { /* mounts of before the restore follow no lower one */
        replica_raise_term(s->replica, fsm_term_floor(s->fsm));
        return;
    }
    /* A decision based on a partly loaded dump could be applied after the entry that completes the load (PROTOCOL 1.10). */
    if (fsm_loading(s->fsm) || !history_is_trusted(s))
        return;
    step_part(STEP_TASK, "sessions");
    HASH_ITER(hh, s->lead->sessions, x, tmp)
    {
        session_tick(s, x, now, &lapsed);
    }
    sessions_silent_tick(s, now);
    ended_sessions_tick(s, now);
    grace_tick(s, now);
    reclaim_tick(s, now);
    members_record_addresses(s);
    STEP_TASK_RUN("placement", stores_tick(s));
    STEP_TASK_RUN("snapshots", snapshots_tick(s, now));
    STEP_TASK_RUN("clones", clones_tick(s));
    STEP_TASK_RUN("salvage", salvage_tick(s));
    STEP_TASK_RUN("backups", backups_tick(s));
    STEP_TASK_RUN("uptime", uptime_tick(s));
    wire_arena_reset(&s->arena);
    STEP_TASK_RUN("file recovery", recovery_tick(s));
    STEP_TASK_RUN("reaping", reap_tick(s, now));
    STEP_TASK_RUN("trash", trash_tick(s, now));
    STEP_TASK_RUN("write-once", write_once_tick(s));
    STEP_TASK_RUN("usage", usage_tick(s));
    STEP_TASK_RUN("quotas", quota_tick(s, now));
}
