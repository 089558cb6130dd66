/* SPDX-License-Identifier: Apache-2.0 */
/* Holds the placement planner to the promise of its table (PROTOCOL 6.14), and finds out which promise the nodes can keep. */
#include "meta/fsm/placement_int.h"

/* Whose replicas and fragments count. */
enum reliance { RELY_ON_ALL, RELY_ON_EXPECTED, RELY_ON_ALIVE };

static uint32_t members_needed(const struct placement_task *t)
{
    return t->parity ? t->n - t->parity : 1;
}

static bool is_relied_on(const struct placement_store *node, enum reliance reliance)
{
    const bool expected = node->role != PLACEMENT_OUT || node->awaited;

    return reliance == RELY_ON_ALL || placement_serves(node) || (reliance == RELY_ON_EXPECTED && expected);
}

/* A node that is new to @g always counts, because its transition cannot end without it. */
static struct survival set_survives(const struct planner *p, const struct map_pg *g, const uint32_t *set, enum reliance reliance)
{
    struct domains members[PG_VOTERS_MAX];
    uint32_t n = 0;

    for (uint32_t i = 0; i < PG_VOTERS_MAX; i++) {
        if (set[i] != NOBODY && (is_relied_on(&p->t->stores[set[i]], reliance) || !map_is_c1(g, p->t->stores[set[i]].store)))
            members[n++] = seat_domains(&p->seats[set[i]]);
    }
    return survival_of(members, n, members_needed(p->t));
}

static void find_seats(const struct planner *p, const uint64_t *stores, uint32_t n, uint32_t out[PG_VOTERS_MAX])
{
    for (uint32_t i = 0; i < PG_VOTERS_MAX; i++)
        out[i] = i < n ? seat_of(p, stores[i]) : NOBODY;
}

/* A member that is down for the moment may or may not come back, so the move must be harmless in both cases. */
bool planner_keeps_promise(const struct planner *p, uint32_t pg, const uint32_t *set)
{
    const struct map_pg *g = &p->t->pgs[pg];
    uint32_t before[PG_VOTERS_MAX], after[PG_VOTERS_MAX];

    if (!TC_RULE(MOVES_KEEP_PROMISE))
        return true;
    find_seats(p, g->voters, g->n, before);
    for (uint32_t i = 0; i < PG_VOTERS_MAX; i++)
        after[i] = i >= p->t->n ? NOBODY : set[i] == NOBODY && !has(set, p->t->n, before[i]) ? before[i] : set[i];
    for (enum reliance r = RELY_ON_EXPECTED; r <= RELY_ON_ALIVE; r++) {
        if (!survival_keeps(set_survives(p, g, after, r), survival_min(p->plan->promised, set_survives(p, g, before, r))))
            return false;
    }
    return true;
}

/* Whether the members that are up can take a stripe, however narrow. */
static bool takes_stripes(const struct planner *p, const uint32_t *set)
{
    struct domains members[PG_VOTERS_MAX];
    uint32_t usable = 0;

    for (uint32_t i = 0; i < p->t->n; i++) {
        if (set[i] != NOBODY && is_relied_on(&p->t->stores[set[i]], RELY_ON_ALIVE)) {
            members[i] = seat_domains(&p->seats[set[i]]);
            usable |= 1U << i;
        }
    }
    return survival_narrow(members, usable, p->t->parity, p->plan->promised) != 0;
}

void planner_survey(const struct planner *p)
{
    const struct placement_task *t = p->t;
    struct placement_plan *plan = p->plan;

    plan->survives = survival_uniform(t->n - members_needed(t));
    plan->offered = placement_limits_survive(p->limits, t->parity);
    for (const struct map_pg *g = t->pgs; g < t->pgs + t->pg_count; g++) {
        uint32_t set[PG_VOTERS_MAX];

        find_seats(p, g->voters, g->n, set);
        if (g->n >= t->n)
            plan->survives = survival_min(plan->survives, set_survives(p, g, set, RELY_ON_ALL));
        plan->blocked = plan->blocked || (t->parity && !takes_stripes(p, set));
        find_seats(p, g->next, g->n_next, set);
        if (g->n_next >= t->n)
            plan->survives = survival_min(plan->survives, set_survives(p, g, set, RELY_ON_ALL));
    }
}

/* ---- What the nodes can keep ---- */

bool *placement_members(const struct placement_task *t)
{
    bool *members = tc_calloc(t->n_stores + 1, sizeof(*members));

    for (const struct map_pg *g = t->pgs; g && g < t->pgs + t->pg_count; g++) {
        for (uint32_t i = 0; i < g->n; i++)
            members[MIN(placement_find(t->stores, t->n_stores, g->voters[i]), t->n_stores)] = true;
    }
    return members;
}

/* Unless @losses is 0, a drained node also counts if it still has replicas, and its drain must let them survive that many losses. */
static struct survival best_of(const struct placement_task *t, const struct placement_seat *seats, const bool *members, bool with_leaving,
                               uint32_t losses)
{
    struct domains *candidates = tc_calloc(t->n_stores + 1, sizeof(*candidates));
    struct survival best;
    uint32_t n = 0;

    for (uint32_t i = 0; i < t->n_stores; i++) {
        const struct placement_store *node = &t->stores[i];
        const bool stays = node->foreign ? members[i] || (!t->parity && node->stocked) : node->role != PLACEMENT_OUT || node->lost;
        const bool leaves = t->parity ? members[i] && placement_serves(node) : !node->foreign && !node->gone;
        const bool waits = losses && node->drain_keeps >= losses && (members[i] || node->stocked);

        if (stays || waits || (with_leaving && leaves))
            candidates[n++] = seat_domains(&seats[i]);
    }
    best = survival_best(candidates, n, t->n, members_needed(t));
    free(candidates);
    if (!t->parity) /* The planner does not separate the replicas on one machine by their devices. */
        best.disks = best.machines;
    return best;
}

struct survival placement_best(const struct placement_task *t, const struct placement_seat *seats, const bool *members, bool with_leaving)
{
    return best_of(t, seats, members, with_leaving, 0);
}

/* A drain was judged by the nodes of that time. One of those may since have been replaced by a disk that this table cannot use. */
struct survival placement_promise(const struct placement_task *t, const struct placement_seat *seats, const bool *members)
{
    struct survival promised = placement_best(t, seats, members, false);

    for (uint32_t losses = 1; losses < t->n; losses++) {
        if (!survival_keeps(promised, survival_uniform(losses)))
            promised = survival_max(promised, survival_min(best_of(t, seats, members, false, losses), survival_uniform(losses)));
    }
    return promised;
}
