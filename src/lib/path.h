/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Helpers for the functions of libtercet that take a path. The path is resolved by src/pathfs, as for a process whose root and working
 * directory are the connection's root, and with the permission checks of access.h.
 *
 * The callers make their own checks in the order in which Linux makes them, so that a call with several faults reports the same one as on
 * a mount.
 */
#pragma once

#include "lib/access.h"
#include "pathfs/resolve.h"

/*
 * Runs @fn as connection_run() does. It is repeated if it fails with ESTALE, which means that an inode changed after its lookup, and gives
 * ENOENT if that keeps happening.
 */
int path_run(call_fn *fn, struct call c);
/* Resolves all but the last component. */
int path_parent(const struct call *c, const char *text, struct pathfs_path *out);
/* Resolves the whole path, which must exist. @flags is 0 or TERCET_NOFOLLOW. */
int path_resolve(const struct call *c, const char *text, unsigned flags, struct pathfs_path *out);

/* The credentials of new files. */
struct tc_cred path_creator(const struct call *c);
struct tercet_stat path_stat_of(const struct node *node);
