/* SPDX-License-Identifier: Apache-2.0 */
/* Which request about files goes where. */
#include "gateway/files/files.h"

#include <string.h>

#include "gateway/files/versions.h"
#include "gateway/gateway.h"
#include "gateway/http/flags.h"

typedef void start_fn(struct files *f, struct exchange *x, struct path *p);

static const struct {
    const char *method;
    start_fn *start;
} starts[] = {
    {"GET", read_start},
    {"HEAD", head_start},
    {"PUT", upload_start},
    {"POST", upload_start},
    {"DELETE", delete_start},
    {"MKCOL", make_start},
    {"MOVE", move_start},
    {"COPY", copy_start},
};

/* "/files/...", or the same below an older name. */
static void request(struct gateway *g, struct exchange *x, const struct exchange_request *req)
{
    struct files *f = &g->files;
    size_t i = 0;
    struct path p;

    if (!files_path(x, strchrnul(req->path + 1, '/'), &p))
        return;
    while (strcmp(starts[i].method, req->method) != 0)
        i++;
    if (p.n == 0 && starts[i].start != read_start && starts[i].start != head_start)
        exchange_error(x, 409, "is_root", "add a file name to the path", "the root directory cannot be changed");
    else if (!files_ready(f, x))
        path_fini(&p);
    else if (p.n && starts[i].start == read_start && flag_is_set(x, "versions"))
        versions_list_start(f, x, &p);
    else
        starts[i].start(f, x, &p);
}

/* What the systems that Tercet began from asked of each other. */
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
