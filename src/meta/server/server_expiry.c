/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements server_expiry.h, and serves `tercet clock`.
 *
 * Every entry says how much monotonic time has passed since the previous one, so a busy cluster needs no entries for the horizon. A new
 * leader counts from the moment at which it saw its predecessor's last entry. The intervals never overlap, so their sum is a lower bound on
 * the time that has really passed.
 *
 * Below LEVEL_EVIDENCE the state machine ignores all that. Each server then keeps a *local horizon* in memory, which follows the servers'
 * clocks by the same rule, and is lost when it restarts.
 */
#include "meta/server/server_expiry.h"

#include "common/base/test_rules.h"
#include "common/base/timestamp.h"
#include "common/base/units.h"
#include "meta/server/server_internal.h"

#define DAY_NS (86400 * NS_PER_S)
#define IDLE_ENTRY_NS (DAY_NS / 4) /* A restart of all servers loses the time since the last entry, but each entry causes a backup. */
#define SETTLED_NS (10 * NS_PER_S) /* By then, a follower that has started knows the other servers' clocks. */
#define LAG_NOTICE_NS DAY_NS
#define LAG_WARNING_NS (30 * DAY_NS)
#define LOCAL_UNUSED UINT64_MAX

/* ---- measuring ---- */

/* Returns a monotonic time that is not before the proposal of the last applied entry. */
static uint64_t last_entry_seen_at(struct meta_server *s)
{
    if (s->expiry.seen_clock != fsm_clock(s->fsm)) {
        s->expiry.seen_clock = fsm_clock(s->fsm);
        s->expiry.seen_at = env_now(s->env);
    }
    return s->expiry.seen_at;
}

uint64_t expiry_elapsed(struct meta_server *s)
{
    uint64_t since = s->lead->has_proposed ? s->expiry.proposed_at : MAX(s->expiry.proposed_at, last_entry_seen_at(s));

    return TC_RULE(EXPIRY_HORIZON) ? 1 + env_now(s->env) - since : 0;
}

void expiry_proposed(struct meta_server *s)
{
    s->lead->has_proposed = true;
    s->expiry.proposed_at = env_now(s->env);
}

/* Advances the local horizon, and returns it. It is 0 until it is first needed. */
static uint64_t local_horizon(struct meta_server *s)
{
    uint64_t now = env_now(s->env), clocks = replica_time(s->replica), logged = fsm_clock(s->fsm), *local = &s->expiry.local;

    if (*local == LOCAL_UNUSED || !fsm_has_table(s->fsm) || !TC_RULE(EXPIRY_HORIZON))
        return LOCAL_UNUSED;
    if (*local)
        *local = MAX(*local, MIN(clocks, *local + expiry_credit(now - s->expiry.local_at)));
    else if (s->lead)
        *local = MIN(clocks, logged);
    else if (replica_leader(s->replica) && now - s->started >= SETTLED_NS)
        *local = clocks;
    /* The replicated horizon takes over, unless this one holds back a jump of which that knows nothing. */
    if (fsm_level(s->fsm) >= LEVEL_EVIDENCE &&
        (!s->expiry.local_at || MAX(*local, fsm_expiry(s->fsm)->confirmed) + EXPIRY_JUMP_NS >= MAX(clocks, logged) || !*local))
        *local = LOCAL_UNUSED;
    s->expiry.local_at = now;
    return *local == LOCAL_UNUSED ? LOCAL_UNUSED : MIN(*local, clocks);
}

struct expiry_view expiry_view(struct meta_server *s)
{
    uint64_t logged = fsm_clock(s->fsm), seen_at = last_entry_seen_at(s);
    struct expiry_view v = {.h = *fsm_expiry(s->fsm), .now = MAX(server_time(s), logged), .limit = local_horizon(s)};

    if (fsm_level(s->fsm) >= LEVEL_EVIDENCE && TC_RULE(EXPIRY_HORIZON))
        expiry_advance(&v.h, (struct expiry_step){logged, v.now, fsm_trash_last_id(s->fsm)}, env_now(s->env) - seen_at);
    return v;
}

uint64_t server_expiry_horizon(struct meta_server *s)
{
    struct expiry_view v = expiry_view(s);

    return MIN(expiry_earliest(&v.h, v.now), v.limit);
}

void expiry_tick(struct meta_server *s)
{
    uint64_t idle_since;

    if (!s->fsm || !fsm_formatted(s->fsm))
        return;
    expiry_follow_reset(s);
    (void)local_horizon(s);
    idle_since = MAX(last_entry_seen_at(s), s->expiry.proposed_at);
    if (server_ready(s) && fsm_level(s->fsm) >= LEVEL_EVIDENCE && env_now(s->env) - idle_since >= IDLE_ENTRY_NS)
        (void)internal_propose(s, CMD_TICK, &empty_msg_schema, &(struct empty_msg){0}, NULL, NULL); /* or with the next tick */
}

/* ---- the operator's commands ---- */

static struct clock_res times_of(struct meta_server *s)
{
    return (struct clock_res){.expiry_horizon = server_expiry_horizon(s), .cluster_time = server_time(s),
                              .server_time = replica_clock_group(s->replica)->taken ? replica_time(s->replica) : 0};
}

void clock_request(struct meta_server *s, const struct request *q)
{
    struct clock_res res = times_of(s);

    server_reply(s, q->peer, q->id, q->type, 0, &clock_res_schema, &res);
}

static void forget_issued_times(struct meta_server *s)
{
    s->time_told = s->last_time = 0;
    s->pace = (struct time_pace){0};
    if (s->lead)
        s->lead->clock_began = 0;
}

void expiry_follow_reset(struct meta_server *s)
{
    if (!s->fsm || !s->replica || s->expiry.resets == fsm_expiry(s->fsm)->resets)
        return;
    s->expiry.resets = fsm_expiry(s->fsm)->resets;
    forget_issued_times(s);
    events_time_limit(s, replica_time(s->replica));
}

static void change_applied(struct meta_server *s, int status TC_UNUSED)
{
    s->lead->clock_resetting = false;
    expiry_follow_reset(s);
}

static int change_check(struct meta_server *s, const struct clock_req *req, const struct clock_res *t)
{
    if (req->op != CLOCK_OP_RESET && req->op != CLOCK_OP_CONFIRM)
        return -TC_E_INVAL;
    if (s->lead->clock_change.in_flight || !t->server_time)
        return -TC_E_AGAIN;
    if (MAX(req->server_time, t->server_time) - MIN(req->server_time, t->server_time) > CLOCK_TOLERANCE_NS)
        return -TC_E_CHANGED;
    return req->op == CLOCK_OP_CONFIRM && clock_ahead_ns(t) ? -TC_E_BUSY : 0;
}

/* The entries that follow a reset in the log must not carry the old time, so the leader changes over before it proposes. */
static void reset_propose(struct meta_server *s, const struct request *q)
{
    struct request now = *q;

    forget_issued_times(s);
    s->lead->clock_resetting = TC_RULE(CLOCK_RESET);
    now.msg = &(struct clock_req){.op = CLOCK_OP_RESET, .server_time = replica_time(s->replica)};
    proposal_forward(s, &s->lead->clock_change, CMD_CLOCK, &now, change_applied);
    s->lead->clock_resetting = s->lead->clock_resetting && s->lead->clock_change.in_flight;
}

void clock_change_request(struct meta_server *s, const struct request *q)
{
    const struct clock_req *req = q->msg;
    struct clock_res t = times_of(s);
    int r = change_check(s, req, &t);

    if (r == 0 && req->op == CLOCK_OP_RESET && clock_ahead_ns(&t)) {
        r = level_ask(s, LEVEL_EVIDENCE);
        if (r == 0) {
            reset_propose(s, q);
            return;
        }
    } else if (r == 0 && req->op == CLOCK_OP_CONFIRM) {
        if (s->expiry.local != LOCAL_UNUSED)
            s->expiry.local = t.server_time;
        if (fsm_level(s->fsm) >= LEVEL_EVIDENCE) {
            proposal_forward(s, &s->lead->clock_change, CMD_CLOCK, q, NULL);
            return;
        }
    }
    server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
}

/* ---- status ---- */

void expiry_problems(struct meta_server *s, struct meta_status *d)
{
    struct clock_res t = times_of(s);
    uint64_t ahead = clock_ahead_ns(&t), lag = clock_lag_ns(&t);
    char much[DURATION_TEXT], when[TIME_TEXT];

    if (ahead) {
        (void)problem_add(d, PROBLEM_CLOCK_AHEAD, 0,
                          "new files are dated in the future: the cluster time is %s ahead of the servers' clocks",
                          format_duration(clock_rounded_s(ahead), NS_PER_S, much));
    } else if (lag >= LAG_NOTICE_NS) {
        struct status_problem *p = problem_add(
            d, PROBLEM_EXPIRY_DELAYED, 0, "expiry is delayed by up to %s, because the cluster was down or its clocks jumped forward to %s",
            format_duration(clock_rounded_s(lag), NS_PER_S, much), format_time(t.cluster_time, when));

        if (lag >= LAG_WARNING_NS && fsm_level(s->fsm) >= LEVEL_EVIDENCE) /* Below that level, it may only have been idle. */
            p->severity = SEVERITY_WARNING;
    }
}
