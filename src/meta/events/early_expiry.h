/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The record of retained data that has expired early (PROTOCOL 6.13). Every metadata server notes each such log entry as it applies it, and
 * the leader turns the notes into events. The notes are not part of the replicated state, so they need no feature level, and yet a new
 * leader has those that its predecessor did not report.
 */
#pragma once

#include "common/wire/messages/events.h"
#include "meta/feature.h"

#define EARLY_NAME_SIZE 24

struct early_expiry {
    uint64_t index, time; /* of the log entry */
    uint64_t count;       /* of files or snapshots */
    uint64_t bytes;       /* of the files */
    uint64_t dir;         /* of the snapshot, which is called `name` */
    uint32_t cause;       /* enum early_cause */
    uint32_t node;        /* whose space was needed, or 0 */
    char name[EARLY_NAME_SIZE];
    bool at_least; /* of a sum: older notes may have been overwritten */
};

/* Notes that the entry being applied has caused @what, whose index and time are ignored. */
void early_expiry_note(struct fsm *f, struct early_expiry what);
/* Returns the newest note of @cause, with the sums of those after the log index @after. Its index is 0 if there is none. */
struct early_expiry fsm_early_expiry(const struct fsm *f, enum early_cause cause, uint64_t after);
