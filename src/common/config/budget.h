/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The memory budget of a server: how `memory_max` is divided among everything that grows with the data or the load, for a storage node and
 * for a metadata server. This module only computes the shares.
 *
 * A fixed amount is set aside for code, stacks and working buffers. About four fifths of the rest are divided into the shares below, and
 * the last fifth covers fragmentation of the heap. Each owner of a share evicts, writes back or applies backpressure when it is used up.
 * All sizes are in bytes; a share of 0 selects a default, for tests and tools.
 */
#pragma once

#include "common/base/base.h"

/* The smallest limit that a server can honour. Smaller ones are valid in a configuration, and get the budget of this one. */
#define BUDGET_MIN (UINT64_C(96) << 20)
/* The limit of servers that tests open without a configuration. */
#define BUDGET_DEFAULT (UINT64_C(512) << 20)

/* The shares of a server's RocksDB database. */
struct kv_budget {
    uint64_t cache;   /* block cache, including index and filter blocks */
    uint64_t buffers; /* all memtables together */
};

struct storage_budget {
    struct kv_budget kv;
    uint64_t chunk_cache; /* decoded index entries */
    uint64_t pending;     /* written data that is only in the journal so far */
    uint64_t stalled;     /* writes that wait for pending data to be merged */
    uint64_t reads;       /* read replies that are being assembled; as much again for chunks fetched from other nodes */
    uint64_t unsent;      /* replies that clients have not received yet */
    uint64_t relayed;     /* relayed data that no write has claimed yet; as much again for data being relayed to other nodes */
    uint64_t aligned;     /* buffers for whole chunks that are kept for reuse; those in use count towards the shares above */
    uint64_t listings;    /* each of three lists of chunks: to compare or rebuild, to repair, and to check for orphans */
    uint64_t replay;      /* what a restart rebuilds from the journal, while the other shares are still unused */
};

struct meta_budget {
    struct kv_budget kv;
    uint64_t log;      /* Raft log */
    uint64_t inodes;   /* decoded inodes */
    uint64_t leases;   /* the leader's record of what clients cache; a follower uses it to load a Raft snapshot */
    uint64_t requests; /* operations in progress, or requests that wait for a new leader to become ready */
};

struct storage_budget budget_of_storage(uint64_t memory_max);
/* Replaces each share that is 0 with that of the default limit. */
void storage_budget_complete(struct storage_budget *b);
struct meta_budget budget_of_meta(uint64_t memory_max);
