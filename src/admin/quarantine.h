/* SPDX-License-Identifier: Apache-2.0 */
/* Decides whether a storage node's quarantined files can be deleted, for `tercet status` and `tercet clean` (PROTOCOL 4.15). */
#pragma once

#include "common/status/status.h"

/* Why the files of @node may hold the last replica of some data, or NULL if the other replicas are complete. @leader may be NULL. */
const char *quarantine_needed_because(const struct meta_status *leader, uint32_t node);
