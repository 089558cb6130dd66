/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements fragment_store.h.
 *
 *   write a new file ──► sync it and its directory ──► test the guard, and journal the row ──► write the row ──► delete the old file
 *
 * The calls for one fragment take turns, so its row and its files cannot change during a call. A crash leaves at most a surplus file, which
 * the sweep deletes. Whatever a job or the journal uses belongs to the store, because the caller's fiber may be abandoned.
 */
#include "storage/chunks/fragment_store.h"

#include <inttypes.h>

#include "common/base/block_checksum.h"
#include "common/base/le.h"
#include "common/base/log.h"
#include "storage/chunks/fragment_rows.h"
#include "storage/chunks/span_list.h"
#include "storage/stripes/stripe_format.h"

#define FOOTER_MAGIC UINT32_C(0x31464354) /* "TCF1" */

enum { PAGE_ROWS = 128, PAGE_HEADER_BYTES = 128 << 10 };
enum { ORPHANS_MAX = 4096 }; /* A directory with more is listed again. */

struct fragment_file {
    struct fragment_key key;
    uint64_t number;
};

struct fragment_op {
    struct fragment_op *prev, *next;
    struct chunk_store *cs;
    struct fiber *f;
    bool exclusive; /* It has its turn at `key`, or waits for that. */
    bool waiting;   /* for another call */
    bool in_flight, journaling, unreadable;
    bool appended; /* Its record may be replayed, even if the journal has reported an error. */
    int status;
    int (*run)(struct fragment_op *op);
    struct env_job job;
    struct file_write write;
    struct journal_req req;
    struct iovec iov;

    struct fragment_key key;
    bool exists;
    struct fragment_entry old; /* borrows from `value` */
    struct buf *value, *record, *header, *data;
    uint64_t hash; /* that the header has for this fragment */
    uint32_t bytes;
    uint32_t first; /* the block at which a range of `bytes` begins */
    uint32_t done;  /* how many blocks of that range read_each_run() has tried */
    bool partial;   /* `data` has only the blocks `intact`. */
    struct block_mask intact;
    uint64_t file; /* that is being read or written */
    char path[FRAGMENT_PATH_SIZE];
    uint8_t sums[BLOCKS_PER_CHUNK * sizeof(uint64_t)];
    struct fragment_file *files; /* that a search has found, or that are to be deleted */
    uint32_t n_files;

    struct fragment_view view;
    struct fragment_page page;
    uint8_t *headers; /* of the page */
    size_t header_bytes;
    struct fragment_sweep {
        struct chunk_store *cs;
        uint64_t first, last;
        int dir;
    } sweep;
};

/* ---- calls ---- */

static struct fragment_op *op_new(struct fiber *f, struct chunk_store *cs)
{
    struct fragment_op *op = tc_calloc(1, sizeof(*op));

    op->cs = cs;
    op->f = f;
    DL_APPEND(cs->fragments->ops, op);
    return op;
}

static void op_free(struct fragment_op *op)
{
    DL_DELETE(op->cs->fragments->ops, op);
    fragment_view_close(op->cs, &op->view);
    chunk_file_unref(op->cs, op->write.fh);
    vfs_close(op->write.opened);
    buf_unref(op->value);
    buf_unref(op->record);
    buf_unref(op->header);
    buf_unref(op->data);
    free(op->files);
    free(op->page.rows);
    free(op->headers);
    free(op);
}

static bool same_key(const struct fragment_key *a, const struct fragment_key *b)
{
    return fragment_same_stripe(a, b) && a->position == b->position;
}

static struct fragment_op *whose_turn(const struct chunk_store *cs, const struct fragment_key *key)
{
    struct fragment_op *op = cs->fragments->ops;

    while (op && !(op->exclusive && same_key(&op->key, key)))
        op = op->next;
    return op;
}

static int op_end(struct fragment_op *op, int status)
{
    const struct fragment_op *next;

    op->exclusive = false;
    next = whose_turn(op->cs, &op->key);
    if (next && next->waiting)
        fiber_wake_soon(next->f);
    op_free(op);
    return status == -TC_E_BACKPRESSURE ? -TC_E_AGAIN : status;
}

static int op_may_start(const struct fragment_op *op)
{
    return fiber_cancelled(op->f) ? -TC_E_CANCELLED : op->cs->failed ? -TC_E_IO : 0;
}

/* Waits for the earlier calls for @key, and loads its row. */
static int op_take_turn(struct fragment_op *op, const struct fragment_key *key)
{
    int r;

    op->key = *key;
    op->exclusive = op->waiting = true;
    while ((r = op_may_start(op)) == 0 && whose_turn(op->cs, &op->key) != op)
        fiber_wait(op->f);
    op->waiting = false;
    if (r == 0)
        r = fragment_row_get(op->cs, &op->key, &op->value, &op->old);
    op->exists = r > 0;
    return MIN(r, 0);
}

static int op_await(struct fragment_op *op)
{
    for (op->in_flight = true; op->in_flight;)
        fiber_wait(op->f);
    return op->status;
}

/* Each caller continues in a step of its own, because a whole batch ends at once. */
static void op_resume(struct fragment_op *op, int status)
{
    op->status = status;
    op->in_flight = false;
    fiber_wake_soon(op->f);
}

static void job_run(struct env_job *job)
{
    struct fragment_op *op = container_of(job, struct fragment_op, job);

    op->status = op->run(op);
}

static void job_done(struct env_job *job)
{
    struct fragment_op *op = container_of(job, struct fragment_op, job);

    cs_job_done(op->cs, job);
    if (chunk_files_fewer(op->cs, op->status))
        cs_job(op->cs, job->queue, job);
    else
        op_resume(op, op->status);
}

static int op_job(struct fragment_op *op, struct env_queue *queue, int (*run)(struct fragment_op *op))
{
    op->run = run;
    op->job = (struct env_job){.run = job_run, .done = job_done};
    cs_job(op->cs, queue, &op->job);
    return op_await(op);
}

void fragments_open(struct chunk_store *cs)
{
    cs->fragments = tc_calloc(1, sizeof(*cs->fragments));
    cs->fragments->sweeps.env = cs->env;
    env_queue_init(cs->env, &cs->fragments->searches, false);
}

void fragments_close(struct chunk_store *cs)
{
    fibers_fini(&cs->fragments->sweeps);
    for (struct fragment_op *op = cs->fragments->ops, *next; op; op = next) {
        next = op->next;
        op_free(op);
    }
    fragment_records_fini(&cs->fragments->unwritten);
    free(TAKE(cs->fragments));
}

/* ---- changing a row ---- */

static int test_guard(const struct fragment_op *op, struct fragment_guard guard)
{
    const struct fragment_row row = {op->key, op->old.header, op->old.state == FRAGMENT_INTACT};

    return guard.check ? guard.check(guard.arg, op->exists ? &row : NULL) : 0;
}

static void record_done(struct journal_req *req, int status)
{
    struct fragment_op *op = container_of(req, struct fragment_op, req);
    struct chunk_store *cs = op->cs;

    op->journaling = false;
    op_resume(op, rec_write_done(cs, req, op->iov, status));
    cs->fragments->settled++;
    for (const struct fragment_op *other = cs->fragments->ops; other; other = other->next) {
        if (other->waiting && !other->exclusive)
            fiber_wake_soon(other->f);
    }
}

/* Sets the row to @e, or deletes it. */
static int commit(struct fragment_op *op, const struct fragment_entry *e)
{
    struct chunk_store *cs = op->cs;
    int r = cs->failed ? -TC_E_IO : cs_short(cs) && !cs->kv_read_only ? cs_index_probe(cs) : 0;

    if (r < 0)
        return r;
    op->record = fragment_record_new(&op->key, e);
    op->iov = (struct iovec){op->record->data, op->record->len};
    op->req.done = record_done;
    r = cs_append(cs, &op->iov, 1, &op->req);
    if (r == -TC_E_IO)
        cs_fail(cs, r, "journal write failed");
    if (r < 0)
        return r;
    cs->fragments->appended++;
    op->journaling = op->appended = true;
    return op_await(op);
}

static int commit_file(struct fragment_op *op)
{
    return commit(op, &(struct fragment_entry){op->key, op->partial ? FRAGMENT_CORRUPT : FRAGMENT_INTACT, op->file,
                                               {op->sums, op->bytes / BLOCK_SIZE * sizeof(uint64_t)},
                                               {op->header->data, op->header->len}});
}

uint64_t *fragments_journaling(const struct chunk_store *cs, uint32_t *ret_n)
{
    uint64_t *groups = tc_calloc(cs->fragments->appended - cs->fragments->settled + 1, sizeof(*groups));

    *ret_n = 0;
    for (const struct fragment_op *op = cs->fragments->ops; op; op = op->next) {
        if (op->journaling)
            groups[(*ret_n)++] = op->key.group;
    }
    return groups;
}

/* ---- files ---- */

static void add_file(struct fragment_op *op, struct fragment_file file)
{
    op->files = tc_realloc(op->files, (op->n_files + 1) * sizeof(*op->files));
    op->files[op->n_files++] = file;
}

static int match_name(void *arg, const char *name)
{
    struct fragment_op *op = arg;
    struct fragment_file file;

    if (fragment_file_name_parse(name, &file.key, &file.number) && same_key(&file.key, &op->key) && file.number != op->file)
        add_file(op, file);
    return 0;
}

static int search_run(struct fragment_op *op)
{
    return vfs_list(op->cs->vfs, op->cs->file_dirs[fragment_file_dir(&op->key)], match_name, op);
}

/* Lists the files that the old row stands for. */
static int find_old_files(struct fragment_op *op)
{
    if (op->old.file == FRAGMENT_FILE_UNKNOWN)
        return op_job(op, &op->cs->fragments->searches, search_run);
    if (op->old.file)
        add_file(op, (struct fragment_file){op->key, op->old.file});
    return 0;
}

static int unlink_run(struct fragment_op *op)
{
    return vfs_unlink(op->cs->vfs, op->path);
}

/* If this fails or a power cut undoes it, the sweep deletes the file after the next start. */
static bool delete_file(struct fragment_op *op, uint64_t file)
{
    int r;

    fragment_file_path(op->cs, &op->key, file, op->path);
    r = op_job(op, &op->cs->disk, unlink_run);
    if (r < 0 && r != -TC_E_NOENT)
        LOG_WARN("storage", "cannot delete a fragment file", "file=%s err=%s", op->path, tc_error_name(r));
    cs_space_soon(op->cs);
    return r == 0;
}

static void delete_old_files(struct fragment_op *op)
{
    (void)find_old_files(op);
    for (uint32_t i = 0; i < op->n_files; i++)
        (void)delete_file(op, op->files[i].number);
}

/* Returns false unless @bytes is the header of this fragment's stripe. */
static bool take_header(struct fragment_op *op, struct slice bytes)
{
    struct stripe_header h;
    const int index = stripe_header_decode(bytes, &h) == 0 ? stripe_fragment_at(&h, op->key.position) : -1;

    if (index < 0 || h.hash != op->key.stripe.hash || h.ino != op->key.ino || h.span != op->key.span)
        return false;
    buf_unref(op->header);
    op->header = buf_copy(bytes.data, (uint32_t)bytes.len);
    op->hash = h.hashes[index];
    op->bytes = h.fragment_bytes;
    return true;
}

/* Also computes the block checksums. */
static int verify_data(struct fragment_op *op)
{
    if (op->data->len != op->bytes)
        return -TC_E_CHUNK_CORRUPT;
    if (fragment_hash(op->data->data, op->bytes) == op->hash)
        op->partial = false;
    else if (!op->partial)
        return -TC_E_CHUNK_CORRUPT;
    for (size_t b = 0; b < op->bytes / BLOCK_SIZE; b++) {
        const bool present = !op->partial || block_mask_has(&op->intact, b);

        put64(op->sums + b * sizeof(uint64_t), present ? block_sum(op->data->data + b * BLOCK_SIZE) : 0);
    }
    return 0;
}

static void write_done(struct file_write *w, int status)
{
    op_resume(container_of(w, struct fragment_op, write), status);
}

/* Shares the batches of the merges, for which no client waits. */
static int write_and_sync(struct fragment_op *op, int (*write)(struct file_write *w))
{
    int r;

    fragment_file_path(op->cs, &op->key, op->file, op->path);
    op->write = (struct file_write){.dir = fragment_file_dir(&op->key), .blocks = op->bytes / BLOCK_SIZE, .write = write,
                                    .done = write_done};
    file_write_submit(&op->cs->merge_writes, &op->write);
    r = op_await(op);
    if (r < 0 && r != -TC_E_CHUNK_CORRUPT)
        LOG_WARN("storage", "cannot write a fragment file", "file=%s err=%s", op->path, tc_error_name(r));
    op->cs->disk_error = op->cs->disk_error || r == -TC_E_IO;
    return r;
}

/* ---- writing and deleting ---- */

static int write_run(struct file_write *w)
{
    struct fragment_op *op = container_of(w, struct fragment_op, write);
    const size_t size = op->bytes + fragment_trailer_bytes(op->header->len);
    uint8_t *image;
    int r = verify_data(op);

    if (r == 0)
        r = vfs_open(op->cs->vfs, op->path, VFS_RDWR | VFS_CREATE | VFS_GROWS | VFS_DIRECT, &w->opened);
    if (r < 0)
        return r;
    image = memcpy(tc_aligned(DISK_ALIGN, size), op->data->data, op->bytes);
    memset(image + op->bytes, 0, size - op->bytes);
    memcpy(image + op->bytes, op->header->data, op->header->len);
    put32(image + size - FRAGMENT_FOOTER_BYTES, op->header->len);
    put32(image + size - sizeof(uint32_t), FOOTER_MAGIC);
    r = direct_io_write(&op->cs->direct, w->opened, image, size, 0);
    free(image);
    return r;
}

/* A repair gives its space back at once, so it may use part of the reserve. So may a node whose replicas await their stripes. */
static int write_new_file(struct fragment_op *op, struct buf *data)
{
    struct chunk_store *cs = op->cs;
    const bool borrows = op->old.sums.len || span_list_loan(cs);
    int r;

    cs->inodes_charged++;
    r = cs->kv_read_only ? -TC_E_NOSPC : cs_no_space(cs, op->bytes + fragment_trailer_bytes(op->header->len), NULL, borrows);
    if (r < 0) {
        cs->inodes_charged--;
        return r;
    }
    op->data = buf_ref(data);
    op->file = ++cs->file_last;
    r = write_and_sync(op, write_run);
    cs->inodes_settled++;
    return r;
}

static int commit_header(struct fragment_op *op)
{
    struct fragment_entry e = op->old;
    int r;

    if (e.header.len || (op->exists && !op->header))
        return 0;
    if (op->header)
        e.header = slice_of(op->header->data, op->header->len);
    r = op->cs->kv_read_only ? -TC_E_NOSPC : cs_no_space(op->cs, e.header.len, NULL, true);
    return r < 0 ? r : commit(op, &e);
}

static int store_fragment(struct fragment_op *op, struct buf *data, struct fragment_guard guard)
{
    int r = data ? write_new_file(op, data) : 0;

    if (r == 0)
        r = was_removed(op->cs, op->key.ino) ? -TC_E_FENCED : test_guard(op, guard);
    if (r == 0)
        r = data ? commit_file(op) : commit_header(op);
    if (op->file && r == 0)
        delete_old_files(op);
    else if (op->file && !op->appended)
        (void)delete_file(op, op->file);
    return r;
}

int fragment_write(struct fiber *f, struct chunk_store *cs, const struct fragment_key *key, struct slice header, struct buf *data,
                   struct fragment_guard guard)
{
    struct fragment_op *op = op_new(f, cs);
    int r = was_removed(cs, key->ino) ? -TC_E_FENCED : op_take_turn(op, key);

    if (r == 0 && (data || header.len) && !take_header(op, header))
        r = -TC_E_INVAL;
    return op_end(op, r < 0 ? r : store_fragment(op, data, guard));
}

/* Without its checksums, the old file may have any block. */
static bool covers_old_file(const struct fragment_op *op)
{
    for (size_t b = 0; b < op->old.sums.len / sizeof(uint64_t); b++) {
        if (get64((const uint8_t *)op->old.sums.data + b * sizeof(uint64_t)) && !block_mask_has(&op->intact, b))
            return false;
    }
    return !op->old.file || op->old.sums.len;
}

int fragment_write_blocks(struct fiber *f, struct chunk_store *cs, const struct fragment_key *key, struct slice header, struct buf *data,
                          const struct block_mask *intact, struct fragment_guard guard)
{
    struct fragment_op *op = op_new(f, cs);
    int r = was_removed(cs, key->ino) ? -TC_E_FENCED : op_take_turn(op, key);

    if (r == 0 && !take_header(op, header))
        r = -TC_E_INVAL;
    op->intact = *intact;
    op->partial = block_mask_count(*intact) < op->bytes / BLOCK_SIZE;
    if (r == 0 && op->partial && !covers_old_file(op))
        r = -TC_E_CHUNK_CORRUPT;
    return op_end(op, r < 0 ? r : store_fragment(op, data, guard));
}

int fragment_drop(struct fiber *f, struct chunk_store *cs, const struct fragment_key *key, struct fragment_guard guard)
{
    struct fragment_op *op = op_new(f, cs);
    int r = op_take_turn(op, key);

    if (r == 0)
        r = test_guard(op, guard);
    if (r == 0 && op->exists)
        r = commit(op, NULL);
    if (r == 0)
        delete_old_files(op);
    return op_end(op, r);
}

/* ---- reading ---- */

static int read_range(struct fragment_op *op, struct vfs_file *file, uint64_t off, uint32_t len)
{
    int64_t got;

    buf_unref(op->data);
    op->data = buf_new(len);
    op->data->len = len;
    got = vfs_pread(file, op->data->data, len, off);
    return got < 0 ? (int)got : got < len ? -TC_E_CHUNK_CORRUPT : 0;
}

static int read_trailer(struct fragment_op *op, struct vfs_file *file)
{
    uint64_t size = 0;
    uint32_t len;
    int r = vfs_size(file, &size);

    if (r == 0)
        r = size < BLOCK_SIZE ? -TC_E_CHUNK_CORRUPT : read_range(op, file, size - FRAGMENT_FOOTER_BYTES, FRAGMENT_FOOTER_BYTES);
    if (r != 0)
        return r;
    len = get32(op->data->data);
    if (len > STRIPE_HEADER_MAX || fragment_trailer_bytes(len) > size)
        return -TC_E_CHUNK_CORRUPT;
    r = read_range(op, file, size - fragment_trailer_bytes(len), len);
    return r < 0 || take_header(op, slice_of(op->data->data, len)) ? r : -TC_E_CHUNK_CORRUPT;
}

static int read_run(struct fragment_op *op)
{
    struct vfs_file *file = NULL;
    int r = vfs_open(op->cs->vfs, op->path, VFS_RDONLY, &file);

    if (r < 0)
        return r == -TC_E_NOENT ? -TC_E_CHUNK_CORRUPT : r;
    vfs_uncache(file);
    r = op->header ? 0 : read_trailer(op, file);
    if (r == 0)
        r = read_range(op, file, 0, op->bytes);
    vfs_uncache(file);
    vfs_close(file);
    return r != 0 ? r : verify_data(op);
}

/* A bad sector counts against the disk once, however often the fragment is read again. */
static int read_any_file(struct fragment_op *op)
{
    for (uint32_t i = 0; i < op->n_files; i++) {
        int r;

        op->file = op->files[i].number;
        fragment_file_path(op->cs, &op->key, op->file, op->path);
        r = op_job(op, &op->cs->disk, read_run);
        op->unreadable = op->unreadable || r == -TC_E_IO;
        if (r == -TC_E_IO && op->old.state != FRAGMENT_CORRUPT)
            cs_unreadable(op->cs, 1);
        if (r != -TC_E_IO && r != -TC_E_CHUNK_CORRUPT)
            return r;
    }
    return -TC_E_CHUNK_CORRUPT;
}

/* Callers give up on a corrupt fragment without a header, which a read error does not justify. */
static int record_corruption(struct fragment_op *op)
{
    struct fragment_entry e = op->old;

    e.state = op->n_files ? FRAGMENT_CORRUPT : FRAGMENT_PLACEHOLDER;
    if (op->n_files <= 1)
        e.file = op->file;
    if (op->header)
        e.header = slice_of(op->header->data, op->header->len);
    if (e.state == FRAGMENT_CORRUPT && op->old.state != FRAGMENT_CORRUPT)
        LOG_ERR("storage", "a fragment is corrupt; it is unreadable on this node until repaired", "file=%s", op->path);
    if (op->old.state == FRAGMENT_INTACT && op->cs->opt.fragment_damaged)
        op->cs->opt.fragment_damaged(op->cs->opt.damaged_arg, op->key.ino, op->key.span);
    if ((e.state != op->old.state || e.file != op->old.file || e.header.len != op->old.header.len) && commit(op, &e) < 0)
        return op->old.header.len ? -TC_E_CHUNK_CORRUPT : -TC_E_AGAIN;
    return op->unreadable && !op->header ? -TC_E_IO : -TC_E_CHUNK_CORRUPT;
}

static int reopen_run(struct file_write *w)
{
    const struct fragment_op *op = container_of(w, struct fragment_op, write);

    return vfs_open(op->cs->vfs, op->path, VFS_RDWR, &w->opened);
}

int fragment_read(struct fiber *f, struct chunk_store *cs, const struct fragment_key *key, struct buf **ret_data)
{
    struct fragment_op *op = op_new(f, cs);
    int r = op_take_turn(op, key);

    if (r == 0 && op->old.header.len && !take_header(op, op->old.header))
        r = -TC_E_VERSION;
    if (r == 0)
        r = op->exists ? find_old_files(op) : -TC_E_NOENT;
    if (r == 0)
        r = read_any_file(op);
    if (r == -TC_E_CHUNK_CORRUPT)
        r = record_corruption(op);
    if (r == 0 && !op->old.sums.len) /* The file was found by its name, and its writer may have died before the sync. */
        r = write_and_sync(op, reopen_run);
    if (r == 0 && op->old.state != FRAGMENT_INTACT)
        (void)commit_file(op); /* The old row leads to this file too, so a full journal need not fail the read. */
    if (r == 0)
        *ret_data = fiber_own_buf(f, TAKE(op->data));
    return op_end(op, r == -TC_E_NOENT && op->exists ? -TC_E_IO : r);
}

static int read_blocks_run(struct fragment_op *op)
{
    const uint8_t *sums = (const uint8_t *)op->old.sums.data + op->first * sizeof(uint64_t);
    struct vfs_file *file = NULL;
    int r = vfs_open(op->cs->vfs, op->path, VFS_RDONLY, &file);

    if (r == 0)
        r = read_range(op, file, (uint64_t)op->first * BLOCK_SIZE, op->bytes);
    vfs_close(file);
    for (size_t b = 0; r == 0 && b < op->bytes / BLOCK_SIZE; b++)
        r = block_sum(op->data->data + b * BLOCK_SIZE) == get64(sums + b * sizeof(uint64_t)) ? 0 : -TC_E_CHUNK_CORRUPT;
    return r;
}

/* Takes no turn, so the file may be gone. Returns 1 if only fragment_read() can tell what is wrong. */
static int read_blocks(struct fragment_op *op)
{
    int r = op_may_start(op);

    if (r == 0)
        r = fragment_row_get(op->cs, &op->key, &op->value, &op->old);
    if (r <= 0)
        return r < 0 ? r : -TC_E_NOENT;
    if (!op->old.file)
        return -TC_E_CHUNK_CORRUPT;
    if ((op->first + op->bytes / BLOCK_SIZE) * sizeof(uint64_t) > op->old.sums.len)
        return 1;
    fragment_file_path(op->cs, &op->key, op->old.file, op->path);
    r = op_job(op, &op->cs->disk, read_blocks_run);
    if (r == -TC_E_CHUNK_CORRUPT || r == -TC_E_IO)
        return op->old.state == FRAGMENT_CORRUPT ? -TC_E_CHUNK_CORRUPT : 1;
    return r == -TC_E_NOENT ? 1 : r;
}

int fragment_read_range(struct fiber *f, struct chunk_store *cs, const struct fragment_key *key, uint32_t first,
                        uint32_t count, struct buf **ret_data)
{
    const size_t mark = fiber_mark(f);
    struct fragment_op *op = op_new(f, cs);
    struct buf *whole = NULL, *part;
    int r;

    op->key = *key;
    op->first = first;
    op->bytes = count * BLOCK_SIZE;
    r = read_blocks(op);
    if (r == 0)
        *ret_data = fiber_own_buf(f, TAKE(op->data));
    op_free(op);
    if (r <= 0)
        return r;
    r = fragment_read(f, cs, key, &whole);
    if (!whole || (first + count) * BLOCK_SIZE > whole->len)
        return r < 0 ? r : -TC_E_INVAL;
    part = buf_copy(whole->data + (size_t)first * BLOCK_SIZE, count * BLOCK_SIZE);
    fiber_release(f, mark);
    *ret_data = fiber_own_buf(f, part);
    return 0;
}

/* A job ends after each read error, so that a run of slow bad sectors is not taken for a hung disk. */
static int read_each_run(struct fragment_op *op)
{
    const uint8_t *sums = (const uint8_t *)op->old.sums.data + op->first * sizeof(uint64_t);
    struct vfs_file *file = NULL;
    int r = vfs_open(op->cs->vfs, op->path, VFS_RDONLY, &file);

    if (r < 0)
        return r == -TC_E_NOENT || r == -TC_E_IO ? -TC_E_CHUNK_CORRUPT : r;
    for (int64_t got = 0; got >= 0 && op->done < op->bytes / BLOCK_SIZE; op->done++) {
        uint8_t *block = op->data->data + (size_t)op->done * BLOCK_SIZE;

        got = vfs_pread(file, block, BLOCK_SIZE, (uint64_t)(op->first + op->done) * BLOCK_SIZE);
        if (got == BLOCK_SIZE && block_sum(block) == get64(sums + op->done * sizeof(uint64_t)))
            block_mask_add(&op->intact, op->done);
        else
            memset(block, 0, BLOCK_SIZE);
        r = got < 0 && got != -TC_E_IO ? (int)got : 0;
    }
    vfs_close(file);
    return r;
}

static int read_each_block(struct fragment_op *op)
{
    int r = 0;

    if (!op->exists)
        return -TC_E_NOENT;
    if (!op->old.file || (op->first + op->bytes / BLOCK_SIZE) * sizeof(uint64_t) > op->old.sums.len)
        return -TC_E_CHUNK_CORRUPT;
    op->data = buf_new(op->bytes);
    op->data->len = op->bytes;
    fragment_file_path(op->cs, &op->key, op->old.file, op->path);
    while (r == 0 && op->done < op->bytes / BLOCK_SIZE && (r = op_may_start(op)) == 0)
        r = op_job(op, &op->cs->disk, read_each_run);
    return r == 0 && !block_mask_count(op->intact) ? -TC_E_CHUNK_CORRUPT : r;
}

int fragment_read_blocks(struct fiber *f, struct chunk_store *cs, const struct fragment_key *key, uint32_t first, uint32_t count,
                         struct buf **ret_data, struct block_mask *ret_intact)
{
    struct fragment_op *op;
    int r = fragment_read_range(f, cs, key, first, count, ret_data);

    if (r == 0)
        *ret_intact = block_mask_of(count);
    if (r != -TC_E_CHUNK_CORRUPT)
        return r;
    op = op_new(f, cs);
    op->first = first;
    op->bytes = count * BLOCK_SIZE;
    r = op_take_turn(op, key);
    if (r == 0)
        r = read_each_block(op);
    if (r == 0) {
        *ret_data = fiber_own_buf(f, TAKE(op->data));
        *ret_intact = op->intact;
    }
    return op_end(op, r);
}

static int trailer_run(struct fragment_op *op)
{
    struct vfs_file *file = NULL;
    int r = vfs_open(op->cs->vfs, op->path, VFS_RDONLY, &file);

    if (r == 0)
        r = read_trailer(op, file);
    vfs_close(file);
    return r;
}

int fragment_check_trailer(struct fiber *f, struct chunk_store *cs, const struct fragment_key *key, struct buf *data)
{
    struct fragment_op *op = op_new(f, cs);
    int r = op_take_turn(op, key);

    if (r < 0 || op->old.state != FRAGMENT_INTACT || !take_header(op, op->old.header))
        return op_end(op, r);
    fragment_file_path(cs, key, op->old.file, op->path);
    r = op_job(op, &cs->disk, trailer_run);
    if (r == -TC_E_IO)
        cs_unreadable(cs, 1);
    if (r == -TC_E_IO || r == -TC_E_CHUNK_CORRUPT) {
        LOG_ERR("storage", "the trailer of a fragment file is corrupt; writing the file again", "file=%s", op->path);
        op->data = buf_unref(op->data);
        cs->corrupt++;
        cs->repaired += store_fragment(op, data, (struct fragment_guard){0}) == 0;
        r = 1;
    }
    return op_end(op, r);
}

/* ---- listing ---- */

static bool list_row(void *arg, const struct fragment_entry *e)
{
    struct fragment_op *op = arg;
    struct fragment_page *page = &op->page;

    page->more = (page->n >= PAGE_ROWS || op->header_bytes >= PAGE_HEADER_BYTES) &&
                 !fragment_same_stripe(&e->key, &page->rows[page->n - 1].key);
    if (page->more)
        return false;
    page->rows = tc_realloc(page->rows, (page->n + 1) * sizeof(*page->rows));
    page->rows[page->n++] = (struct fragment_row){e->key, {NULL, e->header.len}, e->state == FRAGMENT_INTACT};
    op->headers = tc_realloc(op->headers, op->header_bytes + e->header.len + 1);
    if (e->header.len)
        memcpy(op->headers + op->header_bytes, e->header.data, e->header.len);
    op->header_bytes += e->header.len;
    return true;
}

static int list_run(struct fragment_op *op)
{
    op->header_bytes = op->page.n = 0;
    return fragment_view_scan(op->cs, &op->view, list_row, op);
}

int fragment_list(struct fiber *f, struct chunk_store *cs, const struct fragment_key *from, enum fragment_range range,
                  struct fragment_page *ret)
{
    const uint64_t appended = cs->fragments->appended;
    struct fragment_op *op = op_new(f, cs);
    const uint8_t *header;
    int r;

    op->waiting = true;
    while ((r = op_may_start(op)) == 0 && cs->fragments->settled < appended)
        fiber_wait(f);
    op->waiting = false;
    if (r == 0) {
        fragment_view_open(cs, from, range, &op->view);
        r = cs_kv_trouble(cs, op_job(op, &cs->fragments->searches, list_run));
    }
    if (r < 0)
        return op_end(op, r);
    header = fiber_own(f, TAKE(op->headers));
    for (uint32_t i = 0; i < op->page.n; header += op->page.rows[i++].header.len)
        op->page.rows[i].header.data = header;
    *ret = op->page;
    (void)fiber_own(f, TAKE(op->page.rows));
    return op_end(op, 0);
}

/* ---- orphaned files ---- */

/* A salvage leaves a row for each file whose row it may have lost, so a file without one was never acknowledged, or has been dropped. */
static bool is_orphan(const struct fragment_op *op, uint64_t file)
{
    return !op->exists || (op->old.state == FRAGMENT_INTACT && op->old.file != file);
}

static bool note_row(void *arg, const struct fragment_entry *e)
{
    struct fragment_op *op = arg;

    op->exists = true;
    op->old = (struct fragment_entry){.state = e->state, .file = e->file};
    return false;
}

static int sweep_name(void *arg, const char *name)
{
    struct fragment_op *op = arg;
    struct fragment_view one = {.snapshot = op->view.snapshot};
    struct fragment_file file;
    int r;

    if (op->n_files == ORPHANS_MAX || !fragment_file_name_parse(name, &file.key, &file.number) || file.number < op->sweep.first ||
        file.number > op->sweep.last)
        return 0;
    memcpy(one.to, fragment_key_encode(&file.key, one.from).data, FRAGMENT_KEY_BYTES);
    op->exists = false;
    r = fragment_view_scan(op->cs, &one, note_row, op);
    if (r == 0 && is_orphan(op, file.number))
        add_file(op, file);
    return r;
}

static int sweep_run(struct fragment_op *op)
{
    return vfs_list(op->cs->vfs, op->cs->file_dirs[op->sweep.dir], sweep_name, op);
}

/* If the row names another file, that one must prove readable first. */
static bool delete_orphan(struct fiber *f, struct chunk_store *cs, const struct fragment_file *file)
{
    struct fragment_op *op = op_new(f, cs);
    const bool surplus = op_take_turn(op, &file->key) == 0 && !cs->index_corrupt && is_orphan(op, file->number) &&
                         (!op->exists || (take_header(op, op->old.header) && find_old_files(op) == 0 && read_any_file(op) == 0));

    return op_end(op, surplus && delete_file(op, file->number));
}

static int sweep_fiber(struct fiber *f, void *arg)
{
    for (struct fragment_sweep sweep = *(const struct fragment_sweep *)arg; sweep.dir < FILE_DIRS;) {
        struct fragment_op *op = op_new(f, sweep.cs);
        uint32_t deleted = 0;
        int r;

        op->sweep = sweep;
        op->view.snapshot = kv_snapshot_new(op->cs->kv);
        r = op_job(op, &op->cs->fragments->searches, sweep_run);
        for (uint32_t i = 0; r == 0 && i < op->n_files; i++, r = fiber_yield(f))
            deleted += delete_orphan(f, op->cs, &op->files[i]);
        if (deleted)
            LOG_INFO("storage", "deleted orphaned fragment files left by a crash", "files=%" PRIu32, deleted);
        sweep.dir += op->n_files < ORPHANS_MAX || !deleted;
        op_free(op);
    }
    return 0;
}

void fragments_sweep(struct chunk_store *cs, uint64_t first, uint64_t last)
{
    (void)fiber_start(&cs->fragments->sweeps, sweep_fiber, &(struct fragment_sweep){cs, first, last, 0});
}
