/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The messages of retention locks and legal holds, which S3 calls object lock (PROTOCOL 21). They require the feature level LEVEL_BOUNDED.
 * A file's lock is in attr.lock and attr.retain_until, which keep their values after the retention has expired.
 */
#pragma once

#include "common/wire/schema.h"

#define RETAIN_MODES ((uint32_t)(RETAIN_GOVERNANCE | RETAIN_COMPLIANCE))
#define RETAIN_DAY_S UINT64_C(86400)
#define RETAIN_YEAR_S (365 * RETAIN_DAY_S)
#define RETAIN_MAX_S (200 * RETAIN_YEAR_S) /* for any retention, so that its end fits into a timestamp */
#define WRITE_ONCE_IDLE_S UINT64_C(600)    /* the default for `idle_s` */
#define WRITE_ONCE_IDLE_MAX_S (7 * RETAIN_DAY_S)

/*
 * These operations, and VERSIONING_PUT and VERSIONING_DROP, have the following errors in common:
 *
 *   PERM       The existing lock forbids it.
 *   ACCES      It needs the governance right, which the session's key lacks, or the user may not do it.
 *   NOLCK      The file is neither in a bucket with object lock nor in a write-once directory.
 *   OPNOTSUPP  Compliance mode is off.
 *   RANGE      The retention is longer than the policy or RETAIN_MAX_S allows.
 *   INVAL      The date has passed, or the request is malformed.
 *   CHANGED    The file is no longer the given version, or has been deleted.
 *   BUSY       The file is being written or recovered, so a later attempt may succeed.
 *   MLINK      The file has another name, possibly in the trash.
 */
enum retention_op {
    /* Sets a file's `mode` and date. Without either, it removes the retention. Anything but an extension needs `bypass_governance`. */
    RETENTION_SET = 1,
    /* Extends a file's retention to the default of its directory. NODATA: there is none. */
    RETENTION_DEFAULT = 2,
    RETENTION_HOLD = 3,
    /* Lifts a legal hold, which needs `bypass_governance`. */
    RETENTION_RELEASE = 4,
    /* Enables object lock for good, with the default retention `mode` and `keep_s`, or with none. NOLCK: versioning is not enabled. */
    RETENTION_BUCKET = 5,
    /*
     * Makes a directory write-once. Without a `mode` it locks no further files, and becomes an ordinary directory if it has no locked ones.
     * This needs the governance right. Its further errors are those of VERSIONING_SET.
     */
    RETENTION_WRITE_ONCE = 6,
};

#define RETENTION_REQ(F, S, L)                                                                 \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(u32, op, 2, true)                                                                        \
    F(ino, ino, 3, true)                                                                       \
    F(u64, version, 4, false) /* Unless this is 0, the file must have this version ID (namespace/version_id.h). */ \
    F(u32, mode, 5, false)    /* RETAIN_GOVERNANCE or RETAIN_COMPLIANCE; for BUCKET, possibly with RETAIN_IN_YEARS */ \
    F(u64, until, 6, false)                                                                    \
    F(u64, keep_s, 7, false)  /* a default retention; for SET, an alternative to `until` */    \
    F(u64, idle_s, 8, false)  /* WRITE_ONCE: a file is locked once it has not changed for this long */ \
    F(boolean, bypass_governance, 9, false)                                                    \
    F(u32, uid, 10, false)    /* A user other than root may only use DEFAULT, on their own files. */
WIRE_DECLARE(retention_req, RETENTION_REQ)

#define RETENTION_GET_REQ(F, S, L)                                                             \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(ino, ino, 2, true)
WIRE_DECLARE(retention_get_req, RETENTION_GET_REQ)

/* The reply to both requests. */
#define RETENTION_RES(F, S, L)                                                                 \
    F(u32, lock, 1, false)       /* of a file: enum lock_flags */                              \
    F(u64, until, 2, false)                                                                    \
    F(boolean, locked, 3, false) /* It has a legal hold, or a retention that has not expired. */ \
    F(u64, tree, 4, false)       /* the bucket with object lock or the write-once directory at or above the inode, or 0 */ \
    F(u32, tree_lock, 5, false)                                                                \
    F(u64, keep_s, 6, false)                                                                   \
    F(u64, idle_s, 7, false)                                                                   \
    F(u64, max_s, 8, false)      /* the policy */                                              \
    F(u32, had_lock, 9, false)   /* of a file in a snapshot, which is never locked: what the original had at that time */ \
    F(u64, had_until, 10, false)
WIRE_DECLARE(retention_res, RETENTION_RES)

/* The body of both the request and its log entry. */
#define RETENTION_POLICY(F, S, L) F(u64, max_s, 1, true) /* the longest compliance retention; 0 turns that mode off */
WIRE_DECLARE(retention_policy, RETENTION_POLICY)

/* Processes items of the write-once queue. */
#define CMD_WRITE_ONCE_FIELDS(F, S, L)                                                         \
    F(u64s, dues, 1, false)                                                                    \
    F(u64s, inos, 2, false)
WIRE_DECLARE(cmd_write_once, CMD_WRITE_ONCE_FIELDS)
