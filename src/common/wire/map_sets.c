/* SPDX-License-Identifier: Apache-2.0 */
/* Implements map_sets.h with an open-addressing hash table. */
#include "common/wire/map_sets.h"

#include <string.h>

#include <xxhash.h>

static bool same_sets(const struct map_pg *a, const struct map_pg *b)
{
    return a->n == b->n && a->n_next == b->n_next && !memcmp(a->voters, b->voters, a->n * sizeof(uint64_t)) &&
           !memcmp(a->next, b->next, a->n_next * sizeof(uint64_t)) && replication_equal(a->quorums, b->quorums) &&
           (!a->n_next || replication_equal(a->next_quorums, b->next_quorums));
}

/* The slot that has the group's set, or the free one where it belongs. */
static uint32_t *slot_of(const struct map_sets *sets, const struct map_pg *pg)
{
    uint64_t at = XXH3_64bits_withSeed(pg->next, pg->n_next * sizeof(uint64_t), XXH3_64bits(pg->voters, pg->n * sizeof(uint64_t)));

    for (;; at++) {
        uint32_t *slot = &sets->slots[at & (2 * sets->cap - 1)];

        if (!*slot || same_sets(&sets->items[*slot - 1], pg))
            return slot;
    }
}

static void grow(struct map_sets *sets)
{
    sets->cap = sets->cap ? 2 * sets->cap : 16;
    sets->items = tc_realloc(sets->items, sets->cap * sizeof(*sets->items));
    free(sets->slots);
    sets->slots = tc_calloc(2 * (size_t)sets->cap, sizeof(*sets->slots));
    for (uint32_t i = 0; i < sets->n; i++)
        *slot_of(sets, &sets->items[i]) = i + 1;
}

uint32_t map_sets_number(struct map_sets *sets, const struct map_pg *pg)
{
    uint32_t *slot;

    if (sets->n == sets->cap)
        grow(sets);
    slot = slot_of(sets, pg);
    if (!*slot) {
        sets->items[sets->n] = *pg;
        *slot = ++sets->n;
    }
    return *slot - 1;
}

static struct wire_u64s stores_copy(struct wire_arena *a, const uint64_t *stores, uint32_t n)
{
    struct wire_u64s copy = {wire_arena_alloc(a, (n + 1) * sizeof(*stores)), n};

    ASSERT(copy.items);
    memcpy(copy.items, stores, n * sizeof(*stores));
    return copy;
}

void map_sets_to_msg(const struct map_sets *sets, struct replication target, struct wire_arena *a, struct cluster_map *msg)
{
    msg->sets.n = sets->n;
    msg->sets.items = wire_arena_alloc(a, (sets->n + 1) * sizeof(*msg->sets.items));
    ASSERT(msg->sets.items);
    for (uint32_t i = 0; i < sets->n; i++) {
        const struct map_pg *pg = &sets->items[i];

        msg->sets.items[i] = (struct pg_set){.voters = stores_copy(a, pg->voters, pg->n), .next = stores_copy(a, pg->next, pg->n_next),
                                             .quorums = pg->quorums, .has_quorums = !replication_equal(pg->quorums, target),
                                             .next_quorums = pg->next_quorums,
                                             .has_next_quorums = pg->n_next && !replication_equal(pg->next_quorums, target)};
    }
}

void map_sets_fini(struct map_sets *sets)
{
    free(sets->items);
    free(sets->slots);
}
