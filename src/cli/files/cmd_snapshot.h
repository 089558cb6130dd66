/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The subcommands of `tercet snapshot` that are implemented outside cmd_snapshot.c: restore (roll a directory back), diff (compare two
 * snapshots), list --all (all snapshots, with owner and space) and policy (who may take snapshots, and how many). Each function returns an
 * exit status.
 *
 * cmd_snapshot.c parses the command line and calls them. It implements the remaining subcommands itself: create and remove, which are
 * mkdir(2) and rmdir(2) in DIR/.snapshots, and list and schedule, which are requests through the mount. Those four need no key.
 */
#pragma once

#include "cli/tercet.h"

/*
 * The command-line options of the same names. `walk` makes diff compare every directory instead of using the leader's index of changes.
 * `allow`, `per_user` and `reserve` are the arguments of policy, or NULL.
 */
struct snapshot_options {
    bool json, dry_run, all, walk;
    const char *servers, *allow, *per_user, *reserve;
};

/* Explains why the snapshot @name of @dir could not be created or deleted. @err is an errno. */
int snapshot_failed(struct cli *cli, const char *dir, const char *name, int err);
int snapshot_restore(struct cli *cli, const char *dir, const char *name, const struct snapshot_options *o);
int snapshot_diff(struct cli *cli, const char *dir, const struct snapshot_options *o);
/* @dir is NULL for the whole cluster. */
int snapshot_list_all(struct cli *cli, const struct snapshot_options *o, const char *dir);
int snapshot_policy(struct cli *cli, const struct snapshot_options *o);
