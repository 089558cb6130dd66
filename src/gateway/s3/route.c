/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The entry point of the S3 port, s3_serve(). It authenticates a request by its signature, selects the operation from a table, checks that
 * the user may perform it, resolves the bucket and key, and calls the handler. Headers that ask for an unimplemented feature, such as
 * encryption, are refused with 501.
 *
 *   headers ──► signature ──► operation ──► unsupported features ──► role ──► bucket and key ──► XML body, if any ──► handler
 *
 * Each operation names the parameters that it understands. Any other that selects an operation (protocol/query.h) gets 501, or a
 * subresource such as PUT /bucket/key?restore would reach PutObject and replace the object with XML. The rest are ignored.
 */
#include "gateway/s3/body.h"
#include "gateway/s3/buckets/cors.h"
#include "gateway/s3/buckets/public.h"
#include "gateway/s3/identify.h"
#include "gateway/s3/operations/handlers.h"
#include "gateway/s3/operations/post.h"
#include "gateway/s3/protocol/query.h"
#include "gateway/s3/rights.h"
#include "gateway/s3/versions/headers.h"
#include "gateway/s3/versions/lock.h"

enum target { SERVICE, BUCKET, OBJECT };
enum {
    WRITES = 1,
    COPIES = 2,        /* chosen by the header x-amz-copy-source */
    DOCUMENT = 4,      /* the body is XML */
    OWN_CHECKSUM = 8,  /* the checksum headers describe the object instead of the body */
    NEEDS_NO_BUCKET = 16,
    CONDITIONAL = 32, /* a change that honors If-Match and If-None-Match */
    LOCKS = 64,       /* an upload that honors the x-amz-object-lock- headers */
    UPLOADS = 512,    /* a change that needs only the role upload, within the limits of rights.h */
    FORM = 1024,      /* the only operation for a request that is signed in a form */
};

#define LISTING "prefix delimiter max-keys encoding-type "
#define READING "versionId partNumber response-content-type response-content-language response-expires response-cache-control " \
                "response-content-disposition response-content-encoding"

/* The first that matches is taken. */
static const struct operation_route {
    const char *name, *method;
    enum target target;
    unsigned flags;
    const char *subresource; /* the parameter that selects it, or NULL */
    const char *parameters;
    s3_handler_fn *handler;
} routes[] = {
    {"ListBuckets", "GET", SERVICE, NEEDS_NO_BUCKET, NULL, "prefix max-buckets continuation-token", s3_list_buckets},
    {"GetBucketLocation", "GET", BUCKET, 0, "location", "", s3_get_location},
    {"GetBucketVersioning", "GET", BUCKET, 0, "versioning", "", s3_get_versioning},
    {"PutBucketVersioning", "PUT", BUCKET, WRITES | DOCUMENT, "versioning", "", s3_put_versioning},
    {"GetBucketAcl", "GET", BUCKET, 0, "acl", "", s3_get_acl},
    {"GetBucketPolicy", "GET", BUCKET, 0, "policy", "", s3_get_policy},
    {"GetBucketPolicyStatus", "GET", BUCKET, 0, "policyStatus", "", s3_get_policy_status},
    {"GetPublicAccessBlock", "GET", BUCKET, 0, "publicAccessBlock", "", s3_get_public_block},
    {"PutBucketPolicy", "PUT", BUCKET, WRITES, "policy", "", s3_put_policy},
    {"PutPublicAccessBlock", "PUT", BUCKET, WRITES | DOCUMENT, "publicAccessBlock", "", s3_put_public_block},
    {"DeleteBucketPolicy", "DELETE", BUCKET, WRITES, "policy", "", s3_delete_policy},
    {"DeletePublicAccessBlock", "DELETE", BUCKET, WRITES, "publicAccessBlock", "", s3_delete_public_block},
    {"GetBucketCors", "GET", BUCKET, 0, "cors", "", s3_get_cors},
    {"PutBucketCors", "PUT", BUCKET, WRITES | DOCUMENT, "cors", "", s3_put_cors},
    {"DeleteBucketCors", "DELETE", BUCKET, WRITES, "cors", "", s3_delete_cors},
    {"GetBucketLifecycle", "GET", BUCKET, 0, "lifecycle", "withUpdatedAt", s3_get_lifecycle},
    {"PutBucketLifecycle", "PUT", BUCKET, WRITES | DOCUMENT, "lifecycle", "", s3_put_lifecycle},
    {"DeleteBucketLifecycle", "DELETE", BUCKET, WRITES, "lifecycle", "", s3_delete_lifecycle},
    {"GetBucketTagging", "GET", BUCKET, 0, "tagging", "", s3_get_bucket_tagging},
    {"PutBucketTagging", "PUT", BUCKET, WRITES | DOCUMENT, "tagging", "", s3_put_bucket_tagging},
    {"DeleteBucketTagging", "DELETE", BUCKET, WRITES, "tagging", "", s3_delete_bucket_tagging},
    {"GetObjectLockConfiguration", "GET", BUCKET, 0, "object-lock", "", s3_get_object_lock},
    {"PutObjectLockConfiguration", "PUT", BUCKET, WRITES | DOCUMENT, "object-lock", "", s3_put_object_lock},
    {"ListMultipartUploads", "GET", BUCKET, 0, "uploads", "prefix delimiter max-uploads encoding-type key-marker upload-id-marker",
     s3_list_uploads},
    {"ListObjectVersions", "GET", BUCKET, 0, "versions", LISTING "key-marker version-id-marker", s3_list_versions},
    {"ListObjectsV2", "GET", BUCKET, 0, "list-type", LISTING "continuation-token start-after fetch-owner metadata", s3_list_objects},
    {"ListObjects", "GET", BUCKET, 0, NULL, LISTING "marker", s3_list_objects},
    {"HeadBucket", "HEAD", BUCKET, 0, NULL, "", s3_head_bucket},
    {"PutBucketAcl", "PUT", BUCKET, WRITES | DOCUMENT, "acl", "", s3_put_acl},
    {"CreateBucket", "PUT", BUCKET, WRITES | UPLOADS | DOCUMENT | NEEDS_NO_BUCKET, NULL, "", s3_create_bucket},
    {"DeleteBucket", "DELETE", BUCKET, WRITES, NULL, "", s3_delete_bucket},
    {"DeleteObjects", "POST", BUCKET, WRITES | UPLOADS | DOCUMENT, "delete", "", s3_delete_objects},
    {"GetObjectAcl", "GET", OBJECT, 0, "acl", "versionId", s3_get_acl},
    {"GetObjectTagging", "GET", OBJECT, 0, "tagging", "versionId", s3_get_tagging},
    {"PutObjectTagging", "PUT", OBJECT, WRITES | DOCUMENT, "tagging", "versionId", s3_put_tagging},
    {"DeleteObjectTagging", "DELETE", OBJECT, WRITES, "tagging", "versionId", s3_delete_tagging},
    {"GetObjectRetention", "GET", OBJECT, 0, "retention", "versionId", s3_get_retention},
    {"PutObjectRetention", "PUT", OBJECT, WRITES | UPLOADS | DOCUMENT, "retention", "versionId", s3_put_retention},
    {"GetObjectLegalHold", "GET", OBJECT, 0, "legal-hold", "versionId", s3_get_legal_hold},
    {"PutObjectLegalHold", "PUT", OBJECT, WRITES | DOCUMENT, "legal-hold", "versionId", s3_put_legal_hold},
    {"GetObjectAttributes", "GET", OBJECT, 0, "attributes", "versionId", s3_get_attributes},
    {"ListParts", "GET", OBJECT, 0, "uploadId", "max-parts part-number-marker", s3_list_parts},
    {"GetObject", "GET", OBJECT, 0, NULL, READING, s3_get_object},
    {"HeadObject", "HEAD", OBJECT, 0, NULL, READING, s3_head_object},
    {"PutObjectAcl", "PUT", OBJECT, WRITES | DOCUMENT, "acl", "versionId", s3_put_acl},
    {"UploadPartCopy", "PUT", OBJECT, WRITES | UPLOADS | COPIES, "uploadId", "partNumber", s3_upload_part_copy},
    {"UploadPart", "PUT", OBJECT, WRITES | UPLOADS, "uploadId", "partNumber", s3_upload_part},
    {"CopyObject", "PUT", OBJECT, WRITES | UPLOADS | COPIES | CONDITIONAL | LOCKS, NULL, "", s3_copy_object},
    {"PutObject", "PUT", OBJECT, WRITES | UPLOADS | CONDITIONAL | LOCKS, NULL, "", s3_put_object},
    {"PostObject", "POST", OBJECT, WRITES | UPLOADS | CONDITIONAL | LOCKS | FORM, NULL, "", s3_put_object},
    {"CreateMultipartUpload", "POST", OBJECT, WRITES | UPLOADS | LOCKS, "uploads", "", s3_create_upload},
    {"CompleteMultipartUpload", "POST", OBJECT, WRITES | UPLOADS | DOCUMENT | OWN_CHECKSUM | CONDITIONAL | LOCKS, "uploadId", "",
     s3_complete_upload},
    {"AbortMultipartUpload", "DELETE", OBJECT, WRITES | UPLOADS, "uploadId", "", s3_abort_upload},
    {"DeleteObject", "DELETE", OBJECT, WRITES | UPLOADS, NULL, "versionId", s3_delete_object},
};

/* Headers, by the start of their names, that ask for something that is not implemented unless they have one of these values. */
static const struct {
    const char *prefix, *harmless;
} unsupported_headers[] = {
    {"x-amz-bucket-object-lock-enabled", "false False true True TRUE"},
    {"x-amz-copy-source-server-side-encryption", ""},
    {"x-amz-grant-", ""},
    {"x-amz-object-ownership", "BucketOwnerEnforced BucketOwnerPreferred ObjectWriter"},
    {"x-amz-server-side-encryption", ""},
    {"x-amz-storage-class", "STANDARD REDUCED_REDUNDANCY"},
    {"x-amz-website-redirect-location", ""},
    {"x-amz-write-offset-bytes", ""},
};

/* ---- choosing the operation ---- */

static const struct operation_route *find_route(const struct s3_request *r, const char *method)
{
    enum target target = *r->key ? OBJECT : *r->bucket ? BUCKET : SERVICE;

    for (const struct operation_route *o = routes; o < routes + ARRAY_SIZE(routes); o++) {
        if (o->target == target && strcmp(o->method, method) == 0 && (!o->subresource || s3_parameter(r, o->subresource)) &&
            (!(o->flags & COPIES) || s3_header(r, "x-amz-copy-source")) && !(o->flags & FORM) == !r->post)
            return o;
    }
    return NULL;
}

/* A parameter without a value may be a subresource that is newer than this gateway, so it stops a change. */
static const char *unsupported_parameter(const struct s3_request *r, const struct operation_route *o)
{
    bool is_public_download = s3_is_anonymous(r) && o && o->target == OBJECT && !(o->flags & WRITES);

    for (unsigned i = 0; i < r->message.query.n; i++) {
        const struct s3_field *p = &r->message.query.items[i];

        if (o && (s3_has_word(o->parameters, p->name) || (o->subresource && strcmp(p->name, o->subresource) == 0)))
            continue;
        if (is_public_download && !s3_has_word("legal-hold retention torrent", p->name)) /* Web pages add any name to defeat caches. */
            continue;
        if (strcmp(p->name, "x-id") == 0)
            continue;
        if (s3_query_is_selector(p->name) || (!*p->value && !s3_query_is_header(p->name) && (!o || (o->flags & WRITES))))
            return p->name;
    }
    return NULL;
}

static bool is_supported(const struct s3_field *header, unsigned flags)
{
    for (size_t i = 0; i < ARRAY_SIZE(unsupported_headers); i++) {
        if (s3_starts_with(header->name, unsupported_headers[i].prefix))
            return !*header->value || s3_has_word(unsupported_headers[i].harmless, header->value);
    }
    if (s3_starts_with(header->name, S3_LOCK_HEADERS))
        return !*header->value || (flags & LOCKS);
    if (strcmp(header->name, "x-amz-checksum-algorithm") == 0)
        return !*header->value || s3_checksum_find(header->value);
    if (s3_starts_with(header->name, "x-amz-checksum-"))
        return s3_checksum_find(header->name) || s3_has_word("x-amz-checksum-mode x-amz-checksum-type", header->name);
    if (!(flags & WRITES))
        return true;
    if (strcmp(header->name, "if-none-match") == 0)
        return flags & CONDITIONAL;
    return !s3_has_word("content-range if-unmodified-since", header->name);
}

/* Returns NULL after responding with an error. */
static const struct operation_route *choose(struct s3_request *r, const char *method)
{
    const struct operation_route *o = find_route(r, method);
    const char *parameter = unsupported_parameter(r, o);
    enum s3_error acl_error = s3_acl_parse(s3_field_text(&r->message.headers, "x-amz-acl"), &r->acl);

    if (parameter || !o) {
        (void)s3_fail_because(r, S3_NOT_IMPLEMENTED, "%s%s%s is not supported for %s.", method, parameter ? " with ?" : "",
                              parameter ? parameter : "", *r->key ? "an object" : *r->bucket ? "a bucket" : "the service");
        return NULL;
    }
    r->operation = o->name;
    if (acl_error != S3_OK) {
        (void)s3_fail_because(r, (int)acl_error, "The header x-amz-acl must be private or public-read.");
        return NULL;
    }
    for (unsigned i = 0; i < r->message.headers.n; i++) {
        const struct s3_field *h = &r->message.headers.items[i];

        if (!is_supported(h, o->flags)) {
            (void)s3_fail_because(r, S3_NOT_IMPLEMENTED, "The header %s asks for a feature that is not supported.", h->name);
            return NULL;
        }
    }
    return o;
}

/* ---- starting it ---- */

/* Buckets have no owner, and every response names the caller as such. */
static bool is_owner(const struct s3_request *r, const char *header)
{
    return !s3_header(r, header) || strcmp(s3_header(r, header), r->user->name) == 0;
}

static enum s3_error check(struct s3_request *r, const struct operation_route *o)
{
    struct path path = {.dir = true};
    enum s3_error key_error = S3_OK, error;

    if (o->target != SERVICE)
        key_error = s3_key_path(r->bucket, r->key, &path);
    r->resolved = s3_resolved_new(r->f, r->s3, r->user, path);
    r->resolved->with_tags = o->handler == s3_get_object || o->handler == s3_head_object;
    if (!pathfs_of(r->f)->client)
        return S3_UNAVAILABLE;
    if ((o->flags & WRITES) && (r->user->role < ROLE_UPLOAD || (files_limits(r->s3->files) & KEY_NO_WRITE)))
        return s3_is_anonymous(r) ? S3_ANONYMOUS : S3_READ_ONLY;
    if ((o->flags & WRITES) && !(o->flags & UPLOADS) && r->user->role < ROLE_WRITE)
        return S3_UPLOAD_ONLY;
    if (!is_owner(r, "x-amz-expected-bucket-owner") || !is_owner(r, "x-amz-source-expected-bucket-owner"))
        return S3_OTHER_OWNER;
    if (o->target != SERVICE && !s3_bucket_name_visible(r->bucket))
        return o->flags & NEEDS_NO_BUCKET ? S3_BAD_BUCKET_NAME : S3_NO_BUCKET;
    if (s3_version_request(r->resolved, s3_parameter(r, "versionId")) != S3_OK)
        return S3_NO_VERSION;
    if (!(o->flags & WRITES) || strcmp(o->method, "DELETE") == 0)
        return S3_OK;
    error = key_error ? key_error : s3_key_writable(&path);
    return error ? error : s3_body_prepare(r, !(o->flags & OWN_CHECKSUM));
}

/* Checks what the headers of a change ask for besides its operation. */
static int admit_change(struct s3_request *r, const struct operation_route *o)
{
    int status = o->flags & LOCKS ? s3_lock_from_headers(r) : 0;

    status = status ? status : s3_may_set_attributes(r);
    if (status == 0 && (r->lock.flags & RETAIN_MODES) && o->handler != s3_complete_upload) /* That only repeats the upload's lock. */
        status = s3_may_retain(r, r->lock);
    return status == 0 && r->acl == S3_ACL_PUBLIC ? s3_public_admit(r, S3_BLOCK_ACLS) : status;
}

/* Performs the request of r->user. */
static int perform(struct s3_request *r)
{
    const struct operation_route *o;
    int status = pathfs_of(r->f)->client ? s3_check_address(r) : 0;

    memmove(r->key, s3_key_trim(r->key), strlen(s3_key_trim(r->key)) + 1);
    if (!*s3_field_text(&r->message.query, "versionId"))
        s3_fields_set(&r->message.query, "versionId", NULL);
    o = status == 0 ? choose(r, r->message.method) : NULL;
    if (!o)
        return status;
    status = (int)check(r, o);
    if (status == 0 && r->body)
        status = s3_body_admit(r, (o->flags & DOCUMENT) || r->resolved->path.dir);
    status = status ? status : s3_resolve(r->resolved);
    if (status == 0 && s3_is_anonymous(r))
        status = s3_public_authorize(r, s3_resolved_object(r->resolved));
    if (status == 0 && !(o->flags & NEEDS_NO_BUCKET) && !s3_resolved_has_bucket(r->resolved))
        return r->host_bucket ? s3_fail_because(r, S3_NO_BUCKET, "The bucket %s, which the host name begins with, does not exist. "
                                                "If the whole host name is the gateway's, add it to the setting names.", r->bucket)
                              : S3_NO_BUCKET;
    if (status == 0 && (o->flags & WRITES))
        status = admit_change(r, o);
    if (status == 0 && (o->flags & DOCUMENT))
        status = s3_body_to_document(r);
    status = status ? status : o->handler(r);
    return status == S3_NO_KEY && !r->status && s3_has_word(o->parameters, "versionId") ? s3_explain_missing(r) : status;
}

static int dispatch(struct s3_request *r)
{
    int status = (int)s3_read_message(r);

    if (status == 0 && strcmp(r->message.method, "OPTIONS") == 0)
        return s3_cors_preflight(r);
    status = status ? status : s3_is_post(r) ? s3_post_authenticate(r) : (int)s3_authenticate(r);
    status = status ? status : s3_cors_admit(r);
    return status ? status : perform(r);
}

static int serve(struct request *http)
{
    s3_request_run(http->arg, http, dispatch);
    return 0;
}

void s3_serve(void *arg, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    request_start(((struct s3 *)arg)->files, x, serve, arg);
}
