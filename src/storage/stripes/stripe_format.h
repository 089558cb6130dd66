/* SPDX-License-Identifier: Apache-2.0 */
/* Where a span's stripes go, and the header that describes a stripe (DISK_FORMAT.md). All functions are pure, and allocate nothing. */
#pragma once

#include "common/wire/groups.h"

enum {
    SPAN_CHUNKS = 8,
    SPAN_BLOCKS = SPAN_CHUNKS * BLOCKS_PER_CHUNK,
    STRIPE_WIDTH_MAX = PG_VOTERS_MAX,
    STRIPE_BLOCKS_MAX = (STRIPE_WIDTH_MAX - 1) * BLOCKS_PER_CHUNK,
    STRIPE_HEADER_MAX = 32 << 10,
    STRIPE_FRAME_BLOCKS = 4,
    STRIPE_FRAME_BYTES = STRIPE_FRAME_BLOCKS * BLOCK_SIZE,
};

/* Returns the ID of the span's holder group in @l. */
uint64_t span_group(const struct layout *l, uint64_t ino, uint32_t span);
/* Returns the position, among @width, that gets fragment @index of the span's stripes. This rotation spreads the parity. */
uint8_t span_position(uint64_t ino, uint32_t span, uint32_t width, uint32_t index);

struct block_version {
    uint64_t vepoch, vseq;
    uint32_t block; /* in the span */
};

/* The order of the versions in a stripe: by block, and then from the oldest to the newest. */
int block_version_cmp(const struct block_version *a, const struct block_version *b);

/* The first k fragments have the data, and the other m the parity. */
struct stripe_header {
    uint64_t ino;
    uint32_t span, k, m, n_blocks;
    uint8_t positions[STRIPE_WIDTH_MAX]; /* of each fragment in the holder group */
    uint32_t fragment_bytes;             /* the same for all fragments: whole blocks, and at most a chunk */
    uint64_t hashes[STRIPE_WIDTH_MAX];   /* fragment_hash() of each */
    uint64_t content;                    /* a hash of the writers' checksums of all blocks */
    struct slice frames;                 /* a little-endian u16 length for each frame, or empty if not compressed; borrowed */
    struct slice bytes;                  /* the encoded header, which also has the versions; borrowed */
    uint64_t hash;                       /* of those bytes; the second half of the stripe's ID */
};

/* Returns whether k and m are a valid code, and n_blocks is between one block and k chunks. */
bool stripe_size_valid(const struct stripe_header *h);
uint32_t stripe_fragment_bytes(uint32_t k, uint32_t n_blocks);
uint64_t fragment_hash(const void *data, uint32_t len);
/* Encodes @h and its strictly ascending @versions into @out, points h->bytes and h->frames there, and sets h->hash. */
void stripe_header_encode(struct stripe_header *h, const struct block_version *versions, uint8_t out[STRIPE_HEADER_MAX]);
/* Accepts only what stripe_header_encode() can produce. Errors: DAMAGED, or VERSION for a later format. */
TC_MUST_CHECK int stripe_header_decode(struct slice bytes, struct stripe_header *ret);
/* Writes the h->n_blocks versions of a valid header to @out. */
void stripe_header_versions(const struct stripe_header *h, struct block_version *out);
/* Returns the index of the fragment at @position, or -1 if the stripe does not use that position. */
int stripe_fragment_at(const struct stripe_header *h, uint32_t position);

/* The smallest part of a stripe that can be read. In a stripe that is not compressed, each block is a frame. */
struct stripe_frame {
    uint32_t first, count; /* its blocks, numbered as by stripe_header_versions() */
    uint32_t offset, len;  /* its bytes in the concatenated data fragments; they may cross from one fragment into the next ones */
};

/* Returns the frame that has the stripe's block number @index. */
struct stripe_frame stripe_frame_of(const struct stripe_header *h, uint32_t index);
/* Advances @frame, which starts zeroed. Returns false, and leaves it unchanged, after the last one. */
bool stripe_frame_next(const struct stripe_header *h, struct stripe_frame *frame);

static inline bool stripe_frame_compressed(struct stripe_frame frame)
{
    return frame.len != frame.count * BLOCK_SIZE;
}

/* A frame of @count blocks is compressed only if that makes it this short, which saves an eighth. */
static inline uint32_t stripe_frame_limit(uint32_t count)
{
    return count * (BLOCK_SIZE - BLOCK_SIZE / 8);
}
