/* SPDX-License-Identifier: Apache-2.0 */
#include "gateway/s3/source.h"

#include <stdio.h>

#include "gateway/s3/record_cache.h"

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
    return conditions_check(&c, etag, o->facts.mtime, true);
}

static void on_record(void *arg, int status)
{
    struct s3_source *s = arg;

    if (status == 0 && s->trail.s3 && s3_read_verdict(s->r, COPY_SOURCE "-", &s->object) != GO_ON)
        status = S3_PRECONDITION;
    s->done(s->arg, status);
}

static void load(struct s3_source *s)
{
    if (!s3_record_load(s->r->s3, &s->object, on_record, s))
        on_record(s, 0);
}

static void on_open(void *arg, int status, const struct tc_entry *entry)
{
    struct s3_source *s = arg;

    if (status < 0) {
        s->done(s->arg, status == -TC_E_NOENT || status == -TC_E_STALE ? S3_CONTENDED : status); /* it may have been replaced */
        return;
    }
    s->object.facts = facts_of(&entry->attr);
    load(s);
}

void s3_source_open(struct s3_source *s, struct s3_request *r, const struct s3_trail *t, s3_done_fn *done, void *arg)
{
    const struct s3_object *o = s3_trail_object(t);

    s->r = r;
    s->done = done;
    s->arg = arg;
    if (!o) {
        done(arg, s3_trail_has_bucket(t) ? S3_NO_KEY : S3_NO_BUCKET);
    } else if (S_ISDIR(o->facts.mode)) {
        s->object.facts = o->facts;
        load(s);
    } else {
        (void)tc_open(r->client, o->facts.ino, TC_OPEN_READ, &s->file, on_open, s);
    }
}

static void on_followed(void *arg, int status)
{
    struct s3_source *s = arg;

    if (status != 0)
        s->done(s->arg, status);
    else
        s3_source_open(s, s->r, &s->trail, s->done, s->arg);
}

void s3_source_open_copy(struct s3_source *s, struct s3_request *r, s3_done_fn *done, void *arg)
{
    const char *text = s3_header(r, COPY_SOURCE), *version = strstr(text, "?versionId=");
    char *bucket = NULL, *key = NULL;
    struct path path;

    *s = (struct s3_source){.r = r, .done = done, .arg = arg};
    if (!s3_resource_parse(text, version ? (size_t)(version - text) : strlen(text), &bucket, &key) || !*key) {
        done(arg, S3_BAD_ARGUMENT);
    } else if (version && strcmp(version, "?versionId=null") != 0) {
        done(arg, S3_NO_VERSION);
    } else if (!s3_bucket_name_visible(bucket)) {
        done(arg, S3_NO_BUCKET);
    } else {
        (void)s3_key_path(bucket, key, &path); /* an impossible key leaves a path that has no object */
        s3_trail_init(&s->trail, r->s3, r->user, path);
        s3_trail_follow(&s->trail, on_followed, s);
    }
    free(bucket);
    free(key);
}

static void on_attr(void *arg, int status, const struct tc_entry *entry)
{
    struct s3_source *s = arg;
    const struct facts *before = &s->object.facts;

    if (status == 0 && s->file && (entry->attr.size != before->size || entry->attr.mtime != before->mtime))
        status = S3_CONTENDED;
    s->done(s->arg, status);
}

void s3_source_check(struct s3_source *s, s3_done_fn *done, void *arg)
{
    s->done = done;
    s->arg = arg;
    (void)tc_getattr(s->r->client, s->object.facts.ino, on_attr, s);
}

void s3_source_fini(struct s3_source *s)
{
    if (s->file)
        tc_release(s->r->client, TAKE(s->file));
    s3_fields_fini(&s->object.record);
    s3_trail_fini(&s->trail);
}
