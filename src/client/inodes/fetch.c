/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fetches: quorum reads of blocks of one chunk, for reads, partial writes, horizons and known versions (fetch.h).
 */
#include "client/inodes/fetch.h"

#include "common/base/log.h"
#include "common/base/test_rules.h"

size_t block_visible(const struct inode *i, uint64_t epoch, uint64_t start)
{
    uint64_t end = i->x ? i->x->rec->size : i->attr.size;

    for (uint32_t h = 0; h < i->attr.horizons.n; h++) {
        if (epoch < i->attr.horizons.items[h].epoch && TC_RULE(HORIZON))
            end = MIN(end, i->attr.horizons.items[h].size);
    }
    if (end <= start)
        return 0;
    return MIN(end - start, BLOCK_SIZE);
}

bool block_unreadable(const struct inode *i, const struct qblock *b, uint64_t block)
{
    return b->kind == RUN_UNKNOWN && block_visible(i, b->vepoch, block * BLOCK_SIZE) > 0;
}

static uint64_t data_bytes(const struct fetch *f)
{
    return f->q.versions_only ? 0 : (uint64_t)f->q.count * BLOCK_SIZE;
}

void fetch_unref(struct tc_client *c, struct fetch *f)
{
    if (--f->refs > 0)
        return;
    ASSERT(!f->running);
    ASSERT(c->ra_bytes >= data_bytes(f));
    c->ra_bytes -= data_bytes(f);
    if (f->checked)
        fetch_unref(c, f->checked);
    quorum_read_free(&f->q);
    clone_read_free(f->layers);
    free(f->expect);
    free(f->copy);
    free(f);
}

/* It ended well, and X and the local data are those under which it began. */
static bool still_ours(const struct fetch *f)
{
    const struct inode *i = f->ino;

    return f->status == 0 && i->x && i->x->rec->epoch == f->epoch && f->data_gen == i->data_gen && f->breaks == i->breaks;
}

static void block_fetched(struct tc_client *c, struct fetch *f)
{
    struct inode *i = f->ino;

    i->fetching = false;
    if (still_ours(f) && block_unreadable(i, &f->q.blocks[0], f->first)) {
        for (struct tc_call *call = i->fetch_wq.head; call; call = call->wnext)
            call->lost_block = f->first + 1; /* Those that wait for other blocks go on. */
    } else if (still_ours(f)) {
        const struct qblock *b = &f->q.blocks[0];
        uint8_t bytes[BLOCK_SIZE] = {0};
        size_t n = b->kind == RUN_DATA ? block_visible(i, b->vepoch, f->first * BLOCK_SIZE) : 0;
        const uint8_t *p;

        if (n)
            memcpy(bytes, b->data, n);
        if (!block_unsettled(i, b, f->first))
            dirty_add_clean(c, i, f->first, n ? bytes : NULL);
        else if (i->writers > 0 && !local_block(i, f->first, &p)) /* else nobody waits for it, and X may be ending */
            block_rewrite(c, i, b, f->first);
    } else if (f->status != 0) {
        LOG_WARN("client", "cannot read a block that is being partly overwritten", "ino=%lu error=%s", (unsigned long)i->ino,
                 tc_error_name(f->status));
        if (f->status != -TC_E_FENCED) {
            waitq_fail(&i->fetch_wq, f->status);
            return;
        }
    }
    waitq_wake(&i->fetch_wq);
}

/* The engine is closed: its reads will not answer. */
void fetches_drop(struct tc_client *c)
{
    while (c->fetches) {
        struct fetch *f = c->fetches;

        DL_DELETE(c->fetches, f);
        f->running = false;
        f->q.impl = NULL;
        if (f->layers)
            clone_read_closed(f->layers);
        fetch_unref(c, f);
    }
}

static void fetch_send(struct tc_client *c, struct fetch *f)
{
    if (f->ino->attr.bases.n)
        f->layers = clone_read_start(f->ino, &f->q);
    else
        quorum_read(c->link.quorum, &f->q);
}

/* A version names one content forever (PROTOCOL 4.1), so the result is the one that a read of the data would have had. */
static void check_done(struct fetch *f)
{
    for (uint64_t block = f->first; block < f->end; block++) {
        const struct qblock *was = f->checked->status == 0 ? fetched(f->checked, block) : NULL;
        struct qblock *now = &f->q.blocks[block - f->first];

        if (!was || was->kind != now->kind || was->vepoch != now->vepoch || was->vseq != now->vseq || was->sum != now->sum) {
            f->end = block;
            readahead_write_off(f->checked, block);
            return;
        }
        now->data = was->data;
    }
}

static void checks_send(struct tc_client *c, const struct fetch *checked)
{
    struct fetch *f;

    DL_FOREACH(c->fetches, f)
    {
        if (f->checked == checked)
            fetch_send(c, f);
    }
}

static void result_copy(struct fetch *f)
{
    uint8_t *data;

    f->copy = tc_malloc(f->q.count * (sizeof(*f->copy) + BLOCK_SIZE));
    data = (uint8_t *)(f->copy + f->q.count);
    for (uint32_t b = 0; b < f->q.count; b++, data += BLOCK_SIZE) {
        f->copy[b] = f->q.blocks[b];
        if (f->copy[b].data)
            f->copy[b].data = memcpy(data, f->copy[b].data, BLOCK_SIZE);
    }
    quorum_read_free(&f->q);
    clone_read_free(TAKE(f->layers));
    f->q.blocks = f->copy;
}

static void fetch_done(struct qread *q, int status)
{
    struct fetch *f = container_of(q, struct fetch, q);
    struct inode *i = f->ino;
    struct tc_client *c = i->c;

    f->running = false;
    DL_DELETE(c->fetches, f);
    f->status = status;
    for (uint32_t b = 0; status == 0 && b < q->count; b++)
        f->has_lost = f->has_lost || block_unreadable(i, &q->blocks[b], f->first + b);
    if (f->stream && status == 0 && !q->versions_only)
        f->stream->striped = q->blocks[0].stub;
    if (f->copies && status == 0)
        result_copy(f);
    if (f->awaited)
        checks_send(c, f);
    if (f->checked && status == 0)
        check_done(f);
    if (f->single)
        block_fetched(c, f);
    if (f->horizon) {
        horizon_fetched(c, i, f->first, f->q.count, status, still_ours(f) ? q->blocks : NULL);
        waitq_wake(&i->io_wq);
    }
    if (f->known)
        known_learn(c, i, q->index, q->count, status == 0 ? q->blocks : NULL, f->breaks, f->data_gen);
    waitq_wake(&f->wq);
    fetch_unref(c, f);
    inode_unpin(c, i);
}

/* Blocks [first, first+count) of one chunk; not sent yet. Returns: one reference; another is held while it runs. */
static struct fetch *fetch_new(struct tc_client *c, struct inode *i, uint64_t first, uint32_t count, bool versions_only)
{
    struct fetch *f = tc_calloc(1, sizeof(*f));
    bool unclean = i->attr.data_state >= DATA_UNCLEAN; /* what we gave up ourselves is written anew: block_unsettled() */
    /* On full disks and in undersized groups, only the blocks that a caller needs are written, and only where the replicas differ
     * (PROTOCOL 3.6, 6.8). */
    bool sparing =
        unclean && i->x && (c->link.tight || quorum_undersized(c->link.quorum, inode_in_stores(i), (uint32_t)(first / BLOCKS_PER_CHUNK)));

    f->ino = i;
    f->first = first;
    f->end = first + count;
    f->refs = 2;
    f->running = true;
    f->breaks = i->breaks;
    f->data_gen = i->data_gen;
    f->epoch = i->x ? i->x->rec->epoch : 0;
    f->q = (struct qread){.ino = inode_in_stores(i),
                          .below = i->attr.below,
                          .index = (uint32_t)(first / BLOCKS_PER_CHUNK),
                          .first = (uint32_t)(first % BLOCKS_PER_CHUNK),
                          .count = count,
                          .barrier = i->barrier,
                          .versions_only = versions_only,
                          .write_back = unclean && !sparing,
                          .ask_all = sparing,
                          .clean = !i->x && i->attr_cached && (i->attr.data_state == DATA_CLEAN || !TC_RULE(CLEAN_READ)) &&
                                   lease_s_ok(c, i) && !rollback_refutes_clean(i),
                          .deadline = UINT64_MAX,
                          .done = fetch_done};
    c->ra_bytes += data_bytes(f);
    c->stats.fetches++;
    inode_pin(i);
    DL_APPEND(c->fetches, f);
    return f;
}

struct fetch *fetch_start(struct tc_client *c, struct inode *i, uint64_t first, uint32_t count, bool versions_only)
{
    struct fetch *f = fetch_new(c, i, first, count, versions_only);

    fetch_send(c, f);
    return f;
}

struct fetch *fetch_check(struct tc_client *c, struct fetch *stale, uint64_t first, uint32_t count)
{
    struct fetch *f = fetch_new(c, stale->ino, first, count, true);

    f->checked = stale;
    stale->refs++;
    if (stale->running)
        stale->awaited = true;
    else
        fetch_send(c, f);
    return f;
}

/* The versions of all of a chunk, to be known. */
static void versions_fetch(struct tc_client *c, struct inode *i, uint64_t block)
{
    uint64_t first = block & ~(uint64_t)(BLOCKS_PER_CHUNK - 1), end = (i->attr.size + BLOCK_SIZE - 1) / BLOCK_SIZE;
    struct fetch *f = fetch_start(c, i, first, (uint32_t)MIN(end - first, BLOCKS_PER_CHUNK), true);

    f->known = true;
    fetch_unref(c, f); /* the running one remains */
}

struct fetch *fetch_data(struct tc_client *c, struct inode *i, uint64_t first, uint32_t count)
{
    struct fetch *f;
    bool ask;

    if (i->attr.bases.n) /* its versions are those of several files */
        return fetch_start(c, i, first, count, false);
    f = fetch_new(c, i, first, count, false);
    f->expect = known_find(c, i, first, count, &ask);
    if (!f->q.write_back && !f->q.ask_all)
        f->q.expect = f->expect;
    quorum_read(c->link.quorum, &f->q);
    if (ask)
        versions_fetch(c, i, first);
    return f;
}

void block_fetch(struct tc_call *call, struct inode *i, uint64_t block)
{
    struct fetch *f;

    if (call->lost_block == block + 1) {
        call_finish(call, -TC_E_DAMAGED);
        return;
    }
    if (writer_gives_way(call))
        return;
    call_wait(call, &i->fetch_wq);
    if (i->fetching)
        return;
    i->fetching = true;
    f = fetch_start(call->c, i, block, 1, false);
    f->single = true;
    fetch_unref(call->c, f); /* the running one remains */
}

void horizon_fetch(struct tc_client *c, struct inode *i, uint64_t first, uint32_t count, bool versions_only)
{
    struct fetch *f = fetch_start(c, i, first, count, versions_only);

    f->horizon = true;
    fetch_unref(c, f); /* the running one remains */
}
