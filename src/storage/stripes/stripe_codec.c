/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements stripe_codec.h. Every fragment is a linear combination of any k others, so combine() does all encoding and decoding. It never
 * writes to an existing buffer, because that may be shared within the set or with other threads.
 */
#include "storage/stripes/stripe_codec.h"

#include <isa-l/erasure_code.h>
#include <pthread.h>

#include "common/base/block_checksum.h"
#include "common/base/error.h"
#include "common/base/le.h"
#include "common/base/test_rules.h"

enum {
    MATRIX_MAX = STRIPE_WIDTH_MAX * STRIPE_WIDTH_MAX,
    TABLE_BYTES = 32, /* ISA-L expands each coefficient to a table of this size. */
};

void fragment_set_fini(struct fragment_set *set)
{
    for (uint32_t i = 0; i < STRIPE_WIDTH_MAX; i++)
        set->of[i] = buf_unref(set->of[i]);
}

/* ISA-L chooses the code for this CPU on the first call, and stores its choice without a lock. Only one thread makes that call. */
static void choose_instructions(void)
{
    uint8_t coefficient = 1, table[TABLE_BYTES], in[64] = {0}, out[sizeof in];

    ec_init_tables(1, 1, &coefficient, table);
    ec_encode_data(sizeof in, 1, 1, table, (uint8_t *[]){in}, (uint8_t *[]){out});
}

static struct buf *fragment_new(const struct stripe_header *h)
{
    struct buf *b = buf_new(h->fragment_bytes);

    b->len = h->fragment_bytes;
    return b;
}

/* Finds the coefficients with which the k fragments @sources add up to fragment @index. */
static void solve(const struct stripe_header *h, const uint32_t *sources, uint32_t index, uint8_t *out)
{
    uint8_t code[MATRIX_MAX], rows[MATRIX_MAX], inverse[MATRIX_MAX];
    const size_t k = h->k;
    int singular;

    gf_gen_cauchy1_matrix(code, (int)(k + h->m), (int)k);
    for (size_t i = 0; i < k; i++)
        memcpy(rows + i * k, code + sources[i] * k, k);
    singular = gf_invert_matrix(rows, inverse, (int)k);
    ASSERT(!singular);
    for (size_t i = 0; i < k; i++) {
        out[i] = 0;
        for (size_t j = 0; j < k; j++)
            out[i] ^= gf_mul(code[index * k + j], inverse[j * k + i]);
    }
}

/* Computes fragment @index from the k fragments @sources of @set, and returns a reference to it. */
static struct buf *combine(const struct stripe_header *h, const struct fragment_set *set, const uint32_t *sources, uint32_t index)
{
    static pthread_once_t chosen = PTHREAD_ONCE_INIT;
    uint8_t coefficients[STRIPE_WIDTH_MAX], tables[STRIPE_WIDTH_MAX * TABLE_BYTES], *in[STRIPE_WIDTH_MAX];
    struct buf *out;

    if (h->k == 1)
        return buf_ref(set->of[sources[0]]);
    for (uint32_t i = 0; i < h->k; i++) {
        ASSERT(set->of[sources[i]]->len == h->fragment_bytes); /* No sanitizer sees what ISA-L's assembly code reads. */
        in[i] = set->of[sources[i]]->data;
    }
    pthread_once(&chosen, choose_instructions);
    solve(h, sources, index, coefficients);
    out = fragment_new(h);
    ec_init_tables((int)h->k, 1, coefficients, tables);
    ec_encode_data((int)out->len, (int)h->k, 1, tables, in, (uint8_t *[]){out->data});
    return out;
}

/* The data fragments have this many blocks together. Those after the first h->n_blocks are padding. */
static uint32_t padded_blocks(const struct stripe_header *h)
{
    return h->k * (h->fragment_bytes / BLOCK_SIZE);
}

static uint8_t *block_at(const struct stripe_header *h, const struct fragment_set *set, uint32_t block)
{
    const uint32_t offset = block * BLOCK_SIZE;

    return set->of[offset / h->fragment_bytes]->data + offset % h->fragment_bytes;
}

static uint64_t content_hash(const uint64_t *sums, size_t n)
{
    uint8_t *bytes = tc_malloc(n * 8);
    uint64_t hash;

    for (size_t i = 0; i < n; i++)
        put64(bytes + i * 8, sums[i]);
    hash = bytes_sum(bytes, n * 8);
    free(bytes);
    return hash;
}

/*
 * Checks the data fragments against the writers' checksums, and then decodes the first of them through each parity fragment. No coefficient
 * of a Cauchy matrix is zero, so any wrong byte of parity changes the result.
 */
static bool encoded_correctly(const struct stripe_header *h, const struct fragment_set *set, const uint64_t *sums)
{
    uint32_t sources[STRIPE_WIDTH_MAX] = {0};
    bool correct = true;

    for (uint32_t b = 0; correct && b < padded_blocks(h); b++)
        correct = b < h->n_blocks ? block_sum(block_at(h, set, b)) == sums[b] : all_zeros(block_at(h, set, b), BLOCK_SIZE);
    for (uint32_t i = 1; i < h->k; i++)
        sources[i] = i;
    for (sources[0] = h->k; correct && sources[0] < h->k + h->m; sources[0]++) {
        struct buf *decoded = combine(h, set, sources, 0);

        correct = memcmp(decoded->data, set->of[0]->data, h->fragment_bytes) == 0;
        buf_unref(decoded);
    }
    return correct;
}

int stripe_encode(struct stripe_header *h, const uint8_t *const *blocks, const uint64_t *sums, struct fragment_set *out)
{
    uint32_t sources[STRIPE_WIDTH_MAX] = {0};

    ASSERT(stripe_size_valid(h));
    h->fragment_bytes = stripe_fragment_bytes(h->k, h->n_blocks);
    h->content = content_hash(sums, h->n_blocks);
    for (uint32_t i = 0; i < h->k; i++) {
        out->of[i] = fragment_new(h);
        sources[i] = i;
    }
    for (uint32_t b = 0; b < h->n_blocks; b++)
        memcpy(block_at(h, out, b), blocks[b], BLOCK_SIZE);
    for (uint32_t b = h->n_blocks; b < padded_blocks(h); b++)
        memset(block_at(h, out, b), 0, BLOCK_SIZE);
    for (uint32_t i = h->k; i < h->k + h->m; i++)
        out->of[i] = combine(h, out, sources, i);

    /* Hashing comes first. Otherwise a bit that flipped just after the verification would get a matching hash. */
    for (uint32_t i = 0; i < h->k + h->m; i++)
        h->hashes[i] = fragment_hash(out->of[i]->data, h->fragment_bytes);
    if (TC_RULE(STRIPE_VERIFY) && !encoded_correctly(h, out, sums)) {
        fragment_set_fini(out);
        return -TC_E_CHUNK_CORRUPT;
    }
    return 0;
}

/* Returns whether @set has a usable fragment @index, and removes a corrupt one. @trusted has a bit for each that needs no more hashing. */
static bool keep_if_intact(const struct stripe_header *h, struct fragment_set *set, uint32_t index, uint32_t *trusted)
{
    struct buf *b = set->of[index];

    if (!b || b->len != h->fragment_bytes || (!(*trusted >> index & 1) && fragment_hash(b->data, b->len) != h->hashes[index])) {
        set->of[index] = buf_unref(b);
        return false;
    }
    *trusted |= 1U << index;
    return true;
}

static int rebuild(const struct stripe_header *h, struct fragment_set *set, uint32_t index, uint32_t *trusted)
{
    uint32_t sources[STRIPE_WIDTH_MAX] = {0}, n = 0;

    ASSERT(index < h->k + h->m);
    if (keep_if_intact(h, set, index, trusted))
        return 0;
    for (uint32_t i = 0; i < h->k + h->m && n < h->k; i++) {
        if (keep_if_intact(h, set, i, trusted))
            sources[n++] = i;
    }
    if (n < h->k)
        return -TC_E_NODATA;
    set->of[index] = combine(h, set, sources, index);
    return keep_if_intact(h, set, index, trusted) ? 0 : -TC_E_CHUNK_CORRUPT;
}

int stripe_rebuild(const struct stripe_header *h, struct fragment_set *set, uint32_t index)
{
    uint32_t trusted = TC_RULE(STRIPE_VERIFY) ? 0 : UINT32_MAX;

    return rebuild(h, set, index, &trusted);
}

int stripe_decode(const struct stripe_header *h, struct fragment_set *set, const uint8_t **blocks, uint64_t *sums)
{
    uint32_t trusted = 0;

    for (uint32_t i = 0; i < h->k; i++) {
        const int r = rebuild(h, set, i, &trusted);

        if (r < 0)
            return r;
    }
    for (uint32_t b = 0; b < h->n_blocks; b++) {
        blocks[b] = block_at(h, set, b);
        sums[b] = block_sum(blocks[b]);
    }
    return content_hash(sums, h->n_blocks) == h->content ? 0 : -TC_E_CHUNK_CORRUPT;
}
