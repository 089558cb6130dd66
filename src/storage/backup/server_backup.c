/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Metadata backups at a storage node (PROTOCOL 17): it receives them from the leader, reports the newest in its heartbeats, verifies them
 * after each scrub, and lists and serves them for `tercet rebuild`. A corrupt backup is deleted, so that the leader sends a new one. The
 * node keeps two (backup_files.h). It refuses a backup that is older than its newest or does not fit (backup_space.c), and may delete the
 * older of the two early to make space.
 *
 *   idle ──piece at offset 0──► receiving ──last piece──► committed (a repeated piece is acknowledged again)
 *     ▲                             │
 *     └── error, no space, silence ─┘  (the partial file is deleted)
 *
 * After startup, all file operations run on a serial queue of their own, so they hold up neither the event loop nor the saving of the
 * cluster map. A failure ends the transfer and is reported to the leader, but never stops the node.
 */
#include "storage/server/server_int.h"

#include "common/base/log.h"
#include "common/env/vfs_tree.h"
#include "common/store/dump_file.h"
#include "datadir/backup_files.h"
#include "storage/server/server_space.h"

#define SILENCE_NS (120 * NS_PER_S)     /* The leader gives up on a slow node well before this. */
#define SYNC_BYTES (UINT64_C(4) << 20)  /* Syncing as it goes keeps a large backup from delaying the journal's syncs. */
#define CHECK_PAUSE_NS (30 * NS_PER_MS) /* between steps of 1 MiB */

struct transfer {
    uint64_t id; /* 0: none */
    struct backup_info backup;
    uint64_t offset;    /* bytes written */
    uint64_t allowance; /* bytes that it may take */
    uint64_t heard_at;
    uint64_t freed;     /* by deleting the older generation to make room */
    struct vfs_file *file;
    bool committed;
};

struct backups {
    struct storage_server *s;
    char *dir;
    struct env_queue queue;
    struct backup_list held;

    struct transfer transfer; /* belongs to the job while `writing` is set */
    struct env_job write_job;
    struct request *piece;    /* being written; NULL: the job only abandons the transfer */
    struct dump_check read_back; /* of the transfer; it keeps up with the syncs, so that the last piece is not delayed for long */
    struct backup_list written;
    int write_status;
    bool writing;

    struct {
        struct env_job job;
        struct env_timer timer;
        struct backup_list todo; /* the last one is being read */
        struct dump_check state;
        struct backup_list left;
        uint64_t scrubbed; /* the end of the last scrub that was seen */
        int status;
        bool seen;
        bool suspect; /* The backup has failed the check once. */
    } check;
};

static void submit(struct backups *b, struct env_job *job)
{
    b->s->busy++;
    env_job_submit(b->s->env, &b->queue, job);
}

/* ---- receiving ---- */

static void partial_delete(struct backups *b)
{
    char *path = tc_asprintf("%s/" BACKUP_PARTIAL, b->dir);

    vfs_close(TAKE(b->transfer.file));
    (void)!vfs_unlink(b->s->vfs, path); /* There may be none. */
    free(path);
}

static int partial_open(struct backups *b)
{
    struct transfer *t = &b->transfer;
    char *path = tc_asprintf("%s/" BACKUP_PARTIAL, b->dir);
    int r = vfs_make_dir(b->s->vfs, b->dir);

    partial_delete(b); /* Truncating an abandoned transfer would free all of it at once. */
    dump_check_fini(&b->read_back);
    if (r == 0)
        backup_files_drop_leftovers(b->s->vfs, b->dir);
    if (r == 0 && t->freed)
        r = backup_files_keep_one(b->s->vfs, b->dir);
    if (r == 0)
        r = vfs_open(b->s->vfs, path, VFS_RDWR | VFS_CREATE | VFS_TRUNC | VFS_GROWS, &t->file);
    free(path);
    return r;
}

static int piece_write(struct backups *b, const struct backup_put_req *req)
{
    struct transfer *t = &b->transfer;
    int r = req->offset == 0 ? partial_open(b) : 0;

    if (r == 0 && req->data.n)
        r = vfs_pwrite(t->file, req->data.p, req->data.n, req->offset);
    if (r == 0 && req->last) {
        r = backup_file_commit(b->s->vfs, b->dir, t->file, &b->read_back, &t->backup);
        vfs_close(TAKE(t->file));
    } else if (r == 0 && req->offset / SYNC_BYTES != (req->offset + req->data.n) / SYNC_BYTES) {
        r = vfs_sync(t->file);
        if (r == 0)
            r = backup_read_back(&b->read_back, t->file, req->offset + req->data.n);
    }
    return r;
}

static void write_run(struct env_job *job)
{
    struct backups *b = container_of(job, struct backups, write_job);

    if (b->write_status == 0)
        b->write_status = piece_write(b, &b->piece->u.backup_put);
    if (b->write_status < 0)
        partial_delete(b);
    if (!b->transfer.file || b->transfer.offset == 0)
        b->written = backup_files_list(b->s->vfs, b->dir);
}

static void write_done(struct env_job *job)
{
    struct backups *b = container_of(job, struct backups, write_job);
    struct transfer *t = &b->transfer;
    struct request *q = TAKE(b->piece);

    b->s->busy--;
    b->writing = false;
    if (!t->file || t->offset == 0)
        b->held = b->written;
    if (b->write_status < 0) {
        LOG_WARN("storage", "a metadata backup was not saved", "node=%u err=%s", b->s->cfg.node, tc_error_name(b->write_status));
        *t = (struct transfer){0};
    } else {
        t->offset += q->u.backup_put.data.n;
        t->committed = q->u.backup_put.last;
    }
    if (q)
        request_reply(q, b->write_status, NULL, NULL, NULL);
}

/* With a @status other than 0, the transfer is abandoned for that reason. */
static void write_start(struct backups *b, struct request *q, int status)
{
    b->piece = q;
    b->write_status = status;
    b->writing = true;
    submit(b, &b->write_job);
}

/* The older generation is given up early only if that is likely to make room for the new one, so that two remain afterwards. */
static void transfer_begin(struct backups *b, const struct backup_put_req *req)
{
    int64_t spare = backup_space_left(b->s), expected = (int64_t)backup_space_expected(b->s);
    int64_t older = b->held.n > 1 ? (int64_t)b->held.items[1].bytes : 0;
    int64_t freed = spare < expected && spare + older >= expected ? older : 0;

    b->transfer = (struct transfer){.id = req->transfer, .backup = req->backup, .allowance = (uint64_t)MAX(spare + freed, INT64_C(0)),
                                    .freed = (uint64_t)freed, .file = b->transfer.file};
}

static void handle_put(struct backups *b, struct request *q)
{
    const struct backup_put_req *req = &q->u.backup_put;
    struct transfer *t = &b->transfer;
    bool begins = req->transfer != t->id;
    bool outdated = (b->held.n && backup_is_newer(&b->held.items[0], &req->backup)) ||
                    (t->id && !t->committed && backup_is_newer(&t->backup, &req->backup));

    if (b->writing) {
        request_reply(q, -TC_E_AGAIN, NULL, NULL, NULL);
        return;
    }
    if (!begins && req->offset < t->offset) {
        request_reply(q, 0, NULL, NULL, NULL);
        return;
    }
    if (!req->transfer || !req->data.n || (begins ? req->offset != 0 || outdated : req->offset != t->offset || t->committed)) {
        request_reply(q, -TC_E_STALE, NULL, NULL, NULL);
        return;
    }
    if (begins)
        transfer_begin(b, req);
    t->heard_at = env_now(b->s->env);
    write_start(b, q, t->offset + req->data.n > t->allowance || backup_space_left(b->s) + (int64_t)t->freed < 0 ? -TC_E_NOSPC : 0);
}

/* ---- reading ---- */

struct read_job {
    struct env_job job;
    struct backups *b;
    struct request *q; /* owns the job */
    int status;
    uint32_t len;
    uint8_t data[BACKUP_PIECE_BYTES];
};

static void read_run(struct env_job *job)
{
    struct read_job *j = container_of(job, struct read_job, job);
    const struct backup_get_req *req = &j->q->u.backup_get;
    struct buf *piece = NULL;

    j->status = backup_file_read(j->b->s->vfs, j->b->dir, &req->backup, req->offset, sizeof j->data, &piece);
    if (j->status == 0) {
        j->len = piece->len;
        memcpy(j->data, piece->data, piece->len);
    }
    buf_unref(piece);
}

static void read_done(struct env_job *job)
{
    struct read_job *j = container_of(job, struct read_job, job);
    struct bytes_res res = {.value = {j->data, j->len}};

    j->b->s->busy--;
    request_reply(j->q, j->status, j->status ? NULL : &bytes_res_schema, j->status ? NULL : &res, NULL);
}

static void handle_get(struct backups *b, struct request *q)
{
    struct read_job *j = tc_calloc(1, sizeof(*j));

    j->job = (struct env_job){.run = read_run, .done = read_done};
    j->b = b;
    j->q = q;
    q->items = j;
    submit(b, &j->job);
}

void handle_backup(struct request *q)
{
    struct backups *b = q->s->backups;
    struct backup_list_res res = {.store = q->s->id.store, .backups = {b->held.items, b->held.n}};

    if (q->type == MSG_BACKUP_PUT)
        handle_put(b, q);
    else if (q->type == MSG_BACKUP_GET)
        handle_get(b, q);
    else if (q->s->map && q->s->map->classes && q->u.backup_list.level < LEVEL_CLASSES)
        request_reply(q, -TC_E_VERSION, NULL, NULL, NULL);
    else
        request_reply(q, 0, &backup_list_res_schema, &res, NULL);
}

/* ---- verifying ---- */

/* A corrupt backup is deleted. The heartbeats then no longer report it, so the leader sends a new one. */
static void check_run(struct env_job *job)
{
    struct backups *b = container_of(job, struct backups, check.job);
    const struct backup_info *info = &b->check.todo.items[b->check.todo.n - 1];
    struct vfs *vfs = b->s->vfs;
    char *path = backup_path(b->dir, info);
    struct vfs_file *f = NULL;
    int r = vfs_open(vfs, path, VFS_RDONLY, &f);

    if (r == 0 && !b->check.state.offset)
        vfs_uncache(f);
    if (r == 0)
        r = dump_check_step(&b->check.state, f);
    vfs_close(f);
    if (r == -TC_E_DAMAGED && !b->check.suspect) { /* A read error may pass, so it takes two to delete a backup. */
        b->check.suspect = true;
        dump_check_fini(&b->check.state);
        r = -TC_E_AGAIN;
    }
    if (r == -TC_E_DAMAGED)
        (void)!vfs_unlink(vfs, path); /* If this fails, the next scrub tries again. */
    if (r != -TC_E_AGAIN)
        b->check.left = backup_files_list(vfs, b->dir);
    b->check.status = r;
    free(path);
}

static void check_done(struct env_job *job)
{
    struct backups *b = container_of(job, struct backups, check.job);
    int r = b->check.status;

    b->s->busy--;
    if (r != -TC_E_AGAIN) {
        if (r < 0 && r != -TC_E_NOENT)
            LOG_WARN("storage", r == -TC_E_DAMAGED ? "deleted a corrupt metadata backup" : "cannot verify a metadata backup",
                     "node=%u err=%s", b->s->cfg.node, tc_error_name(r));
        b->held = b->check.left;
        b->check.todo.n--;
        b->check.suspect = false;
        dump_check_fini(&b->check.state);
    }
    if (b->check.todo.n)
        env_timer_set(b->s->env, &b->check.timer, env_now(b->s->env) + CHECK_PAUSE_NS);
}

static void check_fire(struct env_timer *timer)
{
    struct backups *b = container_of(timer, struct backups, check.timer);

    submit(b, &b->check.job);
}

/* ---- the node ---- */

const struct backup_list *backups_held(const struct storage_server *s)
{
    return &s->backups->held;
}

void backups_beat(struct storage_server *s, struct store_beat_req *req)
{
    struct backups *b = s->backups;

    req->has_backup = b->held.n > 0;
    if (b->held.n)
        req->backup = b->held.items[0];
    backup_space_beat(s, b->transfer.committed ? 0 : b->transfer.offset, req);
    if (!b->writing && b->transfer.file && env_now(s->env) - b->transfer.heard_at >= SILENCE_NS)
        write_start(b, NULL, -TC_E_DEADLINE);
    if (b->check.seen && req->scrubbed != b->check.scrubbed && !b->check.todo.n && b->held.n) {
        b->check.todo = b->held;
        submit(b, &b->check.job);
    }
    b->check.seen = true;
    b->check.scrubbed = req->scrubbed;
}

void backups_open(struct storage_server *s)
{
    struct backups *b = s->backups = tc_calloc(1, sizeof(*b));

    b->s = s;
    b->dir = tc_asprintf("%s/" BACKUP_DIR, s->dir);
    env_queue_init(s->env, &b->queue, true);
    b->write_job = (struct env_job){.run = write_run, .done = write_done};
    b->check.job = (struct env_job){.run = check_run, .done = check_done};
    b->check.timer.fn = check_fire;
    if (vfs_has_name(s->vfs, s->dir, BACKUP_DIR) <= 0)
        return;
    partial_delete(b);
    if (vfs_sync_dir(s->vfs, b->dir) < 0) /* The previous process may have died between a rename and its sync. */
        LOG_WARN("storage", "cannot sync the directory of metadata backups", "dir=%s", b->dir);
    b->held = backup_files_list(s->vfs, b->dir);
}

void backups_close(struct storage_server *s)
{
    struct backups *b = TAKE(s->backups);

    if (!b)
        return;
    env_timer_cancel(s->env, &b->check.timer);
    dump_check_fini(&b->check.state);
    dump_check_fini(&b->read_back);
    vfs_close(b->transfer.file);
    free(b->dir);
    free(b);
}
