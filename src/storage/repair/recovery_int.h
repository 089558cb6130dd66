/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state that recovery.c, which schedules the rebuilding and comparison of placement groups, shares with recovery_group.c, which works
 * on one group. To "shed" is to purge stale data of a group that this node rejoins, and to "drop" is to delete a group that it has left. A
 * "backfill" copies a group that the node is joining. WORK_DIGEST compares only the digests of many groups, and WORK_COMPARE finds and
 * repairs the chunks that differ in one. Comparisons are also made periodically: *quick* ones look only at recently changed chunks, and
 * *full* ones may list all.
 */
#pragma once

#include "common/wire/classes.h"
#include "storage/background/backoff.h"
#include "storage/background/work_queue.h"
#include "storage/chunks/chunk_fragments.h"
#include "storage/repair/compare.h"
#include "storage/repair/retire.h"
#include "storage/repair/verify.h"

#define PGS_AT_ONCE 64 /* Most have few chunks, and spend their time waiting for replies. */

enum group_work { WORK_NONE, WORK_DIGEST, WORK_COMPARE, WORK_BACKFILL, WORK_DROP, WORK_SHED };

/* The order in which groups start. A node refuses a group's writes until it has shed, and may be needed for a quorum (PROTOCOL 6.9). */
enum priority { PRIORITY_SHED, PRIORITY_ENDANGERED, PRIORITY_FILL, PRIORITY_DROP, PRIORITY_COMPARE, PRIORITIES };

struct pg_work;

/* What this node has of a group. */
enum remains {
    REMAINS_NONE,
    REMAINS_UNKNOWN,     /* It has not looked since it started. */
    REMAINS_SOME,        /* It is a member, or has a former replica that may still be needed. */
    REMAINS_LAST_RESORT, /* only chunks that it keeps although they cannot repair the group (retire.h) */
    REMAINS_LATE_WRITES, /* at most the unacknowledged writes that a drop without delay has overtaken */
};

struct former_replica {
    uint32_t kept;    /* chunks that the last pass did not delete */
    uint32_t keeping; /* the same, of the current pass */
    bool needed;      /* One of those is RETIRE_NEEDED. */
    uint8_t remains;  /* enum remains */
    struct backoff retries; /* consecutive passes that left something */
};

struct pg_state {
    uint64_t ready; /* the epoch at which this new replica was complete */
    uint64_t retry_at;
    struct queue_place place; /* in the queue while it wants work other than WORK_DIGEST, and is not running */
    uint64_t unsettled_at; /* when a quick comparison first left a difference to the next full one, or 0 */
    uint8_t want;    /* enum group_work */
    uint8_t routine; /* attempts left as a periodic comparison; 0 if there is a reason for the work */
    bool quick;      /* The comparison is a quick one, which neither lists nor retries. */
    bool postponed;  /* A quick comparison has failed, so the group waits for the next full one. */
    bool again;      /* A reason to compare arose while a comparison was running. */
    bool running;
    bool endangered; /* A replica does not answer. */
    bool no_quorum;  /* at the last attempt */
    struct backoff stalls; /* attempts in a row that have failed only for corrupt blocks */
    struct former_replica former;
    struct verified_range verified;
};

struct holders {
    struct pg_ready *joining;    /* the holder groups whose transition waits for this node, in ascending order */
    uint32_t n_joining, cursor;  /* The next heartbeat continues at the cursor. */
    uint32_t n_member;           /* holder groups that have this node in either set */
    uint32_t n_former;           /* other groups of the map's layouts, of which it still has fragments */
    uint32_t n_last_resorts;     /* unreadable fragments in groups that it has left, which n_former omits */
    uint32_t n_empty;
    uint64_t empty[LAYOUTS_MAX]; /* the closed layouts of which it has none */
    bool uncounted;              /* A layout has changed since the last census began, or that has failed. */
    bool vacated;                /* A census found no fragment, and the node has not been a holder since that began. */
    bool emptying;               /* It has fragments of a former group, or fragments or a gap in a closed layout. */
    struct wire_u64s stored;     /* the groups that the last census found ... */
    uint64_t stored_epoch;       /* ... and the map epoch at its start; 0 if there is no result */
    uint64_t stored_at;          /* the time of that start */
    struct fragment_census census;
    struct env_queue queue;
    uint64_t census_epoch, census_began, census_due;
};

struct recovery {
    struct storage_server *s;
    struct pg_state *pgs;
    struct work_queue queue;
    uint32_t n_pgs, n_running; /* all groups, and those being worked on */
    uint32_t ready_cursor;     /* of the round-robin scan for complete replicas to report */
    uint64_t n_want, n_due; /* groups to look at, and chunks known to be due */
    uint64_t n_digest;      /* of n_want: groups that wait for WORK_DIGEST */
    uint64_t n_shed;        /* of n_want: groups that wait for WORK_SHED */
    uint64_t n_drop;        /* of n_want: groups that wait for WORK_DROP */
    uint64_t n_fill;        /* of n_want: groups that this node is joining */
    uint32_t n_copying;     /* groups whose transition waits for a report from this node */
    uint32_t n_dropping;    /* of n_running: WORK_DROP */
    uint32_t n_held;        /* groups with REMAINS_UNKNOWN or REMAINS_SOME */
    uint64_t n_kept;        /* the sum of former.kept */
    bool draining;          /* as the leader said last */
    bool has_promised;
    struct survival promised; /* likewise */
    bool leader_silent;     /* The last question about inodes timed out. */
    bool began_empty;       /* The data directory was new when this process started. */
    uint32_t healing;       /* chunks and batches under way, except in drops */
    uint32_t page;          /* chunks in a page of a manifest */
    uint64_t probe_at;      /* the last turn that was given to a group without a quorum */
    uint64_t no_space_at;   /* when the disk was last seen full; 0 once the groups have been compared since */
    bool tight;             /* Free space is below store_tight_below(). */
    uint64_t looked;        /* when endangered groups were last looked for */
    uint32_t look_cursor;   /* the group at which that search continues */
    struct pg_work *works;
    struct holders holders;
    struct fiber *round; /* that compares digests, or NULL */
    struct env_timer timer;
    uint64_t full_at, quick_at; /* the next periodic comparisons */
    uint64_t full_changes;      /* chunk_store_changes() when the last full one began */
    uint64_t done;              /* chunks and groups that have been completed since the start */
    struct {                    /* the recent rate at which `done` grows */
        uint64_t at, done;
        double per_s;
    } speed;
};

/* recovery.c */
/* Whether that work must wait for free space, if @in_flight more bytes are still to arrive. */
bool recovery_spares_space(const struct recovery *r, uint64_t pg, enum group_work kind, uint64_t in_flight);
void recovery_retry_at(struct recovery *r, uint64_t pg, uint64_t at);
/* The group's work has ended and has been freed. */
void recovery_group_done(struct recovery *r, uint64_t pg, uint64_t epoch, enum group_work kind, int status);
/* A quick comparison has left a difference in @pg, which may be a write that this node has missed. */
void recovery_note_unsettled(struct recovery *r, uint64_t pg);

/* recovery_former.c */
/* Deletes one chunk of a former replica, unless it must be kept, which is no error. For WORK_SHED, the caller sets one_suffices. */
TC_MUST_CHECK int former_remove_chunk(struct fiber *f, struct retire *retire);
/* Whether the group is moving, has too few members or survives too little, so that its former replicas are left alone. */
bool former_must_stay(const struct recovery *r, const struct map_pg *pg);
void former_set_remains(struct recovery *r, uint64_t pg, enum remains remains);
void former_rejoined(struct recovery *r, uint64_t pg); /* The node is a member again, and its purge is over. */
/* Takes the result of a WORK_DROP or WORK_SHED in the current epoch. Returns @status, or an error if chunks were kept. */
int former_pass_end(struct recovery *r, uint64_t pg, enum group_work kind, int status);

/* recovery_holders.c */
void holders_survey(struct recovery *r); /* after a map has become durable */
void holders_tick(struct recovery *r);
void holders_fini(struct holders *h);
uint32_t holders_ready(struct recovery *r, struct pg_ready *to, uint32_t max);
void holders_beat(struct holders *h, struct store_beat_req *req);

/* recovery_group.c */
uint32_t group_page_size(uint64_t memory_bytes);
TC_MUST_CHECK int group_start(struct recovery *r, uint64_t pg, enum group_work kind);
void groups_map_changed(struct recovery *r);       /* Wakes the groups that wait for a turn under an outdated epoch. */
uint64_t groups_backlog(const struct recovery *r); /* chunks that are due, except in periodic comparisons and drops */
