/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The private interface between the state machine's files for clones and previous versions. A *frozen state* is a nameless inode that
 * stands for a file's blocks at one moment, and a clone reads through to it (clone.h). These functions check the limits on frozen states,
 * find or create one, track which previous version in the trash each one backs, and clone a single inode out of a snapshot.
 */
#pragma once

#include "common/base/work.h"
#include "meta/fsm/fsm_int.h"

/* ---- fsm_frozen_state.c ---- */
/* What a frozen state is needed for: a clone of one file, a clone of a tree, or a previous version. Each has its own limits. */
enum state_use { STATE_COPY, STATE_TREE, STATE_VERSION };
/* Returns the limit that forbids a clone of @in, or REFUSAL_NONE. @in is the inode of @file, either live or as a snapshot sees it. */
enum fsm_refusal state_refusal(struct fsm *f, uint64_t file, const struct inode *in, enum state_use use);
/*
 * Finds or creates the frozen state for that clone. The caller must then call base_set(). Returns NULL if a row is corrupt or a limit
 * forbids the clone, which is reported in @ret_why unless that is NULL. The states that it reads are charged to @budget, which may be NULL.
 */
struct inode *state_keep(struct fsm *f, uint64_t file, const struct inode *in, enum state_use use, struct work_budget *budget,
                         enum fsm_refusal *ret_why);
/* A frozen state that backs a previous version, which is the trash entry (dir, id). That entry may no longer exist. */
struct state_version {
    uint64_t state, time, dir, id;
};
/* Records which trash entry @state backs. An @id of 0 means none. */
void state_version_set(struct fsm *f, const struct inode *state, uint64_t dir, uint64_t id);
/* Lists up to @max previous versions of @file, oldest first, and returns their number. */
uint32_t state_versions(struct fsm *f, uint64_t file, struct state_version *ret, uint32_t max);
/* Returns whether state_keep() would return the existing frozen state @state. */
bool state_is(struct fsm *f, uint64_t state, uint64_t file, const struct inode *in);

/* ---- fsm_clone_tree.c ---- */
/* Gives the new inode @clone the data of @from, which the frozen @state keeps. */
void inode_share_data(struct fsm *f, struct inode *clone, const struct inode *from, struct inode *state);
/* Creates a nameless clone of @from, an inode in a snapshot. Returns NULL, and changes nothing, if a limit forbids that. */
struct inode *inode_cloned(struct fsm *f, const struct inode *from, enum state_use use, struct work_budget *budget);
