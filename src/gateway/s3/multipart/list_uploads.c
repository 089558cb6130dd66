/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The S3 operation ListMultipartUploads, with prefix, delimiter and markers. Uploads are stored by ID but listed by key, so each request
 * reads all uploads of the bucket and keeps the lowest keys after the marker, which make up one page.
 */
#include <stdio.h>

#include "gateway/s3/multipart/upload.h"
#include "gateway/s3/objects/scan.h"
#include "gateway/s3/operations/handlers.h"
#include "pathfs/resolve.h"

#define PAGE_MAX 1000

struct entry {
    char *key, *user;
    char id[S3_UPLOAD_ID_SIZE]; /* "" for a common prefix */
    uint64_t time;
};

struct upload_listing {
    struct s3_request *r;
    const char *prefix, *delimiter, *key_marker, *id_marker;
    unsigned max;
    bool url;
    struct entry entries[PAGE_MAX + 2]; /* sorted; one more than the page shows that it is truncated */
    unsigned n;
};

static void drop_last(struct upload_listing *l)
{
    l->n--;
    free(l->entries[l->n].key);
    free(l->entries[l->n].user);
}

static void upload_listing_fini(struct fiber *f TC_UNUSED, void *state)
{
    struct upload_listing *l = state;

    while (l->n > 0)
        drop_last(l);
}

static void write_entry(struct upload_listing *l, const struct entry *e)
{
    struct bytes *b = &l->r->out;

    s3_xml_open(b, *e->id ? "Upload" : "CommonPrefixes");
    s3_xml_key(b, *e->id ? "Key" : "Prefix", e->key, l->url);
    if (*e->id) {
        s3_xml_text(b, "UploadId", e->id);
        s3_xml_user(b, "Initiator", e->user);
        s3_xml_user(b, "Owner", e->user);
        s3_xml_text(b, "StorageClass", "STANDARD");
        s3_xml_time(b, "Initiated", e->time);
    }
    s3_xml_close(b, *e->id ? "Upload" : "CommonPrefixes");
}

static int respond(struct upload_listing *l)
{
    struct bytes *b = &l->r->out;
    unsigned n = MIN(l->n, l->max);

    s3_xml_root(b, "ListMultipartUploadsResult");
    s3_xml_text(b, "Bucket", l->r->bucket);
    s3_xml_key(b, "KeyMarker", l->key_marker, l->url);
    s3_xml_text(b, "UploadIdMarker", l->id_marker);
    s3_xml_key(b, "NextKeyMarker", n ? l->entries[n - 1].key : "", l->url);
    s3_xml_text(b, "NextUploadIdMarker", n ? l->entries[n - 1].id : "");
    s3_xml_key(b, "Prefix", l->prefix, l->url);
    s3_xml_key(b, "Delimiter", *l->delimiter ? l->delimiter : NULL, l->url);
    s3_xml_number(b, "MaxUploads", l->max);
    s3_xml_text(b, "EncodingType", l->url ? "url" : NULL);
    s3_xml_bool(b, "IsTruncated", n > 0 && l->n > n);
    for (unsigned i = 0; i < 2 * n; i++) { /* first the uploads, then the prefixes */
        if ((l->entries[i % n].id[0] != '\0') == (i < n))
            write_entry(l, &l->entries[i % n]);
    }
    return s3_respond_xml(l->r, "ListMultipartUploadsResult");
}

/* Uploads arrive in the order of their IDs, so a new one belongs after all others with its key. */
static void add(struct upload_listing *l, char *key, const struct s3_item *item)
{
    char *delimiter = *l->delimiter ? strstr(key + strlen(l->prefix), l->delimiter) : NULL;
    struct entry e = {.time = item->object.node.btime};
    unsigned at = l->n;
    int order;

    if (delimiter)
        delimiter[strlen(l->delimiter)] = '\0';
    else
        snprintf(e.id, sizeof e.id, "%.*s", S3_UPLOAD_ID_SIZE - 1, item->key);
    order = strcmp(key, l->key_marker);
    if (order < 0 || (order == 0 && (!*l->id_marker || strcmp(e.id, l->id_marker) <= 0)))
        return;
    while (at > 0 && strcmp(l->entries[at - 1].key, key) > 0)
        at--;
    if (delimiter && at > 0 && strcmp(l->entries[at - 1].key, key) == 0)
        return;
    e.key = tc_strdup(key);
    e.user = tc_strdup(s3_field_text(&item->object.record, "user"));
    memmove(&l->entries[at + 1], &l->entries[at], (l->n++ - at) * sizeof e);
    l->entries[at] = e;
    if (l->n > l->max + 1)
        drop_last(l);
}

static int collect(struct upload_listing *l)
{
    struct s3_request *r = l->r;
    char id_prefix[S3_UPLOAD_PREFIX_SIZE], after[S3_UPLOAD_ID_SIZE + 1] = "";
    struct s3_scan *s = s3_scan_new(r->f, (struct s3_scan){.s3 = r->s3, .mode = S3_SCAN_DIRECTORIES, .prefix = id_prefix, .marker = after,
                                                           .max = PAGE_MAX, .truncated = true});
    struct s3_object uploads = {0};
    int status = pathfs_private_dir(r->f, S3_UPLOADS_DIR, false, &uploads.node);

    s3_upload_prefix(r->resolved->steps[1].ino, id_prefix);
    while (status == 0 && s->truncated) {
        status = s3_scan_page(r->f, s, &uploads);
        for (const struct s3_item *item = s->items; status == 0 && item < s->items + s->n; item++) {
            const char *encoded = s3_field_text(&item->object.record, "key");
            char *key = s3_url_decode(encoded, strlen(encoded));

            if (key && *key && s3_starts_with(key, l->prefix))
                add(l, key, item);
            free(key);
            snprintf(after, sizeof after, "%s", item->key);
        }
    }
    return status == -TC_E_NOENT ? 0 : status;
}

int s3_list_uploads(struct s3_request *r)
{
    struct upload_listing *l = fiber_alloc(r->f, sizeof *l, upload_listing_fini);
    const struct s3_fields *q = &r->message.query;
    int status = s3_read_limit(r, "max-uploads", PAGE_MAX, &l->max);

    l->r = r;
    l->prefix = s3_field_text(q, "prefix");
    l->delimiter = s3_field_text(q, "delimiter");
    l->key_marker = s3_field_text(q, "key-marker");
    l->id_marker = s3_field_text(q, "upload-id-marker");
    status = status ? status : s3_read_encoding(r, &l->url);
    status = status ? status : collect(l);
    return status ? status : respond(l);
}
