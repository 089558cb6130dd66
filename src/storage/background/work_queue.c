/* SPDX-License-Identifier: Apache-2.0 */
/* Implements work_queue.h with a binary heap for each priority. */
#include "storage/background/work_queue.h"

#include <stdlib.h>

static bool precedes(const struct queue_place *a, const struct queue_place *b)
{
    return a->due != b->due ? a->due < b->due : a->arrival < b->arrival;
}

static void store(struct work_heap *h, uint32_t index, struct queue_place *place)
{
    h->places[index] = place;
    place->slot = index + 1;
}

/* Fills the hole at @index with @place, and restores the order of the heap. */
static void settle(struct work_heap *h, uint32_t index, struct queue_place *place)
{
    for (; index > 0 && precedes(place, h->places[(index - 1) / 2]); index = (index - 1) / 2)
        store(h, index, h->places[(index - 1) / 2]);
    for (uint32_t child = 2 * index + 1; child < h->n; child = 2 * index + 1) {
        child += child + 1 < h->n && precedes(h->places[child + 1], h->places[child]);
        if (!precedes(h->places[child], place))
            break;
        store(h, index, h->places[child]);
        index = child;
    }
    store(h, index, place);
}

void work_queue_remove(struct work_queue *q, struct queue_place *place)
{
    struct work_heap *h = &q->heaps[place->priority];

    if (!work_queue_has(place))
        return;
    ASSERT(place->slot <= h->n && h->places[place->slot - 1] == place);
    if (place->slot <= --h->n)
        settle(h, place->slot - 1, h->places[h->n]);
    place->slot = 0;
}

void work_queue_put(struct work_queue *q, struct queue_place *place, unsigned priority, uint64_t due, uint64_t now)
{
    struct work_heap *h;

    ASSERT(priority < WORK_PRIORITIES);
    due = MAX(due, now);
    if (work_queue_has(place) && place->priority == priority && MAX(place->due, now) == due)
        return;
    work_queue_remove(q, place);
    *place = (struct queue_place){.due = due, .arrival = q->arrivals++, .priority = (uint8_t)priority};
    h = &q->heaps[priority];
    if (h->n == h->capacity) {
        h->capacity = MAX(2 * h->capacity, 16U);
        h->places = (struct queue_place **)tc_realloc((void *)h->places, h->capacity * sizeof(*h->places));
    }
    h->n++;
    settle(h, h->n - 1, place);
}

void work_queue_relocate(struct work_queue *q, struct queue_place *from, struct queue_place *to)
{
    struct work_heap *h = &q->heaps[from->priority];

    *to = *from;
    if (!work_queue_has(from))
        return;
    ASSERT(h->places[from->slot - 1] == from);
    h->places[from->slot - 1] = to;
    from->slot = 0;
}

struct queue_place *work_queue_next_of(const struct work_queue *q, unsigned priority, uint64_t now)
{
    const struct work_heap *h = &q->heaps[priority];

    return h->n && h->places[0]->due <= now ? h->places[0] : NULL;
}

struct queue_place *work_queue_next(const struct work_queue *q, uint64_t now)
{
    struct queue_place *next = NULL;

    for (unsigned priority = 0; priority < WORK_PRIORITIES && !next; priority++)
        next = work_queue_next_of(q, priority, now);
    return next;
}

uint64_t work_queue_due(const struct work_queue *q)
{
    uint64_t due = UINT64_MAX;

    for (const struct work_heap *h = q->heaps; h < q->heaps + WORK_PRIORITIES; h++)
        due = h->n ? MIN(due, h->places[0]->due) : due;
    return due;
}

void work_queue_fini(struct work_queue *q)
{
    for (struct work_heap *h = q->heaps; h < q->heaps + WORK_PRIORITIES; h++)
        free((void *)h->places);
    *q = (struct work_queue){0};
}
