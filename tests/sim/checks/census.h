/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The census knows after every event which nodes have each version of each block, as intact bytes or as a stub, whatever the workload. It
 * reads the indexes and the disks, and builds on the stripe oracle, which does the same for fragments. A node that is down keeps what it
 * had last. The census judges nothing, but reports every copy that disappears without a fault.
 */
#pragma once

#include "sim/checks/stripe_oracle.h"
#include "sim/faults/hardware.h"

struct census_version {
    struct census_version *next; /* of the same block */
    struct census_chunk *chunk;
    struct block_version id; /* The block is numbered within the span. */
    uint32_t bytes, stubs;   /* the nodes that have it in these forms */
    uint32_t struck;         /* the nodes whose copy a fault has destroyed, and that have not had it since */
    uint32_t hidden_from;    /* the first generation in which it was overwritten or truncated, or UINT32_MAX */
    uint32_t pins;           /* The census does not free it while this is not 0. */
    bool settled;            /* A write quorum has had it, so it may have been acknowledged. */
    uint32_t strays;         /* the nodes that had it then, but had already left its group */
    uint64_t settled_at;
    bool dead;               /* Nobody could read it at some time. */
    uint32_t spoiled;        /* the nodes on which a fault may have hit its file, while the bytes were also elsewhere */
    bool found_bytes, found_stub, found_journal, found_stored; /* by the scan in progress; the last means in their final place */
};

struct census_chunk {
    uint64_t name[2];
    UT_hash_handle hh;
    struct probe_chunk id;
    uint32_t pg;
    struct census_version **blocks;
    uint32_t n_blocks;
    uint32_t nodes;  /* that had any version at their last scan */
    uint32_t stale;  /* the nodes on which it has to be scanned again */
    uint32_t struck; /* the nodes on which a fault has hit its files since the last scan */
    struct census_chunk *next_stale[STORES_MAX];
    uint64_t struck_at[STORES_MAX]; /* when a fault last destroyed a copy */
    uint64_t fingerprint[STORES_MAX], next_fingerprint;
};

/* @node has given up its bytes of @v, or with !@had_bytes its stub. It may have a stub now. */
typedef void census_discard_fn(void *arg, struct census_version *v, unsigned node, bool had_bytes);

/* What @node has of the chunk may have changed, through a fault if @fault is set. With @gone, it has lost its disk. */
typedef void census_scan_fn(void *arg, struct probe_chunk id, unsigned node, bool fault, bool gone);

struct census {
    struct cluster *c;
    struct census_chunk *chunks;
    struct census_node {
        struct census *census;
        struct census_chunk *stale;
        const struct env *life;
        const struct sim_disk *disk;
        uint64_t applied;
    } nodes[STORES_MAX];
    struct census_file *files; /* with their truncations */
    uint64_t trim;             /* the last one that it has seen in the metadata */
    uint64_t applied;          /* the log entry at which it last looked for withheld trims */
    census_discard_fn *on_discard;
    void *arg;
    census_scan_fn *on_scan; /* for another oracle, or NULL */
    void *on_scan_arg;
};

/* This requires the stripe oracle, and must be freed after that has stopped. */
struct census *census_new(struct cluster *c, census_discard_fn *on_discard, void *arg);
void census_free(struct census *k);
/* Takes in what has changed on the node that @ran, or on all if that is NULL. */
void census_update(struct census *k, struct sim_node *ran);
/* Takes in new truncations. Call this whenever the metadata may have changed. */
void census_follow_state(struct census *k, struct fsm *state);
/* Has the chunk read again on each node, at that node's next update. */
void census_revisit(struct census *k, struct probe_chunk id);
/* Reads everything again on the running nodes. */
void census_recount(struct census *k);
/* Returns version number @i of the stripe, or NULL if no replica has it and a newer one has replaced it. */
struct census_version *census_find(const struct census *k, const struct known_stripe *st, uint32_t i);
/* Whether the version may have been acknowledged, and the live file, a snapshot or a clone can still read it according to @state. */
bool census_is_live(struct census *k, struct census_version *v, struct fsm *state);
