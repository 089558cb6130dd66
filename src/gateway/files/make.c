/* SPDX-License-Identifier: Apache-2.0 */
/* MKCOL: one new directory, as WebDAV wants it: 405 if the name is taken, 409 if there is no directory above. */
#include <string.h>
#include <sys/stat.h>

#include "gateway/files.h"

struct making {
    struct files *f;
    struct exchange *x; /* NULL: over */
    struct path path;
    struct walk dir;
    bool acting;
};

static void making_free(struct making *m)
{
    walk_drop(&m->dir);
    path_fini(&m->path);
    m->f->n_ops--;
    free(m);
}

static bool goes_on(struct making *m)
{
    m->acting = false;
    if (m->x)
        return true;
    making_free(m);
    return false;
}

static void on_over(void *op)
{
    struct making *m = op;

    m->x = NULL;
    if (m->dir.call)
        tc_client_cancel(m->f->client, m->dir.call);
    else if (!m->acting)
        making_free(m);
}

static void on_made(void *arg, int status, const struct tc_entry *entry)
{
    struct making *m = arg;

    if (status == 0)
        tc_forget(m->f->client, entry->ino, 1);
    if (!goes_on(m))
        return;
    if (status == -TC_E_EXIST) {
        exchange_add(m->x, "Allow", "GET, HEAD, PUT, DELETE, MOVE, COPY");
        exchange_error(m->x, 405, "exists", "choose another name", "something has this name already");
    } else if (status < 0) {
        exchange_failed(m->x, status);
    } else {
        exchange_empty(m->x, 201);
    }
}

static void on_walked(struct walk *w, int status)
{
    struct making *m = container_of(w, struct making, dir);
    struct tc_cred cred = {.uid = w->facts.uid, .gid = w->facts.gid};

    if (status == 0 && !S_ISDIR(w->facts.mode))
        status = -TC_E_NOTDIR;
    else if (status == 0 && is_own(&w->facts, m->path.names[m->path.n - 1]))
        status = -TC_E_ACCES;
    if (!goes_on(m))
        return;
    if (status == -TC_E_NOENT) {
        exchange_error(m->x, 409, "no_parent", "make that one first", "the directory that it would be in does not exist");
    } else if (status < 0) {
        exchange_failed(m->x, status);
    } else if (change_allowed(m->x, &(struct facts){0})) { /* it succeeds only if the name is free */
        m->acting = true;
        (void)tc_make(m->f->client, w->facts.ino, m->path.names[m->path.n - 1], S_IFDIR | (w->facts.mode & 0777), 0, NULL, &cred, true,
                      on_made, m);
    }
}

void make_start(struct files *f, struct exchange *x, struct path *p)
{
    static const struct exchange_ops ops = {.over = on_over};
    const char *length = exchange_header(x, "Content-Length");
    struct making *m;

    if ((length && strcmp(length, "0") != 0) || exchange_header(x, "Transfer-Encoding")) {
        exchange_error(x, 415, "body", "send none", "MKCOL takes no body");
        path_fini(p);
        return;
    }
    m = tc_calloc(1, sizeof *m);
    *m = (struct making){.f = f, .x = x, .path = *p};
    m->dir = (struct walk){.f = f, .names = m->path.names, .n = m->path.n - 1, .follow = true, .done = on_walked};
    f->n_ops++;
    exchange_own(x, &ops, m);
    walk_start(&m->dir, exchange_user(x));
}
