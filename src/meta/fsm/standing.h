/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Answers the two questions that the trash, snapshots, versions, clones, quotas and locks have in common (PROTOCOL 10.18): what keeps an
 * inode in existence, and which directories are above it.
 *
 *   linked ──last name deleted──┬──► trashed ──────────expired───────────┐
 *      │                        ├──► version ──discarded──► (trashed) ───┼──► orphan ──► reaped
 *      │                        └────────────────────────────────────────┤
 *      └──deleted whole──► trashed tree ──expired────────────────────────┘
 *                                └──dismantled──► trashed
 *
 * A restore leads back to "linked" from every standing but "orphan". The standing is derived from the inode's row, and is not stored. A
 * view (snapshot.h) has the standing that its inode had in the snapshot, except that a noncurrent version appears as an orphan.
 */
#pragma once

#include "meta/fsm/fsm_int.h"

enum inode_standing {
    /*
     * It is the root, or has a directory entry, which may be inside a tree that is in the trash (see dir_top()). A file may also have
     * deleted names in the trash, or be the current version of its key.
     */
    STANDING_LINKED,
    STANDING_TRASHED_TREE, /* A directory in the trash that has its entries: it was deleted whole, or is being restored or cloned. */
    STANDING_TRASHED,      /* Only the trash refers to it. */
    STANDING_VERSION,      /* A noncurrent version: only its row in a versioned directory refers to it. */
    STANDING_ORPHAN,       /* Nothing refers to it. It is queued, and will be reaped when no client has it open. */
    STANDING_FROZEN,       /* A frozen state, which ends with the last clone that is based on it (fsm_frozen_state.c). */
};

static inline enum inode_standing inode_standing(const struct inode *in)
{
    if (in->nlink)
        return S_ISDIR(in->mode) && in->trash.names ? STANDING_TRASHED_TREE : STANDING_LINKED;
    if (in->trash.names)
        return STANDING_TRASHED;
    if (in->version)
        return STANDING_VERSION;
    return in->state.file ? STANDING_FROZEN : STANDING_ORPHAN;
}

/* @in may be NULL, which has no standing. */
static inline bool inode_is(const struct inode *in, enum inode_standing standing)
{
    return in && inode_standing(in) == standing;
}

/* Can a user still reach @in, or restore it? It may be NULL. */
static inline bool inode_is_retained(const struct inode *in)
{
    return in && !inode_is(in, STANDING_ORPHAN) && !inode_is(in, STANDING_FROZEN);
}

/* The blocks of @in that only the trash still has. */
static inline uint64_t trash_blocks(const struct inode *in)
{
    return inode_is(in, STANDING_TRASHED) ? in->blocks : 0;
}

/* Call this once after @in has lost a name, a trash entry or its version row. If that was its last holder, it is queued as an orphan. */
void inode_release(struct fsm *f, struct inode *in);
/* Call this when a restore gives @in a name again. It has been deleted, or noncurrent, since @since (PROTOCOL 14.4). */
void inode_returns(struct fsm *f, struct inode *in, uint64_t since);
/* Adds to the absence of @to those of the directories, from @dir upwards, with which @in has returned. @dir may be NULL. */
void inode_inherit_absence(struct fsm *f, struct inode *to, const struct inode *in, const struct inode *dir);

/* ---- ancestors ---- */

/* Which directory is above an inode. Under the first three rules, that of a file is known only if the file has exactly one name. */
enum ancestry {
    ANCESTRY_LINKED,  /* It follows directory entries, and so ends at the trash: quotas and protected trees. */
    ANCESTRY_TREES,   /* It also leads from a trashed tree to the directory from which that was deleted. */
    ANCESTRY_FORMER,  /* It leads from every deleted directory to its former parent, if that still exists: classes and retentions. */
    ANCESTRY_COUNTED, /* It leads to the directory in whose usage the inode is counted (PROTOCOL 15.1). */
    ANCESTRY_OWNED,   /* It leads from a deleted inode to the nearest directory above its last name that has had an owner (PROTOCOL 22). */
};

/* Returns the directory directly above @in, or NULL. Nothing is above the root. */
struct inode *dir_above(struct fsm *f, const struct inode *in, enum ancestry rule);

/* Returns the next ancestor of @in that is not plain (fsm_ancestors.c) or has the number @stop, which may be 0. NULL ends the walk. */
static inline const struct inode *ancestor_next(struct fsm *f, const struct inode *in, enum ancestry rule, uint64_t stop)
{
    return dir_skip(f, dir_above(f, in, rule), stop);
}

/* Visits @start, unless it is NULL, and then its ancestors as ancestor_next() returns them. The cost does not depend on the depth. */
#define FOR_EACH_ANCESTOR(at, f, start, rule, stop) /* NOLINTNEXTLINE(bugprone-macro-parentheses): @at is declared here. */ \
    for (const struct inode *at = (start); (at); (at) = ancestor_next(f, at, rule, stop))

/* Returns whether the inode @ino is @in, which may be NULL, or one of its ancestors. */
bool ancestors_include(struct fsm *f, const struct inode *in, enum ancestry rule, uint64_t ino);

/* Is the directory @ino @top, or below it? A trashed tree counts as being where it was. */
static inline bool dir_is_within(struct fsm *f, uint64_t ino, const struct inode *top)
{
    return ancestors_include(f, fsm_inode_get(f, ino), ANCESTRY_TREES, top->ino);
}

/*
 * Returns the directory at which the entries that lead to @dir begin: the root, or else one that is not linked. The result is NULL if @dir
 * is NULL, or an ancestor is missing.
 */
const struct inode *dir_top(struct fsm *f, const struct inode *dir);
