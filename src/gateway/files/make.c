/* SPDX-License-Identifier: Apache-2.0 */
/* MKCOL: one new directory, as WebDAV wants it: 405 if the name is taken, 409 if there is no directory above. */
#include <string.h>
#include <sys/stat.h>

#include "gateway/files/operation.h"

static void on_made(void *arg, int status, const struct tc_entry *entry)
{
    struct operation *op = arg;

    if (status == 0)
        tc_forget(op->f->client, entry->ino, 1);
    if (!operation_resume(op, 0))
        return;
    if (status == -TC_E_EXIST) {
        exchange_add(op->x, "Allow", "GET, HEAD, PUT, DELETE, MOVE, COPY");
        exchange_error(op->x, 405, "exists", "choose another name", "a file or directory with this name already exists");
    } else if (status < 0) {
        exchange_failed(op->x, status);
    } else {
        exchange_empty(op->x, 201);
    }
}

/* A request to create an existing name would make the other clients invalidate it, which detaches a mount on it. */
static void on_found(void *arg, int status, const struct tc_entry *entry)
{
    struct operation *op = arg;
    const struct facts *dir = &op->walk.facts;

    if (status == 0)
        tc_forget(op->f->client, entry->ino, 1);
    if (status != -TC_E_NOENT) {
        on_made(op, status == 0 ? -TC_E_EXIST : status, NULL);
    } else if (operation_resume(op, 0)) {
        struct tc_cred cred = new_owner(exchange_user(op->x), dir);

        op->busy = true;
        (void)tc_make(op->f->client, dir->ino, op->path.names[op->path.n - 1], S_IFDIR | new_mode(dir), 0, NULL, &cred, true, on_made, op);
    }
}

static void on_walked(struct walk *w, int status)
{
    struct operation *op = container_of(w, struct operation, walk);

    status = walk_parent_status(w, status, op->path.names[op->path.n - 1]);
    if (!operation_resume(op, 0))
        return;
    if (status == -TC_E_NOENT) {
        exchange_error(op->x, 409, "no_parent", "create the parent directory first", "the parent directory does not exist");
    } else if (status < 0) {
        exchange_failed(op->x, status);
    } else if (change_allowed(op->x, &(struct facts){0})) { /* it succeeds only if the name is free */
        op->call = tc_lookup_below(op->f->client, w->facts.top, w->facts.ino, op->path.names[op->path.n - 1], on_found, op);
    }
}

void make_start(struct files *f, struct exchange *x, struct path *p)
{
    static const struct operation_ops ops = {.exchange = {.over = operation_over}};
    const char *length = exchange_header(x, "Content-Length");
    struct operation *op;

    if ((length && strcmp(length, "0") != 0) || exchange_header(x, "Transfer-Encoding")) {
        exchange_error(x, 415, "body", "send the request without a body", "a request to create a directory cannot have a body");
        path_fini(p);
        return;
    }
    op = operation_new(sizeof *op, &ops, f, x, p);
    op->walk = (struct walk){.f = f, .names = op->path.names, .n = op->path.n - 1, .follow = true, .done = on_walked};
    walk_start(&op->walk, exchange_user(x));
}
