/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements stripe_format.h. The hash of a header is part of the stripe's ID, so each stripe has exactly one encoding. Everything that
 * this file computes is stored on disk or decides where data is found, and must never change for an existing format.
 */
#include "storage/stripes/stripe_format.h"

#include "common/base/block_checksum.h"
#include "common/base/error.h"
#include "common/base/le.h"

enum { STRIPE_FORMAT = 1 };

/* Offsets in the fixed part. An entry for each fragment follows it, and then come the runs. */
enum {
    AT_FORMAT = 0,
    AT_K = 2,
    AT_M = 3,
    AT_SPAN = 4,
    AT_INO = 8,
    AT_CONTENT = 16,
    AT_FRAGMENT_BYTES = 24,
    AT_RUNS = 28,
    AT_FRAMES = 30, /* the number of frame lengths after the runs; only a compressed stripe has any */
    FIXED_BYTES = 32,
};

enum { ENTRY_BYTES = 9, RUN_BYTES = 20, LENGTH_BYTES = 2 };

_Static_assert(FIXED_BYTES + STRIPE_WIDTH_MAX * ENTRY_BYTES + STRIPE_BLOCKS_MAX * RUN_BYTES +
               STRIPE_BLOCKS_MAX / STRIPE_FRAME_BLOCKS * LENGTH_BYTES <= STRIPE_HEADER_MAX,
               "a header must have space for a run per block and a length per frame");

/* Consecutive blocks with the same version. */
struct run {
    struct block_version first;
    uint32_t count;
};

/* The lower half selects the group, and the upper half the rotation, so that the two are independent. */
static uint64_t span_hash(uint64_t ino, uint32_t span)
{
    uint8_t key[12];

    put32(key, span);
    put64(key + 4, ino);
    return bytes_sum(key, sizeof key);
}

uint64_t span_group(const struct layout *l, uint64_t ino, uint32_t span)
{
    return group_id(l->id, (uint32_t)span_hash(ino, span) % l->n_groups);
}

uint8_t span_position(uint64_t ino, uint32_t span, uint32_t width, uint32_t index)
{
    ASSERT(width > 0 && width <= STRIPE_WIDTH_MAX);
    return (uint8_t)(((span_hash(ino, span) >> 32) + index) % width);
}

int block_version_cmp(const struct block_version *a, const struct block_version *b)
{
    if (a->block != b->block)
        return a->block < b->block ? -1 : 1;
    if (a->vepoch != b->vepoch)
        return a->vepoch < b->vepoch ? -1 : 1;
    return (a->vseq > b->vseq) - (a->vseq < b->vseq);
}

uint64_t fragment_hash(const void *data, uint32_t len)
{
    return bytes_sum(data, len);
}

uint32_t stripe_fragment_bytes(uint32_t k, uint32_t n_blocks)
{
    return (n_blocks + k - 1) / k * BLOCK_SIZE;
}

static bool code_valid(const struct stripe_header *h)
{
    return shape_valid((struct layout_shape){.k = h->k, .m = h->m});
}

bool stripe_size_valid(const struct stripe_header *h)
{
    return code_valid(h) && h->n_blocks >= 1 && h->n_blocks <= h->k * BLOCKS_PER_CHUNK;
}

bool stripe_frame_next(const struct stripe_header *h, struct stripe_frame *frame)
{
    const uint32_t first = frame->first + frame->count;

    if (first >= h->n_blocks)
        return false;
    *frame = (struct stripe_frame){first, 1, frame->offset + frame->len, BLOCK_SIZE};
    if (h->frames.len) {
        frame->count = MIN(h->n_blocks - first, (uint32_t)STRIPE_FRAME_BLOCKS);
        frame->len = (uint32_t)get_le((const uint8_t *)h->frames.data + (size_t)first / STRIPE_FRAME_BLOCKS * LENGTH_BYTES, LENGTH_BYTES);
    }
    return true;
}

struct stripe_frame stripe_frame_of(const struct stripe_header *h, uint32_t index)
{
    struct stripe_frame frame = {0};

    ASSERT(index < h->n_blocks);
    if (!h->frames.len)
        return (struct stripe_frame){index, 1, index * BLOCK_SIZE, BLOCK_SIZE};
    while (frame.first + frame.count <= index)
        (void)stripe_frame_next(h, &frame);
    return frame;
}

/* The frames must fill the fragments, and a stripe is compressed only if that makes these shorter. */
static bool lengths_valid(const struct stripe_header *h)
{
    const uint32_t plain = stripe_fragment_bytes(h->k, h->n_blocks);
    struct stripe_frame frame = {0};

    if (!h->frames.len)
        return h->fragment_bytes == plain;
    if (h->frames.len != (size_t)(h->n_blocks + STRIPE_FRAME_BLOCKS - 1) / STRIPE_FRAME_BLOCKS * LENGTH_BYTES || h->fragment_bytes >= plain)
        return false;
    while (stripe_frame_next(h, &frame)) {
        if (stripe_frame_compressed(frame) && (frame.len == 0 || frame.len > stripe_frame_limit(frame.count)))
            return false;
    }
    return h->fragment_bytes == stripe_fragment_bytes(h->k, (frame.offset + frame.len + BLOCK_SIZE - 1) / BLOCK_SIZE);
}

static bool fields_valid(const struct stripe_header *h)
{
    if (!stripe_size_valid(h) || !lengths_valid(h) || h->span > UINT32_MAX / SPAN_CHUNKS)
        return false;
    for (uint32_t i = 0; i < h->k + h->m; i++) {
        if (h->positions[i] >= STRIPE_WIDTH_MAX || stripe_fragment_at(h, h->positions[i]) != (int)i)
            return false;
    }
    return true;
}

static size_t entry_offset(uint32_t index)
{
    return FIXED_BYTES + (size_t)index * ENTRY_BYTES;
}

static size_t run_offset(const struct stripe_header *h, uint32_t index)
{
    return entry_offset(h->k + h->m) + (size_t)index * RUN_BYTES;
}

static uint32_t run_count(const struct stripe_header *h)
{
    return (uint32_t)get_le((const uint8_t *)h->bytes.data + AT_RUNS, 2);
}

static struct run run_get(const struct stripe_header *h, uint32_t index)
{
    const uint8_t *p = (const uint8_t *)h->bytes.data + run_offset(h, index);

    return (struct run){{.block = (uint32_t)get_le(p, 2), .vepoch = get64(p + 4), .vseq = get64(p + 12)}, (uint32_t)get_le(p + 2, 2)};
}

static void run_put(uint8_t *p, struct run run)
{
    put_le(p, run.first.block, 2);
    put_le(p + 2, run.count, 2);
    put64(p + 4, run.first.vepoch);
    put64(p + 12, run.first.vseq);
}

static bool continues_run(const struct block_version *last, const struct block_version *next)
{
    return next->block == last->block + 1 && next->vepoch == last->vepoch && next->vseq == last->vseq;
}

void stripe_header_encode(struct stripe_header *h, const struct block_version *versions, uint8_t out[STRIPE_HEADER_MAX])
{
    uint32_t n_runs = 0;

    ASSERT(fields_valid(h) && versions[h->n_blocks - 1].block < SPAN_BLOCKS);
    for (uint32_t first = 0, end = 1; end <= h->n_blocks; end++) {
        ASSERT(end == h->n_blocks || block_version_cmp(&versions[end - 1], &versions[end]) < 0);
        if (end < h->n_blocks && continues_run(&versions[end - 1], &versions[end]))
            continue;
        run_put(out + run_offset(h, n_runs++), (struct run){versions[first], end - first});
        first = end;
    }
    put_le(out + AT_FORMAT, STRIPE_FORMAT, 2);
    out[AT_K] = (uint8_t)h->k;
    out[AT_M] = (uint8_t)h->m;
    put32(out + AT_SPAN, h->span);
    put64(out + AT_INO, h->ino);
    put64(out + AT_CONTENT, h->content);
    put32(out + AT_FRAGMENT_BYTES, h->fragment_bytes);
    put_le(out + AT_RUNS, n_runs, 2);
    put_le(out + AT_FRAMES, h->frames.len / LENGTH_BYTES, 2);
    for (uint32_t i = 0; i < h->k + h->m; i++) {
        out[entry_offset(i)] = h->positions[i];
        put64(out + entry_offset(i) + 1, h->hashes[i]);
    }
    if (h->frames.len)
        h->frames.data = memmove(out + run_offset(h, n_runs), h->frames.data, h->frames.len);
    h->bytes = slice_of(out, run_offset(h, n_runs) + h->frames.len);
    h->hash = bytes_sum(out, h->bytes.len);
}

/* Returns the number of blocks, or 0 unless the runs ascend, stay within the span and are as long as possible. */
static uint32_t count_blocks(const struct stripe_header *h)
{
    struct block_version last = {0};
    uint32_t n = 0;

    for (uint32_t i = 0, n_runs = run_count(h); i < n_runs; i++) {
        const struct run run = run_get(h, i);

        if (run.count == 0 || run.first.block + run.count > SPAN_BLOCKS)
            return 0;
        if (i > 0 && (block_version_cmp(&last, &run.first) >= 0 || continues_run(&last, &run.first)))
            return 0;
        last = run.first;
        last.block += run.count - 1;
        n += run.count;
    }
    return n;
}

int stripe_header_decode(struct slice bytes, struct stripe_header *ret)
{
    const uint8_t *p = bytes.data;
    const uint64_t format = bytes.len >= 2 ? get_le(p + AT_FORMAT, 2) : 0;
    struct stripe_header h = {.bytes = bytes};

    if (format > STRIPE_FORMAT)
        return -TC_E_VERSION;
    if (format == 0 || bytes.len < FIXED_BYTES || bytes.len > STRIPE_HEADER_MAX)
        return -TC_E_DAMAGED;
    h.frames.len = get_le(p + AT_FRAMES, 2) * LENGTH_BYTES;
    h.k = p[AT_K];
    h.m = p[AT_M];
    if (!code_valid(&h) || bytes.len != run_offset(&h, run_count(&h)) + h.frames.len)
        return -TC_E_DAMAGED;
    h.frames.data = p + bytes.len - h.frames.len;
    h.span = get32(p + AT_SPAN);
    h.ino = get64(p + AT_INO);
    h.content = get64(p + AT_CONTENT);
    h.fragment_bytes = get32(p + AT_FRAGMENT_BYTES);
    h.n_blocks = count_blocks(&h);
    for (uint32_t i = 0; i < h.k + h.m; i++) {
        h.positions[i] = p[entry_offset(i)];
        h.hashes[i] = get64(p + entry_offset(i) + 1);
    }
    if (!fields_valid(&h))
        return -TC_E_DAMAGED;
    h.hash = bytes_sum(p, bytes.len);
    *ret = h;
    return 0;
}

void stripe_header_versions(const struct stripe_header *h, struct block_version *out)
{
    for (uint32_t i = 0, n_runs = run_count(h); i < n_runs; i++) {
        for (struct run run = run_get(h, i); run.count > 0; run.count--, run.first.block++)
            *out++ = run.first;
    }
}

int stripe_fragment_at(const struct stripe_header *h, uint32_t position)
{
    for (uint32_t i = 0; i < h->k + h->m; i++) {
        if (h->positions[i] == position)
            return (int)i;
    }
    return -1;
}
