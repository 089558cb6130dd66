/* SPDX-License-Identifier: Apache-2.0 */
/*
 * libtercet's permission checks, which the kernel would make for a mount: mode bits, ACLs, the sticky bit and read-only connections, for
 * the identity in the connection's settings. They behave as Linux does with fs.protected_symlinks and fs.protected_hardlinks enabled, which
 * distributions do by default. Those that return an int return 0 or the error to report, and may wait for the metadata cluster.
 */
#pragma once

#include <unistd.h>

#include "lib/connection.h"

bool access_is_owner(const struct call *c, const struct node *node); /* or privileged */
bool access_in_group(const struct call *c, uint32_t gid);            /* or privileged */

/* Whether the connection may change anything at all. */
int access_writable(const struct call *c);
/* @want combines R_OK, W_OK and X_OK. */
int access_check(const struct call *c, const struct node *node, uint32_t want);
int access_create(const struct call *c, const struct node *dir);
/* Also checks that @victim is a directory exactly if @is_dir. */
int access_delete(const struct call *c, const struct node *dir, const struct node *victim, bool is_dir);
int access_follow(const struct call *c, const struct node *dir, const struct node *symlink);
int access_link(const struct call *c, const struct node *source);
/* Whether the connection may enter the directory @view, which it has found in a .snapshots directory (PROTOCOL 13.14). */
int access_snapshot(const struct call *c, uint64_t view);
