/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the cluster remembers of a storage node that was removed or abandoned (PROTOCOL 6.1). It is enough to recognize that node's daemon
 * if it starts without its disk. There is at most one row for each node ID.
 */
#pragma once

#include "meta/fsm/fsm.h"

/* Call this before the row of @st is deleted. It does nothing if the node has a successor, or below LEVEL_POSIX. */
void former_node_record(struct fsm *f, const struct fsm_store *st);
/* For an ID that no node has now. Only `node`, `capacity` and `endpoint` are certain to be set. */
bool fsm_former_node(struct fsm *f, uint32_t node, struct fsm_store *ret);
