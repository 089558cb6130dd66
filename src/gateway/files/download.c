/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Serves GET and HEAD below /files. A regular file is streamed, with preconditions and ranges, under its stored media type or else that of
 * its extension, and with headers that keep a browser from running it as a page. Its first piece is read before the headers are sent, so
 * that a failure still gets an error status. If the file is overwritten before that, the request starts again with the new version.
 *
 * A request for a checksum (?sha256) is passed on to checksum.c. One for a directory goes to list.c, with ?archive to archive_serve.c,
 * with ?removed to trash.c, or with ?deleted to deleted_objects.c. With ?version_id, the file is a version in a bucket.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "gateway/files/versions.h"
#include "gateway/http/flags.h"
#include "gateway/http/types.h"
#include "pathfs/publish.h"
#include "pathfs/reader.h"

/* Returns the type that was stored with the file, or else the one that its name implies. @room may be used for it. */
static const char *content_type(struct fiber *f, const struct node *file, const char *name, char room[TYPE_SIZE])
{
    struct wire_str stored;

    /* On a mount it can be set to anything, so type_given() accepts only what can stand in a header. */
    if (!file->xattrs || pathfs_getxattr(f, file->ino, PATHFS_MIME_TYPE, &stored) < 0 || stored.n >= TYPE_SIZE ||
        !type_given(stored.p, name, room) || !room[0])
        return type_of(name);
    return strcmp(room, "text/plain") == 0 ? type_of(".txt") : room;
}

/* A user's file never runs as a page of this origin. */
static void add_headers(const struct request *rq, const struct node *file, const char *type, const char *etag)
{
    struct exchange *x = rq->x;
    uint64_t now = env_realtime(rq->files->fs.env);
    char date[HTTP_DATE_SIZE];

    http_date(now, date);
    exchange_add(x, "Date", date);
    http_date(MIN(file->mtime, now), date); /* RFC 9110, 8.8.2.1: never later than Date */
    exchange_add(x, "ETag", etag);
    exchange_add(x, "Last-Modified", date);
    exchange_add(x, "Accept-Ranges", "bytes");
    exchange_add(x, "Cache-Control", "no-cache");
    exchange_add(x, "Content-Type", type);
    exchange_add(x, "Content-Security-Policy", type_policy(type, false));
    if (!type_is_shown(type))
        exchange_add(x, "Content-Disposition", "attachment");
}

/* With If-Range, the range applies only if the file is still the same. */
static const char *range_of(const struct exchange *x, const struct node *file, const char *etag)
{
    const char *range = exchange_header(x, "Range"), *only = exchange_header(x, "If-Range");

    if (!only || strcmp(only, etag) == 0 || (only[0] != '"' && http_date_parse(only) == (int64_t)(file->mtime / NS_PER_S)))
        return range;
    return NULL;
}

static int send_range(struct request *rq, struct pathfs_reader *reader, const char *type, const char *etag)
{
    bool head = strcmp(exchange_asks(rq->x)->method, "HEAD") == 0;
    uint64_t size = reader->node.size, off = 0, len = size;
    enum range range = range_parse(head ? NULL : range_of(rq->x, &reader->node, etag), size, &off, &len);
    const char *data = NULL;
    char text[80];
    ssize_t n = 0;

    if (range == RANGE_NONE) {
        snprintf(text, sizeof text, "bytes */%" PRIu64, size);
        exchange_add(rq->x, "Content-Range", text);
        return exchange_error(rq->x, 416, "no_such_range", "request a range within the file",
                              "the range is outside the file, which has %" PRIu64 " bytes", size);
    }
    pathfs_reader_select(reader, off, len);
    if (!head && (n = pathfs_reader_first(reader, &data)) < 0)
        return (int)n;
    add_headers(rq, &reader->node, type, etag);
    if (range == RANGE_PART) {
        snprintf(text, sizeof text, "bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64, off, off + len - 1, size);
        exchange_add(rq->x, "Content-Range", text);
    }
    if (len == 0)
        exchange_empty(rq->x, 200);
    else
        exchange_stream(rq->x, range == RANGE_PART ? 206 : 200, len);
    while (n > 0 && (n = request_write(rq, data, (size_t)n)) == 0)
        n = pathfs_reader_next(reader, &data);
    return (int)n;
}

static int send_version(struct request *rq, struct pathfs_reader *reader, const char *type)
{
    enum verdict verdict = read_verdict(rq->x, &reader->node);
    char etag[ETAG_SIZE];

    node_etag(&reader->node, etag);
    if (verdict == NOT_MODIFIED) {
        add_headers(rq, &reader->node, type, etag);
        exchange_not_modified(rq->x, reader->node.size);
    }
    return verdict == GO_ON ? send_range(rq, reader, type, etag) : 0;
}

/* Unless @version is NULL, the file must be that version. It stops being one when a mount writes to it. */
static int send_file(struct request *rq, const char *name, const struct node *file, const struct bucket_version *version)
{
    char room[TYPE_SIZE];
    const char *type = content_type(rq->f, file, name, room);
    struct pathfs_reader *reader;
    int r = pathfs_reader_open(rq->f, file->ino, &reader);

    for (unsigned retries = 0; r == 0; retries++) {
        if (version && !bucket_version_is(version, &reader->node))
            return files_overwritten(rq->x);
        r = send_version(rq, reader, type);
        if (r != -TC_E_CHANGED || exchange_status(rq->x))
            break;
        r = retries < PATHFS_READER_RETRIES ? pathfs_reader_pin(reader) : files_overwritten(rq->x);
    }
    return r;
}

int files_download_version(struct request *rq, const struct path *path)
{
    struct bucket_version version;
    const int r = bucket_version_find(rq, path, &version);

    return r < 0 ? r : send_file(rq, path->names[path->n - 1], &version.node, &version);
}

int files_download(struct request *rq, const struct path *path)
{
    struct pathfs_path p;
    int r = files_find(rq, path, PATHFS_FOLLOW, &p);

    if (r < 0)
        return r;
    if (S_ISREG(p.node.mode))
        return flag_is_set(rq->x, "sha256") ? files_checksum(rq, path, &p.node) : send_file(rq, path->names[path->n - 1], &p.node, NULL);
    if (!S_ISDIR(p.node.mode))
        return exchange_error(rq->x, 409, "no_file", "access it through a mount", "this is a device, socket or pipe, not a regular file");
    if (read_verdict(rq->x, &p.node) == FAILED) /* It is never 304, because the ETag of a directory does not cover the files in it. */
        return 0;
    if (exchange_has_argument(rq->x, "archive"))
        return files_archive(rq, path, &p);
    if (flag_is_set(rq->x, "deleted"))
        return files_list_deleted(rq, path, &p);
    return flag_is_set(rq->x, "removed") ? files_list_trash(rq, path, &p) : files_list(rq, path, &p);
}
