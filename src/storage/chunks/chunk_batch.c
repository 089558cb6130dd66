/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Group commit for a storage node's chunk files: many files are written, and then all of them are synced together. A caller submits a
 * struct file_write to a struct file_queue. Its write() runs on a disk thread, where file_write_open() opens or creates the file, and its
 * done() runs on the event loop. At most four writes run at once, and a batch is closed at about 16 MiB or 64 files.
 *
 *   waiting ──► WRITING ──► written ──► SYNCING ──► done() of the whole batch, in one turn of the loop
 *                  └── error ──► done() at once
 *
 * Every file still gets a sync of its own, and so does the directory of a new one, because POSIX promises nothing less. What
 * makes these syncs cheap is that the queue writes nothing while they run. The first one commits the filesystem's journal and
 * flushes the drive's cache for all, and the others find nothing left to do. Interleaved with writes, each of them would cost a
 * spinning disk several rotations, and the head would move between the data and the journal for every chunk.
 *
 * Nothing waits for a batch to fill. A write joins the current batch if that is still being written and has room, and otherwise
 * the next one. A lone write is therefore synced at once, and batches grow with the load.
 */
#include "storage/chunks/chunk_impl.h"

#define WRITERS_MAX 4           /* Half of the disk threads: reads and the journal must not queue behind a batch. */
#define BATCH_BYTES (16u << 20) /* About 100 ms of a spinning disk, and half of a client's window, so the next batch is ready. */
#define BATCH_FILES 64u
#define SEEK_BYTES (128u << 10) /* What a gap between two runs of blocks counts as. */

static void batch_step(struct file_queue *q);

/* ---- syncing ----------------------------------------------------------------------------------------------- */

static void on_synced(struct sync_req *r)
{
    struct file_write *w = container_of(r, struct file_write, sync), *next;
    struct file_queue *q = w->queue;

    if (r->status == 0 && w->chunk && w->chunk->file == w->file) {
        w->chunk->file_durable = true;
        cs_charge_inode(q->cs, w->chunk, false);
    }
    if (--q->unsynced > 0)
        return;
    for (w = TAKE(q->batch); w; w = next) { /* What these callbacks submit waits, because the queue is still syncing. */
        next = w->next;
        chunk_file_unref(q->cs, TAKE(w->fh));
        w->done(w, w->sync.status);
    }
    q->syncing = false;
    batch_step(q);
}

static void batch_sync(struct file_queue *q)
{
    struct file_write *w;

    q->syncing = true;
    DL_FOREACH(q->batch, w) {
        w->sync.fh = w->fh;
        w->sync.dir = w->chunk && w->chunk->file_durable && w->chunk->file == w->file ? -1 : w->dir;
        w->sync.done = on_synced;
        sync_add(q->cs, &w->sync);
        q->unsynced++;
    }
    sync_start(q->cs);
}

/* ---- writing ----------------------------------------------------------------------------------------------- */

static void write_run(struct env_job *j)
{
    struct file_write *w = container_of(j, struct file_write, job);

    w->status = w->write(w);
    if (w->status == 0) /* Otherwise each sync would write its own file's pages, and then need a flush of its own. */
        vfs_write_out(w->fh ? w->fh->f : w->opened);
}

static void write_done(struct env_job *j)
{
    struct file_write *w = container_of(j, struct file_write, job);
    struct file_queue *q = w->queue;
    struct chunk_store *cs = q->cs;

    cs_job_done(cs, j);
    if (chunk_files_fewer(cs, w->status)) {
        cs_job(cs, j->queue, j);
        return;
    }
    if (w->opened)
        w->fh = chunk_file_adopt(cs, w->chunk, w->file, TAKE(w->opened));
    q->writing--;
    w->written = w->status == 0;
    if (!w->written || (!w->chunk && !TC_RULE(FRAGMENT_DURABLE))) {
        DL_DELETE(q->batch, w);
        chunk_file_unref(cs, TAKE(w->fh));
        w->done(w, w->status);
    }
    batch_step(q);
}

/* Each file of a batch stays open until it is synced, so the two queues together keep to the limit on open files. */
static bool batch_has_room(const struct file_queue *q)
{
    return q->files < WRITERS_MAX || (q->bytes < BATCH_BYTES && q->files < MIN(BATCH_FILES, q->cs->opt.files_max / 2));
}

static void batch_step(struct file_queue *q)
{
    if (q->syncing)
        return;
    if (!q->batch)
        q->bytes = q->files = 0;
    while (q->waiting && q->writing < WRITERS_MAX && batch_has_room(q)) {
        struct file_write *w = q->waiting;

        DL_DELETE(q->waiting, w);
        DL_APPEND(q->batch, w);
        q->bytes += (uint64_t)w->blocks * BLOCK_SIZE + (uint64_t)w->gaps * SEEK_BYTES;
        q->files++;
        q->writing++;
        w->job = (struct env_job){.run = write_run, .done = write_done};
        cs_job(q->cs, &q->cs->disk, &w->job);
    }
    if (q->batch && !q->writing)
        batch_sync(q);
}

void file_write_submit(struct file_queue *q, struct file_write *w)
{
    w->queue = q;
    if (w->chunk) {
        w->dir = chunk_file_dir(&w->chunk->key);
        w->file = w->chunk->file;
        w->existed = w->chunk->file_durable;
        w->fh = chunk_file_ref(w->chunk);
    }
    sync_begin(&w->sync, w->fh);
    DL_APPEND(q->waiting, w);
    batch_step(q);
}

static int open_or_create(struct file_write *w, int flags)
{
    struct chunk_store *cs = w->queue->cs;
    char path[512];
    int r;

    chunk_file_path(cs, &w->chunk->key, w->file, path, sizeof path);
    r = w->existed ? vfs_open(cs->vfs, path, flags, &w->opened) : -TC_E_NOENT;
    if (r != -TC_E_NOENT)
        return r;
    w->name_unsynced = w->existed;
    return vfs_open(cs->vfs, path, flags | VFS_CREATE, &w->opened);
}

int file_write_open(struct file_write *w, int flags, struct vfs_file **ret_file)
{
    struct chunk_store *cs = w->queue->cs;
    int r = w->fh || w->opened ? 0 : open_or_create(w, VFS_RDWR | VFS_GROWS | flags);

    if (r == 0 && w->name_unsynced) { /* The index still calls the name of a lost file durable, so no batch would sync it. */
        r = vfs_sync_dir(cs->vfs, cs->file_dirs[w->dir]);
        w->name_unsynced = r < 0;
    }
    if (r == 0)
        *ret_file = w->fh ? w->fh->f : w->opened;
    return r;
}
