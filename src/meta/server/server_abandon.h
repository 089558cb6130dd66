/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The metadata server's part in recovering from the permanent loss of a majority of servers (PROTOCOL 1.11 and 6.8). An operator declares
 * the lost servers *abandoned*. The leader then pauses the clients, removes the abandoned storage nodes from all placement groups, and
 * tells any abandoned metadata server that reappears to stop.
 */
#pragma once

#include "meta/fsm/fsm_recovery.h"
#include "meta/server/server_internal.h"

/* Tells the replica which servers were abandoned. Call it when the state was opened or recovered. */
void abandon_refresh(struct meta_server *s);
/* Lists the files that may lose data. This needs no leader. */
void risk_scan_request(struct meta_server *s, const struct request *q);

/* ---- for the leader ---- */

/* Handles the operator's request to abandon storage nodes. The reply is AGAIN until that is complete. */
void abandon_request(struct meta_server *s, const struct request *q);
/* Whether requests of clients go unanswered for now, so that their caching windows close. */
bool abandon_quiesces(const struct meta_server *s);
/* Whether an undersized placement group may grow only into zones that it does not use yet. */
bool abandon_spreads(struct meta_server *s);
void abandon_tick(struct meta_server *s);
void abandon_end(struct lead *l);
