/* SPDX-License-Identifier: Apache-2.0 */
/* Implements early_expiry.h with a ring of the most recent notes for each cause. The rings are allocated on first use. */
#include "meta/events/early_expiry.h"

#include "meta/fsm/fsm_int.h"

#define NOTES_MAX 256U /* The leader proposes at most five evictions a second, and reports them twice a minute. */

struct early_ring {
    struct early_expiry notes[NOTES_MAX];
    uint64_t n; /* ever written */
};

void early_expiry_note(struct fsm *f, struct early_expiry what)
{
    struct early_ring *ring;

    if (!what.count || what.cause >= EARLY_CAUSES) /* A newer release may have proposed it. */
        return;
    if (!f->early)
        f->early = tc_calloc(EARLY_CAUSES, sizeof(*f->early));
    ring = &f->early[what.cause];
    what.index = f->index;
    what.time = f->now;
    ring->notes[ring->n++ % NOTES_MAX] = what;
}

struct early_expiry fsm_early_expiry(const struct fsm *f, enum early_cause cause, uint64_t after)
{
    const struct early_ring *ring = f->early ? &f->early[cause] : NULL;
    struct early_expiry sum = {0};

    ASSERT(cause < EARLY_CAUSES);
    if (!ring)
        return sum;
    for (uint64_t i = ring->n - MIN(ring->n, (uint64_t)NOTES_MAX); i < ring->n; i++) {
        struct early_expiry note = ring->notes[i % NOTES_MAX];

        if (note.index <= after)
            continue;
        note.count += sum.count;
        note.bytes += sum.bytes;
        sum = note;
    }
    sum.at_least = ring->n > NOTES_MAX && ring->notes[ring->n % NOTES_MAX].index > after;
    return sum;
}
