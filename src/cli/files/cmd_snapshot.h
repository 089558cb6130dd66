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
    bool dry_run, walk;
    const char *allow, *per_user, *reserve;
} snapshot_options;

/* Explains why the snapshot @name of @dir could not be created or deleted. @err is an errno. */
int snapshot_failed(struct cli *cli, const char *dir, const char *name, int err);
int snapshot_restore(struct context *c);
int snapshot_diff(struct context *c);
int snapshot_list_all(struct context *c);
int snapshot_policy(struct context *c);
