/* SPDX-License-Identifier: Apache-2.0 */
#include "gateway/s3/sink.h"

#define PIECE_SMALL (64u << 10) /* the size of pieces once all uploads together hold BUFFERED_MAX */
#define BUFFERED_MAX (UINT64_C(32) << 20)
#define INLINE_MAX (16u << 10) /* hashing this much takes less time than handing it to a thread */

static void advance(struct s3_sink *s);

static void drop(struct s3_sink *s, struct buf **piece)
{
    if (*piece)
        s->s3->f->upload_room -= (*piece)->cap;
    *piece = buf_unref(*piece);
}

static void hash(struct s3_sink *s, const struct buf *piece)
{
    for (unsigned i = 0; s->sums && i < S3_SUMS; i++)
        s3_sum_add(&s->sums[i], piece->data, piece->len);
}

static void run_hash(struct env_job *j)
{
    struct s3_sink *s = container_of(j, struct s3_sink, job);

    hash(s, s->hashing);
}

static void on_hashed(struct env_job *j)
{
    struct s3_sink *s = container_of(j, struct s3_sink, job);

    s->hashed = TAKE(s->hashing);
    advance(s);
}

static void on_written(void *arg, int status, size_t len, uint64_t off TC_UNUSED)
{
    struct s3_sink *s = arg;

    if (s->status == 0)
        s->status = status == 0 && len != s->writing_len ? -TC_E_IO : status;
    s->s3->f->upload_room -= s->writing_cap;
    s->off += s->writing_len;
    s->writing_len = 0;
    advance(s);
}

static void write_hashed(struct s3_sink *s)
{
    struct buf *piece;

    if (!s->hashed || s->writing_len)
        return;
    piece = TAKE(s->hashed);
    s->writing_len = piece->len;
    s->writing_cap = piece->cap;
    (void)tc_write(s->s3->f->client, s->file, piece, 0, piece->len, s->off, false, false, on_written, s);
    buf_unref(piece);
}

static bool is_full(const struct s3_sink *s)
{
    return s->gathering && s->gathering->len == s->gathering->cap;
}

/* Moves every piece on as far as it can. Never calls back. */
static void move_pieces(struct s3_sink *s)
{
    write_hashed(s);
    if (s->hashing || s->hashed || !s->gathering || !(is_full(s) || s->closing))
        return;
    if (!s->sums || s->gathering->len <= INLINE_MAX) {
        hash(s, s->gathering);
        s->hashed = TAKE(s->gathering);
        write_hashed(s);
    } else {
        s->hashing = TAKE(s->gathering);
        s->job = (struct env_job){.run = run_hash, .done = on_hashed};
        env_job_submit(s->s3->f->env, &s->s3->hashing, &s->job);
    }
}

static void on_synced(void *arg, int status)
{
    struct s3_sink *s = arg;

    for (unsigned i = 0; s->sums && i < S3_SUMS; i++)
        s3_sum_end(&s->sums[i]);
    s->done(s->arg, status);
}

static void advance(struct s3_sink *s)
{
    if (s->status != 0) {
        drop(s, &s->gathering);
        drop(s, &s->hashed);
    }
    move_pieces(s);
    if (s->closing && !s->hashing && !s->writing_len) {
        env_defer_cancel(s->s3->f->env, &s->task);
        if (s->status != 0)
            s->done(s->arg, s->status);
        else
            (void)tc_fsync(s->s3->f->client, s->file, on_synced, s);
    } else if (!s->closing && (s->status != 0 || (s->wants_room && !is_full(s)))) {
        s->wants_room = false;
        s->room(s->arg);
    }
}

/* Pieces end where the chunks of the file do. */
static void new_piece(struct s3_sink *s)
{
    uint64_t unit = s->s3->f->upload_room < BUFFERED_MAX ? CHUNK_SIZE : PIECE_SMALL;
    uint64_t at = s->off + s->writing_len + (s->hashed ? s->hashed->len : 0) + (s->hashing ? s->hashing->len : 0);
    uint64_t size = unit - at % unit;

    s->gathering = buf_new((uint32_t)(s->expected > s->taken ? MIN(size, s->expected - s->taken) : size));
    s->s3->f->upload_room += s->gathering->cap;
}

size_t s3_sink_write(struct s3_sink *s, const void *data, size_t len)
{
    size_t at = 0;

    ASSERT(!s->closing && s->status == 0);
    while (at < len && !is_full(s)) {
        size_t n;

        if (!s->gathering)
            new_piece(s);
        n = MIN(len - at, s->gathering->cap - s->gathering->len);
        memcpy(s->gathering->data + s->gathering->len, (const char *)data + at, n);
        s->gathering->len += (uint32_t)n;
        s->taken += n;
        at += n;
        move_pieces(s);
    }
    s->wants_room = at < len;
    return at;
}

static void on_task(struct env_task *t)
{
    advance(container_of(t, struct s3_sink, task));
}

void s3_sink_close(struct s3_sink *s, int status, tc_status_fn *done)
{
    ASSERT(!s->closing);
    s->closing = true;
    s->status = s->status ? s->status : status;
    s->done = done;
    s->task.fn = on_task;
    env_defer(s->s3->f->env, &s->task);
}
