/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Shared declarations of sim-custody, which runs the oracle (oracle.h) over a small cluster (custody_main.c) while users work
 * (custody_work.c) and faults strike (custody_faults.c).
 */
#pragma once

#include "sim/actor.h"
#include "sim/checks/oracle.h"
#include "sim/classes.h"

#define CUSTODY_DISK_BYTES (UINT64_C(64) << 20)

enum custody_fault { ROT, ROWS, INDEX, READ_ERRORS, FULL, CLOCK, REBOOT, REPLICAS, MOVE, CUSTODY_FAULTS };

#define CUSTODY_COUNTS(X)                                         \
    X(REBOOTS, "reboots")                                         \
    X(JUMPS, "clock jumps")                                       \
    X(SQUEEZES, "runs with nearly full disks")                    \
    X(FACTORS, "changes of the replication factor requested")     \
    X(DRAINS, "drains requested")                                 \
    X(ADDED, "nodes added")                                       \
    X(SCRUBS, "scrubs during the faults")                         \
    X(LINGERING, "runs that ended with former replicas")          \
    X(VERIFIED, "blocks read back correctly")                     \
    X(LOST, "lost blocks that gave EIO")                          \
    X(DOUBTFUL, "doubtful blocks that gave EIO")                  \
    X(ACCEPTED, "surviving replicas accepted by the operator")    \
    X(OVERWRITTEN, "lost blocks overwritten")                     \
    X(RESTORED, "files restored from the trash")

#define CUSTODY_ENUM_COUNT(name, text) TALLY_##name,
enum custody_count { CUSTODY_COUNTS(CUSTODY_ENUM_COUNT) TALLIES };

struct custody {
    struct cluster *c;
    struct oracle *o;
    struct sim_rng rng;
    uint32_t faults; /* a bit for each enum custody_fault */
    struct oracle_options options;
    struct layout_shape code; /* of the root's class; zero in a run without classes */
    uint64_t tally[TALLIES];
    /* the workload */
    bool loaded;   /* The initial files are written. */
    bool paused;   /* The users do nothing for now. */
    bool no_data;  /* They only read, delete and take snapshots. */
    bool bulk;     /* They are going to write a file that needs the space of the trash and of snapshots. */
    bool finished; /* They stop after their current operation. */
    unsigned n_snapshots;
    /* the faults */
    bool striking;
    struct env *operator_env;
    struct net_port *ports[ORACLE_NODES];
    uint64_t requests;
    uint64_t store_back_at[ORACLE_NODES], member_back_at[METAS_MAX], clocks_right_at;
    uint32_t draining; /* a node's ID, or 0 */
    struct custody_disk {
        struct custody *k;
        bool garbles;                               /* A failing read returns wrong data instead of EIO. */
        uint64_t unreadable_until[ORACLE_VERSIONS]; /* by version */
    } disks[ORACLE_NODES];
};

static inline bool custody_has(const struct custody *k, enum custody_fault fault)
{
    return k->faults & 1U << fault;
}

/* custody_work.c. These are actors, whose argument is the struct custody. */
void custody_prepare(struct actor *a); /* creates the directory and its schedule */
void custody_write(struct actor *a);
void custody_read(struct actor *a);
void custody_verify(struct actor *a);

/* custody_faults.c */
/* Adds a storage node, without starting it. */
struct store *custody_add_node(struct custody *k);
/* Starts the timer that restarts servers and, while k->striking is set, injects faults. */
void custody_faults_start(struct custody *k);
/* Other programs fill every disk until it is just short of being nearly full. */
void custody_squeeze(struct custody *k);
void custody_faults_stop(struct custody *k);
/* Repeats the operator's requests. Returns whether they have all been carried out. */
bool custody_placed(struct custody *k);
/* Sends @action, an enum scrub_action, to a node if it is running. */
void custody_scrub(struct custody *k, unsigned node, uint32_t action);
/* Does what `tercet damaged accept` does, but only for chunks that the oracle finds without a quorum of votes. */
void custody_accept(struct custody *k);
struct replication custody_draw_factor(struct custody *k, unsigned nodes);
