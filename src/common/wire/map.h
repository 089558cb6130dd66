/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cluster map in memory: which stores vote for a placement group, where they are, who is dead.
 * Built from cluster_map messages, whole or deltas; owned by whoever holds it, plain memory, no I/O.
 */
#pragma once

#include "common/auth/keylist.h"

#define PG_VOTERS_MAX 7

struct map_pg {
    uint64_t epoch;
    uint8_t n;      /* C1 */
    uint8_t n_next; /* C2, 0 unless in transition */
    uint64_t voters[PG_VOTERS_MAX];
    uint64_t next[PG_VOTERS_MAX];
    struct replication quorums, next_quorums; /* of C1, and of C2 if there is one (PROTOCOL 6.9) */
};

struct map_store {
    uint64_t store;
    uint32_t node;
    uint32_t state;
    char *endpoint;
    char *zone;
};

struct map_member { /* of the metadata group */
    uint32_t id;
    char *endpoint;
};

struct map {
    uint64_t epoch;
    uint32_t n, w, r; /* the target; reads and writes use the quorums of their placement group */
    uint32_t pg_count;
    uint8_t cluster[16];
    struct map_store *stores;
    uint32_t n_stores;
    struct map_member *members;
    uint32_t n_members;
    struct map_pg *pgs; /* pg_count, or NULL: no table yet */
    struct dead_session *dead;
    uint32_t n_dead;
    uint64_t dead_below;
    struct wire_u64s survivors; /* the live sessions below dead_below, ascending; the map owns the list */
    uint32_t names; /* enum cluster_names */
    struct keylist keys;
    bool has_keys; /* false: of a program that knows none */
    struct snapshot_set snapshots; /* owns its list */
    bool has_snapshots;
    struct classes *classes; /* classes.h; NULL if there has never been a class, and in a client's map */
    uint64_t reached;        /* the highest cluster_map.reached of the messages that were applied, including outdated ones */
};

/* When the metadata is restored, the epoch leaps by so much, or a multiple (PROTOCOL 1.10). */
#define MAP_LEAP (UINT64_C(1) << 20)

struct map *map_new(void);
struct map *map_free(struct map *m);
/* Apply a whole map or a delta to @m. STALE_MAP: the delta starts above m->epoch (ask for the whole one);
 * an older or equal map changes only m->reached and is 0. BAD_MESSAGE: inconsistent; @m is unchanged. */
TC_MUST_CHECK int map_apply(struct map *m, const struct cluster_map *msg);
/* The whole map as a message; memory from @a, strings borrow from @m. */
void map_to_msg(const struct map *m, struct wire_arena *a, struct cluster_map *ret_msg);
/* Placement group of a chunk: XXH3(ino, index) mod pg_count. */
uint32_t map_pg_of(const struct map *m, uint64_t ino, uint32_t index);
const struct map_store *map_store(const struct map *m, uint64_t store); /* NULL: unknown */
/* Where to send what is for it; NULL: nowhere. At the address of a replaced store the one listens that took its place, and
 * would refuse it (PROTOCOL 6.1). */
const struct map_store *map_store_there(const struct map *m, uint64_t store);
bool map_session_dead(const struct map *m, uint64_t session, uint32_t incarnation);
bool map_is_c1(const struct map_pg *pg, uint64_t store);
bool map_is_voter(const struct map_pg *pg, uint64_t store); /* of C1 or C2 */
/* How many replicas of C1 a read needs: R, or all of them in a group that is smaller than that (PROTOCOL 6.8). */
static inline uint32_t map_read_quorum(const struct map_pg *pg)
{
    return MIN(pg->quorums.r, (uint32_t)pg->n);
}
/* First 8 bytes of the cluster id: wire_header.cluster. */
uint64_t map_cluster_tag(const uint8_t cluster[16]);

/* ---- the quorums of replica sets (PROTOCOL 6.9) ---- */

/* Whether every write quorum meets every other one and every read quorum. */
bool replication_valid(struct replication q);

static inline bool replication_equal(struct replication a, struct replication b)
{
    return a.n == b.n && a.w == b.w && a.r == b.r;
}

/* Whether the group is in a transition that changes its replication factor or its quorums. */
static inline bool map_pg_converts(const struct map_pg *pg)
{
    return pg->n_next && !replication_equal(pg->quorums, pg->next_quorums);
}

/* Whether @store has to copy from a read quorum of C1 before the group's transition can end. */
bool map_must_copy(const struct map_pg *pg, uint64_t store);
/* How many of @count groups have a set whose quorums are not @target. @pgs may be NULL. */
uint32_t map_unconverted(const struct map_pg *pgs, uint32_t count, struct replication target);
/* Every acknowledged write is on at least this many nodes. */
uint32_t map_least_write_quorum(const struct map *m);

void map_msg_set_target(struct cluster_map *msg, const struct map_pg *pgs, struct replication target);
