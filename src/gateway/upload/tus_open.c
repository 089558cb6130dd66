/* SPDX-License-Identifier: Apache-2.0 */
/* How an upload is begun, and how one that was begun is found. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "gateway/http/conditions.h"
#include "gateway/upload/hidden_int.h"
#include "gateway/upload/tus_int.h"

/* ---- one that is there ---- */

static bool is_done(const struct tus *t)
{
    return t->state.offset == t->state.length;
}

static void on_hidden(void *arg, int status)
{
    struct tus *t = arg;

    if (status == -TC_E_NOENT && is_done(t)) { /* it has its name */
        status = 0;
        if (tus_goes_on(t, status)) {
            tus_succeed(t);
            tus_end(t);
        }
        return;
    }
    if (!tus_goes_on(t, status))
        return;
    if (is_done(t)) {
        t->busy = true;
        tus_place(t); /* a gateway died just before it */
    } else {
        tus_take_body(t);
    }
}

static void on_ended(void *arg, int status)
{
    struct tus *t = arg;

    if (!tus_goes_on(t, status == -TC_E_NOENT ? 0 : status))
        return;
    exchange_empty(tus_asker(t), 204);
    tus_end(t);
}

static void on_info_ended(void *arg, int status)
{
    struct tus *t = arg;

    if (tus_goes_on(t, status))
        t->call = tc_unlink(t->f->client, t->own.facts.ino, t->id, false, on_ended, t);
}

static void on_taken_over(void *arg, int status)
{
    struct tus *t = arg;

    if (!tus_goes_on(t, status == -TC_E_NODATA ? 0 : status))
        return;
    t->turn++;
    t->hidden = hidden_new(t->f, tus_on_room, t);
    hidden_open(t->hidden, t->id, t->state.offset, on_hidden);
}

static void on_next_state(void *arg, int status)
{
    struct tus *t = arg;
    char name[TUS_STATE_SIZE];

    if (!tus_goes_on(t, status))
        return;
    tus_state_name(t, name);
    t->call = tc_removexattr(t->f->client, t->info_ino, name, on_taken_over, t);
}

static void write_state(struct tus *t, uint64_t turn, tc_status_fn *done)
{
    char name[TUS_STATE_SIZE], *text = tus_state_text(&t->state);

    tus_state_name(&(struct tus){.turn = turn}, name);
    t->call = tc_setxattr(t->f->client, t->info_ino, name, text, strlen(text), 0, done, t);
    free(text);
}

static void append(struct tus *t)
{
    uint64_t offset = 0;

    if (!tus_number(exchange_header(t->x, "Upload-Offset"), &offset) || offset != t->state.offset) {
        exchange_error(tus_asker(t), 409, "offset", "read the offset with HEAD, and resume from there",
                       "wrong offset; the upload is at byte %" PRIu64,
                       t->state.offset);
        tus_end(t);
    } else if (upload_length(t->x) > t->state.length - offset) {
        exchange_error(tus_asker(t), 413, "too_long", "send no more than Upload-Length bytes",
                       "the upload exceeds its declared length of %" PRIu64 " bytes",
                       t->state.length);
        tus_end(t);
    } else {
        write_state(t, t->turn + 1, on_next_state);
    }
}

static bool set_path(struct tus *t, const char **ret_why)
{
    char *path = tus_metadata_get(t->state.metadata, "path");
    bool good;

    if (!path)
        path = tus_metadata_get(t->state.metadata, "filename");
    good = path_extend(&t->path, path ? path : "", ret_why);
    free(path);
    return good;
}

static void on_state(void *arg, int status, const void *data, size_t len)
{
    struct tus *t = arg;
    const char *why;

    if (status == -TC_E_NODATA) /* its gateway died as it began */
        status = -TC_E_NOENT;
    if (status == 0 && (!tus_state_parse(data, len, &t->state) || !set_path(t, &why)))
        status = -TC_E_IO;
    if (status == 0 && strcmp(t->state.user, t->user->name) != 0)
        status = -TC_E_NOENT;
    if (!tus_goes_on(t, status))
        return;
    if (t->what == TUS_APPEND) {
        append(t);
    } else if (t->what == TUS_END) {
        t->call = tc_unlink(t->f->client, t->own.facts.ino, t->info_name, false, on_info_ended, t);
    } else if (is_done(t)) {
        t->hidden = hidden_new(t->f, tus_on_room, t);
        hidden_open(t->hidden, t->id, t->state.offset, on_hidden);
    } else {
        tus_succeed(t);
        tus_end(t);
    }
}

/* The last who took it over counts. */
static void on_states(void *arg, int status, const void *data, size_t len)
{
    struct tus *t = arg;
    char name[TUS_STATE_SIZE];

    for (const char *s = data, *end = s + len; status == 0 && s < end; s += strlen(s) + 1) {
        if (strncmp(s, TUS_STATE, strlen(TUS_STATE)) == 0)
            t->turn = MAX(t->turn, strtoull(s + strlen(TUS_STATE), NULL, 10));
    }
    if (!tus_goes_on(t, status))
        return;
    tus_state_name(t, name);
    t->call = tc_getxattr(t->f->client, t->info_ino, name, on_state, t);
}

static void on_locked(void *arg, int status)
{
    struct tus *t = arg;

    t->locked = status == 0;
    if (status == -TC_E_DEADLINE && t->x) {
        exchange_error(tus_asker(t), 423, "busy", "try again shortly", "another gateway is still writing this upload");
        t->call = NULL;
        tus_end(t);
    } else if (tus_goes_on(t, status)) {
        t->call = tc_listxattr(t->f->client, t->info_ino, on_states, t);
    }
}

static void on_info_open(void *arg, int status, const struct tc_entry *entry TC_UNUSED)
{
    struct tus *t = arg;
    struct file_lock l = {.owner = (uintptr_t)t, .end = LOCK_END, .family = LOCK_FLOCK, .type = LOCK_EXCLUSIVE};

    if (tus_goes_on(t, status))
        t->call = tc_lock(t->f->client, t->info, &l, true, on_locked, t);
}

static void on_info(void *arg, int status, const struct tc_entry *entry)
{
    struct tus *t = arg;

    if (status == 0 && entry->ino)
        t->info_ino = entry->ino;
    if (tus_goes_on(t, status == 0 && !entry->ino ? -TC_E_NOENT : status))
        t->call = tc_open(t->f->client, t->info_ino, TC_OPEN_READ | TC_OPEN_WRITE, &t->info, on_info_open, t);
}

static void on_own(struct walk *w, int status)
{
    struct tus *t = container_of(w, struct tus, own);

    if (tus_goes_on(t, status))
        t->call = tc_lookup(t->f->client, w->facts.ino, t->info_name, on_info, t);
}

void tus_open(struct tus *t)
{
    t->own = (struct walk){.f = t->f, .names = hidden_dir, .n = HIDDEN_DIR_N, .done = on_own};
    walk_start(&t->own, NULL);
}

/* ---- a new one ---- */

static void on_first_state(void *arg, int status)
{
    struct tus *t = arg;

    if (!tus_goes_on(t, status))
        return;
    if (exchange_has_body(t->x)) {
        tus_take_body(t);
        return;
    }
    t->body = t->ended = true;
    tus_next(t);
}

static void on_info_made(void *arg, int status, const struct tc_entry *entry)
{
    struct tus *t = arg;

    if (status == 0)
        t->info_ino = entry->ino;
    if (tus_goes_on(t, status))
        write_state(t, t->turn, on_first_state);
}

static void on_own_made(struct walk *w, int status)
{
    struct tus *t = container_of(w, struct tus, own);
    const struct tc_cred cred = {0};

    if (tus_goes_on(t, status))
        t->call = tc_make(t->f->client, w->facts.ino, t->info_name, S_IFREG | 0600, 0, NULL, &cred, true, on_info_made, t);
}

static void on_made(void *arg, int status)
{
    struct tus *t = arg;

    if (!tus_goes_on(t, status))
        return;
    tus_set_names(t, hidden_name(t->hidden));
    t->own = (struct walk){.f = t->f, .names = hidden_dir, .n = HIDDEN_DIR_N, .done = on_own_made};
    walk_start(&t->own, NULL);
}

static void on_target(struct walk *w, int status)
{
    struct tus *t = container_of(w, struct tus, target);
    struct facts f = status == 0 ? w->facts : (struct facts){0};

    if (!tus_goes_on(t, status == -TC_E_NOENT ? 0 : status))
        return;
    if (!upload_allowed(t->x, &f)) {
        t->answered = true;
        tus_end(t);
        return;
    }
    t->state.expect = change_expects(t->x, &f);
    t->hidden = hidden_new(t->f, tus_on_room, t);
    hidden_make(t->hidden, t->state.length, on_made);
}

/* NULL: it can begin; else it has its answer. */
static bool read_creation(struct tus *t)
{
    const char *metadata = exchange_header(t->x, "Upload-Metadata"), *none = exchange_header(t->x, "If-None-Match"), *why;
    uint64_t length;

    if (exchange_header(t->x, "Upload-Defer-Length")) {
        exchange_error(tus_asker(t), 400, "no_length", "send the Upload-Length header", "uploads with a deferred length are not supported");
        return false;
    }
    if (!tus_number(exchange_header(t->x, "Upload-Length"), &length)) {
        exchange_error(tus_asker(t), 400, "no_length", "send the file's size in bytes as Upload-Length",
                       "the Upload-Length header is missing or is not a number");
        return false;
    }
    if (metadata && !tus_metadata_good(metadata)) {
        exchange_error(tus_asker(t), 400, "bad_metadata", "send comma-separated pairs of a key and a base64 value",
                       "the Upload-Metadata header is malformed");
        return false;
    }
    t->state = (struct tus_state){.length = length, .only_new = none && etag_any(none), .user = tc_strdup(t->user->name),
                                  .metadata = tc_strdup(metadata ? metadata : "")};
    if (!set_path(t, &why)) {
        exchange_error(tus_asker(t), 400, "bad_name", "set path or filename in Upload-Metadata",
                       "the upload has no valid destination: %s", why);
        return false;
    }
    if (upload_length(t->x) > length) {
        exchange_error(tus_asker(t), 413, "too_long", "send no more than Upload-Length bytes",
                       "the request body is longer than Upload-Length");
        return false;
    }
    if (upload_too_large(t->f, t->x, length)) {
        t->answered = true;
        return false;
    }
    return true;
}

void tus_create(struct tus *t)
{
    if (!read_creation(t)) {
        tus_end(t);
        return;
    }
    t->target = (struct walk){.f = t->f, .names = t->path.names, .n = t->path.n, .uploads = true, .done = on_target};
    walk_start(&t->target, t->user);
}
