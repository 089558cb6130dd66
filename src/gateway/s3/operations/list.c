/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The S3 operations ListObjects, ListObjectsV2 and ListObjectVersions. objects/scan.h finds the keys, and versions/listing.h the versions
 * in a versioned bucket; elsewhere each object is its own version "null". The continuation token holds all state, so any gateway can
 * continue a listing. This file also parses the limit and encoding-type parameters for the other listings.
 */
#include <ctype.h>

#include "gateway/http/types.h"
#include "gateway/s3/objects/scan.h"
#include "gateway/s3/operations/handlers.h"
#include "gateway/s3/protocol/tags.h"
#include "gateway/s3/protocol/timestamp.h"
#include "gateway/s3/versions/listing.h"

#define PAGE_MAX 1000

struct listing {
    struct s3_request *r;
    enum { LIST_V1, LIST_V2, LIST_VERSIONS } kind;
    bool url;
    struct s3_scan *scan;
};

int s3_read_limit(struct s3_request *r, const char *name, unsigned max, unsigned *ret)
{
    uint64_t value = max;

    if (s3_parameter(r, name) && !s3_field_number(&r->message.query, name, &value))
        return s3_fail_because(r, S3_BAD_ARGUMENT, "The parameter %s must be a number.", name);
    *ret = (unsigned)MIN(value, (uint64_t)max);
    return 0;
}

int s3_read_encoding(struct s3_request *r, bool *ret_url)
{
    const char *type = s3_field_text(&r->message.query, "encoding-type");

    *ret_url = strcmp(type, "url") == 0;
    return *type && !*ret_url ? s3_fail_because(r, S3_BAD_ARGUMENT, "The only encoding-type is url.") : 0;
}

/* ---- the response ---- */

static void write_version_id(struct bytes *b, const char *name, uint64_t version)
{
    char id[VERSION_ID_SIZE];

    s3_xml_text(b, name, version_id_format(version ? version : VERSION_NULL, id));
}

static void write_markers(struct listing *l)
{
    const struct s3_item *end = l->scan->truncated ? &l->scan->items[l->scan->n - 1] : NULL;
    char *last = end ? s3_token_format(end->key, &l->scan->seen) : NULL;
    struct s3_request *r = l->r;
    struct bytes *b = &r->out;

    if (l->kind == LIST_V1) {
        s3_xml_key(b, "Marker", s3_field_text(&r->message.query, "marker"), l->url);
        s3_xml_key(b, "NextMarker", last, l->url);
    } else if (l->kind == LIST_V2) {
        s3_xml_text(b, "ContinuationToken", s3_parameter(r, "continuation-token"));
        s3_xml_key(b, "NextContinuationToken", last, true);
        s3_xml_key(b, "StartAfter", s3_parameter(r, "start-after"), l->url);
        s3_xml_number(b, "KeyCount", l->scan->n);
    } else {
        s3_xml_key(b, "KeyMarker", s3_field_text(&r->message.query, "key-marker"), l->url);
        s3_xml_text(b, "VersionIdMarker", s3_field_text(&r->message.query, "version-id-marker"));
        s3_xml_key(b, "NextKeyMarker", last, l->url);
        if (end)
            write_version_id(b, "NextVersionIdMarker", end->position ? end->position : end->version);
    }
    free(last);
}

/* A header becomes an element, whose name is capitalized if it is the user's. One that XML cannot hold is left out. */
static void write_header(struct bytes *b, const struct s3_field *header)
{
    char *name;

    if (header->name[strspn(header->name, "abcdefghijklmnopqrstuvwxyz0123456789-_.")] || !s3_xml_can_hold(header->value))
        return;
    name = tc_strdup(header->name);
    for (char *c = name; *c && s3_starts_with(header->name, "x-amz-meta-"); c++) {
        if (c == name || c[-1] == '-')
            *c = (char)toupper(*c);
    }
    s3_xml_text(b, name, header->value);
    free(name);
}

/* This is MinIO's extension, which its SDKs ask for with the parameter metadata=true. */
static void write_metadata(struct bytes *b, const struct s3_item *item)
{
    const struct s3_fields *record = &item->object.record;
    char *tags = item->tags.n > 0 ? s3_tags_format(&item->tags) : NULL;

    s3_xml_open(b, "UserMetadata");
    s3_xml_text(b, "content-type", s3_field(record, "content-type") ? NULL : type_of(item->key));
    for (unsigned i = 0; i < record->n; i++) {
        if (s3_record_is_header(record->items[i].name))
            write_header(b, &record->items[i]);
    }
    s3_xml_close(b, "UserMetadata");
    s3_xml_text(b, "UserTags", tags);
    free(tags);
}

static void write_object(struct listing *l, const struct s3_item *item)
{
    bool is_marker = !item->object.node.ino;
    const char *element = is_marker ? "DeleteMarker" : l->kind == LIST_VERSIONS ? "Version" : "Contents";
    struct bytes *b = &l->r->out;
    char etag[S3_ETAG_SIZE], time[S3_TIMESTAMP_SIZE];

    s3_xml_open(b, element);
    s3_xml_key(b, "Key", item->key, l->url);
    if (l->kind == LIST_VERSIONS) {
        write_version_id(b, "VersionId", item->version);
        s3_xml_bool(b, "IsLatest", !item->is_noncurrent);
    }
    if (item->version) /* Clients sort versions and markers by their times, for which seconds are too coarse. */
        s3_xml_text(b, "LastModified", s3_timestamp_format(item->time, time));
    else
        s3_xml_time(b, "LastModified", item->object.node.mtime);
    if (!is_marker) {
        s3_xml_text(b, "ETag", s3_object_etag(&item->object, etag));
        s3_xml_number(b, "Size", s3_object_size(&item->object));
    }
    if (l->kind != LIST_V2 || strcasecmp(s3_field_text(&l->r->message.query, "fetch-owner"), "true") == 0)
        s3_xml_user(b, "Owner", l->r->user->name);
    s3_xml_text(b, "StorageClass", is_marker ? NULL : "STANDARD");
    if (l->scan->metadata)
        write_metadata(b, item);
    s3_xml_close(b, element);
}

static int respond(struct listing *l)
{
    struct s3_scan *s = l->scan;
    const char *root = l->kind == LIST_VERSIONS ? "ListVersionsResult" : "ListBucketResult";
    struct bytes *b = &l->r->out;

    s3_xml_root(b, root);
    s3_xml_text(b, "Name", l->r->bucket);
    s3_xml_key(b, "Prefix", s->prefix, l->url && l->kind != LIST_V1); /* SDKs do not decode it in version 1 */
    s3_xml_key(b, "Delimiter", *s->delimiter ? s->delimiter : NULL, l->url);
    s3_xml_number(b, "MaxKeys", s->max);
    s3_xml_text(b, "EncodingType", l->url ? "url" : NULL);
    s3_xml_bool(b, "IsTruncated", s->truncated);
    write_markers(l);
    for (unsigned i = 0; i < s->n; i++) {
        if (!s->items[i].is_prefix)
            write_object(l, &s->items[i]);
    }
    for (unsigned i = 0; i < s->n; i++) {
        if (s->items[i].is_prefix) {
            s3_xml_open(b, "CommonPrefixes");
            s3_xml_key(b, "Prefix", s->items[i].key, l->url);
            s3_xml_close(b, "CommonPrefixes");
        }
    }
    s3_scan_clear(s);
    return s3_respond_xml(l->r, root);
}

/* ---- the request ---- */

static int scan_versions(struct s3_request *r, struct s3_scan *s, const struct s3_resolved *dir)
{
    const char *after = s3_field_text(&r->message.query, "version-id-marker");

    if (*after && (!*s->marker || !version_id_parse(after)))
        return s3_fail_because(r, S3_BAD_ARGUMENT, "The version-id-marker must be a version ID, and needs a key-marker.");
    return s3_versions_page(dir, s, version_id_parse(after));
}

/* Only old versions can be listed if the directory of the prefix does not exist. */
static int scan(struct s3_request *r, struct s3_scan *s, bool versions)
{
    const char *slash = strrchr(s->prefix, '/');
    const char *key = fiber_own(r->f, tc_asprintf("%.*s", slash ? (int)(slash + 1 - s->prefix) : 0, s->prefix));
    struct path path;
    enum s3_error error = s3_key_path(r->bucket, key, &path);
    struct s3_resolved *t = s3_resolved_new(r->f, r->s3, r->user, path);
    int status = error != S3_OK || s->max == 0 ? 0 : s3_resolve(t);

    s->top = t->steps[0].ino;
    if (status == 0 && versions && s3_bucket_versioning(t) && s3_key_writable(&t->path) != S3_RESERVED_KEY)
        return scan_versions(r, s, t);
    return status == 0 && S_ISDIR(t->last.node.mode) ? s3_scan_page(r->f, s, &t->last) : status;
}

static int list(struct s3_request *r, bool versions)
{
    const struct s3_fields *q = &r->message.query;
    const char *token = s3_field_text(q, "continuation-token"), *type = s3_field(q, "list-type");
    const char *after = s3_field_text(q, versions ? "key-marker" : type ? "start-after" : "marker");
    char *marker = fiber_own(r->f, *token ? s3_url_decode(token, strlen(token)) : tc_strdup(after));
    struct listing l = {.r = r, .kind = versions ? LIST_VERSIONS : type ? LIST_V2 : LIST_V1};
    int status;

    if (!marker || (type && strcmp(type, "2") != 0))
        return s3_fail_because(r, S3_BAD_ARGUMENT, "The %s is invalid.", marker ? "list-type" : "continuation token");
    l.scan = s3_scan_new(r->f, (struct s3_scan){.s3 = r->s3, .prefix = s3_field(q, "prefix"), .delimiter = s3_field(q, "delimiter"),
                                                .marker = marker, .request_began = r->began});
    l.scan->metadata = !versions && strcasecmp(s3_field_text(q, "metadata"), "true") == 0;
    s3_token_parse(marker, &l.scan->seen);
    status = s3_read_limit(r, "max-keys", PAGE_MAX, &l.scan->max);
    status = status ? status : s3_read_encoding(r, &l.url);
    status = status ? status : scan(r, l.scan, versions);
    return status ? status : respond(&l);
}

int s3_list_objects(struct s3_request *r)
{
    return list(r, false);
}

int s3_list_versions(struct s3_request *r)
{
    return list(r, true);
}
