/* SPDX-License-Identifier: Apache-2.0 */
/*
 * /uploads: tus 1.0, uploads that go on where they broke off, at any gateway.
 *
 *   POST ──► hidden file ID ──► state in ID.tus ──► 201 ─┐
 *   PATCH, HEAD, DELETE ──► ID.tus locked ──► its state ─┴► body ... ──► sync ──► state ──► all there? its name ──► answer
 *
 * The state is an attribute of a file of its own. Its offset moves only behind a sync, so what it says is durable; a dead gateway's
 * data may go further, with gaps, and is cut there. That file outlives the hidden one: a client that has missed the last answer
 * learns from it that all is done. upload_sweep() removes both a day after the last change.
 *
 * Whoever writes has a lock, which ends with his session. One who has not noticed that yet can save nothing any more: the
 * attribute with his state is gone, as his successor has written the next. A client that comes again takes the upload from its
 * own old connection: here at once, at another gateway when that has heard nothing for IDLE_NS. What has come by then is kept.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#include "gateway/gateway.h"
#include "gateway/http/conditions.h"
#include "gateway/upload/tus_int.h"
#include "namespace/expect.h"

#define VERSION "1.0.0"
#define EXTENSIONS "creation,creation-with-upload,termination,expiration"
#define PART_TYPE "application/offset+octet-stream"
#define SAVE_EACH (UINT64_C(32) << 20) /* so much is sent again at most after a gateway died */
#define IDLE_NS (15 * NS_PER_S)        /* below the client's deadline, for which others wait for the lock */

/* ---- the end ---- */

static void tus_free(struct tus *t)
{
    *t->at = t->next;
    if (t->next)
        t->next->at = t->at;
    user_unref(t->user);
    path_fini(&t->path);
    tus_state_fini(&t->state);
    free(t);
}

static void let_go(struct tus *t)
{
    if (t->info)
        tc_release(t->f->client, TAKE(t->info));
    if (t->info_ino)
        tc_forget(t->f->client, t->info_ino, 1);
    walk_drop(&t->own);
    walk_drop(&t->target);
    t->f->n_ops--;
    t->closed = true;
    if (!t->x)
        tus_free(t);
}

static void on_unlocked(void *arg, int status TC_UNUSED)
{
    let_go(arg);
}

static void unlock(struct tus *t)
{
    struct file_lock l = {.owner = (uintptr_t)t, .end = LOCK_END, .family = LOCK_FLOCK, .type = LOCK_UNLOCK};

    if (t->locked)
        (void)tc_lock(t->f->client, t->info, &l, false, on_unlocked, t);
    else
        let_go(t);
}

static void on_info_removed(void *arg, int status TC_UNUSED)
{
    unlock(arg);
}

void tus_end(struct tus *t)
{
    env_timer_cancel(t->f->env, &t->idle);
    t->busy = true;
    if (t->hidden) {
        hidden_keep(t->hidden, !t->fresh);
        hidden_drop(TAKE(t->hidden));
    }
    if (t->fresh && t->info_ino)
        (void)tc_unlink(t->f->client, t->own.facts.ino, t->info_name, false, on_info_removed, t);
    else
        unlock(t);
}

struct exchange *tus_asker(struct tus *t)
{
    if (!t->x || t->answered)
        return NULL;
    t->answered = true;
    return t->x;
}

static void fail(struct tus *t, int status)
{
    struct exchange *x = tus_asker(t);

    if (x)
        exchange_failed(x, status);
    tus_end(t);
}

bool tus_goes_on(struct tus *t, int status)
{
    t->call = NULL;
    if (t->x && !t->answered && status == 0)
        return true;
    fail(t, status);
    return false;
}

void tus_set_names(struct tus *t, const char *id)
{
    snprintf(t->id, sizeof t->id, "%.*s", TUS_ID_LEN, id);
    snprintf(t->info_name, sizeof t->info_name, "%s.tus", t->id);
}

/* ---- answers ---- */

static void add_number(struct exchange *x, const char *name, uint64_t value)
{
    char text[24];

    snprintf(text, sizeof text, "%" PRIu64, value);
    exchange_add(x, name, text);
}

void tus_succeed(struct tus *t)
{
    struct exchange *x = tus_asker(t);
    char date[HTTP_DATE_SIZE], location[TUS_ID_LEN + 16];

    if (!x)
        return;
    t->fresh = false;
    add_number(x, "Upload-Offset", t->state.offset);
    if (t->state.offset < t->state.length) {
        http_date(env_realtime(t->f->env) + UPLOAD_KEPT_NS, date);
        exchange_add(x, "Upload-Expires", date);
    }
    if (t->what == TUS_CREATE) {
        snprintf(location, sizeof location, "/uploads/%s", t->id);
        exchange_add(x, "Location", location);
    } else if (t->what == TUS_LOOK) {
        exchange_add(x, "Cache-Control", "no-store");
        add_number(x, "Upload-Length", t->state.length);
        if (t->state.metadata[0])
            exchange_add(x, "Upload-Metadata", t->state.metadata);
    }
    exchange_empty(x, t->what == TUS_CREATE ? 201 : t->what == TUS_LOOK ? 200 : 204);
}

/* ---- its name ---- */

static void on_placed(void *arg, int status)
{
    struct tus *t = arg;

    if (status < 0) { /* what came is kept: the next request tries again */
        fail(t, status);
        return;
    }
    tus_succeed(t);
    tus_end(t);
}

static bool allowed(void *arg, const struct facts *target, struct expected *ret_expect)
{
    struct tus *t = arg;
    const struct attr a = {.ino = target->ino, .size = target->size, .mtime = target->mtime, .ctime = target->ctime};
    struct exchange *x;

    *ret_expect = t->state.expect;
    if (!expected_holds(&t->state.expect, target->ino ? &a : NULL)) {
        fail(t, -TC_E_CHANGED);
        return false;
    }
    if (!target->ino || (S_ISREG(target->mode) && !t->state.only_new))
        return true;
    x = tus_asker(t);
    if (x && S_ISREG(target->mode))
        exchange_error(x, 412, "exists", "DELETE the upload and start a new one", "a file with this name was created during the upload");
    else if (x)
        exchange_error(x, 409, "no_file", "rename the existing entry and try again, or DELETE the upload",
                       "the destination exists and is not a regular file");
    tus_end(t);
    return false;
}

void tus_place(struct tus *t)
{
    char *type = tus_metadata_get(t->state.metadata, "filetype"), *mtime = tus_metadata_get(t->state.metadata, "mtime");
    struct hidden_place p = {.user = t->user, .path = path_copy(&t->path), .allowed = allowed, .type = type};

    if (t->x)
        exchange_log_target(t->x, &t->path);
    p.has_mtime = mtime && seconds_parse(mtime, &p.mtime);
    hidden_place(t->hidden, &p, on_placed);
    free(type);
    free(mtime);
}

/* ---- the body ---- */

static void on_saved(void *arg, int status)
{
    struct tus *t = arg;

    t->call = NULL;
    t->busy = false;
    t->heard = env_now(t->f->env);
    if (status < 0)
        fail(t, status == -TC_E_NODATA ? -TC_E_LEASE_LOST : status); /* another one has taken it over */
    else
        tus_next(t);
}

void tus_state_name(const struct tus *t, char out[TUS_STATE_SIZE])
{
    snprintf(out, TUS_STATE_SIZE, TUS_STATE "%" PRIu64, t->turn);
}

static void on_synced(void *arg, int status)
{
    struct tus *t = arg;
    char name[TUS_STATE_SIZE], *text;

    if (status < 0) {
        fail(t, status);
        return;
    }
    t->state.offset = hidden_size(t->hidden);
    text = tus_state_text(&t->state);
    tus_state_name(t, name);
    t->call = tc_setxattr(t->f->client, t->info_ino, name, text, strlen(text), XATTR_REPLACE, on_saved, t);
    free(text);
}

static void save(struct tus *t)
{
    t->busy = true;
    hidden_sync(t->hidden, on_synced);
}

void tus_next(struct tus *t)
{
    bool nobody = !t->x || t->answered;

    if (nobody && t->fresh) {
        tus_end(t);
    } else if ((t->ended || nobody) && hidden_size(t->hidden) > t->state.offset) {
        save(t);
    } else if (t->state.offset == t->state.length) {
        t->busy = true;
        tus_place(t);
    } else if (t->ended || nobody) {
        tus_succeed(t);
        tus_end(t);
    } else {
        exchange_go_on(t->x);
    }
}

/* What is in flight before the body; NULL if nothing is, or only the hidden file is opened. */
static struct tc_call *call_of(const struct tus *t)
{
    return t->call ? t->call : t->own.call ? t->own.call : t->target.call;
}

/* Nothing more is taken from this client; what came is kept. */
static void interrupt(struct tus *t, const char *why)
{
    struct exchange *x = tus_asker(t);

    if (x)
        exchange_error(x, 503, "interrupted", "read the offset with HEAD, and resume from there", "%s", why);
    if (t->busy)
        return;
    if (t->body)
        tus_next(t);
    else if (call_of(t))
        tc_client_cancel(t->f->client, call_of(t));
}

static void on_idle(struct env_timer *timer)
{
    struct tus *t = container_of(timer, struct tus, idle);

    if (env_now(t->f->env) >= t->heard + IDLE_NS && !t->busy)
        interrupt(t, "the upload timed out because no data arrived");
    else
        env_timer_set(t->f->env, timer, t->heard + IDLE_NS > env_now(t->f->env) ? t->heard + IDLE_NS : env_now(t->f->env) + IDLE_NS);
}

static size_t on_body(void *op, const void *data, size_t len)
{
    struct tus *t = op;
    uint64_t size, save_at;
    size_t taken;

    if (t->busy)
        return 0;
    size = hidden_size(t->hidden);
    save_at = (size / SAVE_EACH + 1) * SAVE_EACH;
    if (len > t->state.length - size) {
        exchange_error(tus_asker(t), 413, "too_long", "send no more than Upload-Length bytes",
                       "the upload exceeds its declared length of %" PRIu64 " bytes",
                       t->state.length);
        tus_next(t);
        return len;
    }
    t->heard = env_now(t->f->env);
    taken = hidden_write(t->hidden, data, (size_t)MIN(len, save_at - size));
    if (hidden_size(t->hidden) == save_at)
        save(t);
    return taken;
}

static void on_body_end(void *op)
{
    struct tus *t = op;

    t->ended = true;
    if (!t->busy)
        tus_next(t);
}

void tus_on_room(void *arg, int status)
{
    struct tus *t = arg;

    t->heard = env_now(t->f->env);
    if (status < 0)
        fail(t, status);
    else if (t->x)
        exchange_go_on(t->x);
}

void tus_take_body(struct tus *t)
{
    t->body = true;
    t->heard = env_now(t->f->env);
    env_timer_set(t->f->env, &t->idle, t->heard + IDLE_NS);
    exchange_take_body(t->x);
}

static void on_over(void *op)
{
    struct tus *t = op;
    t->x = NULL;
    if (t->closed)
        tus_free(t);
    else if (t->body && !t->busy)
        tus_next(t);
    else if (!t->body && !t->busy && call_of(t))
        tc_client_cancel(t->f->client, call_of(t));
}

/* ---- requests ---- */

static bool read_id(const char *path, char id[TUS_ID_LEN + 1])
{
    static const char prefix[] = "/uploads/";
    const char *s = path + sizeof prefix - 1;

    if (strncmp(path, prefix, sizeof prefix - 1) != 0 || strlen(s) != TUS_ID_LEN || strspn(s, "0123456789abcdef") != TUS_ID_LEN)
        return false;
    memcpy(id, s, TUS_ID_LEN + 1);
    return true;
}

static void start(struct files *f, struct exchange *x, enum tus_what what, const char *id)
{
    static const struct exchange_ops ops = {.body = on_body, .body_end = on_body_end, .over = on_over};
    struct tus *t = tc_calloc(1, sizeof *t);

    *t = (struct tus){.f = f, .x = x, .user = user_ref(exchange_user(x)), .what = what, .fresh = what == TUS_CREATE, .idle.fn = on_idle,
                      .next = f->tus, .at = &f->tus};
    if (t->next)
        t->next->at = &t->next;
    f->tus = t;
    f->n_ops++;
    exchange_own(x, &ops, t);
    if (what == TUS_CREATE) {
        tus_create(t);
        return;
    }
    tus_set_names(t, id);
    for (struct tus *o = t->next, *following; o; o = following) { /* the same client, before its connection broke */
        following = o->next;
        if (strcmp(o->id, id) == 0 && o->what == TUS_APPEND && !o->ended && !o->answered)
            interrupt(o, "the upload was resumed by another request");
    }
    tus_open(t);
}

void tus_mark(struct exchange *x, const struct exchange_request *req)
{
    if (strcmp(req->path, "/uploads") == 0 || strncmp(req->path, "/uploads/", strlen("/uploads/")) == 0)
        exchange_add(x, "Tus-Resumable", VERSION);
}

static void options(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    exchange_add(x, "Tus-Version", VERSION);
    exchange_add(x, "Tus-Extension", EXTENSIONS);
    if (g->files.upload_max)
        add_number(x, "Tus-Max-Size", g->files.upload_max);
    exchange_empty(x, 204);
}

/* Some proxies let only GET and POST pass. */
static const char *method_of(const struct exchange *x, const struct exchange_request *req)
{
    const char *method = exchange_header(x, "X-HTTP-Method-Override");

    return method && strcmp(req->method, "POST") == 0 ? method : req->method;
}

static void request(struct gateway *g, struct exchange *x, const struct exchange_request *req)
{
    static const struct {
        const char *method;
        enum tus_what what;
    } known[] = {{"POST", TUS_CREATE}, {"HEAD", TUS_LOOK}, {"GET", TUS_LOOK}, {"PATCH", TUS_APPEND}, {"DELETE", TUS_END}};
    const char *method = method_of(x, req), *version = exchange_header(x, "Tus-Resumable"), *type = exchange_header(x, "Content-Type");
    char id[TUS_ID_LEN + 1] = "";
    bool endpoint = strcmp(req->path, "/uploads") == 0 || strcmp(req->path, "/uploads/") == 0;
    size_t i = 0;

    while (i < ARRAY_SIZE(known) && strcmp(known[i].method, method) != 0)
        i++;
    if (!version || strcmp(version, VERSION) != 0) {
        exchange_add(x, "Tus-Version", VERSION);
        exchange_error(x, 412, "version", "send Tus-Resumable: " VERSION, "this endpoint requires tus " VERSION);
    } else if (i == ARRAY_SIZE(known) || (known[i].what == TUS_CREATE) != endpoint) {
        exchange_error(x, 405, "bad_method", "start an upload with POST /uploads, then use HEAD, PATCH or DELETE on its Location",
                       "the method %s is not allowed for this path", method);
    } else if (known[i].what != TUS_CREATE && !read_id(req->path, id)) {
        exchange_error(x, 404, "not_found", "start it again with POST /uploads", "the upload does not exist or has expired");
    } else if ((known[i].what == TUS_APPEND || (known[i].what == TUS_CREATE && exchange_has_body(x))) &&
               (!type || strcmp(type, PART_TYPE) != 0)) {
        exchange_error(x, 415, "bad_type", "send Content-Type: " PART_TYPE,
                       "the request has the wrong Content-Type for a resumable upload");
    } else if (files_ready(&g->files, x)) {
        start(&g->files, x, known[i].what, id);
    }
}

const struct route tus_routes[] = {
    {"OPTIONS", "/uploads", ROLE_NONE, options},
    {"OPTIONS", "/uploads/", ROLE_NONE, options},
    {"POST", "/uploads", ROLE_WRITE, request},
    {"POST", "/uploads/", ROLE_WRITE, request},
    {"GET", "/uploads/", ROLE_WRITE, request},
    {"PATCH", "/uploads/", ROLE_WRITE, request},
    {"DELETE", "/uploads/", ROLE_WRITE, request},
    {0},
};
