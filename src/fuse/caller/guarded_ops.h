/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Carries out unlink, rename, setattr and changes of ACLs, whose permission depends on who owns an inode (PROTOCOL 9.7,
 * docs/internals/FUSE.md 4). Another client may replace the name or change the owner after the kernel's permission check. Unless the caller
 * is root, such a request therefore carries a *guard* (namespace/guard.h), and is refused if the check no longer covers it.
 *
 * The kernel does not say which inode or owner it has checked. So the first attempt is guarded only by the caller's own IDs, which suffices
 * in almost all cases. If it is refused, the daemon checks the current inodes as the kernel would, and tries again for exactly those.
 *
 * The directory or inode is op->ino. Unlink and rename answer the kernel themselves, and the others call @done. Names and values are those
 * in the kernel's request, and are not copied.
 */
#pragma once

#include "fuse/fuse_internal.h"

void guarded_unlink(struct fop *op, const char *name, bool is_dir);
void guarded_rename(struct fop *op, const char *name, uint64_t new_dir, const char *new_name, uint32_t flags);
void guarded_setattr(struct fop *op, const struct setattr_req *set, tc_entry_fn *done);
/* Sets an ACL, or deletes it if @value is NULL. */
void guarded_acl(struct fop *op, const char *name, const void *value, size_t size, uint32_t flags, tc_status_fn *done);

/*
 * These record what the kernel is being told. They matter only for callers whose groups and capabilities are not visible, who are
 * trusted as long as the inode or owner is the one that the kernel last heard of.
 */
void guarded_told_name(struct tc_mount *m, uint64_t dir, const char *name, uint64_t ino);
void guarded_told_owner(struct tc_mount *m, const struct attr *a);
