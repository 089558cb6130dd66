/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Serves MKCOL, which creates one directory, and DELETE, which deletes a file or an empty directory. With ?recursive, DELETE moves a
 * directory to the trash with everything in it. Both honor the request's If- headers.
 */
#include "gateway/files/handlers.h"
#include "gateway/http/flags.h"
#include "pathfs/remove.h"

/* As WebDAV wants it, the status is 405 if the name is taken, and 409 if there is no parent. */
int files_mkcol(struct request *rq, const struct path *path)
{
    struct exchange *x = rq->x;
    struct pathfs_path p;
    int r;

    if (exchange_has_body(x))
        return exchange_error(x, 415, "body", "send the request without a body", "a request to create a directory cannot have a body");
    r = files_resolve(rq, path, PATHFS_PARENT, &p);
    if (r == -TC_E_NOENT)
        return exchange_error(x, 409, "no_parent", "create the parent directory first", "the parent directory does not exist");
    r = r < 0 ? r : change_check(x, &(struct node){0}); /* It succeeds only if the name is free. */
    /* A request to create an existing name would make the other clients invalidate it, which detaches a mount on it. */
    r = r < 0 ? r : pathfs_resolve_last(rq->f, &p);
    r = r < 0 ? r : p.node.ino ? -TC_E_EXIST : pathfs_mkdir(rq->f, pathfs_parent(&p), p.name, files_user(rq), NULL);
    if (r == -TC_E_EXIST) {
        exchange_add(x, "Allow", "GET, HEAD, PUT, DELETE, MOVE, COPY");
        return exchange_error(x, 405, "exists", "choose another name", "a file or directory with this name already exists");
    }
    if (r == 0)
        exchange_empty(x, 201);
    return r;
}

int files_delete(struct request *rq, const struct path *path)
{
    struct pathfs_name at;
    struct pathfs_path p;
    bool partly = false;
    int r = files_find(rq, path, 0, &p);

    r = r < 0 ? r : change_check(rq->x, &p.node);
    if (r < 0)
        return r;
    at = pathfs_last(&p);
    at.expect = change_expects(rq->x, &p.node);
    if (S_ISDIR(p.node.mode) && flag_is_set(rq->x, "recursive"))
        r = pathfs_remove(rq->f, at, files_user(rq), &partly);
    else
        r = pathfs_unlink(rq->f, at, S_ISDIR(p.node.mode), files_user(rq));
    if (r == 0)
        exchange_empty(rq->x, 204);
    return partly ? files_partly_deleted(rq->x, "the directory", r) : r;
}
