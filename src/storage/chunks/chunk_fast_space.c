/* SPDX-License-Identifier: Apache-2.0 */
/* Implements chunk_fast_space.h. The device is measured periodically, and what the journal has received since is deducted. */
#include "storage/chunks/chunk_impl.h"

#include "common/store/space_reserve.h"

/* The reserve is for the growth of the journal, and for flushes and compactions of the index. */
#define RESERVE_MIN (UINT64_C(320) << 20)
#define RESERVE_MAX (UINT64_C(1) << 30)
#define DATA_PER_INDEX_BYTE 200 /* of large files, at least */

void fast_space_measure(struct chunk_store *cs)
{
    if (cs->opt.fast_dir && vfs_disk(cs->vfs, cs->opt.fast_dir, &cs->fast.measured) < 0)
        cs->fast.measured.total = 0;
}

void fast_space_update(struct chunk_store *cs)
{
    struct fast_space *f = &cs->fast;
    struct kv_stats kv;

    if (!f->measured.total)
        return;
    kv_stats(cs->kv, &kv);
    f->total = f->measured.total;
    f->free = vfs_disk_room(&f->measured);
    f->reserve = MIN(f->total / 4, MIN(MAX(f->total / 20, RESERVE_MIN), RESERVE_MAX));
    f->index_bytes = kv.disk;
    f->was_low = f->was_low || fast_space_below(cs, f->total / 20);
    f->unflushed = cs->pending_bytes + kv.unflushed;
    f->journal_end = cs->journal ? journal_end(cs->journal) : UINT64_MAX;
}

bool fast_space_below(const struct chunk_store *cs, uint64_t margin)
{
    return cs->fast.total && cs->fast.free < cs->fast.reserve + margin;
}

/* Large writes bypass the fast device, so only what the journal has received since the measurement counts against it. */
bool fast_space_admits(const struct chunk_store *cs, uint64_t bytes, bool rewrite)
{
    const struct fast_space *f = &cs->fast;
    uint64_t end = journal_end(cs->journal), taken = f->unflushed + (end - MIN(f->journal_end, end)) + bytes;

    return !f->total || f->free >= (rewrite ? space_reserve_size(f->total) / 2 : f->reserve) + (f->others + 1) * taken;
}

/*
 * A node gives up groups while its fast device is nearly full. Judged by its data disk afterwards, it would get them back and fill the
 * device again. So it then expects its present ratio of data to index, which for an empty index is that of large files.
 */
static uint64_t expected_room(const struct fast_space *f, const struct chunk_store_stats *st)
{
    double prior = (double)f->total / 1000;
    double data = (double)(st->blocks * BLOCK_SIZE + st->fragment_bytes);
    double ratio = (data + prior * DATA_PER_INDEX_BYTE) / ((double)f->index_bytes + prior);

    return 1 + (uint64_t)MIN((double)st->fast_free * ratio / (f->others + 1), (double)st->total);
}

/* The fast device receives a tiny fraction of most data, so its free space says little about the node's until it is nearly full. */
void fast_space_report(const struct chunk_store *cs, struct chunk_store_stats *st)
{
    const struct fast_space *f = &cs->fast;

    st->fast_total = f->total;
    st->fast_free = f->free - MIN(f->reserve, f->free);
    st->fast_room = f->was_low ? expected_room(f, st) : 0;
    st->fast_limits = st->fast_free < MIN(f->total / 20, st->free);
    if (st->fast_limits)
        st->free = st->fast_free;
}

void chunk_store_fast_sharing(struct chunk_store *cs, uint32_t others)
{
    cs->fast.others = others;
}
