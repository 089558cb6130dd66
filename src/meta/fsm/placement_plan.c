/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The planner: from where groups are to where they should be, a step at a time (placement.h).
 *
 * It looks at everything anew at each call and remembers nothing: a store that died, came back or was drained
 * meanwhile changes what the next call says. @target is where each group goes if all that is under way and planned
 * here is done; loads are counted there.
 */
#include "meta/fsm/placement.h"

#include <string.h>

#define SCALE 1000   /* of shares */
#define SLACK_DIV 64 /* shares may differ by this part before anything moves for it */
#define NOBODY UINT32_MAX

struct seat {
    uint64_t weight;
    uint64_t quota;  /* x SCALE */
    uint32_t groups; /* of targets */
    uint32_t zone;   /* the first seat of its zone */
    uint32_t machine; /* the first seat of its machine in that zone */
};

struct planner {
    const struct placement_task *t;
    struct placement_plan *plan;
    struct seat *seats;
    uint32_t *target; /* n for each group: seats, NOBODY where there is none that lasts */
    uint8_t *busy;    /* in transition, or moved by this call */
    uint32_t budget;
};

static uint32_t seat_of(const struct planner *p, uint64_t store)
{
    uint32_t lo = 0, hi = p->t->n_stores;

    while (lo < hi) {
        uint32_t mid = lo + (hi - lo) / 2;

        if (p->t->stores[mid].store < store)
            lo = mid + 1;
        else
            hi = mid;
    }
    return lo < p->t->n_stores && p->t->stores[lo].store == store ? lo : NOBODY;
}

static enum placement_role role_of(const struct planner *p, uint32_t seat)
{
    return seat == NOBODY ? PLACEMENT_OUT : p->t->stores[seat].role;
}

static bool has(const uint32_t *set, uint32_t n, uint32_t seat)
{
    for (uint32_t i = 0; i < n; i++) {
        if (set[i] == seat)
            return true;
    }
    return false;
}

/* As placement_overlap(), without comparing strings. */
static uint32_t overlap(const struct planner *p, uint32_t a, uint32_t b)
{
    if (a == NOBODY || b == NOBODY || a == b || p->seats[a].zone != p->seats[b].zone)
        return 0;
    return p->seats[a].machine == p->seats[b].machine ? PLACEMENT_SAME_MACHINE : PLACEMENT_SAME_ZONE;
}

static void number_zones(struct planner *p)
{
    for (uint32_t i = 0; i < p->t->n_stores; i++) {
        const char *zone = p->t->stores[i].zone;
        uint32_t first = zone && zone[0] ? 0 : i;

        while (first < i && !(p->t->stores[first].zone && !strcmp(p->t->stores[first].zone, zone)))
            first++;
        p->seats[i].zone = first;
        while (first < i && (p->seats[first].machine != first ||
                             placement_overlap(&p->t->stores[first], &p->t->stores[i]) != PLACEMENT_SAME_MACHINE))
            first++;
        p->seats[i].machine = first;
    }
}

/* How much @seat overlaps with @set, except for place @but; 0 if none of them is in its zone. */
static uint32_t shared(const struct planner *p, const uint32_t *set, uint32_t but, uint32_t seat)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < p->t->n; i++)
        n += i != but ? overlap(p, set[i], seat) : 0;
    return n;
}

/* ---- shares ---------------------------------------------------------------------------------- */

static void weigh(struct planner *p)
{
    const struct placement_task *t = p->t;
    uint64_t sum = 0, known = 0;

    for (uint32_t i = 0; i < t->n_stores; i++) {
        sum += placement_weight(t->stores[i].capacity);
        known += t->stores[i].capacity != 0;
    }
    for (uint32_t i = 0; i < t->n_stores; i++) {
        uint64_t w = t->stores[i].capacity ? placement_weight(t->stores[i].capacity) : known ? sum / known : 1;

        p->seats[i].weight = t->stores[i].role == PLACEMENT_OUT ? 0 : w;
    }
}

/* By weight, but nobody holds a group twice: what is above that goes to the others. */
static void quotas(struct planner *p)
{
    const uint64_t cap = (uint64_t)p->t->pg_count * SCALE;
    uint64_t left = cap * p->t->n, weight;
    bool capped;

    do {
        capped = false;
        weight = 0;
        for (uint32_t i = 0; i < p->t->n_stores; i++) {
            if (p->seats[i].quota != cap)
                weight += p->seats[i].weight;
        }
        for (uint32_t i = 0; i < p->t->n_stores && weight; i++) {
            struct seat *s = &p->seats[i];

            if (s->quota == cap)
                continue;
            s->quota = left * s->weight / weight; /* below 2^29 * 2^32 */
            if (s->quota >= cap && s->weight) {
                s->quota = cap;
                left -= MIN(left, cap);
                capped = true;
                break;
            }
        }
    } while (capped);
}

/* ---- who takes a place ------------------------------------------------------------------------ */

static bool better(const struct planner *p, uint32_t a, uint32_t b)
{
    const struct seat *x = &p->seats[a], *y = &p->seats[b];

    return ((uint64_t)x->groups + 1) * y->weight < ((uint64_t)y->groups + 1) * x->weight;
}

static uint32_t pick(const struct planner *p, const uint32_t *set, uint32_t place)
{
    uint32_t best = NOBODY, best_shared = 0;

    for (uint32_t i = 0; i < p->t->n_stores; i++) {
        uint32_t sh;

        if (p->t->stores[i].role != PLACEMENT_LIVE || has(set, p->t->n, i))
            continue;
        sh = shared(p, set, place, i);
        if (best == NOBODY || sh < best_shared || (sh == best_shared && better(p, i, best))) {
            best = i;
            best_shared = sh;
        }
    }
    return best;
}

/* ---- moves ------------------------------------------------------------------------------------- */

static void move_out(struct planner *p, uint32_t pg, enum placement_reason why, const uint32_t *set)
{
    struct placement_move *m = &p->plan->moves[p->plan->n_moves++];

    *m = (struct placement_move){.pg = pg, .reason = (uint8_t)why};
    p->busy[pg] = 1;
    for (uint32_t i = 0; set && i < p->t->n; i++) {
        if (set[i] != NOBODY)
            m->next[m->n_next++] = p->t->stores[set[i]].store;
    }
}

static void seats_of(const struct planner *p, const uint64_t *stores, uint32_t *ret)
{
    for (uint32_t i = 0; i < p->t->n; i++)
        ret[i] = seat_of(p, stores[i]);
}

static uint32_t count_role(const struct planner *p, const uint32_t *set, enum placement_role role)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < p->t->n; i++)
        n += role_of(p, set[i]) == role;
    return n;
}

static uint32_t count_alive(const struct planner *p, const uint32_t *set)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < p->t->n; i++)
        n += set[i] != NOBODY && p->t->stores[set[i]].alive;
    return n;
}

static uint32_t count_filled(const struct planner *p, const uint32_t *set)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < p->t->n; i++)
        n += set[i] != NOBODY;
    return n;
}

static bool any_failing(const struct planner *p, const uint32_t *set)
{
    for (uint32_t i = 0; i < p->t->n; i++) {
        if (set[i] != NOBODY && p->t->stores[set[i]].failing)
            return true;
    }
    return false;
}

static bool same(const struct planner *p, const uint32_t *a, const uint32_t *b)
{
    return !memcmp(a, b, p->t->n * sizeof(*a));
}

/* What of a transition's newcomers can be used in the place of voters that do not last. */
static void take_newcomers(const struct planner *p, const uint32_t *c2, uint32_t *to)
{
    for (uint32_t i = 0; i < p->t->n; i++) {
        if (to[i] != NOBODY)
            continue;
        for (uint32_t k = 0; k < p->t->n && to[i] == NOBODY; k++) {
            if (role_of(p, c2[k]) != PLACEMENT_OUT && !has(to, p->t->n, c2[k]))
                to[i] = c2[k];
        }
    }
}

/* What is known of a group before spares are dealt. */
struct view {
    uint32_t c1[PG_VOTERS_MAX], c2[PG_VOTERS_MAX];
    bool moving;
    enum placement_reason why;
    bool call_off; /* the transition is pointless now */
    bool as_is;    /* it may end as it is */
};

static void look(const struct planner *p, uint32_t pg, struct view *v)
{
    const struct map_pg *g = &p->t->pgs[pg];
    uint32_t newcomers_bad = 0;

    *v = (struct view){.moving = g->n_next > 0};
    seats_of(p, g->voters, v->c1);
    if (!v->moving)
        return;
    seats_of(p, g->next, v->c2);
    v->why = p->t->why ? p->t->why[pg] : PLACEMENT_UNKNOWN;
    for (uint32_t i = 0; i < p->t->n; i++)
        newcomers_bad += !has(v->c1, p->t->n, v->c2[i]) && role_of(p, v->c2[i]) != PLACEMENT_LIVE;
    if (count_role(p, v->c1, PLACEMENT_OUT) == 0)
        v->call_off = v->why == PLACEMENT_REPAIR || newcomers_bad > 0 || count_role(p, v->c2, PLACEMENT_OUT) > 0;
    v->as_is = !v->call_off && count_role(p, v->c2, PLACEMENT_OUT) == 0;
}

/* Targets as far as they need no spare: in a pass of its own, so that spares are dealt by true loads. */
static void keep(struct planner *p, uint32_t pg)
{
    uint32_t *to = &p->target[(size_t)pg * p->t->n];
    struct view v;

    look(p, pg, &v);
    if (v.as_is) {
        memcpy(to, v.c2, p->t->n * sizeof(*to));
    } else {
        for (uint32_t i = 0; i < p->t->n; i++)
            to[i] = role_of(p, v.c1[i]) == PLACEMENT_OUT ? NOBODY : v.c1[i];
        if (v.moving)
            take_newcomers(p, v.c2, to);
    }
    p->busy[pg] = v.moving || p->t->pgs[pg].n < p->t->n; /* an undersized group only grows */
    p->plan->moving += v.moving;
    for (uint32_t i = 0; i < p->t->n; i++) {
        if (to[i] != NOBODY)
            p->seats[to[i]].groups++;
    }
}

/* Spares for the places nobody has. False: not for all. */
static bool deal(struct planner *p, uint32_t pg, const struct view *v)
{
    uint32_t *to = &p->target[(size_t)pg * p->t->n];
    bool all = true;

    for (uint32_t i = 0; i < p->t->n; i++) {
        if (to[i] != NOBODY)
            continue;
        to[i] = pick(p, to, i);
        if (p->t->spread && p->t->pgs[pg].n < p->t->n && shared(p, to, i, to[i]))
            to[i] = NOBODY; /* writes would be acknowledged by two nodes of one server */
        if (to[i] != NOBODY)
            p->seats[to[i]].groups++;
        else
            all = false;
    }
    for (uint32_t i = 0; i < p->t->n && !all; i++) {
        if (to[i] == NOBODY && !has(to, p->t->n, v->c1[i]))
            to[i] = v->c1[i]; /* it stays where it is */
    }
    for (uint32_t i = 0, k = 0; i < p->t->n && p->t->pgs[pg].n < p->t->n; i++) { /* an undersized group has room for them elsewhere */
        while (k < p->t->pgs[pg].n && has(to, p->t->n, v->c1[k]))
            k++;
        if (to[i] == NOBODY && k < p->t->pgs[pg].n)
            to[i] = v->c1[k];
    }
    return all;
}

/* Lowest number of live copies among groups that wait for a spare or get one. */
struct urgency {
    uint32_t lowest;
    uint8_t *alive;  /* per group: 0: does not wait */
    uint8_t *paced;  /* per group: nothing endangers it, it counts for moving_max */
};

static void repair_look(struct planner *p, uint32_t pg, struct urgency *u)
{
    const struct map_pg *g = &p->t->pgs[pg];
    uint32_t *to = &p->target[(size_t)pg * p->t->n], alive, quorum = map_read_quorum(p->t->quorum, g);
    struct view v;
    bool all;

    look(p, pg, &v);
    alive = count_alive(p, v.c1);
    if (v.call_off) {
        move_out(p, pg, PLACEMENT_REPAIR, NULL);
        return;
    }
    if (v.as_is) {
        if (v.why != PLACEMENT_BALANCE && count_role(p, v.c1, PLACEMENT_OUT) && alive >= quorum)
            u->lowest = MIN(u->lowest, alive);
        return;
    }
    all = deal(p, pg, &v);
    p->plan->stuck += !all;
    if (has(to, p->t->n, NOBODY) && count_filled(p, to) <= g->n) {
        if (v.moving && g->n < p->t->n) /* the nodes that it was growing onto are gone */
            move_out(p, pg, PLACEMENT_REPAIR, NULL);
        return;
    }
    if (same(p, to, v.moving ? v.c2 : v.c1))
        return;
    if (alive < quorum) {
        p->plan->stuck += all;
        return;
    }
    if (v.moving) { /* another newcomer failed: at once */
        move_out(p, pg, PLACEMENT_REPAIR, to);
        u->lowest = MIN(u->lowest, alive);
        return;
    }
    u->alive[pg] = (uint8_t)alive;
    u->paced[pg] = alive >= p->t->n && !any_failing(p, v.c1);
    u->lowest = MIN(u->lowest, alive);
}

/* False: something is to be repaired first. */
static bool repair(struct planner *p)
{
    const struct placement_task *t = p->t;
    struct urgency u = {.lowest = NOBODY, .alive = tc_calloc(t->pg_count, 1), .paced = tc_calloc(t->pg_count, 1)};
    bool none = true;

    for (uint32_t pg = 0; pg < t->pg_count; pg++)
        keep(p, pg);
    p->budget = t->moving_max > p->plan->moving ? t->moving_max - p->plan->moving : 0;
    for (uint32_t pg = 0; pg < t->pg_count; pg++)
        repair_look(p, pg, &u);
    for (uint32_t pg = 0; pg < t->pg_count; pg++) {
        if (!u.alive[pg])
            continue;
        none = false;
        if (u.alive[pg] > u.lowest || (u.paced[pg] && !p->budget)) {
            p->plan->waiting++;
            continue;
        }
        p->budget -= u.paced[pg];
        move_out(p, pg, PLACEMENT_REPAIR, &p->target[(size_t)pg * t->n]);
    }
    none = none && u.lowest == NOBODY;
    free(u.alive);
    free(u.paced);
    return none;
}

/* ---- zones and balance ------------------------------------------------------------------------- */

static void shift(struct planner *p, uint32_t pg, uint32_t place, uint32_t seat)
{
    uint32_t *to = &p->target[(size_t)pg * p->t->n];

    p->seats[to[place]].groups--;
    p->seats[seat].groups++;
    to[place] = seat;
    move_out(p, pg, PLACEMENT_BALANCE, to);
    p->budget--;
}

/* A group with two copies in a zone, and a store elsewhere: the one that overlaps most, or else the fuller one, gives it away. */
static void zone_mend(struct planner *p, uint32_t pg)
{
    uint32_t *to = &p->target[(size_t)pg * p->t->n], worst = NOBODY, seat;

    for (uint32_t i = 0; i < p->t->n; i++) {
        if (role_of(p, to[i]) == PLACEMENT_OUT)
            return;
        if (!shared(p, to, i, to[i]) || p->t->stores[to[i]].role != PLACEMENT_LIVE)
            continue;
        if (worst == NOBODY || shared(p, to, i, to[i]) > shared(p, to, worst, to[worst]) ||
            (shared(p, to, i, to[i]) == shared(p, to, worst, to[worst]) && better(p, to[worst], to[i])))
            worst = i;
    }
    if (worst == NOBODY)
        return;
    seat = pick(p, to, worst);
    if (seat == NOBODY || shared(p, to, worst, seat) >= shared(p, to, worst, to[worst]))
        return;
    if (p->budget)
        shift(p, pg, worst, seat);
    else
        p->plan->waiting++;
}

static int64_t excess(const struct planner *p, uint32_t seat)
{
    return (int64_t)p->seats[seat].groups * SCALE - (int64_t)p->seats[seat].quota;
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
        if (place < p->t->n && shared(p, to, place, seat) <= shared(p, to, place, from)) {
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

/* The pair with most to gain of those that can; false: balanced. */
static bool pair(const struct planner *p, const uint8_t *blocked, uint32_t *ret_from, uint32_t *ret_to)
{
    const uint32_t n = p->t->n_stores;
    int64_t best = 0;

    for (uint32_t a = 0; a < n; a++) {
        if (p->t->stores[a].role != PLACEMENT_LIVE)
            continue;
        for (uint32_t b = 0; b < n; b++) {
            int64_t gap = excess(p, a) - excess(p, b);

            if (b == a || p->t->stores[b].role != PLACEMENT_LIVE || blocked[(size_t)a * n + b] || gap <= best ||
                gap <= SCALE + (int64_t)(p->seats[a].quota / SLACK_DIV))
                continue;
            best = gap;
            *ret_from = a;
            *ret_to = b;
        }
    }
    return best > 0;
}

static void balance(struct planner *p)
{
    const uint32_t n = p->t->n_stores;
    uint8_t *blocked = tc_calloc((size_t)n * n, 1);
    uint32_t from = 0, to = 0;
    struct search search = {0};

    while (pair(p, blocked, &from, &to)) {
        if (!p->budget) {
            for (uint32_t i = 0; i < n; i++)
                p->plan->waiting += excess(p, i) < -SCALE ? (uint32_t)(-excess(p, i) / SCALE) : 0;
            break;
        }
        if (!shift_one(p, &search, from, to))
            blocked[(size_t)from * n + to] = 1;
    }
    search_fini(&search, n);
    free(blocked);
}

/* ---- all of it ----------------------------------------------------------------------------------- */

void placement_plan(const struct placement_task *t, struct placement_plan *ret_plan)
{
    struct planner p = {.t = t, .plan = ret_plan};

    *ret_plan = (struct placement_plan){.moves = tc_calloc(t->pg_count, sizeof(*ret_plan->moves)),
                                        .quota = tc_calloc(t->n_stores + 1, sizeof(*ret_plan->quota))};
    p.seats = tc_calloc(t->n_stores + 1, sizeof(*p.seats));
    p.target = tc_calloc((size_t)t->pg_count * t->n, sizeof(*p.target));
    p.busy = tc_calloc(t->pg_count, 1);
    number_zones(&p);
    weigh(&p);
    quotas(&p);
    if (repair(&p)) {
        for (uint32_t pg = 0; pg < t->pg_count; pg++) {
            if (!p.busy[pg])
                zone_mend(&p, pg);
        }
        balance(&p);
    }
    for (uint32_t i = 0; i < t->n_stores; i++)
        ret_plan->quota[i] = (p.seats[i].quota + SCALE / 2) / SCALE;
    free(p.seats);
    free(p.target);
    free(p.busy);
}

void placement_plan_fini(struct placement_plan *p)
{
    free(p->moves);
    free(p->quota);
}
