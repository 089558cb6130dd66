/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Restores of the metadata in the simulated cluster (PROTOCOL 1.10). These functions take the steps of `tercet meta dump`, `load` and
 * `recover` with the messages and the decisions that the commands use. They run the simulation, so actors must not call them.
 */
#pragma once

#include "meta/restore/restore_plan.h"
#include "sim/cluster.h"

enum { DUMP_PIECES_MAX = 64 };

/* An older state of the metadata: a dump, or the directory of a server that was stopped. */
struct restore_point {
    uint64_t at; /* It has everything that was committed before this true time. */
    struct member *behind; /* NULL for a dump */
    struct fsm_store stores[2 * STORES_MAX];
    struct older_state state;
    uint32_t level;
    struct buf *genesis, *meta, *pieces[DUMP_PIECES_MAX];
    unsigned n_pieces;
    unsigned pause_ms; /* A load waits this long before it sends its last request. */
};

struct restorer;
struct restorer *restorer_new(struct cluster *c);
void restorer_free(struct restorer *r);

/* These return false if no leader could be found in time. */
bool restore_point_dump(struct restorer *r, struct restore_point *ret);
bool restore_point_stop(struct restorer *r, struct restore_point *ret); /* It stops a follower that has caught up. */
void restore_point_fini(struct restore_point *p);

/* All metadata servers fail, and all but that of @p lose their disks. Returns once every session has been suspended. */
void restore_disaster(struct restorer *r, const struct restore_point *p);
/* Loads or recovers @p, unless the command would refuse. It counts cluster.restores up before the restored servers can serve. */
enum restore_refusal restore_run(struct restorer *r, const struct restore_point *p, enum placement placement);
/* Adds the lost servers back after a recovery, and waits until all of them vote. Then it checks that the layouts have survived. */
void restore_redundancy(struct restorer *r);
/* Takes the step of `tercet salvage --accept`, which includes waiting for the comparison. */
void restore_accept(struct restorer *r);
