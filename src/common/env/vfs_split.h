/* SPDX-License-Identifier: Apache-2.0 */
/* A vfs that sends one directory tree to a second vfs, as a mount point does. Paths are passed on unchanged. */
#pragma once

#include "common/env/vfs.h"

/* Paths in or at @dir go to @inner, and all others to @outer. It borrows all three. Open files belong to the vfs below. */
struct vfs *vfs_split_new(struct vfs *outer, const char *dir, struct vfs *inner);
void vfs_split_free(struct vfs *v); /* accepts NULL */
