/* SPDX-License-Identifier: Apache-2.0 */
/* What the leader needs to know to work off the state machine's queues, in entries that stay within the work budget. */
#pragma once

#include "meta/fsm/fsm.h"

/* ---- fsm_queues.c ---- */

uint64_t fsm_orphan_count(const struct fsm *f);
/* Estimates the rows that CMD_REAP reads and writes for the orphan @ino. */
uint64_t fsm_reap_rows(struct fsm *f, uint64_t ino);
/* Whether @session has the write lease of a regular file @ino. This reads no row. */
bool fsm_holds_file(const struct fsm *f, uint64_t session, uint64_t ino);

/* ---- fsm_session.c ---- */

struct fsm_session_counts {
    uint64_t live, ended;
    uint64_t in_map; /* the length of the map's list of dead sessions and incarnations */
    bool survivors;  /* The map lists live sessions as exceptions, which a storage node below LEVEL_BOUNDED would refuse. */
};
struct fsm_session_counts fsm_session_counts(const struct fsm *f);
/* Returns the next live session after the live session @after, or the first if that is 0. Returns 0 at the end. */
uint64_t fsm_live_session_next(const struct fsm *f, uint64_t after);
/* The rows that CMD_SESSION_FORGET deletes for @session. */
uint64_t fsm_session_rows(const struct fsm *f, uint64_t session);
