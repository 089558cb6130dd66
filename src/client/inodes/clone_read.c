/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads blocks of a cloned file (PROTOCOL 16.2). A clone consists of layers: the blocks that were written to the clone itself, and below
 * them its *bases*, the frozen file states with which it shares data. The layers are read from the top down, each with one quorum read of
 * the blocks that no higher layer has supplied. fetch.c starts the read and frees it afterwards.
 *
 * The result looks like that of a single quorum read. A block from a base has the version (epoch of the clone, 0), and zeros beyond the
 * base's size or where a truncation of the base hides it (`horizons`). A block that no layer has is a hole. The code that masks, merges or
 * rewrites blocks therefore needs no knowledge of clones. An error in any layer fails the whole read.
 *
 * bases_copy() duplicates the list of bases in an inode's attributes, and is also used by other files.
 */
#include "client/inodes/fetch.h"

#include "common/base/test_rules.h"

struct layer {
    struct qread q;
    struct clone_read *all;
};

struct clone_read {
    struct quorum *quorum;
    struct qread *result;
    struct base *bases; /* a copy from the start of the read */
    uint32_t n;
    uint32_t at; /* the layer that is read: 0 is the clone's own, k is bases[k - 1] */
    struct layer layer[BASES_MAX + 1];
    struct masked *masked;
    /* A block is open until a layer has supplied it. */
    bool open[BLOCKS_PER_CHUNK];
    struct qblock blocks[];
};

/* A copy of a block whose end is hidden by a truncation. */
struct masked {
    struct masked *next;
    uint8_t data[BLOCK_SIZE];
};

struct base *bases_copy(const struct attr *a)
{
    size_t numbers = 0;
    struct base *copy;
    uint64_t *next;

    if (!a->bases.n)
        return NULL;
    for (uint32_t k = 0; k < a->bases.n; k++)
        numbers += a->bases.items[k].horizons.n;
    copy = tc_malloc(a->bases.n * sizeof(*copy) + numbers * sizeof(*next));
    next = (void *)(copy + a->bases.n);
    for (uint32_t k = 0; k < a->bases.n; k++) {
        copy[k] = a->bases.items[k];
        copy[k].horizons.items = next;
        for (uint32_t h = 0; h < copy[k].horizons.n; h++)
            *next++ = a->bases.items[k].horizons.items[h];
    }
    return copy;
}

static uint64_t start_of(const struct clone_read *l, uint32_t b)
{
    return (uint64_t)l->result->index * CHUNK_SIZE + (uint64_t)(l->result->first + b) * BLOCK_SIZE;
}

/* Uses @got, which was read from @base, as block @b of the result. */
static void take_base(struct clone_read *l, uint32_t b, const struct base *base, const struct qblock *got)
{
    uint64_t start = start_of(l, b), end = base->size;
    struct masked *m;

    for (uint32_t h = 0; h + 1 < base->horizons.n; h += 2) {
        if (got->vepoch < base->horizons.items[h + 1])
            end = MIN(end, base->horizons.items[h]);
    }
    if ((got->kind != RUN_DATA && got->kind != RUN_UNKNOWN) || end <= start)
        return;
    /* All blocks of the bases have one version here, so fetch_check() tells their contents apart by the sum. */
    l->blocks[b] = (struct qblock){.kind = got->kind, .everywhere = l->blocks[b].everywhere, .vepoch = l->bases[0].epoch,
                                   .sum = got->sum + MIN(end - start, BLOCK_SIZE), .data = got->data, .stub = got->stub};
    if (end - start >= BLOCK_SIZE || !got->data)
        return;
    m = tc_calloc(1, sizeof(*m));
    memcpy(m->data, got->data, end - start);
    LL_PREPEND(l->masked, m);
    l->blocks[b].data = m->data;
}

static void take(struct clone_read *l, const struct qread *q)
{
    const struct base *under = l->at < l->n ? &l->bases[l->at] : NULL;

    ASSERT(l->bases);
    for (uint32_t k = 0; k < q->count; k++) {
        uint32_t b = q->first - l->result->first + k;
        const struct qblock *got = &q->blocks[k];

        if (l->at == 0) /* a lost write can only be among the clone's own blocks */
            l->blocks[b].everywhere = got->everywhere;
        if (!l->open[b] || (under && start_of(l, b) < under->size && got->vepoch < (TC_RULE(BASE_OVER) ? under->epoch : 1)))
            continue;
        l->open[b] = false;
        if (l->at == 0)
            l->blocks[b] = *got;
        else
            take_base(l, b, &l->bases[l->at - 1], got);
    }
}

static void layer_done(struct qread *q, int status);

/* Starts to read the open blocks from the current layer. Returns false if no block is open. */
static bool layer_read(struct clone_read *l)
{
    const struct qread *r = l->result;
    struct layer *y = &l->layer[l->at];
    uint32_t from = 0, to = r->count;

    while (from < to && !l->open[from])
        from++;
    while (from < to && !l->open[to - 1])
        to--;
    if (from == to)
        return false;
    y->all = l;
    y->q = *r;
    y->q.first = r->first + from;
    y->q.count = to - from;
    y->q.done = layer_done;
    if (l->at > 0) {
        y->q.ino = l->bases[l->at - 1].file;
        y->q.below = l->bases[l->at - 1].below;
        y->q.clean = l->bases[l->at - 1].clean;
        y->q.write_back = y->q.ask_all = false;
    }
    quorum_read(l->quorum, &y->q);
    return true;
}

static void layer_done(struct qread *q, int status)
{
    struct clone_read *l = container_of(q, struct layer, q)->all;

    if (status == 0 && !q->ino)
        status = -TC_E_IO; /* The leader could not read the metadata of that base. */
    if (status == 0) {
        take(l, q);
        if (l->at++ < l->n && layer_read(l))
            return;
        l->result->blocks = l->blocks;
    }
    l->result->done(l->result, status);
}

struct clone_read *clone_read_start(struct inode *i, struct qread *q)
{
    struct clone_read *l = tc_calloc(1, sizeof(*l) + q->count * sizeof(l->blocks[0]));

    l->quorum = i->c->link.quorum;
    l->result = q;
    l->bases = bases_copy(&i->attr);
    l->n = MIN(i->attr.bases.n, BASES_MAX);
    l->at = i->attr.unwritten && !i->x;
    for (uint32_t b = 0; b < q->count; b++)
        l->open[b] = true;
    (void)layer_read(l);
    return l;
}

void clone_read_closed(struct clone_read *l)
{
    l->layer[l->at].q.impl = NULL;
}

void clone_read_free(struct clone_read *l)
{
    struct masked *m, *tmp;

    if (!l)
        return;
    for (uint32_t k = 0; k <= l->n; k++)
        quorum_read_free(&l->layer[k].q);
    LL_FOREACH_SAFE(l->masked, m, tmp)
    {
        free(m);
    }
    free(l->bases);
    free(l);
}
