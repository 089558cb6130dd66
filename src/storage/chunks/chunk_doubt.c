/* SPDX-License-Identifier: Apache-2.0 */
/* Implements chunk_doubt.h, and the start of a doubt. chunk_history.c lowers the bounds and applies them to reads. */
#include "storage/chunks/chunk_doubt.h"

uint32_t doubt_bound(const struct chunk_history *o, uint32_t b)
{
    return o->bounds ? o->bounds[b] : DOUBT_UNBOUNDED;
}

void doubt_set_bound(struct chunk_history *o, uint32_t b, uint32_t bound)
{
    ASSERT(o->doubt && b < BLOCKS_PER_CHUNK);
    if (!o->bounds) {
        o->bounds = tc_malloc(BLOCKS_PER_CHUNK * sizeof(*o->bounds));
        for (uint32_t i = 0; i < BLOCKS_PER_CHUNK; i++)
            o->bounds[i] = DOUBT_UNBOUNDED;
    }
    o->bounds[b] = bound;
}

void doubt_end(struct chunk_history *o)
{
    o->doubt = false;
    free(TAKE(o->bounds));
}

static uint64_t bound_pack(uint32_t first, uint32_t end, uint32_t bound)
{
    return (uint64_t)bound << 32 | end << 16 | first;
}

uint32_t history_bound_pack(const uint32_t *bounds, uint32_t first, uint64_t *ret_packed)
{
    uint32_t end = first + 1;

    while (end < BLOCKS_PER_CHUNK && bounds[end] == bounds[first])
        end++;
    *ret_packed = bound_pack(first, end, bounds[first]);
    return end;
}

struct bound_range {
    uint32_t first, end, bound;
};

/* A number that makes no sense stands for a doubt about everything. */
static struct bound_range bound_unpack(uint64_t packed)
{
    struct bound_range r = {(uint16_t)packed, (uint16_t)(packed >> 16), (uint32_t)(packed >> 32)};

    return r.first < r.end && r.end <= BLOCKS_PER_CHUNK ? r : (struct bound_range){0, BLOCKS_PER_CHUNK, DOUBT_UNBOUNDED};
}

void history_bound_decode(struct chunk *c, uint64_t packed)
{
    struct bound_range r = bound_unpack(packed);

    for (uint32_t b = r.first; b < r.end && c->older && c->older->doubt; b++)
        doubt_set_bound(c->older, b, r.bound);
}

/* An earlier release deletes a corrupt history row without rewriting the live row of a chunk that is in doubt already. */
int history_bounds_check(struct chunk_store *cs, struct chunk *c)
{
    struct chunk_history *o = c->older;
    struct chunk_key key = c->key;

    for (uint32_t i = 0; o && o->bounds && i < o->n; i++) {
        uint8_t bytes[CHUNK_KEY_BYTES];
        struct kv_value v = {0};
        int r;

        key.gen = o->keys[i];
        chunk_key_put(bytes, 'c', &key);
        r = kv_get(cs->kv, slice_of(bytes, sizeof bytes), &v);
        kv_value_free(&v);
        if (r == -TC_E_NOENT)
            history_doubt(cs, c);
        else if (r < 0)
            return cs_kv_trouble(cs, r);
    }
    return 0;
}

void history_doubt(struct chunk_store *cs, struct chunk *c)
{
    if (history_of(c)->doubt && !c->older->bounds)
        return;
    c->older->doubt = true;
    free(TAKE(c->older->bounds));
    cs->older_used = true;
    chunk_mark_dirty(cs, c);
    cs_damaged(cs, &c->key);
}

void history_doubt_block(struct chunk_store *cs, struct chunk *c, uint32_t b)
{
    (void)history_doubt_range(cs, c, bound_pack(b, b + 1, DOUBT_UNBOUNDED));
}

/* This never lowers a bound, because a replay may find a row that knows of a later loss. */
bool history_doubt_range(struct chunk_store *cs, struct chunk *c, uint64_t packed)
{
    struct bound_range r = bound_unpack(packed);
    bool changed = !history_of(c)->doubt;

    if (changed) {
        history_doubt(cs, c);
        for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++)
            doubt_set_bound(c->older, b, 0);
    }
    for (uint32_t b = r.first; b < r.end; b++) {
        if (r.bound <= doubt_bound(c->older, b))
            continue;
        doubt_set_bound(c->older, b, r.bound);
        chunk_mark_dirty(cs, c);
        changed = true;
    }
    return changed;
}
