/* SPDX-License-Identifier: Apache-2.0 */
/* Adds an inode's extras (namespace/extras.h) to a reply. This only reads, so the replies that the state machine keeps stay as they are. */
#pragma once

#include "meta/fsm/fsm.h"

/* Does nothing unless @attr is the inode's present state. Returns whether it has added any. */
bool fsm_add_extras(struct fsm *f, struct wire_arena *a, struct attr *attr);
/* The same for all attributes in a reply. A listing ends early if its extras would exceed a work budget or @max_bytes. */
bool fsm_add_entry_extras(struct fsm *f, struct wire_arena *a, struct entry_res *res);
void fsm_add_listing_extras(struct fsm *f, struct wire_arena *a, struct readdir_res *res, size_t max_bytes);
