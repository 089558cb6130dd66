/* SPDX-License-Identifier: Apache-2.0 */
/*
 * GetObject and HeadObject.
 *
 *   open ──► conditions ──► range ──► the first piece, so that a failure still gets an error status ──► headers ──► the rest
 */
#include <inttypes.h>
#include <stdio.h>

#include "gateway/files/ahead.h"
#include "gateway/http/types.h"
#include "gateway/s3/handlers.h"
#include "gateway/s3/source.h"

#define OVERRIDE "response-"
#define SMALL_MAX (64u << 10) /* an object up to this size is sent together with its headers */

struct getting {
    struct s3_request *r;
    struct s3_source source;
    const struct s3_object *object;
    uint64_t off, len, n_parts;
    bool partial;
    struct ahead ahead;
};

static void getting_fini(void *state)
{
    struct getting *g = state;

    ahead_fini(&g->ahead);
    s3_source_fini(&g->source);
}

/* ---- headers ---- */

static void add_validators(struct getting *g)
{
    char etag[S3_ETAG_SIZE], date[HTTP_DATE_SIZE];

    http_date(g->object->facts.mtime, date);
    s3_add(g->r, "ETag", s3_object_etag(g->object, etag));
    s3_add(g->r, "Last-Modified", date);
}

/* Collects the stored headers, with those that the response- parameters override. */
static void collect_headers(const struct getting *g, struct s3_fields *headers)
{
    const struct s3_fields *record = &g->object->record, *query = &g->r->message.query;

    s3_fields_add(headers, "content-type", type_of(g->r->key));
    for (unsigned i = 0; i < record->n; i++) {
        if (s3_record_is_header(record->items[i].name))
            s3_fields_set(headers, record->items[i].name, record->items[i].value);
    }
    for (unsigned i = 0; i < query->n; i++) {
        if (s3_starts_with(query->items[i].name, OVERRIDE) && !strpbrk(query->items[i].value, "\r\n"))
            s3_fields_set(headers, query->items[i].name + strlen(OVERRIDE), query->items[i].value);
    }
}

/* Sends the headers with the whole content @data or, if that is NULL, starts the stream. */
static void respond(struct getting *g, const char *data)
{
    struct s3_request *r = g->r;
    struct s3_fields headers = {0};
    char text[80];

    r->status = g->partial ? 206 : 200;
    collect_headers(g, &headers);
    add_validators(g);
    for (unsigned i = data ? 1 : 0; i < headers.n; i++)
        s3_add(r, headers.items[i].name, headers.items[i].value);
    s3_add(r, "Accept-Ranges", "bytes");
    s3_add(r, "Content-Security-Policy", "sandbox; default-src 'none'"); /* browsers send the dashboard's cookie to this port, too */
    snprintf(text, sizeof text, "bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64, g->off, g->off + g->len - 1, s3_object_size(g->object));
    s3_add(r, "Content-Range", g->partial ? text : NULL);
    snprintf(text, sizeof text, "%" PRIu64, g->n_parts);
    s3_add(r, "x-amz-mp-parts-count", g->n_parts ? text : NULL);
    if (!g->partial && strcasecmp(s3_field_text(&r->message.headers, "x-amz-checksum-mode"), "ENABLED") == 0)
        s3_add_checksum(r, &g->object->record);
    if (r->x && data)
        exchange_text(r->x, r->status, headers.items[0].value, data, (size_t)g->len);
    else if (r->x)
        exchange_stream(r->x, r->status, g->len);
    s3_fields_fini(&headers);
}

/* Selects the bytes to send. Returns false if the request has been answered instead. */
static bool select_range(struct getting *g)
{
    struct s3_request *r = g->r;
    enum verdict verdict = s3_read_verdict(r, "", g->object);
    const char *range = s3_header(r, "range"), *only = s3_header(r, "if-range"), *part = s3_parameter(r, "partNumber");
    enum range kind;
    uint64_t number = 0;

    g->len = s3_object_size(g->object);
    if (verdict == NOT_MODIFIED) {
        add_validators(g);
        if (r->x)
            exchange_not_modified(r->x, g->len);
        s3_finish(r, 304);
        return false;
    }
    if (s3_failed(r, verdict == FAILED ? S3_PRECONDITION : part && range ? S3_BAD_REQUEST : S3_OK))
        return false;
    if (part) {
        bool found = s3_number(part, &number) && s3_object_part(g->object, number, &g->off, &g->len, &g->n_parts);

        g->partial = g->len > 0;
        return !s3_failed(r, found ? S3_OK : S3_BAD_PART);
    }
    if (only && !s3_object_matches(g->object, only) && http_date_parse(only) != (int64_t)(g->object->facts.mtime / NS_PER_S))
        range = NULL;
    kind = range_parse(range, g->len, &g->off, &g->len);
    g->partial = kind == RANGE_PART;
    return !s3_failed(r, kind == RANGE_NONE ? S3_BAD_RANGE : S3_OK);
}

/* ---- data ---- */

static ssize_t on_read(void *arg, char *buf, size_t max)
{
    struct getting *g = arg;
    ssize_t n = ahead_take(&g->ahead, buf, max);

    g->r->s3->bytes_sent += n > 0 ? (uint64_t)n : 0;
    return n < 0 ? -1 : n;
}

static void on_over(void *arg)
{
    struct getting *g = arg;

    if (!ahead_stop(&g->ahead))
        s3_finish(g->r, g->r->status);
}

static void on_piece(struct ahead *a)
{
    struct getting *g = container_of(a, struct getting, ahead);

    if (g->r->x)
        exchange_go_on(g->r->x);
    else
        s3_finish(g->r, g->r->status);
}

static void on_first_piece(struct ahead *a)
{
    static const struct exchange_ops ops = {.read = on_read, .over = on_over};
    struct getting *g = container_of(a, struct getting, ahead);
    struct s3_request *r = g->r;

    if (s3_failed(r, a->status == -TC_E_NODATA ? S3_CONTENDED : !r->x ? S3_UNAVAILABLE : a->status))
        return;
    if (g->len <= SMALL_MAX && a->coming.len == g->len) {
        respond(g, a->coming.data);
        r->s3->bytes_sent += g->len;
        s3_finish(r, r->status);
        return;
    }
    a->ready = on_piece;
    r->peer_ops = &ops;
    r->peer_arg = g;
    respond(g, NULL);
}

static void on_open(void *arg, int status)
{
    struct getting *g = arg;

    if (s3_failed(g->r, status) || !select_range(g))
        return;
    if (g->len == 0) {
        respond(g, "");
        s3_finish(g->r, g->r->status);
        return;
    }
    g->ahead = (struct ahead){.f = g->r->s3->f, .file = g->source.file, .off = g->off, .end = g->off + g->len, .ready = on_first_piece};
    (void)ahead_take(&g->ahead, NULL, 0);
}

void s3_get_object(struct s3_request *r)
{
    struct getting *g = s3_state(r, sizeof *g, getting_fini);

    g->r = r;
    g->object = &g->source.object;
    s3_source_open(&g->source, r, &r->trail, on_open, g);
}

void s3_head_object(struct s3_request *r)
{
    struct getting g = {.r = r, .object = s3_trail_object(&r->trail)};

    if (!g.object) {
        s3_fail(r, S3_NO_KEY);
    } else if (select_range(&g)) {
        respond(&g, NULL);
        s3_finish(r, r->status);
    }
}
