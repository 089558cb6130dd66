/* SPDX-License-Identifier: Apache-2.0 */
/* Parses, reads and writes the ACLs of objects (acl.h). */
#include "gateway/s3/objects/acl.h"

#include "gateway/s3/objects/record_cache.h"
#include "namespace/s3_access.h"

enum s3_error s3_acl_parse(const char *name, enum s3_acl *ret)
{
    static const struct {
        const char *name;
        enum s3_acl acl;
        enum s3_error error;
    } canned[] = {
        {"", S3_ACL_NONE, S3_OK},
        {"private", S3_ACL_PRIVATE, S3_OK},
        {"bucket-owner-full-control", S3_ACL_PRIVATE, S3_OK},
        {"bucket-owner-read", S3_ACL_PRIVATE, S3_OK},
        {S3_PUBLIC_READ, S3_ACL_PUBLIC, S3_OK},
        {"public-read-write", S3_ACL_NONE, S3_NOT_IMPLEMENTED},
        {"authenticated-read", S3_ACL_NONE, S3_NOT_IMPLEMENTED},
        {"aws-exec-read", S3_ACL_NONE, S3_NOT_IMPLEMENTED},
        {"log-delivery-write", S3_ACL_NONE, S3_NOT_IMPLEMENTED},
    };

    for (size_t i = 0; i < ARRAY_SIZE(canned); i++) {
        if (strcmp(name, canned[i].name) == 0) {
            *ret = canned[i].acl;
            return canned[i].error;
        }
    }
    return S3_BAD_ARGUMENT;
}

static bool is_public(const struct s3_fields *record)
{
    return strcmp(s3_field_text(record, "acl"), S3_PUBLIC_READ) == 0;
}

int s3_acl_load(struct fiber *f, const struct s3_object *o, enum s3_acl *ret)
{
    bool public_read = is_public(&o->record);
    int r = public_read || o->node.xattrs == 0 ? -TC_E_NODATA : pathfs_getxattr(f, o->node.ino, XATTR_S3_PRIVATE, &(struct wire_str){0});

    *ret = public_read ? S3_ACL_PUBLIC : r == -TC_E_NODATA ? S3_ACL_NONE : S3_ACL_PRIVATE;
    return r == -TC_E_NODATA ? 0 : pathfs_is_gone(r) ? S3_CONTENDED : r;
}

int s3_acl_prepare(struct fiber *f, uint64_t ino, enum s3_acl acl, struct s3_fields *record)
{
    if (acl == S3_ACL_PUBLIC || is_public(record)) /* A withheld object stays so. */
        s3_fields_set(record, "acl", acl == S3_ACL_PUBLIC ? S3_PUBLIC_READ : NULL);
    return acl == S3_ACL_PRIVATE ? pathfs_setxattr(f, ino, XATTR_S3_PRIVATE, wire_str_of("1"), 0) : 0;
}

/*
 * The record is written only if it changes, because that could undo a concurrent change of the object's headers. public-read is withdrawn
 * even if there is no space for the attribute of a private object.
 */
int s3_acl_change(struct fiber *f, uint64_t ino, enum s3_acl acl)
{
    struct s3_fields *record = &s3_object_new(f)->record;
    struct wire_str text = {0};
    int r = pathfs_getxattr(f, ino, PATHFS_S3_RECORD, &text), stored;
    bool was_public;

    if (r < 0 && r != -TC_E_NODATA)
        return r;
    s3_record_parse(text.p, text.n, record);
    was_public = is_public(record);
    r = s3_acl_prepare(f, ino, acl, record);
    stored = is_public(record) == was_public ? 0 : s3_record_store(f, ino, record);
    return r < 0 ? r : stored;
}
