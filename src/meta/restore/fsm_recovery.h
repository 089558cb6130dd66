/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state machine's part in disaster recovery (PROTOCOL 1.11, 6.8 and 17.8). After the permanent loss of most metadata servers or storage
 * nodes, an operator *abandons* the lost servers, and the cluster continues without them. These functions record that decision, remove the
 * lost nodes from the placement groups, expire all client sessions, and list the files that may be damaged. They also roll a restored
 * backup forward, by replaying the Raft log entries that the leader had copied (*shipped*) to the storage nodes.
 */
#pragma once

#include "common/wire/messages/recovery.h"
#include "meta/fsm/fsm.h"

struct map;
struct map_pg;

/* ---- fsm_abandon.c ---- */

/*
 * Returns the record of the last recovery, which is zeroed if there has been none. Its term_floor is 0 unless it applies to this metadata
 * cluster's terms. Memory comes from @a.
 */
struct recovery_row fsm_recovery(struct fsm *f, struct wire_arena *a);
/* Records the current metadata servers as abandoned. This is part of CMD_RECOVER, and follows its counter bump. */
void abandon_members(struct fsm *f, uint64_t age);
void sessions_expire_all(struct fsm *f);
int op_abandon_nodes(struct fsm *f, const struct abandon_nodes *cmd);

/* ---- snapshot/fsm_mirror.c ---- */

/* Marks the snapshots of all mirrors, because their copies may now be better than the source (PROTOCOL 18.9). */
void mirrors_recovered(struct fsm *f);

/* ---- fsm_stores.c ---- */

void stores_prune(struct fsm *f);

/* ---- fsm_risk.c ---- */

/* Returns whether @pg, of the map @m, keeps a read quorum or any replica without the nodes @lost and those that were replaced. */
enum pg_risk pg_risk_of(const struct map *m, const struct map_pg *pg, struct wire_u64s lost);
/*
 * Lists one page of the files that may lose data or, with req->salvage, of those that differ after a restore (fsm_salvage.h). All
 * directories are listed too, so that the caller can build paths. The reply's memory comes from @a. Returns INVAL if the request is not for
 * this cluster's number of placement groups.
 */
TC_MUST_CHECK int fsm_risk_scan(struct fsm *f, const struct risk_scan_req *req, struct wire_arena *a, struct risk_scan_res *ret);

/* Returns the position of the last entry that was applied, with the state's clock. */
struct backup_info fsm_position(const struct fsm *f);
/* Applies those entries of a segment (shipped_log.h) that continue the state without a gap. The errors are those of fsm_apply(). */
TC_MUST_CHECK int fsm_replay(struct fsm *f, struct slice segment);
