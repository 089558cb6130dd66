/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Starts, stops and monitors a scrub on a set of servers, for `tercet scrub` and the gateway. A scrub reads all stored data and verifies
 * its checksums. The servers do that on their own; this module selects storage nodes and optionally metadata servers, sends the caller's
 * request to all of them at once, and keeps and sums up their latest reports. The caller does the polling.
 */
#pragma once

#include "admin/query/storage_query.h"

#define SCRUB_SERVERS_MAX 1024

struct scrub_servers {
    struct storage_query *d;
    const char *endpoints[SCRUB_SERVERS_MAX];
    uint64_t nodes[SCRUB_SERVERS_MAX], stores[SCRUB_SERVERS_MAX]; /* node numbers or server IDs, and the 64-bit IDs of storage nodes */
    unsigned n, n_stores; /* the first `n_stores` are storage nodes, and the rest are metadata servers */
    struct scrub_status reports[SCRUB_SERVERS_MAX]; /* the latest ones; where one is not `present`, statuses[] has the error */
    int statuses[SCRUB_SERVERS_MAX];
    struct {
        uint64_t answered_at; /* 0: never */
        uint64_t aside;       /* its quarantine directories in its first report */
    } history[SCRUB_SERVERS_MAX];
};

/* Selects storage node @node, or all nodes if it is 0. With @members, it adds the metadata servers that the leader is hearing from. */
void scrub_servers_init(struct scrub_servers *s, struct storage_query *d, uint64_t node, bool members);
void scrub_servers_fini(struct scrub_servers *s);
/* Sends @req to all selected servers. */
void scrub_servers_ask(struct scrub_servers *s, const struct scrub_req *req);
/* Returns true if any server is still scrubbing, or repairing what it has found. */
bool scrub_servers_busy(const struct scrub_servers *s);
/* Whether the server at @i has answered earlier, but not the latest request. */
bool scrub_server_has_gone(const struct scrub_servers *s, unsigned i);
/* Returns a new document with the lists "stores" and "members", as `tercet scrub --json` prints it. */
json_t *scrub_servers_json(const struct scrub_servers *s);

struct scrub_sums {
    uint64_t permille; /* the mean progress of the storage nodes */
    uint64_t found, repaired, unrepaired;
};
struct scrub_sums scrub_servers_sums(const struct scrub_servers *s);
