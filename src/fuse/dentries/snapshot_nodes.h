/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Presents snapshots to the kernel: the FUSE node IDs of their directories, and who may enter them (PROTOCOL 13.14,
 * docs/internals/FUSE.md). A *view* is an inode as a snapshot shows it.
 *
 * A directory in a snapshot has several paths: home/.snapshots/s/u0 is also home/u0/.snapshots/s. The kernel allows a directory only one
 * place, so each path gets node IDs of its own. The node ID is the inode number plus the depth, below the root of the snapshot, of the
 * directory through which the snapshot was entered. That needs no state, so it survives a takeover and is valid in a file handle.
 *
 * A caller may enter a snapshot only if it could have reached the directory when the snapshot was taken (namespace/lineage.h). That is
 * checked in GETATTR and not in LOOKUP, with ancestors that are cached for a second. A mkdir in a snapshot directory creates a snapshot, so
 * this module also recognizes cp, rsync, tar and similar programs by name, whose mkdir is refused.
 */
#pragma once

#include "fuse/fuse_internal.h"

/* Gives @ep, which was found in or next to the node @beside, the node ID for the same path. */
void view_node(fuse_ino_t beside, const struct tc_entry *e, struct fuse_entry_param *ep);
/* Answers a LOOKUP in a snapshot directory, which has found @e. */
void view_enter(struct fop *op, const struct tc_entry *e);
/* Returns false if the GETATTR @op is not for an entry of a snapshot directory. Otherwise it answers, with EACCES where required. */
bool view_getattr(struct fop *op, const struct tc_entry *e);
/* For file handles: calls @found with the node ID of the parent of op->node, whose attributes name @parent. */
void view_parent(struct fop *op, uint64_t parent, void (*found)(struct fop *op, int status, fuse_ino_t node));
/* Whether the mkdir() in a snapshot directory comes from a program that copies trees. It is logged if so. */
bool view_mkdir_is_copy(fuse_req_t req, const char *name);
void views_free(struct tc_mount *m);
