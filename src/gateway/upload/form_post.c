/* SPDX-License-Identifier: Apache-2.0 */
/*
 * POST of a form: each part that is a file becomes one in the directory, one after the other, by a hidden file each.
 *
 *   directory ──► body ... ──FORM_PART──► hidden file ──► data ... ──FORM_PART_END──► sync ──► its name ──► body ... ──► JSON
 *
 * While a file begins or ends the body is held back. An error stops it: the answer names the file, and those that are done.
 */
#include <string.h>
#include <sys/stat.h>

#include "common/base/json_any.h"
#include "gateway/files/operation.h"
#include "gateway/files/removed.h"
#include "gateway/files/versions.h"
#include "gateway/gateway.h"
#include "gateway/http/flags.h"
#include "gateway/http/form.h"
#include "gateway/upload/hidden.h"

#define FILES_MAX 10000 /* of one form: the answer lists them */

struct post {
    struct operation op;
    struct form form;
    struct hidden *hidden; /* the file that is being written */
    struct path path;      /* its name */
    uint64_t size;
    const char *rest; /* data of the parser that had no room: before anything else */
    size_t rest_len;
    json_t *done;
    bool one, busy, answered, ended, complete;
};

static void post_fini(void *state)
{
    struct post *p = state;

    hidden_drop(p->hidden);
    path_fini(&p->path);
    json_decref(p->done);
}

/* If there is an error it says which file it is about, and what is there already. */
static void set_about(struct post *p)
{
    char *name = p->path.n ? path_text(&p->path) : NULL;

    exchange_about(p->op.x, json_pack("{s:o, s:O}", "file", name ? json_name(name) : json_null(), "done", p->done));
    free(name);
}

/* The answer will be an error. Nothing more is heard of the file. */
static struct exchange *fails(struct post *p)
{
    set_about(p);
    hidden_drop(TAKE(p->hidden));
    p->answered = true;
    return p->op.x;
}

static void answer(struct post *p)
{
    p->answered = true;
    if (!p->complete)
        exchange_error(fails(p), 400, "bad_form", "send the complete form", "the form is truncated");
    else if (json_array_size(p->done) == 0)
        exchange_error(fails(p), 400, "no_file", "attach a file, as curl -F file=@NAME does", "the form contains no file");
    else
        exchange_json(p->op.x, 201, json_incref(p->one && json_array_size(p->done) == 1 ? json_array_get(p->done, 0) : p->done));
}

/* ---- a file ends ---- */

static void on_placed(void *arg, int status)
{
    struct post *p = arg;
    char *href, *text;
    json_t *item;

    p->busy = false;
    if (status < 0) {
        exchange_failed(fails(p), status);
        return;
    }
    href = path_href(&p->path, NULL, false);
    text = path_text(&p->path);
    item = json_pack("{s:o, s:o, s:s, s:I, s:b}", "id", json_name(text + 1), "name", json_name(p->path.names[p->path.n - 1]), "href", href,
                     "size", (json_int_t)p->size, "new", status == HIDDEN_NEW);
    json_array_append_new(p->done, item);
    free(href);
    free(text);
    hidden_drop(TAKE(p->hidden));
    path_fini(&p->path);
    if (p->ended)
        answer(p);
    else
        exchange_go_on(p->op.x);
}

static bool allowed(void *arg, const struct facts *target, struct expected *ret_expect)
{
    struct post *p = arg;

    set_about(p);
    *ret_expect = change_expects(p->op.x, target);
    p->answered = !upload_allowed(p->op.x, target);
    return !p->answered;
}

static void on_synced(void *arg, int status)
{
    struct post *p = arg;
    struct hidden_place place = {.user = exchange_user(p->op.x), .path = path_copy(&p->path), .allowed = allowed, .type = p->form.type};

    if (status == 0) {
        hidden_place(p->hidden, &place, on_placed);
        return;
    }
    path_fini(&place.path);
    exchange_failed(fails(p), status);
}

/* ---- a file begins ---- */

static void on_room(void *arg, int status)
{
    struct post *p = arg;

    if (status < 0)
        exchange_failed(fails(p), status);
    else
        exchange_go_on(p->op.x);
}

static void on_made(void *arg, int status)
{
    struct post *p = arg;

    p->busy = false;
    if (status == 0 && p->ended) /* in the middle of the file's headers, or right behind them */
        answer(p);
    else
        on_room(p, status);
}

static void begin_file(struct post *p)
{
    const char *why;

    p->path = path_copy(&p->op.path);
    if (!path_extend(&p->path, p->form.filename, &why)) {
        exchange_error(fails(p), 400, "bad_name", "choose another name", "invalid file name in the form: %s", why);
        return;
    }
    if (json_array_size(p->done) == FILES_MAX) {
        exchange_error(fails(p), 413, "too_many", "send the rest in another form", "a form can contain at most %d files", FILES_MAX);
        return;
    }
    p->size = 0;
    p->busy = true;
    p->hidden = hidden_new(p->op.f, on_room, p);
    hidden_make(p->hidden, json_array_size(p->done) == 0 ? upload_length(p->op.x) : 0, on_made);
}

/* ---- the body ---- */

static void write_data(struct post *p, const char *data, size_t len)
{
    size_t taken = hidden_write(p->hidden, data, len);

    p->size += taken;
    p->rest = data + taken;
    p->rest_len = len - taken;
}

static void take_event(struct post *p, enum form_event e, const char *data, size_t len)
{
    if (e == FORM_PART && p->form.is_file && p->form.filename[0]) /* without a name: a field that was left empty */
        begin_file(p);
    else if (e == FORM_BAD)
        exchange_error(fails(p), 400, "bad_form", "send valid multipart/form-data, as browsers and curl -F do", "%s", p->form.why);
    else if (e == FORM_END)
        p->complete = true;
    else if (!p->hidden)
        return;
    else if (e == FORM_DATA && upload_too_large(p->op.f, p->op.x, p->size + len)) {
        hidden_drop(TAKE(p->hidden));
        p->answered = true;
    } else if (e == FORM_DATA)
        write_data(p, data, len);
    else if (e == FORM_PART_END) {
        p->busy = true;
        hidden_sync(p->hidden, on_synced);
    }
}

static size_t on_body(void *op, const void *body, size_t body_len)
{
    struct post *p = op;
    const char *at = body, *data = NULL;
    size_t left = body_len, len = 0;

    if (p->rest_len > 0 && !p->busy)
        write_data(p, p->rest, p->rest_len);
    while (left > 0 && p->rest_len == 0 && !p->busy && !p->answered) {
        enum form_event e = form_next(&p->form, &at, &left, &data, &len);

        take_event(p, e, data, len);
        if (p->rest_len > 0 && p->rest >= (const char *)body && p->rest < (const char *)body + body_len) { /* it comes again */
            at = p->rest;
            left = body_len - (size_t)(at - (const char *)body);
            p->rest_len = 0;
            break;
        }
    }
    return p->answered ? body_len : body_len - left;
}

static void on_body_end(void *op)
{
    struct post *p = op;

    p->ended = true;
    if (!p->busy)
        answer(p);
}

/* ---- the beginning ---- */

static void on_directory(struct walk *w, int status)
{
    struct post *p = container_of(w, struct post, op.walk);

    if (!operation_resume(&p->op, 0))
        return;
    if (status == 0 && !S_ISDIR(w->facts.mode))
        exchange_failed(fails(p), -TC_E_NOTDIR);
    else if (status < 0 && status != -TC_E_NOENT)
        exchange_failed(fails(p), status);
    else
        exchange_take_body(p->op.x);
}

/* @one: if there is just one, the answer tells of it, not a list. */
static void start(struct files *f, struct exchange *x, struct path *dir, bool one)
{
    static const struct operation_ops ops = {.exchange = {.body = on_body, .body_end = on_body_end, .over = operation_over},
                                             .fini = post_fini};
    struct post *p = operation_new(sizeof *p, &ops, f, x, dir);

    p->one = one;
    p->done = json_array();
    if (!form_start(&p->form, exchange_header(x, "Content-Type"))) {
        exchange_error(fails(p), 415, "no_form", "send multipart/form-data as curl -F file=@NAME does, or PUT the file",
                       "the request body is not a multipart form");
        return;
    }
    p->op.walk = (struct walk){.f = f, .names = p->op.path.names, .n = p->op.path.n, .uploads = true, .done = on_directory};
    walk_start(&p->op.walk, exchange_user(x));
}

void form_request(struct gateway *g, struct exchange *x, const struct exchange_request *req)
{
    const char *below = strchrnul(req->path + 1, '/'), *name = exchange_argument(x, "name");
    char *path = tc_asprintf("%s%s%s", below, name ? "/" : "", name ? name : ""); /* both are encoded */
    struct path p = {0};

    if (!files_path(x, path, &p) || !files_ready(&g->files, x)) {
        path_fini(&p);
    } else if (p.n && flag_is_set(x, "restore")) {
        removed_restore_start(&g->files, x, &p);
    } else if (p.n && exchange_has_argument(x, "version")) {
        version_back_start(&g->files, x, &p);
    } else if (!name && !p.dir) {
        path_fini(&p);
        exchange_add(x, "Allow", "GET, HEAD, PUT, DELETE, MKCOL, MOVE, COPY");
        exchange_error(x, 405, "bad_method", "use PUT to write a file, or POST a form to a directory path that ends with /",
                       "the method POST is not allowed for this path");
    } else if (name) {
        upload_start(&g->files, x, &p);
    } else {
        start(&g->files, x, &p, !below[0]);
    }
    free(path);
}
