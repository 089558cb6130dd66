/* SPDX-License-Identifier: Apache-2.0 */
/* The metadata server's part in recovering from the permanent loss of a majority (PROTOCOL 1.11 and 6.8). */
#pragma once

#include "meta/fsm/fsm_recovery.h"
#include "meta/server/server_internal.h"

/* Tells the replica which servers were abandoned. Call it when the state was opened or recovered. */
void abandon_refresh(struct meta_server *s);
void risk_scan_request(struct meta_server *s, const struct request *q);

/* The rest is for the leader. */
void abandon_request(struct meta_server *s, const struct request *q);
/* Whether requests of clients go unanswered for now, so that their caching windows close. */
bool abandon_quiesces(const struct meta_server *s);
/* Whether an undersized placement group may grow only into zones that it does not use yet. */
bool abandon_spreads(struct meta_server *s);
void abandon_tick(struct meta_server *s);
void abandon_end(struct lead *l);
