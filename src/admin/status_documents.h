/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the status replies of the metadata servers, and builds from them the JSON documents that the `tercet` command and the gateway
 * share: the lists of nodes, metadata servers and mounts, and the health and repair reports.
 *
 * The functions do no I/O. @leader is the leader's status document (docs/reference/status.md), and @store or @s is an entry of its list
 * "stores". Each doc_*() function returns a new document, which the caller releases with json_decref(). The other functions look up a
 * storage node or read single facts from the status.
 */
#pragma once

#include "admin/report.h"

#define SILENT_MS_MAX (UINT64_C(1) << 40) /* a larger "silent_ms" means that the daemon was never heard from */

/* The entry of storage node @node, or NULL if there is none. Entries of nodes that were replaced are ignored. */
const json_t *leader_node(const json_t *leader, uint64_t node);
/* The node's state in one word: "draining", "drained" or "maintenance" if it is up and that applies, and otherwise its "state". */
const char *node_state(const json_t *store);
/* Returns true if @node has started with an empty data directory and is waiting to be accepted as a replacement. */
bool leader_awaits_replace(const json_t *leader, uint64_t node);
/* The number of metadata servers that vote. */
unsigned leader_voters(const json_t *leader);

json_t *doc_nodes(const json_t *leader);      /* tercet node list --json */
json_t *doc_members(const struct report *r);  /* tercet meta list --json; r->problems are those of report_members() */
json_t *doc_mounts(const json_t *leader);     /* @leader must be a reply to STATUS_MOUNTS */
/* Lists each daemon with its state, when it entered that state, when it was last heard from, and its failures in the last hour. */
json_t *doc_health(const struct report *r, uint64_t realtime);
/* Lists the corruption that was found, repaired and left unrepaired, and the progress of each node's scrub. */
json_t *doc_repair(const json_t *leader);
/* Whether the leader has had a heartbeat from this storage node. If not, its usage figures are unknown rather than zero. */
bool node_has_reported(const json_t *s);
bool node_has_flag(const json_t *s, const char *flag);
/* The chunks that are known to be outdated on this node. A node of an older release includes placement groups that it has yet to check. */
uint64_t node_chunks_behind(const json_t *s);
