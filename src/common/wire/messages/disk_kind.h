/* SPDX-License-Identifier: Apache-2.0 */
/* The request that overrides the disk kind which a storage node has recorded (PROTOCOL 23.1). */
#pragma once

#include "common/wire/schema.h"

/* The reply follows the sync. Errors: INVAL, NOSPC, IO, and AGAIN during another such request. An older node replies BAD_MESSAGE. */
#define DISK_KIND_REQ(F, S, L) \
    F(u64, store, 1, true) \
    F(u32, kind, 2, true) /* DISK_SSD or DISK_HDD */
WIRE_DECLARE(disk_kind_req, DISK_KIND_REQ)
