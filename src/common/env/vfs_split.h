/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An implementation of the local file interface (vfs.h) that sends one directory tree to a second vfs, as a mount point does. A storage
 * node uses it for the directory on its fast device. Paths are passed on unchanged, and a rename between the two trees fails with XDEV.
 */
#pragma once

#include "common/env/vfs.h"

/* Paths in or at @dir go to @inner, and all others to @outer. It borrows all three. Open files belong to the vfs below. */
struct vfs *vfs_split_new(struct vfs *outer, const char *dir, struct vfs *inner);
void vfs_split_free(struct vfs *v); /* accepts NULL */
