/* SPDX-License-Identifier: Apache-2.0 */
/* What the files of the nemesis share: nemesis*.c. */
#pragma once

#include "sim/nemesis.h"

enum { NODES = MEMBERS_MAX + STORES_MAX + CLIENTS_MAX };

struct hurt { /* nemesis_hurt.c: one server at a time has files that are damaged */
    struct sim_rng rng;
    struct member *member; /* not mended yet, or NULL */
    struct store *store;   /* so, too */
    unsigned boots, checks; /* of the member: as it was damaged; how often it read its files since */
    uint64_t check_ended;
    uint64_t whole_at;      /* the store, at the earliest */
    bool data;             /* chunk files: of one store for the whole run, for nobody says when all are repaired */
    unsigned emptied[STORES_MAX];
    uint64_t index_at;     /* a store writes its index then: they are young, and would not by themselves */
    unsigned index_of, snapshots;
};

struct group { /* nemesis_members.c: one change at a time */
    struct sim_rng rng;
    enum { GROUP_IDLE, GROUP_ADD, GROUP_PROMOTE, GROUP_REMOVE } step;
    struct member *m;
    bool replace; /* another takes the place of the one that is removed */
    uint64_t say_at;
    uint32_t next_id;
};

struct nodes { /* nemesis_move.c: one store is taken out, and comes again as another */
    struct sim_rng rng;
    struct store *s; /* or NULL */
    bool drained;
    uint64_t say_at;
    uint32_t next_id;
};

struct cut { /* nemesis_cut.c */
    struct sim_rng rng;
    struct client *client; /* that is cut off, or NULL */
    bool asked;            /* by a workload; any other cut gives way to such a one */
    bool stores, from, to; /* from these, too; what it sends, what it is sent */
    uint64_t until;
};

struct full { /* nemesis_full.c */
    struct sim_rng rng;
    uint32_t nodes; /* a bit for each whose disk others have filled */
    bool greedy;    /* they take what becomes free, too */
    uint64_t until, over_at;
};

struct syncs { /* nemesis_sync.c */
    struct sim_rng rng;
    bool struck[NODES];
};

struct mounts { /* nemesis_mounts.c */
    struct sim_rng rng;
    uint64_t back_at[STORES_MAX]; /* its disk is mounted then; 0: it is */
    struct store *say;            /* whose disk an operator believes lost, or NULL */
};

struct host { /* nemesis_host.c */
    struct sim_rng rng;
    unsigned client, store;
    uint64_t dies_at; /* 0: it is not about to */
    uint64_t next_at; /* no other is chosen before */
};

struct evict { /* nemesis_evict.c */
    struct sim_rng rng;
    struct client *client; /* that is being evicted, or NULL */
    uint64_t session, deaths; /* of that client when it was chosen */
    uint64_t remount_at;      /* 0: the command has not returned yet */
};

struct machine { /* nemesis_machine.c */
    struct sim_rng rng;
    uint64_t back_at; /* of the nodes that have failed last */
    bool erased;
    uint32_t tight; /* the storage nodes that have little free space, as bits */
};

struct nemesis {
    struct cluster *c;
    struct sim_rng rng, move_rng, rot_rng, replicas_rng, classes_rng;
    struct hurt hurt;
    struct group group;
    struct nodes nodes;
    struct cut cut;
    struct full full;
    struct syncs sync;
    struct mounts mounts;
    struct host host;
    struct evict evict;
    struct machine machine;
    struct replication replicas; /* what the operator asks for */
    uint64_t archive;            /* a directory that gets classes of its own, or 0 */
    bool (*can_lose)(struct store *s, const char *path, const struct store *doomed); /* stripe_faults.h; NULL without classes */
    uint64_t take_back_until; /* all stores are told to take part */
    uint64_t until;
    uint64_t back_at[NODES];   /* a killed node boots then; 0: it lives */
    uint64_t resume_at[NODES]; /* 0: not paused */
    uint64_t heal_at, calm_at, slow_until;
    unsigned doomed; /* client that is killed at doom_at, if that is not 0 */
    uint64_t doom_at;
    struct sim_node *lag_from, *lag_to; /* or NULL */
    unsigned n_nodes;
    bool frozen;
};

void nemesis_kill(struct nemesis *n, unsigned i);
unsigned nemesis_node_of(struct nemesis *n, const struct member *m);

void full_tick(struct nemesis *n);
void cut_tick(struct nemesis *n);
void evict_tick(struct nemesis *n);
void host_tick(struct nemesis *n);
void hurt_tick(struct nemesis *n);
void hurt_on_log(void *n, const char *line);
bool hurt_idle(const struct nemesis *n); /* no member is damaged */
void nemesis_members_tick(struct nemesis *n);
bool members_idle(const struct nemesis *n);
void machine_tick(struct nemesis *n);
void mounts_tick(struct nemesis *n);
void move_tick(struct nemesis *n);
void nodes_tick(struct nemesis *n);
void replicas_tick(struct nemesis *n);

/* nemesis_classes.c */
void classes_prepare(struct nemesis *n); /* runs the cluster until the root has a class */
void classes_tick(struct nemesis *n);
void kinds_tick(struct nemesis *n);
bool classes_can_lose(const struct nemesis *n, struct store *s, const char *path); /* A NULL @path is the whole disk. */
void sync_tick(struct nemesis *n);
void sync_heal(struct nemesis *n);
