/* SPDX-License-Identifier: Apache-2.0 */
/* Implements verify.h. */
#include "storage/repair/verify.h"

#include "storage/background/local_store.h"
#include "storage/chunks/chunk_digests.h"

#define VALID_NS (3600 * NS_PER_S) /* long enough for the transition of a large group on a busy spinning disk */

int verify_chunk(struct fiber *f, struct storage_server *s, struct chunk_key key)
{
    const size_t mark = fiber_mark(f);
    struct chunk_read item = {.key = key, .count = BLOCKS_PER_CHUNK, .data = true};
    bool intact = true;
    int status;

    ASSERT(key.gen == 0);
    do {
        const struct chunk_read *result = local_read(f, s, &item, 1, true)->items;

        status = result->status;
        for (uint32_t b = 0; status == 0 && b < result->count; b++)
            intact = intact && result->blocks[b].kind != RUN_UNKNOWN;
        item.below = result->older;
        fiber_release(f, mark);
    } while (status == 0 && item.below);
    return status < 0 ? status : intact;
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
