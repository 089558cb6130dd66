/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads a point-in-time snapshot of the metadata database piece by piece on a worker thread, for backups and dumps (see db_view.h). The
 * disk job holds the lock while it reads, and closing takes the lock, so the database is never closed under a reader.
 */
#include "meta/backup/db_view.h"

#include <pthread.h>

#include "meta/replica/kv_dump.h"

struct db_view {
    struct env_job job;
    struct env *env;
    struct env_queue *jobs;
    struct kv *kv;
    struct kv_snapshot *snapshot; /* NULL: closed while the job runs, whose end frees the view */
    pthread_mutex_t lock;
    db_view_fn *fn;
    void *arg;
    bool busy;
    /* the piece being read */
    struct buf *from, *rows, *next;
    uint64_t count;
    int status;
};

static void view_free(struct db_view *v)
{
    pthread_mutex_destroy(&v->lock);
    free(v);
}

static void read_run(struct env_job *job)
{
    struct db_view *v = container_of(job, struct db_view, job);

    pthread_mutex_lock(&v->lock);
    v->status = v->snapshot ? kv_dump_piece(v->kv, v->snapshot, v->from, BACKUP_PIECE_BYTES, &v->rows, &v->next, &v->count)
                            : -TC_E_CANCELLED;
    pthread_mutex_unlock(&v->lock);
}

static struct wire_bin bin_of(const struct buf *b)
{
    return b ? (struct wire_bin){b->data, b->len} : (struct wire_bin){0};
}

static void read_done(struct env_job *job)
{
    struct db_view *v = container_of(job, struct db_view, job);
    struct buf *rows = TAKE(v->rows), *next = TAKE(v->next);

    v->busy = false;
    v->from = buf_unref(v->from);
    if (v->snapshot)
        v->fn(v->arg, v->status, &(struct dump_res){.rows = bin_of(rows), .count = v->count, .next = bin_of(next)});
    else
        view_free(v);
    buf_unref(rows);
    buf_unref(next);
}

struct db_view *db_view_open(struct env *env, struct env_queue *jobs, struct kv *kv, db_view_fn *fn, void *arg)
{
    struct db_view *v = tc_calloc(1, sizeof(*v));

    *v = (struct db_view){.env = env, .jobs = jobs, .kv = kv, .snapshot = kv_snapshot_new(kv), .fn = fn, .arg = arg};
    pthread_mutex_init(&v->lock, NULL);
    return v;
}

void db_view_read(struct db_view *v, struct wire_bin from)
{
    ASSERT(!v->busy);
    v->busy = true;
    v->from = from.n ? buf_copy(from.p, from.n) : NULL;
    v->count = 0;
    v->job = (struct env_job){.run = read_run, .done = read_done};
    env_job_submit(v->env, v->jobs, &v->job);
}

void db_view_close(struct db_view *v)
{
    pthread_mutex_lock(&v->lock);
    kv_snapshot_free(v->kv, TAKE(v->snapshot));
    pthread_mutex_unlock(&v->lock);
    if (!v->busy)
        view_free(v);
}
