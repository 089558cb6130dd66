/* SPDX-License-Identifier: Apache-2.0 */
/*
 * POST with ?version=SNAPSHOT restores a file from a snapshot, and the file that it replaces goes to the trash.
 *
 * As for tercet versions, the metadata cluster does that in one step (PROTOCOL 16.9). Where that step does not apply, the version is
 * copied to a hidden file and takes its name like an upload.
 *
 *   the file in the snapshot ──► the current file ──► replaced in place ──► 204
 *                                      └──► open ──► hidden file ──► content.c ──► its name ──► 201, 204
 */
#include "gateway/files/versions.h"

#include <sys/stat.h>

#include "gateway/files/content.h"
#include "gateway/files/operation.h"
#include "gateway/upload/hidden.h"

struct back {
    struct operation op;
    struct path there; /* in the snapshot */
    struct place current; /* borrows op.path */
    struct tc_file *file;
    struct hidden *hidden;
    struct content content;
    int stop;
};

static void back_fini(void *state)
{
    struct back *b = state;

    hidden_drop(b->hidden);
    if (b->file)
        tc_release(b->op.f->client, b->file);
    b->current.path = (struct path){0};
    place_drop(&b->current);
    path_fini(&b->there);
}

static bool back_cancel(void *state)
{
    struct back *b = state;
    struct tc_call *call = place_call(&b->current);

    b->stop = -TC_E_CANCELLED;
    if (call)
        tc_client_cancel(b->op.f->client, call);
    return call != NULL;
}

static void on_placed(void *arg, int status)
{
    struct back *b = arg;

    if (operation_resume(&b->op, status))
        exchange_empty(b->op.x, status == HIDDEN_NEW ? 201 : 204);
}

static void on_copied(struct content *c, int status)
{
    struct back *b = container_of(c, struct back, content);
    const struct facts *from = &b->op.walk.facts;
    struct hidden_place place = {.allowed = upload_may_replace, .has_mtime = true, .mtime = from->mtime, .like = from};

    if (!operation_resume(&b->op, status == 0 && c->off < c->size ? -TC_E_IO : status)) /* A file in a snapshot cannot shrink. */
        return;
    place.user = exchange_user(b->op.x);
    place.path = b->op.path;
    b->op.path = (struct path){0};
    hidden_place(b->hidden, &place, on_placed);
}

static void on_made(void *arg, int status)
{
    struct back *b = arg;
    const struct facts *from = &b->op.walk.facts;

    if (!operation_resume(&b->op, status))
        return;
    b->content = (struct content){.attributes = {.f = b->op.f, .from = from->ino, .to = hidden_ino(b->hidden)}, .in = b->file,
                                  .out = hidden_file(b->hidden), .size = from->size, .xattrs = true, .stop = &b->stop, .done = on_copied};
    b->op.busy = true;
    content_copy(&b->content, false);
}

static void on_open(void *arg, int status, const struct tc_entry *entry TC_UNUSED)
{
    struct back *b = arg;

    if (!operation_resume(&b->op, status))
        return;
    b->hidden = hidden_new(b->op.f, NULL, b);
    hidden_make(b->hidden, b->op.walk.facts.size, on_made);
}

static void copy_instead(struct back *b)
{
    b->op.call = tc_open(b->op.f->client, b->op.walk.facts.ino, TC_OPEN_READ, &b->file, on_open, b);
}

/* A refusal has changed nothing, and the copy reports the reason if it applies there too. */
static void on_replaced(void *arg, int status, const void *data TC_UNUSED, size_t len TC_UNUSED)
{
    struct back *b = arg;

    if (!operation_resume(&b->op, 0))
        return;
    if (status == 0)
        exchange_empty(b->op.x, 204);
    else
        copy_instead(b);
}

/* The single step cannot check a precondition, or leave out the setuid bit and the attributes that the gateway never restores. */
static void on_current(struct place *p, int status)
{
    struct back *b = container_of(p, struct back, current);
    const struct facts *from = &b->op.walk.facts;
    struct trash_req req = {.op = TRASH_RESTORE, .replace = true, .version = from->ino, .dir = p->dir.facts.ino, .to = p->dir.facts.ino,
                            .name = wire_str_of(place_name(p))};
    struct expected expect = {0};

    if (!operation_resume(&b->op, 0) || (status == 0 && !upload_may_replace(b, &p->it, &expect)))
        return;
    if (status < 0 || !p->it.ino || expected_if_any(&expect) || (from->mode & 07000) || from->xattrs) {
        copy_instead(b);
        return;
    }
    req.has_deleter = deleter_of(exchange_user(b->op.x), &req.deleter) != NULL;
    b->op.busy = true;
    (void)tc_trash(b->op.f->client, &req, on_replaced, b);
}

static void on_walked(struct walk *w, int status)
{
    struct back *b = container_of(w, struct back, op.walk);

    if (!operation_resume(&b->op, 0))
        return;
    if (status == -TC_E_NOENT)
        exchange_error(b->op.x, 404, "no_version", "list the file's versions with ?versions", "that snapshot does not contain this file");
    else if (status < 0)
        exchange_failed(b->op.x, status);
    else if (!S_ISREG(w->facts.mode))
        exchange_error(b->op.x, 409, "no_file", "access it through a mount", "this is not a regular file in that snapshot");
    else
        place_find(&b->current, b->op.x);
}

void version_back_start(struct files *f, struct exchange *x, struct path *p)
{
    static const struct operation_ops ops = {.exchange = {.over = operation_over}, .fini = back_fini, .cancel = back_cancel};
    const char *name = exchange_argument(x, "version"), *why;
    char *text = tc_asprintf("/%s", name ? name : "");
    struct back *b = operation_new(sizeof *b, &ops, f, x, p);
    struct path version;
    bool good = path_parse(text, &version, &why);

    free(text);
    if (good && version.n == 1) {
        b->there = version_path(&b->op.path, version.names[0]);
        b->current = (struct place){.f = f, .path = b->op.path, .done = on_current};
        b->op.walk = (struct walk){.f = f, .names = b->there.names, .n = b->there.n, .done = on_walked};
        walk_start(&b->op.walk, exchange_user(x));
    } else {
        exchange_error(x, 400, "bad_version", "list the file's versions with ?versions",
                       "the parameter ?version is not a valid snapshot name");
    }
    if (good)
        path_fini(&version);
}
