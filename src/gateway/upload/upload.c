/* SPDX-License-Identifier: Apache-2.0 */
/*
 * PUT: the body goes to a hidden file (hidden.c), which takes the target's name when all of it is durable.
 *
 *   look at the target ──► hidden file ──► body ... ──► sync ──► its name ──► 201, 204
 *        └─ refused before the client is told to continue     └─ conditions hold still
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "gateway/conditions.h"
#include "gateway/digest.h"
#include "gateway/hidden.h"

struct upload {
    struct files *f;
    struct exchange *x;
    struct path path;
    struct walk walk; /* to the target, as it is at the beginning */
    struct hidden *hidden;
    struct digest digest;
    bool over, has_mtime;
    uint64_t mtime, came;
};

static void upload_free(struct upload *u)
{
    walk_drop(&u->walk);
    path_fini(&u->path);
    u->f->n_ops--;
    free(u);
}

static void on_over(void *op)
{
    struct upload *u = op;

    hidden_drop(u->hidden);
    u->over = true;
    if (u->walk.call)
        tc_client_cancel(u->f->client, u->walk.call); /* its end frees */
    else
        upload_free(u);
}

/* ---- may it be written? ---- */

bool upload_allowed(struct exchange *x, const struct facts *f)
{
    if (f->ino && !S_ISREG(f->mode)) {
        exchange_error(x, 409, S_ISDIR(f->mode) ? "is_directory" : "no_file", "choose another name", "%s has this name",
                       S_ISDIR(f->mode) ? "a directory" : "a symbolic link or a special file");
        return false;
    }
    return change_allowed(x, f);
}

static bool allowed(void *arg, const struct facts *f, struct expected *ret_expect)
{
    struct upload *u = arg;

    *ret_expect = change_expects(u->x, f);
    return upload_allowed(u->x, f);
}

/* ---- the name ---- */

static void on_placed(void *arg, int status)
{
    struct upload *u = arg;

    if (status < 0)
        exchange_failed(u->x, status);
    else {
        if (u->has_mtime)
            exchange_add(u->x, "X-OC-Mtime", "accepted");
        exchange_empty(u->x, status == HIDDEN_NEW ? 201 : 204);
    }
}

static void on_synced(void *arg, int status)
{
    struct upload *u = arg;
    struct hidden_place place = {.user = exchange_user(u->x), .path = u->path, .allowed = allowed, .has_mtime = u->has_mtime,
                                 .mtime = u->mtime, .type = exchange_header(u->x, "Content-Type")};

    if (status < 0) {
        exchange_failed(u->x, status);
        return;
    }
    u->path = (struct path){0};
    hidden_place(u->hidden, &place, on_placed);
}

/* ---- the body ---- */

bool upload_too_large(const struct files *f, struct exchange *x, uint64_t size)
{
    if (f->upload_max == 0 || size <= f->upload_max)
        return false;
    exchange_error(x, 413, "too_large", "send a smaller file, or let an operator raise upload_max",
                   "this gateway takes files of up to %" PRIu64 " bytes",
                   f->upload_max);
    return true;
}

static size_t on_body(void *op, const void *data, size_t len)
{
    struct upload *u = op;
    size_t taken;

    if (upload_too_large(u->f, u->x, u->came + len)) {
        hidden_drop(TAKE(u->hidden)); /* nothing is heard of it after the answer */
        return len;
    }
    taken = hidden_write(u->hidden, data, len);
    digest_add(&u->digest, data, taken);
    u->came += taken;
    return taken;
}

static void on_body_end(void *op)
{
    struct upload *u = op;

    if (digest_holds(&u->digest)) {
        hidden_sync(u->hidden, on_synced);
        return;
    }
    hidden_drop(TAKE(u->hidden));
    exchange_error(u->x, 422, "digest", "send it again; nothing was changed", "what came does not have the checksum of Repr-Digest");
}

static void on_room(void *arg, int status)
{
    struct upload *u = arg;

    if (status < 0)
        exchange_failed(u->x, status);
    else
        exchange_go_on(u->x);
}

/* ---- the beginning ---- */

static void on_made(void *arg, int status)
{
    struct upload *u = arg;

    if (status < 0)
        exchange_failed(u->x, status);
    else
        exchange_take_body(u->x);
}

uint64_t upload_length(const struct exchange *x)
{
    const char *text = exchange_header(x, "Content-Length");

    return text ? strtoull(text, NULL, 10) : 0;
}

static void on_looked(struct walk *w, int status)
{
    struct upload *u = container_of(w, struct upload, walk);
    struct facts f = status == 0 ? w->facts : (struct facts){0};

    if (u->over) {
        upload_free(u);
        return;
    }
    if (status < 0 && status != -TC_E_NOENT)
        exchange_failed(u->x, status);
    else if (upload_allowed(u->x, &f))
        hidden_make(u->hidden, upload_length(u->x), on_made);
}

/* What is wrong with the request itself is said at once. */
static bool read_headers(struct upload *u)
{
    const char *mtime = exchange_header(u->x, "X-OC-Mtime"), *why = digest_start(&u->digest, exchange_header(u->x, "Repr-Digest"));

    u->has_mtime = mtime != NULL;
    if (u->path.dir)
        exchange_error(u->x, 400, "is_directory", "name the file without a / at its end", "this names a directory");
    else if (exchange_header(u->x, "Content-Range"))
        exchange_error(u->x, 400, "part", "send the whole file, without Content-Range; or in parts to /uploads",
                       "a part would replace the whole file");
    else if (why)
        exchange_error(u->x, 400, "bad_digest", "write it as sha-256=:BASE64:", "Repr-Digest: %s", why);
    else if (mtime && !seconds_parse(mtime, &u->mtime))
        exchange_error(u->x, 400, "bad_time", "give seconds since 1970", "X-OC-Mtime is no time: %s", mtime);
    else
        return !upload_too_large(u->f, u->x, upload_length(u->x));
    return false;
}

void upload_start(struct files *f, struct exchange *x, struct path *p)
{
    static const struct exchange_ops ops = {.body = on_body, .body_end = on_body_end, .over = on_over};
    struct upload *u = tc_calloc(1, sizeof *u);

    *u = (struct upload){.f = f, .x = x, .path = *p};
    f->n_ops++;
    exchange_own(x, &ops, u);
    if (!read_headers(u))
        return;
    u->hidden = hidden_new(f, on_room, u);
    u->walk = (struct walk){.f = f, .names = u->path.names, .n = u->path.n, .uploads = true, .done = on_looked};
    walk_start(&u->walk, exchange_user(x));
}
