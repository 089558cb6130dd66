/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks and prepares the local host before a mount starts: kernel settings, resource limits, and a dead mount that is left on the mount
 * point. These functions block, and print their warnings and errors on standard error.
 */
#pragma once

#include "common/config/cli.h"

/* Warns about FUSE request timeouts that would abort the mount, and marks this process as one that serves I/O (PR_SET_IO_FLUSHER). */
void host_prepare(const struct cli *c);
/* Unmounts @path lazily, even if it is in use. An unprivileged user does so through fusermount3. */
void host_unmount(const char *path);
/* Unmounts any Tercet mount at the canonical @path whose daemon has gone, so that a new mount can be made there. */
void host_detach_dead(const char *path);
/* Reports what this process's resource limits prevent. Returns an exit status if a mount cannot work under them, and otherwise 0. */
int host_check_limits(const struct cli *c, uint64_t memory_max);
/* The version of the running kernel, such as 612 for Linux 6.12. */
unsigned host_kernel_version(void);
