/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Records the steps that outlasted the election timeout, and each election with what preceded it (PROTOCOL 19.2).
 *
 * Only the previous leader knows why it fell silent, and its next probe tells. The event of an election is therefore queued at once, but
 * is not stored until that probe has arrived, or for at most EXPLAIN_NS.
 */
#include <inttypes.h>
#include <stdio.h>

#include "common/wire/stall.h"
#include "meta/events/events_int.h"
#include "meta/replica/replica_probes.h"
#include "meta/status/server_activity.h"

#define EXPLAIN_NS (2 * NS_PER_S)

static void stall_event(struct meta_server *s, struct event_source from, const char *who, const struct stall *stall)
{
    if (stall->elapsed_ms >= s->cfg.election_min_ms)
        event_change(s, from, stall->id, stall->computing ? EVENT_WARNING : EVENT_INFO, "%s %" PRIu32 " was stalled by %.*s", who,
                     from.subject, (int)MIN(stall->text.n, STEP_TEXT_SIZE), stall->text.n ? stall->text.p : "");
}

void event_node_stall(struct meta_server *s, uint32_t node, const struct stall *stall)
{
    stall_event(s, (struct event_source){EVENT_NODE_STALL, node}, "storage node", stall);
}

void stalls_observe(struct meta_server *s)
{
    struct events_server *ev = s->events;
    char text[STEP_TEXT_SIZE];
    struct stall stall;

    if (stall_report(env_now(s->env), ev->stalls_seen_until, text, &stall))
        stall_event(s, (struct event_source){EVENT_SERVER_STALL, s->cfg.id}, "metadata server", &stall);
    if (steps_recent(0))
        ev->stalls_seen_until = steps_recent(0)->ended_at + 1;
}

/* Writes what preceded the election. Returns false if a later probe may tell more. */
static bool explain(struct meta_server *s, const struct election *e, char *out, size_t size)
{
    struct replica_self_report told = replica_self_report(s->replica, e->previous);
    uint64_t timeout_ns = s->cfg.election_max_ms * NS_PER_MS, stall_ns = told.stall_ms * NS_PER_MS;
    bool answered = told.at >= e->won_at, self = e->previous == s->cfg.id;
    const char *what = answered ? "had been silent for longer than the election timeout" : "had stopped responding", *stall = "";

    if (!e->previous) {
        (void)snprintf(out, size, "the first leader that it has known since it started");
        return true;
    }
    if (e->transferred) {
        what = "had transferred the leadership";
    } else if (!self && told.started_at && told.started_at + timeout_ns >= e->previous_seen_at) {
        what = "had restarted";
    } else if (2 * told.stall_ms >= s->cfg.election_min_ms && told.stall_ended_at + timeout_ns >= e->previous_seen_at &&
               told.stall_ended_at <= e->won_at + stall_ns) {
        what = "had been stalled by ";
        stall = told.stall;
    } else if (self) {
        what = "had stepped down";
    }
    (void)snprintf(out, size, "after metadata server %" PRIu32 " %s%s", e->previous, what, stall);
    return e->transferred || answered;
}

void election_observe(struct meta_server *s)
{
    const struct event_source from = {EVENT_ELECTION, 0};
    struct events_server *ev = s->events;
    struct election *e = &ev->election;
    uint32_t leader = replica_leader(s->replica);
    bool won = server_ready(s) && ev->elected_term != s->lead->term;
    uint64_t now = env_now(s->env);
    char cause[2 * STEP_TEXT_SIZE], text[3 * STEP_TEXT_SIZE];

    if (won) {
        event_revise(s, from, NULL, false);
        ev->elected_term = s->lead->term;
        *e = (struct election){.pending = true, .won_at = s->lead->began, .previous = ev->leader, .previous_seen_at = ev->leader_seen_at,
                               .transferred = replica_was_transferred(s->replica)};
    }
    if (leader && (leader != s->cfg.id || ev->elected_term == replica_term(s->replica))) {
        ev->leader = leader;
        ev->leader_seen_at = now;
    }
    if (!e->pending)
        return;
    e->pending = !explain(s, e, cause, sizeof cause) && now - e->won_at < EXPLAIN_NS;
    (void)snprintf(text, sizeof text, "metadata server %" PRIu32 " became the leader in term %" PRIu64 ", %s", s->cfg.id, ev->elected_term,
                   cause);
    if (won)
        event_add(s, from, EVENT_INFO, "%s", text);
    event_revise(s, from, text, e->pending);
}
