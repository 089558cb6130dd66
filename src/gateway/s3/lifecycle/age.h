/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds out when an object got its key: when it, or any directory above it up to the bucket, was last renamed, linked or restored.
 *
 * Below LEVEL_BOUNDED the cluster does not record that. Getting a name advances the ctime of both the inode and its parent, so the earlier
 * of the two stands in for it. That can postpone an expiry, but never advance it.
 */
#pragma once

#include "gateway/s3/objects/resolve.h"

static inline bool s3_names_are_dated(const struct fiber *f)
{
    return tc_client_level(pathfs_of(f)->client) >= LEVEL_BOUNDED;
}

/* Advances @time to when @node got its name in the directory @parent. */
int s3_named_since(struct fiber *f, uint64_t parent, const struct node *node, uint64_t *time);
/* The same for all steps of @t from the bucket down. */
int s3_steps_named_since(const struct s3_resolved *t, uint64_t *time);
