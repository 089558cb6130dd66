/* SPDX-License-Identifier: Apache-2.0 */
/* Fuzzes a compressed frame. One that is accepted must have filled exactly its blocks, whatever the decompressor has seen before. */
#include "common/base/block_checksum.h"
#include "common/base/error.h"
#include "fuzz/fuzz.h"
#include "storage/stripes/stripe_codec.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static uint8_t zeros[STRIPE_FRAME_BYTES + BLOCK_SIZE], ones[sizeof zeros];

    for (uint32_t count = STRIPE_FRAME_BLOCKS; count > 0 && size <= stripe_frame_limit(count); count--) {
        const struct stripe_frame frame = {.count = count, .len = (uint32_t)size};
        const size_t bytes = (size_t)count * BLOCK_SIZE;
        const int r = stripe_frame_unpack(frame, data, memset(zeros, 0, sizeof zeros));
        const int again = stripe_frame_unpack(frame, data, memset(ones, 1, sizeof ones));

        ASSERT(r == again && all_zeros(zeros + bytes, BLOCK_SIZE));
        ASSERT(r == 0 ? memcmp(zeros, ones, bytes) == 0 : r == -TC_E_CHUNK_CORRUPT);
    }
    return 0;
}

size_t fuzz_seed(uint64_t n, uint8_t *buf, size_t cap)
{
    struct stripe_header h = {.k = 1, .m = 1, .n_blocks = (uint32_t)n + 2};
    struct fragment_set set = {0};
    uint8_t block[BLOCK_SIZE];
    uint64_t sum;
    size_t len;
    int r;

    if (h.n_blocks > STRIPE_FRAME_BLOCKS)
        return 0;
    for (uint32_t i = 0; i < BLOCK_SIZE; i++)
        block[i] = (uint8_t)(i * i % 251 % 16 + i / 1024);
    sum = block_sum(block);
    r = stripe_encode(&h, (const uint8_t *[]){block, block, block, block}, (uint64_t[]){sum, sum, sum, sum}, true, &set);
    ASSERT(r == 0 && h.frames.len);
    len = MIN((size_t)stripe_frame_of(&h, 0).len, cap);
    memcpy(buf, set.of[0]->data, len);
    fragment_set_fini(&set);
    return len;
}
