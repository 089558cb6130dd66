/* SPDX-License-Identifier: Apache-2.0 */
/* Authenticates an upload from a form, and responds to it (post.h). */
#include "gateway/s3/operations/post.h"

#include "gateway/s3/identify.h"
#include "gateway/s3/protocol/post_policy.h"

#define PIECE_MAX 4096    /* bytes read at a time before the file, which bounds `unparsed` */
#define REDIRECT_MAX 8192 /* bytes; with its escapes and the key, it must fit into the response's headers */
/* A browser reads no response before it has sent the whole form. This is the largest upload that Amazon S3 accepts from one. */
#define DISCARD_MAX (UINT64_C(5) << 30)

bool s3_is_post(const struct s3_request *r)
{
    static const char type[] = "multipart/form-data";

    return strcmp(r->message.method, "POST") == 0 && *r->bucket && !*r->key && !s3_parameter(r, "delete") &&
           strncasecmp(s3_field_text(&r->message.headers, "content-type"), type, strlen(type)) == 0;
}

static void post_fini(struct fiber *f TC_UNUSED, void *arg)
{
    struct s3_post *post = arg;

    s3_form_fini(&post->form);
    bytes_fini(&post->unparsed);
}

static enum s3_error read_fields(struct s3_request *r)
{
    struct s3_form *form = &r->post->form;
    enum s3_error error = s3_form_start(form, s3_header(r, "content-type"));
    struct slice piece = {0}, content;

    while (error == S3_OK && form->at == S3_FORM_FIELDS) {
        if (piece.len == 0) {
            const char *data;
            ssize_t n = request_read(r->http, PIECE_MAX, UINT64_MAX, &data);

            if (n <= 0)
                return S3_BAD_FORM;
            piece = slice_of(data, (size_t)n);
        }
        error = s3_form_next(form, &piece, &content);
    }
    bytes_add(&r->post->unparsed, piece.data, piece.len);
    return error;
}

static enum s3_error verify(struct s3_request *r)
{
    const struct s3_fields *fields = &r->post->form.fields;
    enum s3_error error = s3_signature_parse_form(&r->signature, fields);
    struct user *user;

    if (error != S3_OK)
        return error;
    user = login_s3_user(r->s3->login, r->signature.access_key);
    if (!user)
        return S3_UNKNOWN_KEY;
    error = s3_signature_verify_form(&r->signature, fields, hash_s3_secret(user->hash));
    if (error == S3_OK) {
        r->user = user;
        exchange_set_user(r->http->x, user);
        exchange_discard_up_to(r->http->x, DISCARD_MAX);
    }
    return error;
}

static int apply_policy(struct s3_request *r)
{
    char *field = NULL;
    int status = (int)s3_post_policy_apply(&r->post->form, r->bucket, env_realtime(r->f->env) / NS_PER_S, &field);

    if (field)
        (void)s3_fail_because(r, status, "%s %s", s3_error_text(status)->message, field);
    free(field);
    return status;
}

/* Returns "" if the form asks for no redirection. */
static const char *redirect_url(const struct s3_fields *fields)
{
    const char *url = s3_field_text(fields, "success_action_redirect");

    return *url ? url : s3_field_text(fields, "redirect");
}

static bool can_redirect(const char *url)
{
    return !*url || ((strncasecmp(url, "http://", 7) == 0 || strncasecmp(url, "https://", 8) == 0) && strlen(url) <= REDIRECT_MAX);
}

/* The bound lets an upload that cannot fit be refused before it is written. */
static void estimate_size(struct s3_request *r)
{
    struct s3_post *post = r->post;
    uint64_t other = post->form.text_len + post->form.parser.delimiter_len + S3_FORM_TEXT_MAX;

    if (!s3_header(r, "transfer-encoding") && s3_field_number(&r->message.headers, "content-length", &post->body_length))
        post->size_at_least = post->body_length - MIN(post->body_length, other);
}

int s3_post_authenticate(struct s3_request *r)
{
    const struct s3_fields *fields;
    int status;

    r->operation = "PostObject";
    r->post = fiber_alloc(r->f, sizeof *r->post, post_fini);
    fields = &r->post->form.fields;
    status = (int)read_fields(r);
    if (status == 0 && !*s3_field_text(fields, "key"))
        status = S3_FORM_NO_KEY;
    status = status ? status : (int)verify(r);
    status = status ? status : apply_policy(r);
    if (status != 0)
        return status;
    free(r->key);
    r->key = tc_strdup(s3_field(fields, "key"));
    estimate_size(r);
    if (r->post->size_at_least > r->post->form.size_max)
        return S3_ABOVE_RANGE;
    return can_redirect(redirect_url(fields)) ? (int)s3_form_headers(fields, &r->message.headers) : S3_BAD_REDIRECT;
}

int s3_post_respond(struct s3_request *r, const struct s3_object *o)
{
    const struct s3_fields *fields = &r->post->form.fields;
    const char *url = redirect_url(fields), *status = s3_field_text(fields, "success_action_status");
    char etag[S3_ETAG_SIZE];

    exchange_log_target(r->http->x, &r->resolved->path);
    (void)s3_object_etag(o, etag);
    if (*url) {
        s3_add(r, "Location", fiber_own(r->f, s3_form_redirect(url, r->bucket, r->key, etag)));
        return s3_respond(r, 303);
    }
    url = s3_object_url(r);
    s3_add(r, "Location", url);
    if (strcmp(status, "201") != 0)
        return s3_respond(r, strcmp(status, "200") == 0 ? 200 : 204);
    s3_xml_open(&r->out, "PostResponse"); /* It has no namespace on Amazon S3 either. */
    s3_xml_text(&r->out, "Location", url);
    s3_xml_text(&r->out, "Bucket", r->bucket);
    s3_xml_text(&r->out, "Key", r->key);
    s3_xml_text(&r->out, "ETag", etag);
    s3_xml_close(&r->out, "PostResponse");
    return s3_respond_document(r, 201);
}
