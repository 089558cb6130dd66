/* SPDX-License-Identifier: Apache-2.0 */
/*
 * CompleteMultipartUpload.
 *
 *   upload ──► its parts ──► in place? ──yes──► the data file ──────────────► commit ──► delete the upload
 *                                └──no──► hidden file ──► copy each part ──────┘
 *
 * The object's record names the upload. A repeated request, or one that loses a race with its own retry, therefore finds the object and
 * gets the same response, even at another gateway or after a crash.
 */
#include "gateway/s3/commit.h"
#include "gateway/s3/handlers.h"
#include "gateway/s3/layout.h"
#include "gateway/s3/manifest.h"
#include "gateway/s3/multipart.h"
#include "gateway/s3/pump.h"

struct completion {
    struct s3_commit commit;
    struct s3_request *r;
    struct s3_upload upload;
    bool upload_exists;
    struct s3_manifest manifest;
    struct s3_scan scan;
    int status;

    unsigned copied; /* parts */
    uint64_t copied_bytes;
    uint64_t part_ino; /* referred to */
    struct tc_file *part_file;
    struct s3_pump pump;
};

static void close_part(struct completion *c)
{
    if (c->part_file)
        tc_release(c->r->client, TAKE(c->part_file));
    if (c->part_ino)
        tc_forget(c->r->client, c->part_ino, 1);
    c->part_ino = 0;
}

static void completion_fini(void *state)
{
    struct completion *c = state;

    close_part(c);
    s3_commit_fini(&c->commit);
    s3_manifest_fini(&c->manifest);
    s3_scan_fini(&c->scan);
    s3_upload_fini(&c->upload);
}

/* ---- the end ---- */

/* If the upload cannot be deleted now, the sweep will delete it. */
static void respond(void *arg, int status TC_UNUSED)
{
    struct completion *c = arg;
    struct s3_request *r = c->r;
    const struct s3_object *o = &c->commit.object;
    char etag[S3_ETAG_SIZE], *location = tc_asprintf("/%s/%s", r->bucket, r->key);

    s3_xml_root(&r->out, "CompleteMultipartUploadResult");
    s3_xml_key(&r->out, "Location", location, true);
    s3_xml_text(&r->out, "Bucket", r->bucket);
    s3_xml_key(&r->out, "Key", r->key, !s3_xml_can_hold(r->key));
    s3_xml_text(&r->out, "ETag", s3_object_etag(o, etag));
    s3_xml_checksum(r, &o->record);
    s3_xml_text(&r->out, "ChecksumType", s3_record_algorithm(&o->record) ? s3_record_checksum_type(&o->record) : NULL);
    free(location);
    s3_respond_xml(r, "CompleteMultipartUploadResult");
}

static void succeed(struct completion *c)
{
    if (c->upload_exists)
        s3_upload_remove(&c->upload, respond, c);
    else
        respond(c, 0);
}

/* Returns true, and responds, if the key already holds the result of this request. */
static bool was_completed(struct completion *c)
{
    const struct s3_object *o = s3_trail_object(&c->r->trail);
    char *expected = tc_asprintf("%s %s", c->upload.id, c->manifest.etag);
    bool same = o && strcmp(s3_field_text(&o->record, "upload"), expected) == 0;

    free(expected);
    if (same) {
        c->commit.object.facts = o->facts;
        s3_record_add_content(&c->commit.object.record, &o->record);
        succeed(c);
    }
    return same;
}

static void on_checked_again(void *arg, int status)
{
    struct completion *c = arg;

    if (status != 0 || !was_completed(c))
        s3_fail(c->r, c->status);
}

static bool failed(struct completion *c, int status)
{
    if (status == 0)
        return false;
    c->status = status == -TC_E_NOENT || status == -TC_E_STALE ? S3_NO_UPLOAD : status;
    if (failure_is_temporary(status))
        s3_fail(c->r, status);
    else
        s3_trail_follow(&c->r->trail, on_checked_again, c);
    return true;
}

static void on_committed(void *arg, int status)
{
    if (!failed(arg, status))
        succeed(arg);
}

/* ---- copying the parts ---- */

static void copy_next(void *arg, int status);

static const struct s3_object *current_part(const struct completion *c)
{
    return c->manifest.parts[c->copied].stored;
}

static void on_part_copied(void *arg, int status)
{
    struct completion *c = arg;

    c->r->s3->bytes_assembled += c->pump.sink.taken;
    c->copied_bytes += c->pump.len;
    c->copied++;
    close_part(c);
    copy_next(c, status);
}

static void on_part_open(void *arg, int status, const struct tc_entry *entry TC_UNUSED)
{
    struct completion *c = arg;
    uint64_t off = 0;

    if (failed(c, status))
        return;
    c->pump = (struct s3_pump){.s3 = c->r->s3, .from = c->part_file, .to = hidden_file(c->commit.hidden),
                               .from_off = s3_field_number(&current_part(c)->record, "offset", &off) ? off : 0, .to_off = c->copied_bytes,
                               .len = s3_part_size(current_part(c)), .done = on_part_copied, .arg = c};
    s3_pump_start(&c->pump);
}

static void on_part_found(void *arg, int status, const struct tc_entry *entry)
{
    struct completion *c = arg;
    const struct s3_object *part = current_part(c);

    c->part_ino = status == 0 ? entry->ino : 0;
    if (status == 0 && !c->part_ino)
        status = S3_NO_UPLOAD;
    else if (status == 0 && !s3_field(&part->record, "offset") && c->part_ino != part->facts.ino)
        status = S3_CONTENDED; /* it was uploaded again */
    if (!failed(c, status))
        (void)tc_open(c->r->client, c->part_ino, TC_OPEN_READ, &c->part_file, on_part_open, c);
}

static void copy_next(void *arg, int status)
{
    struct completion *c = arg;
    char name[S3_PART_NAME_SIZE];

    if (failed(c, status))
        return;
    if (c->copied == c->manifest.n) {
        s3_commit_start(&c->commit, on_committed);
        return;
    }
    s3_part_name(c->manifest.parts[c->copied].number, name);
    (void)tc_lookup(c->r->client, c->upload.dir.facts.ino, s3_field(&current_part(c)->record, "offset") ? S3_UPLOAD_DATA : name,
                    on_part_found, c);
}

/* ---- using the data file ---- */

static void on_data_open(void *arg, int status)
{
    struct completion *c = arg;

    if (!failed(c, status))
        s3_commit_start(&c->commit, on_committed);
}

/* A data file that also holds unlisted parts is not truncated, because the upload must stay intact if the commit fails. */
static void on_data_found(void *arg, int status, const struct tc_entry *entry)
{
    struct completion *c = arg;

    if (status == 0 && entry->ino)
        tc_forget(c->r->client, entry->ino, 1);
    if (failed(c, status == 0 && !entry->ino ? S3_NO_UPLOAD : status))
        return;
    if (entry->attr.size != c->manifest.size) {
        s3_commit_prepare(&c->commit, c->manifest.size, copy_next);
        return;
    }
    c->commit.hidden = hidden_new(c->r->s3->f, NULL, c);
    hidden_open_in(c->commit.hidden, &c->upload.path, S3_UPLOAD_DATA, c->manifest.size, on_data_open);
}

/* ---- the request ---- */

static enum s3_error make_record(struct completion *c)
{
    struct s3_fields *record = &c->commit.object.record;
    uint64_t max = c->r->s3->f->upload_max;
    enum s3_error error = s3_manifest_match(&c->manifest, c->scan.items, c->scan.n);
    char *upload = tc_asprintf("%s %s", c->upload.id, c->manifest.etag);

    s3_fields_set(record, "upload", upload);
    free(upload);
    if (error == S3_OK)
        error = s3_manifest_record(&c->manifest, &c->upload.dir.record, &c->r->message.headers, record);
    if (error == S3_OK)
        error = s3_record_add_headers(record, &c->upload.dir.record);
    return error == S3_OK && max && c->manifest.size > max ? S3_TOO_LARGE : error;
}

static void on_parts(void *arg, int status)
{
    struct completion *c = arg;

    if (failed(c, status) || failed(c, (int)make_record(c)))
        return;
    s3_keep_alive(c->r);
    if (c->manifest.in_place && s3_layout_close(c->r->s3, c->upload.id))
        (void)tc_lookup(c->r->client, c->upload.dir.facts.ino, S3_UPLOAD_DATA, on_data_found, c);
    else
        s3_commit_prepare(&c->commit, c->manifest.size, copy_next);
}

static void on_upload(void *arg, int status)
{
    struct completion *c = arg;

    c->upload_exists = status == 0;
    if (failed(c, status) || was_completed(c) || failed(c, (int)s3_commit_check(c->r)))
        return;
    c->scan = (struct s3_scan){.s3 = c->r->s3, .prefix = S3_PART_PREFIX, .max = S3_PARTS_MAX, .done = on_parts, .arg = c};
    s3_scan_start(&c->scan, &c->upload.dir);
}

void s3_complete_upload(struct s3_request *r)
{
    struct completion *c = s3_state(r, sizeof *c, completion_fini);

    c->r = c->commit.r = r;
    if (!s3_failed(r, (int)s3_manifest_parse(&c->manifest, r->document)))
        s3_upload_find(&c->upload, r, on_upload, c);
}
