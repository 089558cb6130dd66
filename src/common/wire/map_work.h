/* SPDX-License-Identifier: Apache-2.0 */
/* What a pass over the placement table is charged to the work budget. */
#pragma once

#include "common/base/work.h"

/* A pass that only tests or sets a few fields of each placement group, chunk or block counts one unit of work for so many of them. */
#define SCANNED_PER_UNIT 8U

/* Looking up each of a group's @replicas takes as long as visiting the group. */
static inline void count_table_pass(uint32_t pg_count, uint32_t replicas)
{
    work_count(WORK_GROUPS, (uint64_t)pg_count * (1 + replicas) / SCANNED_PER_UNIT);
}
