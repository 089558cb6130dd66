/* SPDX-License-Identifier: Apache-2.0 */
#include "gateway/files/dir_request.h"

#include <string.h>
#include <sys/stat.h>

#include "common/base/json_any.h"

static void on_walked(struct walk *w, int status)
{
    struct dir_request *r = container_of(w, struct dir_request, op.walk);

    if (status == 0 && !S_ISDIR(w->facts.mode))
        status = -TC_E_NOTDIR;
    else if (status == 0 && ino_is_view(w->facts.ino))
        status = -TC_E_ROFS;
    if (operation_resume(&r->op, status))
        r->found(r);
}

void dir_request_start(struct dir_request *r, struct gateway *g, void (*found)(struct dir_request *r))
{
    struct exchange *x = r->op.x;

    r->g = g;
    r->found = found;
    if (!files_path(x, strchrnul(exchange_asks(x)->path + strlen("/api/v1/"), '/'), &r->op.path) || !files_ready(&g->files, x))
        return;
    r->op.walk = (struct walk){.f = &g->files, .names = r->op.path.names, .n = r->op.path.n, .follow = true, .done = on_walked};
    walk_start(&r->op.walk, exchange_user(x));
}

json_t *dir_request_document(const struct dir_request *r)
{
    char *path = path_text(&r->op.path);
    json_t *doc = json_pack("{s:o}", "path", json_name(path));

    free(path);
    return doc;
}
