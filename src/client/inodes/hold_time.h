/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The minimum hold time of a lease (PROTOCOL 3.11). Moving a lease to another client costs a flush and a round of the metadata log, so a
 * busy holder finishes a short turn before it acts on a recall, which is the leader's request to return the lease. This applies to read and
 * write leases on files and to directory delegations, and affects only speed.
 *
 * The leader sets the length of the turn in each recall (recall_item.turn_us), and the client allows at most 100 ms from the grant. The
 * turn ends sooner if the application pauses. It includes the final flush, whose duration is estimated from earlier ones, and a writer
 * starts to flush during the turn. The hold_*() functions are the arithmetic alone, which lock_handoff.c also uses for file locks.
 */
#pragma once

#include "common/wire/schema.h"
#include "namespace/sharing.h"

struct inode;
struct tc_client;

/* How something that is leased has been used. The times are those of env_now(). */
struct lease_hold {
    uint64_t since;  /* when it was granted */
    uint64_t used;   /* when the last operation ended */
    unsigned streak; /* rises when an operation follows another without a pause, and falls otherwise; it outlasts the lease */
};

/* Records an operation that the application issued at @began, and that ends @now. */
void hold_used(struct lease_hold *h, uint64_t began, uint64_t now);
/* The time at which a recall that allows @turn_us must be acted on, unless there is another operation before then. */
uint64_t hold_until(const struct lease_hold *h, uint32_t turn_us);

/* Returns true if the recall is deferred, in which case it is passed to recall_deliver() later. */
bool lease_hold_defers(struct tc_client *c, struct inode *i, uint64_t term, const struct recall_item *it);
/* An operation has ended under the inode's lease. */
void lease_hold_used(struct tc_client *c, struct inode *i, uint64_t began);
/* Delivers the deferred recall of @i, if there is one. */
void lease_hold_end(struct tc_client *c, struct inode *i);
/* Discards the deferred recall of @i, because the session has ended. */
void lease_hold_drop(struct tc_client *c, struct inode *i);
/* The write lease is about to be returned, and all its data is durable. This updates the estimate of the flush rate. */
void lease_hold_drained(struct tc_client *c, struct inode *i);
