/* SPDX-License-Identifier: Apache-2.0 */
/* The state machine's part in recovering from the permanent loss of a majority (PROTOCOL 1.11 and 6.8). */
#pragma once

#include "common/wire/recovery.h"
#include "meta/fsm/fsm.h"

struct map;
struct map_pg;

/* ---- fsm_abandon.c ---- */

/* Zeroed if there has been no recovery. term_floor is 0 unless it applies to this metadata cluster's terms. Memory comes from @a. */
struct recovery_row fsm_recovery(struct fsm *f, struct wire_arena *a);
/* Part of CMD_RECOVER, after its counter bump. */
void abandon_members(struct fsm *f, uint64_t age);
void sessions_expire_all(struct fsm *f);
int op_abandon_nodes(struct fsm *f, const struct abandon_nodes *cmd);

/* ---- fsm_stores.c ---- */

void stores_prune(struct fsm *f);

/* ---- fsm_risk.c ---- */

/* What is left of @pg, of the map @m, without the nodes @lost and those that were replaced. */
enum pg_risk pg_risk_of(const struct map *m, const struct map_pg *pg, struct wire_u64s lost);
/* The reply's memory comes from @a. INVAL: the request is not for this cluster's number of placement groups. */
TC_MUST_CHECK int fsm_risk_scan(struct fsm *f, const struct risk_scan_req *req, struct wire_arena *a, struct risk_scan_res *ret);

/* The last entry that was applied, with the state's clock. */
struct backup_info fsm_position(const struct fsm *f);
/* Applies those entries of a segment (shipped_log.h) that continue the state without a gap. The errors are those of fsm_apply(). */
TC_MUST_CHECK int fsm_replay(struct fsm *f, struct slice segment);
