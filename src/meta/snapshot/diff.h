/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Read-only queries of the state machine for mirrors, which replicate a directory to another site by sending the changes between two
 * snapshots (PROTOCOL 18). One query lists where two snapshots differ, and the other lists the mirrors.
 */
#pragma once

#include "common/wire/snapshot_diff.h"
#include "namespace/mirror_name.h"

struct fsm;

/*
 * Returns one page of the differences between two snapshots, in memory from @a. The errors are NOENT if a snapshot was deleted, INVAL, and
 * OPNOTSUPP if the index cannot give a complete answer, in which case the caller has to compare the trees.
 */
int fsm_snapshot_diff(struct fsm *f, const struct snapshot_diff_req *req, struct wire_arena *a, struct snapshot_diff_res *ret);

struct fsm_mirror {
    struct mirror_snapshot name; /* of its oldest snapshot */
    uint64_t dir, made;
    uint32_t faults; /* enum mirror_fault */
};
/* All mirrors, sorted by name. The caller frees *@ret. */
uint32_t fsm_mirrors(const struct fsm *f, struct fsm_mirror **ret);
