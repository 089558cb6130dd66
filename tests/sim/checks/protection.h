/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The protection oracle judges whether data is less protected than its owner was told. It fails the run if Tercet gives up a replica, a
 * stub or a fragment that the promise of the data's class needs, or if status claims more than the disks have. It works with any workload,
 * and has no effect on the run. docs/internals/testing/simulator.md states the rules.
 */
#pragma once

#include "sim/checks/census.h"
#include "sim/checks/holdings.h"

enum { PROTECTION_PGS = 128 };

struct told_layout {
    uint64_t id;
    int survives[UNITS];
    int first_zones; /* that its worst group survived when it was created */
};

struct protection {
    struct cluster *c;
    struct census *census;
    void (*after_event)(struct cluster *c, struct sim_node *ran); /* of the stripe oracle */
    struct discard *discards; /* that wait for the metadata to say whether the version is live */
    uint64_t map_epoch;       /* of the newest metadata so far */
    struct watched_pg {
        struct map_pg map;
        uint64_t started_at;                      /* its latest transition */
        uint64_t leaving_at[STORES_MAX];          /* the start of the latest transition that could take the node out of it */
        uint64_t factor_until[PG_VOTERS_MAX + 1]; /* when each earlier replication factor ceased to apply */
    } pgs[PROTECTION_PGS];
    struct told_layout layouts[LAYOUTS_MAX]; /* what each promises */
    struct drain {
        bool drained;
        uint32_t kind;
        struct told_layout layouts[LAYOUTS_MAX]; /* what their worst groups survived when the node was told to leave them */
    } drains[STORES_MAX];
    uint64_t compare_at; /* when status is due to be compared with the disks */
};

/* Sets c->protection. This requires the stripe oracle, and must be stopped after it. */
void protection_start(struct cluster *c);
void protection_stop(struct cluster *c);
/* Reads all disks again, and compares status with them, without allowing for faults that it may not have noticed yet. */
void protection_verify(struct cluster *c);
/* Fails the run unless all live data can be recovered without the nodes in @lost. @claim says who has claimed that it can. */
void protection_check_loss(struct cluster *c, uint32_t lost, const char *claim);
/* The lowest replication factor that the running @node may have acted on. */
unsigned protection_factor(const struct cluster *c, uint32_t pg, unsigned node);

/* ---- between protection.c and protection_status.c ---- */

/*
 * Finds the bytes and fragments of @v, including those that a fault has destroyed at or after the true time @since. Returns the highest
 * stripe with the version that has been complete and is not being deleted, or NULL.
 */
const struct known_stripe *protection_holdings(const struct protection *p, const struct census_version *v, uint64_t since,
                                               struct holdings *out);
/* The nodes that have @v in any form, in the same way. */
uint32_t protection_replicas(const struct census_version *v, uint64_t since);
/* The text is valid until the next call. */
const char *protection_describe(const struct census_version *v);
void protection_compare_status(struct protection *p, struct fsm *state, uint64_t since);
