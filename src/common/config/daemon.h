/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Helpers for a server's startup: checking its data directory, preparing the path to it, and notifying systemd that it is ready. Only the
 * parents of the directory are created here, and never below a mount point in /etc/fstab whose disk is not mounted.
 */
#pragma once

#include "common/config/config.h"

/* Tells systemd (Type=notify) that the daemon is serving. It does nothing under another supervisor. */
void daemon_ready(void);

/*
 * How long the daemon may wait for its host name to resolve. Under systemd it does not wait, because `systemctl start` and the boot would
 * hang on a misspelled name, and the unit restarts the daemon every second anyway.
 */
uint32_t daemon_dns_patience_ms(void);

/*
 * Creates the missing parent directories of @dir. It refuses to do so below a mount point in /etc/fstab that is not mounted, because the
 * data would end up on the wrong disk. On an error, @why has the reason.
 */
TC_MUST_CHECK int daemon_make_parents(const char *dir, char *why, size_t why_size);

/* Sets @ret to the value of TERCET_MACHINE (machine.h), or to NULL if that is unset or empty. On an error, @why has the reason. */
TC_MUST_CHECK int daemon_machine(const char **ret, char *why, size_t why_size);

/* Fails if /etc/fstab has a mount point at or above @dir on which nothing is mounted. @why then says so. */
TC_MUST_CHECK int daemon_check_mounted(const char *dir, char *why, size_t why_size);

/*
 * Checks whether a daemon could use @dir, without creating anything. @foreign is a file name that only the data directories of the other
 * kind of server contain. On an error, @why has the reason.
 */
TC_MUST_CHECK int daemon_check_dir(const char *dir, const char *foreign, char *why, size_t why_size);
