/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The *extras* of an inode are its extended attributes and its symbolic link's target, in a form that travels with its other attributes
 * (PROTOCOL 3.14). They are therefore cached, and become outdated, exactly as those do.
 *
 * Each entry has a byte with the length of its name, the name, two bytes with the length of its value, and the value. The target has the
 * empty name. Extras name every extended attribute, but may omit a value. If they are empty or malformed, nothing is known.
 */
#pragma once

#include "common/wire/schema.h"

#define EXTRAS_MAX 2048u
#define EXTRAS_NAMES_MAX 32u /* An inode with more extended attributes has no extras. */
#define EXTRAS_TARGET ""

enum extra_state { EXTRA_UNKNOWN, EXTRA_ABSENT, EXTRA_PRESENT };

struct extras_builder {
    uint32_t n;
    bool overflowed;
    uint8_t bytes[EXTRAS_MAX];
};

void extras_add(struct extras_builder *b, struct wire_str name, struct wire_bin value);
struct wire_bin extras_built(const struct extras_builder *b); /* It is empty if the names did not fit. */

/* *@ret_value points into a->extras. It may be NULL. */
enum extra_state extras_find(const struct attr *a, const char *name, struct wire_bin *ret_value);
/* Writes the names as listxattr(2) does, and returns their length, or NODATA if they are not known. */
int extras_list(const struct attr *a, char out[EXTRAS_MAX]);

/* Adds the ACLs that a new inode gets from the valid @default_acl, and restricts *@mode. Returns their number. */
uint32_t extras_inherit(struct extras_builder *b, struct wire_bin default_acl, uint32_t *mode);
/* Copies the extras of @a as they are after a chmod to @mode. */
void extras_chmod(struct extras_builder *b, const struct attr *a, uint32_t mode);
