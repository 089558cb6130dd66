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

#include "gateway/files/operation.h"
#include "gateway/http/conditions.h"
#include "gateway/http/digest.h"
#include "gateway/upload/hidden.h"

struct upload {
    struct operation op;
    struct hidden *hidden;
    struct digest digest;
    bool has_mtime;
    uint64_t mtime, came;
};

static void upload_fini(void *state)
{
    struct upload *u = state;

    hidden_drop(u->hidden);
}

/* ---- may it be written? ---- */

bool upload_allowed(struct exchange *x, const struct facts *f)
{
    if (f->ino && !S_ISREG(f->mode)) {
        exchange_error(x, 409, S_ISDIR(f->mode) ? "is_directory" : "no_file", "choose another name", "%s with this name already exists",
                       S_ISDIR(f->mode) ? "a directory" : "a symbolic link or a special file");
        return false;
    }
    return change_allowed(x, f);
}

bool upload_may_replace(void *state, const struct facts *f, struct expected *ret_expect)
{
    struct operation *op = state;

    *ret_expect = change_expects(op->x, f);
    return upload_allowed(op->x, f);
}

/* ---- the name ---- */

static void on_placed(void *arg, int status)
{
    struct upload *u = arg;

    if (!operation_resume(&u->op, status))
        return;
    if (u->has_mtime)
        exchange_add(u->op.x, "X-OC-Mtime", "accepted");
    exchange_empty(u->op.x, status == HIDDEN_NEW ? 201 : 204);
}

static void on_synced(void *arg, int status)
{
    struct upload *u = arg;
    struct hidden_place place = {.user = exchange_user(u->op.x), .path = u->op.path, .allowed = upload_may_replace,
                                 .has_mtime = u->has_mtime, .mtime = u->mtime, .type = exchange_header(u->op.x, "Content-Type")};

    if (!operation_resume(&u->op, status))
        return;
    u->op.path = (struct path){0};
    hidden_place(u->hidden, &place, on_placed);
}

/* ---- the body ---- */

bool upload_too_large(const struct files *f, struct exchange *x, uint64_t size)
{
    if (f->upload_max == 0 || size <= f->upload_max)
        return false;
    exchange_error(x, 413, "too_large", "upload a smaller file, or ask an administrator to raise upload_max",
                   "the file exceeds this gateway's upload limit of %" PRIu64 " bytes",
                   f->upload_max);
    return true;
}

static size_t on_body(void *op, const void *data, size_t len)
{
    struct upload *u = op;
    size_t taken;

    if (upload_too_large(u->op.f, u->op.x, u->came + len)) {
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
    exchange_error(u->op.x, 422, "digest", "upload it again; nothing was changed",
                   "the uploaded data does not match the checksum in Repr-Digest");
}

static void on_room(void *arg, int status)
{
    struct upload *u = arg;

    if (operation_resume(&u->op, status))
        exchange_go_on(u->op.x);
}

/* ---- the beginning ---- */

static void on_made(void *arg, int status)
{
    struct upload *u = arg;

    if (operation_resume(&u->op, status))
        exchange_take_body(u->op.x);
}

uint64_t upload_length(const struct exchange *x)
{
    const char *text = exchange_header(x, "Content-Length");

    return text ? strtoull(text, NULL, 10) : 0;
}

static void on_looked(struct walk *w, int status)
{
    struct upload *u = container_of(w, struct upload, op.walk);
    struct facts f = status == 0 ? w->facts : (struct facts){0};

    if (operation_resume(&u->op, status == -TC_E_NOENT ? 0 : status) && upload_allowed(u->op.x, &f))
        hidden_make(u->hidden, upload_length(u->op.x), on_made);
}

/* What is wrong with the request itself is said at once. */
static bool read_headers(struct upload *u)
{
    const char *mtime = exchange_header(u->op.x, "X-OC-Mtime"), *why = digest_start(&u->digest, exchange_header(u->op.x, "Repr-Digest"));

    u->has_mtime = mtime != NULL;
    if (u->op.path.dir)
        exchange_error(u->op.x, 400, "is_directory", "remove the trailing slash", "the path ends with a slash, so it names a directory");
    else if (exchange_header(u->op.x, "Content-Range"))
        exchange_error(u->op.x, 400, "part", "send the whole file without Content-Range, or use a resumable upload at /uploads",
                       "partial uploads with Content-Range are not supported");
    else if (why)
        exchange_error(u->op.x, 400, "bad_digest", "use the form sha-256=:BASE64:", "invalid Repr-Digest header: %s", why);
    else if (mtime && !seconds_parse(mtime, &u->mtime))
        exchange_error(u->op.x, 400, "bad_time", "give the time in seconds since 1970", "invalid X-OC-Mtime header: %s", mtime);
    else
        return !upload_too_large(u->op.f, u->op.x, upload_length(u->op.x));
    return false;
}

void upload_start(struct files *f, struct exchange *x, struct path *p)
{
    static const struct operation_ops ops = {.exchange = {.body = on_body, .body_end = on_body_end, .over = operation_over},
                                             .fini = upload_fini};
    struct upload *u = operation_new(sizeof *u, &ops, f, x, p);

    if (!read_headers(u))
        return;
    u->hidden = hidden_new(f, on_room, u);
    u->op.walk = (struct walk){.f = f, .names = u->op.path.names, .n = u->op.path.n, .uploads = true, .done = on_looked};
    walk_start(&u->op.walk, exchange_user(x));
}
