/* SPDX-License-Identifier: Apache-2.0 */
/* The places of blocks, the transitions between them, and the invariants of a chunk. chunk_place.h describes them. */
#include "storage/chunks/chunk_impl.h"

#include "common/base/test_rules.h"

/* ---- questions ---- */

static bool is_pending(const struct chunk *c, uint32_t b)
{
    return c->pend && b < c->n && c->pend[b].buf;
}

enum source block_source(const struct chunk *c, uint32_t b)
{
    switch ((enum place)chunk_block_get(c, b).place) {
    case PLACE_NONE:
        return SOURCE_NONE;
    case PLACE_JOURNAL: /* A row that is newer than the checkpoint has no data until the replay reaches its record. */
        return is_pending(c, b) ? SOURCE_MEMORY : SOURCE_NONE;
    case PLACE_KV:
        return SOURCE_INDEX;
    case PLACE_FILE:
        return SOURCE_OWN_FILE;
    case PLACE_LENT:
        return SOURCE_LIVE_FILE;
    case PLACE_STUB:
        return SOURCE_STRIPE;
    }
    tc_assert_fail("a known place", __FILE__, __LINE__, __func__);
}

bool block_in_index(const struct chunk *c, uint32_t b)
{
    return block_source(c, b) == SOURCE_INDEX;
}

bool block_in_own_file(const struct chunk *c, uint32_t b)
{
    return block_source(c, b) == SOURCE_OWN_FILE;
}

bool block_is_lent(const struct chunk *c, uint32_t b)
{
    return block_source(c, b) == SOURCE_LIVE_FILE;
}

static bool has_bytes(const struct chunk *c, uint32_t b)
{
    switch (block_source(c, b)) {
    case SOURCE_NONE:
    case SOURCE_STRIPE:
        return false;
    case SOURCE_MEMORY:
    case SOURCE_INDEX:
    case SOURCE_OWN_FILE:
    case SOURCE_LIVE_FILE:
        return true;
    }
    tc_assert_fail("a known place", __FILE__, __LINE__, __func__);
}

bool block_needs_space(struct block blk)
{
    switch ((enum place)blk.place) {
    case PLACE_NONE:
        return blk.kind != RUN_NONE && blk.kind != RUN_ZERO;
    case PLACE_STUB:
        return false;
    case PLACE_JOURNAL:
    case PLACE_KV:
    case PLACE_FILE:
    case PLACE_LENT:
        break;
    }
    return true;
}

bool block_is_stored(struct block blk)
{
    return blk.kind == RUN_DATA && block_needs_space(blk);
}

uint32_t chunk_data_blocks(const struct chunk *c)
{
    uint32_t n = 0;

    for (uint32_t b = 0; b < c->n; b++)
        n += block_is_stored(c->blocks[b]);
    return n;
}

uint32_t chunk_stubs(const struct chunk *c)
{
    uint32_t n = 0;

    for (uint32_t b = 0; b < c->n; b++)
        n += c->blocks[b].place == PLACE_STUB;
    return n;
}

bool block_is_suspect(const struct chunk *c, uint32_t b)
{
    return chunk_block_get(c, b).kind == RUN_UNKNOWN && has_bytes(c, b);
}

bool block_lacks_data(const struct chunk *c, uint32_t b)
{
    uint8_t kind = chunk_block_get(c, b).kind;

    return kind == RUN_UNKNOWN || (kind == RUN_DATA && block_source(c, b) == SOURCE_NONE);
}

bool block_is_valid(const struct chunk *c, const struct block *blk)
{
    bool data = blk->vepoch && (blk->kind == RUN_DATA || blk->kind == RUN_UNKNOWN);

    if (c->key.gen && blk->vepoch && epoch_gen(blk->vepoch) != c->key.gen - 1)
        return false;
    if ((blk->place == PLACE_STUB) != (blk->stub != 0))
        return false;
    switch ((enum place)blk->place) {
    case PLACE_NONE:
        return blk->kind == RUN_UNKNOWN || (blk->kind == RUN_ZERO && blk->vepoch) || (blk->kind == RUN_NONE && !blk->vepoch);
    case PLACE_JOURNAL:
    case PLACE_STUB:
        return data && blk->kind == RUN_DATA;
    case PLACE_KV:
    case PLACE_FILE:
        return data;
    case PLACE_LENT:
        return data && c->key.gen;
    }
    return false;
}

bool block_is_misread(const struct chunk *c, const struct block *blk)
{
    return !c->key.gen && blk->kind == RUN_DATA && blk->place == PLACE_FILE && !blk->vepoch && blk->vseq == 1;
}

struct block block_as_retained(const struct chunk *c, uint32_t b, bool in_memory)
{
    struct block v = chunk_block_get(c, b);
    uint8_t without_bytes = v.kind == RUN_DATA ? PLACE_JOURNAL : PLACE_NONE; /* The replay supplies them, or a read finds them lost. */

    ASSERT(!c->key.gen && v.vepoch);
    switch (block_source(c, b)) {
    case SOURCE_NONE:
    case SOURCE_MEMORY:
    case SOURCE_INDEX:
        v.place = in_memory ? PLACE_JOURNAL : without_bytes;
        v.kind = in_memory ? RUN_DATA : v.kind;
        return v;
    case SOURCE_OWN_FILE:
        ASSERT(!in_memory);
        v.place = c->file ? PLACE_LENT : without_bytes;
        return v;
    case SOURCE_STRIPE:
        return v;
    case SOURCE_LIVE_FILE:
        break;
    }
    tc_assert_fail("a known place", __FILE__, __LINE__, __func__);
}

struct block block_as_written(struct chunk_block v, bool history, bool in_file)
{
    enum place place = v.kind != RUN_DATA ? PLACE_NONE : !in_file ? PLACE_JOURNAL : history ? PLACE_LENT : PLACE_FILE;

    return (struct block){v.vepoch, v.vseq, v.sum, v.kind, (uint8_t)(v.stub ? PLACE_STUB : place), v.stub};
}

bool block_would_be_lent(const struct block *v)
{
    return v->place == PLACE_LENT;
}

/* ---- transitions ---- */

void block_store(struct chunk_store *cs, struct chunk *c, uint32_t b, struct block v)
{
    struct block *blk = chunk_block_at(cs, c, b);
    uint64_t gained = (uint64_t)block_is_stored(v) - block_is_stored(*blk); /* modulo 2^64 */

    ASSERT(block_is_valid(c, &v));
    if (blk->place != PLACE_NONE && !block_needs_space(v))
        holes_note(cs, c);
    chunk_pend_drop(cs, c, b);
    cs->n_blocks += gained;
    cs->n_stubs += (uint64_t)(v.place == PLACE_STUB) - (blk->place == PLACE_STUB);
    cs->n_older += c->key.gen ? gained : 0;
    *blk = v;
}

void block_clear(struct chunk_store *cs, struct chunk *c, uint32_t b)
{
    ASSERT(b < c->n);
    block_store(cs, c, b, (struct block){0});
}

static bool may_move(enum place from, enum place to)
{
    switch (from) {
    case PLACE_JOURNAL: /* by the merge */
        return to == PLACE_KV || to == PLACE_FILE;
    case PLACE_LENT: /* The merge is about to overwrite bytes that it could not copy. */
        return to == PLACE_NONE;
    case PLACE_NONE:
    case PLACE_KV:
    case PLACE_FILE:
    case PLACE_STUB:
        return false;
    }
    tc_assert_fail("a known place", __FILE__, __LINE__, __func__);
}

void block_move(struct chunk_store *cs, struct chunk *c, uint32_t b, enum place to)
{
    struct block v = chunk_block_get(c, b);

    ASSERT(may_move(v.place, to) && has_bytes(c, b));
    ASSERT(to != PLACE_KV || b < PACKED_BLOCKS);
    ASSERT(to != PLACE_FILE || (c->file && c->file_durable));
    v.place = (uint8_t)to;
    v.kind = to == PLACE_NONE ? RUN_UNKNOWN : v.kind;
    block_store(cs, c, b, v);
}

void block_mark_corrupt(struct chunk_store *cs, struct chunk *c, uint32_t b)
{
    struct block v = chunk_block_get(c, b);

    ASSERT(v.kind == RUN_DATA && !is_pending(c, b));
    v.kind = RUN_UNKNOWN; /* It keeps its version and checksum, so that an older write cannot replace it. */
    if (!has_bytes(c, b) || !TC_RULE(READ_ERROR_PASSES))
        v.place = PLACE_NONE;
    v.stub = 0;
    block_store(cs, c, b, v);
}

void block_revive(struct chunk_store *cs, struct chunk *c, uint32_t b)
{
    struct block v = chunk_block_get(c, b);

    ASSERT(block_is_suspect(c, b));
    v.kind = RUN_DATA;
    block_store(cs, c, b, v);
}

/* ---- invariants ---- */

void chunk_check(const struct chunk *c)
{
    uint32_t pending = 0;

    ASSERT(c->n <= c->cap && c->cap <= BLOCKS_PER_CHUNK);
    for (uint32_t b = 0; b < c->n; b++) {
        ASSERT(block_is_valid(c, &c->blocks[b]));
        ASSERT(!is_pending(c, b) || c->blocks[b].place == PLACE_JOURNAL);
        pending += is_pending(c, b);
    }
    ASSERT(pending == c->n_pend && !c->pend == !c->n_pend);
    ASSERT(c->file || (!c->file_durable && !c->fh && !c->holes));
    ASSERT(!c->direct_n == !(c->direct_bits[0] | c->direct_bits[1] | c->direct_bits[2] | c->direct_bits[3]));
    ASSERT(!c->key.gen || (!c->older && !c->direct_n));
    for (uint32_t i = 1; c->older && i < c->older->n; i++)
        ASSERT(c->older->keys[i - 1] < c->older->keys[i]);
}

void chunk_audit(const struct chunk_store *cs, const struct chunk *c)
{
    if (!cs->opt.audit)
        return;
    chunk_check(c);
    for (uint32_t i = 0; c->older && i < c->older->n; i++) {
        struct chunk_key key = c->key;
        const struct chunk *p;

        key.gen = c->older->keys[i];
        /* NOLINTNEXTLINE(clang-analyzer-core.UndefinedBinaryOperatorResult): the analyzer cannot read a struct as bytes. */
        HASH_FIND(hh, cs->chunks, &key, sizeof key, p); /* Loading it would change the run. */
        if (!p)
            continue;
        chunk_check(p);
        for (uint32_t b = 0; b < p->n; b++)
            ASSERT(!block_is_lent(p, b) || history_is_lent(c, b) || !cs->journal); /* A replay may meet rows that are newer than it. */
    }
}
