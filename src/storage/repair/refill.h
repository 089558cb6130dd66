/* SPDX-License-Identifier: Apache-2.0 */
/* Closes the gaps of a salvaged index in the background (PROTOCOL 4.15). */
#pragma once

#include "storage/server/server_int.h"

TC_MUST_CHECK int refill_open(struct storage_server *s);
void refill_close(struct storage_server *s); /* after the fibers have been abandoned */
/* Whether the other replicas have told all that they know about the gap of this group, so that only the leader can add to it. */
bool refill_awaits_leader(const struct storage_server *s, uint64_t pg);
