/* SPDX-License-Identifier: Apache-2.0 */
/* POSIX ACLs in the form of their extended attributes. */
#pragma once

#include "common/wire/wire.h"

#define ACL_MAX 1024u /* entries */
#define ACL_ACCESS "system.posix_acl_access"
#define ACL_DEFAULT "system.posix_acl_default"

enum {
    ACL_USER_OBJ = 1,
    ACL_USER = 2,
    ACL_GROUP_OBJ = 4,
    ACL_GROUP = 8,
    ACL_MASK = 16,
    ACL_OTHER = 32
};

struct acl_item {
    uint16_t tag, perm;
    uint32_t id; /* of ACL_USER and ACL_GROUP */
};

/* 0, or INVAL. What the functions below are given has passed it. */
int acl_check(struct wire_bin v);
/* Entry @i of the ACL. Returns false past the last entry. */
bool acl_item(struct wire_bin v, uint32_t i, struct acl_item *ret);
/* The mode bits that the ACL stands for; *ret_equal: it says no more than they do. */
uint32_t acl_to_mode(struct wire_bin v, bool *ret_equal);
/* In place: what chmod does to an ACL. */
void acl_chmod(uint8_t *v, size_t len, uint32_t mode);
/* In place on a copy of the directory's default ACL: the new inode's access ACL, and *mode as it
 * limits it. True if the ACL says more than the mode and must be kept. */
bool acl_inherit(uint8_t *v, size_t len, uint32_t *mode);
