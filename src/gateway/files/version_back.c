/* SPDX-License-Identifier: Apache-2.0 */
/*
 * POST with ?version=SNAPSHOT: a file is as that has it. It is copied to a hidden file, which takes its name when all of it is
 * durable. What had the name is in the trash then, like with an upload.
 *
 *   the file in the snapshot ──► open ──► hidden file ──► read, write ... ──► sync ──► attributes ──► its name ──► 201, 204
 */
#include "gateway/versions.h"

#include <string.h>
#include <sys/stat.h>

#include "gateway/attributes.h"
#include "gateway/hidden.h"

#define PIECE (256u << 10)

struct back {
    struct files *f;
    struct exchange *x; /* NULL: over */
    struct path path, there;
    struct walk walk; /* to the file in the snapshot */
    struct tc_call *call;
    struct tc_file *file;
    struct hidden *hidden;
    struct attributes attributes;
    bool acting; /* attributes are copied: that cannot be called off */
    char *piece;
    size_t len, written;
    uint64_t off;
};

static void back_free(struct back *b)
{
    hidden_drop(b->hidden);
    if (b->file)
        tc_release(b->f->client, b->file);
    walk_drop(&b->walk);
    path_fini(&b->path);
    path_fini(&b->there);
    free(b->piece);
    b->f->n_ops--;
    free(b);
}

/* A call has ended. False: nobody waits for it any more, and the operation is gone. */
static bool goes_on(struct back *b)
{
    b->call = NULL;
    b->acting = false;
    if (b->x)
        return true;
    back_free(b);
    return false;
}

static void on_over(void *op)
{
    struct back *b = op;
    struct tc_call *call = b->call ? b->call : b->walk.call;

    b->x = NULL;
    if (call)
        tc_client_cancel(b->f->client, call); /* its callback frees */
    else if (!b->acting)
        back_free(b);
}

/* ---- its name ---- */

static bool allowed(void *arg, const struct facts *target, struct expected *ret_expect)
{
    struct back *b = arg;

    *ret_expect = change_expects(b->x, target);
    return upload_allowed(b->x, target);
}

static void on_placed(void *arg, int status)
{
    struct back *b = arg;

    if (status < 0)
        exchange_failed(b->x, status);
    else
        exchange_empty(b->x, status == HIDDEN_NEW ? 201 : 204);
}

static void on_attributes(struct attributes *a, int status)
{
    struct back *b = container_of(a, struct back, attributes);
    struct hidden_place place = {.allowed = allowed, .has_mtime = true, .mtime = b->walk.facts.mtime};

    if (!goes_on(b))
        return;
    if (status < 0) {
        exchange_failed(b->x, status);
        return;
    }
    place.user = exchange_user(b->x);
    place.path = b->path;
    b->path = (struct path){0};
    hidden_place(b->hidden, &place, on_placed);
}

static void on_synced(void *arg, int status)
{
    struct back *b = arg;

    if (status < 0) {
        exchange_failed(b->x, status);
        return;
    }
    b->attributes = (struct attributes){.f = b->f, .from = b->walk.facts.ino, .to = hidden_ino(b->hidden), .done = on_attributes};
    b->acting = true;
    attributes_copy(&b->attributes);
}

/* ---- data ---- */

static void copy_more(struct back *b);

static void on_read(void *arg, int status, const struct iovec *iov, int n_iov, size_t len)
{
    struct back *b = arg;

    b->len = b->written = 0;
    for (int i = 0; status == 0 && i < n_iov; i++) {
        memcpy(b->piece + b->len, iov[i].iov_base, iov[i].iov_len);
        b->len += iov[i].iov_len;
    }
    if (!goes_on(b))
        return;
    if (status == 0 && len == 0)
        status = -TC_E_IO; /* nothing is cut in a snapshot */
    b->off += len;
    if (status < 0)
        exchange_failed(b->x, status);
    else
        copy_more(b);
}

static void copy_more(struct back *b)
{
    b->written += hidden_write(b->hidden, b->piece + b->written, b->len - b->written);
    if (b->written < b->len)
        return; /* on_room() follows */
    if (b->off == b->walk.facts.size)
        hidden_sync(b->hidden, on_synced);
    else
        b->call = tc_read(b->f->client, b->file, b->off, (size_t)MIN(PIECE, b->walk.facts.size - b->off), on_read, b);
}

static void on_room(void *arg, int status)
{
    struct back *b = arg;

    if (status < 0)
        exchange_failed(b->x, status);
    else
        copy_more(b);
}

/* ---- the beginning ---- */

static void on_made(void *arg, int status)
{
    struct back *b = arg;

    if (status < 0)
        exchange_failed(b->x, status);
    else
        copy_more(b);
}

static void on_open(void *arg, int status, const struct tc_entry *entry TC_UNUSED)
{
    struct back *b = arg;

    if (!goes_on(b))
        return;
    if (status < 0) {
        exchange_failed(b->x, status);
        return;
    }
    b->piece = tc_malloc(PIECE);
    b->hidden = hidden_new(b->f, on_room, b);
    hidden_make(b->hidden, b->walk.facts.size, on_made);
}

static void on_walked(struct walk *w, int status)
{
    struct back *b = container_of(w, struct back, walk);

    if (!goes_on(b))
        return;
    if (status == -TC_E_NOENT)
        exchange_error(b->x, 404, "no_version", "GET it with ?versions to see what there is", "that snapshot does not have this file");
    else if (status < 0)
        exchange_failed(b->x, status);
    else if (!S_ISREG(w->facts.mode))
        exchange_error(b->x, 409, "no_file", "use a mount for it", "this is no file there");
    else
        b->call = tc_open(b->f->client, w->facts.ino, TC_OPEN_READ, &b->file, on_open, b);
}

void version_back_start(struct files *f, struct exchange *x, struct path *p)
{
    static const struct exchange_ops ops = {.over = on_over};
    const char *name = exchange_argument(x, "version"), *why;
    char *text = tc_asprintf("/%s", name ? name : "");
    struct back *b = tc_calloc(1, sizeof(*b));
    struct path version;
    bool good = path_parse(text, &version, &why);

    *b = (struct back){.f = f, .x = x, .path = *p};
    f->n_ops++;
    exchange_own(x, &ops, b);
    free(text);
    if (good && version.n == 1) {
        b->there = version_path(&b->path, version.names[0]);
        b->walk = (struct walk){.f = f, .names = b->there.names, .n = b->there.n, .done = on_walked};
        walk_start(&b->walk, exchange_user(x));
    } else {
        exchange_error(x, 400, "bad_version", "GET it with ?versions to see what there is", "?version= is no snapshot's name");
    }
    if (good)
        path_fini(&version);
}
