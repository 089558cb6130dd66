/* SPDX-License-Identifier: Apache-2.0 */
/* What a mount needs of the machine it is on, before it begins. */
#pragma once

#include "common/config/cli.h"

/* Says on standard error what of the kernel's settings will hurt the mount, and tells the kernel that we serve I/O. */
void host_prepare(const struct cli *c);
/* Takes away what is mounted at @path, also if it is in use. */
void host_unmount(const char *path);
/* If a mount of ours at @path (canonical) has lost its daemon: take it away, so that another can be made. */
void host_detach_dead(const char *path);
/* Says what the resource limits of this process prevent. Returns an exit status if a mount cannot work under them, else 0. */
int host_check_limits(const struct cli *c, uint64_t memory_max);
