/* SPDX-License-Identifier: Apache-2.0 */
/* POSIX ACLs in the form of their extended attributes. */
#pragma once

#include "common/wire.h"

#define ACL_MAX 1024u /* entries */
#define ACL_ACCESS "system.posix_acl_access"
#define ACL_DEFAULT "system.posix_acl_default"

/* 0, or INVAL. What the functions below are given has passed it. */
int acl_check(struct wire_bin v);
/* The mode bits that the ACL stands for; *ret_equal: it says no more than they do. */
uint32_t acl_to_mode(struct wire_bin v, bool *ret_equal);
/* In place: what chmod does to an ACL. */
void acl_chmod(uint8_t *v, size_t len, uint32_t mode);
/* In place on a copy of the directory's default ACL: the new inode's access ACL, and *mode as it
 * limits it. True if the ACL says more than the mode and must be kept. */
bool acl_inherit(uint8_t *v, size_t len, uint32_t *mode);
