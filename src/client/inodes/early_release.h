/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Releases the write leases of closed files early, many at a time, when another client starts to read such files (PROTOCOL 3.5). This saves
 * that client one recall for each file. It affects only speed.
 *
 * A client normally keeps the write lease of a closed file for a second. When other clients demand two such files within 250 ms, the holder
 * flushes its other closed files, and returns each lease once all replicas have the data. A file takes part only once while its inode is
 * cached.
 */
#pragma once

#include "client/inodes/inodes.h"

/* Another client wants the attributes or the data of @ino. Call it after the recall has been handled. */
void early_release_demanded(struct tc_client *c, uint64_t ino);
/* Call this when the last replica has answered a write of @i. It returns the lease if @i was chosen and has no unfinished writes. */
void early_release_progress(struct tc_client *c, struct inode *i);
