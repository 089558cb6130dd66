/* SPDX-License-Identifier: Apache-2.0 */
/* Confines a user of the gateway to their home directory, which is the root of all their paths. */
#pragma once

#include "gateway/auth/users.h"
#include "pathfs/resolve.h"

#define HOME_CREATE_MAX 256 /* missing directories that one request may create */

/* The user as the creator or deleter of files. The name is borrowed. */
struct pathfs_user user_identity(const struct user *user);
/* Finds the home directory without following symbolic links. If it is missing, a user who may write creates it, and others get NXIO. */
int home_find(struct fiber *f, const struct user *user, struct node *out);
/* Resolves @path, whose trailing slash is ignored, below it. The creator and PATHFS_NO_PRIVATE are added to @how. */
int home_resolve(struct fiber *f, const struct user *user, const struct path *path, struct pathfs_how how, struct pathfs_path *out);
