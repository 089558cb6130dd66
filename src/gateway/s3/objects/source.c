/* SPDX-License-Identifier: Apache-2.0 */
/* The record is loaded after the open, so that it describes the version that is read. */
#include "gateway/s3/objects/source.h"

#include <stdio.h>

#include "gateway/s3/buckets/modes.h"
#include "gateway/s3/objects/record_cache.h"
#include "gateway/s3/objects/verify.h"
#include "gateway/s3/versions/headers.h"

#define COPY_SOURCE "x-amz-copy-source"

static const char *condition(const struct s3_request *r, const char *prefix, const char *name)
{
    char header[64];

    snprintf(header, sizeof header, "%s%s", prefix, name);
    return s3_header(r, header);
}

enum verdict s3_read_verdict(const struct s3_request *r, const char *prefix, const struct s3_object *o)
{
    struct conditions c = {.match = condition(r, prefix, "if-match"),
                           .none_match = condition(r, prefix, "if-none-match"),
                           .modified_since = condition(r, prefix, "if-modified-since"),
                           .unmodified_since = condition(r, prefix, "if-unmodified-since")};
    char etag[S3_ETAG_SIZE];

    s3_object_etag(o, etag);
    if (c.match && s3_object_matches(o, c.match))
        c.match = etag;
    if (c.none_match && s3_object_matches(o, c.none_match))
        c.none_match = etag;
    return conditions_check(&c, etag, o->node.mtime, true);
}

/*
 * Loads the record for the reader's version, with @pin after moving on to the present one. Verifying a record reads the file and may end at
 * a later version than the reader's, which then has to follow. The last attempt therefore leaves the record unverified.
 */
static int describe_file(struct s3_request *r, struct s3_source *s, bool pin)
{
    for (unsigned retries = 0;; retries++) {
        int status = pin || retries > 0 ? pathfs_reader_pin(s->reader) : 0;

        if (status < 0)
            return pathfs_is_gone(status) ? S3_CONTENDED : status;
        s3_fields_fini(&s->object->record);
        s->object->node = s->reader->node;
        status = s3_record_load(r->f, r->s3, s->object);
        if (status != 0 || retries == PATHFS_READER_RETRIES)
            return status;
        s3_verify(r->f, r->s3, s->object, r->began);
        if (s->object->node.epoch == s->reader->node.epoch && s->object->node.size == s->reader->node.size)
            return 0;
    }
}

static int open_source(struct s3_request *r, struct s3_resolved *t, bool pin, struct s3_source *out)
{
    const struct s3_object *o = s3_resolved_object(t);
    int status;

    *out = (struct s3_source){.object = s3_object_new(r->f), .at = t};
    if (!o)
        return t == r->resolved ? S3_NO_KEY : t->is_marker ? S3_COPY_OF_MARKER : (int)s3_missing_error(t);
    if (S_ISDIR(o->node.mode)) {
        out->object->node = o->node;
        return s3_record_load(r->f, r->s3, out->object);
    }
    status = pathfs_reader_open(r->f, o->node.ino, &out->reader);
    if (status < 0)
        return pathfs_is_gone(status) ? S3_CONTENDED : status; /* It may have been replaced. */
    return describe_file(r, out, pin);
}

/* @status is that of opening or pinning @s. If a mount has written the file, the version that was asked for has moved to a clone. */
static int follow_version(struct s3_request *r, struct s3_source *s, int status)
{
    for (unsigned retries = 0; status == 0 && s->reader && !s3_version_holds(s->at, &s->reader->node); retries++) {
        status = retries < PATHFS_READER_RETRIES ? s3_resolve(s->at) : S3_CONTENDED;
        status = status ? status : open_source(r, s->at, true, s);
    }
    return status;
}

int s3_source_open(struct s3_request *r, struct s3_resolved *t, struct s3_source *out)
{
    return follow_version(r, out, open_source(r, t, false, out));
}

int s3_source_renew(struct s3_request *r, struct s3_source *s)
{
    return follow_version(r, s, describe_file(r, s, true));
}

int s3_source_inspect(struct s3_request *r)
{
    struct s3_resolved *t = r->resolved;

    if (!s3_resolved_object(t))
        return S3_NO_KEY;
    s3_verify(r->f, r->s3, &t->last, r->began);
    return s3_version_holds(t, &t->last.node) ? 0 : S3_CONTENDED;
}

int s3_source_open_copy(struct s3_request *r, struct s3_source *out)
{
    const char *text = s3_header(r, COPY_SOURCE), *version = strstr(text, "?versionId=");
    char *bucket = NULL, *key = NULL;
    bool parsed = s3_resource_parse(text, version ? (size_t)(version - text) : strlen(text), &bucket, &key);
    struct s3_resolved *t;
    struct path path;
    int status;

    (void)fiber_own(r->f, bucket);
    (void)fiber_own(r->f, key);
    if (!parsed || !*key)
        return S3_BAD_ARGUMENT;
    if (!s3_bucket_name_visible(bucket))
        return S3_NO_BUCKET;
    (void)s3_key_path(bucket, s3_key_trim(key), &path); /* An impossible key leaves a path that has no object. */
    t = s3_resolved_new(r->f, r->s3, r->user, path);
    status = (int)s3_version_request(t, version ? strchr(version, '=') + 1 : NULL);
    status = status ? status : s3_resolve(t);
    status = status ? status : follow_version(r, out, open_source(r, t, true, out));
    if (status == 0 && s3_bucket_versioning(t))
        s3_add_version_id(r, COPY_SOURCE "-version-id", s3_version_of(t, &out->object->node));
    out->is_target = strcmp(bucket, r->bucket) == 0 && strcmp(s3_key_trim(key), r->key) == 0;
    return status == 0 && s3_read_verdict(r, COPY_SOURCE "-", out->object) != GO_ON ? S3_PRECONDITION : status;
}

int s3_source_keep_private(struct s3_request *r, const struct s3_source *s, enum s3_acl *acl)
{
    enum s3_acl own = S3_ACL_NONE;
    int status = *acl ? 0 : s3_acl_load(r->f, s->object, &own);
    bool allowed = true, by_mode = false;

    if (status == 0 && !*acl && !own)
        status = s3_modes_allow(s->at, s->object, &allowed);
    if (status == 0 && !allowed) {
        status = s3_modes_matter(s->at, &by_mode);
        status = status || by_mode ? status : s3_modes_matter(r->resolved, &by_mode);
    }
    if (own == S3_ACL_PRIVATE || by_mode)
        *acl = S3_ACL_PRIVATE;
    return status;
}
