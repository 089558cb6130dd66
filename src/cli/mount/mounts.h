/* SPDX-License-Identifier: Apache-2.0 */
/* Who has a part in a mount, as /proc has it. */
#pragma once

#include "common/config/cli.h"

/* Where else @dev is mounted, in this mount namespace or another, with a process that has it so: "/mnt/t of process 17
 * (sleep), ...". NULL: nowhere. Returns: caller frees. */
char *mounts_elsewhere(const char *dev);
/* A pidfd of the daemon that serves @dev at @dir, or -1. */
int mounts_daemon(const char *dir, const char *dev);
/* The installed program goes on with the mount at @dir; NULL: with all. Returns an exit status, all is said. */
int mounts_upgrade(const struct cli *cli, const char *dir);
