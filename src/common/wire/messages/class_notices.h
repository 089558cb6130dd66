/* SPDX-License-Identifier: Apache-2.0 */
/* How storage nodes learn which files have changed their class without a class command (PROTOCOL 23.18). */
#pragma once

#include "common/wire/schema.h"

enum { CLASS_NOTICES_KEPT = 1 << 18 };                  /* A node that falls further behind examines all its data. */

/* Notices are numbered from 1. */
#define CLASS_NOTICES_REQ(F, S, L) F(u64, after, 1, false)
WIRE_DECLARE(class_notices_req, CLASS_NOTICES_REQ)

#define CLASS_NOTICES_RES(F, S, L) \
    F(u64s, inos, 1, false) \
    F(u64, last, 2, false)      /* The reply covers all notices up to this one. */ \
    F(boolean, walk, 3, false)  /* @inos is incomplete, so the node has to examine all its data. */
WIRE_DECLARE(class_notices_res, CLASS_NOTICES_RES)
