/* SPDX-License-Identifier: Apache-2.0 */
/* What the files that implement file locks share. */
#pragma once

#include "client/ops/ops.h"

struct lock_call {
    struct tc_call call;
    struct file_lock lock; /* asked for; the result of a test: what was found */
    bool test;  /* else it is set */
    bool wait;  /* for another that is in the way */
    bool look;  /* ask before there is an entry for it */
    bool found;
    bool queued; /* the leader may have it in its queue of waiters */
    bool turn;   /* the leader has said that it need not look first */
};

/* ---- lock_state.c ---- */

struct lock_state *lock_state_get(struct inode *i); /* created if necessary */
void lock_state_note(struct lock_state *st);
void lock_state_changed(struct lock_state *st); /* may free @st */
bool lock_may_own(const struct lock_state *st, const struct file_lock *l);
bool lock_gives_up(const struct lock_state *st, const struct file_lock *l);
bool lock_unsaved(const struct inode *i);
void lock_save_first(struct lock_state *st, tc_status_fn *then, void *arg);
void locker_add(struct tc_file *f, const struct file_lock *l);
void locker_gone(struct inode *i, const struct file_lock *l);

/* ---- lock_handoff.c ---- */

void handoff_contended(struct lock_state *st); /* another client's request has met one of ours */
bool handoff_is_contended(const struct lock_state *st);
void handoff_wanted(struct lock_state *st, const struct file_lock *l); /* another client waits for @l; may free @st */
void handoff_locks_changed(struct lock_state *st, const struct lock_call *ask); /* @ask has been carried out */
void handoff_granted(struct lock_state *st, const struct lock_call *ask); /* by the leader */
void handoff_exclusive_ends(struct lock_state *st);
/* Must L be returned now? If it must be later, lock_state_changed() is called then. */
bool handoff_is_due(struct lock_state *st);
void handoff_lease(struct lock_state *st); /* our last lock is going to the other clients */
