/* SPDX-License-Identifier: Apache-2.0 */
/* Deletes a directory entry with everything below it, so that the trash keeps it under its own path (PROTOCOL 14). */
#pragma once

#include "gateway/files/files.h"

#define DISCARD_SNAPSHOTS TC_E_NODATA

struct discard_level;

struct discard {
    struct files *f;
    uint64_t dir;
    const char *name;       /* borrowed until done is called */
    struct user *user;      /* who deletes it; borrowed likewise */
    struct expected expect; /* optional: the condition on the entry */
    uint64_t keep;          /* optional: the minimum retention in seconds, for a caller that may have to restore the entry */
    /* -DISCARD_SNAPSHOTS: a directory in the tree has snapshots, or another client keeps filling it. */
    void (*done)(struct discard *d, int status);
    uint64_t id; /* the result: the trash entry that holds the whole tree, or 0 if it is not known */

    /* Private: the state of a deletion entry by entry. */
    struct discard_level *level;
    unsigned flying;
    int status;
};

/* @d is zeroed except for f, dir, name, user, expect, keep and done. It cannot be cancelled, and never calls back from inside. */
void discard_start(struct discard *d);
