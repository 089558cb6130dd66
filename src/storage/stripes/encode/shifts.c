/* SPDX-License-Identifier: Apache-2.0 */
/* Implements shifts.h. */
#include "storage/stripes/encode/shifts.h"

#include "common/base/block_checksum.h"
#include "common/wire/classes.h"
#include "storage/stripes/stripes.h"

#define SHIFT_NS (500 * NS_PER_MS)
#define TEST_SHIFT_NS (10 * NS_PER_MS)
#define START_DIVISOR 3 /* Requests start in this first part of a shift, so that they end within it. */

static uint64_t shift_ns(const struct storage_server *s)
{
    return s->cfg.tiny_stripes ? TEST_SHIFT_NS : SHIFT_NS;
}

static uint64_t zone_key(const struct map_store *node)
{
    return node->zone[0] ? bytes_sum(node->zone, strlen(node->zone)) : node->store;
}

static uint32_t find_zone(const struct shifts *shifts, uint64_t key)
{
    uint32_t i = 0;

    while (i < shifts->n && shifts->zones[i] != key)
        i++;
    return i;
}

static uint32_t shift_of(const struct storage_server *s, uint64_t store)
{
    const struct shifts *shifts = &s->stripes->shifts;
    const struct map_store *node = map_store(s->map, store);
    const uint64_t key = node ? zone_key(node) : store;
    const uint32_t i = find_zone(shifts, key);

    return i < shifts->n ? i : (uint32_t)(key % shifts->n);
}

void shifts_map_changed(struct storage_server *s)
{
    struct shifts *shifts = &s->stripes->shifts;
    const struct map *m = s->map;

    shifts->n = 0;
    for (uint32_t i = 0; i < m->n_stores && shifts->n < SHIFTS_MAX && layout_count(m->classes) && m->w < m->n; i++) {
        const uint64_t key = zone_key(&m->stores[i]);

        if (m->stores[i].state != STORE_REPLACED && find_zone(shifts, key) == shifts->n)
            shifts->zones[shifts->n++] = key;
    }
    if (shifts->n < m->n) /* Some zone has two replicas of each chunk. */
        shifts->n = 0;
    shifts->own = shifts->n ? shift_of(s, s->id.store) : 0;
}

/* Returns how long before @now that @shift last began. */
static uint64_t since_start(const struct storage_server *s, uint32_t shift, uint64_t now)
{
    const uint64_t cycle = s->stripes->shifts.n * shift_ns(s);

    return (s->time_off + now + cycle - shift * shift_ns(s)) % cycle;
}

uint32_t shift_await(struct fiber *f, struct storage_server *s, const uint64_t *stores, uint32_t left)
{
    const struct shifts *shifts = &s->stripes->shifts;
    const uint64_t now = env_now(s->env);
    uint64_t shortest = UINT64_MAX;
    uint32_t next = 0;

    if (!shifts->n || !left || now < shifts->suspended_until)
        return left;
    for (; left; left &= left - 1) {
        const int i = __builtin_ctz(left);
        const uint64_t since = since_start(s, shift_of(s, stores[i]), now);
        const uint64_t wait = since < shift_ns(s) / START_DIVISOR ? 0 : (shifts->n * shift_ns(s)) - since;

        if (wait <= shortest) {
            next = (wait == shortest ? next : 0) | 1U << i;
            shortest = wait;
        }
    }
    (void)fiber_sleep_until(f, now + shortest);
    return next;
}

bool shift_is_own(const struct storage_server *s)
{
    const struct shifts *shifts = &s->stripes->shifts;

    return shifts->n && since_start(s, shifts->own, env_now(s->env)) < shift_ns(s);
}
