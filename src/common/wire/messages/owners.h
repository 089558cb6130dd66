/* SPDX-License-Identifier: Apache-2.0 */
/* The messages with which clients pass a directory from one owner to the next (PROTOCOL 22). They require LEVEL_BOUNDED. */
#pragma once

#include "common/wire/messages/clients.h"

#define OWNER_NAME_MAX 256u
#define OWNER_NOTE_MAX 4608u  /* enough for a path and a prefix */
#define OWNER_FORMER_MAX 256u /* former owners of one directory */
#define OWNER_INODES_MAX 128u /* in one OWNER_GET */

/* Each fails with CHANGED unless the request has the record's serial number, and with BUSY if another owner is in its way. */
enum owner_op {
    OWNER_CLAIM = 1,   /* Makes the sender the owner. */
    OWNER_RELEASE = 2, /* Lets another client take over at once. The sender can write until one does. */
    OWNER_REVOKE = 3,  /* Makes the owner a former one, if it has released the directory or is silent. LIMIT: there are too many. */
    OWNER_SHARE = 4,   /* Leaves the directory without an owner, and lets the sender write again if it is a former one. */
};

#define OWNER_REQ(F, S, L) \
    S(req_ctx, ctx, 1, true) \
    F(u32, op, 2, true) \
    F(ino, ino, 3, true) \
    F(u64, serial, 4, false) \
    F(str, name, 5, false)       /* CLAIM: what others call the owner */ \
    F(str, note, 6, false)       /* CLAIM: what the owner calls the directory */ \
    F(boolean, in_use, 7, false) /* only for tc_owner_acquire() */
WIRE_DECLARE(owner_req, OWNER_REQ)

#define OWNER_INODE(F, S, L) F(ino, ino, 1, true)
WIRE_DECLARE(owner_inode, OWNER_INODE)

#define OWNER_GET_REQ(F, S, L) \
    S(req_ctx, ctx, 1, true) \
    F(ino, ino, 2, true) \
    F(boolean, next, 3, false) /* Describes the first directory above `after` that the sender holds instead, or fails with NOENT. */ \
    F(u64, after, 4, false) \
    L(owner_inode, inodes, 5, false)
WIRE_DECLARE(owner_get_req, OWNER_GET_REQ)

enum owner_state { OWNER_NONE, OWNER_HELD, OWNER_RELEASED };

#define OWNER_RES(F, S, L) \
    F(u64, ino, 1, false) \
    F(u64, serial, 2, false)     /* 0 if the directory has never had an owner */ \
    F(u32, state, 3, false)      /* enum owner_state */ \
    F(boolean, mine, 4, false)   /* The sender is the owner. */ \
    F(boolean, fenced, 5, false) /* The sender is a former owner of this directory, or of one above it. */ \
    F(str, name, 6, false)       /* of the latest owner */ \
    F(str, note, 7, false) \
    L(owner_inode, inodes, 8, false) /* those of the request that the sender may not change */
WIRE_DECLARE(owner_res, OWNER_RES)

/* Like EVICT_PROGRESS, this is repeated with the previous reply until the stage is EVICT_DONE. It concerns the latest former owner. */
#define OWNER_DRAIN_REQ(F, S, L) \
    S(req_ctx, ctx, 1, true) \
    F(ino, ino, 2, true) \
    S(evict_progress, progress, 3, false)
WIRE_DECLARE(owner_drain_req, OWNER_DRAIN_REQ)

/* The row of a directory that has had an owner. Clients are identified by their origin (PROTOCOL 2.11). */
#define OWNER_ROW(F, S, L) \
    F(boolean, released, 1, false) \
    F(str, name, 2, false) \
    F(str, note, 3, false) \
    F(u64s, former, 4, false) /* oldest first */
WIRE_DECLARE(owner_row, OWNER_ROW)
