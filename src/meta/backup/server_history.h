/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects that the metadata servers have been rolled back to an older state, for example from disk images (PROTOCOL 17.7). The storage
 * nodes report the newest cluster map, metadata backup and Raft log entry that they hold, and the leader compares those with its own.
 *
 * The leader serves nothing while a node is ahead of it, and the operator then has to run `tercet recover`. After all metadata servers have
 * restarted, it also waits until it has heard from the nodes, but for a limited time, and only if scheduled backups are enabled.
 */
#pragma once

#include "meta/server/server_internal.h"

/* Takes the evidence in a registration or a heartbeat. Other requests are ignored. */
void history_compare(struct meta_server *s, const struct request *q);
void history_tick(struct meta_server *s);
/* Whether the leader may serve requests and do its background work. */
bool history_is_trusted(const struct meta_server *s);
/* For the status. The history counts as unverified only once the nodes have been silent for a while. */
enum history_state history_objection(struct meta_server *s);
