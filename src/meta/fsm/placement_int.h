/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The working state and helpers that the files of the placement planner share (see placement.h). The planner decides which storage nodes
 * hold the replicas of each placement group. A *seat* is the index of a storage node, a *set* has the seats of one group, and a *place* is
 * a position in a set.
 */
#pragma once

#include "common/base/test_rules.h"
#include "meta/fsm/placement.h"

#define NOBODY UINT32_MAX
#define ANY_ROLE UINT32_MAX

struct planner {
    const struct placement_task *t;
    struct placement_plan *plan;
    struct placement_seat *seats;
    struct placement_limits limits;
    uint32_t *target; /* n seats for each group, or NOBODY for a vacant place */
    uint8_t *busy;    /* for each group: it is in transition, or this call has moved it */
    uint32_t budget;  /* how many more paced transitions may start */
};

/* Returns the best live seat for @place of @set, or NOBODY. */
uint32_t planner_pick(const struct planner *p, const uint32_t *set, uint32_t place);
/* The same among the seats with @role, which is an enum placement_role or ANY_ROLE. */
uint32_t planner_pick_among(const struct planner *p, uint32_t role, const uint32_t *set, uint32_t place);
/* Adds a transition to @set to the plan, or cancels the group's transition if @set is NULL. */
void planner_move(struct planner *p, uint32_t pg, enum placement_reason why, const uint32_t *set);
/* Spends the budget on separating replicas that share a zone, and then on bringing each seat to its share. */
void planner_balance(struct planner *p);
/* Whether the group may move to @set. A vacant place counts as keeping its present member. */
bool planner_keeps_promise(const struct planner *p, uint32_t pg, const uint32_t *set);
/* Adds to the plan what its table survives. */
void planner_survey(const struct planner *p);

static inline uint32_t seat_of(const struct planner *p, uint64_t store)
{
    return placement_find(p->t->stores, p->t->n_stores, store);
}

static inline enum placement_role role_of(const struct planner *p, uint32_t seat)
{
    return seat == NOBODY ? PLACEMENT_OUT : p->t->stores[seat].role;
}

static inline bool has(const uint32_t *set, uint32_t n, uint32_t seat)
{
    for (uint32_t i = 0; i < n; i++) {
        if (set[i] == seat)
            return true;
    }
    return false;
}

/* As placement_overlap(), without comparing strings. */
static inline uint32_t overlap(const struct planner *p, uint32_t a, uint32_t b)
{
    if (a == NOBODY || b == NOBODY || a == b || p->seats[a].zone != p->seats[b].zone)
        return 0;
    return p->seats[a].machine == p->seats[b].machine ? PLACEMENT_SAME_MACHINE : PLACEMENT_SAME_ZONE;
}

/* By how much one more member would exceed @limit. */
static inline uint32_t excess(uint32_t members, uint32_t limit)
{
    return members < limit ? 0 : members + 1 - limit;
}

/*
 * How much @seat overlaps with @set, except for place @but; 0 if none of them is in its zone. In a holder group, only what exceeds the
 * limits counts, and a zone whose loss would lose data outweighs everything else.
 */
static inline uint32_t shared(const struct planner *p, const uint32_t *set, uint32_t but, uint32_t seat)
{
    uint32_t n = 0, on_disk = 0, on_machine, in_zone, cost;

    for (uint32_t i = 0; i < p->t->n; i++)
        n += i != but ? overlap(p, set[i], seat) : 0;
    if (!n || !p->limits.zone)
        return n;
    on_machine = n / PLACEMENT_SAME_MACHINE;
    in_zone = on_machine + n % PLACEMENT_SAME_MACHINE;
    for (uint32_t i = 0; on_machine && i < p->t->n; i++)
        on_disk += i != but && set[i] != NOBODY && set[i] != seat && p->seats[set[i]].disk == p->seats[seat].disk;
    cost = excess(in_zone, p->t->parity) * PLACEMENT_SAME_MACHINE + excess(on_disk, p->limits.disk);
    cost = cost * PLACEMENT_SAME_MACHINE + excess(on_machine, p->limits.machine);
    return cost * PLACEMENT_SAME_MACHINE + excess(in_zone, p->limits.zone);
}

/* Whether @a would be less loaded than @b after taking one more group. */
static inline bool better(const struct planner *p, uint32_t a, uint32_t b)
{
    const struct placement_seat *x = &p->seats[a], *y = &p->seats[b];

    return (x->groups + 1) * y->share < (y->groups + 1) * x->share;
}
