/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Helpers for the handlers of file requests (handlers.h): they parse the path in a URL, resolve it below the home directory of the
 * request's user, and format paths and file types for JSON responses.
 */
#include <string.h>

#include "common/base/json_any.h"
#include "gateway/files/handlers.h"

static void release_path(struct fiber *f TC_UNUSED, void *path)
{
    path_fini(path);
}

struct path *files_own_path(struct fiber *f, struct path path)
{
    struct path *owned = fiber_alloc(f, sizeof *owned, release_path);

    *owned = path;
    return owned;
}

const struct path *files_parse_path(struct request *rq, const char *raw)
{
    struct path *path = files_own_path(rq->f, (struct path){0});

    return files_path(rq->x, raw, path) && files_ready(rq->files, rq->x) ? path : NULL;
}

int files_resolve(struct request *rq, const struct path *path, unsigned flags, struct pathfs_path *out)
{
    return home_resolve(rq->f, exchange_user(rq->x), path, (struct pathfs_how){.flags = flags}, out);
}

int files_find(struct request *rq, const struct path *path, unsigned flags, struct pathfs_path *out)
{
    int r = files_resolve(rq, path, flags, out);

    return r == 0 && path->dir && !S_ISDIR(out->node.mode) ? -TC_E_NOTDIR : r;
}

int files_find_directory(struct request *rq, const struct path **ret_path, struct pathfs_path *out)
{
    const struct path *path = files_parse_path(rq, strchrnul(exchange_asks(rq->x)->path + strlen("/api/v1/"), '/'));
    int r = path ? files_resolve(rq, path, PATHFS_FOLLOW, out) : -TC_E_CANCELLED;

    *ret_path = path;
    return r < 0 ? r : !S_ISDIR(out->node.mode) ? -TC_E_NOTDIR : ino_is_view(out->node.ino) ? -TC_E_ROFS : 0;
}

json_t *files_path_json(const struct path *path)
{
    char *text = path_text(path);
    json_t *string = json_name(text);

    free(text);
    return string;
}

const char *files_type_name(uint32_t mode)
{
    return S_ISREG(mode) ? "file" : S_ISDIR(mode) ? "directory" : S_ISLNK(mode) ? "symlink" : "other";
}
