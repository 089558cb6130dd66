/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The history of cluster events, such as failures, elections, rebuilds and operators' commands (PROTOCOL 19). Any metadata server can
 * record an event. It is queued, rate-limited and then stored in the state machine, which keeps a bounded number of events for the status
 * document. Followers send their events to the leader. Recording an event never fails and never waits, but an event over the rate limit is
 * replaced by the next one from the same source, and queued events are lost if the server stops.
 *
 *   fsm_events.c       stores the history, and evicts an event when it is full
 *   server_events.c    queues new events, limits their rate, and lists them for STATUS
 *   server_observe.c   turns changes of state into events
 *   server_commands.c  turns operators' commands into events
 *   *_early_expiry.c   note and report retained data that has expired early (early_expiry.h)
 */
#pragma once

#include "common/wire/messages/events.h"
#include "meta/feature.h"

/* ---- the state machine ---- */

int op_events(struct fsm *f, const struct cmd_events *cmd);
/* Records that the entry being applied recovers the metadata cluster from one server. */
void events_recovered(struct fsm *f, uint64_t time);
/* Visits the stored events by source, and within a source by time. The event is borrowed for the call. */
void fsm_events(struct fsm *f, void (*visit)(void *arg, const struct cluster_event *e), void *arg);

/* ---- the server ---- */

/* What an event is about: a topic (EVENT_*), and the number of the node, server or key within that topic. */
struct event_source {
    uint32_t topic, subject;
};

void events_open(struct meta_server *s);
void events_close(struct meta_server *s);
void events_tick(struct meta_server *s);
/* Handles a batch of events that a follower passes on to the leader. */
void events_request(struct meta_server *s, const struct request *q);
/* Adds the stored events and this server's queued ones to a status document. */
void events_status(struct meta_server *s, struct meta_status *d);

/* Adds the last early expiry of each cause to `protection`, and the recent ones to the problems. */
void early_expiry_status(struct meta_server *s, struct meta_status *d);
/* After a reset of the cluster time, makes sure that no new event is dated after @now on account of earlier ones. */
void events_time_limit(struct meta_server *s, uint64_t now);

/* Records something that happened. */
TC_PRINTF(4, 5) void event_add(struct meta_server *s, struct event_source from, enum event_severity severity, const char *fmt, ...);
/* Records that the source is now in @state, unless its newest event says so already. */
TC_PRINTF(5, 6)
void event_change(struct meta_server *s, struct event_source from, uint64_t state, enum event_severity severity, const char *fmt, ...);
/* Records "client NAME @what". */
void event_client(struct meta_server *s, uint64_t session, const char *what);

/* The server calls these when a request arrives and when it is answered. An operator's command that succeeds becomes an event. */
void events_command(struct meta_server *s, const struct request *q);
void events_answered(struct meta_server *s, uint64_t peer, uint64_t id, int status);
/* Records the uses of the governance right in an applied entry. Its @request is NULL if another leader had proposed it. */
void events_governance(struct meta_server *s, const void *request, const struct fsm_result *res);
