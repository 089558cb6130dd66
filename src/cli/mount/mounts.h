/* SPDX-License-Identifier: Apache-2.0 */
/* Who has a part in a mount, as /proc has it. */
#pragma once

#include "common/config/cli.h"
#include "common/env/mountinfo.h"

/* Reads the first @size - 1 bytes of /proc/@pid/@file as a string, and returns its length. */
size_t proc_read(const char *pid, const char *file, char *buf, size_t size);

/* Where else @dev is mounted, in this mount namespace or another, with a process that has it so: "/mnt/t of process 17
 * (sleep), ...". NULL: nowhere. Returns: caller frees. */
char *mounts_elsewhere(const char *dev);
/* Finds the Tercet mount on @path, in any spelling, even if it is dead or blocked. Returns 0, -EINVAL if there is none, or -errno. */
int mounts_find(const char *path, struct mountinfo *ret);
/* The installed program goes on with the mount at @dir; NULL: with all. Returns an exit status, all is said. */
int mounts_upgrade(const struct cli *cli, const char *dir);
