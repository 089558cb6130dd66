/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds this daemon's own mount. Its original path proves nothing: a directory above it may have been renamed, and the mount may have been
 * moved, covered, or detached and replaced by another one. The daemon cannot hold the mount open, because it could then not be unmounted.
 */
#pragma once

#include "common/host/mountinfo.h"
#include "fuse/fuse_internal.h"

/* Sets m->dev and m->mount_id, from the takeover state or else from the mount at m->mountpoint. */
void location_init(struct tc_mount *m);
/* The mount's current entry in the mount table. Returns false if it has been detached. */
bool location_find(const struct tc_mount *m, struct mountinfo *out);
/* Detaches the mount wherever it is, and never another one. */
void location_unmount(struct tc_mount *m);

/* The following return an O_PATH descriptor or -1. They may send requests to this mount, so they must not run on the event loop. */

int location_open_name(const struct tc_mount *m, const char *name); /* in the root directory */
/* Opens an inode that the kernel has cached by its file handle, which needs CAP_DAC_READ_SEARCH. No dentry is added or moved. */
int location_open_handle(const struct tc_mount *m, uint64_t ino);
/* Opens @ino through a descriptor that the thread @tid has for it, which works even if no path leads to the mount. */
int location_open_through(const struct tc_mount *m, int tid, uint64_t ino);

/* The same applies to these, except that the root is opened for reading, and the inode with @flags. They take no inode's lock. */

int location_open_root(const struct tc_mount *m);
int location_open_handle_at(const struct tc_mount *m, int root, uint64_t ino, int flags);
