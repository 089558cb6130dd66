/* SPDX-License-Identifier: Apache-2.0 */
/* Fuzzes the header of a stripe. Whatever is accepted must encode to the same bytes again, because their hash identifies the stripe. */
#include "common/base/error.h"
#include "fuzz/fuzz.h"
#include "storage/stripes/stripe_format.h"

static uint8_t encoded[STRIPE_HEADER_MAX];

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct stripe_header h, again;
    struct block_version *versions;
    struct stripe_frame frame = {0};
    const int r = stripe_header_decode(slice_of(data, size), &h);

    ASSERT(r == 0 || r == -TC_E_DAMAGED || r == -TC_E_VERSION);
    if (r < 0)
        return 0;
    ASSERT(h.n_blocks <= STRIPE_BLOCKS_MAX && h.fragment_bytes <= CHUNK_SIZE);
    while (stripe_frame_next(&h, &frame))
        ASSERT(frame.len > 0 && frame.len <= frame.count * BLOCK_SIZE && frame.offset + frame.len <= h.k * h.fragment_bytes);
    ASSERT(frame.first + frame.count == h.n_blocks && stripe_frame_of(&h, h.n_blocks - 1).offset == frame.offset);
    versions = tc_calloc(h.n_blocks, sizeof *versions);
    stripe_header_versions(&h, versions);
    again = h;
    stripe_header_encode(&again, versions, encoded);
    ASSERT(slice_cmp(again.bytes, slice_of(data, size)) == 0 && again.hash == h.hash);
    free(versions);
    return 0;
}

size_t fuzz_seed(uint64_t n, uint8_t *buf, size_t cap)
{
    static const struct block_version versions[] = {{1, 1, 0}, {1, 1, 1}, {1, 3, 2}, {2, 3, 2}, {2, 3, 4}, {2, 3, SPAN_BLOCKS - 1}};
    struct stripe_header h = {.ino = 9, .k = (uint32_t)n + 1, .m = 1, .n_blocks = ARRAY_SIZE(versions), .positions = {3, 4, 5, 6, 0, 1, 2}};

    if (h.k >= STRIPE_WIDTH_MAX)
        return 0;
    h.fragment_bytes = stripe_fragment_bytes(h.k, h.n_blocks);
    if (n % 2 == 0) {
        h.frames = slice_of("\x00\x08\x20\x00", 4);
        h.fragment_bytes = BLOCK_SIZE;
    }
    stripe_header_encode(&h, versions, encoded);
    ASSERT(h.bytes.len <= cap);
    memcpy(buf, encoded, h.bytes.len);
    return h.bytes.len;
}
