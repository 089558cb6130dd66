/* SPDX-License-Identifier: Apache-2.0 */
/* The requests and log entries that change storage classes (PROTOCOL 23). They require LEVEL_CLASSES. */
#pragma once

#include "common/wire/classes.h"

enum class_op {
    CLASS_ADD = 1,    /* EXIST: the name is taken by a class with other settings. */
    CLASS_EDIT = 2,   /* Replaces all settings. The default class has only shape.disks. */
    CLASS_REMOVE = 3, /* Its directories pass to the class `into`. NOTEMPTY: that is the default class, and there are stripes. */
    CLASS_SET = 4,    /* Gives the class to the directory `ino`. Without a name, that inherits its class again. */
    CLASS_RESUME = 5, /* Ends the pause that follows a restore or an abandonment. NOENT: there has never been a class. */
};

/*
 * Errors: NOENT for an unknown class, INVAL, LIMIT, QUORUM_LOST if the nodes cannot hold the layout safely,
 * VERSION if a server is too old, and AGAIN while the leader cannot decide.
 * CLASS_RESUME fails with BUSY while nodes are handing over fragments, and with QUORUM_LOST while one that has yet to do so is down.
 */
#define CLASS_REQ(F, S, L) \
    F(u32, op, 1, true) \
    F(str, name, 2, false) \
    S(layout_shape, shape, 3, false) \
    F(u64, after_s, 4, false) \
    F(str, into, 5, false) \
    F(ino, ino, 6, false) \
    F(boolean, uncompressed, 7, false) \
    F(u64, checked_at, 8, false) /* CLASS_RESUME fails with CHANGED if the pause began after this map epoch, unless that is 0. */ \
    F(u32, accepts, 9, false)    /* for CLASS_EDIT, as in node_admin_req */
WIRE_DECLARE(class_req, CLASS_REQ) /* NOLINT(clang-analyzer-optin.performance.Padding): the members are in the order of their keys. */

#define CMD_CLASS_FIELDS(F, S, L) \
    S(class_req, req, 1, true) \
    F(u64s, holders, 2, false)    /* the table of a new layout, with k + m nodes for each group */ \
    L(node_kind, kinds, 3, false) /* on which that table is based */ \
    F(u64, paused_at, 4, false)   /* the pause that CLASS_RESUME ends */ \
    S(survival, promised, 5, false) /* by the new layout */ \
    L(layout_promise, lowered, 6, false) /* the promises that result from req.accepts */
WIRE_DECLARE(cmd_class, CMD_CLASS_FIELDS)

#define EMPTY_LAYOUT(F, S, L) \
    F(u64, id, 1, true) \
    F(u64, changed, 2, true) /* It is removed only if it has not changed since this map epoch. */
WIRE_DECLARE(empty_layout, EMPTY_LAYOUT)

/* What the leader has learnt from heartbeats. */
#define CMD_LAYOUTS_FIELDS(F, S, L) \
    L(node_kind, kinds, 1, false) \
    L(empty_layout, empty, 2, false) \
    F(u64s, takers, 3, false) /* the nodes that may fill the vacancies of groups with fewer than k members (PROTOCOL 23.6) */ \
    L(layout_promise, promises, 4, false) /* that are raised */
WIRE_DECLARE(cmd_layouts, CMD_LAYOUTS_FIELDS)
