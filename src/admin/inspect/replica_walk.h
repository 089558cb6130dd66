/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Inspects the replicas of one file, for `tercet explain`, `verify` and `locate` and for the corresponding gateway routes.
 *
 * The walk visits the file's chunks in order, skipping holes where it can. For each chunk it sends a READ to every storage node that should
 * hold a replica, and passes all replies to a callback. A clone is walked layer by layer: first its own blocks, and then those that it
 * shares with its sources. The READ returns block versions, and the data only on request. The three consumers, which are declared below and
 * implemented in explain.c, verify.c and locate.c, embed a walk and interpret the replies: set one up with its _init() function, open
 * and probe the query `c.d`, call replica_walk_next() on `c` until it returns false, take the result, and end with replica_walk_fini().
 */
#pragma once

#include "admin/inspect/seen_set.h"
#include "admin/query/storage_query.h"
#include "common/wire/messages/stripe_audit.h"

/* A summary of one node's reply to READ: its numbers of data blocks and corrupt blocks (@unknown), and its newest block version. */
struct replica_version {
    int status; /* 0, or the error that the request failed with */
    uint64_t blocks, unknown, epoch, seq;
    uint64_t stubs;      /* those of @blocks whose bytes it has given up */
    struct read_res res; /* the decoded reply, which has one item if @status is 0 */
};

/* The newest version of each block that the file shows in one layer of a chunk, and the stripes of those that are stubs. */
struct chunk_stubs {
    uint32_t n, unreadable;
    uint64_t versions[DATA_CHUNK_BLOCKS][2]; /* of the stubs, as in chunk_stripes_req */
    bool shown[DATA_CHUNK_BLOCKS];           /* The layer has a version of the block, and no upper layer hides it. */
    bool stub[DATA_CHUNK_BLOCKS];            /* on some replica */
    bool replicated[DATA_CHUNK_BLOCKS];      /* Some replica has the bytes. */
    uint8_t health[DATA_CHUNK_BLOCKS];       /* enum stripe_health; INTACT for a block that needs no stripe */
    struct chunk_stripes_res found;
    bool answered; /* A node has sent @found. */
    uint64_t key;  /* for replica_walk.seen */
};

/*
 * One chunk, with the replies to READ from the @n nodes of its placement group that are in the cluster map. It is valid only during the
 * callback.
 */
struct chunk_replicas {
    uint32_t index;
    uint64_t of; /* the inode that stores the chunk, if it is shared with a clone or snapshot; otherwise 0 */
    const struct data_layer *layer;
    uint64_t pg;
    const struct map_pg *p;
    unsigned n;
    const struct map_store *stores[PG_VOTERS_MAX];
    struct rpc_answer answers[PG_VOTERS_MAX];
    struct replica_version versions[PG_VOTERS_MAX];
    struct scrub_status scrubs[PG_VOTERS_MAX]; /* each node's scrub report, if the walk has `scrubbed` set */
    struct chunk_stubs *stubs;
    bool known; /* An earlier walk has covered the same block versions, so neither data nor stripes were read. */
    /* If the walk reads data, the replica @reader has also read the chunk through its stubs, unless @fetched is NULL. */
    unsigned reader;
    struct rpc_answer *fetched;
    struct replica_version fetched_version;
};

/* The results of `explain` and `locate`. A replica has a `version` if its node has answered, and `of_inode` is chunk_replicas.of. */
#define REPLICA_VIEW(F) \
    F(OPTIONAL, u32, node) F(OPTIONAL, text, endpoint) F(OPTIONAL, text, zone) F(ALWAYS, text, state) F(OPTIONAL, text, answers) \
    F(OPTIONAL, u64, verified) F(OPTIONAL, text, verified_text) F(OPTIONAL, u64, blocks) F(OPTIONAL, u64, damaged) \
    F(OPTIONAL, numbers, version) F(OPTIONAL, u64, stubs)
STATUS_DECLARE(replica_view, REPLICA_VIEW)

#define CHUNK_VIEW(F) \
    F(ALWAYS, u32, index) F(ALWAYS, u64, pg) F(ALWAYS, u64, pg_epoch) F(OPTIONAL, flag, moving) F(OPTIONAL, flag, alike) \
    F(OPTIONAL, list, copies, replica_view) F(OPTIONAL, list, replicas, replica_view) F(OPTIONAL, u64, of_inode)
STATUS_DECLARE(chunk_view, CHUNK_VIEW)

#define FRAGMENT_VIEW(F) F(OPTIONAL, u32, node) F(ALWAYS, text, state)
STATUS_DECLARE(fragment_view, FRAGMENT_VIEW)

#define STRIPE_VIEW(F) \
    F(ALWAYS, hex, id) F(ALWAYS, u32, first_chunk) F(ALWAYS, u32, last_chunk) F(ALWAYS, text, class) F(ALWAYS, u32, k) F(ALWAYS, u32, m) \
    F(ALWAYS, u64, stored_bytes) F(ALWAYS, text, state) F(ALWAYS, list, fragments, fragment_view)
STATUS_DECLARE(stripe_view, STRIPE_VIEW)

/* It is `present` in a cluster with classes. @own_bytes are the replicated bytes that no other file shares, and @mtime is theirs. */
#define FILE_STORAGE(F) \
    F(OPTIONAL, text, class) F(ALWAYS, u64, striped_bytes) F(ALWAYS, u64, replicated_bytes) F(ALWAYS, u64, stored_bytes) \
    F(OPTIONAL, u64, saved_bytes) F(OPTIONAL, text, waiting) F(ALWAYS, u64, unreadable_bytes) F(ALWAYS, u64, bad_fragments) \
    F(OPTIONAL, u64, unchecked_chunks) /* whose fragments no node has had read */ F(ALWAYS, list, stripes, stripe_view)
STATUS_DECLARE(file_storage, FILE_STORAGE, uint64_t class_id, own_bytes, mtime;)

struct replica_walk {
    /* The caller sets these before it starts the walk. */
    struct data_file file;
    bool data;     /* read the data as well as the block versions */
    bool confirm;  /* have the holders read their fragments, which @data implies */
    bool scrubbed; /* also ask when each replica was last scrubbed */
    uint32_t max;  /* the number of chunks to visit; 0 means all */
    void (*chunk)(struct replica_walk *c, const struct chunk_replicas *k);
    void (*chunk_end)(struct replica_walk *c); /* after the last layer of the chunk `at`; it may be NULL */
    void *arg;
    struct seen_set *seen; /* optional: the chunks that the walks of other files have covered, to which this one adds its own */
    bool peek;             /* The file probably shares chunks with those, so it pays to read the versions before the data. */
    /* The state of the walk. */
    uint32_t at, n;         /* the index of the next chunk, and the number of chunks visited */
    struct storage_query d; /* The walk replaces it if the cluster map is outdated. */
    struct status_pool pool; /* for the results of its consumer */
    struct file_storage storage;
    uint64_t patient_until; /* It asks again about silent holders until then; 0 before it has met one. */
    bool hidden[DATA_CHUNK_BLOCKS]; /* the blocks of the chunk that an upper layer has */
};

/* Visits the chunk c->at, and advances. */
void replica_walk_visit(struct replica_walk *c);
/* Visits the next chunk that may have data. Returns false instead at the end of the walk, or if the fiber is cancelled. */
bool replica_walk_next(struct replica_walk *c);
void replica_walk_fini(struct replica_walk *c);

/*
 * stripe_walk.c. For each layer of a chunk, the walk sets k->stubs from the replies and asks for the stripes. It may repeat those steps, so
 * only stripe_walk_add() changes the result.
 */
void stripe_walk_versions(const struct replica_walk *c, struct chunk_replicas *k);
void stripe_walk_ask(struct replica_walk *c, const struct chunk_replicas *k);
void stripe_walk_add(struct replica_walk *c, const struct chunk_replicas *k);
void stripe_walk_end(struct replica_walk *c);
/* Adds the key `storage` to @doc, and returns that. */
json_t *stripe_walk_json(const struct replica_walk *c, json_t *doc);

static inline bool stripes_intact(const struct file_storage *s)
{
    return !s->unreadable_bytes && !s->bad_fragments && !s->unchecked_chunks;
}

/* Describes the replica on @store. Its `state` is "ok" or the name of the error. */
struct replica_view replica_view_of(struct replica_walk *c, const struct map_store *store, const struct replica_version *v);

/* ---- tercet explain: where the replicas are, and what would happen if a node failed now ---- */

#define EXPLAIN_NODES_MAX 1024
struct explain {
    struct replica_walk c; /* the walk that feeds it */
    struct chunk_view_list chunks;
    struct explain_node {
        uint64_t node;
        uint64_t chunks; /* the number of chunks of which the node holds a replica */
        uint64_t waits;  /* how many of those would have no quorum without it */
        uint64_t lost;   /* how many would have no up-to-date replica without it */
        bool only;       /* It holds the only replica of some chunk. */
        uint64_t stuck;  /* how many could not be rebuilt, because no other node has the space */
        uint64_t striped; /* the number of chunks of whose stripes it holds a fragment */
        uint64_t needed;  /* how many of those could not be decoded without it */
        uint64_t striped_at, needed_at; /* the last entries of `chunks` that these have counted, from 1 */
    } nodes[EXPLAIN_NODES_MAX];
    unsigned n_nodes;
    uint64_t waiting; /* the number of chunks that have no quorum now */
};
void explain_init(struct explain *e, const struct data_file *f);
/* Describes for the user what would happen to the file if node @x failed. */
const char *explain_fate(const struct explain *e, const struct explain_node *x);
/* Returns a new document with the result. @name is the file's path as it should be shown. */
json_t *explain_json(const struct explain *e, const char *name);

/* ---- tercet verify: reads and compares all replicas of every block ---- */

#define VERIFY_PROBLEM(F) F(ALWAYS, u32, chunk) F(ALWAYS, u32, block) F(ALWAYS, u64, node) F(ALWAYS, text, what)
STATUS_DECLARE(verify_problem, VERIFY_PROBLEM)

enum block_fate {
    FATE_READABLE,
    FATE_UNAVAILABLE,      /* A node that has not answered may have it. */
    FATE_STRIPE_LOST,      /* It is a stub, and no stripe with its version has enough fragments. */
    FATE_LOST,             /* The newest known version has no intact replica. */
    FATE_UNCONFIRMED,      /* It has one, but too few replicas vote to rule out a newer version (PROTOCOL 4.13). */
    FATE_UNCONFIRMED_HOLE, /* The same, and that replica has no data there. */
};

struct verify {
    struct replica_walk c; /* the walk that feeds it */
    uint64_t blocks;       /* the number of blocks whose newest version holds data or is marked as zeros */
    uint64_t read;         /* the number of replicas of data blocks that were read and checked */
    uint64_t from_memory;  /* the number of those whose node has not confirmed that they came from its disk */
    /*
     * These count block replicas that are corrupt, that are outdated, and that differ under the same version; chunk replicas that could not
     * be read; and cases in which a block's newest version has no intact replica.
     */
    uint64_t damaged, behind, clash, unanswered, lost;
    uint32_t chunk;                  /* the chunk whose layers are being compared */
    bool covered[DATA_CHUNK_BLOCKS]; /* its blocks that an upper layer has overwritten */
    struct verify_problem_list problems;
    /* If this is set, it gets c.arg and each block that a reader cannot get, in ascending order. The inode @ino stores it. */
    void (*unreadable)(void *arg, uint64_t offset, enum block_fate fate, uint64_t ino);
    uint8_t fate[DATA_CHUNK_BLOCKS]; /* of the chunk's blocks, for that function */
    uint8_t layer[DATA_CHUNK_BLOCKS];
    bool clean[BASES_MAX + 1];       /* The caller sets this for each layer that is clean, for which one vote is enough (PROTOCOL 7). */
};
void verify_init(struct verify *v, const struct data_file *f);
bool verify_same(const struct verify *v); /* the replicas that could be read are intact and identical */
bool verify_ok(const struct verify *v);   /* in addition, all replicas and fragments could be read */
json_t *verify_json(const struct verify *v, const char *name);

/* ---- tercet locate: lists the version that each replica has ---- */

struct locate {
    struct replica_walk c; /* the walk that feeds it */
    struct chunk_view_list chunks;
    unsigned bad; /* chunks whose replicas differ or do not answer */
};
void locate_init(struct locate *l, const struct data_file *f);
json_t *locate_json(const struct locate *l, const char *name);
