/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements stripe_codec.h. Every fragment is a linear combination of any k others, so one function does all encoding and decoding. No
 * existing fragment is ever written to, because it may be shared within the set or with other threads.
 */
#include "storage/stripes/stripe_codec.h"

#include <isa-l/erasure_code.h>
#include <pthread.h>
#include <zstd.h>

#include "common/base/block_checksum.h"
#include "common/base/error.h"
#include "common/base/le.h"
#include "common/base/test_rules.h"

enum {
    MATRIX_MAX = STRIPE_WIDTH_MAX * STRIPE_WIDTH_MAX,
    COMPRESSION_LEVEL = 1,
    TABLE_BYTES = 32, /* ISA-L expands each coefficient to a table of this size. */
};

void fragment_set_fini(struct fragment_set *set)
{
    for (uint32_t i = 0; i < STRIPE_WIDTH_MAX; i++)
        set->of[i] = buf_unref(set->of[i]);
    set->lengths = buf_unref(set->lengths);
    set->unpacked = buf_unref(set->unpacked);
}

/* ---- parity ---- */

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

int stripe_rebuild_range(const struct stripe_header *h, const uint8_t *const ranges[STRIPE_WIDTH_MAX], uint32_t len, uint32_t index,
                         uint8_t *out)
{
    static pthread_once_t chosen = PTHREAD_ONCE_INIT;
    uint8_t coefficients[STRIPE_WIDTH_MAX], tables[STRIPE_WIDTH_MAX * TABLE_BYTES];
    uint32_t sources[STRIPE_WIDTH_MAX] = {0}, n = 0;
    union {
        const uint8_t *of[STRIPE_WIDTH_MAX];
        uint8_t *for_isal[STRIPE_WIDTH_MAX]; /* It only reads them, but its prototype lacks the const. */
    } in;

    ASSERT(index < h->k + h->m);
    for (uint32_t i = 0; i < h->k + h->m && n < h->k; i++) {
        in.of[n] = ranges[i];
        sources[n] = i;
        n += ranges[i] != NULL;
    }
    if (n < h->k)
        return -TC_E_NODATA;
    if (h->k == 1) {
        memcpy(out, in.of[0], len);
        return 0;
    }
    pthread_once(&chosen, choose_instructions);
    solve(h, sources, index, coefficients);
    ec_init_tables((int)h->k, 1, coefficients, tables);
    ec_encode_data((int)len, (int)h->k, 1, tables, in.for_isal, &out);
    return 0;
}

/* Computes fragment @index from the k fragments @sources of @set, and returns a reference to it. */
static struct buf *combine(const struct stripe_header *h, const struct fragment_set *set, const uint32_t *sources, uint32_t index)
{
    const uint8_t *ranges[STRIPE_WIDTH_MAX] = {0};
    struct buf *out;
    int r;

    if (h->k == 1)
        return buf_ref(set->of[sources[0]]);
    for (uint32_t i = 0; i < h->k; i++) {
        ASSERT(set->of[sources[i]]->len == h->fragment_bytes); /* No sanitizer sees what ISA-L's assembly code reads. */
        ranges[sources[i]] = set->of[sources[i]]->data;
    }
    out = fragment_new(h);
    r = stripe_rebuild_range(h, ranges, out->len, index, out->data);
    ASSERT(r == 0);
    return out;
}

/* ---- frames ---- */

/* Each thread keeps a decompressor, because creating one queries the CPU, which is slow in a virtual machine. */
static pthread_key_t decompressor_key;

static void decompressor_free(void *context)
{
    ZSTD_freeDCtx(context);
}

static void decompressor_key_create(void)
{
    const int r = pthread_key_create(&decompressor_key, decompressor_free);

    ASSERT(r == 0);
}

static ZSTD_DCtx *decompressor(void)
{
    static pthread_once_t created = PTHREAD_ONCE_INIT;
    ZSTD_DCtx *context;

    pthread_once(&created, decompressor_key_create);
    if (!pthread_getspecific(decompressor_key))
        (void)pthread_setspecific(decompressor_key, ZSTD_createDCtx());
    context = pthread_getspecific(decompressor_key);
    ASSERT(context);
    return context;
}

int stripe_frame_unpack(struct stripe_frame frame, const uint8_t *packed, uint8_t *out)
{
    const size_t size = (size_t)frame.count * BLOCK_SIZE;

    if (!stripe_frame_compressed(frame)) {
        memcpy(out, packed, size);
        return 0;
    }
    /* The library would also accept its obsolete formats, and several frames in a row. */
    if (frame.len < 4 || get32(packed) != ZSTD_MAGICNUMBER || ZSTD_findFrameCompressedSize(packed, frame.len) != frame.len)
        return -TC_E_CHUNK_CORRUPT;
    return ZSTD_decompressDCtx(decompressor(), out, size, packed, frame.len) == size ? 0 : -TC_E_CHUNK_CORRUPT;
}

/* Returns the address of @offset in the concatenated data fragments. Up to @end, *@ret_len bytes are contiguous there. */
static uint8_t *data_at(const struct stripe_header *h, const struct fragment_set *set, uint32_t offset, uint32_t end, uint32_t *ret_len)
{
    *ret_len = MIN(end - offset, h->fragment_bytes - offset % h->fragment_bytes);
    return set->of[offset / h->fragment_bytes]->data + offset % h->fragment_bytes;
}

/* Writes @bytes, or zeros if that is NULL, into new data fragments. */
static void data_put(const struct stripe_header *h, struct fragment_set *set, uint32_t offset, const uint8_t *bytes, uint32_t len)
{
    for (uint32_t done = 0, n; done < len; done += n) {
        uint8_t *to = data_at(h, set, offset + done, offset + len, &n);

        if (bytes)
            memcpy(to, bytes + done, n);
        else
            memset(to, 0, n);
    }
}

/* Returns the blocks of @frame, which are either in a fragment or at @space, or NULL if the frame is corrupt. */
static const uint8_t *frame_blocks(const struct stripe_header *h, const struct fragment_set *set, struct stripe_frame frame, uint8_t *space)
{
    uint8_t joined[STRIPE_FRAME_BYTES];

    for (uint32_t done = 0, n; done < frame.len; done += n) {
        const uint8_t *part = data_at(h, set, frame.offset + done, frame.offset + frame.len, &n);

        if (n == frame.len && !stripe_frame_compressed(frame))
            return part;
        memcpy(joined + done, part, n);
    }
    return stripe_frame_unpack(frame, joined, space) == 0 ? space : NULL;
}

/* Returns the frames that are worth compressing, one after another. If they make the fragments shorter, it records that in @h. */
static uint8_t *compress_frames(struct stripe_header *h, const uint8_t *const *blocks, struct fragment_set *set)
{
    const size_t bound = ZSTD_compressBound(STRIPE_FRAME_BYTES);
    uint8_t plain[STRIPE_FRAME_BYTES], *packed = tc_malloc(stripe_frame_limit(h->n_blocks) + bound), *end = packed;
    ZSTD_CCtx *context = ZSTD_createCCtx();
    uint32_t total = 0, fragment_bytes;

    ASSERT(context);
    set->lengths = buf_new(STRIPE_BLOCKS_MAX / STRIPE_FRAME_BLOCKS * sizeof(uint16_t));
    for (uint32_t first = 0; first < h->n_blocks; first += STRIPE_FRAME_BLOCKS) {
        const uint32_t count = MIN(h->n_blocks - first, (uint32_t)STRIPE_FRAME_BLOCKS), size = count * BLOCK_SIZE;
        size_t len;

        for (size_t i = 0; i < count; i++)
            memcpy(plain + i * BLOCK_SIZE, blocks[first + i], BLOCK_SIZE);
        len = ZSTD_compressCCtx(context, end, bound, plain, size, COMPRESSION_LEVEL);
        if (ZSTD_isError(len) || len > stripe_frame_limit(count))
            len = size;
        else
            end += len;
        put_le(set->lengths->data + set->lengths->len, len, sizeof(uint16_t));
        set->lengths->len += sizeof(uint16_t);
        total += (uint32_t)len;
    }
    ZSTD_freeCCtx(context);
    fragment_bytes = stripe_fragment_bytes(h->k, (total + BLOCK_SIZE - 1) / BLOCK_SIZE);
    if (fragment_bytes < h->fragment_bytes) {
        h->fragment_bytes = fragment_bytes;
        h->frames = slice_of(set->lengths->data, set->lengths->len);
    }
    return packed;
}

static void make_data_fragments(struct stripe_header *h, const uint8_t *const *blocks, bool compress, struct fragment_set *set)
{
    struct stripe_frame frame = {0};
    uint8_t *packed;

    h->fragment_bytes = stripe_fragment_bytes(h->k, h->n_blocks);
    h->frames = (struct slice){0};
    packed = compress ? compress_frames(h, blocks, set) : NULL;
    for (uint32_t i = 0; i < h->k; i++)
        set->of[i] = fragment_new(h);
    for (const uint8_t *next = packed; stripe_frame_next(h, &frame);) {
        if (stripe_frame_compressed(frame)) {
            data_put(h, set, frame.offset, next, frame.len);
            next += frame.len;
            continue;
        }
        for (uint32_t i = 0; i < frame.count; i++)
            data_put(h, set, frame.offset + i * BLOCK_SIZE, blocks[frame.first + i], BLOCK_SIZE);
    }
    data_put(h, set, frame.offset + frame.len, NULL, h->k * h->fragment_bytes - frame.offset - frame.len);
    free(packed);
}

/* Checks that the data fragments unpack to blocks with the checksums @sums, and that only zeros follow. */
static bool data_correct(const struct stripe_header *h, const struct fragment_set *set, const uint64_t *sums)
{
    const uint32_t end = h->k * h->fragment_bytes;
    uint8_t *space = tc_malloc(STRIPE_FRAME_BYTES);
    struct stripe_frame frame = {0};
    bool correct = true;

    while (correct && stripe_frame_next(h, &frame)) {
        const uint8_t *blocks = frame_blocks(h, set, frame, space);

        for (size_t i = 0; correct && i < frame.count; i++)
            correct = blocks && block_sum(blocks + i * BLOCK_SIZE) == sums[frame.first + i];
    }
    free(space);
    for (uint32_t at = frame.offset + frame.len, n; correct && at < end; at += n) {
        const uint8_t *padding = data_at(h, set, at, end, &n);

        correct = all_zeros(padding, n);
    }
    return correct;
}

/* ---- stripes ---- */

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
    bool correct = data_correct(h, set, sums);

    for (uint32_t i = 1; i < h->k; i++)
        sources[i] = i;
    for (sources[0] = h->k; correct && sources[0] < h->k + h->m; sources[0]++) {
        struct buf *decoded = combine(h, set, sources, 0);

        correct = memcmp(decoded->data, set->of[0]->data, h->fragment_bytes) == 0;
        buf_unref(decoded);
    }
    return correct;
}

int stripe_encode(struct stripe_header *h, const uint8_t *const *blocks, const uint64_t *sums, bool compress, struct fragment_set *out)
{
    uint32_t sources[STRIPE_WIDTH_MAX] = {0};

    ASSERT(stripe_size_valid(h));
    h->content = content_hash(sums, h->n_blocks);
    make_data_fragments(h, blocks, compress, out);
    for (uint32_t i = 0; i < h->k; i++)
        sources[i] = i;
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

/* Finds the blocks in the data fragments of @set, of which only the rows @available count unless that is NULL. */
static int unpack(const struct stripe_header *h, struct fragment_set *set, const struct block_mask *available, const uint8_t **blocks,
                  uint64_t *sums)
{
    uint8_t *space;
    int r = 0;

    buf_unref(set->unpacked);
    set->unpacked = buf_new(h->frames.len ? h->n_blocks * BLOCK_SIZE : 0);
    space = set->unpacked->data;
    for (struct stripe_frame frame = {0}; stripe_frame_next(h, &frame);) {
        const uint8_t *found;

        if (available && !stripe_frame_available(h, available, frame)) {
            for (uint32_t b = frame.first; b < frame.first + frame.count; b++)
                blocks[b] = NULL;
            r = -TC_E_NODATA;
            continue;
        }
        found = frame_blocks(h, set, frame, space);
        if (!found)
            return -TC_E_CHUNK_CORRUPT;
        if (found == space)
            space += (size_t)frame.count * BLOCK_SIZE;
        for (uint32_t b = frame.first; b < frame.first + frame.count; b++, found += BLOCK_SIZE) {
            blocks[b] = found;
            sums[b] = block_sum(found);
        }
    }
    return r < 0 || content_hash(sums, h->n_blocks) == h->content ? r : -TC_E_CHUNK_CORRUPT;
}

int stripe_decode(const struct stripe_header *h, struct fragment_set *set, const uint8_t **blocks, uint64_t *sums)
{
    uint32_t trusted = 0;

    for (uint32_t i = 0; i < h->k; i++) {
        const int r = rebuild(h, set, i, &trusted);

        if (r < 0)
            return r;
    }
    return unpack(h, set, NULL, blocks, sums);
}

/* ---- rows ---- */

void stripe_parts_add(struct stripe_parts *parts, uint32_t index, const uint8_t *data, struct block_mask intact)
{
    ASSERT(parts->n < ARRAY_SIZE(parts->of) && index < STRIPE_WIDTH_MAX);
    parts->of[parts->n++] = (struct stripe_part){index, data, intact};
}

struct block_mask stripe_rows_available(const struct stripe_header *h, const struct stripe_parts *parts, uint32_t index)
{
    struct block_mask available = {0};

    for (uint32_t row = 0; row < parts->rows; row++) {
        uint32_t have = 0;

        for (const struct stripe_part *p = parts->of; p < parts->of + parts->n; p++)
            have |= (uint32_t)block_mask_has(&p->intact, row) << p->index;
        if ((have >> index & 1) || (uint32_t)__builtin_popcount(have) >= h->k)
            block_mask_add(&available, row);
    }
    return available;
}

struct block_mask stripe_rebuild_rows(const struct stripe_header *h, const struct stripe_parts *parts, uint32_t index, uint8_t *out)
{
    struct block_mask rebuilt = {0};

    for (size_t row = 0; row < parts->rows; row++, out += BLOCK_SIZE) {
        const uint8_t *blocks[STRIPE_WIDTH_MAX] = {0};

        for (const struct stripe_part *p = parts->of; p < parts->of + parts->n; p++) {
            if (!blocks[p->index] && block_mask_has(&p->intact, row))
                blocks[p->index] = p->data + row * BLOCK_SIZE;
        }
        if (blocks[index])
            memcpy(out, blocks[index], BLOCK_SIZE);
        if (blocks[index] || stripe_rebuild_range(h, blocks, BLOCK_SIZE, index, out) == 0)
            block_mask_add(&rebuilt, row);
        else
            memset(out, 0, BLOCK_SIZE);
    }
    return rebuilt;
}

bool stripe_frame_available(const struct stripe_header *h, const struct block_mask *available, struct stripe_frame frame)
{
    const uint32_t rows = h->fragment_bytes / BLOCK_SIZE;

    for (uint32_t b = frame.offset / BLOCK_SIZE; b * BLOCK_SIZE < frame.offset + frame.len; b++) {
        if (!block_mask_has(&available[b / rows], b % rows))
            return false;
    }
    return true;
}

int stripe_decode_rows(const struct stripe_header *h, const struct stripe_parts *parts, struct fragment_set *out, const uint8_t **blocks,
                       uint64_t *sums)
{
    struct block_mask available[STRIPE_WIDTH_MAX] = {0};

    ASSERT(parts->rows * BLOCK_SIZE == h->fragment_bytes);
    for (uint32_t i = 0; i < h->k; i++) {
        out->of[i] = fragment_new(h);
        available[i] = stripe_rebuild_rows(h, parts, i, out->of[i]->data);
    }
    return unpack(h, out, available, blocks, sums);
}
