/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Quotas do not count extended attributes, so a mount with containers=restricted limits those of each file to one block, as ext4 does.
 * Together with a quota on files, that bounds their space.
 */
#pragma once

#include "fuse/fuse_internal.h"

typedef void xattr_set_fn(struct fop *op, const char *name, const void *value, size_t size, uint32_t flags);
/* Calls @set, now or later, or answers ENOSPC. @name and @value must be in the request that is being handled. */
void xattr_limit_check(struct fop *op, const char *name, const void *value, size_t size, uint32_t flags, xattr_set_fn *set);
