/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One call is in flight at a time, beside it the next piece is gathered. What is dropped in the middle of a call is freed by the
 * call's end. A hidden file that could not be removed, or whose gateway died, is found by upload_sweep() a day later.
 */
#include "gateway/upload/hidden.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/log.h"
#include "gateway/upload/hidden_int.h"

#define PIECE (1u << 20)
#define PIECE_SMALL (64u << 10)          /* when many upload at once */
#define ROOM (UINT64_C(64) << 20)        /* then */
#define DIRTY_MAX (UINT64_C(8) << 20)    /* then what was written is synced: memory, and the last sync, stay small */
#define CHECKED_MIN (UINT64_C(64) << 20) /* from this size on, room is asked for first: a refusal at the end costs too much */

static char own_dir[] = PATH_OWN, own_upload[] = "upload";
char *const hidden_dir[HIDDEN_DIR_N] = {own_dir, own_upload};

/* ---- the end ---- */

static void drop_piece(struct hidden *h)
{
    if (h->piece)
        h->f->upload_room -= h->piece->cap;
    h->piece = buf_unref(h->piece);
}

static void hidden_free(struct hidden *h)
{
    walk_drop(&h->own);
    walk_drop(&h->dir);
    if (h->ino)
        tc_forget(h->f->client, h->ino, 1);
    if (h->target.ino)
        tc_forget(h->f->client, h->target.ino, 1);
    path_fini(&h->place.path);
    user_unref(h->place.user);
    h->f->n_ops--;
    free(h);
}

static void on_removed(void *arg, int status)
{
    struct hidden *h = arg;

    if (status < 0 && status != -TC_E_NOENT)
        LOG_WARN("gateway", "cannot delete the temporary file of a failed upload; it will be deleted after a day", "name=%s error=%s",
                 h->name, tc_error_name(status));
    hidden_free(h);
}

static void finish(struct hidden *h)
{
    drop_piece(h);
    if (h->file)
        tc_release(h->f->client, TAKE(h->file));
    if (h->made && !h->named && !h->keep)
        (void)tc_unlink(h->f->client, h->own.facts.ino, h->name, false, on_removed, h);
    else
        hidden_free(h);
}

void hidden_drop(struct hidden *h)
{
    struct tc_call *call;

    if (!h)
        return;
    h->dropped = true;
    env_defer_cancel(h->f->env, &h->later);
    call = h->call ? h->call : h->own.call ? h->own.call : h->dir.call ? h->dir.call : h->attributes.call;
    if (!call)
        finish(h);
    else if (!h->renaming) /* that one is waited for: it may have been done */
        tc_client_cancel(h->f->client, call);
}

bool hidden_resume(struct hidden *h, int status)
{
    h->call = NULL;
    if (h->dropped) {
        finish(h);
        return false;
    }
    if (status < 0)
        hidden_done(h, status);
    return status >= 0;
}

void hidden_done(struct hidden *h, int status)
{
    hidden_fn *done = TAKE(h->done);

    done(h->arg, status);
}

/* ---- writing ---- */

static void on_synced(void *arg, int status);
static void on_written(void *arg, int status, size_t len, uint64_t off);

static bool is_full(const struct hidden *h)
{
    return h->piece && h->piece->len == h->piece->cap;
}

static void write_piece(struct hidden *h)
{
    struct buf *b = TAKE(h->piece);

    h->writing = b->len;
    h->writing_cap = b->cap;
    h->call = tc_write(h->f->client, h->file, b, 0, b->len, h->off, false, false, on_written, h);
    buf_unref(b);
}

/* A call has ended. The next is a sync in the middle, a piece, or the sync that was asked for. */
static void write_on(struct hidden *h)
{
    if (h->failed) {
        if (h->done)
            hidden_done(h, h->failed);
        else
            h->room(h->arg, h->failed);
        return;
    }
    if (h->off - h->synced >= DIRTY_MAX || (h->done && !h->piece && h->off > h->synced)) {
        h->syncing = h->off;
        h->call = tc_fsync(h->f->client, h->file, on_synced, h);
    } else if (h->piece && (h->done || is_full(h))) {
        write_piece(h);
    } else if (h->done) {
        hidden_done(h, 0);
        return;
    }
    if (h->wants_room && !h->done && !is_full(h)) {
        h->wants_room = false;
        h->room(h->arg, 0);
    }
}

static void on_synced(void *arg, int status)
{
    struct hidden *h = arg;

    if (!hidden_resume(h, 0))
        return;
    h->failed = status;
    h->synced = h->syncing;
    write_on(h);
}

static void on_written(void *arg, int status, size_t len, uint64_t off TC_UNUSED)
{
    struct hidden *h = arg;

    h->f->upload_room -= h->writing_cap;
    if (!hidden_resume(h, 0))
        return;
    h->failed = status == 0 && len != h->writing ? -TC_E_IO : status;
    h->writing = 0;
    h->off += len;
    write_on(h);
}

uint64_t hidden_size(const struct hidden *h)
{
    return h->off + h->writing + (h->piece ? h->piece->len : 0);
}

size_t hidden_write(struct hidden *h, const void *data, size_t len)
{
    size_t taken = 0;

    ASSERT(h->file && !h->done);
    if (h->failed)
        return len; /* it has been said */
    while (taken < len && !is_full(h)) {
        size_t n;

        if (!h->piece) {
            uint32_t size = h->f->upload_room < ROOM ? PIECE : PIECE_SMALL;

            h->piece = buf_new(size - (uint32_t)(hidden_size(h) % size)); /* pieces end where chunks do */
            h->f->upload_room += h->piece->cap;
        }
        n = MIN(len - taken, h->piece->cap - h->piece->len);
        memcpy(h->piece->data + h->piece->len, (const char *)data + taken, n);
        h->piece->len += (uint32_t)n;
        taken += n;
        if (is_full(h) && !h->call)
            write_piece(h);
    }
    h->wants_room = taken < len;
    return taken;
}

/* ---- commands ---- */

static void on_later(struct env_task *t)
{
    write_on(container_of(t, struct hidden, later));
}

void hidden_begin(struct hidden *h, hidden_fn *done)
{
    ASSERT(!h->done && !h->dropped);
    h->done = done;
}

void hidden_sync(struct hidden *h, hidden_fn *done)
{
    ASSERT(h->file);
    hidden_begin(h, done);
    if (!h->call)
        env_defer(h->f->env, &h->later);
}

static void on_made(void *arg, int status, const struct tc_entry *entry)
{
    struct hidden *h = arg;

    if (status == 0) {
        h->ino = entry->ino;
        h->file = tc_file_new(h->f->client, h->ino, TC_OPEN_WRITE);
    }
    if (hidden_resume(h, 0))
        hidden_done(h, status);
}

static void make(struct hidden *h)
{
    const struct tc_cred cred = {0};

    h->made = true; /* from now on it may be there, whatever the answer is */
    h->call = tc_make(h->f->client, h->own.facts.ino, h->name, S_IFREG | 0600, 0, NULL, &cred, true, on_made, h);
}

static void on_room(void *arg, int status)
{
    struct hidden *h = arg;

    if (hidden_resume(h, status))
        make(h);
}

static void on_dir(struct walk *w, int status)
{
    struct hidden *h = container_of(w, struct hidden, own);

    if (!hidden_resume(h, status))
        return;
    if (h->expected >= CHECKED_MIN)
        h->call = tc_check_space(h->f->client, 0, h->expected, on_room, h);
    else
        make(h);
}

void hidden_make(struct hidden *h, uint64_t bytes, hidden_fn *done)
{
    hidden_begin(h, done);
    h->expected = bytes;
    snprintf(h->name, sizeof h->name, "%016" PRIx64 "%016" PRIx64, env_random(h->f->env), env_random(h->f->env));
    h->own = (struct walk){.f = h->f, .names = hidden_dir, .n = HIDDEN_DIR_N, .make = true, .own_mode = 0700, .done = on_dir};
    walk_start(&h->own, NULL);
}

static void on_cut(void *arg, int status, const struct tc_entry *entry TC_UNUSED)
{
    struct hidden *h = arg;

    if (hidden_resume(h, 0))
        hidden_done(h, status);
}

static void on_opened(void *arg, int status, const struct tc_entry *entry)
{
    struct hidden *h = arg;
    struct setattr_req set = {.ino = h->ino, .mask = SET_SIZE, .size = h->off};

    if (!hidden_resume(h, 0))
        return;
    if (status == 0 && entry->attr.size < h->off) {
        LOG_ERR("gateway", "the temporary file of a resumable upload is shorter than its recorded offset", "name=%s", h->name);
        status = -TC_E_IO;
    }
    if (status < 0 || entry->attr.size == h->off)
        hidden_done(h, status);
    else
        h->call = tc_setattr(h->f->client, &set, on_cut, h);
}

static void on_found(void *arg, int status, const struct tc_entry *entry)
{
    struct hidden *h = arg;

    if (status == 0)
        h->ino = entry->ino;
    if (status == 0 && !h->ino)
        status = -TC_E_NOENT;
    if (hidden_resume(h, status))
        h->call = tc_open(h->f->client, h->ino, TC_OPEN_WRITE, &h->file, on_opened, h);
}

static void on_dir_again(struct walk *w, int status)
{
    struct hidden *h = container_of(w, struct hidden, own);

    if (hidden_resume(h, status))
        h->call = tc_lookup(h->f->client, w->facts.ino, h->name, on_found, h);
}

static void open_at(struct hidden *h, char *const *dir, unsigned n, const char *name, uint64_t size, hidden_fn *done)
{
    ASSERT(strlen(name) < sizeof h->name);
    hidden_begin(h, done);
    h->off = h->synced = size;
    h->made = h->keep = true;
    snprintf(h->name, sizeof h->name, "%s", name);
    h->own = (struct walk){.f = h->f, .names = dir, .n = n, .done = on_dir_again};
    walk_start(&h->own, NULL);
}

void hidden_open(struct hidden *h, const char *name, uint64_t size, hidden_fn *done)
{
    open_at(h, hidden_dir, HIDDEN_DIR_N, name, size, done);
}

void hidden_open_in(struct hidden *h, const struct path *dir, const char *name, uint64_t size, hidden_fn *done)
{
    open_at(h, dir->names, dir->n, name, size, done);
}

void hidden_keep(struct hidden *h, bool keep)
{
    h->keep = keep;
}

const char *hidden_name(const struct hidden *h)
{
    return h->name;
}

uint64_t hidden_ino(const struct hidden *h)
{
    return h->ino;
}

struct tc_file *hidden_file(const struct hidden *h)
{
    return h->file;
}

struct hidden *hidden_new(struct files *f, hidden_fn *room, void *arg)
{
    struct hidden *h = tc_calloc(1, sizeof *h);

    *h = (struct hidden){.f = f, .room = room, .arg = arg, .later.fn = on_later};
    f->n_ops++;
    return h;
}
