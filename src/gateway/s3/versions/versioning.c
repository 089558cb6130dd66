/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The S3 operations GetBucketVersioning and PutBucketVersioning. The state belongs to the inode of the bucket's directory, not to an
 * extended attribute like the other settings, because the metadata servers enforce it.
 */
#include "gateway/s3/versions/versioning.h"

#include "gateway/home.h"
#include "gateway/s3/operations/handlers.h"

#define ROOT "VersioningConfiguration"

static const char *state_name(uint32_t state)
{
    return state == VERSIONING_ENABLED ? "Enabled" : state == VERSIONING_SUSPENDED ? "Suspended" : NULL;
}

int s3_get_versioning(struct s3_request *r)
{
    s3_xml_root(&r->out, ROOT);
    s3_xml_text(&r->out, "Status", state_name(s3_bucket_versioning(r->resolved)));
    return s3_respond_xml(r, ROOT);
}

int s3_versioning_set(struct s3_request *r, uint64_t bucket, enum versioning_state state)
{
    const struct versioning_req req = {.op = VERSIONING_SET, .bucket = bucket, .state = state};
    const int status = pathfs_versioning(r->f, req, user_identity(r->user), &(struct versioning_res){0});

    switch (-status) {
    case TC_E_XDEV:
        return S3_NESTED_VERSIONING;
    case TC_E_LIMIT:
        return S3_TOO_MANY_VERSIONED;
    case TC_E_BAD_MESSAGE: /* from an older leader */
    case TC_E_VERSION:
    case TC_E_OPNOTSUPP:
        return S3_OLD_FOR_VERSIONING;
    default:
        return pathfs_is_gone(status) ? S3_NO_BUCKET : status;
    }
}

/* MinIO's clients can add elements that exclude prefixes from versioning. Directories are always excluded here. */
static bool is_supported(const struct s3_xml *e)
{
    if (strcasecmp(e->name, "MfaDelete") == 0)
        return strcmp(e->text, "Disabled") == 0;
    return strcmp(e->name, "Status") == 0 || strcmp(e->name, "ExcludeFolders") == 0;
}

int s3_put_versioning(struct s3_request *r)
{
    const struct node *bucket = &r->resolved->steps[1];
    const char *name = s3_xml_child_text(r->document, "Status");
    const enum versioning_state state = name && strcmp(name, "Enabled") == 0 ? VERSIONING_ENABLED : VERSIONING_SUSPENDED;
    int status;

    if (!name || strcmp(r->document->name, ROOT) != 0 || strcmp(name, state_name(state)) != 0)
        return s3_fail_because(r, S3_BAD_XML, "The body must be a " ROOT " with the Status Enabled or Suspended.");
    for (const struct s3_xml *e = r->document->children; e; e = e->next) {
        if (!is_supported(e))
            return s3_fail_because(r, S3_NOT_IMPLEMENTED, "The element %s asks for a feature that is not supported.", e->name);
    }
    if (state == VERSIONING_SUSPENDED && (bucket->lock & RETAIN_OBJECT_LOCK))
        return S3_LOCK_NEEDS_VERSIONING;
    status = s3_versioning_set(r, bucket->ino, state);
    return status ? status : s3_respond(r, 200);
}

int s3_versioning_check_empty(struct s3_request *r)
{
    const struct version_list_req req = {.dir = r->resolved->steps[1].ino, .max = 1};
    struct version_list_res res = {0};
    const int status = s3_bucket_versioning(r->resolved) ? pathfs_version_list(r->f, &req, &res) : 0;

    return pathfs_is_gone(status) || status == -TC_E_NODATA ? S3_NO_BUCKET : status ? status : res.items.n > 0 ? S3_HAS_VERSIONS : 0;
}
