/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A whole cluster in one simulation: metadata members, storage nodes and clients, each on a node of its own,
 * made of the very libraries the daemons link. The cluster boots and kills them; actors (actor.h) work on
 * its clients, models check what they see, a nemesis (nemesis.h) breaks things.
 */
#pragma once

#include "client/client.h"
#include "common/env/env.h"
#include "common/wire/devices.h"
#include "meta/server/server.h"
#include "sim/rules.h"
#include "sim/sim.h"
#include "storage/server/server.h"

enum { METAS_MAX = 5, SPARES_MAX = 2, MEMBERS_MAX = METAS_MAX + SPARES_MAX, STORES_MAX = 32, CLIENTS_MAX = 6, ACTORS_MAX = 128 };

struct node_hardware { /* of a storage node (hardware.h) */
    uint8_t zone, machine; /* from 1; 0: it has one of its own */
    bool shares;           /* a device, with the other such nodes of its machine */
    uint8_t size;          /* of its disk, in relation to the others; 0: all are equal */
};

struct cluster_options {
    uint64_t seed;
    unsigned n_meta, n_store, n_client;
    unsigned n_actor;     /* per client */
    unsigned n, w, r, pg_count;
    uint64_t sweep_ms;    /* of the metadata servers; 0: their default */
    unsigned zones;       /* storage nodes are dealt into so many; 0: each is its own */
    struct node_hardware hardware[STORES_MAX];
    uint64_t duration_ns; /* of the work under faults */
    uint64_t settle_ns;   /* bound for everything to end and agree afterwards */
    uint64_t ttl_ms;      /* of sessions */
    struct detection {
        uint64_t heartbeat_ms, suspect_ms, down_ms; /* of storage nodes; 0: the default */
    } detection;
    uint32_t faults;      /* enum fault bits that may be drawn (nemesis.h) */
    uint32_t work;        /* enum work bits (workload.h) */
    uint64_t rules_off[RULE_LAYERS]; /* rules.h */
    bool swarm;           /* sizes, faults and rates are drawn from the seed (swarm.h) */
    bool lockers;         /* and locks are among the work */
    const struct kernel_ops *kernel; /* a page cache above each client (kernel.h); NULL: none */
    bool evict;           /* clients cache only a few inodes */
    bool workers;         /* clients have them (sim_node_give_workers()) */
    bool relay;           /* clients have writes of any size relayed (PROTOCOL 4.11) */
    bool distant;         /* clients are 20 to 100 ms from the servers (PROTOCOL 4.16) */
    bool outlive;         /* every other client goes on where it was killed (docs/internals/FUSE.md 7) */
    bool behind;          /* clients write names behind */
    bool quota;           /* the root directory has a quota that is never reached, and is set again now and then */
    bool keys;            /* of servers and clients (keyring.h) */
    unsigned strike;      /* the nemesis strikes in one of so many of its turns */
    unsigned hurt, change, move, cut; /* so, too: files damaged, members changed, stores moved, clients cut off */
    unsigned keep_entries; /* of a member's log; 0: all that a run makes */
    bool snapshots;        /* there may be */
    uint64_t backup_ms;    /* between metadata backups; 0: none are taken */
    bool clones;           /* are made of the turn-taking files, and they of those */
    bool restores;         /* The metadata is restored now and then, under a workload of its own (restore_work.h). */
    unsigned trash;        /* seconds for which removed files are kept */
    uint64_t wait_ms;      /* of clients, for servers; 0: for ever */
    uint32_t level;        /* the highest feature level that metadata servers know when they start; 0: the newest */
    bool tiny_stripes;     /* as in struct storage_config */
    bool eager_merges;     /* Storage nodes have so little memory that they write their index, and so find idle data, early. */
    bool relaxed;          /* Actors pause ten times as long between their turns. */
    bool verbose;
    bool messages; /* print them all */
};

struct cluster;

struct member {
    struct cluster *c;
    struct sim_node *node;
    struct meta_server *server;
    uint32_t id;
    char endpoint[64];
    bool down; /* not to be started by the nemesis */
    bool stopping, stopped; /* a planned stop was begun; is done, and the member is to be killed */
    bool in;                /* it is to be a member: of the first ones, or added since */
    bool leaving;           /* it is being removed: it may refuse to start */
    bool fatal;             /* it asked to be closed */
    unsigned boots;
    uint64_t bad;           /* incarnation whose files were damaged so that it must vote no more; or 0 */
};

struct store {
    struct cluster *c;
    struct sim_node *node;
    struct storage_server *server;
    uint32_t id;
    char endpoint[64];
    bool fatal; /* it asked to be closed */
    char zone[8];
    struct node_devices devices; /* that it reports, if there are any disks */
    uint32_t disk_kind;  /* enum disk_kind: what it detects when it starts; its directory keeps the first one that is known */
    uint64_t disk_bytes; /* with FAULT_FULL */
    bool root_below;     /* Without its disk, its directory is on the root filesystem. */
    bool refused;        /* It has exited with the status that systemd does not restart. */
    bool not_needed; /* and said that its files may go */
    bool down;  /* not to be started by the nemesis */
};

struct checkpoint { /* the true times of a call after which no earlier loss is left to report */
    uint64_t begun, ended;
};

struct client {
    struct cluster *c;
    struct sim_node *node;
    struct tc_client *tc;
    uint32_t index;
    bool ready;
    int open_status;
    bool fence_mount; /* the mount option, from its next start */
    bool doomed;      /* The nemesis is evicting it, and will kill it. Its actors stop once it is fenced. */
    bool wants_cut, cut_off; /* A workload asks the nemesis to cut it off now, and the nemesis has done so (nemesis_cut.c). */
    uint32_t life; /* It ends with the process or with an outage, and what was not synced in it may then be lost. */
    struct outage { /* excuses.h; the times are true times */
        unsigned causes;             /* enum outage_cause bits of the present outage; 0: there is none */
        uint64_t at_least_until;
        uint64_t ended;              /* the end of the last one; 0: this process has had none; UINT64_MAX: it goes on */
        uint64_t severe_ended;       /* the same for the last one that is over, and was more than a revocation */
        uint64_t synced;             /* when the first fsync after it has returned */
        unsigned failed_syncfs;      /* the number of calls of syncfs that have failed since; overlapping ones count once */
        uint64_t syncfs_failed;      /* when the last one has returned */
    } outage;
    uint64_t sync_errors; /* the number of failed calls of fsync and syncfs */
    struct losses { /* excuses.c; true times, or 0 if this process has lost nothing of the kind */
        uint64_t first;        /* of its real losses */
        uint64_t operation;    /* of the last one that was a metadata operation */
        struct checkpoint synced; /* its last successful fsync of anything */
    } losses;
    uint64_t kills;
    uint64_t deaths; /* kills that ended what it had not synced */
    struct takeover_mem *keep; /* its state outlives it; NULL: it does not */
    struct kernel *kernel; /* kernel.h; NULL: nothing is cached above it */
    int changes;           /* calls in flight that change file data, if there is a kernel */
};

struct life { /* by number */
    uint32_t client;
    uint64_t process; /* the client's deaths before: lives of one process share its buffers */
    bool lost;       /* The process has died. */
    unsigned outage; /* enum outage_cause bits */
    uint64_t struck; /* the true time at which its outage began or its process died; UINT64_MAX: neither has happened */
    uint64_t ended;  /* UINT64_MAX: it goes on */
};

struct actor;

struct cluster {
    struct cluster_options opt;
    struct sim *s;
    struct member members[MEMBERS_MAX]; /* the first opt.n_meta, then spares */
    unsigned n_members;
    struct store stores[STORES_MAX];
    struct client clients[CLIENTS_MAX];
    struct life *lives;
    uint32_t n_lives, lives_cap;
    struct actor *actors[ACTORS_MAX];
    unsigned n_actors;
    struct tool *tool;
    struct sim_node *foreign[METAS_MAX]; /* members of another cluster, ended: their disks; or NULL */
    struct operator *operator; /* operator.c, once it has spoken */
    struct keyring *keyring;   /* keyring.h, or NULL */
    void (*keyring_end)(struct cluster *c); /* frees it */
    uint64_t lost_store; /* whose disk was lost: its place is to be taken */
    struct client *acted;  /* whose actor ran in this event, or NULL; check_client.c resets it */
    struct checks *checks; /* checks.h, or NULL */
    void (*watch_log)(const char *line); /* coverage.h, or NULL */
    void (*strike_log)(void *arg, const char *line); /* the nemesis waits for something that is soon over, or NULL */
    void *strike_arg;
    void (*after_step)(struct cluster *c); /* check_sessions.h, or NULL */
    struct ledger *ledger;                 /* excuses.c */
    struct recorded_change *changes;       /* changes.h, in the order in which they began */
    size_t n_changes, changes_cap;
    bool disks_were_full;                  /* The fault `full` has struck. */
    bool stopping;  /* actors end at their next operation */
    bool failed;
    char why[1024];
    uint64_t n_ops, n_errors;
    unsigned restores; /* of the metadata, so far (restore.h) */
    void (*index_opened)(struct kv *kv); /* is called for each database that a storage node opens, or NULL */
    struct stripe_oracle *stripes;       /* stripe_oracle.h, or NULL */
    struct protection *protection;       /* protection.h, or NULL */
    void (*after_event)(struct cluster *c, struct sim_node *ran); /* is called by check_clients(), or NULL */
};

struct cluster *cluster_new(const struct cluster_options *opt);
void cluster_free(struct cluster *c);
/* Boot servers, format, boot clients, wait until all are ready. False: failed. */
bool cluster_start(struct cluster *c);

/* A check did not hold: remembers the first, and ends the run. */
void cluster_fail(struct cluster *c, const char *fmt, ...) TC_PRINTF(2, 3);
/* Run to true time @until, or until failed. Nodes whose disk froze are killed as it happens. */
void cluster_run_until(struct cluster *c, uint64_t until);
/* Run until @done, failed, or @until (false). */
bool cluster_run(struct cluster *c, uint64_t until, bool (*done)(struct cluster *c));

void member_boot(struct member *m);
void member_kill(struct member *m);
/* All members are whole, agree who they are, and vote: one of them may be lost for good. */
bool cluster_group_whole(struct cluster *c);
/* Every placement group has all its copies, none moves, all stores are up. */
bool cluster_placed(struct cluster *c);
bool cluster_store_holds(struct cluster *c, uint64_t store); /* a placement group names it */
uint64_t cluster_store_of(struct cluster *c, uint32_t node); /* as the leader has it; 0: none, or not known */
/* Is there a leader, and does it keep what is removed? A group that began without one of its members does not at first. */
bool cluster_keeps_trash(struct cluster *c);
uint32_t cluster_stranger(struct cluster *c); /* a node that the leader has and we do not; 0: none */
struct store *store_new(struct cluster *c); /* adds one to opt.n_store, without booting it */
void store_boot(struct store *s);
void store_kill(struct store *s);
/* An operator's word about a store (enum store_admin). */
void cluster_say(struct cluster *c, uint32_t store, uint32_t admin);
/* An operator's word about a member (enum meta_change_op). @endpoint: of META_ADD and META_MOVE. */
void cluster_say_member(struct cluster *c, uint32_t member, uint32_t op, const char *endpoint);
void cluster_say_clock(struct cluster *c, uint32_t op, uint64_t server_time); /* enum clock_op, and the time that it approves */
void cluster_say_abandon(struct cluster *c, struct wire_u64s stores);
void cluster_say_replication(struct cluster *c, struct replication to);
void cluster_say_quota(struct cluster *c, const struct quota_req *req);
/* One step of `tercet client evict`. Returns AGAIN until that has succeeded or has been refused. */
int cluster_evict(struct cluster *c, uint64_t session);
void operator_follow(struct member *m); /* its endpoint has changed */
void operator_free(struct cluster *c);
void client_boot(struct client *cl);
void client_kill(struct client *cl);
void client_new_life(struct client *cl);
/* The process of @cl has died together with its buffers. */
void client_died(struct client *cl, const char *why);
/* One that shares no buffers with any: what it sees is durable. */
uint32_t life_of_nobody(struct cluster *c);
/* May unsynced writes of @life be gone? */
bool life_may_lose(struct cluster *c, uint32_t life);
/* What one of them wrote the other may see unflushed. */
bool life_same_process(struct cluster *c, uint32_t a, uint32_t b);

struct sim_node *cluster_node(struct cluster *c, unsigned i); /* all servers, clients, spare members; NULL: past the last */
struct member *cluster_leader(struct cluster *c);              /* NULL: none at the moment */
void cluster_log(struct cluster *c, const char *fmt, ...) TC_PRINTF(2, 3);
void cluster_dump_log(void);
