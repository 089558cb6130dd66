/* SPDX-License-Identifier: Apache-2.0 */
/* Recovers what the kernel's requests omit about the system calls that write and truncate (docs/internals/FUSE.md 3.3 and 3.7). */
#pragma once

#include "fuse/fuse_internal.h"

/* Carries out a SETATTR of the size through op->file, which is either ftruncate() or the kernel's attempt to undo a failed write. */
void truncate_or_undo(struct fop *op, const struct setattr_req *set, tc_entry_fn *done);
/* Whether the system calls of the caller of @op are probably hidden from this daemon. This does not access /proc. */
bool write_origin_is_hidden(const struct fop *op);
/* For tc_client_config.write_origin. */
enum tc_write_origin write_origin(void *fop);
