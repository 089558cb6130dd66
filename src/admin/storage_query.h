/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What all who look at files and their chunks need: the cluster map from the leader, and the stores, asked without waiting long
 * for one that does not answer.
 *
 * Each function with a @done calls it once, never from inside; until then what it was given is borrowed. One of them at a time.
 */
#pragma once

#include "admin/meta_servers.h"
#include "common/wire/map.h"

#define DATA_TIMEOUT_MS 15000
#define DATA_LEADER_MS 5000 /* for an answer of somebody who leads */
#define DATA_CHUNK_BYTES (1u << 20)
#define DATA_CHUNK_BLOCKS 256u

struct storage_query {
    struct env *env;
    struct tool_members members;
    struct tool_status status; /* as the leader, at least, said at ... */
    uint64_t looked;           /* ... this time: at the opening, and when a store did not answer */
    struct map *map;
    uint64_t tag; /* of the cluster */
    bool *mute;   /* of each of the map's stores: it did not answer this machine, and is not asked again. NULL: not probed */
    bool mute_later; /* a store may yet become so */
    char *why;    /* it could not be opened; NULL: it is open */
};

struct data_file {
    uint64_t ino, size;
    uint32_t chunks;
    /* Where its blocks are: in the file itself, as some snapshot sees it, and in what it shares with others (PROTOCOL 16.2). */
    struct data_layer {
        uint64_t ino, size;
        uint32_t below, n_horizons;
        struct horizon horizons[HORIZON_MAX]; /* what truncates have masked (PROTOCOL 5.1) */
    } layers[BASES_MAX + 1];
    unsigned n_layers;
};
struct data_file data_file_of(uint64_t ino, uint64_t size);
struct data_layer data_layer_of(const struct base *b);

/* Status and the whole map; d->why says it if that fails. The caller ends with storage_query_fini() anyhow. */
void storage_query_open(struct env *env, const struct tool_members *m, struct storage_query *d, void (*done)(void *arg), void *arg);
void storage_query_fini(struct storage_query *d);

/* The leader's document. */
const json_t *storage_query_leader(const struct storage_query *d);
/* The leader has not heard that member for seconds, or it is none of the group's: it is not waited for. */
bool storage_query_meta_silent(const struct storage_query *d, uint32_t id);
/* The leader's entry of a store, or NULL. */
const json_t *storage_query_node(const struct storage_query *d, uint64_t store);
/* The id of a store in a document of its. */
uint64_t node_store_id(const json_t *store);
/* The leader calls it down. */
bool storage_query_is_down(const struct storage_query *d, uint64_t store);
/* It does not answer this machine. */
bool storage_query_is_unreachable(const struct storage_query *d, uint64_t store);
bool storage_query_any_unreachable(const struct storage_query *d);
/* The stores that are voters of @pg and in the map, by the numbers of their nodes; how many. */
unsigned storage_query_replicas(const struct storage_query *d, const struct map_pg *pg, const struct map_store *ret[PG_VOTERS_MAX]);

/* Like rpc_start(), of stores (req->stores are their ids, 0: no store): one that the leader calls down is UNREACHABLE at once. */
void storage_query_send(struct storage_query *d, const char *const *endpoints, unsigned n, const struct rpc_request *req,
                        struct rpc_answer *answers, void (*done)(void *arg), void *arg);
/* Ask all stores that the leader hears whether they answer this machine, for 2 s. Who does not is not asked again; @later: nor
 * is who falls silent later. */
void storage_query_probe(struct storage_query *d, bool later, void (*done)(void *arg), void *arg);
/* The first chunk of @f at or behind @from that is no hole, f->chunks: there is none. @from itself if that cannot be said. */
void storage_query_seek(struct storage_query *d, const struct data_file *f, uint32_t from, uint32_t *ret, void (*done)(void *arg),
                        void *arg);
/* SCRUB of several stores (@stores: their ids, 0: a member of the metadata group) at once: documents, NULL where none
 * came. The caller drops them. */
void storage_query_scrub(struct storage_query *d, const char *const *endpoints, const uint64_t *stores, unsigned n,
                         const struct scrub_req *req, uint64_t timeout_ms, json_t **docs, int *statuses,
                         void (*done)(void *arg), void *arg);
