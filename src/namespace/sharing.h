/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The tuned constants with which the leader and the clients share files, directories and locks. They affect speed and fairness, and never
 * consistency. The assertions state how they depend on each other. The other side may run the previous release, so a new value should also
 * satisfy them together with that release's values. The sizes of tables are defined beside the tables.
 */
#pragma once

#include <assert.h>

#include "common/base/base.h"

/* ---- contended directories, at the leader (PROTOCOL 3.10) ---- */

#define CONTENTION_WINDOW_NS NS_PER_S
#define CONTENTION_SWITCHES 16u              /* changes in one window that follow a change by another session */
#define CONTENTION_READS_PER_CHANGE 8u       /* A create needs up to four reads. Well above that, leases are worth their recalls. */
#define CONTENTION_READS_FREE 256u           /* in each window, so that the first reads of many clients decide nothing */
#define CONTENTION_CACHED_NS (10 * NS_PER_S) /* for which a directory keeps its leases after more reads than that */

static_assert(CONTENTION_CACHED_NS > CONTENTION_WINDOW_NS, "the reads that restored the leases must not be counted again");

/* ---- the minimum hold time of a lease (PROTOCOL 3.11) ---- */

/* The leader: */
#define HOLD_ROUND_US 60000u /* the turns of all who wait together, as long as they are at most HOLD_TURNS_MAX */
#define HOLD_TURNS_MIN 3u    /* Those who have just had their turn are about to ask again. */
#define HOLD_TURNS_MAX 12u   /* A shorter turn would be shorter than its transfer. */
#define HOLD_BULK_FACTOR 3u  /* Large writes need some time to fill the pipeline to the storage nodes. */
/* The client: */
#define HOLD_MAX_US 100000u          /* whatever the leader allows */
#define HOLD_IDLE_NS (2 * NS_PER_MS) /* A longer pause ends a turn. A transfer costs as much, so waiting in vain at most doubles that. */
#define HOLD_STREAK_MAX 4u           /* A busy process that is preempted a few times still counts as busy. */

#define HOLD_TURN_NS (HOLD_ROUND_US / HOLD_TURNS_MIN * NS_PER_US) /* the longest turn, except for large writes */

static_assert(HOLD_BULK_FACTOR * HOLD_TURN_NS <= HOLD_MAX_US * NS_PER_US, "a client must accept the longest turn");
static_assert(HOLD_IDLE_NS < HOLD_ROUND_US / HOLD_TURNS_MAX * NS_PER_US, "an idle holder must not use up even the shortest turn");

/* ---- delegations of existing directories (PROTOCOL 11.1) ---- */

/* The leader: */
#define DELEGATION_READERS_MAX 4u           /* With more read leases of other sessions than this, a directory is not delegated. */
#define DELEGATION_PAUSE_NS (10 * NS_PER_S) /* after a recall, and after another session has obtained a read lease */
#define DELEGATION_PAUSE_MAX_NS (160 * NS_PER_S)
/* The client: */
#define DELEGATION_RETRY_NS (10 * NS_PER_S) /* after a refusal */
#define DELEGATION_IDLE_NS (5 * NS_PER_S)   /* An unused delegation is then returned. */

static_assert(DELEGATION_RETRY_NS >= DELEGATION_PAUSE_NS, "the second request must come after the first pause");

/* ---- rotating delegations (PROTOCOL 11.15) ---- */

/* The leader: */
#define ROTATION_TAKERS_MAX 5u              /* More would wait longer than 100 ms, and they share syncs well without delegations. */
#define ROTATION_TAKER_NS (250 * NS_PER_MS) /* for which a session counts as a taker after it has asked */
#define ROTATION_PAUSE_MIN_NS (40 * NS_PER_MS)
#define ROTATION_PAUSE_MAX_NS (10 * NS_PER_S)
#define ROTATION_CALM_NS NS_PER_S          /* A pause is doubled unless the turns have lasted this long. */
#define ROTATION_UNUSED_NS (15 * NS_PER_S) /* Without a request for this long, the rotation may be forgotten. */
/* The client: */
#define ROTATION_STREAK_MIN 4u /* creates in quick succession, after which it asks for turns */
#define ROTATION_STREAK_GAP_NS (25 * NS_PER_MS)
#define ROTATION_IDLE_NS (200 * NS_PER_MS)
#define ROTATION_RETRY_MIN_NS (20 * NS_PER_MS)
#define ROTATION_RETRY_MAX_NS (160 * NS_PER_MS)
#define ROTATION_AWAITED_NS (250 * NS_PER_MS) /* for which calls wait for a turn */
#define ROTATION_WAKE_UP_NS (8 * NS_PER_MS)   /* for the application that has waited, on a busy machine */
#define ROTATION_CHANGES_MIN 4u               /* changes that make a turn worthwhile */
#define ROTATION_POOR_MAX 3u                  /* consecutive turns with fewer changes, after which the client pauses */
#define ROTATION_POOR_PAUSE_NS (5 * NS_PER_S)

#define ROTATION_ROUND_NS (ROTATION_TAKERS_MAX * HOLD_TURN_NS)

static_assert(ROTATION_RETRY_MAX_NS < ROTATION_TAKER_NS, "a client that retries must still count as a taker");
static_assert(ROTATION_ROUND_NS < ROTATION_TAKER_NS, "a client that waits for its turn must still count as a taker");
static_assert(ROTATION_ROUND_NS < ROTATION_AWAITED_NS, "calls must outwait the turns of all other takers");
static_assert(ROTATION_ROUND_NS < ROTATION_IDLE_NS, "waiting for a turn must not look like idleness");
static_assert(ROTATION_WAKE_UP_NS < HOLD_ROUND_US / ROTATION_TAKERS_MAX * NS_PER_US, "an application must wake up within its turn");
static_assert(ROTATION_PAUSE_MAX_NS + ROTATION_CALM_NS < ROTATION_UNUSED_NS, "a pause must be remembered while it can double");

/* ---- file locks (PROTOCOL 9.2) ---- */

/* The leader: */
#define LOCK_TURN_NS (100 * NS_PER_MS)     /* for which a free lock is reserved for the oldest waiter */
#define LOCK_TURN_DOUBLINGS 2u             /* at most, for a client that is too far away to take its turns in that time */
#define LOCK_PATIENCE_NS (100 * NS_PER_MS) /* A lock delegation that has been wanted for this long is recalled. */
#define LOCK_REMIND_NS (30 * NS_PER_MS)    /* between two notices to the same holder */
#define LOCK_WAIT_OVER_NS NS_PER_S         /* A waiter that has not polled for this long is gone. */
#define LOCK_OVERLAP_NS (250 * NS_PER_MS)  /* of the waits of a deadlock; an unlock after a close also has this long to arrive */
/* The client: */
#define LOCK_RESTART_NS (20 * NS_PER_MS)     /* An interrupted wait continues if its caller asks again within this time, */
#define LOCK_RESTART_SHARE 8u                /* and within this fraction of the time for which it had waited. */
#define LOCK_POLL_NS (4 * NS_PER_MS)         /* if the leader will send no notice */
#define LOCK_POLL_QUEUED_NS (64 * NS_PER_MS) /* if it will */
#define LOCK_HOLD_US 8000u                   /* A busy client keeps a lock delegation for this long after it is wanted. */
#define LOCK_WANTED_NS (24 * NS_PER_MS)      /* It then returns it even with locks, which are registered with the leader. */
#define LOCK_CONTENDED_NS NS_PER_S           /* for which a lock counts as contended */

static_assert(LOCK_POLL_QUEUED_NS < LOCK_TURN_NS, "a waiter that has missed its notice must keep its turn");
static_assert((LOCK_TURN_NS << LOCK_TURN_DOUBLINGS) < LOCK_WAIT_OVER_NS, "a waiter does not poll while it takes its turn");
static_assert(3 * LOCK_POLL_QUEUED_NS < LOCK_OVERLAP_NS, "several polls must confirm a deadlock");
static_assert(5 * (LOCK_OVERLAP_NS / (LOCK_RESTART_SHARE + 1) + LOCK_RESTART_NS) < LOCK_OVERLAP_NS, "restarts must not fake a deadlock");
static_assert(LOCK_OVERLAP_NS < LOCK_WAIT_OVER_NS, "a wait must be remembered for long enough to prove a deadlock");
static_assert(LOCK_HOLD_US * NS_PER_US < LOCK_WANTED_NS, "a holder needs time to find a moment without locks");
static_assert(LOCK_REMIND_NS + LOCK_WANTED_NS < LOCK_PATIENCE_NS, "a holder that has missed one notice must not need a recall");

/* ---- following a file that another client extends ---- */

#define SIZE_POLL_NS (100 * NS_PER_MS) /* between a client's polls */
#define SIZE_ASK_NS (190 * NS_PER_MS)  /* between the leader's requests to the writer */

static_assert(SIZE_POLL_NS < SIZE_ASK_NS && SIZE_ASK_NS < 2 * SIZE_POLL_NS, "the writer is asked at every second poll of one client");
