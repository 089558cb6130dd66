/* SPDX-License-Identifier: Apache-2.0 */
/* The S3 operation GetObjectAttributes, which reports the ETag, checksum, size and one page of the parts of an object from its record. */
#include "gateway/s3/objects/source.h"
#include "gateway/s3/operations/handlers.h"
#include "gateway/s3/versions/headers.h"

#define PAGE_MAX 1000

enum attribute { ETAG, CHECKSUM, PARTS, STORAGE_CLASS, SIZE, N_ATTRIBUTES };

static const char *const attribute_names[N_ATTRIBUTES] = {"ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize"};

/* Fails unless the header names at least one attribute, and only known ones. */
static bool read_wanted(struct s3_request *r, bool wanted[N_ATTRIBUTES])
{
    char *rest = fiber_own(r->f, tc_strdup(s3_field_text(&r->message.headers, "x-amz-object-attributes")));
    bool any = false;

    while (rest) {
        const char *name = strsep(&rest, ", ");
        unsigned i = 0;

        if (!*name)
            continue;
        while (i < N_ATTRIBUTES && strcmp(name, attribute_names[i]) != 0)
            i++;
        if (i == N_ATTRIBUTES)
            return false;
        any = wanted[i] = true;
    }
    return any;
}

/* Leaves @value as it is if the header is absent. */
static bool read_number(const struct s3_request *r, const char *name, uint64_t *value)
{
    return !s3_header(r, name) || s3_number(s3_header(r, name), value);
}

/* Parts are numbered from 1 without gaps, as for ?partNumber. */
static void write_parts(struct s3_request *r, const struct s3_object *o, uint64_t after, uint64_t max)
{
    const struct s3_algorithm *algorithm = s3_record_algorithm(&o->record);
    char checksum[S3_SUM_TEXT_SIZE];
    uint64_t *sizes = NULL, n = s3_record_parts(&o->record, s3_object_size(o), &sizes), last = after + MIN(max, n - MIN(after, n));

    if (n == 0)
        return;
    s3_xml_open(&r->out, "ObjectParts");
    s3_xml_number(&r->out, "PartsCount", n);
    s3_xml_number(&r->out, "PartNumberMarker", after);
    s3_xml_number(&r->out, "NextPartNumberMarker", last);
    s3_xml_number(&r->out, "MaxParts", max);
    s3_xml_bool(&r->out, "IsTruncated", max > 0 && last < n);
    for (uint64_t i = after; i < last; i++) {
        s3_xml_open(&r->out, "Part");
        s3_xml_number(&r->out, "PartNumber", i + 1);
        s3_xml_number(&r->out, "Size", sizes[i]);
        if (s3_record_part_checksum(&o->record, i + 1, checksum))
            s3_xml_text(&r->out, algorithm->element, checksum);
        s3_xml_close(&r->out, "Part");
    }
    s3_xml_close(&r->out, "ObjectParts");
    free(sizes);
}

int s3_get_attributes(struct s3_request *r)
{
    const struct s3_object *o = s3_resolved_object(r->resolved);
    bool wanted[N_ATTRIBUTES] = {false};
    uint64_t after = 0, max = PAGE_MAX;
    char etag[S3_ETAG_SIZE], date[HTTP_DATE_SIZE];
    int status;

    if (!read_wanted(r, wanted))
        return s3_fail_because(r, S3_BAD_ARGUMENT,
                               "The header x-amz-object-attributes must list ETag, Checksum, ObjectParts, StorageClass or ObjectSize.");
    if (!read_number(r, "x-amz-part-number-marker", &after) || !read_number(r, "x-amz-max-parts", &max))
        return s3_fail_because(r, S3_BAD_ARGUMENT, "The headers x-amz-part-number-marker and x-amz-max-parts must be numbers.");
    status = s3_source_inspect(r);
    if (status != 0)
        return status;
    s3_add_version(r, &o->node);
    http_date(o->node.mtime, date);
    s3_add(r, "Last-Modified", date);
    s3_xml_root(&r->out, "GetObjectAttributesResponse");
    s3_object_etag(o, etag);
    etag[strlen(etag) - 1] = '\0'; /* This is the only response in which the ETag has no quotes. */
    s3_xml_text(&r->out, "ETag", wanted[ETAG] ? etag + 1 : NULL);
    if (wanted[CHECKSUM] && s3_record_algorithm(&o->record)) {
        s3_xml_open(&r->out, "Checksum");
        s3_xml_checksum(r, &o->record);
        s3_xml_text(&r->out, "ChecksumType", s3_record_checksum_type(&o->record));
        s3_xml_close(&r->out, "Checksum");
    }
    if (wanted[PARTS])
        write_parts(r, o, after, MIN(max, (uint64_t)PAGE_MAX));
    s3_xml_text(&r->out, "StorageClass", wanted[STORAGE_CLASS] ? "STANDARD" : NULL);
    if (wanted[SIZE])
        s3_xml_number(&r->out, "ObjectSize", s3_object_size(o));
    return s3_respond_xml(r, "GetObjectAttributesResponse");
}
