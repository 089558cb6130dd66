/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A dry run before an upgrade in place. The installed program is started on a copy of the mount's records, to show that it can take this
 * mount over before the running daemon exits (docs/internals/FUSE.md 7.1).
 *
 * The program gets a socket in place of /dev/fuse, and is killed as soon as it reports that it has the mount, for which it has 30 s. The
 * check thus covers its libraries, its options, the format of the records and its reply to INIT. It contacts no server, and does not touch
 * the real mount.
 */
#pragma once

#include <stdbool.h>

struct tc_mount;

/* Starts the check, and later calls @done from the event loop. If it fails, the log says why. The mount is served meanwhile. */
void upgrade_check_start(struct tc_mount *m, void (*done)(void *arg, bool passed), void *arg);
/* Checks the command @argv against the takeover state in @memory, which another process serves, and waits for the result. */
bool upgrade_check_run(const char *const *argv, int memory);
