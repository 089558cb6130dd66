/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reading: local blocks over fetched ones (fetch.h), masked by size and horizon.
 */
#include "client/file_version.h"
#include "client/inodes/fetch.h"
#include "client/inodes/kernel_size.h"
#include "client/ops/ops.h"
#include "client/prefetch/prefetch.h"

#define READ_CHUNKS_MAX 8
#define CHUNK_PARTS_MAX 4 /* If the kept fetches of a chunk are more fragmented, the last part is fetched again. */
#define ZEROS 65536u

static const uint8_t zeros[ZEROS];

/*
 *   START ──► FETCHING ──► composed, done
 *     ▲          │
 *     └──────────┘ the lease or a part is gone, or blocks are rewritten first
 */
enum read_stage { READ_START, READ_FETCHING };

struct read_call {
    struct tc_call call;
    uint64_t off;
    size_t len; /* asked for */
    enum read_stage stage;
    struct fetch *part[READ_CHUNKS_MAX * CHUNK_PARTS_MAX];
    unsigned n;
    uint64_t breaks; /* of the lease that it reads under */
    uint64_t end; /* what was to be read when it was gathered: the file may have grown since */
    struct iovec *iov; /* the answer */
    int n_iov, cap_iov;
    size_t got;
    unsigned size_waits; /* for the kernel's size to be updated */
    bool ended_x;        /* after writes were given up, once */
    bool rewrote;      /* unclean blocks, once */
    struct buf *copy; /* of local bytes */
    uint64_t base;    /* block of the file that bit 0 below stands for */
    /* Blocks that were local when the fetches began. One that is not any more was flushed meanwhile: what was fetched
     * of it, or around it, may be older. */
    uint8_t local[READ_CHUNKS_MAX * BLOCKS_PER_CHUNK / 8];
    /* Blocks that were written later. What was fetched of one may still be the answer, but must not be written anew. */
    uint8_t written[READ_CHUNKS_MAX * BLOCKS_PER_CHUNK / 8];
    struct read_watch watch;

    /* tc_read_version() */
    bool of_version;
    bool verified; /* The blocks were of that version under the present lease, so only this client can have rewritten them since. */
    struct tc_file_version version;
    uint64_t newest; /* the highest epoch among the blocks of the answer; UINT64_MAX for a local one */

    /* tc_read_end() */
    struct attr *attr, *ret_attr; /* The first is owned. Both are NULL for other reads. */
};

/* ---- reads -------------------------------------------------------------------------------------------------------- */

static void parts_drop(struct read_call *r)
{
    for (unsigned n = 0; n < r->n; n++)
        fetch_unref(r->call.c, r->part[n]);
    if (r->watch.prev)
        DL_DELETE(r->call.ino->watches, &r->watch);
    r->watch.prev = NULL;
    r->n = 0;
    r->n_iov = 0;
    r->got = 0;
    r->copy = buf_unref(r->copy);
}

static void iov_add(struct read_call *r, const void *p, size_t len)
{
    struct iovec *last = r->n_iov ? &r->iov[r->n_iov - 1] : NULL;

    if (len == 0)
        return;
    r->got += len;
    if (last && (const uint8_t *)last->iov_base + last->iov_len == p) {
        last->iov_len += len;
        return;
    }
    if (r->n_iov == r->cap_iov) {
        r->cap_iov = r->cap_iov ? r->cap_iov * 2 : 8;
        r->iov = tc_realloc(r->iov, (size_t)r->cap_iov * sizeof(*r->iov));
    }
    r->iov[r->n_iov++] = (struct iovec){(void *)(uintptr_t)p, len};
}

static void iov_zero(struct read_call *r, size_t len)
{
    while (len > 0) {
        size_t n = MIN(len, ZEROS);

        iov_add(r, zeros, n);
        len -= n;
    }
}

static bool fills_pages(const struct read_call *r)
{
    return r->call.file && r->call.file->mapped;
}

/* The answer continues with a hole of @len bytes. */
static void iov_hole(struct read_call *r, size_t len)
{
    if (fills_pages(r))
        outside_hole(r->call.ino, r->off + r->got, r->off + r->got + len);
    iov_zero(r, len);
}

/* Local bytes may change or go before the callback runs: copied. */
static void iov_copy(struct read_call *r, const uint8_t *p, size_t len, size_t cap)
{
    uint8_t *to;

    if (!r->copy)
        r->copy = buf_new((uint32_t)cap);
    ASSERT(r->copy->len + len <= r->copy->cap);
    to = r->copy->data + r->copy->len;
    memcpy(to, p, len);
    r->copy->len += (uint32_t)len;
    iov_add(r, to, len);
}

static bool was_local(const struct read_call *r, uint64_t block)
{
    return r->local[(block - r->base) / 8] & (1u << (block - r->base) % 8);
}

static bool is_overwritten(const struct read_call *r, uint64_t block)
{
    return r->written[(block - r->base) / 8] & (1U << (block - r->base) % 8);
}

enum composed { COMPOSED, COMPOSE_REWRITTEN, COMPOSE_LANDING, COMPOSE_FETCH, COMPOSE_LOST };

/* Build the answer. REWRITTEN: unclean blocks are being rewritten, look again when that is done. FETCH: a block went
 * from here to the stores while the others came. LANDING: others do so, and it is not sure yet. */
static enum composed compose(struct read_call *r, size_t n)
{
    struct tc_client *c = r->call.c;
    struct inode *i = r->call.ino;
    uint64_t off = r->off, end = r->off + n;
    bool again = false, landing = false;

    r->newest = 0;
    while (off < end) {
        uint64_t block = off / BLOCK_SIZE;
        size_t at = off % BLOCK_SIZE, want = (size_t)MIN(end - off, BLOCK_SIZE - at);
        const struct qblock *b = NULL;
        const uint8_t *p = NULL;

        if (local_block(i, block, &p)) {
            landing = landing || local_anew(i, block);
            r->newest = UINT64_MAX;
            if (p)
                iov_copy(r, p + at, want, n);
            else
                iov_hole(r, want);
            off += want;
            continue;
        }
        if (was_local(r, block))
            return COMPOSE_FETCH;
        for (unsigned k = 0; k < r->n && !b && block < r->end / BLOCK_SIZE + (end <= r->end); k++)
            b = fetched(r->part[k], block);
        /* Neither here nor fetched, or fetched when the file ended in it and was shorter. */
        if (!b && (!i->x || block * BLOCK_SIZE < i->x->rec->data_end))
            return COMPOSE_FETCH;
        if (b && block_unreadable(i, b, block))
            return COMPOSE_LOST;
        if (b && b->kind != RUN_NONE)
            r->newest = MAX(r->newest, b->vepoch);
        if (b && block_unsettled(i, b, block)) {
            if (is_overwritten(r, block))
                return COMPOSE_FETCH;
            block_rewrite(c, i, b, block);
            again = true;
        }
        if (b && b->kind == RUN_DATA && block_visible(i, b->vepoch, block * BLOCK_SIZE) > 0) {
            size_t vis = block_visible(i, b->vepoch, block * BLOCK_SIZE);
            size_t show = vis > at ? MIN(vis - at, want) : 0;

            iov_add(r, b->data + at, show);
            iov_zero(r, want - show);
        } else {
            iov_hole(r, want);
        }
        off += want;
    }
    return again ? COMPOSE_REWRITTEN : landing ? COMPOSE_LANDING : COMPOSED;
}

/* Fetch what is not here. False: something was started. */
static bool gather(struct read_call *r, size_t n)
{
    struct tc_client *c = r->call.c;
    struct inode *i = r->call.ino;
    uint64_t block = r->off / BLOCK_SIZE, last = (r->off + n - 1) / BLOCK_SIZE;
    uint64_t data_end = i->x ? (i->x->rec->data_end + BLOCK_SIZE - 1) / BLOCK_SIZE : UINT64_MAX;
    const uint8_t *p;

    r->base = block & ~(uint64_t)(BLOCKS_PER_CHUNK - 1);
    memset(r->local, 0, sizeof(r->local));
    memset(r->written, 0, sizeof(r->written));
    ASSERT(!r->watch.prev);
    r->watch = (struct read_watch){.first = r->base, .end = last + 1, .written = r->written};
    DL_APPEND(i->watches, &r->watch);
    while (block <= last) {
        uint64_t chunk_last = block | (BLOCKS_PER_CHUNK - 1), from = UINT64_MAX, to = 0;

        for (uint64_t b = block; b <= MIN(chunk_last, last); b++) {
            if (local_block(i, b, &p)) {
                r->local[(b - r->base) / 8] |= (uint8_t)(1u << (b - r->base) % 8);
                continue;
            }
            if (b >= data_end)
                continue;
            from = MIN(from, b);
            to = b;
        }
        block = chunk_last + 1;
        for (unsigned k = 1; from <= to; k++) {
            struct fetch *f = k < CHUNK_PARTS_MAX ? readahead_find(c, r->call.file, from, to) : NULL;

            if (f)
                f->refs++;
            else
                f = fetch_data(c, i, from, (uint32_t)(to - from + 1));
            r->part[r->n++] = f;
            from = f->end;
        }
    }
    for (unsigned k = 0; k < r->n; k++) {
        if (r->part[k]->running)
            return false;
    }
    return true;
}

/* Whether the answer that has been composed, with @n bytes, is of the version that was asked for (PROTOCOL 4.12). */
static bool is_of_version(const struct read_call *r, size_t n)
{
    const struct inode *i = r->call.ino;
    struct tc_file_version now;
    struct attr attr;
    bool truncated = false;

    if (!r->of_version || r->verified || i->attr.epoch == r->version.epoch)
        return true;
    if (r->off + n < MIN(r->off + r->len, r->version.size))
        return false;
    for (uint32_t h = 0; h < i->attr.horizons.n; h++) {
        const struct horizon *record = &i->attr.horizons.items[h];

        if (record->epoch > r->version.epoch && record->size < r->off + n)
            return false;
        truncated = truncated || record->epoch > r->version.epoch;
    }
    if (r->newest <= r->version.epoch)
        return true;
    /* A writer that died may have left a block without changing the ctime, but the recovery of the size then adds a truncation record. */
    inode_attr(i, &attr);
    now = tc_file_version_of(&attr);
    return !truncated && tc_file_version_equal(&r->version, &now);
}

/* What a step of a read leads to. */
enum step {
    STEP_ON,
    STEP_AGAIN, /* begin anew */
    STEP_OUT,   /* the call waits, or is finished */
};

static void read_anew(struct read_call *r)
{
    parts_drop(r);
    r->stage = READ_START;
}

/* The lease, and being counted as a reader under it. */
static enum step read_enter(struct read_call *r)
{
    struct tc_call *call = &r->call;
    struct tc_client *c = call->c;
    struct inode *i = call->ino;
    bool unclean = i->attr_known && i->attr.data_state >= DATA_UNCLEAN;

    if (call->entered) {
        if (lease_unbroken(c, i, r->breaks))
            return STEP_ON;
        call_leave(call);
        return STEP_AGAIN;
    }
    if (i->mapped > 0) { /* stored here before this read */
        call_wait(call, &i->io_wq);
        return STEP_OUT;
    }
    /* The end of X fences the writes that were given up. Their blocks then need a rewrite, and space, only where replicas differ. */
    if (i->x && c->link.tight && !r->ended_x && lost_within(i->x, r->off, r->len)) {
        lease_end_unasked(c, i);
        r->ended_x = i->phase != RECALL_IDLE;
        if (r->ended_x) {
            call_wait(call, &i->wq);
            return STEP_OUT;
        }
    }
    if (unclean && (session_reads_only(&c->link) || i->write_refused)) {
        lease_wait_clean(call, i);
        return STEP_OUT;
    }
    if (!(kernel_size_admits(c, i) && (i->x || !unclean)) && (unclean ? lease_need_x(call, i) : lease_need_s(call, i)))
        return STEP_OUT;
    if (i->attr.data_state >= DATA_UNCLEAN && !i->x)
        return STEP_AGAIN; /* as we learn just now */
    reader_enter(call);
    r->breaks = i->breaks;
    r->verified = false;
    return STEP_ON;
}

/* Have all parts come, under a lease that still holds? */
static enum step read_gathered(struct read_call *r)
{
    struct tc_call *call = &r->call;
    bool gives_way = false;
    int status = 0;

    for (unsigned k = 0; k < r->n && !gives_way; k++) {
        if (!r->part[k]->running)
            continue;
        /* During an update of the kernel's size, the read would be admitted again at once. */
        gives_way = r->part[k]->overdue && call->ino->phase == RECALL_BLOCK && !call->ino->kernel.size_update;
        if (!gives_way) {
            call_wait(call, &r->part[k]->wq);
            return STEP_OUT;
        }
    }
    if (gives_way || !lease_unbroken(call->c, call->ino, r->breaks)) {
        read_anew(r);
        call_leave(call);
        return STEP_AGAIN;
    }
    for (unsigned k = 0; k < r->n && status == 0; k++)
        status = r->part[k]->status;
    if (status == 0)
        return STEP_ON;
    read_anew(r);
    if (status == -TC_E_FENCED) { /* the session is over: under a new one */
        call_leave(call);
        call_wait(call, &call->c->link.session_wq);
    } else {
        call_finish(call, status);
    }
    return STEP_OUT;
}

/* Unclean blocks were written anew: look again when they have landed. */
static void read_rewritten(struct read_call *r)
{
    struct tc_call *call = &r->call;
    struct inode *i = call->ino;

    if (r->rewrote && i->write_error == -TC_E_NOSPC) { /* what cannot be made sure of is not shown */
        call_finish(call, i->write_error);
        return;
    }
    r->rewrote = true;
    i->write_error = 0;
    (void)flush_all(call->c, i);
    call_wait(call, &i->io_wq);
}

static void read_done(struct read_call *r, size_t n)
{
    struct tc_client *c = r->call.c;

    if (r->attr)
        inode_attr(r->call.ino, r->attr);
    else
        readahead_passed(c, r->call.file, r->off + n);
    if (fills_pages(r)) /* A page that is larger than a block reaches beyond the end of the file, which may grow. */
        outside_hole(r->call.ino, (r->off + n + BLOCK_SIZE - 1) / BLOCK_SIZE * BLOCK_SIZE, r->off + r->len);
    outside_data(&r->call);
    c->stats.reads++;
    c->stats.read_bytes += n;
    c->counts.counters[MOUNT_READ_BYTES] += n;
    call_finish(&r->call, 0);
}

static void read_nothing(struct read_call *r)
{
    parts_drop(r);
    if (r->attr)
        inode_attr(r->call.ino, r->attr);
    outside_data(&r->call);
    call_finish(&r->call, is_of_version(r, 0) ? 0 : -TC_E_CHANGED);
}

/* Returns true if the read waits for the write lease, because a mapping may store to the pages that it fills. */
static bool pages_wait(struct read_call *r)
{
    struct tc_call *call = &r->call;
    struct inode *i = call->ino;

    if (!outside_needs_write_lease(i) || !outside_caches(call->file) || (i->x && i->phase != RECALL_COMMIT))
        return false;
    read_anew(r);
    call_leave(call);
    return lease_need_x(call, i);
}

static void read_tick(struct tc_call *call)
{
    struct read_call *r = container_of(call, struct read_call, call);
    struct tc_client *c = call->c;
    struct inode *i = call->ino;

    for (;;) {
        enum composed composed;
        enum step step;
        uint64_t size;
        size_t n;

        if (call->file->failed) {
            parts_drop(r);
            call_finish(call, -TC_E_IO);
            return;
        }
        if (c->leave.asked && inode_has_writer(i)) { /* A shared mapping could otherwise dirty its pages again after every flush. */
            parts_drop(r);
            call_finish(call, -TC_E_NOTCONN);
            return;
        }
        if (pages_wait(r))
            return;
        step = r->stage == READ_FETCHING ? read_gathered(r) : read_enter(r);
        if (step == STEP_OUT)
            return;
        if (step == STEP_AGAIN)
            continue;
        size = i->x ? i->x->rec->size : i->attr.size;
        if (i->x)
            lease_x_used(c, i);
        if (r->attr && r->stage == READ_START)
            r->off = size ? (size - 1) / r->len * r->len : 0;
        n = r->off >= size ? 0 : (size_t)MIN(r->len, size - r->off);
        if (kernel_size_wait(call, size, r->off, r->len, &r->size_waits)) {
            read_anew(r);
            return;
        }
        if (n == 0) {
            read_nothing(r);
            return;
        }
        if (r->stage == READ_START) {
            if (map_wait(&call->c->link, call, i->barrier))
                return;
            if (r->end == 0)
                prefetch_read(c, call->file, n);
            if (r->end == 0 && !r->attr) /* A second attempt is not another read of the stream. */
                readahead_plan(c, call->file, r->off, n);
            r->stage = READ_FETCHING;
            r->end = r->off + n;
            if (!gather(r, n))
                continue;
        }
        composed = compose(r, n);
        if (composed == COMPOSE_LOST) { /* The kernel would take a short read for the end of the file. */
            parts_drop(r);
            call_finish(call, -TC_E_DAMAGED);
            return;
        }
        if (composed != COMPOSE_FETCH && !is_of_version(r, n)) {
            parts_drop(r);
            call_finish(call, -TC_E_CHANGED);
            return;
        }
        r->verified = composed != COMPOSE_FETCH || r->verified;
        if (composed == COMPOSED) {
            read_done(r, n);
            return;
        }
        read_anew(r);
        if (composed == COMPOSE_REWRITTEN) {
            read_rewritten(r);
            return;
        }
        if (composed == COMPOSE_LANDING) {
            (void)flush_all(c, i);
            call_wait(call, &i->io_wq);
            return;
        }
    }
}

static void read_answer(struct tc_call *call, int status)
{
    struct read_call *r = container_of(call, struct read_call, call);

    if (status == 0 && r->attr)
        *r->ret_attr = *r->attr;
    if (status == 0)
        call->fn.read(call->arg, 0, r->iov, r->n_iov, r->got);
    else
        call->fn.read(call->arg, status, NULL, 0, 0);
}

static void read_fini(struct tc_call *call)
{
    struct read_call *r = container_of(call, struct read_call, call);

    parts_drop(r);
    free(r->iov);
    free(r->attr);
    call_unpin(call);
}

static const struct call_kind read_kind = {
    .size = sizeof(struct read_call), .op = MOUNT_OP_READ, .tick = read_tick, .answer = read_answer, .leave = reader_leave,
    .fini = read_fini};

static struct read_call *read_new(struct tc_client *c, struct tc_file *f, uint64_t off, size_t len, tc_read_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &read_kind, arg);
    struct read_call *r = container_of(call, struct read_call, call);

    call->fn.read = fn;
    call_file(call, f);
    r->off = off;
    r->len = MIN(len, (size_t)(READ_CHUNKS_MAX - 1) * CHUNK_SIZE);
    return r;
}

struct tc_call *tc_read(struct tc_client *c, struct tc_file *f, uint64_t off, size_t len, tc_read_fn *fn, void *arg)
{
    return call_start(&read_new(c, f, off, len, fn, arg)->call);
}

struct tc_call *tc_read_version(struct tc_client *c, struct tc_file *f, const struct tc_file_version *version, uint64_t off, size_t len,
                                tc_read_fn *fn, void *arg)
{
    struct read_call *r = read_new(c, f, off, len, fn, arg);

    r->of_version = !ino_is_view(f->ino->ino); /* A file in a snapshot never changes. */
    r->version = *version;
    return call_start(&r->call);
}

struct tc_call *tc_read_end(struct tc_client *c, struct tc_file *f, size_t unit, struct attr *ret_attr, tc_read_fn *fn, void *arg)
{
    struct read_call *r = read_new(c, f, 0, unit, fn, arg);

    ASSERT(unit > 0 && unit <= CHUNK_SIZE);
    r->attr = tc_malloc(sizeof(*r->attr));
    r->ret_attr = ret_attr;
    return call_start(&r->call);
}

struct tc_read_data {
    struct buf *copy;
    unsigned n;
    struct fetch *part[];
};

struct tc_read_data *tc_read_keep(struct tc_call *call)
{
    struct read_call *r = container_of(call, struct read_call, call);
    struct tc_read_data *data = tc_malloc(sizeof(*data) + (r->n * sizeof(struct fetch *)));

    ASSERT(call->kind == &read_kind && call->finished);
    data->copy = TAKE(r->copy);
    for (data->n = 0; data->n < r->n; data->n++)
        data->part[data->n] = r->part[data->n];
    r->n = 0;
    return data;
}

void tc_read_release(struct tc_client *c, struct tc_read_data *data)
{
    for (unsigned n = 0; n < data->n; n++)
        fetch_unref(c, data->part[n]);
    buf_unref(data->copy);
    free(data);
}
