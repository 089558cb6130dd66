/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Direct queries to the storage nodes, for the commands and gateway routes that inspect replicas or control scrubbing.
 *
 * Opening a storage_query fetches the cluster map and the leader's status. Requests then skip the nodes that the leader reports as down or
 * that this host cannot reach, so a dead node does not cost a timeout on every request. Besides sending any request, it can probe which
 * nodes are reachable, find a file's next chunk with data, and send scrub requests, which may also go to metadata servers. struct data_file
 * describes a file for such queries.
 *
 * A storage_query belongs to the fiber that has opened it. A parameter named @store is a storage node's 64-bit ID, not its node number.
 */
#pragma once

#include "admin/query/meta_servers.h"
#include "common/wire/map.h"

#define DATA_TIMEOUT_MS 15000
#define DATA_LEADER_MS 5000 /* for refreshing the leader's status */
#define DATA_CHUNK_BYTES (1u << 20)
#define DATA_CHUNK_BLOCKS 256u

struct storage_query {
    struct fiber *f;
    struct tool_members members;
    struct tool_status status; /* the replies of the metadata servers, which include the leader's */
    uint64_t looked;           /* when the status was last requested */
    struct map *map;
    uint64_t tag;    /* identifies the cluster in requests */
    bool *mute;      /* for each node in the map, whether this host cannot reach it; NULL before storage_query_probe() */
    bool any_mute;   /* `mute` is set for some node */
    bool mute_later; /* a node that stops responding is still added to `mute` */
    char *why;       /* why storage_query_open() failed, or NULL */
    struct rpc_pool connections; /* A walk sends requests for every chunk, and a new connection takes several round trips. */
};

/* A file as the storage nodes know it. */
struct data_file {
    uint64_t ino, size;
    uint32_t chunks;
    /* The inodes that hold its blocks, topmost first: the file itself, and then the sources whose data a clone shares (PROTOCOL 16.2). */
    struct data_layer {
        uint64_t ino, size;
        uint64_t since; /* The layer below hides the blocks from epochs before this one. */
        uint32_t below, n_horizons;
        struct horizon horizons[HORIZON_ROOM]; /* the truncation history (PROTOCOL 5.1) */
    } layers[BASES_MAX + 1];
    unsigned n_layers;
};
/* Describes a file that has only one layer. */
struct data_file data_file_of(uint64_t ino, uint64_t size);
struct data_file data_file_of_attr(const struct attr *a);
struct data_layer data_layer_of(const struct base *b);
/* Whether a block at the byte @start with a version of @epoch is part of the layer, and not masked by a truncate. */
bool data_layer_shows(const struct data_layer *layer, uint64_t start, uint64_t epoch);

/* Fetches the status and the whole cluster map. On failure it sets d->why and returns false. Call storage_query_fini() in either case. */
bool storage_query_open(struct fiber *f, const struct tool_members *m, struct storage_query *d);
void storage_query_fini(struct storage_query *d);

/* The leader's status. It is borrowed, and the next request may replace it. */
const struct meta_status *storage_query_leader(const struct storage_query *d);
/* The node's entry in the leader's status, or NULL. */
const struct status_node *storage_query_node(const struct storage_query *d, uint64_t store);
/* Returns true if the leader reports the node as down. */
bool storage_query_is_down(const struct storage_query *d, uint64_t store);
/* The IDs of all such nodes. The list belongs to the fiber. */
struct wire_u64s storage_query_down(const struct storage_query *d);
/* Returns true if a node that is up runs a release that does not make all the checks of PROTOCOL 13.24. */
bool storage_query_checks_partly(const struct storage_query *d);
#define PARTLY_CHECKED_TEXT "what only a full tercet scrub reads on storage nodes older than 0.5.0, such as journals and fragment trailers"
/* Returns true if this host has found the node to be unreachable. */
bool storage_query_is_unreachable(const struct storage_query *d, uint64_t store);
/* Fills @ret with the nodes in the map that hold the replicas of @pg, sorted by node number, and returns their count. */
unsigned storage_query_replicas(const struct storage_query *d, const struct map_pg *pg, const struct map_store *ret[PG_VOTERS_MAX]);

/*
 * Like rpc_ask(), but a node that is down fails at once with UNREACHABLE, and one that this host cannot reach with DEADLINE. req->stores
 * must give the ID for each endpoint, or 0 for a metadata server.
 */
void storage_query_send(struct storage_query *d, const char *const *endpoints, unsigned n, const struct rpc_request *req,
                        struct rpc_answer *answers);
/* Likewise, this is rpc_ask_one() for a storage node, with the timeout DATA_TIMEOUT_MS. */
int storage_query_call(struct storage_query *d, const struct map_store *node, uint16_t type, const void *body, void *ret_res);
/*
 * Tests for up to 2 s which storage nodes this host can reach. Later requests skip the others. With @later, they also skip any node that
 * stops responding afterwards.
 */
void storage_query_probe(struct storage_query *d, bool later);
/*
 * Skips holes: returns the first chunk of @f at or after @from that has data, or f->chunks if there is none. The result is @from if the
 * file is small or too few nodes respond.
 */
uint32_t storage_query_seek(struct storage_query *d, const struct data_file *f, uint32_t from);
/*
 * Sends a SCRUB request to @n servers at once. @stores has their IDs, with 0 for a metadata server. Each reports[i] must be ended with
 * status_fini(). If it is not `present`, statuses[i] has the error.
 */
void storage_query_scrub(struct storage_query *d, const char *const *endpoints, const uint64_t *stores, unsigned n,
                         const struct scrub_req *req, uint64_t timeout_ms, struct scrub_status *reports, int *statuses);
