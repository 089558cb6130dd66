/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The S3 operations GetObject and HeadObject, with preconditions, a byte range or ?partNumber, the stored headers and their response-
 * overrides, and the checksum on request.
 *
 *   open ──► conditions ──► range ──► the first piece, so that a failure still gets an error status ──► headers ──► the rest
 *               ▲                         │ the file has been written since the open
 *               └─────────────────────────┘
 */
#include <inttypes.h>
#include <stdio.h>

#include "gateway/http/types.h"
#include "gateway/s3/buckets/public.h"
#include "gateway/s3/objects/source.h"
#include "gateway/s3/operations/handlers.h"
#include "gateway/s3/operations/tagging.h"
#include "gateway/s3/versions/headers.h"
#include "gateway/s3/versions/lock.h"

#define OVERRIDE "response-"
#define SMALL_MAX (64u << 10) /* an object up to this size is sent together with its headers */

struct getting {
    struct s3_request *r;
    const struct s3_object *object;
    uint64_t off, len, part, n_parts;
    bool partial;
};

/* ---- headers ---- */

static void add_validators(struct getting *g)
{
    char etag[S3_ETAG_SIZE], date[HTTP_DATE_SIZE];

    http_date(g->object->node.mtime, date);
    s3_add(g->r, "ETag", s3_object_etag(g->object, etag));
    s3_add(g->r, "Last-Modified", date);
    s3_add_version(g->r, &g->object->node);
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

/* Clients compare the checksum with the body, so a part gets its own, and a range gets none. */
static void add_checksum(const struct getting *g)
{
    const struct s3_fields *record = &g->object->record;
    char checksum[S3_SUM_TEXT_SIZE];

    if (g->n_parts == 0 && !g->partial) {
        s3_add_checksum(g->r, record);
    } else if (g->n_parts > 0 && s3_record_part_checksum(record, g->part, checksum)) {
        s3_add(g->r, s3_record_algorithm(record)->header, checksum);
        s3_add(g->r, "x-amz-checksum-type", s3_record_checksum_type(record));
    }
}

/* A cache renews its copy from these headers (RFC 9110, 15.4.5). */
static int respond_not_modified(struct getting *g)
{
    struct s3_fields headers = {0};

    collect_headers(g, &headers);
    add_validators(g);
    s3_add(g->r, "Cache-Control", s3_field(&headers, "cache-control"));
    s3_add(g->r, "Expires", s3_field(&headers, "expires"));
    s3_fields_fini(&headers);
    exchange_not_modified(g->r->http->x, g->len);
    return s3_responded(g->r, 304);
}

/* Sends the headers with the whole content @data or, if that is NULL, starts the stream. */
static int respond(struct getting *g, const char *data)
{
    struct s3_request *r = g->r;
    struct s3_fields headers = {0};
    unsigned status = g->partial ? 206 : 200;
    char text[80];

    collect_headers(g, &headers);
    add_validators(g);
    for (unsigned i = data ? 1 : 0; i < headers.n; i++)
        s3_add(r, headers.items[i].name, headers.items[i].value);
    s3_add_lock_headers(r, &g->object->node);
    s3_add(r, "Accept-Ranges", "bytes");
    if (!host_in(r->s3->script_hosts, s3_field_text(&r->message.headers, "host")))
        s3_add(r, "Content-Security-Policy", type_policy(headers.items[0].value, true));
    snprintf(text, sizeof text, "bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64, g->off, g->off + g->len - 1, s3_object_size(g->object));
    s3_add(r, "Content-Range", g->partial ? text : NULL);
    snprintf(text, sizeof text, "%" PRIu64, g->n_parts);
    s3_add(r, "x-amz-mp-parts-count", g->n_parts ? text : NULL);
    if (strcasecmp(s3_field_text(&r->message.headers, "x-amz-checksum-mode"), "ENABLED") == 0)
        add_checksum(g);
    if (data)
        exchange_text(r->http->x, status, headers.items[0].value, data, (size_t)g->len);
    else
        exchange_stream(r->http->x, status, g->len);
    s3_fields_fini(&headers);
    return s3_responded(r, status);
}

/* Evaluates the conditions, which may respond with 304, and selects the bytes to send. */
static int select_range(struct getting *g)
{
    struct s3_request *r = g->r;
    enum verdict verdict = s3_read_verdict(r, "", g->object);
    const char *range = s3_header(r, "range"), *only = s3_header(r, "if-range"), *part = s3_parameter(r, "partNumber");
    enum range kind;

    g->len = s3_object_size(g->object);
    if (verdict == NOT_MODIFIED)
        return respond_not_modified(g);
    if (verdict == FAILED || (part && range))
        return verdict == FAILED ? S3_PRECONDITION : S3_BAD_REQUEST;
    if (part) {
        bool found = s3_number(part, &g->part) && s3_object_part(g->object, g->part, &g->off, &g->len, &g->n_parts);

        g->partial = g->len > 0;
        return found ? 0 : S3_BAD_PART;
    }
    if (only && !s3_object_matches(g->object, only) && http_date_parse(only) != (int64_t)(g->object->node.mtime / NS_PER_S))
        range = NULL;
    kind = range_parse(range, g->len, &g->off, &g->len);
    g->partial = kind == RANGE_PART;
    return kind == RANGE_NONE ? S3_BAD_RANGE : 0;
}

/* ---- data ---- */

/* A version that a mount overwrites lives on in a clone, from which its download continues. Only "null" can get other content. */
static ssize_t next_piece(struct getting *g, struct s3_source *source, uint64_t sent, const char **ret_data)
{
    ssize_t n = pathfs_reader_next(source->reader, ret_data);

    if (n != -TC_E_CHANGED || source->object->node.version <= VERSION_NULL)
        return n;
    source->at->version = source->object->node.version;
    if (s3_source_renew(g->r, source) != 0)
        return n;
    pathfs_reader_select(source->reader, g->off + sent, g->len - sent);
    source->reader->ahead = true;
    return pathfs_reader_next(source->reader, ret_data);
}

static int send_content(struct getting *g, struct s3_source *source)
{
    struct pathfs_reader *reader = source->reader;
    struct s3_request *r = g->r;
    const char *data;
    ssize_t n;

    pathfs_reader_select(reader, g->off, g->len);
    reader->ahead = true;
    n = pathfs_reader_first(reader, &data);
    if (n < 0)
        return (int)n;
    if (g->len <= SMALL_MAX && (uint64_t)n == g->len) {
        r->s3->bytes_sent += g->len;
        return respond(g, data);
    }
    (void)respond(g, NULL);
    r->http->detached = false; /* Nothing is left to be completed for a client that leaves. */
    for (uint64_t sent = 0; n > 0 && request_write(r->http, data, (size_t)n) == 0; n = next_piece(g, source, sent, &data)) {
        sent += (uint64_t)n;
        r->s3->bytes_sent += (uint64_t)n;
    }
    r->http->broken = n != 0;
    return 0;
}

/* An object that has changed since it had the ctime @authorized may have been made private, and then have got new content. */
static int authorize_again(struct s3_request *r, const struct s3_object *o, uint64_t authorized)
{
    return s3_is_anonymous(r) && (o->node.ctime != authorized || r->resolved->version) ? s3_public_authorize(r, o) : 0;
}

static int send_version(struct s3_request *r, struct s3_source *source)
{
    struct getting g = {.r = r, .object = source->object};
    int status = authorize_again(r, g.object, r->resolved->last.node.ctime);

    status = status ? status : select_range(&g);
    return status || r->status ? status : g.len == 0 ? respond(&g, "") : send_content(&g, source);
}

int s3_get_object(struct s3_request *r)
{
    struct s3_source source;
    int status = s3_source_open(r, r->resolved, &source);

    status = status ? status : s3_add_tag_headers(r, source.object);
    for (unsigned retries = 0; status == 0; retries++) {
        status = send_version(r, &source);
        if (status != -TC_E_CHANGED)
            break;
        status = retries < PATHFS_READER_RETRIES ? s3_source_renew(r, &source) : S3_CONTENDED;
    }
    return status;
}

int s3_head_object(struct s3_request *r)
{
    struct getting g = {.r = r, .object = s3_resolved_object(r->resolved)};
    uint64_t authorized = r->resolved->last.node.ctime;
    int status = s3_source_inspect(r);

    status = status ? status : authorize_again(r, g.object, authorized);
    status = status ? status : s3_add_tag_headers(r, g.object);
    status = status ? status : select_range(&g);
    return status || r->status ? status : respond(&g, NULL);
}
