/* SPDX-License-Identifier: Apache-2.0 */
#include "common/base/block_checksum.h"

#include <xxhash.h>

#include "common/wire/schema.h"

/*
 * The same with the widest vectors that the processor has, in a quarter of the time. Not every libxxhash has it. It looks at the
 * processor when it is called first, which is made sure to be before there are threads.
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
