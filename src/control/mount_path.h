/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks for paths that are given to a command: whether one is on a Tercet mount, and whether that mount belongs to the cluster that is
 * being queried. The module also opens such a directory, finds the name of the mount's snapshot directory, and builds the path of a
 * snapshot.
 */
#pragma once

#include <limits.h>

#include "common/config/cli.h"

/* Returns true if the open file or directory @fd is on a Tercet mount. Other FUSE filesystems do not count. */
bool mount_has_fd(int fd);
/* Prints "@path is not on a Tercet mount" and returns the exit status. */
int mount_not_tercet(const struct cli *cli, const char *path);
/*
 * Inode numbers of one cluster name other files in another. Returns true, after printing the error, if the mount of @path has reported
 * @mounted and a metadata server has reported a different @asked. Either ID may be empty if it is not known.
 */
bool mount_of_other_cluster(const struct cli *cli, const char *path, const char *mounted, const char *asked);
/*
 * Opens the directory @dir, following symbolic links, and verifies that it is on a Tercet mount. Returns the descriptor, or -1 after
 * printing the reason. @ret_snapdir, unless it is NULL, receives what mount_snapdir() gives.
 */
int mount_dir_open(const struct cli *cli, const char *dir, char ret_snapdir[NAME_MAX + 1]);
/*
 * The name of the snapshot directory on the Tercet mount of @fd: ".snapshots" unless the mount option snapdir= changed it. It is empty if
 * the mount hides snapshots.
 */
void mount_snapdir(int fd, char ret_snapdir[NAME_MAX + 1]);
/*
 * Returns "@dir/SNAPDIR/@name", which the caller frees, after verifying that @dir is on a Tercet mount and that SNAPDIR is its snapshot
 * directory and not a stored file of the same name. Returns NULL after printing the reason.
 */
char *mount_snapshot_path(const struct cli *cli, const char *dir, const char *name);
