/* SPDX-License-Identifier: Apache-2.0 */
/* What a storage node reports in its heartbeats about its fragments and its work list (PROTOCOL 23.16). */
#pragma once

#include "common/wire/classes.h"

/*
 * In ino_check_res.classes, this bit marks an upload that has yet to be renamed to its directory. Without a class, it marks a file whose
 * class is undecided (PROTOCOL 23.5).
 */
#define CLASS_PROVISIONAL (UINT64_C(1) << 63)

#define LAYOUT_REPORT(F, S, L) \
    F(u64, id, 1, true) \
    F(u64, stored, 2, false) \
    F(u64, logical, 3, false) /* Each fragment counts for an equal part of the blocks in its stripe. */
WIRE_DECLARE(layout_report, LAYOUT_REPORT)

/* `pending` and `not_idle` are bytes of the node's own replicas. */
#define CLASS_REPORT(F, S, L) \
    F(u64, id, 1, true) \
    F(u64, pending, 2, false) \
    F(u64, not_idle, 3, false) \
    F(boolean, busy, 4, false)    /* Rounds are due, perhaps only for existing stripes. */ \
    F(boolean, refused, 5, false) /* Rounds fail because holders are full. */ \
    F(boolean, failing, 6, false) /* Rounds keep failing for another reason. */ \
    F(boolean, stalled, 7, false) \
    F(u64, recoding, 8, false) /* the part of its `logical` bytes in the open layouts of other classes that belongs in this one */
WIRE_DECLARE(class_report, CLASS_REPORT)

#define MIGRATION_REPORT(F, S, L) \
    L(layout_report, layouts, 1, false) \
    L(class_report, classes, 2, false) \
    F(u64, examined, 3, true) /* `classes` covers all data that the node had at the class command with this map epoch. */ \
    F(boolean, urgent, 4, false) \
    F(u64, unreadable_spans, 5, false) \
    F(u64, index_free, 6, false) /* the space that is left for stubs */ \
    F(boolean, starved, 7, false) /* Users need more space on it, unless its data migrates. */ \
    F(u64, lag_ms, 8, false) /* `classes` may lack the writes that are more recent than this. */
WIRE_DECLARE(migration_report, MIGRATION_REPORT)
