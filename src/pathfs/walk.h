/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads a directory in pages, and walks a tree depth first, on a fiber (fiber.h). Neither is atomic: an entry that is created or deleted
 * meanwhile may or may not be returned. Both omit "." and "..", and by default the private directory /.tercet. They fail with SHUTDOWN once
 * the process is stopping.
 */
#pragma once

#include "pathfs/calls.h"

/* ---- One directory ---- */

struct pathfs_entry {
    const char *name;
    uint64_t ino;
    uint64_t cookie;  /* the position after this entry */
    uint32_t mode;    /* Only the file type is valid. */
    struct node node; /* with `attributes`, if they came with the listing; the fiber holds no reference to it */
};

/* The caller may change the first four members between calls. */
struct pathfs_dir {
    uint64_t cookie;    /* where the next page begins */
    unsigned page_size;
    bool attributes;
    bool private_too; /* Do not omit the private directory (resolve.h). */

    uint64_t ino;
    struct pathfs_entry *page;
    unsigned n, at; /* the length of the page, and how much of it pathfs_dir_next() has returned */
    bool eof;       /* No page follows. */
};

struct pathfs_dir *pathfs_dir_open(struct fiber *f, uint64_t ino, unsigned page_size);
/* Replaces the page with the next one, which may be empty even if it is not the last. */
int pathfs_dir_read(struct fiber *f, struct pathfs_dir *d);
/* Returns 1 and an entry that is valid until the next call, 0 at the end, or an error. */
int pathfs_dir_next(struct fiber *f, struct pathfs_dir *d, const struct pathfs_entry **ret_entry);

/*
 * ---- A tree ----
 *
 * The caller enters the top directory, and then calls pathfs_walk_next() until that returns PATHFS_END or an error. A subdirectory is
 * entered only if the caller asks for it. Whatever the fiber acquires between two calls is released by the second one, except that the
 * resources of a step that enters a directory last until that directory has been left.
 */

enum pathfs_event {
    PATHFS_END,
    PATHFS_ENTRY, /* w->entry is the next entry of w->level. */
    PATHFS_LEAVE, /* w->left has no more entries, and w->level is its parent again, or NULL. */
};

/* A directory that has been entered. */
struct pathfs_level {
    struct pathfs_level *parent;
    unsigned depth; /* 1 for the top */
    struct node dir;
    const char *name;
    void *data;                 /* the caller's */
    struct pathfs_dir *entries; /* NULL if the walk has a `source` */
    bool skip;                  /* The caller sets this to leave the directory without its remaining entries. */
    bool gone;                  /* It was left early because another client has deleted it. */

    bool started;
    size_t mark;
};

/* Zero-initialize, and set the members up to `arg`. */
struct pathfs_walk {
    struct fiber *f;
    /* Optional: supplies the entries of w->level in an order of the caller's choice. It returns what pathfs_dir_next() would. */
    int (*source)(struct pathfs_walk *w, const struct pathfs_entry **ret_entry);
    void *arg;

    struct pathfs_level *level, *left;
    const struct pathfs_entry *entry;
};

/* Makes @dir the current level. @name is copied, and the level's `data` is @data. */
struct pathfs_level *pathfs_walk_enter(struct pathfs_walk *w, const struct node *dir, const char *name, void *data);
/* Returns an enum pathfs_event or an error. After an error, the caller may set `skip` and continue. */
int pathfs_walk_next(struct pathfs_walk *w);
