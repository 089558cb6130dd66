/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The subcommands of `tercet snapshot` that are implemented outside cmd_snapshot.c: restore (roll a directory back), diff (compare two
 * snapshots), list --all (all snapshots, with owner and space) and policy (who may take snapshots, and how many). Each function returns an
 * exit status.
 *
 * cmd_snapshot.c has the table that names them. It implements the remaining subcommands itself: create and remove, which are
 * mkdir(2) and rmdir(2) in DIR/.snapshots, and list and schedule, which are requests through the mount. Those four need no key.
 */
#pragma once

#include "cli/tercet.h"

/* The command-line options of the same names. */
extern struct snapshot_options {
    bool dry_run, walk, compliance, bypass_governance;
    const char *allow, *per_user, *reserve, *keep, *until;
} snapshot_options;

/* Explains why the snapshot @name of @dir could not be created or deleted. @err is an errno. */
int snapshot_failed(struct cli *cli, const char *dir, const char *name, int err);
int snapshot_restore(struct context *c);
int snapshot_diff(struct context *c);
int snapshot_list_all(struct context *c);
int snapshot_policy(struct context *c);

/* ---- cmd_snapshot_lock.c ---- */
int snapshot_lock(struct context *c);
int snapshot_unlock(struct context *c);
/* Sets the period of @out from @text, which is the value of @what, and its mode from --compliance. */
int snapshot_lock_read_period(const struct cli *cli, const char *what, const char *text, struct snapshot_lock *out);
/* Explains why deleting a snapshot failed with EPERM. */
int snapshot_deletion_refused(const struct cli *cli, const char *dir, const char *name);
/* Sets the schedule of the directory @fd if the old or the new one has a lock. */
int snapshot_schedule_locked(const struct cli *cli, int fd, const struct snapshot_req *set);
