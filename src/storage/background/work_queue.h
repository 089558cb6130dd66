/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Chooses the next item of background work: the most urgent one that is due, and among those the one that has been due the longest. An
 * item embeds its place, and its owner puts it in the queue again whenever its priority or its time changes. Each operation takes
 * logarithmic time.
 */
#pragma once

#include "common/base/base.h"

enum { WORK_PRIORITIES = 5 }; /* Lower numbers are more urgent. */

/* Zeroed, it is not in a queue. The members are private. */
struct queue_place {
    uint64_t due, arrival;
    uint32_t slot; /* its index in the heap, plus one */
    uint8_t priority;
};

/* Zeroed, it is empty. */
struct work_queue {
    struct work_heap {
        struct queue_place **places;
        uint32_t n, capacity;
    } heaps[WORK_PRIORITIES];
    uint64_t arrivals;
};

/* Adds or moves the item. If it is already due at this priority, and @due has passed too, it keeps its turn. */
void work_queue_put(struct work_queue *q, struct queue_place *place, unsigned priority, uint64_t due, uint64_t now);
/* Does nothing unless the item is in the queue. */
void work_queue_remove(struct work_queue *q, struct queue_place *place);
/* The item has been copied from @from to @to. The copy takes over its place in the queue, if it has one. */
void work_queue_relocate(struct work_queue *q, struct queue_place *from, struct queue_place *to);
/* These return the next item, of one @priority or of any, or NULL if none is due. The item stays in the queue. */
struct queue_place *work_queue_next_of(const struct work_queue *q, unsigned priority, uint64_t now);
struct queue_place *work_queue_next(const struct work_queue *q, uint64_t now);
/* Returns when the first item is due, or UINT64_MAX if the queue is empty. */
uint64_t work_queue_due(const struct work_queue *q);
void work_queue_fini(struct work_queue *q);

static inline bool work_queue_has(const struct queue_place *place)
{
    return place->slot != 0;
}
