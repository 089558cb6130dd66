/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The S3 operation PutObject. Whatever can be refused from the headers is refused before the client is told to send the body. The commit
 * (objects/commit.h) renames the file to its key. A key that ends with a slash must have an empty body, and creates a directory.
 *
 *   conditions ──► temporary file ──► body, verified and durable ──► commit
 */
#include "gateway/s3/body.h"
#include "gateway/s3/lifecycle/lifecycle.h"
#include "gateway/s3/objects/commit.h"
#include "gateway/s3/objects/record_cache.h"
#include "gateway/s3/operations/handlers.h"
#include "gateway/s3/operations/post.h"
#include "gateway/s3/operations/tagging.h"
#include "gateway/s3/versions/headers.h"

static int receive_nothing(struct s3_request *r)
{
    int status = s3_body_to_document(r);

    return r->document || status == S3_BAD_XML || status == S3_XML_TOO_LARGE ? S3_DIRECTORY_DATA : status;
}

static int receive_file(struct s3_request *r, struct s3_object *o, struct pathfs_temp **ret_temp)
{
    int status = s3_commit_prepare(r, s3_body_length(r), ret_temp);

    return status ? status : s3_body_to_file(r, &(struct s3_destination){.file = (*ret_temp)->file, .record = &o->record});
}

int s3_put_object(struct s3_request *r)
{
    struct s3_object *o = s3_object_new(r->f);
    struct pathfs_temp *temp = NULL;
    char etag[S3_ETAG_SIZE];
    int status = (int)s3_record_add_headers(&o->record, &r->message.headers);

    status = status ? status : s3_tags_from_header(r);
    status = status ? status : s3_commit_check(r);
    status = status ? status : r->resolved->path.dir ? receive_nothing(r) : receive_file(r, o, &temp);
    status = status ? status : s3_commit(r, temp, o);
    if (status != 0)
        return status;
    s3_add_expiration(r, &o->node);
    s3_add_new_version(r, &o->node);
    s3_add(r, "ETag", s3_object_etag(o, etag));
    s3_add_checksum(r, &o->record);
    return r->post ? s3_post_respond(r, o) : s3_respond(r, 200);
}
