/* SPDX-License-Identifier: Apache-2.0 */
/* How migration relieves a node that is short of space, and what the node reports about it (PROTOCOL 23.16). */
#pragma once

#include "storage/server/server_int.h"

/* Returns the encoded migration_report, which is valid until the next call. It is empty without layouts. */
struct wire_bin pressure_beat(struct storage_server *s, const struct chunk_store_stats *st, bool starved);
/* Whether a client's write of @bytes must wait for migration. Otherwise it is counted as accepted. */
bool pressure_delays_write(struct storage_server *s, uint64_t bytes);
/* Whether migration is about to free space, so that a write which does not fit should wait instead of failing. */
bool pressure_is_easing(const struct storage_server *s);
/* The most that migration may still free on a disk of @total bytes, even if it is stalled. */
uint64_t pressure_relief(const struct storage_server *s, uint64_t total);
/* Whether encoders are reading from this node to relieve it. */
bool pressure_lifts_pacing(const struct storage_server *s);
