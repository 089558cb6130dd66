/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Confines the requests of TERCET_IOC_TRASH to what the caller can reach by path (docs/guide/security.md).
 *
 * These requests name directories by inode number, which the kernel does not check. Such a directory must be, or must have been when it
 * was deleted, at or below the directory of the ioctl, a directory that the caller has proved with a descriptor, or a directory that is
 * mounted in the caller's namespace.
 */
#pragma once

#include "fuse/control.h"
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
