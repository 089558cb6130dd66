/* SPDX-License-Identifier: Apache-2.0 */
/*
 * PutObject. Whatever can be refused is refused before the client is told to send the body.
 *
 *   conditions ──► hidden file ──► body, verified and durable ──► commit
 */
#include "gateway/s3/body.h"
#include "gateway/s3/commit.h"
#include "gateway/s3/handlers.h"

static void put_fini(void *state)
{
    s3_commit_fini(state);
}

static void on_committed(void *arg, int status)
{
    struct s3_commit *c = arg;
    char etag[S3_ETAG_SIZE];

    if (s3_failed(c->r, status))
        return;
    s3_add(c->r, "ETag", s3_object_etag(&c->object, etag));
    s3_add_checksum(c->r, &c->object.record);
    s3_respond(c->r, 200);
}

static void on_received(void *arg, int status)
{
    struct s3_commit *c = arg;

    if (!s3_failed(c->r, status))
        s3_commit_start(c, on_committed);
}

static void on_prepared(void *arg, int status)
{
    struct s3_commit *c = arg;

    if (!s3_failed(c->r, status))
        s3_body_to_file(c->r, hidden_file(c->hidden), 0, &c->object.record, on_received, c);
}

static void on_directory_body(void *arg, int status)
{
    struct s3_commit *c = arg;

    on_received(c, c->r->document || status == S3_BAD_XML || status == S3_XML_TOO_LARGE ? S3_DIRECTORY_DATA : status);
}

void s3_put_object(struct s3_request *r)
{
    struct s3_commit *c = s3_state(r, sizeof *c, put_fini);

    c->r = r;
    if (s3_failed(r, (int)s3_record_add_headers(&c->object.record, &r->message.headers)) || s3_failed(r, (int)s3_commit_check(r)))
        return;
    if (r->trail.path.dir)
        s3_body_to_document(r, on_directory_body, c);
    else
        s3_commit_prepare(c, s3_body_length(r), on_prepared);
}
