/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the files that read stubs share. Each stage has its own share of memory and waits only for later stages, so nodes that read from
 * each other cannot deadlock.
 *
 *   READ on a replica ──► STRIPE_READ: find the stripes, and assemble the blocks ──► FRAGMENT_GET of a range
 *   reader_replica.c      reader_find.c, reader_range.c                              reader.c
 */
#pragma once

#include "storage/stripes/holders.h"
#include "storage/stripes/read/reader.h"

#define READ_CALL_NS (10 * NS_PER_S)
#define READER_SLOW_NS (300 * NS_PER_MS)

enum { READER_REQUESTS_MAX = 256 }; /* in each stage; they have a fiber each */

struct read_share {
    struct share_claim *waiting;
    uint64_t used;
    uint32_t requests;
};

struct stripe_reader {
    struct read_share replica, assembly, extents, ranges;
    struct read_flight *flights; /* These are on the fibers' stacks, which are abandoned only in the step that frees the reader. */
    struct known_span *spans; /* the cache of headers, oldest first */
    size_t span_bytes;
    struct block_version *versions; /* scratch space for those of one stripe */
    struct stripe_read_totals totals;
};

struct stub_read {
    uint64_t ino;
    uint32_t index, first, count;
    const struct chunk_block *blocks; /* `count` of them, from the block `first` on; only the stubs are read */
    /* The results are valid after 0 or NODATA. */
    struct buf *data;               /* belongs to the fiber, and has 4 KiB for each stub, in order */
    bool missing[BLOCKS_PER_CHUNK]; /* for each of `blocks`, whether it is a stub that has not been read and verified */
};

struct known_stripe {
    struct fragment_key key;
    struct stripe_header header;
    struct buf *bytes; /* of the header */
};

static inline uint32_t stubs_among(const struct chunk_block *blocks, uint32_t count)
{
    uint32_t n = 0;

    for (uint32_t b = 0; b < count; b++)
        n += blocks[b].stub != 0;
    return n;
}

/* ---- reader.c ---- */

/* Waits until @bytes fit into @share, and keeps them until the fiber releases them. One claim is granted whatever its size. */
void read_share_claim(struct fiber *f, struct storage_server *s, struct read_share *share, uint64_t bytes);

typedef int stub_read_fn(struct fiber *f, struct storage_server *s, struct stub_read *rd);
/* Calls @fn, or takes the result of an identical call that is under way. */
TC_MUST_CHECK int stub_read_merged(struct fiber *f, struct storage_server *s, struct stub_read *rd, stub_read_fn *fn);

/* Sends a request, and returns its future answer, which belongs to the fiber. */
struct rpc_answer *reader_ask(struct fiber *f, struct storage_server *s, struct rpc_batch *batch, uint64_t store, uint16_t type,
                              const void *body);

/* ---- reader_find.c ---- */

/*
 * Reads the stubs from fragments, on any node. NODATA means that all members of all layouts have answered, and that the missing versions
 * are in no stripe that can be decoded, so they are either garbage or lost. AGAIN, the only other error, proves nothing.
 */
TC_MUST_CHECK int stubs_assemble(struct fiber *f, struct storage_server *s, struct stub_read *rd);
void reader_forget_spans(struct stripe_reader *r);

/* ---- reader_range.c ---- */

/* Reads those missing stubs that @st has. Errors: NODATA if too many blocks of some row are corrupt or gone, and AGAIN. */
TC_MUST_CHECK int stripe_read_missing(struct fiber *f, struct storage_server *s, const struct known_stripe *st, struct stub_read *rd);
