/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Serves /uploads with tus 1.0, the protocol for uploads that resume where they broke off, at any gateway. POST creates an upload, PATCH
 * appends to it, HEAD reports its offset, DELETE cancels it, and OPTIONS describes the server. Only the user who created an upload can use
 * it. The data goes to the temporary file /.tercet/upload/ID, which is renamed to its destination ("published") when it is complete.
 *
 *   POST ──► temporary file ID ──► state in ID.tus ────────┐
 *   PATCH, HEAD, DELETE ──► lock ID.tus ──► read the state ┴► body ──► sync ──► save the state ──► publish if complete ──► response
 *
 * The state is an extended attribute of a file of its own. Its offset advances only after a sync, so the data up to it is durable. A dead
 * gateway's data may go further, with gaps, and is truncated there. That file outlives the temporary one, so a client that has missed the
 * last response learns from it that the upload is complete. cleanup_uploads() deletes both a day after the last change.
 *
 * A writer holds a lock, which ends with its session. A writer that has not noticed that yet cannot save anything any more, because its
 * successor has written the state under the next number and deleted the previous attribute. A client that reconnects takes the upload from
 * its own old connection: at once on the same gateway, and otherwise when that has received nothing for IDLE_NS. What has arrived is kept.
 *
 * The data between two saves is reserved under the quotas of the destination (reservation.h) before it is read.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/xattr.h>
#include <utlist.h>

#include "gateway/gateway.h"
#include "gateway/upload/reservation.h"
#include "gateway/upload/tus.h"
#include "gateway/upload/upload.h"

#define VERSION "1.0.0"
#define EXTENSIONS "creation,creation-with-upload,termination,expiration"
#define PART_TYPE "application/offset+octet-stream"
#define SAVE_EACH (UINT64_C(32) << 20) /* At most so much is sent again after a gateway has died. */
#define IDLE_NS (15 * NS_PER_S)        /* below the client's deadline, for which others wait for the lock */

#define STATE_PREFIX "user.tercet.upload." /* followed by the number of the writer's turn */
#define TUS_ID_LEN 32

enum tus_what { TUS_CREATE, TUS_LOOK, TUS_APPEND, TUS_END };

struct tus {
    struct request *rq;
    struct tus *prev, *next; /* in files->tus */
    enum tus_what what;
    char id[TUS_ID_LEN + 1], info_name[TUS_ID_LEN + 5];

    uint64_t dir, info_ino;
    struct tc_file *info;
    uint64_t lock_owner; /* It is unique in this gateway. An address would differ between runs of a simulation. */
    struct tus_state state;
    uint64_t turn;
    struct path path;
    struct pathfs_temp *temp;
    uint64_t reserved; /* the offset up to which this request has made sure of the reservation */
};

static void tus_fini(struct fiber *f TC_UNUSED, void *arg)
{
    struct tus *t = arg;

    DL_DELETE(t->rq->files->tus, t);
    path_fini(&t->path);
    tus_state_fini(&t->state);
}

static void set_names(struct tus *t, const char *id)
{
    snprintf(t->id, sizeof t->id, "%.*s", TUS_ID_LEN, id);
    snprintf(t->info_name, sizeof t->info_name, "%s.tus", t->id);
}

static bool set_path(struct tus *t, const char **ret_why)
{
    char *path = tus_metadata_get(t->state.metadata, "path");

    path = fiber_own(t->rq->f, path ? path : tus_metadata_get(t->state.metadata, "filename"));
    return path_extend(&t->path, path ? path : "", ret_why);
}

static int unlink_file(const struct tus *t, const char *name)
{
    return pathfs_unlink(t->rq->f, (struct pathfs_name){.dir = t->dir, .name = name}, false, (struct pathfs_user){0});
}

/* ---- the state ---- */

static const char *state_name(const struct tus *t, uint64_t turn)
{
    return fiber_own(t->rq->f, tc_asprintf(STATE_PREFIX "%" PRIu64, turn));
}

static int write_state(const struct tus *t, uint64_t turn, uint32_t flags)
{
    struct fiber *f = t->rq->f;
    size_t mark = fiber_mark(f);
    int r = pathfs_setxattr(f, t->info_ino, state_name(t, turn), wire_str_of(fiber_own(f, tus_state_text(&t->state))), flags);

    fiber_release(f, mark);
    return r;
}

/* The state of the latest turn counts. An upload has none if its gateway died while creating it. */
static int read_state(struct tus *t)
{
    struct wire_str names = {0}, text;
    const char *why;
    int r = pathfs_listxattr(t->rq->f, t->info_ino, &names);

    for (size_t at = 0; at < names.n; at += strlen(names.p + at) + 1) {
        if (strncmp(names.p + at, STATE_PREFIX, strlen(STATE_PREFIX)) == 0)
            t->turn = MAX(t->turn, strtoull(names.p + at + strlen(STATE_PREFIX), NULL, 10));
    }
    r = r < 0 ? r : pathfs_getxattr(t->rq->f, t->info_ino, state_name(t, t->turn), &text);
    if (r < 0)
        return r == -TC_E_NODATA ? -TC_E_NOENT : r;
    if (!tus_state_parse(text.p, text.n, &t->state) || !set_path(t, &why))
        return -TC_E_IO;
    return strcmp(t->state.user, exchange_user(t->rq->x)->name) == 0 ? 0 : -TC_E_NOENT;
}

static int set_lock(const struct tus *t, bool locked)
{
    const struct file_lock l = {.owner = t->lock_owner, .end = LOCK_END, .family = LOCK_FLOCK,
                                .type = locked ? LOCK_EXCLUSIVE : LOCK_UNLOCK};

    return PATHFS_CALL(t->rq->f, tc_lock, t->info, &l, locked, pathfs_on_status);
}

static void unlock(struct fiber *f TC_UNUSED, void *t)
{
    (void)set_lock(t, false);
}

static int lock_and_read_state(struct tus *t)
{
    struct fiber *f = t->rq->f;
    struct node dir, info;
    int r = pathfs_private_dir(f, PATHFS_TEMP_DIR, false, &dir);

    r = r < 0 ? r : pathfs_lookup(f, 0, dir.ino, t->info_name, &info);
    r = r < 0 ? r : pathfs_open(f, info.ino, TC_OPEN_READ | TC_OPEN_WRITE, &t->info, NULL);
    if (r < 0)
        return r;
    t->dir = dir.ino;
    t->info_ino = info.ino;
    t->lock_owner = ++t->rq->files->tus_locks;
    r = set_lock(t, true);
    if (r == -TC_E_DEADLINE && !exchange_status(t->rq->x))
        return exchange_error(t->rq->x, 423, "busy", "try again shortly", "another gateway is still writing this upload");
    if (r == 0)
        fiber_defer(f, unlock, t);
    return r < 0 ? r : read_state(t);
}

/* ---- responses ---- */

static void add_number(struct exchange *x, const char *name, uint64_t value)
{
    char text[24];

    snprintf(text, sizeof text, "%" PRIu64, value);
    exchange_add(x, name, text);
}

/* Whether the client can no longer learn the outcome, because it has left or has been told of an error. */
static bool is_unheard(const struct tus *t)
{
    return t->rq->abandoned || exchange_status(t->rq->x);
}

static int succeed(struct tus *t)
{
    struct exchange *x = t->rq->x;
    char date[HTTP_DATE_SIZE];

    if (is_unheard(t))
        return 0;
    add_number(x, "Upload-Offset", t->state.offset);
    if (t->state.offset < t->state.length) {
        http_date(env_realtime(t->rq->files->fs.env) + UPLOAD_KEPT_NS, date);
        exchange_add(x, "Upload-Expires", date);
    }
    if (t->what == TUS_CREATE) {
        t->temp->keep = true;
        exchange_add(x, "Location", fiber_own(t->rq->f, tc_asprintf("/uploads/%s", t->id)));
    } else if (t->what == TUS_LOOK) {
        exchange_add(x, "Cache-Control", "no-store");
        add_number(x, "Upload-Length", t->state.length);
        if (t->state.metadata[0])
            exchange_add(x, "Upload-Metadata", t->state.metadata);
    }
    exchange_empty(x, t->what == TUS_CREATE ? 201 : t->what == TUS_LOOK ? 200 : 204);
    return 0;
}

static int refuse_excess(const struct tus *t)
{
    return exchange_error(t->rq->x, 413, "too_long", "send no more than Upload-Length bytes",
                          "the upload exceeds its declared length of %" PRIu64 " bytes", t->state.length);
}

/* Takes nothing more from this client. What has arrived is kept. */
static void interrupt(struct tus *t, const char *why)
{
    exchange_error(t->rq->x, 503, "interrupted", "read the offset with HEAD, and resume from there", "%s", why);
    request_abandon(t->rq);
}

/* ---- quotas ---- */

static int reserve(const struct tus *t, uint64_t number, uint64_t bytes)
{
    struct fiber *f = t->rq->f;
    size_t mark = fiber_mark(f);
    struct reservation res = {.dir = PATHFS_TEMP_DIR, .id = t->id, .holder = t->info_ino};
    struct pathfs_path p = {0};
    int r = files_resolve(t->rq, &t->path, 0, &p);

    if (r == 0 && S_ISREG(p.node.mode) && !p.node.version)
        res.replaced = p.node;
    if (p.depth > 0 && !failure_is_temporary(r)) { /* Any other obstacle is reported when the upload is published. */
        res.target = fiber_own(f, tc_asprintf("%" PRIx64 "%s", p.dirs[0].ino, (char *)fiber_own(f, path_text(&t->path))));
        r = -TC_E_CHANGED;
        for (unsigned depth = p.depth; r == -TC_E_CHANGED && depth > 0; depth--) {
            res.parent = p.dirs[depth - 1].ino;
            r = reservation_add(f, &res, number, bytes);
        }
    }
    fiber_release(f, mark);
    return r;
}

/* Reserves the piece that contains the byte at @offset. */
static int reserve_at(struct tus *t, uint64_t offset)
{
    uint64_t start = offset - offset % SAVE_EACH;

    if (offset < t->reserved || offset == t->state.length)
        return 0;
    t->reserved = MIN(start + SAVE_EACH, t->state.length);
    return reserve(t, start / SAVE_EACH, t->reserved - start);
}

static void release_reservations(const struct tus *t)
{
    reservation_release(t->rq->f, reservation_find(t->rq->f, PATHFS_TEMP_DIR, t->id, t->info_ino));
}

/* ---- the data ---- */

static int check_target(void *arg, const struct node *target, struct expected *ret_expect)
{
    const struct tus *t = arg;
    struct exchange *x = t->rq->x;

    *ret_expect = t->state.expect;
    if (!node_satisfies(target, &t->state.expect))
        return -TC_E_CHANGED;
    if (!target->ino || (S_ISREG(target->mode) && !t->state.only_new))
        return 0;
    if (is_unheard(t))
        return -TC_E_EXIST;
    if (S_ISREG(target->mode))
        return exchange_error(x, 412, "exists", "DELETE the upload and start a new one",
                              "a file with this name was created during the upload");
    return exchange_error(x, 409, "no_file", "rename the existing entry and try again, or DELETE the upload",
                          "the destination exists and is not a regular file");
}

/* After a failure the data is kept, and the next request tries again. */
static int publish(struct tus *t)
{
    struct fiber *f = t->rq->f;
    const char *type = fiber_own(f, tus_metadata_get(t->state.metadata, "filetype"));
    const char *text = fiber_own(f, tus_metadata_get(t->state.metadata, "mtime"));
    uint64_t mtime;
    struct pathfs_publication p = {.check = check_target, .arg = t, .mtime = text && seconds_parse(text, &mtime) ? &mtime : NULL};
    int r;

    exchange_log_target(t->rq->x, &t->path);
    r = upload_publish(t->rq, t->temp, &t->path, type, &p);
    if (r == 0)
        release_reservations(t);
    return r;
}

static int save(struct tus *t, struct pathfs_writer *w)
{
    int r = pathfs_writer_sync(w);

    if (r < 0)
        return r;
    t->state.offset = pathfs_writer_end(w);
    r = write_state(t, t->turn, XATTR_REPLACE);
    return r == -TC_E_NODATA ? -TC_E_LEASE_LOST : r; /* Another gateway has taken the upload over. */
}

/* Writes the body until it ends or breaks off. Only a failure of the filesystem is an error. */
static int receive(struct tus *t, struct pathfs_writer *w)
{
    uint64_t length = upload_length(t->rq->x), end = length ? t->state.offset + length : UINT64_MAX;
    int r = 0;

    while (r == 0 && !is_unheard(t) && exchange_has_body(t->rq->x)) {
        uint64_t size = pathfs_writer_end(w), until_save = SAVE_EACH - size % SAVE_EACH;
        const char *data;
        ssize_t n;

        r = size == end ? 0 : reserve_at(t, size);
        if (r < 0)
            break;
        n = request_read(t->rq, (size_t)until_save, env_now(t->rq->files->fs.env) + IDLE_NS, &data);
        if (n == -TC_E_TIMEDOUT)
            interrupt(t, "the upload timed out because no data arrived");
        else if (n > 0 && (uint64_t)n > t->state.length - size)
            (void)refuse_excess(t);
        if (n <= 0 || is_unheard(t))
            break;
        pathfs_writer_add(w, data, (size_t)n);
        r = (uint64_t)n == until_save ? save(t, w) : pathfs_writer_wait(w);
    }
    return r;
}

/* What has arrived is saved and published even if the client has left, unless it has never learned the upload's name. */
static int transfer(struct tus *t, bool takes_body)
{
    struct pathfs_writer *w = upload_writer(t->rq->f, t->temp, t->state.offset, t->state.length - t->state.offset);
    int r;

    t->rq->f->shielded = true;
    r = takes_body ? receive(t, w) : 0;
    if (r < 0 || (t->what == TUS_CREATE && is_unheard(t)))
        return r;
    if (pathfs_writer_end(w) > t->state.offset)
        r = save(t, w);
    if (r == 0 && t->state.offset == t->state.length)
        r = publish(t);
    return r < 0 ? r : succeed(t);
}

/* ---- the methods ---- */

static int read_creation(struct tus *t)
{
    struct exchange *x = t->rq->x;
    const char *metadata = exchange_header(x, "Upload-Metadata"), *none = exchange_header(x, "If-None-Match"), *why;
    uint64_t length;

    if (exchange_header(x, "Upload-Defer-Length"))
        return exchange_error(x, 400, "no_length", "send the Upload-Length header", "uploads with a deferred length are not supported");
    if (!tus_number(exchange_header(x, "Upload-Length"), &length))
        return exchange_error(x, 400, "no_length", "send the file's size in bytes as Upload-Length",
                              "the Upload-Length header is missing or is not a number");
    if (metadata && !tus_metadata_good(metadata))
        return exchange_error(x, 400, "bad_metadata", "send comma-separated pairs of a key and a base64 value",
                              "the Upload-Metadata header is malformed");
    t->state = (struct tus_state){.length = length, .only_new = none && etag_any(none), .user = tc_strdup(exchange_user(x)->name),
                                  .metadata = tc_strdup(metadata ? metadata : "")};
    if (!set_path(t, &why))
        return exchange_error(x, 400, "bad_name", "set path or filename in Upload-Metadata",
                              "the upload has no valid destination: %s", why);
    if (upload_length(x) > length)
        return exchange_error(x, 413, "too_long", "send no more than Upload-Length bytes", "the request body is longer than Upload-Length");
    return upload_check_size(t->rq, length);
}

static void unlink_unless_announced(struct fiber *f TC_UNUSED, void *arg)
{
    const struct tus *t = arg;

    if (exchange_status(t->rq->x) == 201)
        return;
    release_reservations(t);
    (void)unlink_file(t, t->info_name);
}

static int create(struct tus *t)
{
    struct request *rq = t->rq;
    struct node target, info;
    int r = read_creation(t);

    r = r < 0 ? r : upload_find_target(rq, &t->path, &target);
    r = r < 0 ? r : upload_check_target(rq->x, &target);
    r = r < 0 ? r : pathfs_temp_create(rq->f, t->state.length, &t->temp);
    if (r < 0)
        return r;
    t->state.expect = change_expects(rq->x, &target);
    t->dir = t->temp->dir;
    set_names(t, t->temp->name);
    r = pathfs_make(rq->f, t->dir, t->info_name, S_IFREG | 0600, NULL, (struct tc_cred){0}, &info);
    if (r < 0)
        return r;
    t->info_ino = info.ino;
    fiber_defer(rq->f, unlink_unless_announced, t);
    r = write_state(t, 0, 0);
    if (r == 0 && t->state.length > 0 && !exchange_has_body(rq->x)) /* It counts as a file even without data. */
        r = reserve(t, 0, 0);
    return r < 0 ? r : transfer(t, true);
}

/* A complete upload still has its temporary file if a gateway died just before publishing it. */
static int reopen(struct tus *t)
{
    bool complete = t->state.offset == t->state.length;
    int r = pathfs_temp_open(t->rq->f, t->dir, t->id, t->state.offset, &t->temp);

    return r == -TC_E_NOENT && complete ? succeed(t) : r < 0 ? r : transfer(t, !complete);
}

static int append(struct tus *t)
{
    struct exchange *x = t->rq->x;
    uint64_t offset = 0;
    int r;

    if (!tus_number(exchange_header(x, "Upload-Offset"), &offset) || offset != t->state.offset)
        return exchange_error(x, 409, "offset", "read the offset with HEAD, and resume from there",
                              "wrong offset; the upload is at byte %" PRIu64, t->state.offset);
    if (upload_length(x) > t->state.length - offset)
        return refuse_excess(t);
    r = write_state(t, t->turn + 1, 0);
    r = r < 0 ? r : PATHFS_CALL(t->rq->f, tc_removexattr, t->info_ino, state_name(t, t->turn), pathfs_on_status);
    t->turn++;
    return r < 0 && r != -TC_E_NODATA ? r : reopen(t);
}

static int terminate(const struct tus *t)
{
    const struct reservation_list *reserved = reservation_find(t->rq->f, PATHFS_TEMP_DIR, t->id, t->info_ino);
    int r = unlink_file(t, t->info_name);

    if (r < 0)
        return r;
    r = unlink_file(t, t->id);
    if (r < 0 && r != -TC_E_NOENT)
        return r;
    reservation_release(t->rq->f, reserved);
    exchange_empty(t->rq->x, 204);
    return 0;
}

/* An earlier PATCH of the same upload comes from the same client, before its connection broke. */
static void interrupt_earlier(const struct tus *t)
{
    for (struct tus *other = t->rq->files->tus; other;) {
        if (other != t && strcmp(other->id, t->id) == 0 && other->what == TUS_APPEND && !other->rq->body_ended && !is_unheard(other)) {
            interrupt(other, "the upload was resumed by another request");
            other = t->rq->files->tus; /* The interrupted request may have ended already. */
        } else {
            other = other->next;
        }
    }
}

/* The argument is a struct tus in which only `what` and `id` are set. */
static int serve(struct request *rq)
{
    const struct tus *asked = rq->arg;
    struct tus *t = fiber_alloc(rq->f, sizeof *t, tus_fini);
    int r;

    *t = (struct tus){.rq = rq, .what = asked->what};
    set_names(t, asked->id);
    DL_APPEND(rq->files->tus, t);
    if (t->what != TUS_CREATE)
        interrupt_earlier(t);
    r = admission_wait(rq, ADMISSION_STREAM);
    if (r < 0 || t->what == TUS_CREATE)
        return r < 0 ? r : create(t);
    r = lock_and_read_state(t);
    if (r < 0 || is_unheard(t))
        return r;
    if (t->what == TUS_LOOK)
        return t->state.offset == t->state.length ? reopen(t) : succeed(t);
    return t->what == TUS_APPEND ? append(t) : terminate(t);
}

/* ---- routes ---- */

static bool read_id(const char *path, char id[TUS_ID_LEN + 1])
{
    static const char prefix[] = "/uploads/";
    const char *s = path + sizeof prefix - 1;

    if (strncmp(path, prefix, sizeof prefix - 1) != 0 || strlen(s) != TUS_ID_LEN || strspn(s, "0123456789abcdef") != TUS_ID_LEN)
        return false;
    memcpy(id, s, TUS_ID_LEN + 1);
    return true;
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
    struct tus asked = {0};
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
    } else if (known[i].what != TUS_CREATE && !read_id(req->path, asked.id)) {
        exchange_error(x, 404, "not_found", "start it again with POST /uploads", "the upload does not exist or has expired");
    } else if ((known[i].what == TUS_APPEND || (known[i].what == TUS_CREATE && exchange_has_body(x))) &&
               (!type || strcmp(type, PART_TYPE) != 0)) {
        exchange_error(x, 415, "bad_type", "send Content-Type: " PART_TYPE,
                       "the request has the wrong Content-Type for a resumable upload");
    } else if (files_ready(&g->files, x)) {
        asked.what = known[i].what;
        request_start(&g->files, x, serve, &asked);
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
