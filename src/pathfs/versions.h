/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The requests about versioned directories (common/wire/messages/versioning.h), in the form that waits on a fiber. To upload a version, use
 * pathfs_publish(). A version that is not current has no name, and is opened by its inode number after pathfs_refer(). Its content is that
 * of the version for as long as node.version is its ID.
 */
#pragma once

#include "common/wire/messages/versioning.h"
#include "namespace/version_id.h"
#include "pathfs/calls.h"

/* Records @user in the request, unless that is the process itself. */
int pathfs_versioning(struct fiber *f, struct versioning_req req, struct pathfs_user user, struct versioning_res *ret_res);
/* The request @op about the name @at, which may be anywhere in a versioned directory. It requires LEVEL_POSIX. */
struct versioning_req pathfs_versioning_at(enum versioning_op op, struct pathfs_name at);
/*
 * Makes the file that has just got the name @at a version, with the default retention. It is no error if another client has deleted it
 * meanwhile, or if it is not a regular file.
 */
int pathfs_version_keep(struct fiber *f, struct pathfs_name at);
int pathfs_version_list(struct fiber *f, const struct version_list_req *req, struct version_list_res *out);
/* Finds the row @id of @key, or its newest row if @id is 0. Fails with NODATA if there is none. */
int pathfs_version_find(struct fiber *f, uint64_t bucket, const char *key, uint64_t id, struct version_item *ret_item);
