/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The S3 operation CompleteMultipartUpload. It checks the client's list of parts against the stored ones (manifest.h). If they were all
 * written in place, in the upload's single data file (layout.h), that file becomes the object. Otherwise they are copied into a temporary
 * file. The commit (objects/commit.h) renames the file to the key.
 *
 *   upload ──► its parts ──► in place? ──yes──► the data file ─────────────────► commit ──► delete the upload
 *                                └──no──► temporary file ──► copy each part ──────┘
 *
 * The object's record names the upload. A repeated request, or one that loses a race with its own retry, therefore finds the object and
 * gets the same response, even at another gateway or after a crash.
 */
#include "gateway/s3/identify.h"
#include "gateway/s3/lifecycle/lifecycle.h"
#include "gateway/s3/multipart/layout.h"
#include "gateway/s3/multipart/manifest.h"
#include "gateway/s3/multipart/upload.h"
#include "gateway/s3/objects/commit.h"
#include "gateway/s3/objects/record_cache.h"
#include "gateway/s3/objects/transfer.h"
#include "gateway/s3/operations/handlers.h"
#include "gateway/s3/operations/tagging.h"
#include "gateway/s3/versions/headers.h"
#include "gateway/s3/versions/lock.h"

struct completion {
    struct s3_request *r;
    struct s3_upload upload;
    struct s3_manifest *manifest;
    struct s3_object *object;
    const char *tag; /* the field "upload" of the object's record */
};

static int copy_part(struct completion *c, const struct s3_manifest_part *part, const struct s3_destination *to)
{
    struct fiber *f = c->r->f;
    uint64_t off = 0;
    bool in_data_file = s3_field_number(&part->stored->record, "offset", &off);
    char name[S3_PART_NAME_SIZE];
    struct pathfs_reader *reader;
    struct node file;
    int status;

    s3_part_name(part->number, name);
    status = pathfs_lookup(f, 0, c->upload.dir->node.ino, in_data_file ? S3_UPLOAD_DATA : name, &file);
    if (status == 0 && !in_data_file && file.ino != part->stored->node.ino)
        return S3_CONTENDED; /* It was uploaded again. */
    status = status ? status : pathfs_reader_open(f, file.ino, &reader);
    return status ? status : s3_copy_range(c->r, reader, off, s3_part_size(part->stored), to, NULL);
}

static int assemble(struct completion *c, struct pathfs_temp **ret_temp)
{
    int status = s3_commit_prepare(c->r, c->manifest->size, ret_temp);
    uint64_t off = 0;

    for (unsigned i = 0; status == 0 && i < c->manifest->n; i++) {
        uint64_t len = s3_part_size(c->manifest->parts[i].stored);
        size_t mark = fiber_mark(c->r->f);

        status = copy_part(c, &c->manifest->parts[i], &(struct s3_destination){.file = (*ret_temp)->file, .off = off});
        fiber_release(c->r->f, mark);
        c->r->s3->bytes_assembled += status == 0 ? len : 0;
        off += len;
    }
    return status;
}

/* A data file that also holds unlisted parts is not truncated, because the upload must stay intact if the commit fails. */
static int prepare_file(struct completion *c, struct pathfs_temp **ret_temp)
{
    uint64_t dir = c->upload.dir->node.ino;
    struct node data;
    int status;

    if (!c->manifest->in_place || !s3_layout_close(c->r->s3, c->upload.id))
        return assemble(c, ret_temp);
    status = pathfs_lookup(c->r->f, 0, dir, S3_UPLOAD_DATA, &data);
    if (status == 0 && data.size != c->manifest->size)
        return assemble(c, ret_temp);
    return status ? status : pathfs_temp_open(c->r->f, dir, S3_UPLOAD_DATA, data.size, ret_temp);
}

static enum s3_error make_record(struct completion *c, const struct s3_scan *parts)
{
    struct s3_fields *record = &c->object->record;
    uint64_t max = c->r->s3->files->upload_max;
    enum s3_error error = s3_manifest_match(c->manifest, parts->items, parts->n);

    s3_fields_set(record, "upload", c->tag);
    if (error == S3_OK)
        error = s3_manifest_record(c->manifest, &c->upload.dir->record, &c->r->message.headers, record);
    if (error == S3_OK)
        error = s3_record_add_headers(record, &c->upload.dir->record);
    return error == S3_OK && max && c->manifest->size > max ? S3_TOO_LARGE : error;
}

static int complete(struct completion *c)
{
    struct s3_scan *parts = s3_scan_new(c->r->f, (struct s3_scan){.s3 = c->r->s3, .prefix = S3_PART_PREFIX, .max = S3_PARTS_MAX});
    struct pathfs_temp *temp = NULL;
    int status = s3_commit_check(c->r);

    status = status ? status : s3_scan_page(c->r->f, parts, c->upload.dir);
    status = status ? status : (int)make_record(c, parts);
    status = status ? status : s3_acl_load(c->r->f, c->upload.dir, &c->r->acl);
    status = status ? status : s3_lock_from_upload(c->r, &c->upload.dir->record);
    status = status ? status : s3_tags_from_object(c->r, c->upload.dir);
    if (status != 0)
        return status;
    s3_keep_alive(c->r);
    status = prepare_file(c, &temp);
    return status ? status : s3_commit(c->r, temp, c->object);
}

/* Whether the key already holds the result of this request, which then becomes c->object. */
static bool was_completed(struct completion *c)
{
    const struct s3_object *o = s3_resolved_object(c->r->resolved);

    if (!o || strcmp(s3_field_text(&o->record, "upload"), c->tag) != 0)
        return false;
    c->object->node = o->node;
    s3_record_add_content(&c->object->record, &o->record);
    s3_record_confirm(&c->object->record); /* The response describes what was uploaded. */
    return true;
}

static int respond(struct s3_request *r, const struct s3_object *o)
{
    char etag[S3_ETAG_SIZE];

    if (r->tags) /* They have not been loaded if the request is a repetition. */
        s3_add_expiration(r, &o->node);
    s3_add_new_version(r, &o->node);
    s3_xml_root(&r->out, "CompleteMultipartUploadResult");
    s3_xml_text(&r->out, "Location", s3_object_url(r));
    s3_xml_text(&r->out, "Bucket", r->bucket);
    s3_xml_key(&r->out, "Key", r->key, !s3_xml_can_hold(r->key));
    s3_xml_text(&r->out, "ETag", s3_object_etag(o, etag));
    s3_xml_checksum(r, &o->record);
    s3_xml_text(&r->out, "ChecksumType", s3_record_algorithm(&o->record) ? s3_record_checksum_type(&o->record) : NULL);
    return s3_respond_xml(r, "CompleteMultipartUploadResult");
}

static void manifest_fini(struct fiber *f TC_UNUSED, void *manifest)
{
    s3_manifest_fini(manifest);
}

int s3_complete_upload(struct s3_request *r)
{
    struct completion c = {.r = r, .manifest = fiber_alloc(r->f, sizeof *c.manifest, manifest_fini), .object = s3_object_new(r->f)};
    int status = (int)s3_manifest_parse(c.manifest, r->document);
    bool upload_exists;

    if (status != 0)
        return status;
    status = s3_upload_find(r, &c.upload);
    upload_exists = status == 0;
    c.tag = fiber_own(r->f, tc_asprintf("%s %s", c.upload.id, c.manifest->etag));
    if (status == 0 && !was_completed(&c))
        status = complete(&c);
    if (status != 0 && (failure_is_temporary(status) || s3_resolve(r->resolved) != 0 || !was_completed(&c)))
        return s3_upload_status(status);
    if (upload_exists) /* If the upload cannot be deleted now, the sweep will delete it. */
        (void)s3_upload_remove(r->f, r->s3, c.upload.parent, c.upload.id);
    return respond(r, c.object);
}
