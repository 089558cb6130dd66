/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The descriptors of a mount that several processes hold, and what those processes know of each other (docs/internals/FUSE.md 7.8).
 *
 * They find each other in /proc, which needs no cooperation from a supervisor of 0.3.0. Only processes with CAP_SYS_ADMIN in our own user
 * and PID namespaces are considered, because any other could imitate a supervisor. Roles are announced with POSIX locks on the takeover
 * memory, so they end with their process, and its children do not inherit them.
 */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

struct held_mount {
    int fuse, memory;
};

enum held_role {
    ROLE_HOLDER,
    ROLE_SERVING,  /* a supervisor whose daemon has taken the mount over */
    ROLE_RETIRING, /* a supervisor whose holder wants to exit */
};

/* Copies the descriptors of the live mount with the device number @dev. Returns 0, -ESRCH if no process has them, or another -errno. */
int held_mount_open(const char *dev, struct held_mount *ret);
void held_mount_close(struct held_mount *m);
/* Kills the mount's supervisors and daemons. Returns true if there were none left. */
bool held_mount_sweep(const struct held_mount *m);
/* Whether the connection is gone, or held_mount_end() has been called. */
bool held_mount_has_ended(const struct held_mount *m);
/* Tells all holders that no daemon is to follow the current one. */
void held_mount_end(int memory);

/* Gives @pid a role for as long as the caller lives. */
void role_announce(int memory, enum held_role role, pid_t pid);
/* Returns @pid if another process has announced this role for it, and otherwise 0. If @pid is 0, returns any process with the role. */
pid_t role_find(int memory, enum held_role role, pid_t pid);
