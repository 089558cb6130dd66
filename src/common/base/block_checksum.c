/* SPDX-License-Identifier: Apache-2.0 */
/* Implements block_checksum.h with the fastest variant of XXH3 that libxxhash offers on this CPU. */
#include "common/base/block_checksum.h"

#include <xxhash.h>

#include "common/wire/schema.h"

/*
 * This variant uses the widest vector instructions of the CPU and takes a quarter of the time, but not every libxxhash has it. It detects
 * the CPU on its first call, so the constructor makes that call before there are threads.
 */
XXH64_hash_t XXH3_64bits_dispatch(const void *data, size_t len) __attribute__((weak));

static XXH64_hash_t (*sum)(const void *data, size_t len) = XXH3_64bits;

static void __attribute__((constructor)) choose(void)
{
    if (!XXH3_64bits_dispatch)
        return;
    (void)XXH3_64bits_dispatch("", 0);
    sum = XXH3_64bits_dispatch;
}

uint64_t block_sum(const void *block)
{
    return sum(block, BLOCK_SIZE);
}

void block_sums(const uint8_t *blocks, uint32_t count, uint64_t *out)
{
    for (uint32_t b = 0; b < count; b++)
        out[b] = sum(blocks + ((size_t)b * BLOCK_SIZE), BLOCK_SIZE);
}

uint64_t bytes_sum(const void *data, size_t len)
{
    return sum(data, len);
}
