/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks whether any metadata servers of a cluster are still running. Every command that restores metadata does this first (PROTOCOL 1.10),
 * because metadata that is restored beside a running cluster would create a second cluster with the same storage nodes.
 *
 * The caller adds every address that it knows. The search queries them all, and then every address that a reply names: metadata servers
 * report their peers, and storage nodes their cluster map. The caller can then refuse to proceed, or add the servers that were found to a
 * list that was out of date. In the names below, a server is a metadata server and a node is a storage node.
 */
#pragma once

#include "admin/query/meta_servers.h"
#include "common/wire/map.h"
#include "meta/fsm/fsm.h"

struct running_address {
    char *endpoint;
    bool meta;
    struct meta_status status; /* `present` for a metadata server that holds this cluster's metadata */
};

/* The state of a search. Initialize it with zeros, and free it with running_fini(). */
struct running {
    uint64_t cluster; /* map_cluster_tag(); if it is 0, the first daemon that responds decides */
    struct running_address *all;
    unsigned n, n_asked;
};

void running_add_server(struct running *r, const char *endpoint);
void running_add_members(struct running *r, const struct tool_members *m); /* with their configuration, if they have one */
void running_add_config(struct running *r, const struct config *c);
void running_add_map(struct running *r, const struct map *map);
void running_add_state(struct running *r, const struct member_info *members, uint32_t n_members, const struct fsm_store *stores,
                       uint32_t n_stores);

/* Asks the addresses that have not been asked yet. It changes nothing. */
void running_search(struct running *r, const struct cli *cli, struct fiber *f);
/* Adds the metadata servers that were found to @m, unless it has their endpoints. Returns whether there were any to add. */
bool running_learn(const struct running *r, struct tool_members *m);
void running_fini(struct running *r);

/* These search, and return 0 or an exit status after printing the reason. */

/* For a recovery from one survivor: refuses if there is a leader, or a majority of at least @n_servers that could elect one. */
int running_refuse_quorum(struct running *r, const struct cli *cli, struct fiber *f, unsigned n_servers);
/* For a load into the servers @into: refuses if any other server still has the metadata. */
int running_refuse_others(struct running *r, const struct cli *cli, struct fiber *f, const struct tool_members *into);
