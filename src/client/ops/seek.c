/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Seeking for data and holes: windows of chunks whose versions are fetched, and for data, once some windows were empty, the first
 * chunk there is (quorum_seek(), PROTOCOL 4.10), so that a hole costs no time for its length.
 *
 *   LOOK a window ──found──► done
 *     │ ▲  nothing: the next, twice as wide
 *     ▼ │
 *   SEEK the next chunk (data only, after wide windows that were empty; an error is no answer)
 *
 * What is here counts as what it is, also when it was here as the question was asked and has left for the stores meanwhile:
 * the answer may be from before it arrived. Of a file that is unclean a quorum says what it has, which may be less
 * than what reconciliation finds: nothing of that was acknowledged.
 */
#include "client/inodes/fetch.h"
#include "client/ops/ops.h"

#define WINDOW_MAX 32u  /* chunks */
#define SEEK_WIDTH 8u   /* windows from this width on are not looked at before it is known where there is something */
#define SEEK_AGAIN 256u /* chunks until the stores are asked again that could not say */
#define PATIENCE_MAX 5u /* doublings of the time limit, to about 10 s */

struct sought {
    struct qseek q;
    struct inode *ino; /* pinned until done */
    struct sought *prev, *next; /* c->soughts while running */
    unsigned refs;
    bool running;
    int status;
    struct waitq wq;
    uint32_t to;               /* as it was asked; q.to falls to what was found */
    uint64_t bases[BASES_MAX]; /* files that are still to be asked for */
    uint32_t n_bases;
};

struct seek_call {
    struct tc_call call;
    uint64_t off;  /* where to look on; the result */
    bool hole;     /* is sought; else data */
    bool passed;   /* a window without it: the file did not end at the beginning */
    struct fetch *part[WINDOW_MAX]; /* by chunk; NULL: nothing of it is in the stores */
    uint32_t n;                     /* chunks looked at; 0: nothing is under way but perhaps @sought */
    uint64_t first, end;            /* blocks of the window */
    uint32_t width;                 /* of the next window */
    struct sought *sought;
    uint64_t local_chunk;           /* the first of which something was here when it was asked for */
    uint64_t seek_from;             /* chunks: no seek before */
    unsigned patience;              /* how many seeks have timed out */
    uint64_t breaks;
    uint8_t local[WINDOW_MAX * BLOCKS_PER_CHUNK / 8]; /* blocks that were here when the fetches began */
};

/* ---- the next chunk ------------------------------------------------------------------------------------- */

static void sought_unref(struct sought *s)
{
    if (--s->refs > 0)
        return;
    ASSERT(!s->running);
    free(s);
}

static void sought_done(struct qseek *q, int status)
{
    struct sought *s = container_of(q, struct sought, q);
    struct inode *i = s->ino;
    struct tc_client *c = i->c;

    if (status == 0 && s->n_bases && q->next > q->from) {
        q->ino = s->bases[--s->n_bases];
        q->to = q->next;
        quorum_seek(c->link.quorum, q);
        return;
    }
    s->running = false;
    s->status = status;
    DL_DELETE(c->soughts, s);
    waitq_wake(&s->wq);
    sought_unref(s);
    inode_unpin(c, i);
}

static struct sought *sought_new(struct tc_client *c, struct inode *i, uint64_t from, uint64_t to, unsigned patience)
{
    struct sought *s = tc_calloc(1, sizeof(*s));

    s->ino = i;
    s->refs = 2; /* the caller's, and its own while it runs */
    s->running = true;
    s->q = (struct qseek){.ino = inode_in_stores(i), .from = (uint32_t)from, .to = (uint32_t)to, .barrier = i->barrier,
                          .patience = patience, .done = sought_done};
    s->to = s->q.to;
    for (; s->n_bases < MIN(i->attr.bases.n, BASES_MAX); s->n_bases++)
        s->bases[s->n_bases] = i->attr.bases.items[s->n_bases].file;
    inode_pin(i);
    DL_APPEND(c->soughts, s);
    quorum_seek(c->link.quorum, &s->q);
    return s;
}

void soughts_drop(struct tc_client *c)
{
    while (c->soughts) {
        struct sought *s = c->soughts;

        DL_DELETE(c->soughts, s);
        s->running = false;
        sought_unref(s);
    }
}

/* ---- what is here ---------------------------------------------------------------------------------------- */

/* The first block at or behind @block that is here; UINT64_MAX: none. */
static uint64_t local_next(const struct inode *i, uint64_t block)
{
    unsigned at = ext_index(i, block);
    uint64_t next = at < i->n_ext ? MAX(i->ext[at]->first, block) : UINT64_MAX;
    const struct flight *f;

    DL_FOREACH(i->flights, f)
    {
        if (f->first + f->w.count > block)
            next = MIN(next, MAX(f->first, block));
    }
    return next;
}

/* Blocks from here on are in no store. */
static uint64_t stored_end(const struct inode *i, uint64_t size)
{
    return (MIN(size, i->x ? i->x->rec->data_end : size) + BLOCK_SIZE - 1) / BLOCK_SIZE;
}

/* ---- a window --------------------------------------------------------------------------------------------- */

static void drop(struct seek_call *s)
{

    for (uint32_t k = 0; k < s->n; k++) {
        if (s->part[k])
            fetch_unref(s->call.c, s->part[k]);
        s->part[k] = NULL;
    }
    s->n = 0;
    if (s->sought)
        sought_unref(TAKE(s->sought));
}

static void look(struct seek_call *s, uint64_t size)
{
    struct inode *i = s->call.ino;
    uint64_t blocks = (size + BLOCK_SIZE - 1) / BLOCK_SIZE, stored = stored_end(i, size), chunk;
    const uint8_t *p;

    s->first = s->off / BLOCK_SIZE;
    chunk = s->first / BLOCKS_PER_CHUNK;
    s->end = MIN((chunk + s->width) * BLOCKS_PER_CHUNK, blocks);
    memset(s->local, 0, sizeof(s->local));
    for (uint64_t b = local_next(i, s->first); b < s->end; b = local_next(i, b + 1)) {
        uint64_t bit = b - chunk * BLOCKS_PER_CHUNK;

        if (local_block(i, b, &p))
            s->local[bit / 8] |= (uint8_t)(1u << bit % 8);
    }
    for (uint64_t b = s->first; b < s->end; b = (b | (BLOCKS_PER_CHUNK - 1)) + 1) {
        uint64_t to = MIN((b | (BLOCKS_PER_CHUNK - 1)) + 1, MIN(s->end, stored));

        s->part[s->n++] = b < to ? fetch_start(s->call.c, i, b, (uint32_t)(to - b), true) : NULL;
    }
}

enum found { FOUND_DATA, FOUND_HOLE, FOUND_GONE };

static enum found what_is(const struct seek_call *s, uint64_t block)
{
    const struct inode *i = s->call.ino;
    uint64_t chunk = s->first / BLOCKS_PER_CHUNK, bit = block - chunk * BLOCKS_PER_CHUNK;
    const struct fetch *f = s->part[block / BLOCKS_PER_CHUNK - chunk];
    const struct qblock *b = f ? fetched(f, block) : NULL;
    const uint8_t *p;

    if (local_block(i, block, &p))
        return p ? FOUND_DATA : FOUND_HOLE;
    if (s->local[bit / 8] & (1u << bit % 8))
        return FOUND_GONE; /* it left for the stores meanwhile */
    if (b && block_unreadable(i, b, block))
        return FOUND_DATA; /* A program that skips holes has to read it, and gets the error then. */
    return b && b->kind == RUN_DATA && block_visible(i, b->vepoch, block * BLOCK_SIZE) > 0 ? FOUND_DATA : FOUND_HOLE;
}

/* Is what is sought in the window? Else s->off is behind it. */
static bool window_has(struct seek_call *s)
{

    for (uint64_t block = s->first; block < s->end; block++) {
        enum found found = what_is(s, block);

        if (found != FOUND_GONE && (found == FOUND_HOLE) != s->hole)
            continue;
        s->off = MAX(s->off, block * BLOCK_SIZE);
        return found != FOUND_GONE;
    }
    s->off = s->end * BLOCK_SIZE;
    s->passed = true;
    s->width = MIN(s->width * 2, WINDOW_MAX);
    return false;
}

/* ---- the call ------------------------------------------------------------------------------------------------ */

/* True: it waits for something that it has begun. */
static bool seek_waits(struct seek_call *s)
{

    if (s->sought && s->sought->running) {
        call_wait(&s->call, &s->sought->wq);
        return true;
    }
    for (uint32_t k = 0; k < s->n; k++) {
        if (s->part[k] && s->part[k]->running) {
            call_wait(&s->call, &s->part[k]->wq);
            return true;
        }
    }
    return false;
}

/* Under the lease, with nothing in hand: begin something. */
static void seek_begin(struct seek_call *s, uint64_t size)
{
    struct inode *i = s->call.ino;
    uint64_t block = s->off / BLOCK_SIZE, chunk = block / BLOCKS_PER_CHUNK, local = local_next(i, block);
    uint64_t stored = (stored_end(i, size) + BLOCKS_PER_CHUNK - 1) / BLOCKS_PER_CHUNK;

    s->local_chunk = local == UINT64_MAX ? local : local / BLOCKS_PER_CHUNK;
    if (!s->hole && chunk >= stored && s->local_chunk > chunk)
        s->off = MIN(s->local_chunk, (size + CHUNK_SIZE - 1) / CHUNK_SIZE) * CHUNK_SIZE;
    else if (!s->hole && s->width > SEEK_WIDTH && chunk >= s->seek_from && chunk < stored)
        s->sought = sought_new(s->call.c, i, chunk, stored, s->patience);
    else
        look(s, size);
}

static void seek_take(struct seek_call *s, uint64_t size)
{
    uint64_t chunk = s->off / CHUNK_SIZE, next = chunk;

    if (s->sought->status == 0) {
        next = s->sought->q.next < s->sought->to ? s->sought->q.next : UINT64_MAX;
        next = MIN(MIN(next, s->local_chunk), (size + CHUNK_SIZE - 1) / CHUNK_SIZE);
        s->seek_from = next - chunk < WINDOW_MAX ? next + SEEK_AGAIN / 2 : next; /* one chunk behind another: looking is cheaper */
    } else {
        /* Slow nodes get more time on each attempt. The probing in between grows too, in case they never answer. */
        s->seek_from = chunk + (SEEK_AGAIN << s->patience);
        s->patience += s->sought->status == -TC_E_DEADLINE && s->patience < PATIENCE_MAX;
    }
    if (next > chunk) {
        s->off = next * CHUNK_SIZE;
        s->width = 1;
    }
}

/* Have all parts of the window come? False: the call is finished, or waits. */
static bool window_whole(struct seek_call *s)
{

    for (uint32_t k = 0; k < s->n; k++) {
        int status = s->part[k] ? s->part[k]->status : 0;

        if (status == 0)
            continue;
        drop(s);
        if (status == -TC_E_FENCED) { /* the session is over: under a new one */
            call_leave(&s->call);
            call_wait(&s->call, &s->call.c->link.session_wq);
        } else {
            call_finish(&s->call, status);
        }
        return false;
    }
    return true;
}

static void seek_tick(struct tc_call *call)
{
    struct seek_call *s = container_of(call, struct seek_call, call);
    struct tc_client *c = call->c;
    struct inode *i = call->ino;

    for (;;) {
        uint64_t size;

        if (seek_waits(s))
            return;
        if (call->entered && !lease_unbroken(c, i, s->breaks)) {
            drop(s);
            call_leave(call);
        }
        if (!call->entered) {
            if (i->mapped > 0) { /* stored here before this */
                call_wait(call, &i->io_wq);
                return;
            }
            if (lease_need_s(call, i))
                return;
            reader_enter(call);
            s->breaks = i->breaks;
        }
        size = i->x ? i->x->rec->size : i->attr.size;
        if (s->off >= size) {
            drop(s);
            s->off = size;
            call_finish(call, s->passed && s->hole ? 0 : -TC_E_NXIO); /* a hole is at the end at last */
            return;
        }
        if (s->sought) {
            seek_take(s, size);
            drop(s);
        } else if (s->n == 0) {
            if (map_wait(&call->c->link, call, i->barrier))
                return;
            seek_begin(s, size);
        } else {
            bool found;

            if (!window_whole(s))
                return;
            found = window_has(s);
            drop(s);
            if (found) {
                s->off = MIN(s->off, size);
                call_finish(call, 0);
                return;
            }
        }
    }
}

static void seek_answer(struct tc_call *call, int status)
{
    call->fn.seek(call->arg, status, container_of(call, struct seek_call, call)->off);
}

static void seek_fini(struct tc_call *call)
{
    drop(container_of(call, struct seek_call, call));
    call_unpin(call);
}

static const struct call_kind seek_kind = {
    .size = sizeof(struct seek_call), .op = MOUNT_OP_SEEK, .tick = seek_tick, .answer = seek_answer, .leave = reader_leave,
    .fini = seek_fini};

struct tc_call *tc_seek(struct tc_client *c, struct tc_file *f, uint64_t off, bool hole, tc_seek_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &seek_kind, arg);
    struct seek_call *s = container_of(call, struct seek_call, call);

    call->fn.seek = fn;
    call_file(call, f);
    s->off = off;
    s->hole = hole;
    s->width = 1;
    return call_start(call);
}
