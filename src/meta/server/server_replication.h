/* SPDX-License-Identifier: Apache-2.0 */
/* The leader's part in changing the replication factor and the quorums (PROTOCOL 6.9). */
#pragma once

#include "meta/fsm/fsm_replication.h"
#include "meta/server/server_internal.h"

void replication_request(struct meta_server *s, const struct request *q);
/* Adds `replication` to the leader's status document, and to @problems what an operator should know or do about it. */
void replication_status(struct meta_server *s, struct json_t *doc, struct json_t *problems);
