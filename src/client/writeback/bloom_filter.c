/* SPDX-License-Identifier: Apache-2.0 */
/* A Bloom filter of file names (bloom_filter.h). Each name sets four bits, whose positions are taken from one 128-bit hash. */
#include "client/writeback/bloom_filter.h"

#include <xxhash.h>

/* With 4 MiB, the false positive rate is 1 in 6000 for a million names, and 1 in 4 for ten million. */
#define BITS_OF_NAME 4u

struct bloom_filter {
    uint32_t n_bits;
    uint8_t bits[];
};

static void bits_of(const struct bloom_filter *s, const char *name, size_t len, uint32_t ret[BITS_OF_NAME])
{
    XXH128_hash_t h = XXH3_128bits(name, len);

    ret[0] = (uint32_t)h.low64 % s->n_bits;
    ret[1] = (uint32_t)(h.low64 >> 32) % s->n_bits;
    ret[2] = (uint32_t)h.high64 % s->n_bits;
    ret[3] = (uint32_t)(h.high64 >> 32) % s->n_bits;
}

struct bloom_filter *bloom_filter_new(size_t bytes)
{
    struct bloom_filter *s = tc_calloc(1, sizeof(*s) + bytes);

    s->n_bits = (uint32_t)(bytes * 8);
    return s;
}

void bloom_filter_add(struct bloom_filter *s, const char *name, size_t len)
{
    uint32_t bit[BITS_OF_NAME];

    bits_of(s, name, len, bit);
    for (unsigned k = 0; k < BITS_OF_NAME; k++)
        s->bits[bit[k] / 8] |= (uint8_t)(1u << bit[k] % 8);
}

bool bloom_filter_excludes(const struct bloom_filter *s, const char *name, size_t len)
{
    uint32_t bit[BITS_OF_NAME];

    bits_of(s, name, len, bit);
    for (unsigned k = 0; k < BITS_OF_NAME; k++) {
        if (!(s->bits[bit[k] / 8] & 1u << bit[k] % 8))
            return true;
    }
    return false;
}
