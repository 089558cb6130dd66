/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The minimum hold time (PROTOCOL 3.11). A transfer costs a flush and a round of the metadata log, so a busy holder finishes a short turn
 * before it acts on a recall. The leader sets the length of the turn in each recall (recall_item.turn_us).
 */
#pragma once

#include "common/wire/schema.h"

struct inode;
struct tc_client;

/* A longer pause between two operations is idleness. It is about the cost of a transfer, so waiting in vain at most doubles that. */
#define HOLD_IDLE_NS (2 * NS_PER_MS)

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

/* True: the recall is kept back, and will be passed to recall_deliver() later. */
bool lease_hold_defers(struct tc_client *c, struct inode *i, uint64_t term, const struct recall_item *it);
/* An operation has ended under the inode's lease. */
void lease_hold_used(struct tc_client *c, struct inode *i, uint64_t began);
/* Delivers a recall that was kept back, if there is one. */
void lease_hold_end(struct tc_client *c, struct inode *i);
/* Forgets such a recall, because the session has ended. */
void lease_hold_drop(struct tc_client *c, struct inode *i);
/* The write lease is about to be returned, and all its data is durable. */
void lease_hold_drained(struct tc_client *c, struct inode *i);
