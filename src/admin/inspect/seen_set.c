/* SPDX-License-Identifier: Apache-2.0 */
/* Implements seen_set.h as a hash table with linear probing. */
#include "admin/inspect/seen_set.h"

#include <stdlib.h>
#include <xxhash.h>

#define CAPACITY_MIN 256U

uint64_t seen_hash(uint64_t seed, const void *data, size_t len)
{
    const uint64_t hash = XXH3_64bits_withSeed(data, len, seed);

    return hash ? hash : 1;
}

/* Returns the slot that has @key, or else the free one that it would get. */
static uint64_t *slot_of(const struct seen_set *s, uint64_t key)
{
    size_t at = key & (s->capacity - 1);

    while (s->slots[at] && s->slots[at] != key)
        at = (at + 1) & (s->capacity - 1);
    return &s->slots[at];
}

static void grow(struct seen_set *s)
{
    const struct seen_set old = *s;

    s->capacity = MAX(2 * old.capacity, (size_t)CAPACITY_MIN);
    s->slots = tc_calloc(s->capacity, sizeof(*s->slots));
    for (size_t i = 0; i < old.capacity; i++) {
        if (old.slots[i])
            *slot_of(s, old.slots[i]) = old.slots[i];
    }
    free(old.slots);
}

bool seen_has(const struct seen_set *s, uint64_t key)
{
    return s->n && *slot_of(s, key);
}

bool seen_add(struct seen_set *s, uint64_t key)
{
    ASSERT(key);
    if (seen_has(s, key))
        return false;
    if (s->n >= s->capacity / 4 * 3)
        grow(s);
    *slot_of(s, key) = key;
    s->n++;
    return true;
}

void seen_clear(struct seen_set *s)
{
    free(s->slots);
    *s = (struct seen_set){0};
}
