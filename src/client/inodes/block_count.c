/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides how a write changes its file's block count (PROTOCOL 4.17). Each replica counts the blocks that the write fills or frees there,
 * which is wrong if it has not yet applied an earlier write to them. The client therefore remembers its writes until every replica has
 * them, and corrects the counts of those that overlap.
 */
#include "client/inodes/inodes.h"

/* So many writes are remembered after the client has stopped waiting for their last replicas. They take about 128 KiB. */
enum { UNCONFIRMED_MAX = 1024 };

struct recent_write {
    uint64_t ino, epoch;
    uint32_t index;
    uint32_t n_latest;                      /* It is in its bucket while this is not 0. */
    uint64_t latest[BLOCKS_PER_CHUNK / 64]; /* the blocks that have not been written again */
    uint32_t at_least, at_most;             /* the blocks that it fills, or frees if it is a zero mark */
    bool zero;
    bool certain;           /* Its count stays the same if a later write overtakes it. */
    const struct qwrite *w; /* NULL once it is in the list of unconfirmed writes */
    struct recent_write *near_prev, *near_next, *prev, *next;
};

static struct recent_write **bucket_of(struct tc_client *c, const struct recent_write *r)
{
    return &c->recent.buckets[chunk_bucket(r->ino, r->index)];
}

static void unlink_near(struct tc_client *c, struct recent_write *r)
{
    struct recent_write **bucket = bucket_of(c, r);

    DL_DELETE2(*bucket, r, near_prev, near_next);
}

static void forget(struct tc_client *c, struct recent_write *r)
{
    if (r->n_latest)
        unlink_near(c, r);
    free(r);
}

static void forget_oldest(struct tc_client *c)
{
    struct recent_write *r = c->recent.unconfirmed;

    DL_DELETE(c->recent.unconfirmed, r);
    ASSERT(c->recent.n_unconfirmed > 0);
    c->recent.n_unconfirmed--;
    forget(c, r);
}

/* Takes the blocks of @later away from @earlier, and returns how many they had in common before the block @end. */
static uint32_t supersede(struct tc_client *c, struct recent_write *earlier, const struct recent_write *later, uint32_t end)
{
    uint32_t n = 0;

    if (earlier->ino != later->ino || earlier->index != later->index)
        return 0;
    for (size_t i = 0; i < ARRAY_SIZE(later->latest); i++) {
        for (uint64_t common = earlier->latest[i] & later->latest[i]; common; common &= common - 1) {
            n += i * 64 + (size_t)__builtin_ctzll(common) < end;
            earlier->n_latest--;
        }
        earlier->latest[i] &= ~later->latest[i];
    }
    if (!earlier->n_latest)
        unlink_near(c, earlier);
    return n;
}

void block_count_begin(struct tc_client *c, struct flight *f)
{
    struct recent_write *r = tc_malloc(sizeof *r), **bucket, *earlier, *next;
    struct qwrite *w = &f->w;
    const uint32_t end = w->first + w->count;

    *r = (struct recent_write){.ino = w->ino, .epoch = w->vepoch, .index = w->index, .n_latest = w->count, .at_least = f->fresh,
                               .at_most = w->count, .zero = w->zero, .w = w};
    for (uint32_t b = w->first; b < end; b++)
        r->latest[b / 64] |= UINT64_C(1) << b % 64;
    bucket = bucket_of(c, r);
    DL_FOREACH_SAFE2(*bucket, earlier, next, near_next)
    {
        const uint32_t common = supersede(c, earlier, r, end - f->fresh); /* The fresh blocks are already counted. */

        if (!common || earlier->epoch != r->epoch) /* A truncation or another writer may have come in between. */
            continue;
        if (earlier->w)
            quorum_write_follows(w, earlier->w);
        if (earlier->certain && earlier->zero == r->zero)
            r->at_most -= common;
        else if (earlier->certain)
            r->at_least += common;
    }
    r->certain = r->at_least == r->at_most;
    DL_APPEND2(*bucket, r, near_prev, near_next);
    f->recent = r;
}

int64_t block_count_change(struct flight *f, const struct xlease *x)
{
    struct recent_write *r = f->recent;
    int64_t n = r->zero ? f->w.freed_blocks : MAX(f->w.new_blocks, f->fresh);

    r->certain = true;
    if (!x->rec->gave_up) /* The limits assume that the earlier writes succeed. */
        n = MIN(MAX(n, (int64_t)r->at_least), (int64_t)r->at_most);
    /* Replicas count nothing where they keep an older version, and tar takes a file without blocks for a hole. */
    if (!r->zero && n == 0 && f->ino->n_flights == 1 && (int64_t)f->ino->attr.blocks + x->rec->new_blocks <= 0)
        n = f->w.count;
    return r->zero ? -n : n;
}

void block_count_end(struct tc_client *c, struct flight *f, bool unconfirmed)
{
    struct recent_write *r = TAKE(f->recent);

    if (!r)
        return;
    if (!unconfirmed || !r->n_latest) {
        forget(c, r);
        return;
    }
    r->w = NULL;
    DL_APPEND(c->recent.unconfirmed, r);
    if (++c->recent.n_unconfirmed > UNCONFIRMED_MAX)
        forget_oldest(c);
}

void block_count_fini(struct tc_client *c)
{
    while (c->recent.unconfirmed)
        forget_oldest(c);
}
