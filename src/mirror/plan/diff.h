/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Computes the differences between two snapshots of a directory as a plan (the list of changes in plan.h), for `tercet mirror` and `tercet
 * snapshot diff` (PROTOCOL 18.1). It uses the metadata leader's index of changes if it can, and otherwise walks both trees. Files are
 * identified by inode number, so renames and hard links are recognized. The plan can also include the files that an earlier run of a mirror
 * skipped.
 *
 * diff_settings() is a separate query to the leader, which lists the directories that have a quota, a snapshot schedule, a trash retention
 * or their own keys. Errors are reported as support.h describes.
 */
#pragma once

#include "common/wire/messages/snapshot_diff.h"
#include "mirror/plan/skipped.h"

struct diff_request {
    int top[PLAN_SIDES]; /* the directory in each snapshot, opened for reading; the old one may be -1, which stands for an empty tree */
    bool walk;           /* do not use the index */
    bool exact;          /* set ITEM_PATCH only if the attributes or the blocks really differ */
    const struct retries *retries; /* what the destination lacks of the old snapshot, which the plan makes up for; may be NULL */
};

struct diff_facts {
    bool indexed;    /* the index was used */
    uint64_t hidden; /* directories with their own keys that a snapshot omits; the index does not find all of them */
};

/*
 * plan_compact() has been applied to @ret, but plan_describe() has not, so it lacks the attributes. The caller ends with plan_fini() in any
 * case.
 */
TC_MUST_CHECK int diff_compute(const struct diff_request *req, struct plan *ret, struct diff_facts *ret_facts);

/* Calls @fn with the current settings of each directory in the snapshot @top that has any. */
typedef void settings_fn(void *arg, const char *path, const struct dir_settings *settings);
TC_MUST_CHECK int diff_settings(int top, settings_fn *fn, void *arg);
