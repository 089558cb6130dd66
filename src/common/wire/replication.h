/* SPDX-License-Identifier: Apache-2.0 */
/* Messages for changing the replication factor and the quorums (PROTOCOL 6.9). */
#pragma once

#include "common/wire/schema.h"

enum { MSG_REPLICATION = 58, CMD_REPLICATION = 248 }; /* of enum msg_type; LEVEL_REPLICATION */

/*
 * The request and the command. Repeating it changes nothing. The reply to a dry run is a JSON document with the consequences of the
 * change and the reasons against it. BUSY: there is such a reason. AGAIN: the leader cannot decide yet.
 */
#define REPLICATION_REQ(F, S, L)                                                               \
    S(replication, to, 1, true)                                                                \
    F(boolean, dry_run, 2, false)
WIRE_DECLARE(replication_req, REPLICATION_REQ)
