/* SPDX-License-Identifier: Apache-2.0 */
/* Extended attributes, ACLs among them, from one file to another. */
#pragma once

#include "gateway/files.h"

#define ACL_ACCESS "system.posix_acl_access"
#define ACL_DEFAULT "system.posix_acl_default"

struct attributes {
    struct files *f;
    uint64_t from, to;
    void (*done)(struct attributes *a, int status);
    char *names; /* each with its NUL */
    size_t len, at;
};
/* Users' own and ACLs; nothing that gives rights to programs. @a: zeroed but for f, from, to, done, which is never called from inside. */
void attributes_copy(struct attributes *a);
