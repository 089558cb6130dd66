/* SPDX-License-Identifier: Apache-2.0 */
/* Differences between snapshots, and the mirrors that use them (PROTOCOL 18). Nothing here changes the state. */
#pragma once

#include "common/wire/snapshot_diff.h"
#include "namespace/mirror_name.h"

struct fsm;

/*
 * Errors: NOENT if a snapshot was deleted, INVAL, and OPNOTSUPP if the index cannot give a complete answer, in which case the caller has
 * to compare the trees.
 */
int fsm_snapshot_diff(struct fsm *f, const struct snapshot_diff_req *req, struct wire_arena *a, struct snapshot_diff_res *ret);

struct fsm_mirror {
    struct mirror_snapshot name; /* of its oldest snapshot */
    uint64_t dir, made;
    uint32_t faults; /* enum mirror_fault */
};
/* All mirrors, sorted by name. The caller frees *@ret. */
uint32_t fsm_mirrors(const struct fsm *f, struct fsm_mirror **ret);
