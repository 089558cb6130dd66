/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Looks up Tercet mounts in the kernel's mount tables, including those of other mount namespaces, for `tercet mount` and `tercet umount`.
 * The lookups use /proc and /sys, so they also work for a mount that does not respond.
 *
 * This header also declares proc_read(), which reads a file of a process in /proc, and mounts_upgrade(), which implements `tercet mount
 * --upgrade` in mount_upgrade.c and, unlike the lookups, sends requests to the mount.
 */
#pragma once

#include "common/config/cli.h"
#include "common/host/mountinfo.h"

/* Reads the first @size - 1 bytes of /proc/@pid/@file as a string, and returns its length. */
size_t proc_read(const char *pid, const char *file, char *buf, size_t size);

/* Lists where the @instance of @dev (mountinfo_instance()) is still mounted, in any mount namespace: "/mnt/t in process 17 (sleep), ...".
 * Returns NULL if it is mounted nowhere. The caller frees the text. */
char *mounts_elsewhere(const char *dev, uint64_t instance);
/* Finds the Tercet mount on @path, in any spelling, even if it is dead or blocked. Returns 0, -EINVAL if there is none, or -errno. */
int mounts_find(const char *path, struct mountinfo *ret);
/* Finds the Tercet mount on the absolute @path without entering it. mounts_find() keeps a mount busy for a moment, which fails a
 * concurrent unmount, so use this for mounts that the user did not name. A path that ends in ".." is not found. */
bool mounts_find_from_outside(const char *path, struct mountinfo *ret);
/* mount_upgrade.c: upgrades the mount on @dir, or all mounts if it is NULL. Prints the outcome and returns an exit status. */
int mounts_upgrade(const struct cli *cli, const char *dir);
