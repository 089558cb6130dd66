/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Messages for listing snapshots and for scheduled snapshots (PROTOCOL 13.17 and 13.18):
 *
 *   SNAPSHOT_LIST    lists the snapshots that contain one directory, with their expiry and the directory's schedule and other settings.
 *   SNAPSHOT_SURVEY  lists the snapshots of a whole tree, with estimates of the space that they hold and the cluster's snapshot limits.
 *   CMD_SCHEDULE     is the Raft log entry with which the leader takes a scheduled snapshot and deletes expired ones.
 *
 * A schedule is set with the SNAPSHOT request (schema.h). In the replies, `k` is a snapshot's number and `made` is when it was taken.
 */
#pragma once

#include "common/wire/messages/snapshot_diff.h"

enum every { EVERY_HOUR, EVERY_DAY, EVERY_WEEK, EVERY_MONTH };

/* Lists the snapshots that the `.snapshots` of @dir shows, in order of age. */
#define SNAPSHOT_LIST_REQ(F, S, L)                                                             \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(ino, dir, 2, true)                                                                       \
    F(u32, after, 3, false) /* for the next page: the last number on the previous one */        \
    F(u64, compare, 4, false) /* a view of @dir: instead of a list, return `opened` and `opened_above` for it (14.9) */
WIRE_DECLARE(snapshot_list_req, SNAPSHOT_LIST_REQ)
#define SNAPSHOT_ITEM(F, S, L)                                                                 \
    F(u32, k, 1, true)                                                                         \
    F(str, name, 2, true)                                                                      \
    F(u64, made, 3, false)                                                                     \
    F(u64, until, 4, false) /* when the schedule will remove it; 0: it will not */             \
    F(u32, every, 5, false) /* the retention class that keeps it until then: enum every */     \
    F(boolean, scheduled, 6, false)                                                            \
    F(u64, dir, 7, false) /* the snapshot's root: this directory or an ancestor */             \
    F(u64, owner, 8, false) /* 1 + the uid that owns it; 0 from an earlier release */            \
    F(boolean, by_user, 9, false) /* it records that a user other than root took it */         \
    F(u32, faults, 10, false)     /* of its mirror: enum mirror_fault */                    \
    F(u32, lock, 11, false)       /* the mode of its lock, unless that has expired */          \
    F(u64, locked_until, 12, false)
WIRE_DECLARE(snapshot_item, SNAPSHOT_ITEM)
#define SNAPSHOT_LIST_MAX 48u
/* As `after`: return only the settings of @dir, which may then be in a snapshot (13.20). UINT32_MAX itself asks for the schedule alone. */
#define SNAPSHOT_LIST_SETTINGS (UINT32_MAX - 1)
#define SNAPSHOT_LIST_RES(F, S, L)                                                             \
    L(snapshot_item, items, 1, false)                                                          \
    F(boolean, eof, 2, false)                                                                  \
    S(schedule, schedule, 3, false) /* of the directory itself */                              \
    F(u64, next, 4, false)          /* when the next scheduled snapshot is due */              \
    F(u64, dir, 5, false)                                                                      \
    S(dir_settings, settings, 10, false)                                                       \
    F(boolean, approximate, 11, false) /* the snapshot is older than LEVEL_SAFEGUARDS, and these are the last known settings */ \
    F(u64, expiry_horizon, 25, false) /* PROTOCOL 9.9; older servers leave it out */ \
    F(boolean, knows_locks, 26, false) /* Older servers and mounts, which would ignore a schedule's lock, leave it out. */ \
    F(boolean, opened, 27, false)       /* The path of @dir admits users whom it did not admit in the snapshot ... */ \
    F(boolean, opened_above, 28, false) /* ... even if @dir itself gets its permissions from there. */
WIRE_DECLARE(snapshot_list_res, SNAPSHOT_LIST_RES)

/* The snapshots of @dir and of all directories below it, oldest first, and the policy. It needs no session. */
#define SNAPSHOT_SURVEY_REQ(F, S, L)                                                           \
    F(ino, dir, 1, true)                                                                       \
    F(u32, after, 2, false)    /* for the next page: the last number on the previous one */    \
    F(boolean, refresh, 3, false) /* estimate the space again */
WIRE_DECLARE(snapshot_survey_req, SNAPSHOT_SURVEY_REQ)
#define SNAPSHOT_FACTS(F, S, L)                                                                \
    F(u32, k, 1, true)                                                                         \
    F(str, name, 2, false) /* empty: the temporary snapshot of a clone */                      \
    F(str, path, 3, false) /* empty if it is longer than PATH_MAX */                           \
    F(u64, made, 4, false)                                                                     \
    F(u32, owner, 5, false)                                                                    \
    F(boolean, scheduled, 6, false)                                                            \
    F(boolean, estimated, 7, false)                                                            \
    F(u64, bytes, 8, false)  /* that deleting only this snapshot would free */                 \
    F(u64, shared, 9, false) /* that no newer snapshot holds, but older ones or the trash do */ \
    F(u64, dir, 10, false)                                                                     \
    F(boolean, by_user, 11, false) /* as in snapshot_item, like the following */ \
    F(u32, lock, 12, false)                                                                    \
    F(u64, locked_until, 13, false)
WIRE_DECLARE(snapshot_facts, SNAPSHOT_FACTS)
#define SNAPSHOT_SURVEY_RES(F, S, L)                                                           \
    L(snapshot_facts, items, 1, false)                                                         \
    F(u32, next, 2, false)         /* `after` for the next page; 0: this is the last */        \
    F(u64, scans, 3, false)        /* estimates that this leader has completed */              \
    F(u64, fresh_at, 4, false)     /* with refresh: `scans` when the new estimate is ready */  \
    S(snapshot_policy, policy, 5, false)                                                       \
    F(u32, count, 6, false)        /* numbers in use in the whole cluster */                   \
    F(u32, reserved, 7, false)     /* numbers that stay free for root, its schedules included */
WIRE_DECLARE(snapshot_survey_res, SNAPSHOT_SURVEY_RES)

/*
 * Takes a scheduled snapshot of @dir and deletes those that have expired. With @drop, it deletes one scheduled snapshot to make room
 * instead.
 */
#define CMD_SCHEDULE_BODY(F, S, L)                                                             \
    F(u64, dir, 1, true)                                                                       \
    F(u32, drop, 2, false) /* the number of the snapshot to delete */ \
    F(u32, node, 12, false) /* the storage node whose space is needed */
WIRE_DECLARE(cmd_schedule, CMD_SCHEDULE_BODY)
