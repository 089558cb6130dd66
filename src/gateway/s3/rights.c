/* SPDX-License-Identifier: Apache-2.0 */
/* Implements rights.h. */
#include "gateway/s3/rights.h"

#include <strings.h>

#include "gateway/s3/versions/select.h"

static bool only_uploads(const struct user *u)
{
    return u->role == ROLE_UPLOAD;
}

bool s3_must_not_replace(const struct s3_resolved *t)
{
    return only_uploads(t->user) && s3_key_versioning(t) != VERSIONING_ENABLED;
}

/* While versioning is suspended, an upload also destroys a version "null" that lies below a delete marker. */
enum s3_error s3_may_replace(const struct s3_resolved *t)
{
    return s3_must_not_replace(t) && (s3_resolved_object(t) || s3_key_versioning(t)) ? S3_NOT_KEPT : S3_OK;
}

enum s3_error s3_may_delete(const struct s3_resolved *t)
{
    if (only_uploads(t->user) && t->version)
        return S3_UPLOAD_ONLY;
    return s3_must_not_replace(t) ? S3_NOT_KEPT : S3_OK;
}

enum s3_error s3_may_use_upload(const struct s3_request *r, const struct s3_fields *record)
{
    bool changes = strcmp(r->message.method, "GET") != 0;

    return changes && only_uploads(r->user) && strcmp(s3_field_text(record, "user"), r->user->name) != 0 ? S3_UPLOAD_ONLY : S3_OK;
}

enum s3_error s3_may_create_bucket(const struct s3_request *r)
{
    bool has_settings = s3_xml_child(r->document, "Tags") ||
                        strcasecmp(s3_field_text(&r->message.headers, "x-amz-bucket-object-lock-enabled"), "true") == 0;

    return only_uploads(r->user) && (has_settings || !s3_resolved_has_bucket(r->resolved)) ? S3_UPLOAD_ONLY : S3_OK;
}
