/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Walks a mounted tree in the order of its names, or two trees side by side: a directory in a snapshot and its live counterpart. The caller
 * drives the walk, and chooses which directories to enter. All walks follow the same rules:
 *
 * - Depth does not matter, because the walk uses neither recursion nor paths, and a bounded number of descriptors.
 * - It never follows a symbolic link or leaves its filesystem, whatever happens to the tree meanwhile. It enters a bind mount of the same
 *   filesystem only with `enters_binds`, which a walk that deletes or replaces files must not set.
 * - It returns only to the directory that it came from. If renames have made that unreachable, it ends with an error.
 *
 * A walk can also remember where each live directory was last seen (a place), so that one can be found by its inode number and opened
 * again, for example to move it back.
 *
 * A *streaming* walk is for trees whose owner is not trusted. It returns the names of one tree unsorted, and refuses directories below
 * WALK_STREAM_DEPTH_MAX, so that its memory is bounded too.
 */
#pragma once

#include <sys/stat.h>
#include <uthash.h>

#include "common/host/helpers.h"

#define WALK_STREAM_DEPTH_MAX 256u /* Each level costs a descriptor and a buffer of 32 KiB or more. */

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
    uint64_t saved_ino, live_ino;
    struct place *place; /* NULL without a live side, or if the caller notes no places */
    struct listing names[SIDES];
    size_t next[SIDES]; /* the index of the name that walk_next() returns */
    DIR *stream;        /* It replaces the listing in a streaming walk. */
    uint64_t marks;     /* for the caller */
    void *context;      /* for the caller */
};

/* A walk of one tree starts zeroed, apart from the first two members. */
struct tree_walk {
    bool streams, enters_binds;
    int read_error; /* the last -errno that has cut the listing of a streaming walk short */
    int top[SIDES]; /* for places */
    struct walk_level *levels;
    size_t depth, capacity;
    struct place *places;
    size_t notes_size;
    struct wire_arena pool; /* holds the places until walk_fini(), and may be used by the caller; its limit must be SIZE_MAX */
};

struct walk_entry {
    const char *name;
    bool has[SIDES];
    bool is_dir, is_regular; /* on either side, according to the listing */
    int error;               /* with WALK_FAILED: -errno */
};

/* Compares two results of statx(2) with STATX_MNT_ID. */
bool is_same_mount(const struct statx *a, const struct statx *b);
/* Returns 0 if the two descriptors belong to the same mount, -EXDEV if they do not, or another -errno. */
int check_same_mount(int a, int b);
bool walk_leaves_filesystem(int dir, int subdir);
/* Opens the directory @name in @dir with O_PATH. Returns the descriptor or -errno; -EXDEV means that it is a mount point. */
int walk_open(int dir, const char *name, struct stat *ret);
/* Opens the live directory @p in the same way, starting from the top. Fails with -ESTALE if it is no longer there. */
int walk_open_place(const struct tree_walk *w, const struct place *p, struct stat *ret);
struct place *walk_find(const struct tree_walk *w, uint64_t ino);
/* Records that the live directory @ino is called @name in the current directory. */
struct place *walk_note(struct tree_walk *w, uint64_t ino, const char *name);

/* Lists a pair of directories and enters it. A side that does not exist is -1. Takes the descriptors. Returns 0 or -errno. */
TC_MUST_CHECK int walk_enter(struct tree_walk *w, const char *name, int saved, int live, struct place *place);
/* Enters the top of a single tree. Takes the descriptor @dir, which may be -1 with errno set. walk_path() begins with @path. */
TC_MUST_CHECK int walk_begin(struct tree_walk *w, int dir, const char *path);
/* Enters the directory @name of a single tree. Returns 0 or -errno: -EXDEV for a mount point, and -ELOOP at a streaming walk's limit. */
TC_MUST_CHECK int walk_descend(struct tree_walk *w, const char *name);
/* Returns false at the end of the current directory. */
bool walk_next(struct tree_walk *w, struct walk_entry *ret);
/* The entry that walk_next() just returned will be returned once more, without its live side. */
void walk_repeat_saved(struct tree_walk *w);
/* Makes a streaming walk read the current directory again. */
void walk_rewind(struct tree_walk *w);
/* Whether the current directory of a single tree has been moved out of the one from which the walk entered it. */
bool walk_has_moved(const struct tree_walk *w);
/* Returns to the parent. An error means that the parent can no longer be reached; then the walk is over. */
TC_MUST_CHECK int walk_leave(struct tree_walk *w);

enum walk_step {
    WALK_END,
    WALK_FILE,    /* anything but a directory; it is in walk_here() */
    WALK_ENTERED, /* a directory, which is now walk_here() */
    WALK_FAILED,  /* a directory in walk_here() that could not be entered, or without a name, a failure of walk_leave() */
};
/* Visits all that is below the top of a single tree, one entry with each call. */
enum walk_step walk_step(struct tree_walk *w, struct walk_entry *ret);

/* The path of @name in the current directory, or of that directory if @name is NULL. The caller frees it. */
char *walk_path(const struct tree_walk *w, const char *name);
void walk_fini(struct tree_walk *w); /* at any point of the walk */

static inline struct walk_level *walk_here(const struct tree_walk *w)
{
    return &w->levels[w->depth - 1];
}
