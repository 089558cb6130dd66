/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The in-memory state that each metadata server keeps for the cluster's event history (events.h): its queue of events that are not stored
 * yet, its connection for sending them to the leader, what it has observed about elections, and the operators' commands that await their
 * result. Two functions connect the queue with the code that detects changes. Only the server's files in this folder include this header.
 */
#pragma once

#include "meta/server/server_internal.h"

#define COMMANDS_MAX 16 /* commands that await their answer; a further one replaces the oldest */

struct pending_command {
    struct waiter asker; /* the connection and ID of the request */
    uint32_t key; /* the ID of the client key that sent it; 0: none */
    char *text; /* NULL: the slot is free */
};

/* The election that this server has won last. */
struct election {
    bool pending;      /* Its event is held back until its cause is known. */
    bool transferred;  /* The previous leader asked for it. */
    uint32_t previous; /* that leader; 0 if this process has known none */
    uint64_t previous_seen_at, won_at;
};

/* It lasts as long as the process, so that an event outlives the term in which it happened. */
struct events_server {
    struct source *sources; /* the state of each source of events */
    struct queued *queue; /* oldest first */
    unsigned n_queued;
    uint64_t last_time; /* of an event of this server */
    uint64_t send_at; /* No queued event is submitted before this time. */
    uint64_t loaded_term; /* in which the leader read the sources' states from the history; 0: they must be read again */
    struct net_port *port; /* to the leader, while a follower passes events on */
    uint64_t request;      /* the ID of that request; 0: none awaits its answer */

    /* server_observe.c */
    uint64_t observe_at; /* when the state is next examined for changes */
    uint64_t elected_term; /* the last term in which this process was ready as the leader; 0: none */
    bool followed; /* This process has followed a leader, or started without the cluster's state. */
    uint64_t leaderless_since; /* 0: a leader is known */

    /* server_stalls.c */
    uint32_t leader; /* the latest that this process has known, and when it last regarded it as the leader */
    uint64_t leader_seen_at;
    struct election election;
    uint64_t stalls_seen_until;

    uint64_t expiry_at[EARLY_CAUSES]; /* server_early_expiry.c: no event of that cause is recorded before this time */

    /* server_commands.c */
    struct pending_command commands[COMMANDS_MAX];
    unsigned n_commands, next_command; /* the number of slots in use, and the slot to use next */
};

/* The state that the newest event of the source reported. */
uint64_t event_state(struct meta_server *s, struct event_source from);
/* The time of that event; 0 if there is none. */
uint64_t event_time(struct meta_server *s, struct event_source from);
/*
 * Replaces the text of the source's newest event, unless @text is NULL, and sets whether it is kept from being stored. It must have just
 * been added, or have been held ever since.
 */
void event_revise(struct meta_server *s, struct event_source from, const char *text, bool held);
void election_observe(struct meta_server *s);
void stalls_observe(struct meta_server *s);
void early_expiry_observe(struct meta_server *s);
/* Compares the current state of the server and the cluster with the newest events, and records the differences. */
void events_observe(struct meta_server *s);
