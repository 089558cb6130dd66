/* SPDX-License-Identifier: Apache-2.0 */
/* Creating, finding and aborting multipart uploads. */
#include "gateway/s3/multipart/upload.h"

#include <inttypes.h>
#include <stdio.h>

#include "gateway/s3/buckets/public.h"
#include "gateway/s3/lifecycle/lifecycle.h"
#include "gateway/s3/multipart/layout.h"
#include "gateway/s3/objects/commit.h"
#include "gateway/s3/objects/record_cache.h"
#include "gateway/s3/objects/tags.h"
#include "gateway/s3/operations/handlers.h"
#include "gateway/s3/operations/tagging.h"
#include "gateway/s3/rights.h"
#include "gateway/s3/versions/lock.h"
#include "gateway/s3/versions/select.h"
#include "gateway/upload/reservation.h"
#include "pathfs/remove.h"
#include "pathfs/resolve.h"

/* ---- names ---- */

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

    return s3_field_number(&part->record, "length", &len) ? len : part->node.size;
}

/* ---- an existing upload ---- */

int s3_upload_find(struct s3_request *r, struct s3_upload *out)
{
    const char *id = s3_parameter(r, "uploadId"), *key = fiber_own(r->f, s3_url_encode(r->key, true));
    char prefix[S3_UPLOAD_PREFIX_SIZE];
    struct node parent;
    int status;

    *out = (struct s3_upload){.id = id, .dir = s3_object_new(r->f)};
    s3_upload_prefix(r->resolved->steps[1].ino, prefix);
    if (strlen(id) != S3_UPLOAD_ID_SIZE - 1 || id[strspn(id, "0123456789abcdef")] || !s3_starts_with(id, prefix))
        return S3_NO_UPLOAD;
    status = pathfs_private_dir(r->f, S3_UPLOADS_DIR, false, &parent);
    out->parent = parent.ino;
    status = status ? status : pathfs_lookup(r->f, 0, parent.ino, id, &out->dir->node);
    status = status ? status : s3_record_load(r->f, r->s3, out->dir);
    if (status != 0)
        return s3_upload_status(status);
    return strcmp(s3_field_text(&out->dir->record, "key"), key) != 0 ? S3_NO_UPLOAD : (int)s3_may_use_upload(r, &out->dir->record);
}

int s3_upload_reserve(struct s3_request *r, const struct s3_upload *upload, unsigned number, uint64_t bytes)
{
    const struct s3_resolved *t = r->resolved;
    const struct s3_object *replaced = s3_key_versioning(t) == VERSIONING_ENABLED ? NULL : s3_resolved_object(t);
    struct reservation res = {.dir = S3_UPLOADS_DIR, .id = upload->id, .holder = upload->dir->node.ino,
                              .target = fiber_own(r->f, tc_asprintf("%.*s/%s", S3_UPLOAD_PREFIX_SIZE - 1, upload->id, r->key)),
                              .replaced = replaced ? replaced->node : (struct node){0}};
    int status = -TC_E_CHANGED;

    for (unsigned depth = MIN(t->n_steps, t->path.n); status == -TC_E_CHANGED && depth > 1; depth--) {
        res.parent = t->steps[depth - 1].ino;
        status = S_ISDIR(t->steps[depth - 1].mode) ? reservation_add(r->f, &res, number, bytes) : -TC_E_CHANGED;
    }
    if (status == -TC_E_DQUOT)
        return s3_fail_because(r, S3_QUOTA, "The quota has no space left for this and the other unfinished uploads; abort some of them, "
                               "delete objects, or raise the quota.");
    return status == -TC_E_CHANGED ? S3_NO_BUCKET : status;
}

int s3_upload_remove(struct fiber *f, struct s3 *s3, uint64_t parent, const char *id)
{
    const struct reservation_list *reserved;
    struct node dir;
    int status;

    s3_layout_forget(s3, id);
    status = pathfs_lookup(f, 0, parent, id, &dir);
    if (status != 0)
        return s3_upload_status(status);
    reserved = reservation_find(f, S3_UPLOADS_DIR, id, dir.ino);
    status = pathfs_remove(f, (struct pathfs_name){.dir = parent, .name = id}, (struct pathfs_user){0}, NULL);
    if (status == 0)
        reservation_release(f, reserved);
    return s3_upload_status(status);
}

int s3_abort_upload(struct s3_request *r)
{
    struct s3_upload upload;
    int status = s3_upload_find(r, &upload);

    status = status ? status : s3_upload_remove(r->f, r->s3, upload.parent, upload.id);
    return status ? status : s3_respond(r, 204);
}

/* ---- CreateMultipartUpload ---- */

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
    return strcmp(type, "COMPOSITE") == 0 || (strcmp(type, "FULL_OBJECT") == 0 && a->kind == S3_KIND_CRC) ? S3_OK : S3_BAD_REQUEST;
}

/* The record comes last, because there is no upload without it. An upload counts as one file towards a quota. */
static int create_files(struct s3_request *r, const char *id, struct s3_fields *record, struct node *out)
{
    struct fiber *f = r->f;
    struct node parent;
    int status = pathfs_private_dir(f, S3_UPLOADS_DIR, true, &parent);

    status = status ? status : pathfs_make(f, parent.ino, id, S_IFDIR | 0700, NULL, (struct tc_cred){0}, out);
    if (status != 0)
        return status;
    status = s3_upload_reserve(r, &(struct s3_upload){.id = id, .dir = &(struct s3_object){.node = *out}}, 0, 0);
    if (status != 0) {
        (void)s3_upload_remove(f, r->s3, parent.ino, id); /* After a failure, the sweep deletes it. */
        return status;
    }
    status = pathfs_make(f, out->ino, S3_UPLOAD_DATA, S_IFREG | 0600, NULL, (struct tc_cred){0}, NULL);
    status = status ? status : s3_tags_store(f, &(struct s3_object){.node = *out}, r->tags);
    status = status ? status : s3_acl_prepare(f, out->ino, r->acl, record);
    return status ? status : s3_record_store(f, out->ino, record);
}

int s3_create_upload(struct s3_request *r)
{
    struct s3_fields *record = &s3_object_new(r->f)->record;
    struct env *env = r->f->env;
    char id[S3_UPLOAD_ID_SIZE];
    struct node dir;
    int status = r->resolved->path.dir ? S3_DIRECTORY_DATA : s3_commit_check_name(r);

    s3_fields_add(record, "key", fiber_own(r->f, s3_url_encode(r->key, true)));
    s3_fields_add(record, "user", r->user->name);
    status = status ? status : s3_tags_from_header(r);
    status = status ? status : s3_lock_to_upload(r, record);
    status = status ? status : (int)read_checksum_type(r, record);
    status = status ? status : (int)s3_record_add_headers(record, &r->message.headers);
    if (status != 0)
        return status;
    s3_upload_prefix(r->resolved->steps[1].ino, id);
    snprintf(id + S3_UPLOAD_PREFIX_SIZE - 1, sizeof id - S3_UPLOAD_PREFIX_SIZE + 1, "%016" PRIx64 "%016" PRIx64, env_realtime(env),
             env_random(env));
    s3_scratch_prepare(r->s3);
    status = create_files(r, id, record, &dir);
    status = status ? status : s3_public_enable_object_acls(r);
    if (status != 0)
        return status;
    s3_layout_new(r->s3, id);
    s3_add_abort_date(r, &dir);
    s3_add(r, "x-amz-checksum-algorithm", s3_field(record, "algorithm"));
    s3_add(r, "x-amz-checksum-type", s3_field(record, "checksum-type"));
    s3_xml_root(&r->out, "InitiateMultipartUploadResult");
    s3_xml_text(&r->out, "Bucket", r->bucket);
    s3_xml_key(&r->out, "Key", r->key, !s3_xml_can_hold(r->key));
    s3_xml_text(&r->out, "UploadId", id);
    return s3_respond_xml(r, "InitiateMultipartUploadResult");
}
