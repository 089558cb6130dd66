/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Permission checks that the daemon repeats when a request is about to act on something that the kernel has not checked, because another
 * client changed it in between (docs/internals/FUSE.md 4).
 *
 * access_check() is asynchronous. It fetches the inode's ACL, and evaluates that and the mode with the caller's groups and capabilities
 * (caller.h). The verdict is SEARCH_UNKNOWN if it depends on groups or capabilities that /proc does not show.
 */
#pragma once

#include "fuse/caller/caller.h"

/* @verdict is valid if @status is 0. */
typedef void access_fn(struct fop *op, int status, enum search verdict);

/* Checks the permissions @want (R_OK, W_OK) of the caller on an inode, including its ACL. */
void access_check(struct fop *op, const struct attr *a, uint32_t want, access_fn *done);
