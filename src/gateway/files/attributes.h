/* SPDX-License-Identifier: Apache-2.0 */
/* Extended attributes, ACLs among them, from one file to another. */
#pragma once

#include "gateway/files/files.h"

#define ACL_ACCESS "system.posix_acl_access"
#define ACL_DEFAULT "system.posix_acl_default"
#define S3_ATTRIBUTE "user.tercet.s3" /* gateway/s3/record.h */

struct attributes {
    struct files *f;
    uint64_t from, to;
    void (*done)(struct attributes *a, int status);
    /* Optional. It chooses the attributes of a replaced file, which overwrite none that @to already has, except for its ACL. */
    bool (*inherits)(const struct attributes *a, const char *name);
    struct tc_call *call; /* in flight */
    bool has_acl;         /* an access ACL was copied */
    char *names; /* each with its NUL */
    size_t len, at;
};
/* By default, copies user.* attributes and ACLs, and nothing that gives rights to programs. a->done is never called from inside. */
void attributes_copy(struct attributes *a);
