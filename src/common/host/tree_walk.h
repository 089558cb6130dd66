/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Walks a directory in a snapshot and its live counterpart side by side, in the order of their names, for snapshot rollback. The caller
 * drives the walk, and chooses which directories to enter. The walk also remembers where each live directory was last seen (a place), so
 * that one can be found by its inode number and opened again, for example to move it back. Other commands use only the live side.
 *
 * The walk uses neither recursion nor paths, and a bounded number of descriptors, so the depth of a tree does not matter. It never
 * follows a symbolic link or enters another mount, whatever happens to the live tree meanwhile.
 */
#pragma once

#include <sys/stat.h>
#include <uthash.h>

#include "common/host/helpers.h"

/* The two trees: the one in the snapshot, and the live one. */
enum side { SAVED, LIVE, SIDES };

/* Where a live directory was last seen. */
struct place {
    uint64_t ino;
    struct place *parent; /* NULL at the top */
    const char *name;
    struct place_notes *notes; /* zeroed memory of `notes_size` bytes; the caller defines the type */
    UT_hash_handle hh;
};

/* One directory on the path from the top to the current one. `has` tells in which of the trees it exists. */
struct walk_level {
    const char *name;
    bool has[SIDES];
    int fd[SIDES];
    uint64_t saved_ino;
    struct place *place; /* NULL without a live side */
    struct listing names[SIDES];
    size_t next[SIDES];        /* the index of the name that walk_next() returns */
    unsigned marks;            /* for the caller */
    void *context;             /* for the caller */
};

struct tree_walk {
    int top[SIDES];
    struct walk_level *levels;
    size_t depth, capacity;
    struct place *places;
    size_t notes_size;
    struct wire_arena pool; /* holds the places until walk_fini(), and may be used by the caller; its limit must be SIZE_MAX */
};

struct walk_entry {
    const char *name;
    bool has[SIDES];
    bool is_dir; /* on either side, according to the listing */
};

/* Compares two results of statx(2) with STATX_MNT_ID. */
bool is_same_mount(const struct statx *a, const struct statx *b);
/* Opens the directory @name in @dir with O_PATH. Returns the descriptor or -errno; -EXDEV means that it is a mount point. */
int walk_open(int dir, const char *name, struct stat *ret);
/* Opens the live directory @p in the same way, starting from the top. Fails with -ESTALE if it is no longer there. */
int walk_open_place(const struct tree_walk *w, const struct place *p, struct stat *ret);
struct place *walk_find(const struct tree_walk *w, uint64_t ino);
/* Records that the live directory @ino is called @name in the current directory. */
struct place *walk_note(struct tree_walk *w, uint64_t ino, const char *name);

/* Lists a pair of directories and enters it. A side that does not exist is -1. Takes the descriptors. Returns 0 or -errno. */
TC_MUST_CHECK int walk_enter(struct tree_walk *w, const char *name, int saved, int live, struct place *place);
/* Returns false at the end of the current directory. */
bool walk_next(struct tree_walk *w, struct walk_entry *ret);
/* The entry that walk_next() just returned will be returned once more, without its live side. */
void walk_repeat_saved(struct tree_walk *w);
/* Returns to the parent. An error means that the parent can no longer be reached; then the walk is over. */
TC_MUST_CHECK int walk_leave(struct tree_walk *w);
/* The path of @name in the current directory, or of that directory if @name is NULL. The caller frees it. */
char *walk_path(const struct tree_walk *w, const char *name);
void walk_fini(struct tree_walk *w);

static inline struct walk_level *walk_here(const struct tree_walk *w)
{
    return &w->levels[w->depth - 1];
}
