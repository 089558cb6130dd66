/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds a storage node's position in a list by its ID. A pass over the placement table does that for every replica, and a binary search
 * would take most of its time. The index is built for one pass, and does not follow changes of the list.
 */
#pragma once

#include "common/base/base.h"

struct store_index {
    uint32_t n, mask;
    struct store_slot {
        uint64_t store;
        uint32_t position; /* plus one; 0: the slot is empty */
    } *slots;
};

static inline struct store_slot *store_index_slot(const struct store_index *x, uint64_t store)
{
    uint32_t at = (uint32_t)(store * UINT64_C(0x9e3779b97f4a7c15) >> 40) & x->mask;

    while (x->slots[at].position && x->slots[at].store != store)
        at = (at + 1) & x->mask;
    return &x->slots[at];
}

/* Indexes @n distinct IDs, of which the first is at @list and the others follow at intervals of @size bytes. */
static inline struct store_index store_index_of(const void *list, uint32_t n, size_t size)
{
    struct store_index x = {.n = n, .mask = 1};

    while (x.mask < 4 * n)
        x.mask = 2 * x.mask + 1;
    x.slots = tc_calloc((size_t)x.mask + 1, sizeof(*x.slots));
    for (uint32_t i = 0; i < n; i++) {
        const uint64_t store = *(const uint64_t *)((const char *)list + i * size);

        *store_index_slot(&x, store) = (struct store_slot){store, i + 1};
    }
    return x;
}

/* Returns the length of the list if @store is not in it. */
static inline uint32_t store_index_find(const struct store_index *x, uint64_t store)
{
    const uint32_t position = store_index_slot(x, store)->position;

    return position ? position - 1 : x->n;
}

#define STORE_INDEX_OF(list, n) store_index_of((n) ? &(list)->store : NULL, n, sizeof(*(list)))

static inline void store_index_fini(struct store_index *x)
{
    free(x->slots);
}
