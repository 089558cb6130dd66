/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the files of the metadata server share. For nobody else.
 *
 *   server.c            the member: its parts, its ticks
 *   server_lead.c       a term as leader: sessions, keepalives, recalls on their way, expiry
 *   server_dispatch.c   requests in, replies out
 *   server_mutations.c  requests that become log entries, until they are proposed
 *   server_conflicts.c  what a mutation concerns, and who has to hear of it before (namespace/ops.h)
 *   server_applied.c    what became of them, and entries of the leader's own
 *   server_anywhere.c   the same without the leader lease, at any member
 *   server_reads.c      requests answered from the store
 *   server_backup.c     CHECKPOINT, DUMP, LOAD
 *   server_backup_*.c   backups onto the storage nodes (server_backup.h)
 *   server_log_shipping.c   the log that is shipped to them between backups
 *   server_history.c    metadata that is behind the storage nodes
 *   server_stores.c     stores: registration, beats, the PG table, transitions, gc
 *   server_recovery.c   unclean inodes (PROTOCOL 3.6)
 *   server_reap.c       orphans
 *   server_suspended_clients.c      what is taken from mounts that are silent
 *   server_members.c    the members' endpoints, META_CHANGE
 *   server_settings.c   settings of the whole cluster
 *   server_feature_level.c     what all members' programs know
 *   server_stats.c      what is counted
 *   server_delegation.c       directories that a session has to itself
 *   server_writeback.c     batches of names written behind, and what has to follow them (PROTOCOL 11)
 *   server_status.c     STATUS, with server_status_leader.c
 *   server_format.c     FORMAT
 *   server_clock.c      how right the clocks of this member and of the stores are
 *
 * Everything that only a leader's memory holds is in struct lead, which lives from the moment this member's own
 * first entry of a term is applied to the moment it stops to lead.
 */
#pragma once

#include <uthash.h>
#include <utlist.h>

#include "common/status/status.h"
#include "common/store/aside.h"
#include "meta/fsm/fsm_preload.h"
#include "common/base/build.h"
#include "common/base/log.h"
#include "common/fiber/fiber.h"
#include "common/wire/lagging.h"
#include "common/wire/devices.h"
#include "common/wire/machine.h"
#include "common/wire/map.h"
#include "common/base/stats.h"
#include "meta/clone/clone.h"
#include "meta/events/events.h"
#include "meta/keys/keys.h"
#include "meta/quota/quota.h"
#include "meta/snapshot/snapshot.h"
#include "meta/trash/trash.h"
#include "meta/server/leases.h"
#include "meta/replica/replica.h"
#include "meta/server/server.h"
#include "namespace/ops.h"

#define TICK_MS 50
#define PEERS_MAX 4096       /* connections that a new leader announces itself to */
#define HELD_MAX 16384       /* requests that wait for this leader to become ready */
#define OP_BYTES 6144        /* memory of an operation in flight or queued, with its request and the arena that decodes it */
#define OPS_RESERVED 4096    /* beside them, for what a recall needs: commits, and the leader's own */
#define OP_WAITERS 4         /* copies of one request that get an answer */
#define REAP_BATCH 256
#define GC_BATCH 256u        /* trims in the reply to one heartbeat */
#define RECALL_BATCH 512     /* items in one message */
#define MSG_STRUCT_MAX 1024  /* the largest struct of a request */
#define READDIR_BYTES_MAX (512u << 10)
#define RECOVERIES_MAX 64    /* inodes being recovered at a time */
#define MEMBER_DOWN_MS 2000  /* of silence, after which a metadata server counts as down */
#define NEARLY_FULL(total, avail) ((total) && (avail) < (total) / 10)
#define OPEN_TRIES 3         /* damage found one after the other: store, log, both */

struct waiter {
    uint64_t peer, id;
};

/* Lets the leader have one log entry of a kind in flight at a time: see proposal_submit(). It belongs to one term (struct lead). */
struct proposal {
    bool in_flight;
    void (*applied)(struct meta_server *s, int status);
    struct waiter waiter; /* gets the entry's status, if reply_type is not 0 */
    uint16_t reply_type;
};

enum op_kind { OP_MUTATION, OP_READ, OP_INTERNAL };

/*
 * A request that has to wait: for a queue, a recall, a log entry. Owned by lead->ops from op_new() to
 * op_free(); answered at most once to each waiter.
 */
struct meta_op {
    struct lease_op lease; /* first */
    struct meta_server *s;
    enum op_kind kind;
    uint16_t type;
    uint64_t session;
    uint64_t key_session, seq; /* the key in lead->by_seq: (session, seq); SESSION_OPEN: (0, nonce); reads: READ_KEY; STREAM_KEY */
    struct buf *frame;     /* the request; its strings borrow from it */
    struct slice body;
    void *msg;             /* decoded request */
    struct wire_arena arena; /* lists of msg */
    struct waiter waiters[OP_WAITERS];
    unsigned n_waiters;
    uint64_t started;
    uint64_t proposed_at; /* 0: not yet */
    bool proposed;    /* an entry is in the log */
    bool refused;     /* for want of room, or by preconditions_fail(): the entry will say so */
    bool answered;    /* by another copy's entry: ends as soon as its waits are over */
    bool claims;      /* waits in no queue until others have given back S of a directory (server_delegation.c) */
    bool told;        /* S of others was recalled, holders of X told */
    unsigned batch_flags; /* enum batch_flags, if it is a batch that begins with a resent operation (server_resend.c) */
    uint64_t asked;   /* inode whose holder was asked for this request */
    uint64_t asked_x; /* that X's gcount */
    uint64_t follows_x; /* LEASE_GET_X: the X (gcount) whose release is in the log already */
    uint64_t saving[2]; /* RENAME: the X (gcount) of named[i] that was asked to write out */
    bool credits_asked; /* the credits in a quota that is too small have been recalled */
    bool enters;        /* it was checked against the quotas that it enters (server_quota_settle.c) ... */
    uint64_t short_dir; /* ... and waits until this one is settled ... */
    bool sweeps_again;  /* A deleted file had a writer, which may keep a read lease without having been asked. */
    bool swept_again;
    bool undecided;     /* ... for which not a recall is missing, but a client's list of leases */
    struct quota_sweep *sweep; /* the files whose leases it has yet to recall for a quota; one allocation, or NULL */
    uint64_t inos[LEASE_OP_INOS]; /* what its names resolved to */
    unsigned n_inos;
    enum lease_mode mode;         /* in which it concerns them */
    uint64_t resolved_at; /* the state as of this entry */
    uint64_t named[2];    /* UNLINK, RENAME: the inode behind each name, 0: none */
    /* OP_INTERNAL */
    void (*applied)(struct meta_server *s, struct meta_op *op, int status);
    void *arg;
    struct meta_op *prev, *next; /* lead->ops */
    UT_hash_handle hh;           /* lead->by_seq */
};

struct meta_session {
    struct lease_session lease; /* first; lease.id is the key */
    uint32_t incarnation;
    uint64_t peer; /* that spoke last for it */
    uint64_t heard_at;
    uint64_t progress; /* as its last keepalive said */
    uint64_t key;      /* that spoke first for it, where the state machine does not know of one yet */
    uint32_t secret;   /* of the key that spoke last for it (PROTOCOL 12.6); 0: none in this term */
    uint32_t level;    /* of its program, as its last keepalive said; 0: not heard in this term */
    char version[BUILD_TEXT_SIZE], commit[BUILD_TEXT_SIZE]; /* of its program; empty until a keepalive has told */
    uint64_t mute[MUTE_MAX]; /* stores that do not answer it, as that said, too */
    unsigned n_mute;
    unsigned lock_turn_doublings; /* server_lock_queue.c */
    char *stats; /* as the mount told last (stats.h); NULL: nothing yet */
    uint32_t locked_files; /* according to its last keepalive, like the next */
    bool fenced;
    bool overdue;  /* It has ignored a recall, so it gets no more answers, and is expired once its leases have lapsed. */
    bool expiring; /* proposed: no keepalive is answered any more */
    bool taking;   /* the same, until the entry is applied that takes something from it (server_suspended_clients.c) */
    bool unheard;  /* it was not told of its incarnation yet */
    bool old;      /* lived before this term: may hold what we do not know */
    struct meta_session *next_ended;
    UT_hash_handle hh;
};

struct lead {
    uint64_t term;
    uint64_t began;
    uint64_t clock_began; /* the time of the last log entry when this leadership began */
    bool has_proposed;    /* server_expiry.c, like the next two */
    bool clock_resetting; /* An entry that sets the cluster time back is in the log, but has not been applied. */
    struct proposal clock_change;
    uint64_t awake_at; /* it was last seen to run */
    struct leases *leases;
    struct meta_session *sessions;
    struct meta_session *ended; /* those whose references are still being freed */
    struct meta_op *ops, *by_seq;
    unsigned n_ops;
    unsigned n_expiring; /* sessions whose expiry is in the log; at most EXPIRE_BATCH */
    unsigned unasserted; /* old sessions whose list is still to come */
    bool grace;          /* until they have asserted, or their caching right has run out */
    bool settled;        /* every old session asserted or expired: reaping may begin */
    struct dir_usage_set *dir_usage; /* server_dir_usage.c */
    struct rotations *rotations;   /* server_dir_turns.c */
    struct behind *behind; /* server_writeback.c: requests that came before the batch that they follow */
    unsigned n_behind;
    bool behind_again;
    struct reaper *reaper; /* server_reap.c */
    struct lock_queues *lock_queues; /* server_lock_queue.c */
    struct recovery *recoveries; /* server_recovery.c */
    struct fsm_unclean_cursor sweep;
    uint64_t sweep_at;
    uint32_t sweeps; /* that have ended */
    uint64_t unclean_seen, unclean_count;
    struct proposal pg_update, gc_trim, first_table, layouts, reclassify;
    struct notice_barrier { /* server_reclassify.c; the times are env_now() times */
        uint64_t passed;     /* All changes of class before this time have their notices. It is 0 if there is no such time yet. */
        uint64_t raised;     /* The same is awaited for this time, unless it is 0. */
        uint32_t last_ended; /* the highest number of a snapshot that had been deleted by then */
        uint64_t tasks;      /* So many must have run. It is UINT64_MAX until the deletions are complete. */
    } notice_barrier;
    uint64_t table_wait_since;
    /* server_placement.c */
    struct table_plan *plans; /* server_table_plans.c */
    struct class_command *class_command; /* server_class.c */
    struct abandon *abandon; /* server_abandon.c */
    struct salvage *salvage; /* server_salvage.c */
    struct plan_job *plan_job; /* server_plan_job.c */
    uint64_t plan_at;      /* next run of the planner; 0: now */
    uint32_t plan_waiting, plan_stuck;
    bool plan_idle; /* nothing moves and nothing is to move */
    uint32_t plan_stalled, plan_withheld;
    struct {
        uint64_t drifting_since; /* Some weight has differed from its node's usable size since then. */
        uint64_t moved_at;       /* The planner last saw groups moving then. */
        uint64_t available, writable;
        bool current; /* No heartbeat has arrived since these two were calculated. */
    } space; /* server_capacity.c */
    struct {
        uint64_t looked_at, weighed_at, names; /* The trash had so many entries when it was last weighed. */
        uint64_t refused_at;                   /* A metadata operation was last refused for lack of space. */
        uint64_t reclaims_until;
        uint64_t expiring_at, expired_trims; /* when an early snapshot was last being swept, and the last trim at that time */
        bool nothing_retained; /* A shortage could cost neither trash nor scheduled snapshots. */
        bool writes_fail;      /* Some placement group lacks a write quorum that has space. */
    } shortage; /* server_shortage.c */
    struct proposal node_admin;
    struct proposal evict;         /* server_clients.c */
    struct proposal losses;        /* server_losses.c */
    struct proposal settings;      /* server_settings.c */
    struct newcomer *newcomers;    /* server_node_replacement.c; NULL: none so far */
    struct proposal take_back;     /* reinstates a replaced storage node ... */
    uint64_t take_back_store;      /* ... which is this one */
    uint64_t replacing;            /* store that took another's place last: its entry may be under way */
    struct {
        struct proposal entry;
        bool passing;
        uint64_t began, after; /* when the last pass began, and the session that it has reached */
    } forget; /* server_ended_sessions.c */
    struct proposal level; /* server_feature_level.c */
    uint32_t level_wanted; /* asked for last */
    struct mount_stats mounts; /* server_stats.c: what all have done since this lead began */
    struct backups *backups;   /* server_backup_plan.c */

    /* the features (feature.h) */
    struct snapshots_lead *snapshots;
    struct quota_lead *quota;
    struct trash_lead *trash;
    struct fiber *write_once;
    struct proposal clones_on, key_change, events;
};

/* Since when a server is up, or down, and how often it went: server_uptime.c. Times of env_now(). */
#define SEEN_FAILURES 32
struct seen {
    uint32_t member; /* whose it is; 0: a store's */
    uint64_t term;   /* in which the leader looked first; 0: never */
    bool up, at_least; /* it was so already when the leader began */
    uint64_t since;
    uint64_t failures[SEEN_FAILURES]; /* the last ones, in a ring */
    uint32_t n_failures;
    uint64_t awaited, awaited_since; /* of a metadata server: a log index that it does not have yet, and since when the leader does */
};

/* A store as the leader hears it. Lives as long as the server: health is known at once in the next term. */
struct meta_store {
    uint64_t id;
    uint64_t heard_at; /* 0: never in this process */
    uint64_t came_at;  /* it registered, or the leader stalled: a heartbeat is to come */
    uint64_t start;
    uint64_t capacity, free, used, chunks, behind, behind_groups, gc_done, map_epoch;
    uint64_t fragment_bytes;  /* the part of `used` that is not replicas */
    struct node_migration *migration; /* its last report (server_migration.c), or NULL */
    uint64_t fenced_epoch;    /* No write of a session that is dead in this map can reach its disk any more. */
    uint64_t used_changed_at; /* env_now() */
    uint64_t found, repaired, unrepaired, scrubbed; /* damage, as its beats say */
    uint64_t newly_repaired, lost;
    struct lagging lagging; /* If it is `itemized`, the node counts in all other groups (server_lagging.h). */
    bool itemized;
    bool acknowledged;      /* as in its last heartbeat */
    uint64_t silent_peers[SILENT_PEERS_MAX]; /* likewise; the unused ones are 0 */
    char *key_trouble;     /* as in its last heartbeat, or NULL */
    uint64_t outgrown_at;  /* when it last asked to register with a version that is too old for the cluster */
    uint32_t scrub_permille, aside;
    uint32_t level; /* of its program */
    char version[BUILD_TEXT_SIZE], commit[BUILD_TEXT_SIZE]; /* likewise; empty if its heartbeats have none */
    uint64_t aside_bytes;
    struct backup_info backup; /* the newest metadata backup that it holds; index 0: none */
    uint64_t backup_acked_at;
    struct shipped_log log; /* the part of the metadata log that it holds */
    struct {
        struct backup_info after_gap;
        struct fiber *job; /* sends one batch */
        uint64_t sent_at, send_at, acked_at;
        uint64_t owed_since; /* It has lacked an entry since then; 0: it lacks none. */
        bool backlog;        /* The last batch was full. */
    } shipping;              /* server_log_shipping.c */
    bool compared, ahead;    /* server_history.c */
    uint64_t quota; /* groups that are its share, as planned last */
    uint32_t flags;
    uint64_t disk; /* 0: not known */
    struct {
        uint64_t start, since;           /* of the store; of this start, as first heard */
        uint64_t asked, answered;        /* times; 0: never */
        struct fiber *job;
    } reach; /* server_reachability.c */
    bool down, serving;
    bool filled; /* it is too short of space to take more groups */
    bool sparing; /* it takes no more groups, because that could cost retained data (server_shortage.c) */
    uint64_t debt, shortfall; /* as in its last heartbeat, like the notes */
    uint32_t notes;
    uint64_t needs_after; /* 1 + the last trim that was pending when users came to need space on it; 0: they need none */
    uint64_t size_before, size_before_at; /* its used plus free bytes before snapshots expired early */
    uint64_t used_moved;                  /* by how much its used bytes have changed since a snapshot last expired early */
    uint64_t trimming_at;                 /* when it was last seen working on such an expiry */
    bool was_full; /* it is full, or has not caught up since */
    uint64_t room; /* its free space, or less if its fast device will fill up first */
    uint64_t weight, weighed_at; /* the usable size that the planner works with */
    char machine[MACHINE_NAME_SIZE]; /* according to its last beat */
    struct node_devices devices;
    uint64_t devices_hash, shared_device; /* server_shared_devices.c */
    bool plain; /* its last beat came without a key */
    struct seen seen;
    uint32_t held_groups; /* as in its heartbeats (PROTOCOL 6.12) */
    uint64_t kept_chunks;
    uint32_t disk_kind; /* as in its last heartbeat */
    uint64_t empty_layouts[LAYOUTS_MAX]; /* likewise */
    uint64_t handed_over;                /* the last pause in which it has handed over its former fragments */
    uint64_t drain_of, drain_at; /* groups it held when its drain was seen first, and when; 0: it is not drained */
    struct clock_state clock; /* as its last beat said ... */
    bool has_clock;           /* ... if it did */
    uint64_t *ready;  /* per PG: epoch reported ready */
    uint32_t n_ready;
    struct rpc_link *link; /* to it; NULL until it is needed */
    struct meta_server *s;
    UT_hash_handle hh;
};

/* Tasks and jobs may outlive the server (meta_server_close); then s is NULL. They free themselves. */
struct turn {
    struct env_task task;
    struct meta_server *s;
};

struct flush_job {
    struct env_job job;
    struct meta_server *s;
    struct kv *kv;
    bool orphan; /* kv is the job's to close */
    bool check;  /* it is also read again (server_check.c) */
    uint64_t index;
    int status, check_status;
};

struct space_job {
    struct env_job job;
    struct meta_server *s;
    struct vfs *vfs;
    char *dir;
    uint64_t total, free;
    uint64_t disk;
    bool checks_reserve, reserve_spent;
};

struct checkpoint_waiter {
    uint64_t peer, id;
    uint64_t index;
    uint64_t began;
    struct checkpoint_waiter *next;
};

struct meta_peer {
    uint64_t peer;
    uint64_t heard_at;
    UT_hash_handle hh;
};

struct held {
    uint64_t peer;
    struct buf *head, *payload;
    uint64_t at;
    struct fsm_preload preload;
    struct held *prev, *next;
};

/* The largest offsets from the monotonic clock that server_time() has had in the current period and in the previous one. */
struct time_pace {
    uint64_t period, current, previous;
};

struct meta_server {
    struct env *env;
    struct meta_server_config cfg;
    char *dir;
    struct meta_member *members; /* of the configuration */
    unsigned n_members;
    uint32_t members_moved; /* bit i: the log has changed the address of members[i], so the configuration no longer overrides it */
    struct net_port *port;
    struct vfs_file *lock;
    struct replica *replica;
    struct kv *kv;
    struct fsm *fsm;
    bool failed;
    struct aside_keeper *kept;
    char *aside, aside_why[REPLICA_WHY_MAX]; /* where damaged files are kept; NULL: there are none */
    uint64_t cluster_tag;
    uint64_t started;

    /* role */
    bool leads; /* as told by the replica */
    uint64_t leads_term;
    struct lead *lead;
    struct past_lead *past_leads; /* terms whose leases are still being freed */
    uint64_t last_time; /* of a command */
    uint64_t time_told, time_told_at; /* what server_time() said last, and when (env_now) */
    struct time_pace pace;

    struct wire_arena arena; /* of the message being handled */
    struct meta_peer *peers;
    struct held *held;
    unsigned n_held;
    size_t held_bytes;
    struct {
        struct fsm_preload request; /* of the one that is being dispatched */
        struct fsm_preload entry;   /* of the one with this index */
        uint64_t index;
    } preload;
    struct anywhere *anywhere; /* reads that wait for their index */
    unsigned n_anywhere;
    struct meta_store *stores;
    struct seen members_seen[REPLICA_PEERS_MAX];
    uint64_t seen_at; /* looked at last */
    uint64_t stores_swept;
    uint64_t serial; /* numbers requests, and other things whose order matters */
    struct fibers fibers; /* the jobs of this term (jobs/job.h) */

    struct env_timer tick;
    struct turn *turn; /* ready operations, recalls to send */
    struct env_queue *jobs;

    /* checkpoint */
    struct flush_job *flush; /* running */
    uint64_t flush_at, flush_deletions; /* the time, and kv_deletions(), when the last checkpoint began */
    uint64_t applied_bytes;             /* of the entries since then */
    uint64_t checkpoint_index;
    struct checkpoint_waiter *checkpoint_waiters;

    struct { /* server_expiry.c */
        uint64_t seen_clock, seen_at; /* the state machine's clock, and when it was first seen to have that value (env_now) */
        uint64_t proposed_at;         /* when this server last proposed an entry (env_now) */
        uint64_t local, local_at;     /* the local horizon, and when it was last advanced (env_now) */
        uint64_t resets;              /* of the cluster time, that this server has followed */
    } expiry;
    struct { /* server_clock.c */
        struct clock_watch watch;
        uint64_t looked, handed; /* handed: leadership was to go to a member whose clock is right, at this time */
        unsigned wrong;          /* looks running that found one */
    } clock;

    struct { /* server_check.c */
        bool running, store, store_bad; /* store: the next checkpoint is to read it */
        bool replaced;                  /* A snapshot was installed, so the previous database may have been quarantined. */
        uint32_t found;                 /* damaged files */
        uint64_t due, ended;            /* env_now; server_time, 0: never */
    } check;

    struct { /* the key list's version, and the log position at which this process first saw it (server_backup_plan.c) */
        uint64_t version;
        struct backup_info at;
    } keys_changed;

    struct {
        bool confirmed; /* This process need not wait for the storage nodes when it becomes the leader. */
        bool outdated;  /* Some storage node is ahead. */
    } history; /* server_history.c */

    /* backup: one dump, one load at a time */
    struct dump *dump;
    struct waiter load_waiter; /* id 0: nobody waits */
    bool lead_again;           /* the state machine is another: begin to lead anew */

    /* stop */
    void (*stop_done)(void *arg);
    void *stop_arg;
    struct env_timer stop_timer;
    struct back {
        struct meta_server *s;
        struct net_port *port; /* to a machine that asks whether it can be reached; NULL: none does */
        struct env_timer timer;
    } back[8]; /* server_reachability.c; machines that join at the same time. A ninth asks again */
    uint64_t stop_deadline;

    struct { /* of the members, under way: id is 0 when nobody waits for it */
        uint64_t peer, id, index, term;
    } change;

    struct keys_server *keys;
    struct events_server *events;
    struct notify_server *notify;
    struct activity_server *activity;

    /* format */
    bool formatting, checkpoint_soon;
    uint64_t data_total, data_free; /* of the data directory's disk, as measured last */
    uint64_t data_disk;      /* identifies that disk as in store_beat_req; 0: not known */
    uint64_t reserve_at;     /* when its reserved space was last checked ... */
    unsigned reserve_failed; /* ... and in how many consecutive checks it was missing */
    struct space_job *space; /* running */
    uint64_t space_at;
    bool full;            /* server_disk_space.c */
    uint64_t room_handed; /* leadership was to go to a member that has room, at this time */

    struct meta_counters {
        uint64_t requests, reads, mutations, replies, bad, held, recalls, recall_resends, expired, taken, proposals, joins,
            kept, elections;
    } n;
    struct stats_hist commits; /* from a proposal to its entry's being applied */
    struct summary summary;
    uint64_t stats_asked, watched_until;
};

/* A request being looked at; op: once it has had to wait. */
struct request {
    uint64_t peer, id;
    uint16_t type;
    struct buf *frame;
    struct slice body;
    const void *msg;
    const struct req_ctx *ctx; /* NULL: the message has none */
    struct meta_op *op;
    struct meta_session *session;  /* of a read that has a ctx, while its handler runs */
};

/* ---- server.c ---- */
uint64_t server_time(struct meta_server *s); /* leader time, ns: what a command would bear now */
uint64_t server_time_limit(struct meta_server *s); /* the latest time that a correct client's clock can show now (PROTOCOL 9.1) */
void server_time_shown(struct meta_server *s, uint64_t time); /* somebody was: it is not fallen behind */
bool server_ready(struct meta_server *s); /* leads, has its lease, and lead */
bool server_has_lease(struct meta_server *s); /* likewise, but possibly in a term that a restore has outdated */
/* Propose a command; @cookie comes back with its entry. */
TC_MUST_CHECK int server_propose(struct meta_server *s, uint32_t type, struct slice body, void *cookie);
void server_turn(struct meta_server *s); /* run the end-of-turn task */
void server_fail(struct meta_server *s, int err, const char *what);

/* ---- server_dispatch.c ---- */
void server_reply(struct meta_server *s, uint64_t peer, uint64_t id, uint16_t type, int status,
                  const struct wire_schema *schema, const void *body);
void server_reply_body(struct meta_server *s, uint64_t peer, uint64_t id, uint16_t type, int status, struct slice body);
void server_reply_not_leader(struct meta_server *s, uint64_t peer, uint64_t id, uint16_t type);
void server_leader_msg(struct meta_server *s, struct leader_msg *m);
void server_announce(struct meta_server *s);
void server_on_msg(void *arg, uint64_t peer, struct buf *head, struct buf *payload); /* of the port */
void server_dispatch(struct meta_server *s, uint64_t peer, struct buf *head, struct buf *payload);
void server_hold(struct meta_server *s, uint64_t peer, struct buf *head, struct buf *payload);
void server_held_release(struct meta_server *s, bool drop); /* those held are dispatched anew, or dropped */

/* ---- server_clock.c ---- */
void clock_tick(struct meta_server *s);
uint64_t clock_for_stores(struct meta_server *s); /* of most members, now; 0: not known */
struct status_time clock_time_of(const struct clock_state *c);
void clock_status(struct meta_server *s, struct meta_status *d); /* this server's own clock, with its time servers */

/* ---- server_store.c ---- */
extern const struct replica_ops server_replica_ops;
TC_MUST_CHECK int server_store_open(struct meta_server *s, const char *path);
void server_formatted(struct meta_server *s); /* the genesis is there: this member is one of a cluster */
void server_store_close(struct meta_server *s);
void server_checkpoint_tick(struct meta_server *s);

/* ---- server_disk_space.c ---- */
void server_space_tick(struct meta_server *s);
bool meta_disk_is_full(uint64_t total, uint64_t free, bool was); /* a member's disk, what it keeps back counted as free */
bool full_disk_wants_checkpoint(struct meta_server *s);
bool full_disk_refuses(struct meta_server *s, const struct request *q); /* it would need room that there is not */
TC_MUST_CHECK int refusal_propose(struct meta_server *s, struct meta_op *op);
int refusal_status(uint16_t type, int status); /* the status kept for a request, as it is told */

/* ---- server_lead.c ---- */
void lead_begin(struct meta_server *s);
void lead_end(struct meta_server *s);
/* Frees the leases that lead_end() has left. Returns false if @budget (which may be NULL) was used up first. */
bool past_leads_drain(struct meta_server *s, const struct work_budget *budget);
void lead_awake(struct meta_server *s); /* before anybody is judged by his silence */
/* @want without S while the memory for leases is used up. For grants that a client did not ask for alone, and can do without. */
uint32_t lease_affordable(const struct meta_server *s, uint32_t want);
void lead_tick(struct meta_server *s);
void lead_turn(struct meta_server *s);
void lead_effects(struct meta_server *s, const struct fsm_result *res);
struct meta_session *lead_session(struct meta_server *s, uint64_t id);
/* The list of an old session has come, or need not be waited for. */
void session_asserted(struct meta_server *s, struct meta_session *x);
/* The request comes from a live session; remembers the peer. Answers SESSION_x itself otherwise. */
struct meta_session *session_of(struct meta_server *s, const struct request *q);
/* @req, a look, found @other, of @session, in its way (NULL: nothing). True: whoever has that waits for the one who asks. */
bool lock_waits_look(struct meta_server *s, const struct lock_req *req, const struct lock_item *other, uint64_t session);
/* Silent for so long that it may be expired by whoever is held up by it. */
uint64_t session_right_ns(const struct meta_server *s); /* silent for so long it uses nothing any more (PROTOCOL 2.7) */
bool session_silent(const struct meta_server *s, const struct meta_session *x);
/* Does nothing while too many sessions are expiring, or the log accepts no entry. The caller tries again if the reason persists. */
void session_expire(struct meta_server *s, struct meta_session *x, const char *why);
#define EXPIRE_BATCH 256u
/* The same for as many of the first sessions in @list as fit into one entry. None of them may be expiring yet. */
void sessions_expire(struct meta_server *s, struct meta_session *const *list, uint32_t n, const char *why);
void keepalive(struct meta_server *s, const struct request *q);
void leases_list(struct meta_server *s, const struct request *q);
void lease_release_msg(struct meta_server *s, const struct request *q);
void recall_ack(struct meta_server *s, const struct request *q);

/* ---- server_mutations.c ---- */
struct meta_op *op_new(struct meta_server *s, enum op_kind kind, const struct request *q); /* NULL: too many */
#define OP_KEY_SIZE (2 * sizeof(uint64_t))
void op_free(struct meta_op *op);
void op_give_up(struct meta_op *op); /* not proposed, and never will be: freed now, or when its recalls are over */
void op_propose(struct meta_op *op);
void op_reply(struct meta_op *op, int status, struct slice body);
void op_ready(struct meta_op *op); /* from the ready list */
void op_join(struct meta_op *op, const struct request *q);
struct meta_op *op_find(struct meta_server *s, uint64_t session, uint64_t seq); /* by its key in lead->by_seq; NULL if there is none */
/* The operation of a request that is applied once by (@session, @seq). NULL: it has joined the one under way, or was refused. */
struct meta_op *op_once(struct meta_server *s, const struct request *q, uint64_t session, uint64_t seq);
void mutation_receive(struct meta_server *s, const struct request *q);
void mutation_start(struct meta_op *op);

/* ---- server_conflicts.c ---- */
bool type_is_mutation(uint16_t type);
/* Which inodes it concerns as things are now: op->inos, op->mode. */
void op_resolve(struct meta_op *op);
/* May it leave its queues? Whoever takes a name from an inode tells those who hold that inode, so it has to know what
 * the name will be: nothing that is proposed may be about to change it. */
bool op_admissible(const struct meta_op *op);
/* The holder of X speaks about its own inode: nobody else has to be asked, and a recall may wait for it. */
bool op_bypasses(const struct meta_op *op);
/* Just resolved, or one of its waits has ended: recall what is in its way. op->lease.waits says whether anything is. */
void op_recall(struct meta_op *op);
/* Announces the changes of owners in @op (PROTOCOL 8.2). This must precede the recall of the leases. */
void op_tell_owners(struct meta_op *op);
/*
 * What stands between the committed attributes of @ino and an answer to @session: ask the holder of X, or
 * await size recovery, for @op. True if it has to wait. kind: RECALL_ASK, DOWNGRADE, ALL.
 */
bool op_wait_x(struct meta_op *op, uint64_t ino, uint32_t kind);
/* Recalls every lease on @ino, also the sender's, for an operation that has no session. */
void op_recall_all(struct meta_op *op, uint64_t ino);
/* Recalls the delegations below @dir in one round, so that a client that keeps creating directories cannot prolong the wait. */
void op_recall_delegations_once(struct meta_op *op, uint64_t dir);
/* Whoever has that X gives it back; a dead one's size is recovered. @op waits for it; NULL: nobody does. */
void x_downgrade(struct meta_server *s, struct meta_op *op, uint64_t ino, const struct fsm_lease *f);
void x_recall(struct meta_server *s, struct meta_op *op, uint64_t ino, const struct fsm_lease *f, uint32_t kind); /* the same, or all */
/* A lock of that session is in the way of another one: if it is dead, that is to be known. */
void lock_refused(struct meta_server *s, uint64_t session);

/* ---- server_applied.c ---- */
/* An entry was applied; @op NULL if it is not of this leader's proposing. */
void mutation_applied(struct meta_server *s, struct meta_op *op, const struct fsm_result *res);
/* A command of the leader's own: @applied follows, unless the lead ends before. */
int internal_propose(struct meta_server *s, uint32_t type, const struct wire_schema *schema, const void *body,
                     void (*applied)(struct meta_server *s, struct meta_op *op, int status), void *arg);
/* Like internal_propose(), but fails with AGAIN while the previous entry of @p is in flight. @applied may be NULL. */
int proposal_submit(struct meta_server *s, struct proposal *p, uint32_t type, const struct wire_schema *schema, const void *body,
                    void (*applied)(struct meta_server *s, int status));
/* Submits the message of @q as the command @type. @q is answered with the entry's status, or at once if it cannot be proposed. */
void proposal_forward(struct meta_server *s, struct proposal *p, uint32_t type, const struct request *q,
                      void (*applied)(struct meta_server *s, int status));
/* End X of @ino, unclean: its holder says that it does not hold it. */
void release_unknown_x(struct meta_server *s, struct meta_session *x, uint64_t ino);

/* ---- server_writeback.c ---- */
#define STREAM_KEY (UINT64_C(1) << 62) /* in the session of a batch's key in lead->by_seq */
/* The quoted path of @name in the directory @ino, or of @ino itself if @name is empty. The caller frees it. */
char *path_quoted(struct meta_server *s, uint64_t ino, struct wire_str name);
void stream_request(struct meta_server *s, const struct request *q);
/* The request has to follow a batch that is still to come: it is dispatched anew then, or was answered. */
bool stream_holds(struct meta_server *s, const struct request *q, struct buf *head, struct buf *payload);
void stream_applied(struct meta_server *s); /* some batch was */
void stream_turn(struct meta_server *s);
void stream_end(struct lead *l);
/* The answer to a batch with what only the leader's memory knows; NULL: as it is. */
struct buf *stream_patched(struct meta_server *s, const struct meta_op *op, const struct meta_session *x, const struct fsm_result *res);

/* ---- server_delegation.c ---- */
/* Another session holds a directory, and may have changed there what is asked of @ino: @op waits until it has ended that. */
bool op_wait_dir(struct meta_op *op, uint64_t ino);
bool op_wait_dirs(struct meta_op *op); /* the same for all that a mutation concerns */
/* It asks for D of a directory that it is not to have now, and was answered. */
bool delegation_refuses(struct meta_server *s, const struct request *q);
/* It asks for D, and others have cached what is there: it waits until they have dropped that, in no queue. */
bool delegation_waits(struct meta_op *op);
bool delegation_ready(struct meta_op *op); /* That is over. False: others came meanwhile, and go first */
void delegation_granted(struct meta_server *s, struct meta_session *x, uint64_t ino); /* X of any inode */
void delegations_listed(struct meta_server *s, struct meta_session *x, const struct lease_list_req *req);
/* Recalls the delegations of all directories below @dir, as x_downgrade() does. False: there are none. */
bool delegations_recall(struct meta_server *s, struct meta_op *op, uint64_t dir);
#define ANY_QUOTA 0 /* as @dir: below any directory that has a quota */
/* The same for the delegations that have no credit (PROTOCOL 15.5). */
bool delegations_recall_uncredited(struct meta_server *s, struct meta_op *op, uint64_t dir);
/* Recalls the delegations whose credits take up part of the quota of @dir, and does not grant them again for a while. */
void credits_recall(struct meta_server *s, struct meta_op *op, uint64_t dir);
/* Recalls the delegations below @dir whose credits are closed. */
void credits_recall_closed(struct meta_server *s, struct meta_op *op, uint64_t dir);
/* @x holds @dir, where @ino has a name, and nobody else refers to it. Who does from now on waits for the end of that (op_wait_dir). */
bool is_sole(struct meta_server *s, const struct meta_session *x, uint64_t dir, uint64_t ino);
bool is_unreferred(struct meta_server *s, const struct meta_session *x, uint64_t ino); /* the latter */

/* ---- server_reads.c ---- */
void read_request(struct meta_server *s, struct request *q);
void read_ready(struct meta_op *op);
int read_bytes(struct meta_server *s, const struct request *q, struct wire_bin *ret); /* READLINK, GETXATTR or LISTXATTR */
/* The inode, or the directory, that it is about; 0: none that another may have changed for itself. */
uint64_t read_concerns(const struct request *q);
/* Fill @g with a grant of @want to @x, or with the S that it has. The counter is of before the changes under way
 * other than @own's (may be NULL): 0 if there are any. False: nothing to send. */
bool grant_fill(struct meta_server *s, struct meta_session *x, uint64_t ino, uint32_t want, uint64_t request_id,
                const struct lease_op *own, struct grant *g);

/* ---- server_anywhere.c ---- */
/* A read that needs no lease was taken in; false: it is not one. */
bool anywhere_begin(struct meta_server *s, const struct request *q);
void anywhere_done(void *arg, void *cookie, int err);
void anywhere_end(struct meta_server *s);

/* ---- server_stores.c ---- */
void store_register(struct meta_server *s, const struct request *q);
/* Takes the version and the commit that a program of @level reports. The released programs report neither, but their level tells. */
void build_take(char version[BUILD_TEXT_SIZE], char commit[BUILD_TEXT_SIZE], uint32_t level, struct wire_str said_version,
                struct wire_str said_commit);
void store_beat(struct meta_server *s, const struct request *q);
bool store_may_live(struct meta_server *s, uint64_t id); /* or a new leader has not heard all yet */
void store_came(struct meta_server *s, uint64_t id);
bool store_registering(struct meta_server *s, uint64_t id); /* its entry is under way */
void stores_tick(struct meta_server *s);
void stores_free(struct meta_server *s);
struct meta_store *health_get(struct meta_server *s, uint64_t id); /* created if there is none */
struct meta_store *store_find_health(struct meta_server *s, uint64_t id); /* NULL: never heard here */
bool store_up(struct meta_server *s, uint64_t id);
/* The port to a store, opened when first needed; NULL: unknown or not possible. */
struct rpc_link *store_link(struct meta_server *s, uint64_t id); /* NULL: it is gone. Valid only until the caller waits. */
/* Some store that lives has little room: what is written behind may meet a full disk. */
bool stores_tight(struct meta_server *s);
uint64_t stores_tight_capacity(struct meta_server *s); /* of the smallest storage node below store_relieved_at(); 0: there is none */
/* How many placement groups the node may still hold data of that has not been verified elsewhere. 0 for a node that is down. */
uint32_t store_held_groups(struct meta_server *s, const struct fsm_store *st);
bool stores_unheard(struct meta_server *s); /* this leader is new, and some store that may be up has not spoken to it yet */
bool stores_space_is_settled(struct meta_server *s); /* The reported free space reflects all writes and deletions. */
void store_capacity(struct meta_server *s, uint64_t *ret_total, uint64_t *ret_free, uint64_t *ret_used);

/* ---- server_status.c ---- */
/* Groups that a store holds, those of them that it will hold no more, and those it is being filled with. */
struct group_counts {
    uint64_t pgs, leaving, coming; /* the placement groups that a storage node holds, is giving up and is receiving */
    uint64_t holder_groups;        /* Those figures include holder groups, and this is their part of `pgs`. */
};
/* The `replica_sets` of the status document. Adds to @counts, which has an element for each of fsm_stores(). */
struct json_t *replica_sets_json(struct meta_server *s, struct group_counts *counts);
uint64_t member_lag_ms(struct meta_server *s, uint32_t id); /* how long a log entry has been waiting for that server */
/* Maps each client name to the time at which its newest responsive session was opened. For session_superseded(); the caller drops it. */
struct json_t *sessions_by_client(struct meta_server *s);
/* Whether @f is the session of a mount that has since been mounted again, for example after a power failure. */
bool session_superseded(const struct json_t *by_client, const struct fsm_session *f);
void stores_awake(struct meta_server *s, uint64_t stalled_ns); /* the leader has stalled, and so could not hear any storage node */

/* ---- server_uptime.c ---- */
void uptime_tick(struct meta_server *s);
void uptime_sample(struct meta_server *s); /* now: what is said below agrees with the rest of a status */
/* The result is not `present` if the daemon has not been sampled yet. */
struct status_seen uptime_of_store(struct meta_server *s, const struct meta_store *h); /* @h NULL: never heard here */
struct status_seen uptime_of_member(struct meta_server *s, uint32_t id);
/* Lists every client. */
void mounts_status(struct meta_server *s, struct meta_status *d);
/* Lists the builds that clients run, each with the number of its clients and the names of some. */
void client_versions_status(struct meta_server *s, struct meta_status *d);

/* ---- server_reachability.c ---- */
void reachability_probe(struct meta_server *s, struct meta_store *h, const struct fsm_store *st); /* asks it, if it is time */
bool store_reached(const struct meta_store *h); /* since its last start: it may get groups */
void reachability_problems(struct meta_server *s, struct meta_status *d);
void connect_back(struct meta_server *s, struct wire_str endpoint); /* connect to it and say something */
void connect_back_end(struct meta_server *s); /* of all */

/* ---- server_placement.c ---- */
void placement_tick(struct meta_server *s);
void placement_soon(struct meta_server *s);  /* something changed: the planner runs with the next tick */
void placement_ready(struct meta_server *s); /* newcomers reported */
bool stores_arriving(struct meta_server *s); /* Some storage node has just started, and is about to become eligible for groups. */
struct placement_store;
void placement_describe(struct meta_server *s, const struct fsm_store *st, struct placement_store *ret);
void placement_end(struct lead *l);
void node_admin(struct meta_server *s, const struct request *q);
void settings_change(struct meta_server *s, const struct request *q);
/* What @st holds may be copied elsewhere: it is silent for long enough, drained, or its disk fails. */
bool placement_rebuilds(struct meta_server *s, const struct fsm_store *st);

/* ---- server_node_replacement.c ---- */
/* STORE_REGISTER of an empty directory in the place of a store that may be needed: it was answered, and asks again. */
bool replacement_waits(struct meta_server *s, const struct request *q);
/* STORE_REGISTER of a store that was removed or replaced: it was told so, or is taken back, and asks again. */
bool replaced_node_returns(struct meta_server *s, const struct request *q);
/* An operator lets the one that waits have the place of @node: 0, or the answer to STORE_REPLACE. */
int replacement_approve(struct meta_server *s, const struct node_admin_req *req);
/* Remembers, for the status, that a daemon was refused because a running node has its ID. */
void replacement_note_duplicate(struct meta_server *s, const struct store_register_req *req);
void replacement_note_beat(struct meta_server *s, uint32_t node);
void replacement_problems(struct meta_server *s, struct meta_status *d);
void replacement_duplicates(struct meta_server *s, struct meta_status *d);

/* ---- server_recovery.c ---- */
void recovery_size(struct meta_server *s, uint64_t ino); /* begin 3.6 (a), if it is not under way */
void recovery_tick(struct meta_server *s);

/* ---- server_suspended_clients.c ---- */
/* @x is silent, and somebody waits for what it has: may that be taken? Else its session has to end. */
bool session_may_suspend(struct meta_server *s, const struct meta_session *x);
void session_revoke_lease(struct meta_server *s, struct meta_session *x, uint64_t ino); /* X of it, if it has it */
/* It is silent, and may use nothing any more: what others wait for is taken. */
void session_revoke_tick(struct meta_server *s, struct meta_session *x);
void sessions_silent_tick(struct meta_server *s, uint64_t now); /* what silent sessions take up has a limit */

/* ---- server_reap.c ---- */
void reap_held(struct meta_server *s, uint64_t ino); /* ends the hold of silent sessions on a deleted file */
bool reap_waits(struct meta_server *s); /* there are orphans, and this leader may not reap yet */
/* Returns the env_now() time before which every deleted inode has been reaped, unless a client has it open. */
uint64_t reap_done_until(struct meta_server *s);
void reap_tick(struct meta_server *s, uint64_t now);

/* ---- server_members.c ---- */
void members_refresh(struct meta_server *s); /* the state machine may know other members now */
void members_seen(void *arg, struct slice data);
void members_record_addresses(struct meta_server *s);
void members_applied(struct meta_server *s, uint64_t index, uint64_t term, const struct fsm_result *res);
void members_change(struct meta_server *s, const struct request *q);
/* The state machine, as far as it has got here, does not know this member: it was removed, or its addition has not
 * arrived yet. It takes no part (the core sees to that) and hears whatever is sent to it. */
bool members_outside(const struct meta_server *s);

/* ---- server_check.c ---- */
void check_begin(struct meta_server *s);
void check_tick(struct meta_server *s);
void check_store_done(struct meta_server *s, int status);
void check_request(struct meta_server *s, const struct request *q);

/* ---- server_backup.c ---- */
void checkpoint_request(struct meta_server *s, const struct request *q);
void checkpoint_done(struct meta_server *s, int status); /* answers who waits for it */
void dump_request(struct meta_server *s, const struct request *q);
void dump_drop(struct meta_server *s); /* the store is closed after it */
void load_request(struct meta_server *s, const struct request *q);
void backup_end(struct meta_server *s);

/* ---- server_feature_level.c ---- */
/*
 * May entries, rows and fields of @level be made (enum cluster_level)? 0: yes. AGAIN: the level is being raised, by this
 * call or an earlier one. VERSION: a member's program does not know it, or is down; status names it.
 * Raising the level ends the chance to roll back, so call this only for an operator's command or the deliberate first use of a
 * feature. Anything that happens by itself, or in an ordinary workload, compares fsm_level() and does without.
 */
int level_ask(struct meta_server *s, uint32_t level);
uint32_t level_lacked_by(struct meta_server *s, uint32_t level); /* a server that keeps the cluster below it; 0: none */
uint32_t level_blocked_by(struct meta_server *s); /* the member that the level asked for last waits for; 0: none */
bool level_can_rise(struct meta_server *s); /* every metadata server knows a higher level than the one in force */
void level_applied(struct meta_server *s, const struct fsm_result *res);

/* ---- server_stats.c ---- */
void stats_applied(struct meta_server *s, const struct meta_op *op); /* NULL: not of our proposing */
void stats_mount(struct meta_server *s, struct meta_session *x, struct wire_str text);
bool stats_watched(const struct meta_server *s); /* mounts are to tell more often */
void stats_status(struct meta_server *s, struct meta_status *d);
void stats_tick(struct meta_server *s);

/* ---- server_status.c ---- */
void status_request(struct meta_server *s, const struct request *q);
/* Lists what server @id receives from each of the others. Returns false if its release does not report that. */
bool status_links(struct meta_server *s, struct status_pool *pool, const struct replica_status *r, uint32_t id,
                  struct status_link_list *out);
/* The name of a session's client, or "". It belongs to @d. */
const char *status_client_name(struct meta_status *d, const struct fsm_session *f);
/* server_status_leader.c: adds the leader's part to @d. The caller releases d->replica_sets. */
void leader_status(struct meta_server *s, struct meta_status *d, const struct replica_status *r, bool each_pg);
/* server_format.c: decodes the command in @genesis. */
int genesis_read(struct meta_server *s, struct slice genesis, struct wire_bin *ret_body, struct genesis *ret);
void format_request(struct meta_server *s, const struct request *q);
void who_leads(struct meta_server *s, const struct request *q);
