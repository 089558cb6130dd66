/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The request with which `tercet replicas` asks the leader to change the cluster's replication factor and its write and read quorums, or
 * only to report what that would do (PROTOCOL 6.9). The change sets a target, to which the placement groups are then converted in the
 * background. It requires the feature level LEVEL_REPLICATION.
 */
#pragma once

#include "common/wire/schema.h"

/*
 * The body of both the request and its Raft log entry (CMD_REPLICATION). Repeating it changes nothing. The reply to a dry run is a JSON
 * document with the consequences of the change and the reasons against it. BUSY: there is such a reason. AGAIN: the leader cannot decide
 * yet.
 */
#define REPLICATION_REQ(F, S, L)                                                               \
    S(replication, to, 1, true)                                                                \
    F(boolean, dry_run, 2, false)
WIRE_DECLARE(replication_req, REPLICATION_REQ)
