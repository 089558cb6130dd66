/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Read-only queries of the state machine for mirrors, which replicate a directory to another site by sending the changes between two
 * snapshots (PROTOCOL 18).
 *
 * fsm_snapshot_diff() lists, without walking the tree, the directory entries and files that may differ between two snapshots of a
 * directory. Depending on the request, it instead finds the names of given inodes or of hard-linked files, or lists the quotas, snapshot
 * schedules and trash retentions in the tree. fsm_mirrors() lists the mirrors, which are known only by the names of their snapshots.
 */
#pragma once

#include "common/wire/messages/snapshot_diff.h"
#include "namespace/mirror_name.h"

struct fsm;

/*
 * Returns one page of the differences between two snapshots, in memory from @a. The errors are NOENT if a snapshot was deleted, INVAL, and
 * OPNOTSUPP if the index of changed rows cannot give a complete answer, in which case the caller has to compare the trees.
 */
int fsm_snapshot_diff(struct fsm *f, const struct snapshot_diff_req *req, struct wire_arena *a, struct snapshot_diff_res *ret);

struct fsm_mirror {
    struct mirror_snapshot name; /* of its oldest snapshot */
    uint64_t dir, made;
    uint32_t faults; /* enum mirror_fault */
};
/* All mirrors, sorted by name. The caller frees *@ret. */
uint32_t fsm_mirrors(const struct fsm *f, struct fsm_mirror **ret);
