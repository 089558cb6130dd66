/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The messages of the cluster's event history (PROTOCOL 19): a bounded, replicated log of what happened to servers, disks, rebuilds,
 * backups and clients, for administrators to read.
 */
#pragma once

#include "common/wire/schema.h"

enum { MSG_EVENTS = 94, CMD_EVENTS = 252 }; /* of enum msg_type; LEVEL_REBUILD */

/* What an event is about. A topic and a subject together are the event's source. These numbers are stored. */
enum event_topic {
    EVENT_NODE = 1,          /* subject: the storage node */
    EVENT_NODE_SPACE = 2,    /* likewise */
    EVENT_NODE_DISK = 3,     /* likewise */
    EVENT_CORRUPT = 4,       /* likewise; the state is the number of blocks */
    EVENT_REPAIRED = 5,      /* likewise; the state is the number of blocks */
    EVENT_UNREPAIRED = 6,    /* likewise */
    EVENT_SERVER = 7,        /* subject: the metadata server */
    EVENT_SERVER_SPACE = 8,  /* likewise, as that server itself reports */
    EVENT_SERVER_DAMAGE = 9, /* likewise */
    EVENT_QUORUM = 10,       /* likewise */
    EVENT_ELECTION = 11,
    EVENT_REBUILD = 12,
    EVENT_BACKUP = 13,
    EVENT_CLIENT = 14,
    EVENT_COMMAND = 15,      /* subject: the client key that gave it, or 0 */
    EVENT_TOPICS,
};

enum event_severity { EVENT_INFO, EVENT_WARNING, EVENT_ERROR };

#define EVENTS_MAX 2000u    /* in the history, all of which one status document holds */
#define EVENTS_BATCH 64u    /* in one entry */
#define EVENT_TEXT_MAX 300u /* bytes */

#define CLUSTER_EVENT(F, S, L)                                                                 \
    F(u64, time, 1, true) /* with the source, it identifies the event */                       \
    F(u32, topic, 2, true) /* enum event_topic */                                              \
    F(u32, subject, 3, false)                                                                  \
    F(u32, severity, 4, false) /* enum event_severity */                                       \
    F(u64, state, 5, false) /* of the source after the event; 0 is the normal state */         \
    F(str, text, 6, true)                                                                      \
    F(u32, omitted, 7, false) /* earlier events of the source that the rate limit dropped */
WIRE_DECLARE(cluster_event, CLUSTER_EVENT)

/* The body of CMD_EVENTS, and the request with which a follower passes its own events to the leader. */
#define CMD_EVENTS_BODY(F, S, L) L(cluster_event, items, 1, false)
WIRE_DECLARE(cmd_events, CMD_EVENTS_BODY)
