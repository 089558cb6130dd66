/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The metadata server's part in recovering from the permanent loss of servers, which an operator declares *abandoned* (PROTOCOL 1.11 and
 * 6.8). There are three jobs:
 *
 * - To abandon storage nodes, the leader stops answering clients until their caches have expired. It then proposes a log entry that removes
 *   the nodes from all placement groups and ends all client sessions. Nodes that are up are refused.
 * - For 90 days after a recovery of the metadata cluster, the leader keeps notifying the addresses of the abandoned metadata servers, so
 *   that any that reappears stops.
 * - Any server lists on request the files that may lose data.
 */
#pragma once

#include "meta/restore/fsm_recovery.h"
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
