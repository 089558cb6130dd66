/* SPDX-License-Identifier: Apache-2.0 */
/* The versioning and the locks that an inode had when a snapshot was taken, which the snapshot itself hides (PROTOCOL 13.20). */
#pragma once

#include "meta/feature.h"

/* Reads the inode @view, which is in a snapshot, with those members. Returns false if the snapshot does not contain it. */
bool saved_protection_read(struct fsm *f, uint64_t view, struct inode *out);
/* Adds the versioning, the lock flags and the default retention of the directory @dir to @out. */
void dir_settings_add_protection(const struct inode *dir, struct dir_settings *out);
