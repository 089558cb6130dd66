/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The shipped metadata log at a storage node (PROTOCOL 17.6): a copy of the Raft entries since the metadata backups, from which a restore
 * replays the later changes. The node appends the leader's batches to segment files, reports where its log ends, and hands the segments to
 * the restore commands.
 *
 * One batch is written at a time, on a serial queue, and it is reported only when it is durable. A failure is returned to the leader and
 * never stops the node. The node appends only to a segment that this process has created and has not failed to write.
 *
 * A new segment begins after a gap, after a new backup, or when the current one is full. The segments that the node's oldest backup covers
 * are deleted then. A duplicate batch is only acknowledged, and a batch is refused with NOSPC if it does not fit (backup_space.c).
 */
#include "storage/server/server_int.h"

#include "common/base/log.h"
#include "common/env/vfs_tree.h"
#include "datadir/backup_files.h"
#include "datadir/shipped_log_files.h"
#include "storage/server/server_space.h"

struct log_receiver {
    struct storage_server *s;
    char *dir;
    struct env_queue queue;
    struct shipped_log log;
    struct backup_info backup; /* the node's newest when the last batch arrived; `log.bytes` counts from there */
    uint64_t disk_bytes;       /* of all segments */

    /* These belong to the job while `batch` is set. */
    struct env_job job;
    struct request *batch;
    struct shipped_record record;
    struct shipped_log written;
    struct backup_list backups;
    struct vfs_file *file; /* NULL: the next record starts a segment */
    uint64_t offset;
    uint64_t written_bytes; /* becomes `disk_bytes` */
    bool new_segment;
    int status;
};

/* ---- receiving ---- */

static int segment_start(struct log_receiver *l)
{
    struct vfs *vfs = l->s->vfs;
    char *path = log_segment_path(l->dir, &l->record.prev);
    int r = vfs_make_dir(vfs, l->dir);

    vfs_close(TAKE(l->file));
    l->offset = 0;
    if (r == 0) /* A file of this name has no record that the node has reported. */
        r = vfs_open(vfs, path, VFS_RDWR | VFS_CREATE | VFS_TRUNC | VFS_GROWS, &l->file);
    if (r == 0)
        r = vfs_sync_dir(vfs, l->dir);
    free(path);
    return r;
}

static void write_run(struct env_job *job)
{
    struct log_receiver *l = container_of(job, struct log_receiver, job);
    struct buf *b = shipped_record_encode(&l->record);
    int r = l->new_segment ? segment_start(l) : 0;

    if (r == 0)
        r = vfs_pwrite(l->file, b->data, b->len, l->offset);
    if (r == 0)
        r = vfs_sync(l->file);
    if (r < 0)
        vfs_close(TAKE(l->file));
    else if (l->new_segment && l->backups.n) /* The older backup can then still be replayed to the end, if the newer one is corrupt. */
        log_segments_prune(l->s->vfs, l->dir, &l->backups.items[l->backups.n - 1]);
    l->offset += b->len;
    l->written_bytes = l->new_segment ? vfs_tree_bytes(l->s->vfs, l->dir) : l->written_bytes + b->len;
    l->status = r;
    buf_unref(b);
}

static void reply_with_log(struct log_receiver *l, struct request *q)
{
    request_reply(q, 0, &shipped_log_schema, &l->log, NULL);
}

static void write_done(struct env_job *job)
{
    struct log_receiver *l = container_of(job, struct log_receiver, job);
    struct request *q = TAKE(l->batch);

    l->s->busy--;
    l->disk_bytes = l->written_bytes;
    if (l->status < 0) {
        LOG_WARN("storage", "a batch of the metadata log was not saved", "node=%u err=%s", l->s->cfg.node, tc_error_name(l->status));
        request_reply(q, l->status, NULL, NULL, NULL);
        return;
    }
    l->written.bytes = l->log.bytes + l->record.batch.len;
    l->log = l->written;
    reply_with_log(l, q);
}

static void follow_backups(struct log_receiver *l)
{
    const struct backup_list *held = backups_held(l->s);

    if (held->n && !backup_is_same(&held->items[0], &l->backup))
        l->log.bytes = 0;
}

static void handle_put(struct log_receiver *l, struct request *q)
{
    const struct log_put_req *req = &q->u.log_put;
    bool follows = backup_is_same(&req->prev, &l->log.last);
    struct shipped_record record = {follows ? l->log.from : req->prev, req->prev, slice_of(req->batch.p, req->batch.n)};

    if (l->batch) {
        request_reply(q, -TC_E_AGAIN, NULL, NULL, NULL);
    } else if (req->batch.n > SHIPPED_BATCH_MAX || !shipped_record_end(&record, &l->written)) {
        request_reply(q, -TC_E_INVAL, NULL, NULL, NULL);
    } else if (backup_is_newer(&l->log.last, &req->prev)) { /* It is a duplicate, or comes from a leader that knows too little. */
        reply_with_log(l, q);
    } else if (!backup_space_admits_log(l->s, req->batch.n)) {
        request_reply(q, -TC_E_NOSPC, NULL, NULL, NULL);
    } else {
        follow_backups(l);
        l->backups = *backups_held(l->s);
        l->backup = l->backups.n ? l->backups.items[0] : (struct backup_info){0};
        l->new_segment = !l->file || !follows || !l->log.bytes || l->offset >= SHIPPED_SEGMENT_FULL;
        l->record = record;
        l->batch = q;
        l->s->busy++;
        env_job_submit(l->s->env, &l->queue, &l->job);
    }
}

/* ---- reading ---- */

struct read_job {
    struct env_job job;
    struct log_receiver *l;
    struct request *q; /* owns the job */
    struct log_segments segments;
    struct buf *piece;
    int status;
};

static void read_run(struct env_job *job)
{
    struct read_job *j = container_of(job, struct read_job, job);
    const struct backup_get_req *req = &j->q->u.backup_get;

    if (j->q->type == MSG_LOG_LIST)
        j->status = log_segments_list(j->l->s->vfs, j->l->dir, &j->segments);
    else
        j->status = log_segment_read(j->l->s->vfs, j->l->dir, &req->backup, req->offset, BACKUP_PIECE_BYTES, &j->piece);
}

static void read_done(struct env_job *job)
{
    struct read_job *j = container_of(job, struct read_job, job);
    struct log_list_res list = {.has_log = true, .log = j->l->log, .segments = {j->segments.items, j->segments.n}};
    struct buf *piece = j->piece;

    j->l->s->busy--;
    if (j->status < 0)
        request_reply(j->q, j->status, NULL, NULL, NULL);
    else if (piece)
        request_reply(j->q, 0, &bytes_res_schema, &(struct bytes_res){.value = {piece->data, piece->len}}, NULL);
    else
        request_reply(j->q, 0, &log_list_res_schema, &list, NULL);
    buf_unref(piece);
    free(list.segments.items);
}

void handle_log(struct request *q)
{
    struct log_receiver *l = q->s->log_receiver;
    struct read_job *j;

    if (q->type == MSG_LOG_PUT) {
        handle_put(l, q);
        return;
    }
    q->items = j = tc_calloc(1, sizeof(*j));
    *j = (struct read_job){.job = {.run = read_run, .done = read_done}, .l = l, .q = q};
    l->s->busy++;
    env_job_submit(l->s->env, &l->queue, &j->job);
}

/* ---- the node ---- */

struct shipped_log log_receiver_report(struct storage_server *s)
{
    follow_backups(s->log_receiver);
    return s->log_receiver->log;
}

uint64_t log_receiver_bytes(const struct storage_server *s)
{
    return s->log_receiver->disk_bytes;
}

void log_receiver_open(struct storage_server *s)
{
    struct log_receiver *l = s->log_receiver = tc_calloc(1, sizeof(*l));

    l->s = s;
    l->dir = tc_asprintf("%s/" LOG_DIR, s->dir);
    env_queue_init(s->env, &l->queue, true);
    l->job = (struct env_job){.run = write_run, .done = write_done};
    l->log = log_segments_end(s->vfs, l->dir);
    l->disk_bytes = l->written_bytes = l->log.last.index ? vfs_tree_bytes(s->vfs, l->dir) : 0;
}

void log_receiver_close(struct storage_server *s)
{
    struct log_receiver *l = TAKE(s->log_receiver);

    if (!l)
        return;
    vfs_close(l->file);
    free(l->dir);
    free(l);
}
