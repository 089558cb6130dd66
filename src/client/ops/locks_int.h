/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internal declarations for fcntl() and flock() locks, which locks.c (the operations), lock_state.c (the state of each inode) and
 * lock_handoff.c (passing contended locks between clients) share. struct lock_state is in ops.h. The *lock delegation* lets one client set
 * a file's locks without asking the leader.
 */
#pragma once

#include "client/ops/ops.h"

/* A call that sets, releases or tests a lock. */
struct lock_call {
    struct tc_call call;
    struct file_lock lock; /* the requested lock; after a test, the conflicting one */
    bool test;             /* It only tests for a conflict. */
    bool wait;             /* It waits for conflicting locks. */
    bool look;             /* It first asks the leader for conflicts, which costs no Raft entry. */
    bool found;
    bool queued; /* the leader may have it in its queue of waiters */
    bool turn;   /* The leader has said that its turn has come, so it need not ask first. */
};

/* ---- lock_state.c ---- */

struct lock_state *lock_state_get(struct inode *i); /* created if necessary */
/* Saves these locks for the next FUSE daemon, which takes over after a crash or an upgrade. */
void lock_state_note(struct lock_state *st);
void lock_state_changed(struct lock_state *st); /* Continues with whatever is due after a change. This may free @st. */
/* Whether the owner of @l may have a lock of that family, here or at the leader. */
bool lock_may_own(const struct lock_state *st, const struct file_lock *l);
/* Whether @l releases or downgrades any part of an exclusive lock of its owner. */
bool lock_gives_up(const struct lock_state *st, const struct file_lock *l);
/* Whether @i has data that must be flushed before another client gets the lock. */
bool lock_unsaved(const struct inode *i);
/* Flushes the file, with a time limit, and then calls @then. The state is marked busy. */
void lock_save_first(struct lock_state *st, tc_status_fn *then, void *arg);
/* These record that the owner of @l has locked through @f, and that it has no lock of that family on @i any more. */
void locker_add(struct tc_file *f, const struct file_lock *l);
void locker_gone(struct inode *i, const struct file_lock *l);

/* ---- lock_handoff.c ---- */

void handoff_contended(struct lock_state *st); /* another client's request has met one of ours */
bool handoff_is_contended(const struct lock_state *st);
void handoff_wanted(struct lock_state *st, const struct file_lock *l); /* another client waits for @l; may free @st */
void handoff_locks_changed(struct lock_state *st, const struct lock_call *ask); /* @ask has been carried out */
/* The leader has granted @ask, so the write lease may be requested ahead. */
void handoff_granted(struct lock_state *st, const struct lock_call *ask);
/* Notes whether the file was written under the exclusive lock that is being released. */
void handoff_exclusive_ends(struct lock_state *st);
/* Whether the lock delegation must be returned now. If it must be returned later, lock_state_changed() is called then. */
bool handoff_is_due(struct lock_state *st);
void handoff_lease(struct lock_state *st); /* Gives up the write lease along with our last lock, if the waiter is likely to need it. */
