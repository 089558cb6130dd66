/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A *protected tree* is a directory that is versioned or has locks, with everything below it (PROTOCOL 20.1). Its directories are never
 * delegated and cannot be renamed, so the state machine decides every change there, and the path of a file changes only with the file.
 *
 * A delegation from before the protection may remain. Its holder's operations are already acknowledged, so they are never refused.
 * Instead, nothing below such a delegation gets a version or a lock until it has been recalled.
 */
#pragma once

#include "meta/feature.h"

#define PROTECTED_TREES_MAX 2048U /* One entry may visit all of them. */

/* Returns the top of the protected tree that contains the directory @dir, or NULL. @dir may be NULL. */
struct inode *protected_root(struct fsm *f, const struct inode *dir);
/* Returns the top of a protected tree at or below the directory @dir, or NULL. With @versioned, only versioned ones count. */
const struct inode *protected_below(struct fsm *f, const struct inode *dir, bool versioned);
/* Returns the top of a protected tree that has the lowest inode number above @after, or UINT64_MAX. */
uint64_t protected_next(struct fsm *f, uint64_t after);
/* Returns a directory between @dir and @root, inclusive, that is delegated, or 0. */
uint64_t protected_delegation(struct fsm *f, const struct inode *root, const struct inode *dir);
/* Is @in a regular file with exactly one name, counting those in the trash? */
bool file_has_one_name(const struct inode *in);

/* May @dir be the top of a protected tree? The errors are NOENT, BUSY, XDEV and LIMIT (common/wire/messages/versioning.h). */
int protected_tree_admit(struct fsm *f, const struct inode *dir);
/* Call this after a change of `versioning` or `lock` of the directory @dir. */
void protected_tree_changed(struct fsm *f, struct inode *dir);
void protected_tree_deleted(struct fsm *f, struct inode *dir);
uint32_t protected_trees_count(struct fsm *f);
void protected_trees_clock_reset(struct fsm *f);
/* Call this when the feature level has risen, or older rows have been loaded. It sets `traced_since` where that is missing. */
void protected_trees_begin_tracing(struct fsm *f);

/* Lets the new directory @dir wait for the setting that the deleted directory @old had. Returns false if that setting is lost. */
bool protected_tree_copy(struct fsm *f, const struct inode *old, struct inode *dir);
/* Call this when @top has returned from the trash. Returns the number of directories in it that could not get their setting. */
uint64_t protected_trees_revive(struct fsm *f, struct inode *top);

/* These return the error for a hard link, and for moving a directory. */
int protected_link_check(struct fsm *f, const struct inode *in, const struct inode *dir);
int protected_move_check(struct fsm *f, const struct inode *dir, const struct inode *from, const struct inode *to);

/* For the leader. */
bool fsm_is_protected(struct fsm *f, uint64_t dir);
bool fsm_has_versioned_trees(struct fsm *f);
