/* SPDX-License-Identifier: Apache-2.0 */
/* What a server's main() has to do with the machine it starts on: its data directory, and its supervisor. */
#pragma once

#include "common/config/config.h"

/* Tell systemd (Type=notify) that the daemon serves. Does nothing under another supervisor. */
void daemon_ready(void);

/*
 * Make the directories above @dir that are not there. Not below a mount point of /etc/fstab where nothing is mounted: what
 * belongs on a disk of its own is not begun on another. On error @why has the reason.
 */
TC_MUST_CHECK int daemon_make_parents(const char *dir, char *why, size_t why_size);

/* Fails if /etc/fstab has a mount point at or above @dir on which nothing is mounted. @why then says so. */
TC_MUST_CHECK int daemon_check_mounted(const char *dir, char *why, size_t why_size);

/* Could a daemon use @dir? Creates nothing; @foreign: a name that only directories of the other kind have. 0, or @why says. */
TC_MUST_CHECK int daemon_check_dir(const char *dir, const char *foreign, char *why, size_t why_size);
