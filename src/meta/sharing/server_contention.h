/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects directories that several clients change at the same time (PROTOCOL 3.10). The leader stops granting read leases on such a
 * directory, because recalling them for every change would cost more than they save. This affects only performance, never coherence.
 *
 * The leases that exist are ended too, and the directory is not delegated. Leases are granted again about a second after the contention
 * ends, or at once if reads far outnumber changes. The state is a small cache in the leader's memory.
 */
#pragma once

#include "meta/server/server_internal.h"

/* Records that @session changes an entry of @dir. Returns true if the read leases on @dir should end. */
bool contention_change(struct meta_server *s, uint64_t dir, uint64_t session);
/* Records a read of @ino. Returns @want, without the read lease if @ino is a contended directory. */
uint32_t contention_read(struct meta_server *s, uint64_t ino, uint32_t want);
/* Are several clients changing @dir? */
bool contention_seen(struct meta_server *s, uint64_t dir);
