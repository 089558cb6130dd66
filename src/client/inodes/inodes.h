/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Inodes, leases and local data: how a lease ends is the order in which data is flushed, caches are dropped and X is
 * committed, so these are one part. It knows no operation (ops.h), and stands on the link to the metadata group (link.h).
 * Nothing outside src/client includes this, but tests of its state.
 *
 * An inode (struct inode) is what is known of a file: attributes, lease, recall in progress, local data under X.
 *
 *   lease of an inode:
 *
 *     NONE ──LOOKUP, GET_READ──► S ──GET_X──► X ◄──MAKE, GET_X, SETATTR(size)── NONE
 *      ▲                         │ ▲          │
 *      │                         │ └─downgrade┤ (COMMIT)
 *      └── recall, eviction ─────┴────────────┘     O stays at every end while a file is open
 *
 * All lists iterate in insertion order, so a run is a function of its inputs.
 */
#pragma once

#include <uthash.h>
#include <utlist.h>

#include "client/call.h"
#include "client/client.h"
#include "client/inodes/hold_time.h"
#include "client/inodes/inode_parts.h"
#include "client/inodes/lease_state.h"
#include "client/inodes/memory_budget.h"
#include "client/inodes/write_series.h"
#include "client/link/link.h"
#include "client/prefetch/prefetch_state.h"
#include "client/quorum/quorum.h"
#include "client/quorum/round_trip.h"
#include "client/writeback/bulk_state.h"
#include "common/wire/map.h"

/* ---- limits --------------------------------------------------------------------------------------------- */

#define X_IDLE_NS (1 * NS_PER_S)   /* then X is released unasked (3.5) */
#define CLEAN_WAIT_NS (3 * NS_PER_S) /* an unasked release waits so long for the last of N */
#define LEASE_ITEMS_MAX 1024
#define ASSERTED_MAX (4 * LEASE_ITEMS_MAX)
#define BULK_WRITE_MIN (512u << 10) /* Such writers get longer turns (PROTOCOL 3.11). */
#define CLEAN_KEEP_BLOCKS 16       /* flushed extents up to this size stay readable here */
#define FLIGHT_BYTES_MAX (64u << 20) /* background flushing stops above this */
#define FILE_SIZE_MAX ((uint64_t)UINT32_MAX * CHUNK_SIZE)
#define RECALL_PASSES 3

/* A request of this client's (link.h). */
#define RPC(c, ...) RPC_BY(&(c)->link, __VA_ARGS__)

/* ---- data under X (dirty.c) ----------------------------------------------------------------------------------- */

/* Consecutive blocks of one chunk held here. buf NULL: zeros (a zero mark when flushed). */
struct extent {
    uint64_t first; /* block of the file */
    uint32_t count;
    bool dirty;     /* else clean: as the stores have it */
    bool own;       /* buf is nobody else's: may be changed in place and grown */
    bool anew;      /* dirty, and nobody wrote it: what was there is made sure of (block_rewrite()) */
    struct buf *buf;
    uint32_t off;
    struct inode *ino;
    struct extent *prev, *next; /* clean ones: c->clean_lru */
};

/* One block write under way. */
struct flight {
    struct qwrite w;
    struct inode *ino; /* pinned until all_done */
    uint64_t first;
    bool done;
    bool anew; /* as of its extent */
    uint32_t fresh; /* its blocks past all earlier data of the file */
    int status;
    struct flight *prev, *next; /* ino->flights, ascending seq; after done: ino->tails */
    struct flight *near_prev, *near_next; /* flights_near(), until done */
    struct recent_write *recent; /* block_count.c */
    uint64_t stamp; /* of buffered_writes.c, at launch */
    uint8_t stale[BLOCKS_PER_CHUNK / 8]; /* blocks of which a later version landed first: not to be read from here */
    uint64_t sums[];
};

enum { CHUNK_BUCKETS = 1024 };

static inline size_t chunk_bucket(uint64_t ino, uint64_t index)
{
    const uint64_t mix = UINT64_C(0x9e3779b97f4a7c15);

    return ((ino * mix + index) * mix >> 40) % CHUNK_BUCKETS;
}

/* A range behind a horizon entry being rewritten (horizon.c). */
struct rewriting {
    uint64_t entry;   /* its epoch; 0: none */
    uint64_t epoch;   /* of X when it began */
    uint64_t from;    /* size of the entry */
    uint64_t at, end; /* blocks still to be looked at */
    bool fetching;
    int error;        /* to be told to one of the calls that wait */
};

#define LOST_MAX 4u

/* Blocks of writes that were given up, the last as this version: a store may have them (PROTOCOL 4.4). */
struct lost_range {
    uint64_t first, end, epoch, seq;
};

/*
 * What the next process needs to continue under a write lease. This is its only copy, and it lies in the takeover state if there is one
 * (buffered_writes.c), so the layout is released: add fields only at the end. The process can die between any two stores.
 */
struct lease_record {
    uint64_t ino, epoch;
    uint64_t seq;                    /* last version given */
    uint64_t gterm, gcount, barrier; /* copied from the inode by lease_record_update() */
    uint64_t size, size_max;         /* the latter is the largest since the last horizon entry (5.1) */
    uint64_t mtime, committed_size, committed_mtime;
    uint64_t size_acked;     /* largest size on a block of this epoch with W acknowledgements */
    uint64_t data_end;       /* blocks from here on have no data in the stores */
    uint64_t reach;          /* committed */
    uint64_t cut;            /* cut to nothing, and only we know (safe_replace.c): the largest size till then, and one; 0: no */
    int64_t new_blocks;      /* acknowledged as newly in use since the last commit */
    uint32_t meta_dirty;     /* size or mtime differs from what is committed */
    uint32_t wrote : 1;      /* a caller has written */
    uint32_t truncate_skips_version : 1; /* the committed size and the stored blocks are not the content that the held cut removed */
    uint32_t lock_lost : 1;  /* The unflushed changes were made under a file lock that has been lost (PROTOCOL 9.3). */
    uint32_t gave_up;        /* writes were given up: xlease.lost has their blocks */
    uint32_t incomplete;     /* the takeover state had no space for all that was written */
    struct {
        uint64_t first, end;
    } lost[LOST_MAX]; /* copied from xlease.lost by lease_record_update(); end 0: none */
};

static inline bool x_differs(const struct lease_record *rec)
{
    return rec->size != rec->committed_size || rec->mtime != rec->committed_mtime;
}

/* Exists while X is held. A takeover loses everything here but the record. */
struct xlease {
    struct lease_record *rec;
    uint64_t reach_want; /* asked for; 0: none */
    uint64_t want;       /* the least that a writer waits for, or ahead of need: it may be refused (PROTOCOL 15.2) */
    uint64_t sent_want;
    uint64_t refusals, refused; /* how often; what was last ... */
    bool full;                  /* ... and there is no use in asking again ... */
    uint64_t fits;              /* ... for more than this size */
    bool below_quota;
    bool release_early;  /* early_release.c: as soon as every replica has the data */
    uint64_t sent_end;   /* as rec->data_end, counting blocks that are still in flight; 0: none were sent */
    uint64_t sent_size, sent_mtime, sent_reach; /* of the commit in flight */
    int64_t sent_blocks;
    bool sent_ask;
    uint64_t replaced;   /* blocks of older generations that were overwritten since the last commit was sent */
    struct rewriting rw;
    uint64_t rewritten;  /* entry to name in the next commit; 0: none */
    bool was_clean, all_acked;
    struct lost_range lost[LOST_MAX + 1]; /* writes that were given up, by first; the last is free */
    unsigned n_lost;
    bool over;           /* some answer said so */
    uint64_t cut_at;     /* env_now() of the last cut to nothing */
    uint64_t scratch_until; /* content that is truncated before this time leaves no version; fsync sets it to 0 */
    int64_t cut_blocks;  /* new_blocks of the content that the held cut removed */
    uint64_t cut_time;   /* the cluster time of the deferred truncate; 0 after a takeover of the mount */
    bool has_cut_uid;    /* cut_uid is known; a takeover of the mount forgets it */
    uint32_t cut_uid;    /* the user who made the deferred truncate, for the trash */
    bool truncating;     /* no block is sent */
    uint64_t truncating_since;
    uint64_t passed_epoch; /* the epoch of an unanswered truncation for which a recall has stopped waiting, or 0 */
    uint32_t doubt;      /* as of this incarnation it may have been taken: not used before a commit says no; 0: it is ours */
    uint32_t sent_doubt; /* of the commit in flight */
    bool held_back;      /* counted in n_doubts */
    uint64_t last_use;
    uint64_t flushed_at; /* no dirty block and no flight since */
    uint64_t lock_session; /* the session that held the lock of rec->lock_lost; 0 after a takeover */
    uint64_t drain_began, drain_blocks; /* hold_time.c: when its turn ended, and how much was unflushed then */
};

/* Of an X that was lost while something was still to be written (lost_lease.c). */
struct lost_lease {
    struct lost_lease *prev, *next; /* c->loss.saved */
    struct inode *ino;
    struct xlease x; /* as it was */
    bool judged;     /* nobody has written since, said the answer that brings X */
    uint64_t gterm, gcount;
};

/* While a read waits for its fetches, this records which of its blocks this client has written to the storage nodes. */
struct read_watch {
    struct read_watch *prev, *next; /* inode.watches; prev is NULL outside that list */
    uint64_t first, end;            /* the blocks that @written has a bit for */
    uint8_t *written;
};

/* How this client's last write lease left a file (write_rollback.c). */
struct last_write {
    uint64_t epoch; /* 0: nothing is known */
    uint64_t size, mtime;
    bool partial; /* Some replica may lack one of its writes. */
};

/* Has a restore of the metadata undone that? */
enum rollback { ROLLBACK_NONE, ROLLBACK_UNREPORTED, ROLLBACK_SUSPECTED, ROLLBACK_SUSPECTED_OPEN };

/* ---- inodes (inodes.c), leases (lease.c) ------------------------------------------------------------------------ */

/* One recall item that has not been acknowledged. */
struct recall {
    struct recall *prev, *next; /* ino->recall.list */
    struct inode *ino;          /* pinned */
    uint64_t gterm, gcount, counter;
    uint32_t kind;
    uint64_t term;
    int pending; /* invalidations under way */
    bool orphan; /* the inode has no name any more */
    char *name;
    struct revocation *outside; /* dentry_revocation.c: of its name in the kernel, while the recall waits for that */
};

struct grant_id {
    uint64_t gterm, gcount;
};

static inline bool grant_id_less(const struct grant_id *a, const struct grant_id *b)
{
    return a->gterm < b->gterm || (a->gterm == b->gterm && a->gcount < b->gcount);
}

struct dentry {
    UT_hash_handle hh;
    uint64_t ino; /* 0: negative */
    uint64_t change;
    char name[];
};

/* Names of which the leader is asked, one by one or together (batch_lookup.c). */
struct asked_names {
    unsigned singles;   /* since they were asked for together */
    unsigned told;      /* times that they were, under this D: */
    uint64_t own_count;
    bool now;           /* they are */
};

struct dir {
    struct dentry *dentries; /* valid while the directory's S is */
    struct dir *prev, *next; /* c->dentry_dirs, while it has dentries */
    uint64_t dentry_bytes;
    uint64_t n_names;   /* dentries that are not negative */
    struct dirpage *pages;
    struct page_entry *listed; /* of all pages, by name */
    bool complete;      /* every name there is is among the dentries */
    bool logged;        /* every name is among the dentries or in the filter of delegation_turns.c */
    uint64_t mutations; /* own ones ended: an answer that spans one says nothing of the whole */
    struct asked_names asked; /* where no page has them */
    struct dir_prefetch prefetch;
    struct dir_bulk bulk;
};

/* Whether acknowledged metadata operations were lost, and no application has been told yet (lost_ops.c). */
struct pending_loss {
    bool unreported;
    void *kept; /* its record in the takeover state, or NULL */
};

struct inode {
    UT_hash_handle hh;
    uint64_t ino;
    struct inode *lru_prev, *lru_next; /* c->lru, least recently used first */
    uint64_t lookups;                  /* the caller's references, since the inode was last evicted */
    unsigned pins;                     /* calls and ops */
    unsigned opens;
    struct tc_file *files;
    struct tc_client *c;
    bool alone; /* it has no name, and nobody else has it */
    bool view_reused;       /* it is open, but its snapshot was deleted and a newer one has taken over the inode number */

    /* attributes: the newest seen; attr.horizons.items, attr.bases.items and attr.extras are owned */
    struct attr attr;
    bool attr_known;
    bool attr_cached;    /* as good as the lease */
    uint64_t min_change; /* of the last own finished mutation (2.5) */
    uint64_t own_change; /* link.own_changes after that mutation, or after the grant of a write lease */
    uint64_t write_granted; /* link.own_changes after that grant; for an inode that may have been evicted, an upper bound */
    uint64_t made_change; /* of a directory that we made: while it has it, it is empty */

    /* Only lease_state.c assigns these. */
    uint32_t held;    /* bits of enum lease_kind */
    uint32_t getting; /* LEASE_S or LEASE_X: request under way */
    enum recall_phase phase;
    enum own_state own;
    enum claim_state claiming;
    enum ask_state ask;

    /* lease */
    uint64_t gterm, gcount, barrier;
    uint64_t gen_term, gen_n;             /* generation S belongs to */
    uint64_t drops;                       /* c->walk.drops, unless lease_drop_old_s() is due */
    bool asserted; /* S goes on, with nothing kept under it here, into the generation being entered: names are outside */
    struct grant_id refused[2]; /* grants up to this id are dead: [0] made by entries, [1] in a leader's memory */
    uint64_t breaks;      /* times the lease ended: what began under it is begun again */
    uint64_t kept;        /* of them, those that were no end: S was asserted to the next leader */
    uint64_t write_end, write_append; /* of the write that is about to ask for X: as in lease_get_req */
    bool write_bulk;
    uint64_t get_stamp;    /* recall.count when X was asked for: none may be crossed */
    unsigned ungranted; /* answers in a row that brought no lease */
    struct waitq wq;      /* calls that wait for the lease */
    struct waitq io_wq;   /* calls that wait until a flight has landed, or a commit, a truncate or a fetch has ended; or X is lost */
    struct env_timer get_timer; /* to ask again */
    uint64_t killed_change; /* suid and the like are known to be cleared as of this change */
    uint64_t caps_change;   /* security.capability is known not to be there as of this change */
    unsigned readers, writers;            /* running under the lease */
    unsigned mapped;                      /* pages of mappings taken over that wait for X: fsync and reads wait for them */
    uint32_t mapped_drains;               /* how often that number has fallen to 0; writes wait for the next time */
    uint64_t read_gen;                    /* reads finished: a purge that overlaps one is repeated */

    /* names written behind (writeback.h) */
    uint64_t op;      /* the last operation of the stream that concerns it */
    uint64_t restricted_by; /* the last of those that may have taken someone's permission to read it (PROTOCOL 11.10) */
    bool making;      /* it is made by one that is not settled: its leases have no ids yet (PROTOCOL 11.10) */
    bool commit_late; /* a commit waits for that */
    struct pending_loss lost; /* of operations on this directory */
    uint32_t times_lost; /* how often that was set: each fsync that waits meanwhile is told */
    unsigned asked;   /* changes of it, or of its names, that the leader was asked for: none is made here meanwhile */
    uint64_t own_count; /* grows with each delegation of this directory, also across its eviction */
    uint64_t credit;       /* of that D: the directory of the nearest quota (PROTOCOL 15.5); 0: there is none */
    uint32_t credit_reach; /* below a quota: of the files that are made under that D, or of this file while it is being made; else 0 */
    struct inode_delegation delegation;
    struct { /* nobody else refers to it while these D go on */
        uint64_t dir, count;
        unsigned names; /* that it has there; 0: several, perhaps */
    } sole[2];

    /* recalls */
    struct inode_recall recall;
    struct lease_hold hold;
    struct deferred_recall *deferred; /* hold_time.c */
    bool orphan_asked;      /* The leader has asked for this deleted inode, and will not ask again soon. */
    bool removed_elsewhere; /* its last name: we were told when we did not know */
    bool released_early; /* early_release.c has had its one turn with this file */

    /* commit.c */
    bool commit_inflight, commit_queued;

    /* what the kernel has cached */
    struct inode_outside outside;
    struct inode_kernel kernel;
    struct inode_follow follow;
    struct inode_dentries dentries;
    bool kernel_pages; /* data was given out that may be cached outside */
    bool acls_told; /* the kernel may have cached its ACLs, or that it has none */
    bool kernel_holds;      /* it has been deleted, and counts as open until the kernel forgets it */
    uint64_t kernel_dentry; /* kernel_dentry.c: the location of the kernel's only dentry; 0 if that is not known */
    unsigned hidden;     /* appends whose place is being dropped outside: attributes show shown_size */
    uint64_t shown_size;

    /* data */
    struct xlease *x;
    struct lost_lease *saved; /* X was lost, and the extents are still to be written */
    uint64_t losses;     /* of X: what was on its way is sent again */
    struct extent **ext; /* sorted by first, never overlapping */
    unsigned n_ext, cap_ext;
    uint64_t dirty_blocks, dirty_data; /* the latter without zero marks */
    uint64_t flight_data;              /* the blocks of the flights, without zero marks */
    uint64_t unacked_data;             /* the blocks of dirty_data and flight_data, each counted once */
    uint64_t dirty_since;
    bool flush_wanted; /* could not be launched; tried again when what stood in the way is gone */
    struct inode *dirty_prev, *dirty_next; /* c->dirty_list; dirty_prev is NULL if it is not listed */
    struct inode *x_prev, *x_next;
    struct flight *flights, *tails; /* not yet at W; at W, not yet at N */
    unsigned n_flights, n_tails;
    int write_error;   /* why the last write of blocks failed, 0: it did not */
    bool write_refused; /* The last request for its write lease was refused, because the client is a former owner (PROTOCOL 22.2). */
    int unheard;       /* an error that no caller was told yet: whoever opens the file hears of it, too */
    struct last_write last_write;
    enum rollback rollback;
    uint64_t data_gen; /* changes of local data, and its leaving: a fetched block older than one is not kept */
    struct read_watch *watches;
    bool fetching;
    struct waitq fetch_wq;

    struct lease_record *lasting;  /* buffered_writes.c: that of i->x, or of what is saved, if it is in the takeover state */
    struct kept_chunk *lasting_chunks; /* with blocks that are dirty or in flight */

    struct inode *commit_next_q; /* c->commits.queue */
    struct dir *dir;
    struct inode_prefetch prefetch;
    struct fetch *ra; /* kept by readahead.c */
    struct known *known; /* by chunk */

    /* file locks */
    unsigned unlocks;   /* of its locks, that no caller waits for (locks.c) */
    bool range_locked;   /* A part of the file is locked exclusively here, while other clients may lock other parts. */
    uint64_t range_start; /* of the first such part */
    bool counts_as_locked;  /* lock_state.c: it is counted in link.locked_files */
    struct lock_state *locks; /* locks.c */
    struct kept_locks *lasting_locks; /* takeover.c */
};

struct file_locker {
    uint64_t owner;
    uint8_t family;
};

/* The sequential reads through one open file (readahead.c). */
struct read_stream {
    uint64_t start, next; /* the bytes that they have covered, less those that the application is known to have passed */
    uint64_t last_end;    /* of the latest read */
    unsigned reads;
    bool repeats;         /* The kernel has lost pages to a recall, and may ask for the same bytes again. */
    bool striped;         /* Its latest fetch came from a stripe. */
    uint64_t breaks;      /* of the lease under which it last read */
    uint64_t under_lease; /* bytes that it has read under that lease */
    uint64_t debt;        /* bytes that were fetched for it in vain, less half of what it has read since */
    struct recent_bytes pace;
    uint64_t deepest; /* the largest window that it has had, in chunks */
};

struct tc_file {
    struct tc_file *prev, *next; /* ino->files */
    struct inode *ino;           /* pinned */
    uint32_t flags;
    unsigned refs;
    int error;     /* to be reported once */
    bool dirtied;  /* had data under the present X that is not known durable */
    bool failed;   /* its data or lock was lost to expiry: every later read and write fails (2.3) */
    bool lock_lost; /* It has failed because of a lost lock, and is still open (9.3). */
    bool mapped;   /* what is read through it is cached outside, whatever its flags say */
    int told_discard;  /* the error with which its last flush or fsync has ended an entry of discards.h, or 0 */
    bool whole_mount;  /* tc_sync() has opened it, and not an application. */
    bool clones_whole; /* tc_clone_whole_next() */
    uint32_t prefetched_blocks; /* that it has taken over and not read yet */
    struct read_stream stream;
    struct write_series series;
    struct kept_file *kept; /* takeover.c */
    struct tc_file *follow_prev, *follow_next; /* c->follow.files; follow_prev is NULL if it is not listed */
    struct tc_file *mappable_prev, *mappable_next; /* c->outside.mappable; mappable_prev is NULL if it is not listed */
    struct file_locker *lockers; /* who may have a lock that was set through it */
    unsigned n_lockers;
};

/* ---- the client ---------------------------------------------------------------------------------------------------- */

/* Locks are operations (locks.c), but live and die with their inode and session. */
struct lock_hooks {
    void (*recalled)(struct tc_client *c, uint64_t ino); /* L is to end */
    void (*lost)(struct tc_client *c, struct inode *i);  /* the session is over */
    void (*free)(struct tc_client *c, struct inode *i);  /* with the inode, at the end of the client */
};

/* Items gathered for one request (lease.c). */
struct lease_batch {
    struct lease_item *items;
    unsigned n, cap;
};

struct tc_client {
    struct env *env;
    char *name, *root_path;
    struct budget budget;
    uint64_t dirty_max, dirty_age;
    struct tc_client_config cfg; /* callbacks and arg only */
    tc_status_fn *ready;
    void *ready_arg;
    struct calls calls;
    struct link link;
    const struct lock_hooks *lock_hooks;
    struct writeback *writeback; /* NULL: each change of a name is asked for */

    struct { /* client.c */
        bool asked, closing;
        tc_status_fn *done;
        void *arg;
        struct env_timer timer;
        uint64_t deadline, started;
    } leave;

    /* inodes.c */
    struct inode *inodes, *lru;
    unsigned n_inodes, n_dirs, n_x;
    uint64_t extras_bytes;
    struct grant_id refused[2]; /* of inodes that were forgotten, as theirs */
    uint64_t own_count;         /* the highest of those inodes */

    struct { /* inodes.c: tc_forget_later() */
        struct forgotten {
            uint64_t ino, n;
        } *items;
        size_t n, cap;
        struct env_task task;
    } forgets;

    struct { /* evict.c */
        struct env_task task;
        uint64_t looks;    /* at inodes, that new ones have paid for */
        unsigned running;  /* inodes whose lease is ending */
        struct waitq wq;   /* calls that would add inodes */
        bool lookups_lost; /* an inode was evicted that the caller referred to */
    } evict;

    /* lease.c, lease_list.c */
    struct inode *x_list; /* X held, least recently used first */
    struct env_timer sweep_timer;
    uint64_t demand_burst_until; /* early_release.c */
    uint64_t flush_ns_per_block; /* hold_time.c: a moving average; 0: not measured yet */
    struct lease_batch releases, acks;
    struct env_timer release_timer;
    struct env_task ack_task;
    unsigned purges; /* invalidations that a new generation waits for */
    unsigned purges_before; /* of them, those of what another process had given out: acknowledgements wait, too */

    struct { /* lease_list.c: the walk through all inodes */
        struct env_task task;
        struct inode *next;
        uint64_t drops; /* the number of calls of lease_drop_all_s() */
        bool dropping;  /* The last one is unfinished, and counts in @purges. */
        bool keep_names;
        struct lease_batch asserted; /* inode numbers only */
        struct lease_batch list;     /* An item without a kind stands for an inode that was still being created. */
        uint64_t outside_until;
    } walk;

    struct { /* commit.c */
        struct inode *queue;
        struct inode **tail;
        unsigned inflight;
        struct env_task task;
    } commits;

    struct { /* lost_lease.c: X that was lost, or may be */
        struct lost_lease *saved;
        struct discard *discards; /* discards.h */
        struct env_timer timer;
        bool doubted; /* there may be X in doubt */
        bool learning; /* buffered_writes.c: their epochs are not known yet, so nothing can be asked of them */
    } loss;

    struct { /* buffered_writes.c: what outlives the process */
        struct kept_chunk *chunks;
        uint64_t stamp; /* of the last block written */
    } kept;

    struct { /* outside.c: what may be cached there */
        uint64_t until;
        struct env_timer timer;
        struct attr_drop *attr_drops; /* invalidations in flight, which may not end before the client does */
        struct revocation *revocations; /* dentry_revocation.c */
        struct tc_file *mappable;       /* the files that are open for reading and writing */
        unsigned paged_mappable;        /* those of them whose inode has outside.paged */
        struct given_name *given;
        unsigned n_given;
        uint64_t serial;
        struct waitq gate_wq;
    } outside;

    struct { /* size_poll.c: open files that have lost their lease */
        struct tc_file *files;
        struct env_timer timer;
        struct inode *grown; /* pinned; they wait for their turn to have the kernel's size raised */
        unsigned raising;
    } follow;

    /* dirty.c, flush.c, fetch.c, readahead.c */
    struct inode *dirty_list; /* oldest first */
    uint64_t dirty_bytes, flight_bytes, clean_bytes, ra_bytes;
    uint64_t tail_bytes;  /* of writes that W replicas have, and that wait for the others */
    unsigned n_flights;   /* with those */
    struct flight *flight_buckets[CHUNK_BUCKETS]; /* flights_near() */
    struct {
        struct recent_write *buckets[CHUNK_BUCKETS], *unconfirmed;
        uint32_t n_unconfirmed;
    } recent; /* block_count.c */
    struct extent *clean_lru;
    struct env_timer age_timer;
    bool flushing_old; /* That timer is flushing data that nobody waits for. */
    struct waitq room_wq;
    bool room_overtaken; /* Mapped pages have passed the calls in room_wq (dirty_admit()). */
    int64_t room_credit; /* While this is positive, those calls may write although the buffer is full. */
    unsigned mapped; /* of all inodes */
    struct fetch *fetches; /* running */

    struct { /* readahead.c */
        struct fetch *all;
        uint64_t sweep_at;
    } ra;

    struct prefetcher prefetch;

    struct { /* known.c */
        struct known *lru;
        uint64_t bytes;
    } known;

    unsigned n_dentries;    /* dir.c */
    uint64_t dentry_bytes;
    struct dir *dentry_dirs; /* least recently used first */
    struct {                 /* dir.c: dentries that are only waiting to be freed, linked by hh.next */
        struct dentry *dentries;
        struct env_task task;
    } dropped;
    struct dirpage *pages;  /* of all directories */
    uint64_t listed_bytes;  /* that they take */
    struct {                /* dir.c: every name in this directory is among its dentries, or in the Bloom filter */
        struct dir *of;     /* NULL: none */
        struct bloom_filter *names;
    } name_filter;
    struct sought *soughts; /* seek.c: running */
    struct claim *claims;   /* delegation_request.c: under way */

    struct room { /* of the stores, as told last */
        struct statfs_res res;
        uint64_t at; /* env_now(); 0: never */
        uint64_t ino; /* by its quota; 0: of the whole */
    } room;
    struct room rooms[128]; /* statfs answers for an outage: the root's, then those of other inodes. A Kubernetes node has 110 pods. */

    struct client_stats stats;
    struct mount_stats counts; /* what operators see of this mount */
    struct summary summary;
};

/* ---- known.c -------------------------------------------------------------------------------------------------------- */

#define KNOWN_READ_MAX 32u /* blocks: a larger read asks for versions beside its data */

/* The newest versions of these blocks, as known, or NULL; the caller frees them. *ret_ask: the chunk's are worth asking for now. */
struct qblock *known_find(struct tc_client *c, struct inode *i, uint64_t first, uint32_t count, bool *ret_ask);
/* R votes said so of the first @count blocks, when the inode's counters stood like this. @blocks NULL: it failed. */
void known_learn(struct tc_client *c, struct inode *i, uint32_t index, uint32_t count, const struct qblock *blocks,
                 uint64_t breaks, uint64_t data_gen);
void known_drop(struct tc_client *c, struct inode *i);

/* ---- outside.c ------------------------------------------------------------------------------------------------------ */

/* @e, of @i, is leaving: with what attributes, cached until when. */
void outside_give_entry(struct tc_client *c, struct inode *i, struct tc_entry *e, bool by_name);
/* The kernel is getting the access ACL of @i, or its absence. With @cached, that belongs to the attributes in @i. */
void outside_acl_told(struct inode *i, bool cached);
#define ACL_STATE_INHERITED UINT64_MAX /* An earlier daemon may have given the kernel an ACL. */
/* Data of @call leaves, and may be cached outside unless its file passes that by. */
void outside_data(const struct tc_call *call);
bool outside_caches(const struct tc_file *f);
/* An open file of @i through which the kernel would allow a writable shared mapping, or NULL. One that has failed is preferred. */
struct tc_file *outside_mappable(const struct inode *i);
/* Whether the kernel may have dirty pages of a mapping. It reports neither mmap() nor stores, so this is all that can be known. */
bool outside_may_be_dirty(const struct inode *i);
void outside_file_opened(struct tc_file *f);
void outside_file_closed(struct tc_file *f);
void outside_set_paged(struct inode *i, bool paged);
/* The kernel may have pages for this hole. Only a store to such a page can change the extents of the file. */
void outside_hole(struct inode *i, uint64_t start, uint64_t end);
/* Whether the kernel may have a dirty page in a hole between these offsets. */
bool outside_may_fill_hole(const struct inode *i, uint64_t start, uint64_t end);
/*
 * Whether the kernel may cache pages only under the write lease. Otherwise two clients that have locked different bytes of a page could
 * both store to it, and each would write all of it back (PROTOCOL 9.2). A lock beyond the end of the file, like SQLite's, covers no page.
 */
bool outside_needs_write_lease(const struct inode *i);
bool outside_holds_locked_pages(const struct inode *i); /* That rule applies, and the kernel may have pages. */
/* Makes the kernel write back and drop its pages in this range, for example if their data will never be stored. An fsync waits for it. */
void outside_discard(struct tc_client *c, struct inode *i, uint64_t off, uint64_t len);
/* Discards all stores to mappings so far, whether they are still in the kernel's pages or waiting here for the lease (PROTOCOL 9.3). */
void outside_void_stores(struct tc_client *c, struct inode *i);
/* May a size be given out only under the lease; note that it is; is one still on its way. */
bool outside_told(const struct tc_client *c, const struct inode *i);
void outside_tell(struct tc_client *c, struct inode *i, uint64_t size);
bool outside_settling(struct tc_client *c, const struct inode *i, uint64_t *ret_until);
bool outside_attr(struct tc_client *c, const struct inode *i); /* may somebody have them? */
bool outside_attr_or_acl(struct tc_client *c, const struct inode *i);
bool outside_names(struct tc_client *c, const struct inode *d);
/* They, and pages if @pages, are dropped. Returns how often @done will be called. */
unsigned outside_drop(struct tc_client *c, struct inode *i, bool pages, void (*done)(void *arg), void *arg);
/* Until when the kernel may cache something of @i that no lease in the list covers, or 0. */
uint64_t outside_uncovered_until(struct tc_client *c, const struct inode *i);
void outside_list_after(struct tc_client *c, uint64_t until); /* Calls lease_list() once that has expired. */
void outside_fini(struct tc_client *c);

/* ---- inodes.c ------------------------------------------------------------------------------------------------------- */

struct inode *inode_find(struct tc_client *c, uint64_t ino); /* NULL: not known */
struct inode *inode_get(struct tc_client *c, uint64_t ino);  /* made if need be; touches the LRU */
void inode_opened(struct inode *i);
void inode_closed(struct tc_client *c, struct inode *i);
void inode_pin(struct inode *i);
void inode_unpin(struct tc_client *c, struct inode *i);
void inode_free(struct tc_client *c, struct inode *i); /* nothing is held or under way */
void inodes_fini(struct tc_client *c);
/* Take the attributes of an answer: the newer change wins. @cacheable: as lease_take_grant() said. */
void inode_take_attr(struct tc_client *c, struct inode *i, const struct attr *a, bool cacheable, bool own_mutation);
/* The end of X is committed by what was answered to others since; its own answer is under way. */
bool x_is_over(const struct inode *i);
/* What a caller is told: under X with the local size and times. */
void inode_attr(const struct inode *i, struct attr *ret);
void inode_entry(struct inode *i, struct tc_entry *ret);
void inode_drop_attr(struct inode *i);
void inode_changes_anew(struct inode *i); /* its session ended */
bool inode_has_writer(const struct inode *i); /* open for writing here */

/* ---- evict.c -------------------------------------------------------------------------------------------------------- */

void evict_for_new(struct tc_client *c); /* an inode is added; others may be freed in a later turn */
void evict_lease_ended(struct tc_client *c, struct inode *i); /* the recall machine of @i is idle again */
/* True: the call, which would add inodes, waits until eviction has caught up. */
bool evict_wait(struct tc_call *call);
bool evict_is_immediate(struct tc_client *c, const struct inode *i); /* Nothing depends on its lease, which can simply be released. */

/* ---- lease.c -------------------------------------------------------------------------------------------------------- */

bool lease_s_ok(struct tc_client *c, struct inode *i); /* S or X, may serve cached attributes and read */
bool lease_unbroken(struct tc_client *c, const struct inode *i, uint64_t breaks); /* since there were so many; by whoever is in */
bool lease_x_held(struct tc_client *c, const struct inode *i); /* X, and it was not taken: who is at it may go on */
/* False: held, go on. True: the call waits (or failed): return from the tick. */
bool lease_need_s(struct tc_call *call, struct inode *i);
bool lease_need_x(struct tc_call *call, struct inode *i);
/* Returns true if @call waits for the outcome of a truncation that has failed but may still take effect (PROTOCOL 8.3). */
bool abandoned_truncation_waits(struct tc_call *call, struct inode *i);
/* @i is unclean, and the key may not have X: @call waits, to look again whether the servers have compared the copies (PROTOCOL 12.3). */
void lease_wait_clean(struct tc_call *call, struct inode *i);
/* A grant in an answer; @r: the request it answers. True: what the answer says may be cached under the lease held now. */
bool lease_take_grant(struct tc_client *c, struct inode *i, const struct grant *g, const struct rpc *r, const struct attr *a);
void lease_on_recall(struct tc_client *c, const struct recall_msg *m); /* recall.c */
void recall_deliver(struct tc_client *c, uint64_t term, const struct recall_item *it);
/* @keep_names: but for S under which names are outside, to be asserted. */
void lease_drop_all_s(struct tc_client *c, bool keep_names);
/* Does for @i what the last lease_drop_all_s() has not done yet. It must precede any new lease on @i. */
void lease_drop_old_s(struct tc_client *c, struct inode *i);
void lease_batch_add(struct lease_batch *b, struct lease_item item);
void leases_session_ended(struct tc_client *c);
void lease_asserted(struct tc_client *c); /* the generation being entered has what was asserted */
/* What is cached outside of an inode whose lease is over goes; a new generation waits for it. */
void lease_purge_outside(struct tc_client *c, struct inode *i);
void lease_purged(void *arg); /* one invalidation of c->purges is done */
/* X is gone. @error 0: what is still to be written is saved (lost_lease.c); else it goes, too. */
void lease_lost(struct tc_client *c, struct inode *i, int error);
void lease_get(struct tc_client *c, struct inode *i, uint32_t kind); /* ask for S or X; wakes i->wq */
void lease_release(struct tc_client *c, struct inode *i); /* eviction, last close: give back what is held */
/* Releases that grant soon. It is ignored from now on, because replies can name it until the release has arrived. */
void lease_queue_release(struct tc_client *c, struct inode *i, uint64_t gterm, uint64_t gcount, uint32_t kind, uint32_t keep);
void lease_refuse(struct inode *i, uint64_t gterm, uint64_t gcount); /* grants up to this one are not taken any more */
/* Call it on any news of a new write lease, which has replaced every earlier grant at the leader, also those in replies on their way. */
void write_lease_granted(struct tc_client *c, struct inode *i);
void lease_end_unasked(struct tc_client *c, struct inode *i); /* give X back: downgrade or release */
void lease_yield(struct tc_client *c, struct inode *i, bool to_writer); /* the same, for a client that is about to need it */
void lease_x_used(struct tc_client *c, struct inode *i);
uint32_t lease_end_state(const struct inode *i); /* The data state in which the write lease would leave the file now. */
void lease_commit(struct tc_client *c, struct inode *i); /* queue a COMMIT of what is to be said */
void lease_ask(struct tc_client *c, struct inode *i, uint64_t recall); /* have size and times committed, keep X */
void lease_list(struct tc_client *c); /* send the complete list for link.want_gen_term, want_gen_n; session_listed() follows */
void lease_ended(struct tc_client *c, struct inode *i, uint32_t keep); /* S or X is over; O may be kept */
void lease_ack(struct tc_client *c, const struct recall *rc, uint32_t keep);
void lease_report_blocked(struct tc_client *c, const struct inode *i); /* asks the leader to let its truncation go first */
void recall_progress(struct tc_client *c, struct inode *i); /* something a recall may wait for has happened */
void recalls_drop(struct tc_client *c, struct inode *i); /* acknowledge all: nothing is held any more */
void recalls_fini(struct tc_client *c, struct inode *i); /* The client is being freed, so nothing is acknowledged. */
/* Call these around a truncation of @i, which can block the invalidation that a recall waits for (PROTOCOL 8.3). */
void recall_truncation_began(struct tc_client *c, struct inode *i);
void recall_truncation_ended(struct tc_client *c, struct inode *i);
/* Whether a truncation that has not been sent must fail, because it has blocked a recall for too long. */
bool recall_refuses_truncation(struct tc_client *c, const struct inode *i);
void recall_purge_now(struct tc_client *c, struct inode *i);
void recall_commit_done(struct tc_client *c, struct inode *i);
void recalls_of_own(struct tc_client *c, struct inode *d); /* D is S by now */
void commits_init(struct tc_client *c); /* commit.c */
void commits_fini(struct tc_client *c);
void lease_init(struct tc_client *c);
void lease_fini(struct tc_client *c);
void reader_enter(struct tc_call *call);
void writer_enter(struct tc_call *call);
void reader_leave(struct tc_call *call); /* as call_kind.leave */
void writer_leave(struct tc_call *call);
/* Precedes a writer's wait for storage nodes. Returns true if it has left the lease to an overdue recall, and waits for the next one. */
bool writer_gives_way(struct tc_call *call);

/* ---- dir.c ---------------------------------------------------------------------------------------------------------- */

struct dir *dir_of(struct inode *i);
/* True: it is known under the directory's S what @name is; *ret_ino 0: nothing. */
bool dir_find(struct tc_client *c, struct inode *d, const char *name, uint64_t *ret_ino);
/* @name is @ino (0: nothing) as of the directory's @change. Kept if the directory's S allows. */
void dir_put(struct tc_client *c, struct inode *d, const char *name, size_t len, uint64_t ino, uint64_t change);
void dir_drop_name(struct tc_client *c, struct inode *d, const char *name);
void dirs_fini(struct tc_client *c);
void dir_drop(struct tc_client *c, struct inode *d); /* everything cached under its S */
void dir_drop_pages(struct inode *d);
void dir_moved(struct inode *d); /* Drops its listing, including one that is being fetched, because ".." may have changed. */
void dir_remove_from_pages(struct inode *d, const char *name);

/* ---- dirty.c -------------------------------------------------------------------------------------------------------- */

void x_new(struct tc_client *c, struct inode *i, const struct grant *g, const struct attr *a);
void x_begin(struct tc_client *c, struct inode *i, struct lease_record *rec); /* the same, from a record that exists */
void x_truncated(struct xlease *x, const struct attr *a); /* a truncate was committed with the result @a */
/* The last step of a truncate: the next process applies it again unless the record has its epoch. */
void x_enter_epoch(struct xlease *x, uint64_t epoch);
void x_end(struct tc_client *c, struct inode *i); /* X has ended properly: nothing dirty is left */
/* The extent that holds @block, or NULL. */
struct extent *ext_find(const struct inode *i, uint64_t block);
/* First extent with end > @block, index into i->ext (n_ext: none). */
unsigned ext_index(const struct inode *i, uint64_t block);
/* Newest local bytes of one block: dirty, in flight or clean. False: not here. *ret NULL: zeros. */
bool local_block(const struct inode *i, uint64_t block, const uint8_t **ret);
/* Are all blocks that this write changes in part at hand? If not *ret_block is one to fetch. */
bool dirty_needs(const struct inode *i, uint64_t off, size_t len, uint64_t *ret_block);
/* Put [off, off+len) in; the blocks it needs are at hand. buf NULL: zeros. */
void dirty_write(struct tc_client *c, struct inode *i, struct buf *data, size_t data_off, size_t len, uint64_t off);
/* The same of a whole block that nobody wrote: what was there, to be made sure of. Until it has landed nobody is shown it. */
void dirty_anew(struct tc_client *c, struct inode *i, struct buf *data, uint64_t block);
bool local_anew(const struct inode *i, uint64_t block); /* is what local_block() has such a block? */
void dirty_add_clean(struct tc_client *c, struct inode *i, uint64_t block, const uint8_t *data);
/* May @len more bytes of written data be buffered now? */
bool dirty_has_room(struct tc_client *c, uint64_t len);
void dirty_admit(struct tc_client *c, uint64_t len, bool mapped); /* A write is about to be buffered. */
void dirty_room_freed(struct tc_client *c, uint64_t len);         /* A flight has released its data. */
void dirty_truncate(struct tc_client *c, struct inode *i, uint64_t size);
void dirty_list_update(struct tc_client *c, struct inode *i); /* removes @i from c->dirty_list if nothing is dirty */
void dirty_drop(struct tc_client *c, struct inode *i); /* everything, without writing */
/* Forgets the blocks of dirty_anew(), also those in flight. They are right only under the lease under which they were fetched. */
void dirty_drop_rewrites(struct tc_client *c, struct inode *i);
bool dirty_has_writes(const struct inode *i); /* Is any block dirty or in flight, apart from those of dirty_anew()? */
void clean_drop(struct tc_client *c, struct inode *i);
void clean_keep(struct tc_client *c, struct inode *i, const struct flight *f);
void ext_remove(struct tc_client *c, struct inode *i, unsigned at); /* the extent becomes the caller's */
/* Is a block of the present epoch with a version up to @seq still on its way? */
bool flights_upto(const struct inode *i, uint64_t seq);
/* Start writing dirty blocks in [first, last]; false: some could not be (reach, truncate, session). */
bool flush_launch(struct tc_client *c, struct inode *i, uint64_t first, uint64_t last);
bool flush_all(struct tc_client *c, struct inode *i);
bool flush_pending(struct tc_client *c, struct inode *i); /* what waited for reach or a truncate */
/* Flushes the chunks that a write of [@off, @end) has finished, if it is sequential. */
void flush_finished_chunks(struct tc_client *c, struct inode *i, uint64_t off, uint64_t end, uint64_t old_size);
void flush_pressure(struct tc_client *c); /* write the oldest to get room */
void dirty_init(struct tc_client *c);
void dirty_fini(struct tc_client *c);
/* A list, oldest first, that includes every flight of @i in the chunk of @block. It may also have those of other chunks and inodes. */
struct flight **flights_near(const struct inode *i, uint64_t block);
/* Counts the blocks of a range in one chunk for which no flight has data, nor, if @by_dirty, any dirty extent. */
uint32_t blocks_uncovered(const struct inode *i, uint64_t first, uint32_t count, bool by_dirty);
void flights_drop(struct inode *i); /* the engine is closed */
/* @error is told once, unless another is still to be told. @for_good: every later read and write fails. */
void file_fails(struct tc_file *f, int error, bool for_good);
/* Give @error to every open file that has unsaved data. */
void files_error(struct inode *i, int error, bool fail);

/* block_count.c */
void block_count_begin(struct tc_client *c, struct flight *f); /* after quorum_write() */
/* Returns what @f, which has just succeeded, adds to the file's block count. */
int64_t block_count_change(struct flight *f, const struct xlease *x);
/* @unconfirmed means that @f has succeeded, but some replica has not acknowledged it. Further calls do nothing. */
void block_count_end(struct tc_client *c, struct flight *f, bool unconfirmed);
void block_count_fini(struct tc_client *c);

/* ---- write_rollback.c ------------------------------------------------------------------------------------------------------- */

void rollback_note_write(struct inode *i);
/* Whether a restored state calls the file clean only because it does not know this client's last write lease. */
bool rollback_refutes_clean(const struct inode *i);
void rollback_note_attr(struct inode *i, const struct attr *a);
void rollback_suspect_all(struct tc_client *c); /* The session that has just opened belongs to a restored cluster. */
void rollback_check(struct tc_client *c, struct inode *i, const struct attr *a); /* @a came with a lease. */
bool rollback_wait(struct tc_call *call, struct inode *i); /* True: the call waits for the verdict. It fails if the file is gone. */
int rollback_take_error(struct inode *i);                       /* for an fsync, once */

/* ---- lost_lease.c -------------------------------------------------------------------------------------------------------- */

void lost_leases_init(struct tc_client *c);
void lost_leases_fini(struct tc_client *c);
bool inode_unsaved(const struct inode *i); /* would a death of this mount lose something of its content? */
void lost_lease_retain(struct tc_client *c, struct inode *i); /* X is being lost: is there anything to save? */
void lost_leases_retry(struct tc_client *c);                  /* there is a session: X is asked for again */
void lost_lease_reacquire(struct tc_client *c, struct inode *i);
/* Something was taken from this session while it was silent: X is in doubt until a commit of it is answered. */
void lease_verify_all(struct tc_client *c);
void lease_verify(struct tc_client *c, struct inode *i);
void lease_verify_retry(struct tc_client *c);
void lease_verify_done(struct tc_client *c, struct inode *i); /* or X is */
/* True: the call waits until it is known whether X is held, or what becomes of the data. */
bool lost_lease_wait(struct tc_call *call, struct inode *i);
/* A commit that told of a cut has ended after X was lost; @a NULL: it was not done. */
void lost_lease_commit_done(struct tc_client *c, struct inode *i, const struct commit_item *it, const struct attr *a);
void lost_lease_regained(struct tc_client *c, struct inode *i); /* i->x is new */
void lost_lease_discard(struct tc_client *c, struct inode *i, int error);
void lost_lease_redirty(struct tc_client *c, struct inode *i, const struct flight *f); /* it did not land */
/* The epoch changes, and nothing would repeat a fenced write of the old one. The blocks in flight therefore become dirty again. */
void flights_supersede(struct tc_client *c, struct inode *i);
/* A truncate of ours that was under way under epoch @was has ended; @e: it was done. False: it is not about what is saved. */
bool lost_lease_truncate_done(struct tc_client *c, struct inode *i, uint64_t was, const struct rpc *r, const struct entry_res *e);

/* ---- buffered_writes.c: takeover_internal.h has what takeover.c needs ----------------------------------------- */

void takeover_save_errors(const struct tc_file *f); /* f->error or f->failed has changed */
void takeover_save_size(const struct inode *i);     /* The history of the kernel's size has changed, or the first of i->files has. */
/* The record of a new write lease, with the content of @init. Its user ends it once it is neither i->x nor i->saved any more. */
struct lease_record *lease_record_new(struct tc_client *c, struct inode *i, const struct lease_record *init);
void lease_record_end(struct tc_client *c, struct inode *i, struct lease_record *rec);
void lease_record_update(const struct inode *i); /* the grant of i->x or its lost ranges have changed */
/* What was just written by dirty_write(). */
void takeover_save_write(struct tc_client *c, struct inode *i, struct buf *data, size_t data_off, uint64_t len, uint64_t off);
/* Where an append goes: to the end, or where another process had put it. It is about to be put there. */
uint64_t takeover_append_offset(const struct tc_client *c, const struct buf *data, uint64_t size);
void takeover_save_append(const struct tc_client *c, const struct buf *data, uint64_t off);
/* Its bytes are taken, and wait; or do not any more. */
void takeover_set_replay(const struct tc_client *c, const struct buf *data, bool waits);
void takeover_truncate(struct tc_client *c, struct inode *i, uint64_t size);
uint64_t takeover_write_stamp(const struct tc_client *c); /* for a flight that is launched now */
void takeover_write_done(struct tc_client *c, struct inode *i, const struct flight *f); /* or was given up */
uint64_t takeover_heap_bytes(const struct tc_client *c); /* that track the blocks which are kept */
void takeover_writes_fini(struct tc_client *c); /* records stay */

/* ---- fetch.c, readahead.c: fetch.h has what only they and read.c share ------------------------------------------------ */

void fetches_drop(struct tc_client *c);
/* Fetch one block for a partial write; wakes i->fetch_wq. */
void block_fetch(struct tc_call *call, struct inode *i, uint64_t block);
/* Fetch blocks of one chunk for horizon_fetched(). */
void horizon_fetch(struct tc_client *c, struct inode *i, uint64_t first, uint32_t count, bool versions_only);
/* Bytes of a block of version @epoch, at file offset @start, that show: the rest is behind the end or a horizon. */
size_t block_visible(const struct inode *i, uint64_t epoch, uint64_t start);
/* Whether block @block, fetched as @b, is lost (PROTOCOL 4.13). One that a truncation masks is an ordinary hole. */
bool block_unreadable(const struct inode *i, const struct qblock *b, uint64_t block);
/* The number by which stores know it: a view has another (PROTOCOL 13.9). */
static inline uint64_t inode_in_stores(const struct inode *i)
{
    return i->attr.below ? i->attr.file : i->ino;
}
/* One allocation, for free(); NULL: @a has none (clone_read.c). */
struct base *bases_copy(const struct attr *a);
void readahead_drop(struct tc_client *c, struct inode *i);
void readahead_close(struct tc_client *c, struct tc_file *file);

/* ---- horizon.c ------------------------------------------------------------------------------------------------------ */

/* Must this block be written under our epoch before anybody is told its content (PROTOCOL 3.6)? */
bool block_unsettled(const struct inode *i, const struct qblock *b, uint64_t block);
void block_rewrite(struct tc_client *c, struct inode *i, const struct qblock *b, uint64_t block);
/* A write was given up. */
void lost_add(struct xlease *x, struct lost_range l);
bool lost_within(const struct xlease *x, uint64_t off, uint64_t len); /* does such a write overlap these bytes? */

/* Is a range being rewritten, or has it to be before the first write? X is held. */
bool horizon_busy(const struct inode *i);
/* Under X, no recall: have entries rewritten until a truncate may add one. True: the call waits, or failed. */
bool horizon_make_room(struct tc_call *call, struct inode *i);
/* blocks NULL: it failed, or something local has changed meanwhile. */
void horizon_fetched(struct tc_client *c, struct inode *i, uint64_t first, uint32_t count, int status,
                     const struct qblock *blocks);

/* ---- stats_report.c ------------------------------------------------------------------------------------------------------- */

char *stats_report(struct tc_client *c); /* as link_owner.counts */
