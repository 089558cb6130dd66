/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects that the metadata servers have been rolled back to an older state (PROTOCOL 17.7). The leader compares its log and map with the
 * newest ones that the storage nodes have seen. It serves nothing while a node is ahead of it, or, after all metadata servers have
 * restarted, until it has heard from the nodes.
 */
#pragma once

#include "meta/server/server_internal.h"

/* Takes the evidence in a registration or a heartbeat. Other requests are ignored. */
void history_compare(struct meta_server *s, const struct request *q);
void history_tick(struct meta_server *s);
/* Whether the leader may serve requests and do its background work. */
bool history_is_trusted(const struct meta_server *s);
/* For the status: "outdated", "unverified" if the nodes have been silent for a while, or NULL. */
const char *history_objection(struct meta_server *s);
