/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tracks under which parent and name the kernel has cached an inode, which can differ from its real name after another client's rename. The
 * namespace operations report local renames and deletions here. kernel_dentry.c explains the rules.
 */
#pragma once

#include "client/inodes/inodes.h"

/* This client has renamed @i, which may be NULL, so the kernel moves the dentry. */
void kernel_dentry_moved(struct inode *i, uint64_t dir, const char *name, uint64_t new_dir, const char *new_name);
/* This client has deleted a name of @i. If it was the last, the inode is kept for any bind mount or O_PATH descriptor. */
void kernel_dentry_deleted(struct inode *i, uint64_t dir, const char *name);
