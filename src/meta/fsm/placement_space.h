/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Pure functions that compute the cluster's capacity from the storage nodes' reports and the placement table. They assume that data is
 * spread evenly over the placement groups, and they allow for nodes that share a disk.
 *
 * space_measure() finds how much can still be written with the present placement. space_outlook() estimates how much is stored, how much
 * would fit after rebalancing (*usable*), and how much disk space would then remain unusable because disks or zones are unequal
 * (*stranded*). space_needs() says which disks to add to reach a given capacity.
 */
#pragma once

#include "meta/fsm/placement.h"

struct space_node {
    /* These are from the node's last heartbeat. A total of 0 means that nothing is known. */
    uint64_t disk; /* identifies its filesystem, which other nodes may share; 0 if unknown */
    uint64_t total, free, used, chunks;
    uint64_t fragment_bytes; /* the part of `used` that is not replicas */
    bool few_inodes; /* Inodes limit its free space. */
    bool incomplete; /* It may lack some of the data of its groups. */
    /* space_measure() sets the rest. */
    uint32_t first; /* the first node on the same disk */
    double held;    /* the fraction of the groups of which it is a replica */
    double coming;  /* the fraction that is being copied to it */
};

struct space {
    struct placement_store *stores; /* by ascending ID */
    struct space_node *nodes;       /* one for each of them */
    uint32_t n_stores, n;
    const struct map_pg *pgs;
    uint32_t pg_count; /* 0 before the first table */
    /* space_measure() sets the rest. */
    double cost;        /* the free space that one stored byte takes */
    uint64_t available; /* the bytes of files that can be written before the first disk is full */
    uint64_t writable;  /* the same, before the first group lacks a write quorum */
};

/*
 * Also replaces each store's capacity with its usable size, which is what it holds plus what it can still take. That excludes reserved
 * space, the data of other programs, and bytes for which there are no inodes.
 */
void space_measure(struct space *s);
void space_fini(struct space *s); /* frees `stores` and `nodes` */
/* Converts an estimate to a size. One that is negative or infinite becomes 0. */
uint64_t space_bytes(double bytes);

/* All are 0 if there are too few nodes for the code. */
struct layout_space {
    uint64_t usable;   /* the bytes of files that would fit if no other table used the disks */
    uint64_t free;     /* those that still fit beside the data of all tables */
    uint64_t stranded; /* as below */
};

/* The space of the code @k + @m on @stores, which are those of @s with their roles for the layout. */
struct layout_space space_of_layout(const struct space *s, const struct placement_store *stores, uint32_t k, uint32_t m,
                                    struct survival promised);

struct space_outlook {
    uint64_t usable;   /* the bytes of files that fit once every node holds its share */
    uint64_t stranded; /* the disk space that is still free then */
    uint64_t complete; /* what usable would have to be for no space to be stranded */
    uint64_t stored;   /* an estimate of the part of usable that replicas take */
    uint64_t striped;  /* the same for the fragments on those nodes */
};

/* While data is @moving, nodes also have partial and former replicas, so the lowest estimate of the stored data is taken. */
struct space_outlook space_outlook(const struct space *s, bool moving);
/*
 * Sets @ret_bytes, for each node, to the usable size of a disk that its server needs so that @usable bytes of files fit. Returns whether
 * those disks would do as well on new servers.
 */
bool space_needs(const struct space *s, uint64_t usable, uint64_t *ret_bytes);
