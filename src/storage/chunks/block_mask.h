/* SPDX-License-Identifier: Apache-2.0 */
/* A set of the blocks in a fragment, or in a range of one. Its bytes are also its wire format. */
#pragma once

#include <string.h>

#include "common/wire/schema.h"

struct block_mask {
    uint8_t bits[BLOCKS_PER_CHUNK / 8];
};

static inline bool block_mask_has(const struct block_mask *m, size_t block)
{
    return m->bits[block / 8] >> block % 8 & 1;
}

static inline void block_mask_add(struct block_mask *m, size_t block)
{
    m->bits[block / 8] |= (uint8_t)(1U << block % 8);
}

/* Returns the set of the first @count blocks. */
static inline struct block_mask block_mask_of(uint32_t count)
{
    struct block_mask m = {0};

    memset(m.bits, UINT8_MAX, count / 8);
    if (count % 8)
        m.bits[count / 8] = (uint8_t)((1U << count % 8) - 1);
    return m;
}

static inline uint32_t block_mask_count(struct block_mask m)
{
    uint32_t n = 0;

    for (size_t i = 0; i < sizeof m.bits; i++)
        n += (uint32_t)__builtin_popcount(m.bits[i]);
    return n;
}
