/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The S3 operations UploadPart, and UploadPartCopy, which takes the data from an existing object or a range of it. The data goes to the
 * part's region ("slot") of the upload's data file if layout.h grants one, and otherwise to a temporary file. In both cases the temporary
 * file gets the part's metadata ("record") once the data is durable, and is then renamed into the upload's directory (upload.h).
 *
 *   upload ──► source of a copy ──► slot in the data file? ──► quota ──► temporary file ──► data, durable ──► record ──► rename
 */
#include "gateway/s3/body.h"
#include "gateway/s3/multipart/layout.h"
#include "gateway/s3/multipart/upload.h"
#include "gateway/s3/objects/record_cache.h"
#include "gateway/s3/objects/source.h"
#include "gateway/s3/operations/handlers.h"

struct part {
    struct s3_request *r;
    struct s3_upload upload;
    const struct s3_algorithm *checksum;
    struct s3_slot slot;
    bool slot_ready, renaming;
    struct s3_object *object;
    struct s3_source source; /* of a copy; its object is NULL otherwise */
    uint64_t source_off;
};

/* ---- storing it ---- */

/* The data goes to the part's slot in the data file if it has one, and otherwise to @temp. */
static int write_data(struct part *p, const struct pathfs_temp *temp)
{
    struct s3_destination to = {.file = temp->file, .off = p->slot.off, .record = &p->object->record};
    struct node data;
    int status = 0;

    if (p->slot.layout) {
        status = pathfs_lookup(p->r->f, 0, p->upload.dir->node.ino, S3_UPLOAD_DATA, &data);
        status = status ? status : pathfs_open(p->r->f, data.ino, TC_OPEN_WRITE, &to.file, NULL);
    }
    if (status != 0 || !p->source.object)
        return status ? status : s3_body_to_file(p->r, &to);
    return s3_copy_range(p->r, p->source.reader, p->source_off, p->slot.len, &to, p->checksum);
}

static int write_part(struct part *p)
{
    struct fiber *f = p->r->f;
    struct s3_fields *record = &p->object->record;
    char name[S3_PART_NAME_SIZE];
    struct pathfs_temp *temp;
    struct node file;
    int status = pathfs_temp_create(f, p->slot.len == S3_LENGTH_UNKNOWN ? 0 : p->slot.len, &temp);

    status = status ? status : write_data(p, temp);
    if (status == 0 && p->slot.len == S3_LENGTH_UNKNOWN) {
        status = pathfs_getattr(f, temp->ino, &file);
        status = status ? status : s3_upload_reserve(p->r, &p->upload, p->slot.number, file.size);
    }
    if (status != 0)
        return status;
    s3_fields_set_number(record, "part", p->slot.number);
    if (p->slot.layout) {
        s3_fields_set_number(record, "offset", p->slot.off);
        s3_fields_set_number(record, "length", p->slot.len);
    }
    status = s3_record_store(f, temp->ino, record);
    if (status != 0)
        return status;
    p->renaming = true;
    s3_part_name(p->slot.number, name);
    status = pathfs_rename(f, (struct pathfs_name){.dir = temp->dir, .name = temp->name},
                           (struct pathfs_name){.dir = p->upload.dir->node.ino, .name = name}, 0, (struct pathfs_user){0});
    temp->keep = status == 0;
    return status;
}

static void on_slot(struct s3_slot *slot)
{
    struct part *p = container_of(slot, struct part, slot);

    p->slot_ready = true;
    fiber_wake(p->r->f);
}

static int store(struct part *p, uint64_t len)
{
    uint64_t max = p->r->s3->files->upload_max;
    int status;

    if (max && len > max && len != S3_LENGTH_UNKNOWN)
        return S3_TOO_LARGE;
    p->slot.len = len;
    p->slot.ready = on_slot;
    s3_slot_request(p->r->s3, p->upload.id, &p->slot);
    while (!p->slot_ready)
        fiber_wait(p->r->f);
    status = len == S3_LENGTH_UNKNOWN ? 0 : s3_upload_reserve(p->r, &p->upload, p->slot.number, len);
    status = status ? status : write_part(p);
    s3_slot_release(&p->slot, !p->renaming);
    return s3_upload_status(status);
}

/* ---- the request ---- */

/* Unlike Range, the header must have the form bytes=FIRST-LAST, and lie within the object. */
static enum s3_error read_copy_range(struct part *p, uint64_t *ret_len)
{
    const char *header = s3_header(p->r, "x-amz-copy-source-range");
    uint64_t size = s3_object_size(p->source.object), last = 0;
    char *copy, *rest;
    bool good;

    *ret_len = size;
    if (!header)
        return S3_OK;
    rest = copy = tc_strdup(s3_starts_with(header, "bytes=") ? header + strlen("bytes=") : "");
    good = s3_number(strsep(&rest, "-"), &p->source_off) && s3_number(rest, &last) && p->source_off <= last;
    free(copy);
    *ret_len = last + 1 - p->source_off;
    return !good ? S3_BAD_ARGUMENT : last >= size ? S3_BAD_RANGE : S3_OK;
}

static int find_upload(struct s3_request *r, struct part *p)
{
    int status;

    *p = (struct part){.r = r, .object = s3_object_new(r->f)};
    if (!s3_part_number_parse(s3_parameter(r, "partNumber"), &p->slot.number))
        return s3_fail_because(r, S3_BAD_ARGUMENT, "The partNumber must be between 1 and %d.", S3_PARTS_MAX);
    status = s3_upload_find(r, &p->upload);
    p->checksum = s3_checksum_find(s3_field(&p->upload.dir->record, "algorithm"));
    return status;
}

int s3_upload_part(struct s3_request *r)
{
    const struct s3_algorithm *a;
    char etag[S3_ETAG_SIZE];
    struct part p;
    int status = find_upload(r, &p);

    if (status == 0 && s3_body_require(r, p.checksum) != S3_OK)
        return s3_fail_because(r, S3_BAD_REQUEST, "The part has a different kind of checksum than the upload.");
    status = status ? status : store(&p, s3_body_length(r));
    if (status != 0)
        return status;
    s3_add(r, "ETag", s3_object_etag(p.object, etag));
    a = s3_record_algorithm(&p.object->record);
    if (a)
        s3_add(r, a->header, s3_field(&p.object->record, "checksum"));
    return s3_respond(r, 200);
}

/* Clients copy a large object in parts, which must have the same result as CopyObject. */
static int keep_private(struct part *p)
{
    enum s3_acl before, after;
    int status = s3_acl_load(p->r->f, p->upload.dir, &before);

    after = before;
    status = status ? status : s3_source_keep_private(p->r, &p->source, &after);
    return status != 0 || after == before ? status : s3_upload_status(s3_acl_change(p->r->f, p->upload.dir->node.ino, after));
}

int s3_upload_part_copy(struct s3_request *r)
{
    char etag[S3_ETAG_SIZE];
    uint64_t len = 0;
    struct part p;
    int status = find_upload(r, &p);

    status = status ? status : s3_source_open_copy(r, &p.source);
    status = status ? status : (int)read_copy_range(&p, &len);
    status = status ? status : keep_private(&p);
    if (status != 0)
        return status;
    s3_keep_alive(r);
    status = store(&p, len);
    if (status != 0)
        return status;
    s3_xml_root(&r->out, "CopyPartResult");
    s3_xml_time(&r->out, "LastModified", env_realtime(r->f->env));
    s3_xml_text(&r->out, "ETag", s3_object_etag(p.object, etag));
    s3_xml_checksum(r, &p.object->record);
    return s3_respond_xml(r, "CopyPartResult");
}
