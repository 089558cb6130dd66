/* SPDX-License-Identifier: Apache-2.0 */
/* ListParts. */
#include "gateway/s3/handlers.h"
#include "gateway/s3/multipart.h"
#include "gateway/s3/scan.h"

#define PAGE_MAX 1000

struct part_listing {
    struct s3_upload upload;
    struct s3_scan scan;
    unsigned after;
    char marker[S3_PART_NAME_SIZE];
};

static void part_listing_fini(void *state)
{
    struct part_listing *l = state;

    s3_scan_fini(&l->scan);
    s3_upload_fini(&l->upload);
}

static void write_part(struct s3_request *r, const struct s3_item *item)
{
    char etag[S3_ETAG_SIZE];

    s3_xml_open(&r->out, "Part");
    s3_xml_number(&r->out, "PartNumber", s3_part_number(item->key));
    s3_xml_time(&r->out, "LastModified", item->object.facts.ctime);
    s3_xml_text(&r->out, "ETag", s3_object_etag(&item->object, etag));
    s3_xml_number(&r->out, "Size", s3_part_size(&item->object));
    s3_xml_checksum(r, &item->object.record);
    s3_xml_close(&r->out, "Part");
}

static void on_scanned(void *arg, int status)
{
    struct part_listing *l = arg;
    struct s3_request *r = l->upload.r;
    const struct s3_fields *record = &l->upload.dir.record;

    if (s3_failed(r, status))
        return;
    s3_xml_root(&r->out, "ListPartsResult");
    s3_xml_text(&r->out, "Bucket", r->bucket);
    s3_xml_key(&r->out, "Key", r->key, !s3_xml_can_hold(r->key));
    s3_xml_text(&r->out, "UploadId", l->upload.id);
    s3_xml_user(&r->out, "Initiator", s3_field_text(record, "user"));
    s3_xml_user(&r->out, "Owner", s3_field_text(record, "user"));
    s3_xml_text(&r->out, "StorageClass", "STANDARD");
    s3_xml_text(&r->out, "ChecksumAlgorithm", s3_field(record, "algorithm"));
    s3_xml_text(&r->out, "ChecksumType", s3_field(record, "checksum-type"));
    s3_xml_number(&r->out, "PartNumberMarker", l->after);
    s3_xml_number(&r->out, "NextPartNumberMarker", l->scan.n ? s3_part_number(l->scan.items[l->scan.n - 1].key) : l->after);
    s3_xml_number(&r->out, "MaxParts", l->scan.max);
    s3_xml_bool(&r->out, "IsTruncated", l->scan.truncated && l->scan.n > 0);
    for (unsigned i = 0; i < l->scan.n; i++)
        write_part(r, &l->scan.items[i]);
    s3_respond_xml(r, "ListPartsResult");
}

static void on_upload(void *arg, int status)
{
    struct part_listing *l = arg;

    if (!s3_failed(l->upload.r, status))
        s3_scan_start(&l->scan, &l->upload.dir);
}

void s3_list_parts(struct s3_request *r)
{
    struct part_listing *l = s3_state(r, sizeof *l, part_listing_fini);

    l->scan = (struct s3_scan){.s3 = r->s3, .prefix = S3_PART_PREFIX, .marker = l->marker, .done = on_scanned, .arg = l};
    if (!s3_read_limit(r, "max-parts", PAGE_MAX, &l->scan.max) ||
        (*s3_field_text(&r->message.query, "part-number-marker") && !s3_read_limit(r, "part-number-marker", S3_PARTS_MAX, &l->after)))
        return;
    s3_part_name(l->after, l->marker);
    s3_upload_find(&l->upload, r, on_upload, l);
}
