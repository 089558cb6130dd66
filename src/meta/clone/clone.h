/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Clones and previous versions of files (PROTOCOL 16). This header declares what the core of the metadata server and the other features
 * call (see meta/feature.h).
 *
 * A clone shares the blocks of its source instead of copying them. It reads through to its *base*, which is a *frozen state* of the source:
 * a nameless inode that stands for the source's blocks at one moment, and that exists for as long as something refers to it. A previous
 * version is a clone that is put into the trash when a file is truncated to zero. A whole tree is cloned from a snapshot, in many steps.
 * Generations and pre-images are defined in snapshot/snapshot.h.
 *
 * Functions that take a struct fsm belong to the replicated state machine, and the others run on the leader. Each op_*() function applies
 * one log entry and returns 0 or a negative error.
 */
#pragma once

#include "meta/feature.h"

/* ---- fsm_frozen_state.c: the frozen states that clones refer to ---- */
/* Detaches @in from its base, if it has one. The base is deleted if that was the last reference to it. */
void base_drop(struct fsm *f, struct inode *in);
/* Returns whether @in is a clone that has no blocks of its own yet. */
bool clone_unmodified(const struct fsm *f, const struct inode *in);
/* Adjusts the reference count of a base when @row, an inode that may refer to one, becomes a pre-image (@kept) or ceases to be one. */
void base_row_kept(struct fsm *f, struct slice row, bool kept);
/* Adds the chain of bases of @in to the attributes that a client receives. Memory comes from @a. */
void bases_fill(struct fsm *f, const struct inode *in, struct wire_arena *a, struct attr *ret);
/* Merges the generations of the frozen states of @file into the @n ascending numbers in @ks, and returns the new count. */
uint32_t states_add(struct fsm *f, uint64_t file, uint64_t *ks, uint32_t n);
/* Handles a row of a dump that is loaded without its snapshots. Returns true if it has stored an adjusted copy of the row. */
bool state_restore(struct fsm *f, const struct key *row, struct slice value);
/* Releases a frozen state that state_restore() has marked as an orphan. */
void state_reap(struct fsm *f, struct inode *state);
/*
 * Creates a frozen state for the blocks that the storage nodes had of @file at a restore (PROTOCOL 1.13). The caller must call base_set().
 */
struct inode *state_at_restore(struct fsm *f, uint64_t file, uint32_t generation, uint64_t size, uint64_t bound);
/* Makes @state the base of @in, as of the current epoch of @in, and sets the size of @in to @size. */
void base_set(struct fsm *f, struct inode *in, struct inode *state, uint64_t size);

/* ---- fsm_clone.c, fsm_clone_tree.c ---- */
int op_clone(struct fsm *f, const struct clone_req *req);
int op_clone_tree(struct fsm *f, const struct clone_tree_req *req);
/* Returns whether @root is the top of a tree clone that has been started and is not complete. */
bool clone_tree_begun(struct fsm *f, const struct inode *root);
/* Deletes up to *@left of the rows that track the cloning of @root, and reduces *@left. If that stays above 0, the cleanup is complete. */
void clone_tree_end(struct fsm *f, const struct inode *root, uint32_t *left);

/* ---- fsm_version.c, fsm_version_restore.c ---- */
/*
 * Call this before @in is truncated to zero, to put a previous version into the trash. With @unkept (SET_UNKEPT), the client has asked to
 * keep none. @by is the user who truncates, or NULL if unknown.
 */
void version_before_truncate(struct fsm *f, struct inode *in, bool unkept, const struct deleter *by);
/* For versioned directories: returns a nameless clone of @in, which has no write lease and has passed the check. */
int version_clone_check(struct fsm *f, const struct inode *in);
struct inode *version_clone(struct fsm *f, const struct inode *in);
/* Replaces a file with a previous version from the trash or a snapshot. OPNOTSUPP means that the caller must restore and rename. */
int version_restore(struct fsm *f, const struct trash_req *req, struct trash_res *res);

/* ---- server_clone.c ---- */
/* Enables clones in the cluster once all servers and active clients support them. */
void clones_tick(struct meta_server *s);
/*
 * Checks a request that needs clones: CLONE, CLONE_TREE, or the restore of a version from a snapshot. Returns true if it has answered @q,
 * because clones are not available or because @q only asks whether they are.
 */
bool clone_refuses(struct meta_server *s, const struct request *q);
/* Returns 0, or the error for a client that asks for a read lease on @ino but is too old to read that clone correctly. */
int clone_unreadable(struct meta_server *s, const struct meta_session *x, uint64_t ino);
/* Logs why no previous version was kept of the truncated file @ino. */
void version_lost_log(uint64_t ino, enum fsm_refusal why);
/* Like clone_unreadable(), for an operation that would give its client the write lease. */
int clone_unwritable(const struct meta_op *op);
