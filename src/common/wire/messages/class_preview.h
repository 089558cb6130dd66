/* SPDX-License-Identifier: Apache-2.0 */
/* Asks the leader what CLASS_ADD or CLASS_EDIT would do (PROTOCOL 23.4). It changes nothing, and needs no feature level. */
#pragma once

#include "common/wire/messages/class_admin.h"

/* A node that the layout could use. Its failure domains, as the planner sees them, are the index of their first node in the list. */
#define CLASS_CANDIDATE(F, S, L) \
    F(u64, store, 1, true) \
    F(u32, zone, 2, false) \
    F(u32, machine, 3, false) \
    F(u64, disk, 4, false) /* as in its heartbeats */ \
    F(u32, device, 5, false)
WIRE_DECLARE(class_candidate, CLASS_CANDIDATE)

/* Errors: INVAL for another operation or an invalid shape, and AGAIN while the leader cannot decide. */
#define CLASS_PREVIEW_RES(F, S, L) \
    F(u32, refusal, 1, false)          /* the status that MSG_CLASS would have, as from tc_error_to_wire() */ \
    F(u32, replicas, 3, false)         /* m must be below this. */ \
    F(u32, per_zone, 4, false)         /* the most holders of a group in one zone; 0 if that would exceed m */ \
    F(u32, per_machine, 5, false) \
    F(u64, usable, 6, false)           /* the bytes of files that fit if the nodes hold nothing else */ \
    L(class_candidate, nodes, 7, false) \
    F(u32, tightest_per_zone, 8, false) /* the limits if capacity did not matter */ \
    F(u32, tightest_per_machine, 9, false) \
    F(u32, per_device, 10, false) /* 0 if there is no limit */ \
    F(u32, tightest_per_device, 11, false)
WIRE_DECLARE(class_preview_res, CLASS_PREVIEW_RES)
