/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Where placement groups go: pure functions, used by the leader, whose results are log entries.
 */
#pragma once

#include "common/wire/survival.h"

enum placement_role {
    PLACEMENT_LIVE, /* holds copies and may get more */
    PLACEMENT_KEEP, /* keeps what it has: in maintenance, silent for a moment */
    PLACEMENT_OUT,  /* is to hold nothing: drained, lost, its disk fails */
    PLACEMENT_FULL, /* takes no more groups, and gives up those above its share */
};

struct placement_store {
    uint64_t store;
    const char *zone;  /* "" or NULL: a zone of its own */
    const char *endpoint; /* tells the machines of one zone apart; NULL: a machine of its own */
    uint64_t capacity; /* weight; 0 counts as the average */
    /* for placement_plan() */
    enum placement_role role;
    bool alive;   /* it answers: a copy there is one to copy from ... */
    bool failing; /* ... but not for long: what it holds does not wait for its turn */
    bool lost;    /* It is PLACEMENT_OUT because it has failed, and not because an operator has given it up. */
    bool exhausted; /* It refuses writes for lack of space, so no copy to it can end. */
    bool foreign; /* It has another kind of disk than the table uses. */
    bool awaited; /* It is down, but not yet for so long that its groups would be rebuilt. */
    bool stocked; /* It may have replicas, even of groups that it has left. */
    bool gone;    /* It has been replaced or removed, and so deletes nothing if it returns. */
    uint8_t drain_keeps; /* as in struct fsm_store */
    uint64_t device; /* as in struct site */
};

static inline bool placement_serves(const struct placement_store *node)
{
    return node->alive && !node->failing;
}

static inline struct site placement_site(const struct placement_store *node)
{
    return (struct site){node->zone, node->endpoint, node->device};
}

/* The index of @store in @stores, which are in ascending order, or UINT32_MAX. */
static inline uint32_t placement_find(const struct placement_store *stores, uint32_t n_stores, uint64_t store)
{
    uint32_t lo = 0, hi = n_stores;

    while (lo < hi) {
        uint32_t mid = lo + (hi - lo) / 2;

        if (stores[mid].store < store)
            lo = mid + 1;
        else
            hi = mid;
    }
    return lo < n_stores && stores[lo].store == store ? lo : UINT32_MAX;
}

/* The cost of two replicas in one zone, and on one machine of a zone. The latter outweighs any number of the former. */
enum { PLACEMENT_SAME_ZONE = 1, PLACEMENT_SAME_MACHINE = PG_VOTERS_MAX + 1 };

/* The cost of keeping two replicas of a group on @a and @b; 0 if their zones differ. */
uint32_t placement_overlap(const struct placement_store *a, const struct placement_store *b);

/* What a store of so many bytes counts for beside the others: MiB, so that small disks are told apart, too. From 1 to 2^32. */
uint64_t placement_weight(uint64_t capacity);

/* A seat is the planner's view of a storage node, and has the node's index. */
struct placement_seat {
    double share;     /* the fraction of all groups that it should hold; 0 if its role is PLACEMENT_OUT */
    uint32_t groups;  /* that it holds once all planned moves are complete */
    uint32_t zone;    /* the first seat of its zone */
    uint32_t machine; /* the first seat of its machine in that zone */
    uint32_t disk;    /* the first seat of that machine with which it shares a device */
};

static inline struct domains seat_domains(const struct placement_seat *seat)
{
    return (struct domains){{[DOMAIN_ZONE] = seat->zone, [DOMAIN_MACHINE] = seat->machine, [DOMAIN_DISK] = seat->disk}};
}

/* Returns a seat for each of @stores, with the shares that give the most capacity at @n replicas. The caller frees the array. */
struct placement_seat *placement_seats(const struct placement_store *stores, uint32_t n_stores, uint32_t n);

/* The bytes of files that fit at @n replicas if every node holds its share, or 0 if fewer than @n nodes are not PLACEMENT_OUT. */
uint64_t placement_capacity(const struct placement_store *stores, uint32_t n_stores, uint32_t n);

/* The most members that a holder group should have in one zone, on one machine and on one device (PROTOCOL 23.4). */
struct placement_limits {
    uint32_t zone, machine, disk;
};

/* What every group within @limits survives. */
static inline struct survival placement_limits_survive(struct placement_limits limits, uint32_t parity)
{
    if (!limits.zone)
        return survival_uniform(0);
    return (struct survival){.zones = parity / limits.zone, .machines = parity / limits.machine, .disks = parity / limits.disk};
}

/* Why a group is in transition. What a leader before this one began is UNKNOWN and is left to end. */
enum placement_reason { PLACEMENT_UNKNOWN, PLACEMENT_REPAIR, PLACEMENT_BALANCE };

/* A replica set is outdated if it was made under another replication factor or other quorums. */
enum { PLACEMENT_C1_OUTDATED = 1, PLACEMENT_C2_OUTDATED = 2 };

struct placement_task {
    const struct placement_store *stores; /* ascending ids */
    uint32_t n_stores;
    uint32_t n, quorum; /* copies; copies that must answer for a group to be copied */
    const struct map_pg *pgs;
    uint32_t pg_count;
    const uint8_t *why;     /* per group in transition: enum placement_reason; NULL: all unknown */
    const uint64_t *former; /* per group: a store that may still have its chunks, or 0; NULL: none */
    const uint8_t *quorums;  /* per group: replaces @quorum; may be NULL */
    const uint8_t *outdated; /* per group: PLACEMENT_C1_OUTDATED and PLACEMENT_C2_OUTDATED; may be NULL */
    uint32_t moving_max;    /* groups that nothing endangers move so many at once */
    bool spread;            /* an undersized group grows only into zones that it does not use yet */
    uint32_t parity;        /* m if these are the holder groups of a layout, whose members keep their positions; otherwise 0 */
    struct survival promised; /* by that layout. The placement table promises the best that its nodes allow. */
    uint64_t layout;        /* for the caller */
};

/*
 * As placement_seats(), for the stores, n and parity of @t, and its table if it has one. The limits are 0, and the shares are those of
 * replicas, if the parity is 0 or some zone needs more members than that. @ret_tightest, which may be NULL, gets the limits that would
 * apply if capacity did not matter.
 */
struct placement_seat *placement_holder_seats(const struct placement_task *t, struct placement_limits *ret_limits,
                                              struct placement_limits *ret_tightest);

/*
 * Makes a first table, @ret_voters[pg * n + i], from the stores, n, parity and pg_count of @t. The members of a group are different nodes.
 * Replicas are in as many zones, and on as many machines, as possible, while holders only stay within their limits. Each node gets groups
 * according to its share, and the first place rotates. The same input gives the same output. INVAL: there are fewer than n nodes.
 */
TC_MUST_CHECK int placement_compute(const struct placement_task *t, uint64_t *ret_voters);

/* Returns for each node whether it is in the C1 of some group. The caller frees the array. */
bool *placement_members(const struct placement_task *t);
/*
 * What the groups could survive on the nodes that are to stay in the table, even those that are full or down. @with_leaving adds the
 * nodes that have been given up: for a layout its working @members, and otherwise all that are not gone, since they may have replicas.
 */
struct survival placement_best(const struct placement_task *t, const struct placement_seat *seats, const bool *members, bool with_leaving);
/* The promise of the placement table: what the nodes that stay allow, or more while a drain has not been confirmed to lower it that far. */
struct survival placement_promise(const struct placement_task *t, const struct placement_seat *seats, const bool *members);

struct placement_move {
    uint32_t pg;
    uint8_t reason;
    uint8_t n_next; /* 0: the transition is called off */
    uint64_t next[PG_VOTERS_MAX];
};

struct placement_plan {
    struct placement_move *moves; /* to begin now; at most one for each group */
    uint32_t n_moves;
    uint32_t moving;  /* groups in transition now */
    uint32_t stalled; /* those of them that wait for space on a new replica; they also count as stuck */
    uint32_t waiting; /* groups whose turn has not come, about */
    uint32_t stuck;   /* groups that should lose a store, but there is no other for it, or no quorum to copy */
    uint32_t withheld; /* those of them that could move, but would then survive less than promised */
    uint64_t *quota;  /* of each store: groups that are its share */
    struct survival promised;
    struct survival survives; /* what all complete sets do if their members are intact */
    /* These are for a layout. */
    struct survival offered;  /* what its limits would guarantee */
    bool blocked;             /* Some group cannot take any stripe that keeps the promise. */
};

/*
 * What to do next so that every group is on stores that last, in different zones, by capacity, with the least movement.
 * The order: what nothing is to be gained from any more is called off; groups with the fewest live copies get spares,
 * the next class only when they have them; drained stores are emptied; zones are mended; then loads are balanced. Stores
 * that hold a group and are not OUT keep it but for balance. An undersized group takes as many spares as there are, even if that does not
 * complete it. A group with an outdated C1 moves to a set of n at the pace of a drain. A group that is being narrowed is left to it for as
 * long as that is useful, and then grows as an undersized one does. No move makes a group survive less than the promise, or than it does
 * now if that is less (PROTOCOL 6.14). The same input gives the same output.
 */
void placement_plan(const struct placement_task *t, struct placement_plan *ret_plan);
void placement_plan_fini(struct placement_plan *p);
