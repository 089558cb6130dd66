/* SPDX-License-Identifier: Apache-2.0 */
/* Clones and previous versions of files (PROTOCOL 16): what the core and the other features call. */
#pragma once

#include "meta/feature.h"

/* ---- fsm_frozen_state.c: states of files that clones have (PROTOCOL 16) ---- */
void base_drop(struct fsm *f, struct inode *in);
bool clone_unmodified(const struct fsm *f, const struct inode *in); /* it is a clone, and has no block of its own */
void base_row_kept(struct fsm *f, struct slice row, bool kept); /* the row of an inode comes into table `h`, or leaves it */
void bases_fill(struct fsm *f, const struct inode *in, struct wire_arena *a, struct attr *ret);
uint32_t states_add(struct fsm *f, uint64_t file, uint64_t *ks, uint32_t n); /* to the @n ascending @ks; how many they are now */
bool state_restore(struct fsm *f, const struct key *row, struct slice value); /* a row of a dump. True: it was put */
void state_reap(struct fsm *f, struct inode *state);
/* A new state with the blocks that the nodes had of @file at a restore (PROTOCOL 1.13). base_set() has to follow. */
struct inode *state_at_restore(struct fsm *f, uint64_t file, uint32_t generation, uint64_t size, uint64_t bound);
void base_set(struct fsm *f, struct inode *in, struct inode *state, uint64_t size); /* under its epoch of now */

/* ---- fsm_clone.c, fsm_clone_tree.c ---- */
int op_clone(struct fsm *f, const struct clone_req *req);
int op_clone_tree(struct fsm *f, const struct clone_tree_req *req);
bool clone_tree_begun(struct fsm *f, const struct inode *root); /* and not whole yet */
void clone_tree_end(struct fsm *f, const struct inode *root, uint32_t *left); /* at most *left of its rows go; if some is left, all have */

/* ---- fsm_version.c, fsm_version_restore.c ---- */
void version_before_truncate(struct fsm *f, struct inode *in, bool unkept); /* it is about to be truncated to zero; @unkept: SET_UNKEPT */
int version_restore(struct fsm *f, const struct trash_req *req, struct trash_res *res);

/* ---- server_clone.c ---- */
void clones_tick(struct meta_server *s);
bool clone_refuses(struct meta_server *s, const struct request *q); /* true: answered */
/* 0, or the answer to a mount that would misread @ino, and wants S; or whose @op would give it X. */
int clone_unreadable(struct meta_server *s, const struct meta_session *x, uint64_t ino);
void version_lost_log(uint64_t ino, enum fsm_refusal why);
int clone_unwritable(const struct meta_op *op);
