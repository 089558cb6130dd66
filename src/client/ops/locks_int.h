/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internal declarations for fcntl() and flock() locks, which locks.c (the operations), lock_state.c (the state of each inode) and
 * lock_handoff.c (passing contended locks between clients) share. struct lock_state is in ops.h. The *lock delegation* lets one client set
 * a file's locks without asking the leader. A lock's *family* tells whether it is an fcntl() or a flock() lock.
 */
#pragma once

#include "client/ops/ops.h"

/* A call that sets, releases or tests a lock. */
struct lock_call {
    struct tc_call call;
    struct file_lock lock; /* the requested lock; after a test, the conflicting one */
    uint64_t since;        /* when the wait began, which is before the call did if a signal has restarted it */
    bool test;             /* It only tests for a conflict. */
    bool wait;             /* It waits for conflicting locks. */
    bool look;             /* The next request is a read-only query for conflicts (MSG_LOCK_LOOK), which needs no Raft entry. */
    bool found; /* The test has found a conflict, which is in `lock`. */
    bool queued; /* the leader may have it in its queue of waiters */
    bool turn;   /* The leader has said that this waiter is next, so the query is skipped. */
};

/* ---- lock_state.c ---- */

struct lock_state *lock_state_get(struct inode *i); /* created if necessary */
/*
 * Copies the inode's locks, and any that is being requested, to the shared memory from which the next FUSE daemon takes over after a crash
 * or an upgrade.
 */
void lock_state_note(struct lock_state *st);
/*
 * Call this after every change of @st. It calls lock_state_note(). Unless a request or flush is in progress, it then returns the lock
 * delegation if that is due, wakes the waiting calls, or frees @st if it is no longer needed.
 */
void lock_state_changed(struct lock_state *st);
/* Whether the owner of @l holds a lock of the same family on this inode, or may hold one because the outcome of a request is unknown. */
bool lock_may_own(const struct lock_state *st, const struct file_lock *l);
/* Whether @l releases or downgrades any part of an exclusive lock of its owner. */
bool lock_gives_up(const struct lock_state *st, const struct file_lock *l);
/* Whether @i has data that must be flushed before another client gets the lock. */
bool lock_unsaved(const struct inode *i);
/*
 * Flushes the file's data for at most 10 s, and then calls @then. It sets st->busy, which makes other lock calls wait, and st->saves. The
 * caller must clear both afterwards.
 */
void lock_save_first(struct lock_state *st, tc_status_fn *then, void *arg);
/* Records that the owner of @l has locked through @f, so that its locks are released with @f. */
void locker_add(struct tc_file *f, const struct file_lock *l);
/* Drops those records, because the owner of @l has no lock of that family on @i any more. */
void locker_gone(struct inode *i, const struct file_lock *l);

/* ---- lock_restart.c ---- */

/* The caller of @ask has stopped waiting, and leaves the leader's queue. If it was @interrupted, it keeps its place for a moment. */
void lock_wait_end(const struct lock_call *ask, bool interrupted);
/* Returns whether the new call @ask continues an interrupted wait, and sets ask->since if so. */
bool lock_wait_resume(struct lock_call *ask);

/* ---- lock_handoff.c ---- */

/*
 * These functions decide when the lock delegation and the file's write lease pass to a client that waits for a lock. They affect only speed
 * and fairness, and never grant a lock. The other two files report events to them, and ask handoff_is_due().
 */

/* Records a conflict with another client. The inode's locks then count as contended for one second. */
void handoff_contended(struct lock_state *st);
bool handoff_is_contended(const struct lock_state *st);
/* Handles the leader's notice that another client waits for @l, which limits how long the delegation is kept. This may free @st. */
void handoff_wanted(struct lock_state *st, const struct file_lock *l);
/* Call this when @ask has set or released a lock. It times the local critical sections, to tell whether this client is still busy. */
void handoff_locks_changed(struct lock_state *st, const struct lock_call *ask);
/*
 * Call this when the leader has granted @ask. If that waited for a contended exclusive lock, and the file was written under the previous
 * one, the write lease is requested now, before the first write.
 */
void handoff_granted(struct lock_state *st, const struct lock_call *ask);
/* Notes whether the file was written under the exclusive lock that is being released. */
void handoff_exclusive_ends(struct lock_state *st);
/* Whether the lock delegation must be returned now. If it must be returned later, lock_state_changed() is called then. */
bool handoff_is_due(struct lock_state *st);
/*
 * Call this when the last lock or the delegation is given up. If another client waits and the file was written under the lock, the write
 * lease is released, or only downgraded if that client wants a shared lock.
 */
void handoff_lease(struct lock_state *st);
