/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns blocks into the fragments of a stripe and back, with zstd and a Reed-Solomon code from ISA-L. With k = 1, all fragments are plain
 * copies. The functions are pure, and take milliseconds, so a server calls them on a worker thread.
 */
#pragma once

#include "storage/chunks/block_mask.h"
#include "storage/stripes/stripe_format.h"

/* Fragments by their index in the stripe, with NULL for those that are not at hand. The set holds a reference to each. */
struct fragment_set {
    struct buf *of[STRIPE_WIDTH_MAX];
    struct buf *lengths, *unpacked; /* For a compressed stripe, the results of stripe_encode() and stripe_decode() point into these. */
};

void fragment_set_fini(struct fragment_set *set);

/*
 * Codes the h->n_blocks @blocks into the empty set @out. The caller has filled in @h up to its positions, and this adds fragment_bytes,
 * the hashes, the content and the frames. It then decodes through each parity fragment, decompresses, and compares the result with the
 * writers' checksums @sums. Returns CHUNK_CORRUPT if they differ, and leaves @out empty.
 */
TC_MUST_CHECK int stripe_encode(struct stripe_header *h, const uint8_t *const *blocks, const uint64_t *sums, bool compress,
                                struct fragment_set *out);

/*
 * Makes sure that @set has fragment @index, and that it matches its hash. Fragments that turn out not to match theirs are removed from the
 * set. Errors: NODATA if fewer than k are left, and CHUNK_CORRUPT if the result does not match.
 */
TC_MUST_CHECK int stripe_rebuild(const struct stripe_header *h, struct fragment_set *set, uint32_t index);

/*
 * Finds the h->n_blocks @blocks and their checksums @sums, from any k fragments. The blocks point into buffers of @set. The errors are
 * those of stripe_rebuild(), and CHUNK_CORRUPT if the checksums are not those of the writers.
 */
TC_MUST_CHECK int stripe_decode(const struct stripe_header *h, struct fragment_set *set, const uint8_t **blocks, uint64_t *sums);

/*
 * Computes @len bytes of fragment @index into @out. @ranges has the same range of other fragments by their index, with NULL for those that
 * are not at hand. Returns NODATA if it has fewer than k. No hash covers a range, so the caller must verify the blocks that it finds there.
 */
TC_MUST_CHECK int stripe_rebuild_range(const struct stripe_header *h, const uint8_t *const ranges[STRIPE_WIDTH_MAX], uint32_t len,
                                       uint32_t index, uint8_t *out);

/* Turns the frame.len bytes at @packed into frame.count blocks at @out, or returns CHUNK_CORRUPT. The caller verifies their checksums. */
TC_MUST_CHECK int stripe_frame_unpack(struct stripe_frame frame, const uint8_t *packed, uint8_t *out);

/* ---- Decoding by rows. A *row* is the blocks at the same offset of all fragments, and any k of them determine the others. ---- */

/* The same range of @rows blocks in several fragments. Several members may each have a copy of the same one. */
struct stripe_parts {
    uint32_t rows, n;
    struct stripe_part {
        uint32_t index;
        const uint8_t *data; /* borrowed; stripe_rows_available() does not need it */
        struct block_mask intact;
    } of[3 * STRIPE_WIDTH_MAX];
};

void stripe_parts_add(struct stripe_parts *parts, uint32_t index, const uint8_t *data, struct block_mask intact);
/* Returns the rows in which the block of fragment @index is at hand or can be decoded. */
struct block_mask stripe_rows_available(const struct stripe_header *h, const struct stripe_parts *parts, uint32_t index);
/* Also writes those blocks to @out, and zeros for the others. */
struct block_mask stripe_rebuild_rows(const struct stripe_header *h, const struct stripe_parts *parts, uint32_t index, uint8_t *out);
/* Whether all bytes of @frame are among the @available rows of the k data fragments. */
bool stripe_frame_available(const struct stripe_header *h, const struct block_mask *available, struct stripe_frame frame);
/*
 * Like stripe_decode(), from @parts that cover whole fragments, into the empty set @out. After NODATA, the blocks that cannot be decoded
 * are NULL, and no hash has covered the others.
 */
TC_MUST_CHECK int stripe_decode_rows(const struct stripe_header *h, const struct stripe_parts *parts, struct fragment_set *out,
                                     const uint8_t **blocks, uint64_t *sums);
