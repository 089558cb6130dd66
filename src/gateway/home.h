/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Confines a user of the gateway to their home directory, which is the root of all their paths.
 *
 * The home directory is the DIRECTORY in the user's line of the users file, or else the directory that the gateway serves. It is looked up
 * again for every request, so it may be renamed, deleted or replaced at any time.
 */
#pragma once

#include "pathfs/resolve.h"
#include "users/users.h"

#define HOME_CREATE_MAX 256 /* missing directories that one request may create */

/* The user as the creator or deleter of files. The name is borrowed. */
struct pathfs_user user_identity(const struct user *user);
/* Gives the fiber a reference to @user, who then survives a reload of the users file while it waits. */
void user_hold(struct fiber *f, struct user *user);
/*
 * Finds the home directory without following symbolic links. If it is missing, a user who may write creates it, and others get NXIO.
 * After NOTDIR, @out is the file that has its name, or zero if a file is in the way further up.
 */
int home_find(struct fiber *f, const struct user *user, struct node *out);
/*
 * Resolves @path, whose trailing slash is ignored, below the home directory. @how is extended so that any new directories are created as
 * @user, and so that the private directory /.tercet is refused.
 */
int home_resolve(struct fiber *f, const struct user *user, const struct path *path, struct pathfs_how how, struct pathfs_path *out);
