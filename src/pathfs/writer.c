/* SPDX-License-Identifier: Apache-2.0 */
/*
 *   gathering ──► queue: waiting for the hash ──► being hashed ──► waiting for the write ──► being written
 *
 * The queue advances in callbacks, so it does so while the fiber waits for its next input.
 */
#include "pathfs/writer.h"

#include <string.h>
#include <utlist.h>

#define PIECE_SMALL (64u << 10)           /* the size of pieces once all writers together hold BUFFERED_MAX */
#define BUFFERED_MAX (UINT64_C(32) << 20)
#define HASH_INLINE_MAX (16u << 10)       /* Hashing this much takes less time than handing it to a thread. */

struct piece {
    struct piece *next;
    struct buf *buf;
};

struct pathfs_writer {
    struct fiber *f;
    struct tc_file *file;
    struct pathfs_writer_options options;
    uint64_t end, written, synced; /* offsets in the file */
    int status;

    struct buf *gathering;
    struct piece *queue, *unhashed; /* the oldest piece, and the oldest that has not been hashed */
    unsigned n_queued;
    struct tc_call *call; /* the write of the oldest piece, or a sync */
    struct env_job job;
    bool hashing, wants_sync;
};

static void advance(struct pathfs_writer *w);

static void drop_buffer(struct pathfs_writer *w, struct buf *buf)
{
    if (buf)
        pathfs_of(w->f)->buffered -= buf->cap;
    buf_unref(buf);
}

static void dequeue(struct pathfs_writer *w)
{
    struct piece *oldest = w->queue;

    w->queue = oldest->next;
    w->n_queued--;
    drop_buffer(w, oldest->buf);
    free(oldest);
}

static void proceed(struct pathfs_writer *w, int status)
{
    if (w->status == 0)
        w->status = status;
    advance(w);
    fiber_wake(w->f);
}

static void on_synced(void *arg, int status)
{
    struct pathfs_writer *w = arg;

    w->call = NULL;
    w->synced = w->written;
    proceed(w, status);
}

static void on_written(void *arg, int status, size_t len, uint64_t off TC_UNUSED)
{
    struct pathfs_writer *w = arg;

    if (status == 0 && len != w->queue->buf->len)
        status = -TC_E_IO;
    w->call = NULL;
    w->written += w->queue->buf->len;
    dequeue(w);
    proceed(w, status);
}

static void run_hash(struct env_job *j)
{
    struct pathfs_writer *w = container_of(j, struct pathfs_writer, job);

    w->options.hash(w->options.hash_arg, w->unhashed->buf->data, w->unhashed->buf->len);
}

static void on_hashed(struct env_job *j)
{
    struct pathfs_writer *w = container_of(j, struct pathfs_writer, job);

    w->hashing = false;
    w->unhashed = w->unhashed->next;
    proceed(w, 0);
}

static void advance(struct pathfs_writer *w)
{
    struct tc_client *client = pathfs_of(w->f)->client;
    uint64_t unsynced = w->written - w->synced;

    if (w->status < 0)
        return;
    while (w->unhashed && !w->hashing) {
        w->hashing = w->unhashed->buf->len > HASH_INLINE_MAX;
        if (w->hashing) {
            env_job_submit(w->f->env, w->options.queue, &w->job);
        } else {
            run_hash(&w->job);
            w->unhashed = w->unhashed->next;
        }
    }
    if (w->call)
        return;
    if (unsynced > 0 && ((w->options.sync_every && unsynced >= w->options.sync_every) || (w->wants_sync && !w->queue)))
        w->call = tc_fsync(client, w->file, on_synced, w);
    else if (w->queue && w->queue != w->unhashed)
        w->call = tc_write(client, w->file, w->queue->buf, 0, w->queue->buf->len, w->written, false, false, on_written, w);
}

static void enqueue(struct pathfs_writer *w)
{
    struct piece *piece = tc_calloc(1, sizeof *piece);

    piece->buf = TAKE(w->gathering);
    LL_APPEND(w->queue, piece);
    w->n_queued++;
    if (w->options.hash && !w->unhashed)
        w->unhashed = piece;
    advance(w);
}

static void writer_fini(struct fiber *f, void *arg)
{
    struct pathfs_writer *w = arg;

    w->status = -TC_E_CANCELLED;
    if (w->call && f->cancelled)
        tc_client_cancel(pathfs_of(f)->client, w->call);
    while (w->call || w->hashing)
        fiber_wait(f);
    while (w->queue)
        dequeue(w);
    drop_buffer(w, w->gathering);
}

struct pathfs_writer *pathfs_writer_open(struct fiber *f, struct tc_file *file, struct pathfs_writer_options options)
{
    struct pathfs_writer *w = fiber_alloc(f, sizeof *w, writer_fini);

    *w = (struct pathfs_writer){.f = f, .file = file, .options = options, .end = options.off, .written = options.off,
                                .synced = options.off, .job = {.run = run_hash, .done = on_hashed}};
    return w;
}

static void begin_piece(struct pathfs_writer *w)
{
    uint64_t unit = pathfs_of(w->f)->buffered < BUFFERED_MAX ? CHUNK_SIZE : PIECE_SMALL, size = unit - w->end % unit;
    uint64_t taken = w->end - w->options.off;

    w->gathering = buf_new((uint32_t)(w->options.expected > taken ? MIN(size, w->options.expected - taken) : size));
    pathfs_of(w->f)->buffered += w->gathering->cap;
}

void pathfs_writer_add(struct pathfs_writer *w, const void *data, size_t len)
{
    for (size_t at = 0, n; at < len && w->status == 0; at += n) {
        if (!w->gathering)
            begin_piece(w);
        n = MIN(len - at, w->gathering->cap - w->gathering->len);
        memcpy(w->gathering->data + w->gathering->len, (const char *)data + at, n);
        w->gathering->len += (uint32_t)n;
        w->end += n;
        if (w->gathering->len == w->gathering->cap)
            enqueue(w);
    }
}

static int result(const struct pathfs_writer *w)
{
    return w->status == 0 && fiber_cancelled(w->f) ? -TC_E_CANCELLED : w->status;
}

int pathfs_writer_wait(struct pathfs_writer *w)
{
    while (result(w) == 0 && w->n_queued > (w->options.hash ? 2u : 1u))
        fiber_wait(w->f);
    return result(w);
}

int pathfs_writer_sync(struct pathfs_writer *w)
{
    w->wants_sync = true;
    if (w->gathering)
        enqueue(w);
    advance(w);
    while (result(w) == 0 && w->synced < w->end)
        fiber_wait(w->f);
    w->wants_sync = false;
    return result(w);
}

uint64_t pathfs_writer_end(const struct pathfs_writer *w)
{
    return w->end;
}
