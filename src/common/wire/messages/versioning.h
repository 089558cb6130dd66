/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The messages of versioned directories, which S3 shows as versioned buckets (PROTOCOL 20). They require the feature level LEVEL_BOUNDED.
 * A *key* is a path below the versioned directory, and a *row* records one version or delete marker of a key.
 */
#pragma once

#include "common/wire/schema.h"

#define VERSION_KEY_MAX 1024U
#define VERSION_LIST_MAX 1000U

enum versioning_state { VERSIONING_OFF = 0, VERSIONING_ENABLED = 1, VERSIONING_SUSPENDED = 2 };

/* Besides the errors below, each fails with CHANGED if `dir` and `name` are not where the key leads, or if a condition is false. */
enum versioning_op {
    /*
     * Enables or suspends versioning. XDEV: the directory is inside a protected tree, or contains one. LIMIT: there are too many such
     * trees. VERSION: a metadata server is too old. OPNOTSUPP: an older gateway is connected. BUSY: the usage scan has not finished.
     * PERM: a bucket with object lock cannot be suspended.
     */
    VERSIONING_SET = 1,
    /* Renames a regular file to the key, as its newest version. ISDIR: something else has that name. BUSY: the file is unclean. */
    VERSIONING_PUT = 2,
    /* Adds a delete marker, whether or not the key exists. */
    VERSIONING_DELETE = 3,
    /*
     * Deletes one version or marker. NODATA: it does not exist. If the next version would have to return to its path, the errors are NOENT
     * for a missing parent directory, and NOTDIR or ISDIR if something is in the way.
     */
    VERSIONING_DROP = 4,
    /*
     * Adds a clone of the version `id` as the newest one, and destroys none, even while versioning is suspended. `bucket` may be any
     * directory from which that version can be listed, and the key is relative to it. NODATA: there is no such version, or it is another
     * user's. ACCES: the user may not replace the file. OPNOTSUPP: it cannot be cloned.
     */
    VERSIONING_RESTORE = 5,
    /*
     * Makes the file at the key a version with the default retention, unless it is one already. Only root and its owner may ask for that.
     * BUSY: the file is unclean. MLINK: it has other names. VERSION: the feature level is below LEVEL_POSIX.
     */
    VERSIONING_KEEP = 6,
};

#define VERSIONING_REQ(F, S, L)                                                                \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(u32, op, 2, true)                                                                        \
    F(ino, bucket, 3, true)          /* From LEVEL_POSIX, it may be any directory in the tree. The key is relative to it. */ \
    F(str, key, 4, false)                                                                      \
    F(ino, dir, 5, false)            /* the key's parent directory, or 0 if that does not exist */ \
    F(str, name, 6, false)           /* the key's last component */                            \
    S(expected, expect, 7, false)    /* of the file at the key; for DROP, of the version */    \
    F(u32, state, 8, false)          /* SET; the others require this state unless it is 0 */   \
    S(deleter, deleter, 9, false)                                                              \
    F(ino, from_dir, 10, false)      /* PUT: the file to publish */                            \
    F(str, from_name, 11, false)                                                               \
    S(setattr_req, attrs, 12, false) /* PUT: its inode, and the mode, owner and mtime that it gets */ \
    F(boolean, no_replace, 13, false) /* PUT: fail with EXIST if a file has the key */         \
    F(u64, id, 14, false)            /* DROP, RESTORE */                                       \
    F(boolean, if_noncurrent, 15, false) /* DROP: only if the key has something newer */       \
    F(boolean, if_oldest, 16, false) /* DROP: only if the key has nothing older */             \
    F(u32, lock, 17, false)          /* PUT: enum lock_flags */                                \
    F(u64, retain_until, 18, false)  /* PUT: 0 for the bucket's default retention */           \
    F(boolean, bypass_governance, 19, false) /* DROP */                                        \
    F(u32, uid, 30, false)           /* RESTORE, KEEP: the caller, as in trash_req */          \
    F(u64s, groups, 31, false)
WIRE_DECLARE(versioning_req, VERSIONING_REQ)

#define VERSIONING_RES(F, S, L)                                                                \
    F(u64, id, 1, false) /* of the version or marker that was added or deleted */              \
    F(boolean, marker, 2, false)                                                               \
    F(boolean, closed, 3, false) /* The file that became current has lost permissions, because its directory is more open (20.7). */
WIRE_DECLARE(versioning_res, VERSIONING_RES)

/*
 * Lists rows by key, newest first. Files without a row are not included (namespace/version_id.h). NODATA: `dir` is not in a versioned
 * directory. A page may be short or empty; unless it has `eof`, continue with `from_key` and `from_seq` from the reply.
 */
#define VERSION_LIST_REQ(F, S, L)                                                              \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(ino, dir, 2, true)         /* the versioned directory or one below it; all keys are relative to this one */ \
    F(str, prefix, 3, false)                                                                   \
    F(boolean, exact, 4, false)  /* The prefix is a whole key. */                              \
    F(u64, id, 5, false)         /* with `exact`: only this version */                         \
    F(str, delimiter, 6, false)  /* Keys that contain it after the prefix are reported once, as a common prefix. */ \
    F(str, from_key, 7, false)   /* the first key; append "\x01" to a key to start after it */ \
    F(u64, from_seq, 8, false)   /* Rows of that key with a higher sequence number are left out, unless this is 0. */ \
    F(u64, after_id, 9, false)   /* Likewise this version and newer ones. None is left out if its position is unknown. */ \
    F(u32, max, 10, false)       /* 0 stands for VERSION_LIST_MAX. */                          \
    F(str, xattr, 11, false)     /* an extended attribute to return with each version */
WIRE_DECLARE(version_list_req, VERSION_LIST_REQ)

#define VERSION_ITEM(F, S, L)                                                                  \
    F(str, key, 1, true)                                                                       \
    F(u64, id, 2, false)         /* 0 for a common prefix */                                   \
    F(u64, time, 3, false)       /* its modification time, which nobody can change */          \
    F(u64, superseded, 4, false) /* when it stopped being the newest row of its key, or 0 */   \
    F(boolean, oldest, 5, false)                                                               \
    S(attr, attr, 6, false)      /* absent for a delete marker */                              \
    F(bin, xattr, 7, false)                                                                    \
    F(u64, gap_from, 8, false)   /* Unless it is 0, the history is incomplete from this time until `time` (20.6) ... */ \
    F(u64, hole_from, 9, false)  /* ... and likewise between these two later times. */         \
    F(u64, hole_to, 10, false)                                                                 \
    F(u64, origin, 11, false)    /* It is the same for a version and its restored copies. Leaders of 0.4.0 omit it. */
WIRE_DECLARE(version_item, VERSION_ITEM)

#define VERSION_LIST_RES(F, S, L)                                                              \
    L(version_item, items, 1, false)                                                           \
    F(boolean, eof, 2, false)                                                                  \
    F(str, from_key, 3, false)                                                                 \
    F(u64, from_seq, 4, false)                                                                 \
    F(u64, versioned_since, 5, false)                                                          \
    F(boolean, all_files, 6, false) /* Every file in the versioned directory has a row. */ \
    F(u64, dirs, 7, false)          /* the number of directories below it */ \
    F(u64, traced_since, 8, false)  /* Since when its directories record the files that leave without a row (20.6). 0: they do not. */
WIRE_DECLARE(version_list_res, VERSION_LIST_RES)
