/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The S3 operation CopyObject. The copy shares the blocks of its source (a "clone", PROTOCOL 16), unless that is not possible or a new
 * checksum has to be computed. Its S3 metadata (the "record") has the headers of the source or, with the directive REPLACE, those of the
 * request. The commit (objects/commit.h) renames it to its key.
 *
 *   source ──► temporary file ──► clone ──► copy, unless there is a clone of the unchanged source ──► commit
 *      └── onto itself ──► replace only the record, unless the bucket is versioned
 */
#include "gateway/s3/buckets/modes.h"
#include "gateway/s3/buckets/public.h"
#include "gateway/s3/lifecycle/lifecycle.h"
#include "gateway/s3/objects/commit.h"
#include "gateway/s3/objects/record_cache.h"
#include "gateway/s3/objects/source.h"
#include "gateway/s3/objects/transfer.h"
#include "gateway/s3/objects/verify.h"
#include "gateway/s3/operations/handlers.h"
#include "gateway/s3/operations/tagging.h"
#include "gateway/s3/rights.h"
#include "gateway/s3/versions/headers.h"
#include "pathfs/copy.h"

/* The directories that are missing will inherit the class of this one. */
static uint64_t nearest_directory(const struct s3_resolved *t)
{
    return t->steps[MIN(t->n_steps, t->path.n) - 1].ino;
}

/* The data has to be read if the request asks for a checksum that the source lacks. */
static int copy_data(struct s3_request *r, const struct s3_source *from, struct tc_file *to, struct s3_object *o,
                     const struct s3_algorithm *checksum)
{
    uint64_t size = s3_object_size(from->object);

    if (size > 0 && checksum == s3_record_algorithm(&from->object->record) &&
        pathfs_may_clone(r->f, nearest_directory(from->at), nearest_directory(r->resolved), size)) {
        int status = PATHFS_CALL(r->f, tc_clone, to, from->reader->file, 0, size, pathfs_on_write);

        /* The clone is at most @size bytes long, so a copy overwrites all of it. */
        status = status ? status : pathfs_reader_check(from->reader);
        if (status != -TC_E_OPNOTSUPP && status != -TC_E_CHANGED) {
            s3_record_add_content(&o->record, &from->object->record);
            return status;
        }
    }
    return s3_copy_range(r, from->reader, 0, size, &(struct s3_destination){.file = to, .record = &o->record}, checksum);
}

static int replace_record(struct s3_request *r, const struct s3_object *from, struct s3_object *o)
{
    int status = s3_acl_prepare(r->f, from->node.ino, r->acl, &o->record);
    enum s3_acl acl = S3_ACL_NONE;

    o->node = from->node;
    status = status ? status : s3_acl_load(r->f, o, &acl); /* Without public-read, an earlier private counts again. */
    if (status == 0 && (r->acl == S3_ACL_PRIVATE || acl == S3_ACL_PRIVATE))
        status = s3_modes_close(r->resolved, from->node.ino);
    status = status ? status : s3_modes_record(r->resolved, &o->record);
    s3_record_add_content(&o->record, &from->record);
    s3_record_stamp(&o->record, &o->node);
    status = status ? status : s3_record_store(r->f, o->node.ino, &o->record);
    status = status ? status : s3_public_enable_object_acls(r);
    return status == 0 && r->acl == S3_ACL_PUBLIC ? s3_modes_reopen(r->resolved, o->node.ino) : status;
}

static bool replaces_tags(const struct s3_request *r)
{
    return strcmp(s3_field_text(&r->message.headers, "x-amz-tagging-directive"), "REPLACE") == 0;
}

static int choose_tags(struct s3_request *r, const struct s3_object *from)
{
    const char *directive = s3_header(r, "x-amz-tagging-directive");
    int status;

    if (directive && *directive && !replaces_tags(r) && strcmp(directive, "COPY") != 0)
        return s3_fail_because(r, S3_BAD_ARGUMENT, "The header x-amz-tagging-directive must be COPY or REPLACE.");
    status = replaces_tags(r) ? s3_tags_from_header(r) : s3_tags_from_object(r, from);
    return pathfs_is_gone(status) ? S3_CONTENDED : status;
}

/*
 * Only a new file can get a record and tags atomically, or be refused by a lock before its ACL has changed. Clients also copy an object
 * onto itself to postpone its expiry.
 */
static bool needs_new_file(struct s3_request *r)
{
    const struct s3_configuration *lifecycle;

    if (s3_key_versioning(r->resolved) || r->resolved->last.node.version || r->resolved->last.node.lock)
        return true;
    return replaces_tags(r) || s3_lifecycle_get(r->f, r->s3, S3_BUCKET_OF(r->resolved), &lifecycle) != 0 || lifecycle;
}

/* A file from a mount has no ETag, without which the headers that it gets here could not outlive a rollback or a clone. */
static int ensure_etag(struct s3_request *r, const struct s3_source *from, const struct s3_object *o)
{
    for (unsigned i = 0; i < o->record.n; i++) {
        if (s3_record_is_header(o->record.items[i].name))
            return s3_compute_etag(r->f, r->s3, from->object);
    }
    return 0;
}

static int copy(struct s3_request *r, const struct s3_source *from, struct s3_object *o, bool replaces_headers)
{
    const struct s3_algorithm *asked = s3_checksum_find(s3_header(r, "x-amz-checksum-algorithm"));
    const struct s3_algorithm *present = s3_record_algorithm(&from->object->record), *checksum = asked ? asked : present;
    bool in_place = from->is_target && from->object->node.nlink == 1; /* Another hard link is another object, and keeps its record. */
    bool restores = from->at->version && s3_key_versioning(from->at);
    struct pathfs_temp *temp = NULL;
    int status = (int)s3_record_add_headers(&o->record, replaces_headers ? &r->message.headers : &from->object->record);

    if (status != 0 || (from->is_target && !replaces_headers && !asked && !restores))
        return status ? status : S3_COPY_TO_ITSELF;
    if (r->resolved->path.dir)
        return s3_object_size(from->object) > 0 ? S3_DIRECTORY_DATA : s3_commit(r, NULL, o);
    status = from->is_target ? s3_public_keep_withheld(from->at, from->object, &o->record) : 0;
    status = status || checksum != present ? status : ensure_etag(r, from, o);
    if (status != 0)
        return status;
    if (in_place && checksum == present && !s3_header(r, "if-match") && !s3_header(r, "if-none-match") && !needs_new_file(r))
        return replace_record(r, from->object, o);
    s3_keep_alive(r);
    status = s3_commit_prepare(r, s3_object_size(from->object), &temp);
    status = status ? status : copy_data(r, from, temp->file, o, checksum);
    return status ? status : s3_commit(r, temp, o);
}

int s3_copy_object(struct s3_request *r)
{
    const char *directive = s3_field_text(&r->message.headers, "x-amz-metadata-directive");
    bool replaces_headers = strcmp(directive, "REPLACE") == 0;
    struct s3_object *o = s3_object_new(r->f);
    char etag[S3_ETAG_SIZE];
    struct s3_source from;
    struct node now;
    int status;

    if (*directive && !replaces_headers && strcmp(directive, "COPY") != 0)
        return s3_fail_because(r, S3_BAD_ARGUMENT, "The header x-amz-metadata-directive must be COPY or REPLACE.");
    status = s3_commit_check(r);
    status = status ? status : s3_source_open_copy(r, &from);
    status = status ? status : s3_source_keep_private(r, &from, &r->acl);
    status = status ? status : choose_tags(r, from.object);
    status = status ? status : s3_may_set_attributes(r); /* before the data is copied */
    status = status ? status : copy(r, &from, o, replaces_headers);
    if (status != 0)
        return status;
    s3_add_new_version(r, &o->node);
    /* A clone of a file without an MD5 has none either, and its ETag then depends on its final attributes. */
    if (pathfs_getattr(r->f, o->node.ino, &now) == 0 && now.version == o->node.version)
        o->node = now;
    s3_add_expiration(r, &o->node);
    s3_xml_root(&r->out, "CopyObjectResult");
    s3_xml_time(&r->out, "LastModified", o->node.mtime);
    s3_xml_text(&r->out, "ETag", s3_object_etag(o, etag));
    s3_xml_checksum(r, &o->record);
    return s3_respond_xml(r, "CopyObjectResult");
}
