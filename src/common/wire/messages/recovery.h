/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Messages for disaster recovery after the permanent loss of a majority of the metadata servers or of a placement group's replicas
 * (PROTOCOL 1.11 and 6.8):
 *
 *   RISK_SCAN      lists the files that may have lost data with given storage nodes, or that a metadata restore has affected (salvage.h).
 *   ABANDON_NODES  makes the leader remove lost storage nodes for good, accepting the loss of the writes that only they had.
 *   ABANDONED      tells a metadata server that a recovery has left it behind, so that it stops. A server also sends it to ask about that.
 *
 * This header also defines the database row in which the metadata servers remember their recoveries.
 */
#pragma once

#include "common/wire/schema.h"

/* What is left of a placement group without the lost nodes. */
enum pg_risk { PG_SAFE, PG_NO_QUORUM, PG_NO_REPLICA };

/* Why a file may have lost data, in ascending order of severity. */
enum file_risk {
    RISK_NONE,
    RISK_UNCONFIRMED, /* some write was not confirmed by every replica */
    RISK_OPEN,        /* it had a writer, or its last writer's blocks were not reconciled yet */
    RISK_NO_REPLICA,  /* part of it lies in a placement group without a surviving replica */
    /* The findings of the comparison after a restore (PROTOCOL 1.13), which also uses RISK_OPEN. */
    RISK_MODIFIED, /* the nodes have newer blocks than the metadata can know */
    RISK_MISSING,  /* the nodes have fewer blocks than the metadata counts */
    RISK_SOURCE,   /* it is a clone of a file with another finding */
    RISK_SAVED,    /* it was created in lost+found */
    RISK_JOURNAL,  /* it is a database's outdated journal, and was renamed (PROTOCOL 1.14) */
    RISK_NO_STRIPE, /* Only the command sets this: part of the file is in a stripe with too few surviving fragments. */
};

/* One page of a scan of all directory entries. Any metadata server answers it from the state that it has applied. */
#define RISK_SCAN_REQ(F, S, L)                                                                 \
    F(bin, pgs, 1, true)     /* an enum pg_risk for each placement group; ignored with salvage */ \
    F(u64, parent, 2, false) /* where to continue, from the previous reply */                  \
    F(u64, cookie, 3, false)                                                                   \
    F(boolean, salvage, 4, false) /* list the findings of the comparison after a restore instead */ \
    F(boolean, layers, 5, false)  /* list all files that are not empty, with their `layers` */
WIRE_DECLARE(risk_scan_req, RISK_SCAN_REQ)
/* A file at risk, or any directory, from which the caller builds the paths. */
#define RISK_ITEM(F, S, L)                                                                     \
    F(u64, parent, 1, true)                                                                    \
    F(str, name, 2, true)                                                                      \
    F(u64, ino, 3, true)                                                                       \
    F(u32, risk, 4, false) /* enum file_risk; RISK_NONE for a directory */                     \
    F(u64, size, 5, false)                                                                     \
    F(u64, mtime, 6, false)                                                                    \
    F(u64, origin, 7, false) /* RISK_SAVED: the inode whose data it has */ \
    F(u64, version, 8, false) /* of a noncurrent version, whose name is its key */ \
    F(u64s, layers, 9, false) /* the inodes that store its blocks; such a file may have RISK_NONE */
WIRE_DECLARE(risk_item, RISK_ITEM)
#define RISK_SCAN_RES(F, S, L)                                                                 \
    L(risk_item, items, 1, false)                                                              \
    F(boolean, eof, 2, false)                                                                  \
    F(u64, parent, 3, false)                                                                   \
    F(u64, cookie, 4, false)                                                                   \
    F(u64, clock, 5, false) /* the time of the last entry that was applied */
WIRE_DECLARE(risk_scan_res, RISK_SCAN_RES)

/*
 * The body of both the request and its Raft log entry. Repeating it changes nothing. AGAIN: the leader is waiting for the clients' caching
 * windows to close. BUSY: one of the nodes is up. QUORUM_LOST: no node would be left. VERSION: a server is too old.
 */
#define ABANDON_NODES(F, S, L) F(u64s, stores, 1, true)
WIRE_DECLARE(abandon_nodes, ABANDON_NODES)

/* VERSION: the node's map has classes, which a restore by this sender would lose (PROTOCOL 23.6). */
#define BACKUP_LIST_REQ(F, S, L) F(u32, level, 1, false)
WIRE_DECLARE(backup_list_req, BACKUP_LIST_REQ)

/* A one-way message between metadata servers. With @up_to it says who was abandoned, and without it the sender asks whether it was. */
#define ABANDONED_MSG(F, S, L)                                                                 \
    F(u64, term, 1, false)  /* of the server that asks */                                      \
    F(u64, up_to, 2, false) /* servers whose term is not above this were abandoned */
WIRE_DECLARE(abandoned_msg, ABANDONED_MSG)

/* The row in which the state machine remembers its recoveries. */
#define RECOVERY_ROW(F, S, L)                                                                  \
    F(u64, term_floor, 1, false)     /* after the last recovery of the metadata cluster */     \
    F(u64, time, 2, false)           /* of that recovery */                                    \
    L(member_info, members, 3, false) /* the metadata servers before it */                     \
    F(boolean, spread, 4, false)     /* before nodes were abandoned, there was a zone for each replica */
WIRE_DECLARE(recovery_row, RECOVERY_ROW)
