/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns blocks into the fragments of a stripe and back, with a Reed-Solomon code from ISA-L. With k = 1, all fragments are plain copies.
 * The functions are pure, and take milliseconds, so a server calls them on a worker thread.
 */
#pragma once

#include "storage/stripes/stripe_format.h"

/* Fragments by their index in the stripe, with NULL for those that are not at hand. The set holds a reference to each. */
struct fragment_set {
    struct buf *of[STRIPE_WIDTH_MAX];
};

void fragment_set_fini(struct fragment_set *set);

/*
 * Codes the h->n_blocks @blocks into the empty set @out. The caller has filled in @h up to its positions, and this adds fragment_bytes,
 * the hashes and the content. It then decodes through each parity fragment, and compares the result with the writers' checksums @sums.
 * Returns CHUNK_CORRUPT if they differ, and leaves @out empty.
 */
TC_MUST_CHECK int stripe_encode(struct stripe_header *h, const uint8_t *const *blocks, const uint64_t *sums, struct fragment_set *out);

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
