/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Divides a server's memory limit into shares (budget.h). tools/bench-memory checks the result on a real cluster.
 */
#include "common/config/budget.h"

/* The program and its libraries take about 25 MiB. The rest is for stacks, the cluster map and the buffers of compactions. */
#define FIXED_BYTES (UINT64_C(40) << 20)
/* With very small files a storage node needs about this much more, whatever its limit is. */
#define STORAGE_EXTRA_BYTES (UINT64_C(30) << 20)

/* One percent of the memory that can be divided. */
static uint64_t percent_of(uint64_t memory_max, uint64_t fixed)
{
    return (MAX(memory_max, BUDGET_MIN) - fixed) / 100;
}

struct storage_budget budget_of_storage(uint64_t memory_max)
{
    uint64_t percent = percent_of(memory_max, FIXED_BYTES + STORAGE_EXTRA_BYTES);

    return (struct storage_budget){
        .kv = {.cache = 6 * percent, .buffers = 18 * percent},
        .chunk_cache = 10 * percent,
        .pending = 22 * percent,
        .stalled = 6 * percent,
        .reads = 8 * percent,
        .unsent = 6 * percent,
        .relayed = 3 * percent,
        .aligned = MIN(4 * percent, UINT64_C(16) << 20),
        .listings = 2 * percent,
        .replay = 25 * percent,
    };
}

static void complete(uint64_t *share, uint64_t usual)
{
    *share = *share ? *share : usual;
}

void storage_budget_complete(struct storage_budget *b)
{
    struct storage_budget usual = budget_of_storage(BUDGET_DEFAULT);

    complete(&b->kv.cache, usual.kv.cache);
    complete(&b->kv.buffers, usual.kv.buffers);
    complete(&b->chunk_cache, usual.chunk_cache);
    complete(&b->pending, usual.pending);
    complete(&b->stalled, MIN(usual.stalled, b->pending));
    complete(&b->reads, usual.reads);
    complete(&b->unsent, usual.unsent);
    complete(&b->relayed, usual.relayed);
    complete(&b->listings, usual.listings);
    complete(&b->replay, usual.replay);
}

struct meta_budget budget_of_meta(uint64_t memory_max)
{
    uint64_t percent = percent_of(memory_max, FIXED_BYTES);

    return (struct meta_budget){
        .kv = {.cache = 13 * percent, .buffers = 16 * percent},
        .log = 22 * percent,
        .inodes = 4 * percent,
        .leases = 20 * percent,
        .requests = 7 * percent,
    };
}
