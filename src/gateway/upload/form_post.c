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

#include "common/json_any.h"
#include "gateway/form.h"
#include "gateway/gateway.h"
#include "gateway/hidden.h"
#include "gateway/removed.h"
#include "gateway/versions.h"

#define FILES_MAX 10000 /* of one form: the answer lists them */

struct post {
    struct files *f;
    struct exchange *x;
    struct path dir;
    struct walk walk;
    struct form form;
    struct hidden *hidden; /* the file that is being written */
    struct path path;      /* its name */
    uint64_t size;
    const char *rest; /* data of the parser that had no room: before anything else */
    size_t rest_len;
    json_t *done;
    bool one, over, busy, answered, ended, complete;
};

static void post_free(struct post *p)
{
    walk_drop(&p->walk);
    path_fini(&p->dir);
    path_fini(&p->path);
    json_decref(p->done);
    p->f->n_ops--;
    free(p);
}

static void on_over(void *op)
{
    struct post *p = op;

    hidden_drop(TAKE(p->hidden));
    p->over = true;
    if (p->walk.call)
        tc_client_cancel(p->f->client, p->walk.call); /* its end frees */
    else
        post_free(p);
}

/* If there is an error it says which file it is about, and what is there already. */
static void set_about(struct post *p)
{
    char *name = p->path.n ? path_text(&p->path) : NULL;

    exchange_about(p->x, json_pack("{s:o, s:O}", "file", name ? json_name(name) : json_null(), "done", p->done));
    free(name);
}

/* The answer will be an error. Nothing more is heard of the file. */
static struct exchange *fails(struct post *p)
{
    set_about(p);
    hidden_drop(TAKE(p->hidden));
    p->answered = true;
    return p->x;
}

static void answer(struct post *p)
{
    p->answered = true;
    if (!p->complete)
        exchange_error(fails(p), 400, "bad_form", "send all of it", "the form breaks off before its end");
    else if (json_array_size(p->done) == 0)
        exchange_error(fails(p), 400, "no_file", "send it as curl -F file=@NAME does", "there is no file in the form");
    else
        exchange_json(p->x, 201, json_incref(p->one && json_array_size(p->done) == 1 ? json_array_get(p->done, 0) : p->done));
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
        exchange_go_on(p->x);
}

static bool allowed(void *arg, const struct facts *target, struct expected *ret_expect)
{
    struct post *p = arg;

    set_about(p);
    *ret_expect = change_expects(p->x, target);
    p->answered = !upload_allowed(p->x, target);
    return !p->answered;
}

static void on_synced(void *arg, int status)
{
    struct post *p = arg;
    struct hidden_place place = {.user = exchange_user(p->x), .path = path_copy(&p->path), .allowed = allowed, .type = p->form.type};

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
        exchange_go_on(p->x);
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

    p->path = path_copy(&p->dir);
    if (!path_extend(&p->path, p->form.filename, &why)) {
        exchange_error(fails(p), 400, "bad_name", "choose another name", "the form's file cannot have its name: %s", why);
        return;
    }
    if (json_array_size(p->done) == FILES_MAX) {
        exchange_error(fails(p), 413, "too_many", "send the rest in another form", "a form may have %d files", FILES_MAX);
        return;
    }
    p->size = 0;
    p->busy = true;
    p->hidden = hidden_new(p->f, on_room, p);
    hidden_make(p->hidden, json_array_size(p->done) == 0 ? upload_length(p->x) : 0, on_made);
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
        exchange_error(fails(p), 400, "bad_form", "send it as browsers and curl -F do", "%s", p->form.why);
    else if (e == FORM_END)
        p->complete = true;
    else if (!p->hidden)
        return;
    else if (e == FORM_DATA && upload_too_large(p->f, p->x, p->size + len)) {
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
    struct post *p = container_of(w, struct post, walk);

    if (p->over)
        post_free(p);
    else if (status == 0 && !S_ISDIR(w->facts.mode))
        exchange_failed(fails(p), -TC_E_NOTDIR);
    else if (status < 0 && status != -TC_E_NOENT)
        exchange_failed(fails(p), status);
    else
        exchange_take_body(p->x);
}

/* @one: if there is just one, the answer tells of it, not a list. */
static void start(struct files *f, struct exchange *x, struct path *dir, bool one)
{
    static const struct exchange_ops ops = {.body = on_body, .body_end = on_body_end, .over = on_over};
    struct post *p = tc_calloc(1, sizeof *p);

    *p = (struct post){.f = f, .x = x, .dir = *dir, .one = one, .done = json_array()};
    f->n_ops++;
    exchange_own(x, &ops, p);
    if (!form_start(&p->form, exchange_header(x, "Content-Type"))) {
        exchange_error(fails(p), 415, "no_form", "send multipart/form-data as curl -F file=@NAME does, or PUT the file",
                       "the body is not a form with files");
        return;
    }
    p->walk = (struct walk){.f = f, .names = p->dir.names, .n = p->dir.n, .uploads = true, .done = on_directory};
    walk_start(&p->walk, exchange_user(x));
}

void form_request(struct gateway *g, struct exchange *x, const struct exchange_request *req)
{
    const char *below = strchrnul(req->path + 1, '/'), *name = exchange_argument(x, "name"), *why;
    char *path = tc_asprintf("%s%s%s", below, name ? "/" : "", name ? name : ""); /* both are encoded */
    struct path p;

    if (!path_parse(path, &p, &why)) {
        exchange_error(x, 400, "bad_name", "encode each name by itself", "the path has %s", why);
    } else if (!g->files.client) {
        path_fini(&p);
        exchange_error(x, 503, "unavailable", "see tercet status", "the metadata members have not answered yet");
    } else if (p.n && exchange_has_argument(x, "restore")) {
        removed_restore_start(&g->files, x, &p);
    } else if (p.n && exchange_has_argument(x, "version")) {
        version_back_start(&g->files, x, &p);
    } else if (!name && !p.dir) {
        path_fini(&p);
        exchange_add(x, "Allow", "GET, HEAD, PUT, DELETE, MKCOL, MOVE, COPY");
        exchange_error(x, 405, "bad_method", "PUT writes a file; a form goes to a directory, with a / at its end",
                       "POST is not served here");
    } else if (name) {
        upload_start(&g->files, x, &p);
    } else {
        start(&g->files, x, &p, !below[0]);
    }
    free(path);
}
