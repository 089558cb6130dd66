/* SPDX-License-Identifier: Apache-2.0 */
/* What a pass over the placement table is charged to the work budget. */
#pragma once

#include "common/base/work.h"

/* Visiting a group takes about an eighth of a unit, and looking up each of its @replicas takes as long again. */
static inline void count_table_pass(uint32_t pg_count, uint32_t replicas)
{
    work_count(WORK_GROUPS, (uint64_t)pg_count * (1 + replicas) / 8);
}
