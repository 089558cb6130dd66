/* SPDX-License-Identifier: Apache-2.0 */
/* Makes a first table. Each place of each group goes to the least loaded node among those that overlap least with the group so far. */
#include "meta/fsm/placement_int.h"

uint32_t placement_overlap(const struct placement_store *a, const struct placement_store *b)
{
    const unsigned levels = sites_shared(placement_site(a), placement_site(b));

    return levels > DOMAIN_MACHINE ? PLACEMENT_SAME_MACHINE : levels > DOMAIN_ZONE ? PLACEMENT_SAME_ZONE : 0;
}

uint64_t placement_weight(uint64_t capacity)
{
    return MAX(MIN(capacity >> 20, UINT32_MAX), 1u);
}

/* The member that leads fewest groups takes the first place. */
static void rotate(uint32_t *firsts, uint32_t *taken, uint32_t n)
{
    uint32_t first = 0, t;

    for (uint32_t i = 1; i < n; i++) {
        if (firsts[taken[i]] < firsts[taken[first]])
            first = i;
    }
    t = taken[0];
    taken[0] = taken[first];
    taken[first] = t;
    firsts[taken[0]]++;
}

int placement_compute(const struct placement_task *t, uint64_t *ret_voters)
{
    struct planner p = {.t = t};
    uint32_t *firsts, taken[PG_VOTERS_MAX];

    if (t->n == 0 || t->n > PG_VOTERS_MAX || t->n_stores < t->n)
        return -TC_E_INVAL;
    p.seats = placement_holder_seats(t, &p.limits, NULL);
    firsts = tc_calloc(t->n_stores, sizeof(*firsts));
    for (uint32_t pg = 0; pg < t->pg_count; pg++) {
        for (uint32_t i = 0; i < PG_VOTERS_MAX; i++)
            taken[i] = NOBODY;
        for (uint32_t i = 0; i < t->n; i++) {
            taken[i] = planner_pick_among(&p, ANY_ROLE, taken, i);
            p.seats[taken[i]].groups++;
        }
        rotate(firsts, taken, t->n);
        for (uint32_t i = 0; i < t->n; i++)
            ret_voters[(size_t)pg * t->n + i] = t->stores[taken[i]].store;
    }
    free(firsts);
    free(p.seats);
    return 0;
}
