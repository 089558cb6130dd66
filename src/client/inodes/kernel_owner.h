/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the owner and group that the kernel has cached in step with other clients' changes (PROTOCOL 8.2). The kernel uses them for chmod,
 * chown, utimes and the sticky bit without refreshing them, even after an invalidation.
 *
 * A path gets the new owner from its next lookup, so the inode's dentry expires before the change. An open inode is updated after it.
 */
#pragma once

#include "client/inodes/inodes.h"

/* The leader has announced a change of the owner or group. Returns true if @done follows when the dentry has expired. */
bool kernel_owner_changes(struct tc_client *c, struct inode *i, void (*done)(void *arg), void *arg);
/* If @i is open, takes its lease in the background and updates the kernel. This is for a client that may have missed an announcement. */
void kernel_owner_refresh(struct tc_client *c, struct inode *i);
/* Whether an announced change may still be pending. The kernel must not cache a name of that inode meanwhile. */
bool kernel_owner_unsettled(struct tc_client *c, uint64_t ino);
/* The kernel may cache a name of @ino in @dir until that time. */
void kernel_owner_named(struct inode *dir, uint64_t ino, uint64_t until);
