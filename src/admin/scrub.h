/* SPDX-License-Identifier: Apache-2.0 */
/* The scrub of storage nodes, and of the metadata members' files: begun, ended, and how far it is. */
#pragma once

#include "admin/storage_query.h"

#define SCRUB_SERVERS_MAX 1024

struct scrub_servers {
    struct storage_query *d;
    const char *endpoints[SCRUB_SERVERS_MAX];
    uint64_t nodes[SCRUB_SERVERS_MAX], stores[SCRUB_SERVERS_MAX]; /* numbers, and ids of stores */
    unsigned n, n_stores; /* members of the metadata group are behind the stores */
    json_t *docs[SCRUB_SERVERS_MAX]; /* as answered last; NULL: statuses[] says why not */
    int statuses[SCRUB_SERVERS_MAX];
};

/* All storage nodes of @d, or the one with number @node; with @members the members, too, that do not sleep. */
void scrub_servers_init(struct scrub_servers *s, struct storage_query *d, uint64_t node, bool members);
void scrub_servers_fini(struct scrub_servers *s);
/* Ask all of them. @done(arg) follows, never from inside this call; @req is borrowed until then. */
void scrub_servers_ask(struct scrub_servers *s, const struct scrub_req *req, void (*done)(void *arg), void *arg);
/* Some read, or repair what was found. */
bool scrub_servers_busy(const struct scrub_servers *s);
/* {stores, members}: what tercet scrub --json says. Returns: caller drops with json_decref(). */
json_t *scrub_servers_json(const struct scrub_servers *s);

struct scrub_sums {
    uint64_t permille; /* of all stores together */
    uint64_t found, repaired, unrepaired;
};
struct scrub_sums scrub_servers_sums(const struct scrub_servers *s);
