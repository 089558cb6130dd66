/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies a file, or a directory with all that is in it, to a place that nobody sees. tree.c goes through directories, leaf.c copies
 * what is in them, several at once.
 *
 * Calls are not cancelled: each has a deadline, and whoever stops a copy waits for those in flight.
 */
#pragma once

#include "gateway/files/attributes.h"

#define TREE_PAGE 64

struct level {
    uint64_t from, to; /* directories; referred to */
    char name[PATH_NAME_MAX + 1];
    uint64_t cookie;
    bool eof;
};

struct tree {
    struct files *f;
    struct facts place; /* the directory that the copy is made in: all of it gets its owner. Its time says that the work goes on */
    uint64_t above;     /* the directory where the source has its name, 0: not known */
    uint64_t top;       /* the user's own directory */
    const char *source; /* the name; borrowed */
    uint64_t trash;     /* the directory, for copies of what was removed meanwhile */
    void (*done)(struct tree *t, int status); /* 0: all of it is durable */
    bool shallow; /* a directory without what is in it */
    char culprit[PATH_NAME_MAX + 1];          /* what could not be copied */

    /* Its own. */
    int status;
    struct level *levels;
    unsigned n_levels;
    struct tree_entry {
        char name[PATH_NAME_MAX + 1];
        uint64_t cookie;
        bool dir;
    } page[TREE_PAGE]; /* of the last level */
    unsigned n, at;
    unsigned leaves;
    bool alone;   /* it is no directory */
    bool walking; /* a call of tree.c itself is in flight */
    char name[PATH_NAME_MAX + 1]; /* of the directory being copied */
    struct facts dir;             /* it; referred to */
    struct attributes attributes;
    uint64_t told_at;
    unsigned raced;
};

/* @t: zeroed but for f, place, above, source, trash, shallow, done. The inode @ino is copied, as @name of the place. */
void tree_copy(struct tree *t, uint64_t ino, const char *name);
/* It ends soon, with this failure. */
void tree_stop(struct tree *t, int status);

/* What is no directory: @name of the directory @dir, or @ino if that is not 0, becomes @name of @to. tree_leaf_end() follows, not from
 * inside. */
void leaf_copy(struct tree *t, uint64_t dir, uint64_t ino, const char *name, uint64_t to);
void tree_leaf_end(struct tree *t, const char *name, int status);
/* Was it removed while the copying went on? */
static inline bool is_gone(int status)
{
    return status == -TC_E_NOENT || status == -TC_E_STALE;
}
