/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Inside of the replica, shared by its files:
 *
 *  replica.c       life, steps and updates, callbacks
 *  replica_reads.c reads without the lease
 *  replica_peers.c where the members are, and changes of them
 *  replica_probes.c which servers receive each other's messages
 *  replica_status.c what others may know
 *  replica_open.c  the start: what the directory is, the log replayed
 *  replica_log.c   journal records, term and vote, base, format
 *  replica_snap.c  snapshots out and in
 *  replica_disk.c  the small files
 *  replica_recover.c  the only member left, offline
 *  replica_abandoned.c  the servers that a recovery left behind
 *  replica_check.c files read again while it runs
 *  replica_clock.c the time, by most members
 *  replica_aside.c damage: what becomes of a directory that cannot be used
 *  raft_wire.c     messages
 *  kv_dump.c       a store as a stream
 */
#pragma once

#include <pthread.h>

#include "common/store/journal.h"
#include "common/wire/machine.h"
#include "meta/replica/raft_wire.h"
#include "meta/replica/replica.h"
#include "meta/replica/replica_disk.h"
#include "meta/replica/replica_probes.h"

/* The probes that a server has sent since their last interruption. */
struct replica_probe_series {
    bool begun;
    uint64_t first_at, last_at;
};

/* At the time @at, a peer reported how long it had received no probe from server @id. */
struct replica_probe_report {
    uint32_t id;
    uint64_t at, silent_ms;
};

struct replica_peer_link {
    uint32_t id;
    char *endpoint;        /* where messages are sent; normally the listed one */
    char *listed;          /* according to the membership */
    const char *configured; /* its item of replica.configured; NULL: it has none */
    bool announced;        /* @endpoint is what the peer said */
    bool confirmed;        /* the peer has received messages since @endpoint was chosen */
    uint64_t deaf_since;   /* it has been saying since then that it receives nothing from us; 0: it has not */
    uint64_t asked_since;  /* our requests for its vote have been unanswered since then; 0: they have not */
    struct net_port *port; /* NULL for this member */
    uint64_t heard_at;
    int64_t clock;     /* its wall clock, from env_now() here; as of ... */
    uint64_t clock_at; /* ... 0: it never said */
    struct clock_readings clocks; /* the same, measured by this member while it leads */
    uint64_t measured_at;
    int64_t clock_off;            /* ahead of most members', as looked last ... */
    uint64_t clock_error;         /* ... 0: not known */
    uint32_t level; /* of its program; 0: not heard */
    uint64_t unfit_at; /* told in the log that it does not fit the level in force */
    bool full; /* its disk is, as it said last */
    struct replica_probe_series probes; /* as they arrived here */
    struct replica_probe_report reports[REPLICA_PEERS_MAX];
    unsigned n_reports;
    char machine[MACHINE_NAME_SIZE]; /* according to its last probe */
    struct replica_self_report self;
};

struct replica_proposal {
    uint64_t index, term;
    void *cookie;
};

/* One batch of entries on its way to the disk. */
struct replica_save {
    struct journal_req req;
    struct replica *r;
    struct replica_save *next; /* of those that wait for room on the disk */
    struct buf *data;
    uint64_t seq;   /* of the core's save; */
    bool last;      /* this is its last part */
    bool format;    /* the first entry of all */
    bool rewritten; /* the last of entries written anew; the core does not hear of it */
};

struct replica_read_wait {
    uint64_t seq; /* of the core's; 0: not asked yet */
    void *cookie;
    bool over;
    int err;
};

struct replica_mark { /* where in the journal entries are: a record begins with this index */
    uint64_t first, pos;
};

enum replica_out_state { SNAP_OUT_NONE, SNAP_OUT_EXPORTING, SNAP_OUT_READY };

struct replica_snap_job;

struct replica {
    struct env *env;
    const struct replica_ops *ops;
    void *arg;
    uint32_t id;
    char *dir, *kv_path;
    bool kv_mem;
    uint32_t keep;
    struct kv_budget import;
    uint32_t level, level_known; /* in force; of this program */
    uint64_t outgrown_at;        /* heard of a level in force that this program does not know */
    struct raft_cfg raft_cfg; /* times, rules */
    struct replica_peer_link peers[REPLICA_PEERS_MAX];
    unsigned n_peers;
    char *configured[REPLICA_PEERS_MAX]; /* the endpoints in the configuration file at the start, including those without a link */

    struct raft *core;
    struct journal *log;
    struct replica_state state;
    struct replica_base base;
    const char *damage; /* damage_text, or NULL: the files were whole, or the member votes again */
    char damage_text[REPLICA_WHY_MAX];
    bool parted; /* said in the log */
    struct env_timer abandoned_timer;
    unsigned abandoned_asked;
    struct env_timer probe_timer;
    struct replica_probe_series probes; /* this server's own */
    char machine[MACHINE_NAME_SIZE];
    uint64_t started_at;
    uint64_t transferred_term; /* in which a leader last asked this server to take over */
    uint64_t follows_since;             /* roughly since when it has been following a leader */
    bool own_heard; /* a message of the own cluster came */
    struct {
        uint64_t tag, from, since, n;
    } foreign; /* a leader of another cluster speaks */
    bool started, closing, failed;
    int fail_err; /* why it failed */
    unsigned jobs;          /* under way: the last one frees a closed replica */
    struct env_queue queue; /* of all jobs here */
    struct env_timer timer, retry_timer;
    struct env_task flush_task, work_task;
    uint64_t wrong_cluster, wrong_cluster_at;
    bool full; /* the disk: replica_set_full() */
    struct clock_reading group; /* the clock of most members */
    struct raft_wire_scratch scratch;

    /* log */
    struct replica_save *full_first; /* the disk was full: these are tried again */
    struct replica_mark *marks;
    size_t n_marks, cap_marks;
    bool state_busy, state_again;
    bool install_waits; /* for the base's write under way */
    uint64_t state_seq; /* the core's, newest asked for */
    bool base_busy;
    uint64_t compact_to;
    uint64_t save_seq; /* the core's, newest asked for */
    bool rewriting;    /* entries are written anew: what holds them now stays until that is durable */
    struct env_queue check_queue;
    bool checking;
    struct journal *check_log, *check_replaced; /* being read by a job; to be closed when it is done with it */
    struct {
        bool busy;
        struct buf *entry;
        uint64_t cluster;
        void (*done)(void *arg, int err);
        void *arg;
    } format;

    /* applying */
    uint64_t applied, apply_to;
    struct replica_proposal *proposals; /* ring by age */
    size_t prop_head, prop_n, prop_cap;
    struct replica_read_wait *reads; /* oldest first */
    size_t n_reads, cap_reads;
    uint64_t read_seq;
    void **lost;
    size_t n_lost, cap_lost;
    uint64_t leading; /* term in which this member leads, 0: it does not */
    bool members_changed;
    uint64_t told_term, told_leader, told_at;
    bool told_self, told_any, role_changed;

    /* snapshots */
    struct {
        enum replica_out_state state;
        uint64_t id, index, size;
        struct replica_snap_job *job;
        uint64_t verifying; /* the id that is read again, because a member refused it; 0: none */
        uint64_t waiting[RAFT_MEMBERS_MAX]; /* peers */
        unsigned n_waiting;
        struct raft_want wants[RAFT_MEMBERS_MAX]; /* to be begun by the work task */
        unsigned n_wants;
    } out;
    struct {
        uint64_t id, index, term;
        struct raft_config config;
        bool fresh_log;   /* the log is replaced, too */
        bool repaired;    /* it has replaced a corrupt database */
        bool installed;   /* the owner is to be told */
        int refused;      /* why the last one was not taken, 0: it was */
        uint64_t kv_gen, log_gen;
        char *kv_path;
        struct journal *log;
    } in;
};

/* replica.c */
void replica_step(struct replica *r, struct raft_event *ev);
int replica_step_err(struct replica *r, struct raft_event *ev);
struct slice replica_entry_data(const struct raft_entry *e);
void replica_fail(struct replica *r, int err, const char *what);
/* A job is over: true if the replica was closed meanwhile (and may be gone now). */
bool replica_job_over(struct replica *r);
void replica_work(struct replica *r); /* callbacks are due: next turn */
void replica_core_new(struct replica *r); /* of state and base as they are, without entries */

/* replica_status.c */
/* The core's status as the owner sees it. A leader without a database only passes on its log, so it appears as a candidate. */
void replica_visible_status(const struct replica *r, struct raft_status *out);

/* replica_peers.c */
struct replica_peer_link *replica_link(struct replica *r, uint64_t id);
TC_MUST_CHECK int replica_link_open(struct replica *r, struct replica_peer_link *l);
/* A member that this one does not know said where it is: known from now on. NULL: no room, or it did not. */
struct replica_peer_link *replica_learn(struct replica *r, uint64_t id, struct wire_str endpoint);
void replica_link_close(struct replica_peer_link *l);
/* These follow a peer to a new address. Call them before @m is sent, and when it has been received but heard_at is not yet updated. */
void replica_link_sending(struct replica *r, struct replica_peer_link *l, const struct raft_msg *m);
void replica_link_received(struct replica *r, struct replica_peer_link *l, const struct raft_msg *m, struct wire_str announced);
void replica_link_use_listed(struct replica *r, struct replica_peer_link *l);
/* Where this server tells its peers that it is. */
const char *replica_announced(struct replica *r);
void replica_members_work(struct replica *r);

/* replica_probes.c */
void replica_probes_start(struct replica *r);

/* replica_abandoned.c */
TC_MUST_CHECK int replica_abandoned_check(struct replica *r, char *why, size_t why_size); /* CONFIG: this server was abandoned */
void replica_abandoned_ask(struct replica *r); /* after a start, before any election can succeed */
bool replica_from_abandoned(const struct replica *r, const struct raft_msg *m);

/* replica_clock.c */
void replica_clock_heard(struct replica *r, struct replica_peer_link *l, const struct raft_msg *m); /* r->scratch has what it said */

/* replica_reads.c */
void replica_reads_ask(struct replica *r); /* end of the turn: one question for all that came in it */
void replica_reads_told(struct replica *r, const struct raft_update *up);
void replica_reads_revoke(struct replica *r); /* The applied state has moved back, so confirmed reads fail. */
void replica_reads_work(struct replica *r);

/* replica_open.c */
TC_MUST_CHECK int replica_log_open(struct replica *r, char *why, size_t why_size);

/* replica_log.c */
#define REPLICA_RECORD_MAGIC UINT32_C(0x454c4354) /* "TCLE" */
enum { REPLICA_RECORD_HEAD = 16, REPLICA_RECORD_ENTRY = 16 };
/* A record of the log for @n entries from @first on, @size bytes in all; each is then added. Returns: caller drops. */
struct buf *replica_record_new(uint64_t first, uint32_t n, size_t size);
void replica_record_add(struct buf *b, uint64_t term, uint32_t type, struct slice data);
void replica_mark_push(struct replica *r, uint64_t first, uint64_t pos); /* the record at @pos begins with entry @first */
void replica_log_retry(struct env_timer *t);
void replica_log_close(struct replica *r);
void replica_saves_drop(struct replica *r); /* those that wait for room */
void replica_save_entries(struct replica *r, uint64_t seq, uint64_t first, uint64_t last);
void replica_save_state(struct replica *r, uint64_t seq, uint64_t term, uint64_t vote);
void replica_compact_next(struct replica *r);
void replica_log_rewrite(struct replica *r); /* all entries, into new segments; then the old ones go */

/* replica_check.c */
void replica_journal_close(struct replica *r, struct journal *j); /* once nobody reads it */

/* replica_aside.c: blocking, but for replica_foreign(). */
void replica_damaged(struct replica *r, const char *why); /* sets damage; copies */
bool replica_marked(struct replica *r, enum replica_damage_kind *ret_kind);
/* Start anew beside what is there, as a member that does not vote. */
TC_MUST_CHECK int replica_set_aside(struct replica *r);
TC_MUST_CHECK int replica_set_kv_aside(struct replica *r); /* the log goes back to its first entry */
TC_MUST_CHECK int replica_set_state_aside(struct replica *r);
void replica_database_replaced(struct replica *r); /* The owner has closed the corrupt one. */
void replica_foreign(struct replica *r, uint64_t from, uint64_t tag, bool leads);

/* replica_snap.c */
void replica_snap_install(struct replica *r); /* the base may be written now */
void replica_snap_want(struct replica *r, const struct raft_want *w);
void replica_snap_work(struct replica *r); /* begin what is wanted; from the work task */
void replica_snap_store(struct replica *r, const struct raft_msg *piece);
/* The owner's kv is about to be closed: nobody reads it after this returns. */
void replica_snap_drop_out(struct replica *r);
/* Deletes the database that a snapshot has replaced, in a job, and frees @path. After a crash, the next start deletes it. */
void replica_snap_delete_database(struct replica *r, char *path);
void replica_snap_clean(struct replica *r); /* files of transfers that a crash left */
