/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A file by its inode number: chunk after chunk, each asked of all stores that have to have it. What the answers mean is said by
 * explain, verify and locate below.
 */
#pragma once

#include "admin/storage_query.h"

/* One chunk, with the answers (READ) of the voters of its placement group that are in the map. */
struct chunk_replicas {
    uint32_t index;
    uint64_t of; /* the file whose chunk it is, if that is another: of a clone, or in a snapshot; else 0 */
    const struct data_layer *layer;
    uint64_t pg;
    const struct map_pg *p;
    unsigned n;
    const struct map_store *stores[PG_VOTERS_MAX];
    struct rpc_answer answers[PG_VOTERS_MAX];
    json_t *scrubs[PG_VOTERS_MAX]; /* with scrubbed: their reports */
};

struct replica_walk {
    /* set by whoever starts it */
    struct data_file file;
    bool data;     /* bytes are wanted, too */
    bool scrubbed; /* and when each was read from the disk last */
    uint32_t max;  /* chunks; 0: all */
    void (*chunk)(struct replica_walk *c, const struct chunk_replicas *k);
    /* while it runs */
    uint32_t at, n; /* next chunk; how many there were */
    bool stop;      /* set it: no more chunks */
    struct storage_query d;  /* opened unless it is already; d.why: nothing could be asked */
    struct replica_walk_state *walk;
};

/* @done(arg) follows, never from inside this call. End with replica_walk_fini(). */
void replica_walk_start(struct env *env, const struct tool_members *m, struct replica_walk *c, void (*done)(void *arg), void *arg);
void replica_walk_fini(struct replica_walk *c);

/* Takes @o, which says something of @k, and adds whose chunk it is. */
json_t *chunk_add_owner(const struct chunk_replicas *k, json_t *o);

/* Newest version, and how many blocks there are, of a chunk whose versions were asked for. */
struct replica_version {
    int status; /* 0, or why it is not known */
    uint64_t blocks, unknown, epoch, seq;
};
struct replica_version replica_version_of(const struct rpc_answer *a);

/* ---- tercet explain: where the copies are, and what if a node died now ---- */

#define EXPLAIN_NODES_MAX 1024
struct explain {
    struct replica_walk c; /* first */
    json_t *chunks;
    struct explain_node {
        uint64_t node;
        uint64_t chunks; /* it has a copy of ... */
        uint64_t waits;  /* ... that would have no quorum without it ... */
        uint64_t lost;   /* ... that would have no up-to-date copy at all */
        bool only;       /* It holds the only replica of some chunk. */
        uint64_t stuck;  /* ... that no other node has the space to take over */
    } nodes[EXPLAIN_NODES_MAX];
    unsigned n_nodes;
    uint64_t waiting; /* chunks without a quorum now */
};
struct explain *explain_new(const struct data_file *f);
void explain_free(struct explain *e);
const char *explain_fate(const struct explain_node *x);
/* @name: as people call the file. Returns: caller drops with json_decref(). */
json_t *explain_json(const struct explain *e, const char *name);

/* ---- tercet verify: every copy of every block read and compared ---- */

struct verify {
    struct replica_walk c; /* first */
    uint64_t blocks; /* with data or a zero mark, newest copies */
    uint64_t read;   /* copies of blocks with data that were read and checked */
    uint64_t damaged, behind, clash, unanswered, lost;
    uint32_t chunk;                  /* the one whose layers are being compared ... */
    bool covered[DATA_CHUNK_BLOCKS]; /* ... and its blocks that an upper layer has replaced */
    json_t *problems;
};
struct verify *verify_new(const struct data_file *f);
void verify_free(struct verify *v);
bool verify_same(const struct verify *v); /* those that answer are alike */
bool verify_ok(const struct verify *v);   /* and all answer */
json_t *verify_json(const struct verify *v, const char *name);

/* ---- tercet locate: who has which version ---- */

struct locate {
    struct replica_walk c; /* first */
    json_t *chunks;
    unsigned bad; /* chunks whose replicas differ or do not answer */
};
struct locate *locate_new(const struct data_file *f);
void locate_free(struct locate *l);
json_t *locate_json(const struct locate *l, const char *name);
