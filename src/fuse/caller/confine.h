/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Confines the requests of TERCET_IOC_TRASH to what the caller can reach by path (docs/guide/security.md). Despite its name, that ioctl
 * also carries requests about snapshots, usage and clones of trees (control.h).
 *
 * These requests name directories by inode number, which the kernel does not check. Such a directory must be, or must have been when it was
 * deleted, at or below the directory of the ioctl, a directory that the caller has proved with a descriptor, or a directory that is mounted
 * in the caller's namespace. The caller must be able to search the directories in between, or the request is denied. A change to a
 * directory that the caller has only through read-only mounts fails with EROFS.
 *
 * A proof is a MAC over a directory's inode number and the user's ID, which TERCET_IOC_PROOF issues to whoever has the directory open.
 * Where a directory was deleted from is remembered for ten minutes from the user's own listings of the trash.
 */
#pragma once

#include "control/control.h"
#include "fuse/fuse_internal.h"
#include "namespace/lineage.h"

typedef void confined_fn(fuse_req_t req, fuse_ino_t node, const struct tercet_message *message, const struct identity *who);
/* Calls @run, now or later, if the request is permitted, and answers it otherwise. @changes: it needs a writable mount. */
void confine(fuse_req_t req, fuse_ino_t node, const struct tercet_message *message, bool changes, confined_fn *run);
/* Notes the deleted directories in the encoded answer to the MSG_TRASH_LIST @op, which the caller may name next. */
void confine_listed(const struct fop *op, const void *answer, size_t len);
/* Answers TERCET_IOC_PROOF. */
void confine_prove(fuse_req_t req, fuse_ino_t node);
/* Whether the caller of an ioctl on @node can reach the root of the mount. */
bool confine_reaches_root(fuse_req_t req, fuse_ino_t node);
/*
 * Whether containers=restricted forbids the caller to change snapshots, schedules or the trash, or to clone a tree, at @node. That is so
 * unless it demonstrably reaches the root of the mount, so a caller gains nothing by hiding its mounts, as chroot(2) does.
 */
bool confine_is_restricted(fuse_req_t req, fuse_ino_t node);
