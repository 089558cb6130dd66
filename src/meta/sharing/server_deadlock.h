/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's record of a caller that waits for a file lock (PROTOCOL 9.2). server_lock_queue.c owns these records. Each is both a place
 * in its file's queue and an edge of the wait-for graph, which server_deadlock.c searches, so a wait always leaves both at once.
 */
#pragma once

#include "meta/server/server_internal.h"
#include "namespace/locks.h"
#include "namespace/sharing.h"

struct lock_owner {
    uint64_t session, owner;
};

struct wait_edge {
    struct lock_owner blocker;     /* Its session is 0 if the waiter is not known to be blocked. */
    uint64_t from, until;          /* The caller certainly waited for the blocker between these times. */
    uint64_t polled_at, waited_us; /* the last poll that was not a duplicate */
    uint64_t hidden_at;            /* when the blocker's client got the lock delegation, or 0 */
};

struct lock_waiter {
    struct file_lock lock;
    uint64_t since, seen; /* when it began to wait, and its last poll */
    uint64_t turn_until;  /* 0: it is not its turn */
    bool listens;         /* its client understands notices */
    struct wait_edge edge;
    struct lock_waiter *prev, *next;             /* in the queue of its file */
    struct lock_waiter *owner_prev, *owner_next; /* among the waits of its owner, which may have several threads */
};

/* An index of the waiters by their owner. */
struct wait_graph {
    struct waiting_owner *by_owner;
    uint64_t searches;
};

void wait_graph_add(struct wait_graph *g, struct lock_waiter *w);
void wait_graph_remove(struct wait_graph *g, struct lock_waiter *w);
/* Returns whether @w is part of a deadlock. */
bool wait_graph_has_cycle(struct wait_graph *g, const struct lock_waiter *w);

/* Updates the edge of @w from its file's locks, or the @holder of their delegation. Returns whether a lock in @table blocks it. */
bool wait_edge_update(struct lock_waiter *w, const struct lock_table *table, uint64_t holder, uint64_t now);
/* Records a poll that has found @w blocked. Returns false if it proves nothing new. */
bool wait_edge_confirm(struct lock_waiter *w, uint64_t waited_us, uint64_t now);
