/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The S3 operations that get, put and delete the tags of an object (objects/tags.h) or a bucket (buckets/settings.h), and the tags of other
 * operations (tagging.h). Tagging an object changes its ctime, but not its mtime or its stored ETag.
 */
#include "gateway/s3/operations/tagging.h"

#include "gateway/s3/buckets/settings.h"
#include "gateway/s3/lifecycle/lifecycle.h"
#include "gateway/s3/objects/tags.h"
#include "gateway/s3/operations/handlers.h"
#include "gateway/s3/versions/headers.h"

#define ATTEMPTS_MAX 100

static int respond_tags(struct s3_request *r)
{
    s3_xml_root(&r->out, "Tagging");
    s3_tags_write(&r->out, r->tags);
    return s3_respond_xml(r, "Tagging");
}

static int from_document(struct s3_request *r, unsigned max)
{
    r->tags = s3_tags_new(r->f);
    return (int)s3_tags_parse_document(r->document, max, r->tags);
}

/* ---- Objects ---- */

int s3_tags_from_header(struct s3_request *r)
{
    const char *text = s3_field_text(&r->message.headers, "x-amz-tagging");

    r->tags = s3_tags_new(r->f);
    return (int)s3_tags_parse(text, strlen(text), S3_OBJECT_TAGS_MAX, r->tags);
}

int s3_tags_from_object(struct s3_request *r, const struct s3_object *o)
{
    r->tags = s3_tags_new(r->f);
    return s3_tags_load(r->f, r->s3, o, r->tags);
}

int s3_add_tag_headers(struct s3_request *r, const struct s3_object *o)
{
    int status = s3_tags_from_object(r, o);

    if (status != 0)
        return pathfs_is_gone(status) ? S3_CONTENDED : status;
    if (r->tags->n > 0 && !s3_is_anonymous(r))
        s3_add(r, "x-amz-tagging-count", fiber_own(r->f, tc_asprintf("%u", r->tags->n)));
    if (!r->resolved->is_noncurrent)
        s3_add_expiration(r, &o->node);
    return 0;
}

/* Calls @fn for the object that has the key, and again for its successor if it was replaced meanwhile. */
static int with_object(struct s3_request *r, int (*fn)(struct s3_request *r, const struct s3_object *o))
{
    for (unsigned i = 0; i < ATTEMPTS_MAX; i++) {
        const struct s3_object *o = s3_resolved_object(r->resolved);
        int status = o ? fn(r, o) : S3_NO_KEY;

        if (status == 0)
            s3_add_version(r, &o->node);
        if (!pathfs_is_gone(status))
            return status;
        status = s3_resolve(r->resolved);
        if (status != 0)
            return status;
    }
    return S3_CONTENDED;
}

/*
 * The attribute is set by inode number, which also succeeds for a file that has just gone to the trash. A client that changes the tags to
 * save an object from a lifecycle rule must not be told that it has, so the key is looked up again.
 */
static int store(struct s3_request *r, const struct s3_object *o)
{
    uint64_t ino = o->node.ino;
    int status = s3_tags_store(r->f, o, r->tags);

    status = status ? status : s3_resolve(r->resolved);
    if (status != 0 || !s3_resolved_object(r->resolved))
        return status ? status : S3_NO_KEY;
    return r->resolved->version && r->resolved->last.node.ino != ino ? -TC_E_STALE : 0; /* The version has moved to a clone. */
}

int s3_get_tagging(struct s3_request *r)
{
    int status = with_object(r, s3_tags_from_object);

    return status ? status : respond_tags(r);
}

int s3_put_tagging(struct s3_request *r)
{
    int status = from_document(r, S3_OBJECT_TAGS_MAX);

    status = status ? status : with_object(r, store);
    return status ? status : s3_respond(r, 200);
}

int s3_delete_tagging(struct s3_request *r)
{
    int status = s3_key_writable(&r->resolved->path) == S3_RESERVED_KEY ? S3_RESERVED_KEY : with_object(r, store);

    return status ? status : s3_respond(r, 204);
}

/* ---- Buckets ---- */

static const char *bucket_tags_text(struct s3_request *r)
{
    return r->tags && r->tags->n > 0 ? fiber_own(r->f, s3_tags_format(r->tags)) : NULL;
}

static int store_bucket_tags(struct s3_request *r)
{
    return s3_setting_set(r->f, r->resolved->steps[1].ino, S3_SETTING_TAGS, bucket_tags_text(r));
}

int s3_tags_from_bucket_configuration(struct s3_request *r)
{
    const struct s3_xml *list = s3_xml_child(r->document, "Tags");

    r->tags = s3_tags_new(r->f);
    return list ? (int)s3_tags_parse_list(list, S3_BUCKET_TAGS_MAX, r->tags) : 0;
}

int s3_tag_new_bucket(struct s3_request *r, uint64_t bucket)
{
    return r->tags->n > 0 ? s3_setting_set(r->f, bucket, S3_SETTING_TAGS, bucket_tags_text(r)) : 0;
}

int s3_get_bucket_tagging(struct s3_request *r)
{
    const char *text;
    int status = s3_setting_get(r->f, r->s3, &r->resolved->steps[1], S3_SETTING_TAGS, &text);

    r->tags = s3_tags_new(r->f);
    if (text)
        (void)s3_tags_parse(text, strlen(text), S3_BUCKET_TAGS_MAX, r->tags);
    return status ? status : r->tags->n > 0 ? respond_tags(r) : S3_NO_TAGS;
}

int s3_put_bucket_tagging(struct s3_request *r)
{
    int status = from_document(r, S3_BUCKET_TAGS_MAX);

    status = status ? status : store_bucket_tags(r);
    return status ? status : s3_respond(r, 200);
}

int s3_delete_bucket_tagging(struct s3_request *r)
{
    int status = store_bucket_tags(r);

    return status ? status : s3_respond(r, 204);
}
