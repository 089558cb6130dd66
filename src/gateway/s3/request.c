/* SPDX-License-Identifier: Apache-2.0 */
#include "gateway/s3/request.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "gateway/http/access_line.h"
#include "gateway/s3/body.h"

#define KEEPALIVE_AFTER_NS (2 * NS_PER_S)
#define KEEPALIVE_NS (5 * NS_PER_S)
#define XML_TYPE "application/xml"

/* ---- lifetime ---- */

static void on_release(struct env_task *t)
{
    struct s3_request *r = container_of(t, struct s3_request, release);

    if (r->fini)
        r->fini(r->state);
    free(r->state);
    s3_body_free(r->body);
    s3_trail_fini(&r->trail);
    s3_xml_free(r->document);
    s3_signature_fini(&r->signature);
    s3_fields_fini(&r->message.query);
    s3_fields_fini(&r->message.headers);
    bytes_fini(&r->out);
    bytes_fini(&r->unsent);
    user_unref(r->user);
    free(r->bucket);
    free(r->key);
    r->s3->f->n_ops--;
    free(r);
}

static void release_if_unused(struct s3_request *r)
{
    struct env *env = r->s3->f->env;

    if (!r->finished || r->x)
        return;
    s3_count(r->s3, r->operation, r->status, env_now(env) - r->began);
    env_defer(env, &r->release);
}

void s3_finish(struct s3_request *r, unsigned status)
{
    ASSERT(!r->finished);
    r->finished = true;
    r->peer_ops = NULL;
    r->status = r->x || r->status ? status : ACCESS_CLIENT_LEFT;
    env_timer_cancel(r->s3->f->env, &r->keepalive);
    release_if_unused(r);
}

static void on_over(void *op)
{
    struct s3_request *r = op;

    r->x = NULL;
    if (r->peer_ops)
        r->peer_ops->over(r->peer_arg);
    else
        release_if_unused(r);
}

static size_t on_body(void *op, const void *data, size_t len)
{
    struct s3_request *r = op;

    return r->peer_ops ? r->peer_ops->body(r->peer_arg, data, len) : len;
}

static void on_body_end(void *op)
{
    struct s3_request *r = op;

    if (r->peer_ops)
        r->peer_ops->body_end(r->peer_arg);
}

static ssize_t on_read(void *op, char *buf, size_t max)
{
    struct s3_request *r = op;
    size_t n = MIN(max, r->unsent.len - r->unsent_at);

    if (r->peer_ops)
        return r->peer_ops->read(r->peer_arg, buf, max);
    if (n == 0)
        return r->finished ? EXCHANGE_END : 0;
    memcpy(buf, r->unsent.data + r->unsent_at, n);
    r->unsent_at += n;
    return (ssize_t)n;
}

static void on_keepalive(struct env_timer *t)
{
    struct s3_request *r = container_of(t, struct s3_request, keepalive);

    if (!r->x)
        return;
    s3_xml_raw(&r->unsent, r->keeping_alive ? " " : S3_XML_DECLARATION);
    if (!r->keeping_alive) {
        exchange_add(r->x, "Content-Type", XML_TYPE);
        exchange_stream(r->x, 200, EXCHANGE_ANY);
    }
    r->keeping_alive = true;
    exchange_go_on(r->x);
    env_timer_set(r->s3->f->env, t, env_now(r->s3->f->env) + KEEPALIVE_NS);
}

void s3_keep_alive(struct s3_request *r)
{
    env_timer_set(r->s3->f->env, &r->keepalive, env_now(r->s3->f->env) + KEEPALIVE_AFTER_NS);
}

struct s3_request *s3_request_new(struct s3 *s3, struct exchange *x)
{
    static const struct exchange_ops ops = {.body = on_body, .body_end = on_body_end, .read = on_read, .over = on_over};
    struct s3_request *r = tc_calloc(1, sizeof *r);

    *r = (struct s3_request){.s3 = s3, .client = s3->f->client, .x = x, .operation = "other", .began = env_now(s3->f->env),
                             .release.fn = on_release, .keepalive.fn = on_keepalive};
    snprintf(r->id, sizeof r->id, "%016" PRIX64, env_random(s3->f->env));
    s3->f->n_ops++;
    exchange_own(x, &ops, r);
    exchange_add(x, "x-amz-request-id", r->id);
    return r;
}

void *s3_state(struct s3_request *r, size_t size, void (*fini)(void *state))
{
    ASSERT(!r->state);
    r->fini = fini;
    r->state = tc_calloc(1, size);
    return r->state;
}

/* ---- responses ---- */

void s3_add(struct s3_request *r, const char *name, const char *value)
{
    if (r->x && value)
        exchange_add(r->x, name, *value ? value : " "); /* the HTTP library drops a header whose value is empty */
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

void s3_respond(struct s3_request *r, unsigned status)
{
    if (r->x)
        exchange_empty(r->x, status);
    s3_finish(r, status);
}

static void send_document(struct s3_request *r, unsigned status)
{
    if (!r->keeping_alive)
        s3_xml_raw(&r->unsent, S3_XML_DECLARATION);
    bytes_add(&r->unsent, r->out.data, r->out.len);
    bytes_fini(&r->out);
    if (r->x && r->keeping_alive) {
        exchange_go_on(r->x);
    } else if (r->x) {
        exchange_text(r->x, status, XML_TYPE, r->unsent.data, r->unsent.len);
        bytes_fini(&r->unsent);
    }
    s3_finish(r, status);
}

void s3_respond_xml(struct s3_request *r, const char *root)
{
    s3_xml_close(&r->out, root);
    send_document(r, 200);
}

static void write_error(struct bytes *b, const char *code, const char *message, const char *id)
{
    s3_xml_open(b, "Error");
    s3_xml_text(b, "Code", code);
    s3_xml_text(b, "Message", message);
    s3_xml_text(b, "RequestId", id);
    s3_xml_close(b, "Error");
}

static void send_error(struct s3_request *r, int status, const char *message)
{
    const struct s3_error_text *e = s3_error_text(status);

    r->out.len = 0;
    write_error(&r->out, e->code, message, r->id);
    if (r->x && e->status != 501) /* clients probe for features, which is not worth a warning */
        exchange_log_failure(r->x, message);
    send_document(r, e->status);
}

/* The message may quote the request, so it is reduced to printable ASCII. */
void s3_fail_because(struct s3_request *r, int status, const char *fmt, ...)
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
}

void s3_fail(struct s3_request *r, int status)
{
    const struct s3_error_text *e = s3_error_text(status);

    if (status < 0 && e->status >= 500)
        s3_fail_because(r, status, "%s (%s)", e->message, tc_strerror(status));
    else
        send_error(r, status, e->message);
}

bool s3_failed(struct s3_request *r, int status)
{
    if (status != 0)
        s3_fail(r, status);
    return status != 0;
}

void s3_refuse(struct exchange *x, unsigned status, const char *message)
{
    struct bytes b = {0};

    s3_xml_raw(&b, S3_XML_DECLARATION);
    write_error(&b, status == 501 ? "NotImplemented" : "InvalidRequest", message, NULL);
    exchange_text(x, status, XML_TYPE, b.data, b.len);
    bytes_fini(&b);
}
