/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's part in changing the replication factor and the quorums of a running cluster (PROTOCOL 6.9). It checks whether an operator's
 * request can be carried out, proposes the new values, and reports the progress. The placement planner moves the data.
 *
 * A change is refused if a server or client is too old, or if there are too few zones or too little space. The status also warns about a
 * replication factor of 1, and suggests 3 once there are enough zones.
 */
#pragma once

#include "meta/nodes/fsm_replication.h"
#include "meta/server/server_internal.h"

/* Handles the operator's request. A dry run is answered with the cost of the change and the reasons against it. */
void replication_request(struct meta_server *s, const struct request *q);
/* Adds `replication` to the leader's status document, and to its problems what an operator should know or do about it. */
void replication_status(struct meta_server *s, struct meta_status *d);
