/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Validates and converts POSIX ACLs in the binary form that Linux uses for their extended attributes. These are pure functions, which keep
 * an ACL and the file's mode bits consistent through chmod and inheritance. They check no permissions; lineage.h does that.
 */
#pragma once

#include "common/wire/wire.h"

#define ACL_MAX 1024u /* the most entries in one ACL */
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

/* Returns 0 for a valid ACL, and otherwise INVAL. All functions below require a valid one. */
int acl_check(struct wire_bin v);
/* Entry @i of the ACL. Returns false past the last entry. */
bool acl_item(struct wire_bin v, uint32_t i, struct acl_item *ret);
/* Returns the permission bits that correspond to the ACL. *@ret_equal is set if they express the whole ACL. */
uint32_t acl_to_mode(struct wire_bin v, bool *ret_equal);
/* Updates the ACL in place for a chmod to @mode. */
void acl_chmod(uint8_t *v, size_t len, uint32_t mode);
/*
 * Turns a copy of a directory's default ACL into the access ACL of a new inode, and restricts *@mode accordingly. Returns true if the
 * result says more than the mode does, and must therefore be stored.
 */
bool acl_inherit(uint8_t *v, size_t len, uint32_t *mode);
