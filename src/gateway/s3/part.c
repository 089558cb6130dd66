/* SPDX-License-Identifier: Apache-2.0 */
/*
 * UploadPart and UploadPartCopy.
 *
 *   upload ──► source of a copy ──► hidden file ──► slot in the data file? ──► data, durable ──► record ──► rename to the part's name
 */
#include "gateway/s3/body.h"
#include "gateway/s3/handlers.h"
#include "gateway/s3/layout.h"
#include "gateway/s3/multipart.h"
#include "gateway/s3/pump.h"
#include "gateway/s3/record_cache.h"
#include "gateway/s3/source.h"
#include "gateway/upload/hidden.h"

struct part {
    struct s3_request *r;
    struct s3_upload upload;
    const struct s3_algorithm *checksum;
    struct s3_slot slot;
    struct hidden *hidden;
    uint64_t data_ino; /* referred to */
    struct tc_file *data;
    struct s3_object object;
    bool renaming;

    bool copies;
    struct s3_source source;
    uint64_t source_off;
    struct s3_pump pump;
};

static void part_fini(void *state)
{
    struct part *p = state;

    hidden_drop(p->hidden);
    if (p->data)
        tc_release(p->r->client, p->data);
    if (p->data_ino)
        tc_forget(p->r->client, p->data_ino, 1);
    s3_fields_fini(&p->object.record);
    s3_source_fini(&p->source);
    s3_upload_fini(&p->upload);
}

static bool failed(struct part *p, int status)
{
    if (status != 0)
        s3_slot_release(&p->slot, !p->renaming);
    return s3_failed(p->r, status == -TC_E_NOENT || status == -TC_E_STALE ? S3_NO_UPLOAD : status);
}

/* ---- the part's name ---- */

static void on_named(void *arg, int status)
{
    struct part *p = arg;
    struct s3_request *r = p->r;
    const struct s3_algorithm *a = s3_record_algorithm(&p->object.record);
    char etag[S3_ETAG_SIZE];

    if (failed(p, MIN(status, 0)))
        return;
    s3_slot_release(&p->slot, false);
    s3_object_etag(&p->object, etag);
    if (!p->copies) {
        s3_add(r, "ETag", etag);
        if (a)
            s3_add(r, a->header, s3_field(&p->object.record, "checksum"));
        s3_respond(r, 200);
        return;
    }
    s3_xml_root(&r->out, "CopyPartResult");
    s3_xml_time(&r->out, "LastModified", p->object.facts.mtime);
    s3_xml_text(&r->out, "ETag", etag);
    s3_xml_checksum(r, &p->object.record);
    s3_respond_xml(r, "CopyPartResult");
}

static void on_recorded(void *arg, int status)
{
    struct part *p = arg;
    char name[S3_PART_NAME_SIZE];

    if (failed(p, status))
        return;
    p->renaming = true;
    s3_part_name(p->slot.number, name);
    hidden_move(p->hidden, p->upload.dir.facts.ino, name, on_named);
}

static void on_durable(void *arg, int status)
{
    struct part *p = arg;

    if (failed(p, status))
        return;
    p->object.facts.mtime = env_realtime(p->r->s3->f->env);
    s3_fields_set_number(&p->object.record, "part", p->slot.number);
    if (p->slot.layout) {
        s3_fields_set_number(&p->object.record, "offset", p->slot.off);
        s3_fields_set_number(&p->object.record, "length", p->slot.len);
    }
    s3_record_store(p->r->s3, hidden_ino(p->hidden), &p->object.record, 0, on_recorded, p);
}

/* ---- its data ---- */

static void on_copied(void *arg, int status)
{
    struct part *p = arg;

    if (!failed(p, status))
        s3_source_check(&p->source, on_durable, p);
}

static void write_data(struct part *p, struct tc_file *file)
{
    if (!p->copies) {
        s3_body_to_file(p->r, file, p->slot.off, &p->object.record, on_durable, p);
        return;
    }
    p->pump = (struct s3_pump){.s3 = p->r->s3, .from = p->source.file, .to = file, .from_off = p->source_off, .to_off = p->slot.off,
                               .len = p->slot.len, .record = &p->object.record, .checksum = p->checksum, .done = on_copied, .arg = p};
    s3_pump_start(&p->pump);
}

static void on_data_open(void *arg, int status, const struct tc_entry *entry TC_UNUSED)
{
    struct part *p = arg;

    if (!failed(p, status))
        write_data(p, p->data);
}

static void on_data_found(void *arg, int status, const struct tc_entry *entry)
{
    struct part *p = arg;

    p->data_ino = status == 0 ? entry->ino : 0;
    if (!failed(p, status == 0 && !p->data_ino ? S3_NO_UPLOAD : status))
        (void)tc_open(p->r->client, p->data_ino, TC_OPEN_WRITE, &p->data, on_data_open, p);
}

static void on_hidden(void *arg, int status)
{
    struct part *p = arg;

    if (failed(p, status))
        return;
    if (p->slot.layout)
        (void)tc_lookup(p->r->client, p->upload.dir.facts.ino, S3_UPLOAD_DATA, on_data_found, p);
    else
        write_data(p, hidden_file(p->hidden));
}

static void on_slot(struct s3_slot *slot)
{
    struct part *p = container_of(slot, struct part, slot);

    p->hidden = hidden_new(p->r->s3->f, NULL, p);
    hidden_make(p->hidden, slot->len == S3_LENGTH_UNKNOWN ? 0 : slot->len, on_hidden);
}

static void place(struct part *p, uint64_t len)
{
    uint64_t max = p->r->s3->f->upload_max;

    p->slot.len = len;
    p->slot.ready = on_slot;
    if (!failed(p, max && len > max && len != S3_LENGTH_UNKNOWN ? S3_TOO_LARGE : S3_OK))
        s3_slot_request(p->r->s3, p->upload.id, &p->slot);
}

/* ---- the request ---- */

/* Unlike Range, the header must have the form bytes=FIRST-LAST, and lie within the object. */
static enum s3_error read_copy_range(struct part *p, uint64_t *ret_len)
{
    const char *header = s3_header(p->r, "x-amz-copy-source-range");
    uint64_t size = s3_object_size(&p->source.object), last = 0;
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

static void on_source(void *arg, int status)
{
    struct part *p = arg;
    uint64_t len = 0;

    if (s3_failed(p->r, status) || s3_failed(p->r, (int)read_copy_range(p, &len)))
        return;
    s3_keep_alive(p->r);
    place(p, len);
}

static void on_upload(void *arg, int status)
{
    struct part *p = arg;

    if (failed(p, status))
        return;
    p->checksum = s3_checksum_find(s3_field(&p->upload.dir.record, "algorithm"));
    if (p->copies)
        s3_source_open_copy(&p->source, p->r, on_source, p);
    else if (s3_body_require(p->r, p->checksum) != S3_OK)
        s3_fail_because(p->r, S3_BAD_REQUEST, "The part has a different kind of checksum than the upload.");
    else
        place(p, s3_body_length(p->r));
}

static void start(struct s3_request *r, bool copies)
{
    struct part *p = s3_state(r, sizeof *p, part_fini);

    p->r = r;
    p->copies = copies;
    if (s3_part_number_parse(s3_parameter(r, "partNumber"), &p->slot.number))
        s3_upload_find(&p->upload, r, on_upload, p);
    else
        s3_fail_because(r, S3_BAD_ARGUMENT, "The partNumber must be between 1 and %d.", S3_PARTS_MAX);
}

void s3_upload_part(struct s3_request *r)
{
    start(r, false);
}

void s3_upload_part_copy(struct s3_request *r)
{
    start(r, true);
}
