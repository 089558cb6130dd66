/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The messages of the cluster's event history (PROTOCOL 19): a bounded, replicated log of what happened to servers, disks, rebuilds,
 * backups and clients, for administrators to read.
 *
 * This header defines an event, its topics and severities, and a batch of events. A follower sends a batch to the leader as MSG_EVENTS, and
 * the leader commits batches to the Raft log as CMD_EVENTS. Both require the feature level LEVEL_REBUILD. The history is read through the
 * status request.
 */
#pragma once

#include "common/wire/schema.h"

/*
 * What an event is about. These numbers are stored. A topic and a subject together are the event's source. The subject is the storage
 * node's number for the topics 1 to 6, the metadata server's ID for 7 to 10, and otherwise 0 unless stated.
 */
enum event_topic {
    EVENT_NODE = 1,          /* The node is down or back. */
    EVENT_NODE_SPACE = 2,    /* Its disk is nearly full, is full, or has space again. */
    EVENT_NODE_DISK = 3,     /* It reports disk errors, or no longer does. */
    EVENT_CORRUPT = 4,       /* It found corrupt blocks; the state is their total number. */
    EVENT_REPAIRED = 5,      /* It repaired blocks; the state is their total number. */
    EVENT_UNREPAIRED = 6,    /* It has chunks that it could not repair, or no longer does. */
    EVENT_SERVER = 7,        /* The server is down or back, as the leader sees it. */
    EVENT_SERVER_SPACE = 8,  /* Its disk is nearly full, is full, or has space again. */
    EVENT_SERVER_DAMAGE = 9, /* Its data is corrupt, or has been repaired. */
    EVENT_QUORUM = 10,       /* It has no leader, or has one again. */
    EVENT_ELECTION = 11,
    EVENT_REBUILD = 12,
    EVENT_BACKUP = 13,
    EVENT_CLIENT = 14,
    EVENT_COMMAND = 15,      /* An administrator's command; the subject is the ID of the client key that was used, or 0. */
    EVENT_EXPIRY = 16,       /* Retained data expired early; the subject is an enum early_cause, and the state a log index. */
    EVENT_NODE_STALL = 17,   /* A step of a storage node outlasted the election timeout; the state identifies the step. */
    EVENT_SERVER_STALL = 18, /* The same for a metadata server. */
    EVENT_GOVERNANCE = 19,   /* A lock was overridden; the subject is 8 times the ID of the client key, plus an enum governance_use. */
    EVENT_TOPICS,
};

/* What expired before its retention had ended, and why. These numbers are stored. */
enum early_cause {
    EARLY_TRASH_SPACE = 1,
    EARLY_TRASH_METADATA = 2,
    EARLY_TRASH_LIMIT = 3,
    EARLY_SNAPSHOT_SPACE = 4,
    EARLY_SNAPSHOT_LIMIT = 5,
    EARLY_VERSION_LIMIT = 6,
    EARLY_CAUSES,
};

/* What the governance right was used for. These numbers are stored. */
enum governance_use { GOVERNED_VERSION = 1, GOVERNED_RETENTION = 2, GOVERNED_HOLD = 3, GOVERNED_SNAPSHOT = 4, GOVERNED_SCHEDULE = 5 };

enum event_severity { EVENT_INFO, EVENT_WARNING, EVENT_ERROR };

#define EVENTS_MAX 2000u    /* the most events that the history keeps; a status reply can hold them all */
#define EVENTS_BATCH 64u    /* the most events in one batch, and thus in one Raft log entry */
#define EVENT_TEXT_MAX 300u /* the longest text of an event, in bytes */

#define CLUSTER_EVENT(F, S, L)                                                                 \
    F(u64, time, 1, true) /* with the source, it identifies the event */                       \
    F(u32, topic, 2, true) /* enum event_topic */                                              \
    F(u32, subject, 3, false)                                                                  \
    F(u32, severity, 4, false) /* enum event_severity */                                       \
    F(u64, state, 5, false) /* of the source after the event; 0 is the normal state */         \
    F(str, text, 6, true)                                                                      \
    F(u32, omitted, 7, false) /* earlier events of the source that the rate limit dropped */
WIRE_DECLARE(cluster_event, CLUSTER_EVENT) // NOLINT(clang-analyzer-optin.performance.Padding): its members are in wire order

/* The body of CMD_EVENTS, and the request with which a follower passes its own events to the leader. */
#define CMD_EVENTS_BODY(F, S, L) L(cluster_event, items, 1, false)
WIRE_DECLARE(cmd_events, CMD_EVENTS_BODY)
