/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tracks under which parent and name the kernel has cached an inode, which can differ from its real name after another client's rename.
 * Only a hash of the location is stored, and a file with several dentries is not tracked. The namespace operations report local renames and
 * deletions here.
 *
 * The location has two uses. tc_dentry_given() of client.h, which this module implements, tells the FUSE layer whether a lookup finds an
 * inode where the kernel already has it. Also, if this client deletes a file's last name and that is the kernel's only dentry for it, the
 * file counts as open until the kernel forgets it.
 */
#pragma once

#include "client/inodes/inodes.h"

/* This client has renamed @i, which may be NULL, so the kernel moves the dentry. */
void kernel_dentry_moved(struct inode *i, uint64_t dir, const char *name, uint64_t new_dir, const char *new_name);
/* This client has deleted a name of @i. If it was the last, the inode is kept for any bind mount or O_PATH descriptor. */
void kernel_dentry_deleted(struct inode *i, uint64_t dir, const char *name);
