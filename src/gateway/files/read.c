/* SPDX-License-Identifier: Apache-2.0 */
/*
 * GET and HEAD.
 *
 *   walk ──file──► its type, if it has one ──► open ──► the first piece ──► headers ──► piece by piece ──► over
 *     ├──?sha256──► sum.c
 *     └──directory──► list.c, archive_serve.c
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "gateway/files/operation.h"
#include "gateway/files/removed.h"
#include "gateway/http/conditions.h"
#include "gateway/http/flags.h"
#include "gateway/http/types.h"

#define READ_PIECE (256u << 10)

struct reading {
    struct operation op;
    bool head;            /* HEAD */
    char type[TYPE_SIZE]; /* as whoever wrote it said; "": as its ending says */
    struct tc_file *file;
    struct facts now;  /* when it was opened */
    bool part;         /* of it was asked for */
    bool answered;     /* the headers are on their way */
    uint64_t first;    /* byte that is sent */
    uint64_t off, end; /* still to be read */
    char *piece;       /* of the file, up to off */
    size_t piece_len, piece_at;
    bool broken;
};

static void reading_fini(void *state)
{
    struct reading *o = state;

    if (o->file)
        tc_release(o->op.f->client, o->file);
    free(o->piece);
}

/* ---- headers ---- */

static const char *last_name(const struct reading *o)
{
    return o->op.path.n ? o->op.path.names[o->op.path.n - 1] : "";
}

/* A user's file never runs as a page of this origin. */
static void add_headers(struct reading *o, const struct facts *f, const char *etag)
{
    const char *type = o->type[0] == '\0' ? type_of(last_name(o)) : strcmp(o->type, "text/plain") == 0 ? type_of(".txt") : o->type;
    uint64_t now = env_realtime(o->op.f->env);
    char date[HTTP_DATE_SIZE];

    http_date(now, date);
    exchange_add(o->op.x, "Date", date);
    http_date(MIN(f->mtime, now), date); /* RFC 9110, 8.8.2.1: never later than Date */
    exchange_add(o->op.x, "ETag", etag);
    exchange_add(o->op.x, "Last-Modified", date);
    exchange_add(o->op.x, "Accept-Ranges", "bytes");
    exchange_add(o->op.x, "Cache-Control", "no-cache");
    exchange_add(o->op.x, "Content-Type", type);
    /* Browsers show no PDF in a sandbox; their viewers let no program in it reach this origin. */
    exchange_add(o->op.x, "Content-Security-Policy",
                 strcmp(type, "application/pdf") == 0 ? "default-src 'none'" : "sandbox; default-src 'none'");
    if (!type_is_shown(type))
        exchange_add(o->op.x, "Content-Disposition", "attachment");
}

/* The Range that counts: with If-Range only if the file is still the same. */
static const char *range_of(const struct exchange *x, const struct facts *f, const char *etag)
{
    const char *range = exchange_header(x, "Range"), *only = exchange_header(x, "If-Range");

    if (!only || strcmp(only, etag) == 0 || (only[0] != '"' && http_date_parse(only) == (int64_t)(f->mtime / NS_PER_S)))
        return range;
    return NULL;
}

static void answer(struct reading *o)
{
    uint64_t len = o->end - o->first;
    char etag[ETAG_SIZE], text[80];

    facts_etag(&o->now, etag);
    add_headers(o, &o->now, etag);
    if (o->part) {
        snprintf(text, sizeof text, "bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64, o->first, o->end - 1, o->now.size);
        exchange_add(o->op.x, "Content-Range", text);
    }
    o->answered = true;
    if (len == 0)
        exchange_empty(o->op.x, 200);
    else
        exchange_stream(o->op.x, o->part ? 206 : 200, len);
}

/* ---- data ---- */

size_t read_gather(void *to, int status, const struct iovec *iov, int n_iov)
{
    size_t len = 0;

    for (int i = 0; status == 0 && i < n_iov; i++) {
        memcpy((char *)to + len, iov[i].iov_base, iov[i].iov_len);
        len += iov[i].iov_len;
    }
    return len;
}

static void on_read(void *arg, int status, const struct iovec *iov, int n_iov, size_t len)
{
    struct reading *o = arg;

    if (!operation_resume(&o->op, 0))
        return;
    o->piece_at = 0;
    o->piece_len = read_gather(o->piece, status, iov, n_iov);
    o->off += len;
    if (status == 0 && len == 0)
        status = -TC_E_AGAIN; /* cut short meanwhile */
    if (o->answered) {
        o->broken = status < 0; /* what was promised cannot be sent */
        exchange_go_on(o->op.x);
    } else if (status < 0) {
        exchange_failed(o->op.x, status);
    } else {
        answer(o);
    }
}

static void read_piece(struct reading *o)
{
    if (!o->piece)
        o->piece = tc_malloc(READ_PIECE);
    o->op.call = tc_read(o->op.f->client, o->file, o->off, (size_t)MIN(READ_PIECE, o->end - o->off), on_read, o);
}

static ssize_t send_piece(void *op, char *buf, size_t max)
{
    struct reading *o = op;
    size_t n = MIN(max, o->piece_len - o->piece_at);

    if (o->broken)
        return -1;
    if (n > 0) {
        memcpy(buf, o->piece + o->piece_at, n);
        o->piece_at += n;
        return (ssize_t)n;
    }
    read_piece(o);
    return 0;
}

static void on_open(void *arg, int status, const struct tc_entry *entry)
{
    struct reading *o = arg;
    char etag[ETAG_SIZE], text[80];
    uint64_t from = 0, len;
    enum verdict is;
    enum range range;

    if (!operation_resume(&o->op, status))
        return;
    o->now = facts_of(&entry->attr);
    facts_etag(&o->now, etag);
    len = o->now.size;
    is = read_verdict(o->op.x, &o->now);
    if (is == FAILED)
        return;
    range = range_parse(o->head ? NULL : range_of(o->op.x, &o->now, etag), o->now.size, &from, &len); /* ranges are for GET alone */
    if (is == NOT_MODIFIED) {
        add_headers(o, &o->now, etag);
        exchange_not_modified(o->op.x, o->now.size);
    } else if (range == RANGE_NONE) {
        snprintf(text, sizeof text, "bytes */%" PRIu64, o->now.size);
        exchange_add(o->op.x, "Content-Range", text);
        exchange_error(o->op.x, 416, "no_such_range", "request a range within the file",
                       "the range is outside the file, which has %" PRIu64 " bytes", o->now.size);
    } else {
        o->part = range == RANGE_PART;
        o->first = o->off = from;
        o->end = from + len;
        if (o->head || len == 0)
            answer(o);
        else
            read_piece(o);
    }
}

static void open_file(struct reading *o)
{
    o->op.call = tc_open(o->op.f->client, o->op.walk.facts.ino, TC_OPEN_READ, &o->file, on_open, o);
}

/* Set on a mount it may be anything: only what can stand in a header is taken. */
static void on_type(void *arg, int status, const void *data, size_t len)
{
    struct reading *o = arg;
    char text[TYPE_SIZE] = "";

    if (status == 0 && len < sizeof text)
        memcpy(text, data, len);
    if (!operation_resume(&o->op, 0))
        return;
    if (!type_given(text, last_name(o), o->type))
        o->type[0] = '\0';
    open_file(o);
}

/* Somebody else answers. */
static void hand_over(struct reading *o, void (*to)(struct files *f, struct exchange *x, struct path *p, const struct facts *it))
{
    struct facts it = o->op.walk.facts;
    struct path p = o->op.path;

    o->op.walk.facts.ino = 0;
    o->op.path = (struct path){0};
    to(o->op.f, o->op.x, &p, &it);
    operation_free(&o->op);
}

static void on_walked(struct walk *w, int status)
{
    struct reading *o = container_of(w, struct reading, op.walk);

    if (status == 0 && o->op.path.dir && !S_ISDIR(w->facts.mode))
        status = -TC_E_NOTDIR;
    if (!operation_resume(&o->op, status))
        return;
    if (S_ISDIR(w->facts.mode) && read_verdict(o->op.x, &w->facts) == FAILED)
        return; /* never 304: the ETag of a directory does not cover the files in it */
    else if (S_ISDIR(w->facts.mode))
        hand_over(o, exchange_has_argument(o->op.x, "archive")   ? archive_start
                     : flag_is_set(o->op.x, "removed")           ? removed_list_start
                                                                 : list_start);
    else if (!S_ISREG(w->facts.mode))
        exchange_error(o->op.x, 409, "no_file", "access it through a mount", "this is a device, socket or pipe, not a regular file");
    else if (flag_is_set(o->op.x, "sha256"))
        hand_over(o, sum_start);
    else if (w->facts.xattrs)
        o->op.call = tc_getxattr(o->op.f->client, w->facts.ino, "user.mime_type", on_type, o);
    else
        open_file(o);
}

static void start(struct files *f, struct exchange *x, struct path *p, bool head)
{
    static const struct operation_ops ops = {.exchange = {.read = send_piece, .over = operation_over}, .fini = reading_fini};
    struct reading *o = operation_new(sizeof *o, &ops, f, x, p);

    o->head = head;
    o->op.walk = (struct walk){.f = f, .names = o->op.path.names, .n = o->op.path.n, .follow = true, .done = on_walked};
    walk_start(&o->op.walk, exchange_user(x));
}

void read_start(struct files *f, struct exchange *x, struct path *p)
{
    start(f, x, p, false);
}

void head_start(struct files *f, struct exchange *x, struct path *p)
{
    start(f, x, p, true);
}
