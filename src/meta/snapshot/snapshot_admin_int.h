/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The queries with which the leader lists snapshots, estimates the space that they hold, and checks who may take how many (PROTOCOL 13.18
 * and 13.19). One more finds the name of a file that blocks a snapshot. None of them changes the replicated state. Only the files in this
 * folder include this header.
 */
#pragma once

#include "common/wire/messages/schedule.h"
#include "meta/fsm/fsm.h"

/* ---- fsm_snapshot_blockers.c ---- */

/* One of the names of the file @ino, and the directory that has it. The name is empty if none was found. */
struct wire_str fsm_file_name(struct fsm *f, uint64_t ino, char room[NAME_LEN_MAX], uint64_t *ret_dir);

/* ---- fsm_snapshot_space.c ---- */

/* The blocks that each snapshot holds alone and together with others, indexed by the snapshot's slot. */
struct snapshot_space {
    uint32_t made; /* It covers the snapshots up to this number. */
    uint64_t own[FSM_SNAPSHOTS_MAX + 1], shared[FSM_SNAPSHOTS_MAX + 1];
};

/*
 * Adds the files from the inode *@cursor on to @sum, until a work budget is used up, and advances the cursor. Returns 1 if there are
 * more, 0 at the end, or an error of the database.
 */
int fsm_space_scan(struct fsm *f, uint64_t *cursor, struct snapshot_space *sum);
/* The oldest live snapshot above the number @after, without its path. @space may be NULL. The name is borrowed until the next entry. */
bool fsm_snapshot_facts(struct fsm *f, uint32_t after, const struct snapshot_space *space, struct snapshot_facts *ret);
uint32_t fsm_snapshots_live(const struct fsm *f);

/* ---- fsm_snapshot_policy.c ---- */

/* The policy with every field set. Its list is allocated in @a. */
struct snapshot_policy fsm_policy(struct fsm *f, struct wire_arena *a);
/* Returns how many snapshot slots only root may use: the reserve, and what root's schedules will still need. */
uint32_t fsm_policy_reserved(struct fsm *f, const struct snapshot_policy *policy);
/*
 * May the request @msg take a snapshot, or set a schedule? Returns 0, PERM if its user is not allowed to, DQUOT at the limit per user,
 * or MLINK if the remaining numbers are reserved. A request to delete one gets PERM if a mirror holds that snapshot.
 */
int fsm_policy_check(struct fsm *f, uint16_t type, const void *msg);
/* The same for the snapshot that the schedule of @dir is due to take. */
int fsm_policy_check_due(struct fsm *f, uint64_t dir, uint64_t now);
