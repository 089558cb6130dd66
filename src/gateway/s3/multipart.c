/* SPDX-License-Identifier: Apache-2.0 */
/* Creating, finding and aborting multipart uploads. */
#include "gateway/s3/multipart.h"

#include <inttypes.h>
#include <stdio.h>

#include "gateway/s3/handlers.h"
#include "gateway/s3/layout.h"
#include "gateway/s3/record_cache.h"

/* ---- names ---- */

void s3_uploads_walk(struct walk *w, struct files *f, bool make, void (*done)(struct walk *w, int status))
{
    static char own_dir[] = PATH_OWN, uploads_dir[] = S3_UPLOADS_DIR;
    static char *const names[] = {own_dir, uploads_dir};

    *w = (struct walk){.f = f, .names = names, .n = ARRAY_SIZE(names), .make = make, .own_mode = 0700, .done = done};
    walk_start(w, NULL);
}

void s3_upload_prefix(uint64_t bucket, char out[S3_UPLOAD_PREFIX_SIZE])
{
    snprintf(out, S3_UPLOAD_PREFIX_SIZE, "%016" PRIx64, bucket);
}

void s3_part_name(unsigned number, char out[S3_PART_NAME_SIZE])
{
    snprintf(out, S3_PART_NAME_SIZE, S3_PART_PREFIX "%05u", number);
}

unsigned s3_part_number(const char *name)
{
    return (unsigned)strtoul(name + strlen(S3_PART_PREFIX), NULL, 10);
}

bool s3_part_number_parse(const char *text, unsigned *ret)
{
    uint64_t number = 0;

    if (!s3_number(text, &number) || number < 1 || number > S3_PARTS_MAX)
        return false;
    *ret = (unsigned)number;
    return true;
}

uint64_t s3_part_size(const struct s3_object *part)
{
    uint64_t len = 0;

    return s3_field_number(&part->record, "length", &len) ? len : part->facts.size;
}

/* ---- an existing upload ---- */

static void on_record(void *arg, int status)
{
    struct s3_upload *u = arg;
    char *key = s3_url_encode(u->r->key, true);

    if (status == -TC_E_NOENT || status == -TC_E_STALE || (status == 0 && strcmp(s3_field_text(&u->dir.record, "key"), key) != 0))
        status = S3_NO_UPLOAD;
    free(key);
    u->done(u->arg, status);
}

static void on_found(void *arg, int status, const struct tc_entry *entry)
{
    struct s3_upload *u = arg;

    if (status == 0 && entry->ino)
        u->dir.facts = facts_of(&entry->attr);
    if (status < 0 || !s3_record_load(u->r->s3, &u->dir, on_record, u))
        on_record(u, status);
}

static void on_parent(struct walk *w, int status)
{
    struct s3_upload *u = container_of(w, struct s3_upload, parent);

    if (status < 0)
        on_record(u, status);
    else
        (void)tc_lookup(w->f->client, w->facts.ino, u->id, on_found, u);
}

void s3_upload_find(struct s3_upload *u, struct s3_request *r, s3_done_fn *done, void *arg)
{
    char prefix[S3_UPLOAD_PREFIX_SIZE];

    *u = (struct s3_upload){.r = r, .id = s3_parameter(r, "uploadId"), .done = done, .arg = arg};
    s3_upload_prefix(r->trail.steps[1].ino, prefix);
    if (strlen(u->id) != S3_UPLOAD_ID_SIZE - 1 || u->id[strspn(u->id, "0123456789abcdef")] || !s3_starts_with(u->id, prefix)) {
        done(arg, S3_NO_UPLOAD);
        return;
    }
    path_add(&u->path, PATH_OWN);
    path_add(&u->path, S3_UPLOADS_DIR);
    path_add(&u->path, u->id);
    s3_uploads_walk(&u->parent, r->s3->f, false, on_parent);
}

static void on_discarded(struct discard *d, int status)
{
    struct s3_upload *u = container_of(d, struct s3_upload, discard);

    u->done(u->arg, status == -TC_E_NOENT ? S3_NO_UPLOAD : status);
}

void s3_upload_remove(struct s3_upload *u, s3_done_fn *done, void *arg)
{
    u->done = done;
    u->arg = arg;
    u->discard = (struct discard){.f = u->r->s3->f, .dir = u->parent.facts.ino, .name = u->id, .done = on_discarded};
    s3_layout_forget(u->r->s3, u->id);
    discard_start(&u->discard);
}

void s3_upload_fini(struct s3_upload *u)
{
    if (u->dir.facts.ino)
        tc_forget(u->r->client, u->dir.facts.ino, 1);
    s3_fields_fini(&u->dir.record);
    walk_drop(&u->parent);
    path_fini(&u->path);
}

/* ---- AbortMultipartUpload ---- */

static void upload_fini(void *state)
{
    s3_upload_fini(state);
}

static void on_aborted(void *arg, int status)
{
    if (!s3_failed(arg, status))
        s3_respond(arg, 204);
}

static void on_abort_found(void *arg, int status)
{
    struct s3_upload *u = arg;

    if (!s3_failed(u->r, status))
        s3_upload_remove(u, on_aborted, u->r);
}

void s3_abort_upload(struct s3_request *r)
{
    struct s3_upload *u = s3_state(r, sizeof *u, upload_fini);

    s3_upload_find(u, r, on_abort_found, u);
}

/* ---- CreateMultipartUpload: the directory, the data file, and last the record, without which there is no upload ---- */

struct creation {
    struct s3_upload upload;
    char id[S3_UPLOAD_ID_SIZE];
};

static void on_created(void *arg, int status)
{
    struct creation *c = arg;
    struct s3_request *r = c->upload.r;

    if (s3_failed(r, status))
        return;
    s3_layout_new(r->s3, c->id);
    s3_add(r, "x-amz-checksum-algorithm", s3_field(&c->upload.dir.record, "algorithm"));
    s3_add(r, "x-amz-checksum-type", s3_field(&c->upload.dir.record, "checksum-type"));
    s3_xml_root(&r->out, "InitiateMultipartUploadResult");
    s3_xml_text(&r->out, "Bucket", r->bucket);
    s3_xml_key(&r->out, "Key", r->key, !s3_xml_can_hold(r->key));
    s3_xml_text(&r->out, "UploadId", c->id);
    s3_respond_xml(r, "InitiateMultipartUploadResult");
}

static void on_data_made(void *arg, int status, const struct tc_entry *entry)
{
    struct s3_upload *u = arg;

    if (s3_failed(u->r, status))
        return;
    tc_forget(u->r->client, entry->ino, 1);
    s3_record_store(u->r->s3, u->dir.facts.ino, &u->dir.record, 0, on_created, u);
}

static void on_dir_made(void *arg, int status, const struct tc_entry *entry)
{
    struct s3_upload *u = arg;

    if (s3_failed(u->r, status))
        return;
    u->dir.facts = facts_of(&entry->attr);
    (void)tc_make(u->r->client, entry->ino, S3_UPLOAD_DATA, S_IFREG | 0600, 0, NULL, &(struct tc_cred){0}, true, on_data_made, u);
}

static void on_parent_made(struct walk *w, int status)
{
    struct s3_upload *u = container_of(w, struct s3_upload, parent);

    if (!s3_failed(u->r, status))
        (void)tc_make(u->r->client, w->facts.ino, u->id, S_IFDIR | 0700, 0, NULL, &(struct tc_cred){0}, true, on_dir_made, u);
}

/* Only CRCs can be combined into a checksum of the whole object, and S3 has no composite form of CRC64NVME. */
static enum s3_error read_checksum_type(const struct s3_request *r, struct s3_fields *record)
{
    const struct s3_algorithm *a = s3_checksum_find(s3_header(r, "x-amz-checksum-algorithm"));
    const char *type = s3_header(r, "x-amz-checksum-type");

    if (!a)
        return type ? S3_BAD_REQUEST : S3_OK;
    if (!type)
        type = strcmp(a->name, "CRC64NVME") == 0 ? "FULL_OBJECT" : "COMPOSITE";
    s3_fields_add(record, "algorithm", a->name);
    s3_fields_add(record, "checksum-type", type);
    return strcmp(type, "COMPOSITE") == 0 || (strcmp(type, "FULL_OBJECT") == 0 && !a->digest) ? S3_OK : S3_BAD_REQUEST;
}

void s3_create_upload(struct s3_request *r)
{
    struct creation *c = s3_state(r, sizeof *c, upload_fini);
    struct s3_fields *record = &c->upload.dir.record;
    struct env *env = r->s3->f->env;
    char *key = s3_url_encode(r->key, true);

    c->upload = (struct s3_upload){.r = r, .id = c->id};
    s3_fields_add(record, "key", key);
    s3_fields_add(record, "user", r->user->name);
    free(key);
    if (s3_failed(r, (int)(r->trail.path.dir ? S3_DIRECTORY_DATA : s3_trail_obstacle(&r->trail))) ||
        s3_failed(r, (int)read_checksum_type(r, record)) || s3_failed(r, (int)s3_record_add_headers(record, &r->message.headers)))
        return;
    s3_upload_prefix(r->trail.steps[1].ino, c->id);
    snprintf(c->id + S3_UPLOAD_PREFIX_SIZE - 1, sizeof c->id - S3_UPLOAD_PREFIX_SIZE + 1, "%016" PRIx64 "%016" PRIx64, env_realtime(env),
             env_random(env));
    s3_scratch_prepare(r->s3);
    s3_uploads_walk(&c->upload.parent, r->s3->f, true, on_parent_made);
}
