/* SPDX-License-Identifier: Apache-2.0 */
/* Implements work.h. The counters belong to the thread, so disk jobs on worker threads are not charged to the loop. */
#include "common/base/work.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    BLOCK_CACHED_UNITS = 6,
    BLOCK_READ_UNITS = 128,
    WORK_GUARANTEED = WORK_BUDGET / 32, /* whatever the surcharges are, so that a page makes progress even if nothing stays cached */
};

static const uint8_t weights[WORK_KINDS] = {
    [WORK_ROWS] = WORK_ROW_UNITS, [WORK_TOMBSTONES] = 1, [WORK_ITERATORS] = WORK_ITERATOR_UNITS, [WORK_GROUPS] = 1, [WORK_ITEMS] = 1};

static _Thread_local struct {
    uint64_t done, surcharges;
    struct work step, peak;
} counted;
static bool strict;

uint64_t work_units(const struct work *w)
{
    uint64_t units = 0;

    for (size_t i = 0; i < WORK_KINDS; i++)
        units += w->n[i] * weights[i];
    return units;
}

void work_count(enum work_kind kind, uint64_t n)
{
    counted.step.n[kind] += n;
    counted.done += n * weights[kind];
}

uint64_t work_done(void)
{
    return counted.done;
}

struct work_budget work_budget(void)
{
    return (struct work_budget){.start = counted.done, .surcharges = counted.surcharges};
}

struct work_budget work_budget_exact(void)
{
    return (struct work_budget){.exact = true};
}

void work_spend(struct work_budget *b, enum work_kind kind, uint64_t n)
{
    b->spent += n * weights[kind];
}

bool work_left_nominal(const struct work_budget *b)
{
    return (b->exact ? b->spent : counted.done - b->start) < WORK_BUDGET;
}

bool work_left(const struct work_budget *b)
{
    uint64_t done = counted.done - b->start;

    return b->exact || done < WORK_GUARANTEED ? work_left_nominal(b) : done + counted.surcharges - b->surcharges < WORK_BUDGET;
}

void work_surcharge(uint64_t blocks_cached, uint64_t blocks_read)
{
    counted.surcharges += blocks_cached * BLOCK_CACHED_UNITS + blocks_read * BLOCK_READ_UNITS;
}

void work_step_begin(void)
{
    counted.step = (struct work){0};
}

struct work work_step_end(void)
{
    const struct work w = counted.step;
    uint64_t units = work_units(&w);

    if (units > work_units(&counted.peak))
        counted.peak = w;
    if (strict && units > WORK_STEP_MAX) {
        (void)fprintf(stderr,
                      "a step exceeded the work budget: rows=%" PRIu64 " tombstones=%" PRIu64 " iterators=%" PRIu64 " groups=%" PRIu64
                      " items=%" PRIu64 "\n",
                      w.n[WORK_ROWS], w.n[WORK_TOMBSTONES], w.n[WORK_ITERATORS], w.n[WORK_GROUPS], w.n[WORK_ITEMS]);
        ASSERT(units <= WORK_STEP_MAX);
    }
    return w;
}

struct work work_step(void)
{
    return counted.step;
}

void work_strict(bool on)
{
    strict = on;
}

struct work work_peak_take(void)
{
    const struct work peak = counted.peak;

    counted.peak = (struct work){0};
    return peak;
}
