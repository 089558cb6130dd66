/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rebalancing in the placement planner: it chooses placement groups to move between storage nodes, a limited number at a time, when no
 * group needs repair. It first separates replicas that share a zone, and then evens out the load. The cluster is full when its most loaded
 * node is, so the most loaded node gives up groups first. A node's load is its number of groups divided by its *share*, the fraction of the
 * groups that it should hold (placement_shares.c). A group is preferably moved to a node that has held it before. In the code, a *seat* is
 * the index of a node (placement_int.h).
 */
#include "meta/fsm/placement_int.h"

#define TOLERANCE (1 + 1.0 / 64) /* Two loads may differ by this factor before a group moves. */


static bool can_give(const struct planner *p, uint32_t seat)
{
    return role_of(p, seat) == PLACEMENT_LIVE || role_of(p, seat) == PLACEMENT_FULL;
}

static bool may_shift(const struct planner *p, uint32_t pg, uint32_t place, uint32_t seat)
{
    uint32_t to[PG_VOTERS_MAX];

    memcpy(to, &p->target[(size_t)pg * p->t->n], p->t->n * sizeof(*to));
    to[place] = seat;
    return planner_keeps_promise(p, pg, to);
}

static void shift(struct planner *p, uint32_t pg, uint32_t place, uint32_t seat)
{
    uint32_t *to = &p->target[(size_t)pg * p->t->n];

    p->seats[to[place]].groups--;
    p->seats[seat].groups++;
    to[place] = seat;
    planner_move(p, pg, PLACEMENT_BALANCE, to);
    p->budget--;
}

/* If a group has two replicas in one zone and a better node exists, moves the replica that overlaps most, or else the fuller node's. */
static void zone_mend(struct planner *p, uint32_t pg)
{
    uint32_t *to = &p->target[(size_t)pg * p->t->n], worst = NOBODY, seat;

    for (uint32_t i = 0; i < p->t->n; i++) {
        if (role_of(p, to[i]) == PLACEMENT_OUT)
            return;
        if (!shared(p, to, i, to[i]) || !can_give(p, to[i]))
            continue;
        if (worst == NOBODY || shared(p, to, i, to[i]) > shared(p, to, worst, to[worst]) ||
            (shared(p, to, i, to[i]) == shared(p, to, worst, to[worst]) && better(p, to[worst], to[i])))
            worst = i;
    }
    if (worst == NOBODY)
        return;
    seat = planner_pick(p, to, worst);
    if (seat == NOBODY || shared(p, to, worst, seat) >= shared(p, to, worst, to[worst]) || !may_shift(p, pg, worst, seat))
        return;
    if (p->budget)
        shift(p, pg, worst, seat);
    else
        p->plan->waiting++;
}

/*
 * The planner runs on the leader's event loop, so it must not search the whole table for every move. Each seat has an ascending list of
 * the groups that it holds, and another of those that it held before. A group that cannot move between two seats does not become able
 * to within one call, so each pair of seats continues its search where it stopped.
 */
struct group_list {
    uint32_t *pgs;
    uint32_t n;
};

struct search {
    struct group_list *held, *former; /* for each seat */
    struct cursor {
        uint32_t held, former;
    } *cursors; /* for each pair of seats */
};

static void list_append(struct group_list *lists, uint32_t seat, uint32_t pg)
{
    struct group_list *l = seat == NOBODY ? NULL : &lists[seat];

    if (!l)
        return;
    if ((l->n & (l->n + 1)) == 0)
        l->pgs = tc_realloc(l->pgs, 2 * ((size_t)l->n + 1) * sizeof(*l->pgs));
    l->pgs[l->n++] = pg;
}

static void search_init(struct search *s, const struct planner *p)
{
    const struct placement_task *t = p->t;

    s->held = tc_calloc(t->n_stores, sizeof(*s->held));
    s->former = tc_calloc(t->n_stores, sizeof(*s->former));
    s->cursors = tc_calloc((size_t)t->n_stores * t->n_stores, sizeof(*s->cursors));
    for (uint32_t pg = 0; pg < t->pg_count; pg++) {
        for (uint32_t i = 0; i < t->n; i++)
            list_append(s->held, p->target[(size_t)pg * t->n + i], pg);
        if (t->former && t->former[pg])
            list_append(s->former, seat_of(p, t->former[pg]), pg);
    }
}

static void search_fini(struct search *s, uint32_t n_stores)
{
    for (uint32_t i = 0; s->held && i < n_stores; i++) {
        free(s->held[i].pgs);
        free(s->former[i].pgs);
    }
    free(s->held);
    free(s->former);
    free(s->cursors);
}

/* Moves the next group of @list that can go from one seat to the other without making its zones worse. */
static bool shift_next(struct planner *p, const struct group_list *list, uint32_t *cursor, uint32_t from, uint32_t seat)
{
    while (*cursor < list->n) {
        uint32_t pg = list->pgs[(*cursor)++], place = 0;
        const uint32_t *to = &p->target[(size_t)pg * p->t->n];

        if (p->busy[pg] || has(to, p->t->n, seat))
            continue;
        while (place < p->t->n && to[place] != from)
            place++;
        if (place < p->t->n && shared(p, to, place, seat) <= shared(p, to, place, from) && may_shift(p, pg, place, seat)) {
            shift(p, pg, place, seat);
            return true;
        }
    }
    return false;
}

/* A group whose chunks are still on @seat is preferred. */
static bool shift_one(struct planner *p, struct search *s, uint32_t from, uint32_t seat)
{
    struct cursor *c;

    if (!s->held)
        search_init(s, p);
    c = &s->cursors[(size_t)from * p->t->n_stores + seat];
    return shift_next(p, &s->former[seat], &c->former, from, seat) || shift_next(p, &s->held[from], &c->held, from, seat);
}

static double load(const struct planner *p, uint32_t seat, uint32_t more_groups)
{
    return (p->seats[seat].groups + more_groups) / p->seats[seat].share;
}

static uint32_t most_loaded(const struct planner *p, const bool *done)
{
    uint32_t best = NOBODY;

    for (uint32_t i = 0; i < p->t->n_stores; i++) {
        if (can_give(p, i) && !done[i] && (best == NOBODY || load(p, i, 0) > load(p, best, 0)))
            best = i;
    }
    return best;
}

/* Puts the least loaded seats first. A move displaces only two of them, so an insertion sort takes linear time. */
static void sort_takers(const struct planner *p, uint32_t *takers, uint32_t n)
{
    for (uint32_t i = 1; i < n; i++) {
        uint32_t seat = takers[i], at = i;

        for (; at > 0 && better(p, seat, takers[at - 1]); at--)
            takers[at] = takers[at - 1];
        takers[at] = seat;
    }
}

static bool is_worth_moving(const struct planner *p, uint32_t from, uint32_t to)
{
    return load(p, to, 1) * TOLERANCE < load(p, from, 0);
}

static uint32_t groups_lacking(const struct planner *p)
{
    uint32_t sum = 0;

    for (uint32_t i = 0; i < p->t->n_stores; i++) {
        uint32_t quota = (uint32_t)(p->seats[i].share * p->t->pg_count);

        sum += role_of(p, i) == PLACEMENT_LIVE ? quota - MIN(quota, p->seats[i].groups) : 0;
    }
    return sum;
}

void planner_balance(struct planner *p)
{
    bool *done = tc_calloc(p->t->n_stores + 1, sizeof(*done));
    uint32_t *takers = tc_calloc(p->t->n_stores + 1, sizeof(*takers)), n_takers = 0;
    struct search search = {0};

    for (uint32_t pg = 0; pg < p->t->pg_count; pg++) {
        if (!p->busy[pg])
            zone_mend(p, pg);
    }
    for (uint32_t i = 0; i < p->t->n_stores; i++) {
        if (role_of(p, i) == PLACEMENT_LIVE)
            takers[n_takers++] = i;
    }
    for (uint32_t from; n_takers && (from = most_loaded(p, done)) != NOBODY;) {
        sort_takers(p, takers, n_takers);
        if (!is_worth_moving(p, from, takers[0]))
            break;
        if (!p->budget) {
            p->plan->waiting += groups_lacking(p);
            break;
        }
        done[from] = true;
        for (uint32_t i = 0; done[from] && i < n_takers && is_worth_moving(p, from, takers[i]); i++)
            done[from] = !shift_one(p, &search, from, takers[i]);
    }
    search_fini(&search, p->t->n_stores);
    free(takers);
    free(done);
}
