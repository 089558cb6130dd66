/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Path resolution, as path_resolution(7) describes it for a process whose root and working directory are the connection's root.
 *
 * The functions that use it make their checks in the order in which Linux makes them, so that a call with several faults reports the
 * same one as on a mount.
 */
#pragma once

#include "lib/access.h"

enum last_kind { LAST_NAME, LAST_DOT, LAST_DOTDOT, LAST_ROOT };

/* A zero-initialized path is ready for use, and so is one that has been used before. */
struct path {
    struct node *dirs; /* from the root down to the directory of the last component */
    size_t depth, capacity;
    char *text; /* what is being resolved, with the targets of symbolic links substituted */
    unsigned symlinks;
    const char *name; /* the last component, within @text */
    enum last_kind kind;
    bool slash;       /* a slash follows the last component */
    bool exists;      /* set by path_lookup() */
    struct node node; /* if it exists */
    unsigned attempts;
};

static inline const struct node *path_dir(const struct path *p)
{
    return &p->dirs[p->depth - 1];
}

/* Resolves all but the last component. It begins with connection_check(). */
int path_parent(struct tercet *fs, const char *text, struct path *p);
/* Looks up the last component. It is no error if that does not exist. */
int path_lookup(struct tercet *fs, struct path *p);
/* Replaces the last component, which is a symbolic link, with its target, and continues as path_parent() does. */
int path_follow(struct tercet *fs, struct path *p);
/* Resolves the whole path, which must exist. @flags is 0 or TERCET_NOFOLLOW. */
int path_resolve(struct tercet *fs, const char *text, unsigned flags, struct path *p);
/* Whether the directory @ino contains the last component, at any depth. */
bool path_is_below(const struct path *p, uint64_t ino);

/*
 * Ends an attempt whose result is *@result, and frees what @p holds. Returns true if the operation must start again, because another
 * thread or client has deleted or replaced an inode, or changed its owner, after it was looked up.
 */
bool path_retry(struct path *p, int *result);
void path_fini(struct path *p);
