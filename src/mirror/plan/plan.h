/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A plan is the list of changes that turns one directory tree into another, for `tercet mirror` and `tercet snapshot diff` (PROTOCOL 18.5).
 * Each item is a file or directory with its place in the old tree, in the new tree, or in both. A place is the item of the parent directory
 * and one name, so a plan has no paths: it cannot lead out of the tree or through a symbolic link, its depth is unlimited, and a renamed
 * tree is a single item.
 *
 * The functions here build, prune and sort a plan, open its items in a real tree (struct plan_tree), read their attributes, and validate a
 * plan that was received. A plan holds no file data. An item also records what a run had to skip.
 */
#pragma once

#include "mirror/plan/attributes.h"

enum { OLD, NEW, PLAN_SIDES };
#define PLAN_TOP 0u /* the item of the top directory, whose name is "." */
#define PLAN_ITEMS_MAX 200000000u

enum item_flags {
    ITEM_CHANGED = 1,  /* its attributes differ */
    ITEM_PATCH = 2,    /* its data may differ */
    ITEM_LINK = 4,     /* it is a new hard link to the item @link */
    ITEM_EXPECTED = 8, /* @old_size and @old_mtime say what the destination should have */
    ITEM_RETRY = 16,   /* an earlier run skipped some of it, so its size and time at the destination are unknown */
    ITEM_WHOLE = 32,   /* its data at the destination is unknown too, so the patch covers the whole file */
    ITEM_FLAGS = 63,
};

/* What a run could not copy (skipped.h). */
enum item_skip {
    SKIP_MISSING = 1,    /* it is not in its new place, */
    SKIP_SUPERSEDED = 2, /* which still has the file that it should have replaced */
    SKIP_DATA = 4,       /* its content was not stored */
    SKIP_ATTRIBUTES = 8,
    SKIP_SOURCE = 16, /* the error came from the source */
    SKIP_OF_NAME = SKIP_MISSING | SKIP_SUPERSEDED,
    SKIP_OF_INODE = SKIP_DATA | SKIP_ATTRIBUTES,
    SKIP_FLAGS = 31,
};

struct item {
    struct item_place {
        const char *name; /* NULL: the item is not in this tree */
        uint32_t dir; /* the item of the parent directory */
        uint32_t depth; /* set by plan_measure() */
    } at[PLAN_SIDES];
    uint32_t flags, link; /* enum item_flags, and the item that an ITEM_LINK refers to */
    uint16_t skip, error; /* enum item_skip, and the errno that explains it */
    bool is_linked;       /* at the receiver: it is a new file that other items are links to */
    bool stays;           /* at the receiver: it is not removed, because its replacement is absent */
    bool is_preserved;    /* at the receiver: it is removed, but a skipped file may need it, so it moves to DEST/displaced */
    struct attributes attrs; /* in the new tree; only the type is always known */
    uint64_t old_size;
    struct timespec old_mtime;
};

struct plan {
    struct item *items;
    uint32_t n;
    struct wire_arena pool; /* for names and attributes */
};

void plan_init(struct plan *p); /* with the item PLAN_TOP */
void plan_fini(struct plan *p);
/* Adds an item that has no place yet. Pointers to items become invalid. */
uint32_t plan_add(struct plan *p, uint32_t type);
void plan_place(struct plan *p, uint32_t index, int side, uint32_t dir, const char *name);
/* Sets the depths. Fails if a place is not in a directory of the same tree, or if directories contain each other. */
TC_MUST_CHECK int plan_measure(struct plan *p);
/*
 * Drops the items that neither change nor lead to a change, and without @with_removed_content also what is removed together with its
 * directory. Sorts the rest: directories from the top down, and then files by directory.
 */
TC_MUST_CHECK int plan_compact(struct plan *p, bool with_removed_content);
/* The path relative to the top, which the caller frees. */
char *plan_path(const struct plan *p, uint32_t index, int side);
/* Records "cannot @verb PATH" with the text of errno, and returns -1. */
int plan_fail(const struct plan *p, uint32_t index, const char *verb);

static inline bool item_in(const struct item *it, int side)
{
    return it->at[side].name;
}

static inline bool item_moves(const struct item *it)
{
    return item_in(it, OLD) && item_in(it, NEW) && (it->at[OLD].dir != it->at[NEW].dir || strcmp(it->at[OLD].name, it->at[NEW].name) != 0);
}

/* Is it a new file or directory, as opposed to a new link? */
static inline bool item_is_created(const struct item *it)
{
    return !item_in(it, OLD) && !(it->flags & ITEM_LINK);
}

/* Is it a new file, directory or link that exists nowhere at the destination, because it was skipped? */
static inline bool item_is_absent(const struct item *it)
{
    return !item_in(it, OLD) && (it->skip & SKIP_DATA);
}

static inline void item_skip(struct item *it, uint32_t skip, int error)
{
    it->skip = (uint16_t)((it->skip & ~(uint32_t)SKIP_SOURCE) | (skip & SKIP_FLAGS));
    it->error = (uint16_t)error;
}

/* Opens the directories of a plan in one of its trees, without following links or entering mounts, and caches the descriptors. */
struct plan_tree {
    const struct plan *plan;
    int side, top;
    /* Optional. Returns the directory that temporarily holds the item under its number, or -1 if it is in its place. */
    int (*holder)(void *arg, uint32_t index);
    void *arg;
    char number[16];
    struct {
        uint32_t index; /* PLAN_TOP: unused */
        int fd;
    } cache[61];
};
/* Closes the cached descriptors. This must follow plan_compact(). */
void plan_tree_flush(struct plan_tree *t);
/* These return a descriptor that is valid until the next call, or -1 with errno set and no message. */
int plan_tree_dir(struct plan_tree *t, uint32_t index);                           /* of the directory @index */
int plan_tree_find(struct plan_tree *t, uint32_t index, const char **ret_name); /* of the directory that has the item */
/* Opens the item, which must be a regular file. The caller closes the descriptor. */
int plan_tree_open(struct plan_tree *t, uint32_t index, int flags);

/* Reads the attributes of all items from the trees, of which @trees[OLD].top may be -1. It marks those that have too many to list. */
TC_MUST_CHECK int plan_describe(struct plan *p, struct plan_tree trees[PLAN_SIDES], uint32_t without);

/* ---- plan_check.c ---- */

/* Verifies that a plan that was received or read from a file is well-formed. */
TC_MUST_CHECK int plan_validate(struct plan *p, uint32_t without);
/* Returns 0 if the valid plan fits the old tree below @top, 1 with the path of a mismatch in *@ret_path, or -1. */
TC_MUST_CHECK int plan_fits(const struct plan *p, int top, bool may_skip, char **ret_path);
