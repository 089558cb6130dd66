/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of routes below /files and its older aliases /store and /upload, and the choice of a handler (handlers.h) by method and query.
 * The obsolete endpoints /replicate and /delete-content are answered here with 410.
 */
#include <string.h>

#include "gateway/files/handlers.h"
#include "gateway/gateway.h"
#include "gateway/http/flags.h"

static const struct {
    const char *method;
    files_handler_fn *handler;
} handlers[] = {
    {"GET", files_download},  {"HEAD", files_download}, {"PUT", files_upload}, {"POST", files_upload},
    {"DELETE", files_delete}, {"MKCOL", files_mkcol},   {"MOVE", files_move},  {"COPY", files_copy},
};

/* What follows "/files", or an older name for it. */
static const char *path_of(const struct request *rq)
{
    return strchrnul(exchange_asks(rq->x)->path + 1, '/');
}

static int serve_method(struct request *rq)
{
    const char *method = exchange_asks(rq->x)->method;
    struct path *path = files_own_path(rq->f, (struct path){0});
    size_t i = 0;

    if (!files_path(rq->x, path_of(rq), path))
        return 0;
    while (strcmp(handlers[i].method, method) != 0)
        i++;
    if (path->n == 0 && handlers[i].handler != files_download)
        return exchange_error(rq->x, 409, "is_root", "add a file name to the path", "the root directory cannot be changed");
    if (!files_ready(rq->files, rq->x))
        return 0;
    if (path->n && strcmp(method, "GET") == 0 && flag_is_set(rq->x, "versions"))
        return files_list_versions(rq, path);
    if (path->n && handlers[i].handler == files_download && exchange_has_argument(rq->x, "version_id"))
        return files_download_version(rq, path);
    return handlers[i].handler(rq, path);
}

/* A POST restores a file, uploads the file that ?name= names, or uploads a form to a directory. */
static int serve_post(struct request *rq)
{
    const char *below = path_of(rq), *name = exchange_argument(rq->x, "name");
    const struct path *path = files_parse_path(rq, name ? fiber_own(rq->f, tc_asprintf("%s/%s", below, name)) : below);

    if (!path)
        return 0;
    if (path->n && exchange_has_argument(rq->x, "version_id"))
        return files_restore_bucket_version(rq, path);
    if (path->n && flag_is_set(rq->x, "restore"))
        return files_restore_deleted(rq, path);
    if (path->n && exchange_has_argument(rq->x, "version"))
        return files_restore_version(rq, path);
    if (name || path->dir)
        return name ? files_upload(rq, path) : files_upload_form(rq, path, !below[0]);
    exchange_add(rq->x, "Allow", "GET, HEAD, PUT, DELETE, MKCOL, MOVE, COPY");
    return exchange_error(rq->x, 405, "bad_method", "use PUT to write a file, or POST a form to a directory path that ends with /",
                          "the method POST is not allowed for this path");
}

static void request(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    request_start(&g->files, x, serve_method, NULL);
}

static void form_request(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    request_start(&g->files, x, serve_post, NULL);
}

/* The replication endpoints of the systems from which Tercet was derived. */
static void gone(struct gateway *g TC_UNUSED, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    exchange_error(x, 410, "gone", "use /files to write and delete files; GET /recovery/status reports missing replicas",
                   "this endpoint no longer exists, because replication is automatic");
}

const struct route files_routes[] = {
    {"GET", "/files", ROLE_READ, request},
    {"GET", "/files/", ROLE_READ, request},
    {"PUT", "/files/", ROLE_WRITE, request},
    {"POST", "/files", ROLE_WRITE, form_request},
    {"POST", "/files/", ROLE_WRITE, form_request},
    {"DELETE", "/files/", ROLE_WRITE, request},
    {"MKCOL", "/files/", ROLE_WRITE, request},
    {"MOVE", "/files/", ROLE_WRITE, request},
    {"COPY", "/files/", ROLE_WRITE, request},

    {"GET", "/store", ROLE_READ, request},
    {"GET", "/store/", ROLE_READ, request},
    {"GET", "/upload/", ROLE_READ, request},
    {"POST", "/store", ROLE_WRITE, form_request},
    {"POST", "/upload/", ROLE_WRITE, request},
    {"DELETE", "/upload/", ROLE_WRITE, request},
    {"GET", "/replicate", ROLE_READ, gone},
    {"POST", "/replicate", ROLE_READ, gone},
    {"GET", "/delete-content", ROLE_READ, gone},
    {"POST", "/delete-content", ROLE_READ, gone},
    {"DELETE", "/delete-content", ROLE_READ, gone},
    {"GET", "/replicate/", ROLE_READ, gone},
    {"POST", "/replicate/", ROLE_READ, gone},
    {"GET", "/delete-content/", ROLE_READ, gone},
    {"POST", "/delete-content/", ROLE_READ, gone},
    {"DELETE", "/delete-content/", ROLE_READ, gone},
    {0},
};
