/* SPDX-License-Identifier: Apache-2.0 */
/* Recognizes the rename of a directory that another client has moved, when /proc does not show the caller's system call. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#define UNSEEN_RENAMES_MAX 64u /* Every GETATTR scans them. If more are in progress, the oldest fails with ESTALE. */

struct fop;

struct unseen_renames {
    struct unseen_rename {
        uint64_t ino, parent;
        int tid;
        bool stood_in;       /* The last reply was a stand-in, rather than the directory itself. */
        bool parent_checked; /* The kernel has fetched the parent's attributes since that reply. */
        bool second_operand;
    } slots[UNSEEN_RENAMES_MAX];
    unsigned next;
};

/* Call this for a lookup that has found a moved directory. Returns whether the reply must be a stand-in. */
bool unseen_rename_lookup(const struct fop *op);
/* The kernel is being sent the attributes of @ino. */
void unseen_rename_refreshed(struct unseen_renames *all, uint64_t ino);
/* Returns false if this GETATTR shows that a stand-in was given to a call that is not a rename. */
bool unseen_rename_getattr(const struct fop *op);
