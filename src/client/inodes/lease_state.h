/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state machines of an inode's lease. Any file may read the six members of struct inode that hold their states, but only the functions
 * here assign them, which the lint enforces. A transition that is not in the tables of lease_state.c, or that contradicts another member,
 * aborts the process.
 *
 * The members are `held` (the leases that the client has), `getting` (the lease that it has requested), `phase`, `own`, `claiming` and
 * `ask`; the enums below describe the last four. LEASE_S is a read lease, LEASE_X a write lease, and LEASE_O the reference of an open file.
 * A delegation is a write lease on a directory. A change that strengthens `held` also starts the minimum hold time (hold_time.h).
 */
#pragma once

#include "common/base/base.h"

struct inode;

/* Why the set of leases (inode.held) changes. */
enum lease_event {
    LEASE_GRANTED,   /* A grant was accepted. */
    LEASE_DECLINED,  /* A grant is returned unused. It has replaced what the leader had on record. */
    LEASE_ENDED,     /* A lease was returned, downgraded or lost. */
    LEASE_INHERITED, /* The previous daemon had it. */
};

/* How far the return of a lease has come (recall.c). */
enum recall_phase {
    RECALL_IDLE,
    RECALL_DRAIN,  /* New writers wait, running ones finish, and dirty data is flushed. */
    RECALL_PURGE,  /* The kernel's caches are invalidated, while reads continue under the old lease. */
    RECALL_BLOCK,  /* New reads wait, and running ones finish. */
    RECALL_PURGE2, /* A last invalidation skips the pages of the reads that are waiting. */
    RECALL_COMMIT, /* A commit that ends the write lease is in flight. */
};

/* A directory's delegation (delegation.c). In OWN_ENDED, its END operation is in the write-back log. */
enum own_state { OWN_NONE, OWN_HELD, OWN_ENDING, OWN_ENDED };

/* The request for a delegation (delegation_request.c). Changes wait for it only in CLAIM_AWAITED. */
enum claim_state { CLAIM_NONE, CLAIM_AWAITED, CLAIM_SLOW };

/* The state of the leader's request to commit the size and times, after which the write lease continues (PROTOCOL 3.5). */
enum ask_state { ASK_NONE, ASK_WANTED, ASK_FLUSHING, ASK_COMMIT };

void lease_set_held(struct inode *i, enum lease_event event, uint32_t kinds); /* @kinds: bits of enum lease_kind */
void lease_set_getting(struct inode *i, uint32_t kind); /* LEASE_S or LEASE_X when a request is sent, 0 when it is answered */
void lease_set_phase(struct inode *i, enum recall_phase to);
void lease_set_own(struct inode *d, enum own_state to);
void lease_set_claiming(struct inode *d, enum claim_state to);
void lease_set_ask(struct inode *i, enum ask_state to);
