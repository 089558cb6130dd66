/* SPDX-License-Identifier: Apache-2.0 */
/* The life of an S3 request, and its XML responses. */
#include "gateway/s3/request.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "gateway/http/access_line.h"
#include "gateway/s3/body.h"
#include "gateway/s3/buckets/cors.h"
#include "gateway/s3/versions/select.h"

#define KEEPALIVE_AFTER_NS (2 * NS_PER_S)
#define VERSIONED_AFTER_NS (20 * NS_PER_S) /* An early status cannot have the version ID. Clients wait for 30 seconds or more. */
#define KEEPALIVE_NS (5 * NS_PER_S)
#define XML_TYPE "application/xml"

/* ---- responses ---- */

void s3_add(struct s3_request *r, const char *name, const char *value)
{
    if (value)
        exchange_add(r->http->x, name, *value ? value : " "); /* the HTTP library drops a header whose value is empty */
}

void s3_add_checksum(struct s3_request *r, const struct s3_fields *record)
{
    const struct s3_algorithm *a = s3_record_algorithm(record);

    if (a) {
        s3_add(r, a->header, s3_field(record, "checksum"));
        s3_add(r, "x-amz-checksum-type", s3_record_checksum_type(record));
    }
}

void s3_xml_checksum(struct s3_request *r, const struct s3_fields *record)
{
    const struct s3_algorithm *a = s3_record_algorithm(record);

    if (a)
        s3_xml_text(&r->out, a->element, s3_field(record, "checksum"));
}

int s3_responded(struct s3_request *r, unsigned status)
{
    ASSERT(!r->status);
    r->status = r->http->over ? ACCESS_CLIENT_LEFT : status;
    env_timer_cancel(r->f->env, &r->keepalive);
    return 0;
}

int s3_respond(struct s3_request *r, unsigned status)
{
    exchange_empty(r->http->x, status);
    return s3_responded(r, status);
}

int s3_respond_document(struct s3_request *r, unsigned status)
{
    struct bytes whole = {0};

    (void)s3_responded(r, status);
    if (r->keeping_alive) {
        (void)request_write(r->http, r->out.data, r->out.len);
        return 0;
    }
    s3_xml_raw(&whole, S3_XML_DECLARATION);
    bytes_add(&whole, r->out.data, r->out.len);
    bytes_fini(&r->out);
    exchange_text(r->http->x, status, XML_TYPE, whole.data, whole.len);
    bytes_fini(&whole);
    return 0;
}

int s3_respond_xml(struct s3_request *r, const char *root)
{
    s3_xml_close(&r->out, root);
    return s3_respond_document(r, 200);
}

/* A client must be able to parse the error, so a name that XML cannot hold is omitted. */
static void write_subject(struct bytes *b, const char *element, const char *name)
{
    if (name && *name && s3_xml_can_hold(name))
        s3_xml_text(b, element, name);
}

/* @r is NULL if the request was refused before it was read. */
static void write_error(struct bytes *b, const char *code, const char *message, const struct s3_request *r)
{
    s3_xml_open(b, "Error");
    s3_xml_text(b, "Code", code);
    s3_xml_text(b, "Message", message);
    if (r) {
        write_subject(b, "Key", r->key);
        write_subject(b, "BucketName", r->bucket);
        write_subject(b, "Resource", r->message.path);
        s3_xml_text(b, "RequestId", r->id);
    }
    s3_xml_close(b, "Error");
}

static void send_error(struct s3_request *r, int status, const char *message)
{
    const struct s3_error_text *e = s3_error_text(status);

    s3_cors_before_error(r, status);
    r->out.len = 0;
    write_error(&r->out, e->code, message, r);
    if (e->status != 501) /* clients probe for features, which is not worth a warning */
        exchange_log_failure(r->http->x, message);
    (void)s3_respond_document(r, e->status);
}

/* The message may quote the request, so it is reduced to printable ASCII. */
int s3_fail_because(struct s3_request *r, int status, const char *fmt, ...)
{
    char message[400];
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(message, sizeof message, fmt, ap);
    va_end(ap);
    for (char *s = message; *s; s++) {
        if ((unsigned char)*s < ' ' || (unsigned char)*s > '~')
            *s = '?';
    }
    send_error(r, status, message);
    return status;
}

static void fail(struct s3_request *r, int status)
{
    const struct s3_error_text *e = s3_error_text(status);

    if (status < 0 && e->status >= 500)
        (void)s3_fail_because(r, status, "%s (%s)", e->message, tc_strerror(status));
    else
        send_error(r, status, e->message);
}

void s3_refuse(struct exchange *x, unsigned status, const char *message)
{
    struct bytes b = {0};

    s3_cors_before_refusal(x);
    s3_xml_raw(&b, S3_XML_DECLARATION);
    write_error(&b, status == 501 ? "NotImplemented" : status == 503 ? "SlowDown" : "InvalidRequest", message, NULL);
    exchange_text(x, status, XML_TYPE, b.data, b.len);
    bytes_fini(&b);
}

/* ---- lifetime ---- */

static void on_keepalive(struct env_timer *t)
{
    struct s3_request *r = container_of(t, struct s3_request, keepalive);
    struct env *env = r->f->env;

    if (!r->keeping_alive) {
        exchange_add(r->http->x, "Content-Type", XML_TYPE);
        exchange_stream(r->http->x, 200, EXCHANGE_ANY);
    }
    request_offer(r->http, r->keeping_alive ? " " : S3_XML_DECLARATION);
    r->keeping_alive = true;
    env_timer_set(env, t, env_now(env) + KEEPALIVE_NS);
}

void s3_keep_alive(struct s3_request *r)
{
    uint64_t delay_ns = s3_key_versioning(r->resolved) ? VERSIONED_AFTER_NS : KEEPALIVE_AFTER_NS;

    env_timer_set(r->f->env, &r->keepalive, env_now(r->f->env) + delay_ns);
}

void s3_request_run(struct s3 *s3, struct request *http, s3_handler_fn *handler)
{
    struct env *env = s3->files->fs.env;
    struct s3_request r = {.s3 = s3, .f = http->f, .http = http, .operation = "other", .began = env_now(env), .keepalive.fn = on_keepalive};
    int status;

    http->detached = true;
    snprintf(r.id, sizeof r.id, "%016" PRIX64, env_random(env));
    s3_add(&r, "x-amz-request-id", r.id);
    s3_cors_vary(http->x);
    status = handler(&r);
    if (!r.status)
        fail(&r, status);
    request_finish(http);
    s3_count(s3, r.operation, r.status, env_now(env) - r.began);
    fiber_release(r.f, 0); /* This may wait for the cluster, so it comes after the end of the response. */
    s3_body_free(r.body);
    s3_xml_free(r.document);
    s3_signature_fini(&r.signature);
    s3_fields_fini(&r.message.query);
    s3_fields_fini(&r.message.headers);
    bytes_fini(&r.out);
    free(r.bucket);
    free(r.key);
}
