/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The SNAPSHOT_DIFF request and its reply, with which a mirror asks the leader where two snapshots of a directory tree may differ, page by
 * page (PROTOCOL 18.1). The reply lists directory entries, which the caller then compares itself. Further queries of the same request list
 * whole directories, find a name for given files, and return the directories' settings (quota, snapshot schedule, trash retention).
 *
 * Inode numbers in the reply and in `inos` lack the upper bits that identify a snapshot or a share (ino_count()).
 */
#pragma once

#include "common/wire/schema.h"

enum diff_query {
    DIFF_CHANGES = 1,     /* entries that may differ, and one unchanged entry of each inode that may differ */
    DIFF_DIRECTORIES = 2, /* the entries of the directories @inos; a snapshot that does not contain one has none */
    DIFF_FILES = 3,       /* one unchanged entry of each of the files @inos, if it has one */
    DIFF_LINKS = 4,       /* unchanged entries of files with several links that were removed after the newer snapshot */
    DIFF_SETTINGS = 5,    /* the current settings of the directories that the newer snapshot contains */
};

#define DIFF_INOS_MAX 512u
#define SNAPSHOT_DIFF_REQ(F, S, L)                                                             \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(ino, older, 2, true) /* one directory's inode numbers in the two snapshots */            \
    F(ino, newer, 3, true)                                                                     \
    F(u32, query, 4, true)                                                                     \
    F(bin, cursor, 5, false) /* from the previous reply */                                     \
    F(u64s, inos, 6, false)
WIRE_DECLARE(snapshot_diff_req, SNAPSHOT_DIFF_REQ)

enum { DIFF_IN_OLDER = 1, DIFF_IN_NEWER = 2, DIFF_IN_BOTH = 3 };
#define DIFF_ENTRY(F, S, L)                                                                    \
    F(u64, dir, 1, true)                                                                       \
    F(str, name, 2, false) /* empty: @dir may have an entry for @ino, but is too large to search */ \
    F(u64, ino, 3, true)                                                                       \
    F(boolean, is_dir, 4, false)                                                               \
    F(u32, in, 5, true) /* the snapshots that have this entry */
WIRE_DECLARE(diff_entry, DIFF_ENTRY)

#define DIR_SETTINGS(F, S, L)                                                                  \
    F(u64, dir, 1, true)                                                                       \
    F(u64, bytes, 2, false) F(u64, soft_bytes, 3, false) /* the quota; 0 is no limit */        \
    F(u64, files, 4, false) F(u64, soft_files, 5, false)                                       \
    S(schedule, schedule, 6, false)                                                            \
    F(boolean, has_retention, 7, false)                                                        \
    F(u64, retention, 8, false) /* of the trash, in seconds */                                 \
    F(boolean, own_keys, 9, false)                                                             \
    F(boolean, versioned, 10, false) /* DIFF_SETTINGS: it is a versioned directory, or it is the top and lies in one */ \
    F(str, class_name, 11, false)    /* its storage class, if it or an ancestor was given one */ \
    F(boolean, own_class, 12, false)                                                           \
    F(u32, versioning, 13, false)    /* its own enum versioning_state */                       \
    F(u32, lock, 14, false)          /* its own enum lock_flags, with the default retention and the idle time in seconds */ \
    F(u64, retain_for, 15, false)                                                              \
    F(u64, lock_idle, 16, false)
WIRE_DECLARE(dir_settings, DIR_SETTINGS)

#define SNAPSHOT_DIFF_RES(F, S, L)                                                             \
    L(diff_entry, entries, 1, false)                                                           \
    L(dir_settings, settings, 2, false)                                                        \
    F(bin, cursor, 3, false)       /* empty: this is the last page */                          \
    F(u32, answered, 4, false)     /* how many of the request's inodes this reply covers */    \
    F(boolean, ask_links, 5, false) /* an unchanged entry may be missing, which DIFF_LINKS then finds */
WIRE_DECLARE(snapshot_diff_res, SNAPSHOT_DIFF_RES)
