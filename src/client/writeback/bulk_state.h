/* SPDX-License-Identifier: Apache-2.0 */
/* What bulk_change.c keeps in directories and in the client. All of it starts zeroed. */
#pragma once

#include "common/env/env.h"

#define BULK_DEPTH_MAX 16u /* in either direction; outdated parents can form a cycle */

/* A *run* is a series of deletions and attribute changes in and below one directory, without a pause. */
struct change_run {
    uint64_t began, last_at;
    uint64_t changes; /* of the directory itself, and of its entries that are not directories */
    uint64_t subdirs; /* in which a run has begun during this one */
    bool removed_subdir;
};

struct dir_bulk {
    struct change_run run;
    uint64_t requested_at; /* when its delegation was last requested ahead */
    uint64_t brief_count;  /* inode.own_count of its last brief delegation (delegation.c) */
    bool lost_below;       /* An attribute change below it was lost, and no fsync of it has reported that. */
};

struct bulk_change {
    uint64_t last_at, last_ino, last_dir; /* of the latest change */
    uint64_t paused_until;                /* Another client has needed a brief delegation, so none is requested before this time. */
    unsigned credit;                      /* the number of delegations that may be requested ahead */
    bool starved;                         /* The last plan ran out of credit. */
    bool dense;                           /* The directory before @last_dir was delegated, and had many changes. */
    bool futile;                          /* The last request found its directory in use, so changes do not wait for the next. */
    bool recalled;                        /* The next batch returns all brief delegations. */
    struct env_task plan;
};
