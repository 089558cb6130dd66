/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The work budget, which bounds every step of an event loop by what it touches instead of by what it returns.
 *
 * A *step* is one callback of the loop. The key-value store counts the rows, tombstones and iterators that the calling thread touches,
 * and other code counts the placement groups and other items that it visits in memory. Each kind has a weight, and one unit of work is
 * roughly a quarter of a microsecond.
 *
 * Any loop whose length depends on the size of the cluster takes a budget, stops when that is used up, and leaves a cursor from which a
 * later step continues. Requests and background tasks use work_budget(), which measures. What it measures depends on caches and on
 * compactions, so it differs between servers and must never decide the outcome of a log entry. Entries use work_budget_exact() instead.
 */
#pragma once

#include "common/base/base.h"

enum work_kind {
    WORK_ROWS,       /* read or written */
    WORK_TOMBSTONES, /* deleted or overwritten rows that an iterator passed over */
    WORK_ITERATORS,  /* opened or repositioned */
    WORK_GROUPS,     /* placement groups */
    WORK_ITEMS,      /* anything else that is visited in memory */
    WORK_KINDS,
};

enum {
    WORK_ROW_UNITS = 8,
    WORK_ITERATOR_UNITS = 24,
    WORK_BUDGET = 16384,             /* for one page, entry or slice of a background task: about 4 ms */
    WORK_STEP_MAX = 8 * WORK_BUDGET, /* A step may do several of those, and finish the item in hand. Tests fail above this. */
};

struct work {
    uint64_t n[WORK_KINDS];
};

void work_count(enum work_kind kind, uint64_t n);
uint64_t work_units(const struct work *w);
/* The units that this thread has counted since it started. */
uint64_t work_done(void);

/* ---- Budgets ---- */

struct work_budget {
    bool exact;
    uint64_t start; /* work_done() at the beginning */
    uint64_t surcharges; /* their sum at the beginning */
    uint64_t spent; /* by work_spend() */
};

/* A budget that everything counted from now on is charged to. It is valid only during the current step. */
struct work_budget work_budget(void);
/* A budget that only work_spend() is charged to, so that it ends at the same point on every server. */
struct work_budget work_budget_exact(void);
/* Charges @n of @kind to the exact budget @b. A measuring budget ignores this, because the work is counted where it is done. */
void work_spend(struct work_budget *b, enum work_kind kind, uint64_t n);
bool work_left(const struct work_budget *b);
/* The same without surcharges, for a search that gives up instead of continuing, and whose result should not depend on the cache. */
bool work_left_nominal(const struct work_budget *b);

/*
 * Charges the measuring budgets for blocks of table files. These make a row of a large or cold database up to fifty times as expensive as
 * one in memory. They do not count towards WORK_STEP_MAX, because a log entry must not take them into account.
 */
void work_surcharge(uint64_t blocks_cached, uint64_t blocks_read);

/* ---- Steps, for the implementations of env and for tests ---- */

void work_step_begin(void);
/* Returns what the step has touched. With work_strict(), a step above WORK_STEP_MAX aborts the process. */
struct work work_step_end(void);
/* What the running step has touched so far. */
struct work work_step(void);
void work_strict(bool on);
/* Returns the largest step of this thread since the previous call. */
struct work work_peak_take(void);
