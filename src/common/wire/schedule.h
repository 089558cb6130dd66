/* SPDX-License-Identifier: Apache-2.0 */
/* Scheduled snapshots (PROTOCOL 13.17): what is said of them between mounts and metadata members, and among these. */
#pragma once

#include "common/schema.h"

enum { MSG_SNAPSHOT_LIST = 25, CMD_SCHEDULE = 238 }; /* of enum msg_type */

enum every { EVERY_HOUR, EVERY_DAY, EVERY_WEEK, EVERY_MONTH };

/* Those that `.snapshots` of @dir shows, by their age. */
#define SNAPSHOT_LIST_REQ(F, S, L)                                                             \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(ino, dir, 2, true)                                                                       \
    F(u32, after, 3, false) /* the next page: the last number of the one before */
WIRE_DECLARE(snapshot_list_req, SNAPSHOT_LIST_REQ)
#define SNAPSHOT_ITEM(F, S, L)                                                                 \
    F(u32, k, 1, true)                                                                         \
    F(str, name, 2, true)                                                                      \
    F(u64, made, 3, false)                                                                     \
    F(u64, until, 4, false) /* when the schedule will remove it; 0: it will not */             \
    F(u32, every, 5, false) /* the kind that it is kept as until then: enum every */           \
    F(boolean, scheduled, 6, false)                                                            \
    F(u64, dir, 7, false) /* that it is of: this one, or one above */
WIRE_DECLARE(snapshot_item, SNAPSHOT_ITEM)
#define SNAPSHOT_LIST_MAX 48u
#define SNAPSHOT_LIST_RES(F, S, L)                                                             \
    L(snapshot_item, items, 1, false)                                                          \
    F(boolean, eof, 2, false)                                                                  \
    S(schedule, schedule, 3, false) /* of the directory itself */                              \
    F(u64, next, 4, false)          /* when one is due */                                      \
    F(u64, dir, 5, false)
WIRE_DECLARE(snapshot_list_res, SNAPSHOT_LIST_RES)

/* One is made, and those go that the schedule does not keep any more. Or room is needed, and a scheduled one goes. */
#define CMD_SCHEDULE_BODY(F, S, L)                                                             \
    F(u64, dir, 1, true)                                                                       \
    F(u32, drop, 2, false) /* its number */
WIRE_DECLARE(cmd_schedule, CMD_SCHEDULE_BODY)
