/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Serves the dashboard's embedded files, without a login, compressed if the browser accepts that, and with a strict
 * Content-Security-Policy. Browsers cache them, and revalidate them on every use. For development, the setting "web" names a directory from
 * which they are read instead. This is the last route, so it also answers a GET of any unknown URL with 404.
 */
#include <stdio.h>
#include <string.h>

#include "common/env/vfs.h"
#include "gateway/gateway.h"
#include "gateway/http/conditions.h"

/* Pages load only from this origin, and allow no inline script or style, so a file name cannot inject any. */
#define PAGE_POLICY "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " \
                    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

#define WEB_FILE_MAX (64u << 10)

static const struct web_file *find(const char *path)
{
    for (size_t i = 0; i < n_web_files; i++) {
        if (strcmp(path, web_files[i].path) == 0)
            return &web_files[i];
    }
    return NULL;
}

/* For development: serves the current file from the directory of the setting "web". This blocks the loop on the disk. */
static bool from_directory(struct gateway *g, const struct web_file *f, struct exchange *x)
{
    char *path = tc_asprintf("%s/%s", g->settings->web, f->path[1] ? f->path + 1 : "index.html"), text[WEB_FILE_MAX];
    struct vfs_file *file;
    int r = vfs_open(env_vfs(g->env), path, VFS_RDONLY, &file);
    int64_t n = r < 0 ? r : vfs_pread(file, text, sizeof text, 0);

    free(path);
    if (r == 0)
        vfs_close(file);
    if (n > 0)
        exchange_text(x, 200, f->type, text, (size_t)n);
    return n > 0;
}

static bool takes_gzip(const struct exchange *x)
{
    const char *accepts = exchange_header(x, "Accept-Encoding"), *gzip = accepts ? strstr(accepts, "gzip") : NULL;

    return gzip && strncmp(gzip, "gzip;q=0", 8) != 0;
}

static void web(struct gateway *g, struct exchange *x, const struct exchange_request *req)
{
    const struct web_file *f = find(req->path);
    const char *known = exchange_header(x, "If-None-Match");
    const struct web_bytes *bytes;
    char etag[32];

    if (!f) {
        exchange_error(x, 404, "not_found", "files are under /files/, and the API is under /api/v1/", "there is nothing at this URL");
        return;
    }
    exchange_add(x, "Content-Security-Policy", PAGE_POLICY);
    exchange_add(x, "Referrer-Policy", "no-referrer");
    exchange_add(x, "Cache-Control", "no-cache");
    if (g->settings->web && from_directory(g, f, x))
        return;
    bytes = takes_gzip(x) ? &f->packed : &f->plain;
    snprintf(etag, sizeof etag, "\"%s%s\"", f->tag, bytes == &f->packed ? "-gz" : "");
    exchange_add(x, "ETag", etag);
    exchange_add(x, "Vary", "Accept-Encoding");
    if (known && etag_in(known, etag, true)) {
        exchange_not_modified(x, bytes->len);
        return;
    }
    if (bytes == &f->packed)
        exchange_add(x, "Content-Encoding", "gzip");
    exchange_text(x, 200, f->type, bytes->data, bytes->len);
}

const struct route web_routes[] = {{"GET", "/", ROLE_NONE, web}, {0}};
