/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Builds the JSON documents that the `tercet` command and the gateway derive from the status: the lists of nodes, metadata servers and
 * mounts, and the health and repair reports. The functions do no I/O, and each doc_*() function returns a document that the caller
 * releases. The others read single facts from the status.
 */
#pragma once

#include "admin/report.h"

/* The node's state in one word: "draining", "drained" or "maintenance" if it is up and that applies, and otherwise its `state`. */
const char *node_state(const struct status_node *n);
/* Whether the leader has had a heartbeat from this storage node. If not, its usage figures are unknown rather than zero. */
bool node_has_reported(const struct status_node *n);
/* The chunks that are known to be outdated on this node. A node of an older release includes placement groups that it has yet to check. */
uint64_t node_chunks_behind(const struct status_node *n);
/* The number of metadata servers that vote. */
unsigned leader_voters(const struct meta_status *leader);

json_t *doc_nodes(const struct meta_status *leader); /* tercet node list --json */
json_t *doc_members(const struct report *r);         /* tercet meta list --json, after report_conclude_servers() */
/* @leader is a reply to STATUS_MOUNTS. Unless it is NULL, @extend is called with each item and its session. */
json_t *doc_mounts(const struct meta_status *leader, void (*extend)(json_t *item, uint64_t session, void *arg), void *arg);
/* Lists each daemon with its state, when it entered that state, when it was last heard from, and its failures in the last hour. */
json_t *doc_health(const struct report *r, uint64_t realtime);
/* Lists the corruption that was found, repaired and left unrepaired, and the progress of each node's scrub. */
json_t *doc_repair(const struct meta_status *leader);
/* The leader's `stores` as they were received. */
json_t *doc_stores(const struct meta_status *leader);
