/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What commands and the gateway say of the cluster, made of the answers of its members. Pure. Each returns a document that the
 * caller drops with json_decref().
 */
#pragma once

#include "admin/report.h"

#define SILENT_MS_MAX (UINT64_C(1) << 40) /* of silent_ms; beyond: never heard of */

/* The entry of node @node in the leader's document; a store that was replaced is none. NULL: there is no such node. */
const json_t *leader_node(const json_t *leader, uint64_t node);
/* One word for people: what the operator wants where it says more than what the network shows. */
const char *node_state(const json_t *store);
/* Does an empty directory wait to take the place of what @node held? */
bool leader_awaits_replace(const json_t *leader, uint64_t node);
/* The number of metadata servers that vote. */
unsigned leader_voters(const json_t *leader);

json_t *doc_nodes(const json_t *leader);      /* tercet node list --json */
json_t *doc_members(const struct report *r);  /* tercet meta list --json; r->problems are those of report_members() */
json_t *doc_mounts(const json_t *leader);     /* which was asked for STATUS_MOUNTS */
/* Every member and store: its state, when it was heard last, since when it is so, how often it failed in the last hour. */
json_t *doc_health(const struct report *r, uint64_t realtime);
/* Damage found, repaired and left, and the scrub of each store. */
json_t *doc_repair(const json_t *leader);
/* Whether the leader has had a heartbeat from this storage node. If not, its usage figures are unknown rather than zero. */
bool node_has_reported(const json_t *s);
bool node_has_flag(const json_t *s, const char *flag);
/* The chunks that are known to be outdated on this node. A node of an older release includes placement groups that it has yet to check. */
uint64_t node_chunks_behind(const json_t *s);
