/* SPDX-License-Identifier: Apache-2.0 */
/*
 * HISTORY_LIST pages through what a directory still keeps apart from its live entries: its trash, the snapshots that contain it, and the
 * versions of its keys (PROTOCOL 13.24). `tercet scrub PATH` and `tercet verify` find stored data in this way that no live name leads to.
 * The leader answers without a session, grants and recalls nothing, and keeps no state between two pages.
 */
#pragma once

#include "common/wire/schema.h"

/* The parts of a listing, in order. */
enum history_part {
    HISTORY_ENTRIES,   /* the directory's own entries; callers start here only for a directory that no mount shows as a live one */
    HISTORY_TRASH,     /* deleted and replaced entries, and previous versions (PROTOCOL 16.6) */
    HISTORY_SNAPSHOTS, /* the directory's view in each snapshot, under the name of that snapshot */
    HISTORY_VERSIONS,  /* the rows of a versioned directory, under their keys */
    HISTORY_END,       /* A request that starts here only asks whether the inode exists, which may be a file. */
};

#define HISTORY_CURSOR(F, S, L) \
    F(u32, part, 1, false)     /* enum history_part */ \
    F(u64, position, 2, false) /* a cookie, a trash ID, a snapshot number or a sequence number */ \
    F(str, key, 3, false)
WIRE_DECLARE(history_cursor, HISTORY_CURSOR)

/* NOENT: the inode or its snapshot is gone. */
#define HISTORY_LIST_REQ(F, S, L) \
    F(ino, ino, 1, true) \
    S(history_cursor, at, 2, false) \
    F(str, name, 3, false)        /* Only entries, trash items and versions with this name are listed. */ \
    F(boolean, versions, 4, false) /* Versions are listed for any live directory in a versioned one, and not only for its top. */
WIRE_DECLARE(history_list_req, HISTORY_LIST_REQ)

#define HISTORY_ITEM(F, S, L) \
    F(u32, part, 1, false) \
    F(str, name, 2, true) \
    S(attr, attr, 3, true)          /* of a regular file or a directory */ \
    F(boolean, unchanged, 4, false) /* This file in a snapshot has the same blocks as the inode attr.file has now. */ \
    F(boolean, shadowed, 5, false)  /* In this directory, the name leads to a nearer snapshot. */
WIRE_DECLARE(history_item, HISTORY_ITEM)

/* A page may be empty without being the last. */
#define HISTORY_LIST_RES(F, S, L) \
    L(history_item, items, 1, false) \
    S(history_cursor, next, 2, true)
WIRE_DECLARE(history_list_res, HISTORY_LIST_RES)
