/* SPDX-License-Identifier: Apache-2.0 */
/* What a client tells the leader about its users, programs and directories while somebody is watching (PROTOCOL 19.3). */
#pragma once

#include "common/wire/schema.h"

#define ACTIVITY_ROWS 10u      /* of each table in a report */
#define ACTIVITY_STEPS 3u      /* slow steps in a report */
#define ACTIVITY_ANCESTORS 4u  /* of a directory */
#define ACTIVITY_NAME_SIZE 64u /* of a user or a program, with its NUL */

#define ACTIVITY_ROW(F, S, L)                                                                                    \
    F(u64, operations, 1, false)                                                                                 \
    F(u64, read, 2, false)                                                                                       \
    F(u64, written, 3, false)                                                                                    \
    F(u64, waiting_ns, 4, false)                                                                                 \
    F(u64, uid, 5, false)  /* 1 + the user ID on a mount */                                                      \
    F(str, user, 6, false) /* the user or S3 key of a gateway */                                                 \
    F(str, program, 7, false)                                                                                    \
    F(u32, pid, 8, false)      /* of the thread that was seen last */                                            \
    F(u64s, inodes, 9, false) /* a directory or a file in it, and then ancestors, in case it has been deleted */
WIRE_DECLARE(activity_row, ACTIVITY_ROW)

#define ACTIVITY_STEP(F, S, L)                                                                                   \
    F(u64, age_ms, 1, false) F(u64, elapsed_ms, 2, false) F(u64, cpu_ms, 3, false) F(u32, steps, 4, false)       \
    F(u64, work, 5, false) F(u64, ino, 6, false) F(str, cause, 7, false) F(str, client, 8, false) F(str, path, 9, false)
WIRE_DECLARE(activity_step, ACTIVITY_STEP)

/* The content of keepalive_req.activity. Each table is sorted by activity_weight(), highest first. */
#define ACTIVITY_REPORT(F, S, L)                                                                                 \
    F(u64, interval_ns, 1, true)                                                                                 \
    L(activity_row, users, 2, false)                                                                             \
    L(activity_row, programs, 3, false)                                                                          \
    L(activity_row, directories, 4, false)                                                                       \
    L(activity_step, slow_steps, 5, false)
WIRE_DECLARE(activity_report, ACTIVITY_REPORT)

/* Decides which rows are kept. Moving 64 KiB counts as much as one operation. */
static inline uint64_t activity_weight(uint64_t operations, uint64_t bytes)
{
    return (operations << 16) + bytes;
}
