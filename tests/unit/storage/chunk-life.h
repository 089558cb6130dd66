/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A chunk store with a model of what it must return, through writes, snapshots, trims, seals and power cuts.
 *
 * Snapshots are taken while no write is in flight, because the write lease would have ended by then. A block's content is a function of its
 * chunk, its index and a sequence number that never repeats, so it shows when it was written.
 */
#pragma once

#include "storage/chunks/chunk_seal.h"
#include "unit/storage/lone-store.h"

#define CHUNKS 3
#define SNAPSHOTS 40
#define FLYING 6
#define WRITES 400

struct model_block { /* numbers are seqs */
    uint64_t acked, issued;
    uint64_t cut; /* what is older reads zero: it may be there, or not */
};

struct state {
    struct model_block blocks[CHUNKS][BLOCKS_PER_CHUNK];
};

enum sealed { SEALED_NOT, SEALED_MAYBE, SEALED_SURELY };

struct model_write {
    uint64_t epoch;
    uint32_t chunk;
    bool acked;
    uint8_t sealed[BLOCKS_PER_CHUNK]; /* enum sealed */
};

struct life {
    struct lone_store at;
    struct state now, then[SNAPSHOTS + 1]; /* then[k]: as snapshot k saw it */
    uint32_t kept[SNAPSHOTS + 1], n_kept, made;
    uint64_t seq;
    struct model_write writes[WRITES]; /* by seq */
    struct fibers fibers;
    int seal_status;
    uint8_t hint;  /* of new stubs. If it is not 0, random lives have stubs. */
    bool as_stubs; /* Writes are copies of stubs. */
};

struct wop {
    struct chunk_write_op op;
    struct chunk_write item;
    struct life *l;
    uint8_t sums[BLOCKS_PER_CHUNK * 8];
    bool flying;
};

struct chunk_key key_of(uint32_t c);
uint64_t epoch_of(const struct life *l);
void start_store(struct life *l);
struct life *life_new(uint64_t seed);
void life_free(struct life *l);
void wop_done(struct chunk_write_op *op);
void wop_start(struct life *l, struct wop *w, uint32_t c, uint32_t first, uint32_t count, bool zero);
void write_one(struct life *l, uint32_t c, uint32_t first, uint32_t count, bool zero);
void rest(struct life *l);
uint32_t snapshot(struct life *l);
struct chunk_trim_op *trim_of(const struct life *l);
void trim(struct life *l, uint64_t cut, bool removed);
void snapshot_end(struct life *l, uint32_t i);
void verify_all(struct life *l);
void count_anew(struct life *l);
uint32_t unknown_blocks(struct life *l, uint32_t c, uint32_t below);
void one_life(struct life *l);

/* Starts to seal those blocks of the write @seq. `seal_status` is 1 until the call ends. */
void seal_start(struct life *l, uint64_t seq, uint32_t first, uint32_t count);
void stop_store(struct life *l, enum sim_loss loss);
uint64_t block_sum_of(uint32_t c, uint32_t b, uint64_t seq);
