/* SPDX-License-Identifier: Apache-2.0 */
/* What the files of clones and previous versions share. */
#pragma once

#include "meta/fsm/fsm_int.h"

/* ---- fsm_frozen_state.c ---- */
enum state_use { STATE_COPY, STATE_TREE, STATE_VERSION };
/* Whether a limit forbids a clone of @in, which is the file @file or its row in a snapshot. */
enum fsm_refusal state_refusal(struct fsm *f, uint64_t file, const struct inode *in, enum state_use use);
/* The base for that clone; base_set() has to follow. NULL: it is refused, as *@ret_why says (may be NULL), or a row is corrupt. */
struct inode *state_keep(struct fsm *f, uint64_t file, const struct inode *in, enum state_use use, enum fsm_refusal *ret_why);
/* A state for which the trash entry (dir, id) was made. That entry may be gone. */
struct state_version {
    uint64_t state, time, dir, id;
};
void state_version_set(struct fsm *f, const struct inode *state, uint64_t dir, uint64_t id); /* @id 0: none any more */
uint32_t state_versions(struct fsm *f, uint64_t file, struct state_version *ret, uint32_t max); /* oldest first */
bool state_is(struct fsm *f, uint64_t state, uint64_t file, const struct inode *in); /* would state_keep() give that one? */

/* ---- fsm_clone_tree.c ---- */
/* A new inode like @from, a view, that shares its data and has no name. NULL: past a limit, and nothing was changed. */
struct inode *inode_cloned(struct fsm *f, const struct inode *from, enum state_use use);
