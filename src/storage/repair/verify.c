/* SPDX-License-Identifier: Apache-2.0 */
/* Implements verify.h. */
#include "storage/repair/verify.h"

#include "storage/chunks/chunk_digests.h"

#define VALID_NS (3600 * NS_PER_S) /* long enough for the transition of a large group on a busy spinning disk */

static void read_below(struct verify *v, uint32_t below);

static void read_done(struct chunk_read_op *op)
{
    struct verify *v = container_of(op, struct verify, read);
    int status = v->item.status;

    for (uint32_t b = 0; status == 0 && b < v->item.count; b++)
        v->intact = v->intact && v->item.blocks[b].kind != RUN_UNKNOWN;
    chunk_read_op_fini(op);
    v->reading = false;
    if (status == 0 && v->item.older)
        read_below(v, v->item.older);
    else
        v->done(v, status);
}

static void read_below(struct verify *v, uint32_t below)
{
    v->item = (struct chunk_read){.key = v->key, .count = BLOCKS_PER_CHUNK, .data = true, .below = below};
    v->read = (struct chunk_read_op){.items = &v->item, .n = 1, .from_disk = true, .done = read_done};
    v->reading = true;
    chunk_store_read(v->s->cs, &v->read);
}

void verify_start(struct verify *v)
{
    ASSERT(!v->reading && v->key.gen == 0);
    v->intact = true;
    read_below(v, 0);
}

void verify_cancel(struct verify *v)
{
    if (!v->reading)
        return;
    env_defer_cancel(v->s->env, &v->read.task);
    chunk_read_op_fini(&v->read);
    v->reading = false;
}

void verified_range_add(struct verified_range *range, uint64_t epoch, uint64_t now, const struct chunk_key *after,
                        const struct chunk_key *last)
{
    const struct chunk_key end = last ? *last : (struct chunk_key){0, UINT64_MAX, UINT32_MAX, UINT32_MAX};
    bool valid = range->epoch == epoch && now - range->at < VALID_NS;

    if (!valid && !after)
        *range = (struct verified_range){epoch, now, end};
    else if (valid && (!after || chunk_key_cmp(after, &range->last) <= 0) && chunk_key_cmp(&end, &range->last) > 0)
        range->last = end;
}

/* The result serves the transition and the epoch that ends it. Each later transition reads the disk again. */
bool verified_range_has(const struct verified_range *range, uint64_t epoch, uint64_t now, const struct chunk_key *key)
{
    return range->epoch && epoch - range->epoch <= 1 && now - range->at < VALID_NS && chunk_key_cmp(key, &range->last) <= 0;
}
