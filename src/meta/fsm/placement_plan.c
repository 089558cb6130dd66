/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The planner: from where groups are to where they should be, a step at a time (placement.h).
 *
 * It looks at everything anew at each call and remembers nothing: a store that died, came back or was drained
 * meanwhile changes what the next call says. @target is where each group goes if all that is under way and planned
 * here is done; loads are counted there.
 */
#include "meta/fsm/placement_int.h"

#include <math.h>
#include <string.h>

#include "common/wire/narrowed_sets.h"

uint32_t planner_pick_among(const struct planner *p, uint32_t role, const uint32_t *set, uint32_t place)
{
    uint32_t best = NOBODY, best_shared = 0;

    for (uint32_t i = 0; i < p->t->n_stores; i++) {
        uint32_t sh;

        if (best != NOBODY && best_shared == 0 && !better(p, i, best)) /* This rules out most seats cheaply. */
            continue;
        if ((role != ANY_ROLE && p->t->stores[i].role != role) || has(set, p->t->n, i))
            continue;
        if (role == PLACEMENT_FULL && p->t->stores[i].exhausted)
            continue;
        sh = shared(p, set, place, i);
        if (best == NOBODY || sh < best_shared || (sh == best_shared && better(p, i, best))) {
            best = i;
            best_shared = sh;
        }
    }
    return best;
}

uint32_t planner_pick(const struct planner *p, const uint32_t *set, uint32_t place)
{
    return planner_pick_among(p, PLACEMENT_LIVE, set, place);
}

/* ---- narrowed groups (PROTOCOL 6.11) ------------------------------------------------------------ */

static bool is_alive(const struct planner *p, uint64_t store)
{
    uint32_t seat = seat_of(p, store);

    return seat != NOBODY && p->t->stores[seat].alive;
}

/* Narrowing is pointless once a node that it leaves out is back, and blocks writes if one that remains is down. */
static bool narrowing_is_useful(const struct planner *p, const struct map_pg *g)
{
    for (uint32_t i = 0; i < g->n; i++) {
        bool remains = false;

        for (uint32_t k = 0; k < g->n_next; k++)
            remains = remains || g->next[k] == g->voters[i];
        if (remains != is_alive(p, g->voters[i]))
            return false;
    }
    return true;
}

/* A nearly full node may take back a narrowed group, but must not stand in for a node that is still down. */
static bool may_use_full(const struct planner *p, const struct map_pg *g)
{
    for (uint32_t i = 0; i < p->t->n_stores; i++) {
        if (!p->t->stores[i].alive && !map_is_c1(g, p->t->stores[i].store))
            return false;
    }
    return true;
}

/* The node that was left out comes first, because it still has most of the data. */
static uint32_t pick_to_widen(const struct planner *p, uint32_t pg, const uint32_t *set, uint32_t place)
{
    uint32_t former = p->t->former ? seat_of(p, p->t->former[pg]) : NOBODY, live = planner_pick(p, set, place), full;
    bool use_full = may_use_full(p, &p->t->pgs[pg]);

    if (!has(set, p->t->n, former) && (role_of(p, former) == PLACEMENT_LIVE ||
                                       (use_full && role_of(p, former) == PLACEMENT_FULL && !p->t->stores[former].exhausted)))
        return former;
    full = use_full ? planner_pick_among(p, PLACEMENT_FULL, set, place) : NOBODY;
    return live == NOBODY || (full != NOBODY && shared(p, set, place, full) < shared(p, set, place, live)) ? full : live;
}

/* ---- moves ------------------------------------------------------------------------------------- */

void planner_move(struct planner *p, uint32_t pg, enum placement_reason why, const uint32_t *set)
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

/* What of a transition's newcomers can be used in the place of voters that do not last. Fragments are useful at only one place. */
static void take_newcomers(const struct planner *p, uint32_t pg, const uint32_t *c2, uint32_t *to)
{
    for (uint32_t i = 0; i < p->t->n; i++) {
        if (to[i] != NOBODY)
            continue;
        for (uint32_t k = 0; k < p->t->n && to[i] == NOBODY; k++) {
            if ((k == i || !p->t->parity) && role_of(p, c2[k]) != PLACEMENT_OUT && !has(to, p->t->n, c2[k]))
                to[i] = c2[k];
            if (to[i] != NOBODY && !planner_keeps_promise(p, pg, to))
                to[i] = NOBODY;
        }
    }
}

static bool is_outdated(const struct planner *p, uint32_t pg, uint8_t set)
{
    return p->t->outdated && (p->t->outdated[pg] & set);
}

static uint32_t quorum_of(const struct planner *p, uint32_t pg)
{
    return MIN(p->t->quorums ? p->t->quorums[pg] : p->t->quorum, (uint32_t)p->t->pgs[pg].n);
}

/* What is known of a group before spares are dealt. */
struct view {
    uint32_t c1[PG_VOTERS_MAX], c2[PG_VOTERS_MAX];
    bool moving;
    enum placement_reason why;
    bool call_off; /* the transition is pointless now */
    bool as_is;    /* it may end as it is */
    bool stalled;  /* a new replica is short of space, and no other node would do as well */
};

/*
 * Vacates the places of new replicas that are short of space, if that does not bring the group's replicas closer together. A @narrowed
 * group keeps such a replica for as long as it accepts writes.
 */
static void look_for_space(const struct planner *p, struct view *v, bool narrowed)
{
    for (uint32_t i = 0; i < p->t->n; i++) {
        uint32_t other;

        if (role_of(p, v->c2[i]) != PLACEMENT_FULL || has(v->c1, p->t->n, v->c2[i]) || (narrowed && !p->t->stores[v->c2[i]].exhausted))
            continue;
        other = planner_pick(p, v->c2, i);
        if (other != NOBODY && shared(p, v->c2, i, other) <= shared(p, v->c2, i, v->c2[i])) {
            v->c2[i] = NOBODY;
            return; /* A second place might count on the same node. */
        }
        v->stalled = true;
    }
}

static void look(const struct planner *p, uint32_t pg, struct view *v)
{
    const struct map_pg *g = &p->t->pgs[pg];
    uint32_t newcomers_bad = 0, newcomers_full = 0;
    bool weakens;

    *v = (struct view){.moving = g->n_next > 0};
    seats_of(p, g->voters, v->c1);
    if (!v->moving)
        return;
    seats_of(p, g->next, v->c2);
    weakens = !planner_keeps_promise(p, pg, v->c2); /* A node that it was to replace may have come back, or another may have failed. */
    look_for_space(p, v, replication_narrowed(g->quorums));
    v->why = p->t->why ? p->t->why[pg] : PLACEMENT_UNKNOWN;
    for (uint32_t i = 0; i < p->t->n; i++) {
        bool is_new = !has(v->c1, p->t->n, v->c2[i]);

        newcomers_bad += is_new && role_of(p, v->c2[i]) != PLACEMENT_LIVE;
        newcomers_full += is_new && role_of(p, v->c2[i]) == PLACEMENT_FULL;
    }
    if (count_role(p, v->c1, PLACEMENT_OUT) == 0)
        v->call_off = v->why == PLACEMENT_REPAIR || newcomers_bad > 0 || count_role(p, v->c2, PLACEMENT_OUT) > 0;
    v->call_off = v->call_off || weakens || is_outdated(p, pg, PLACEMENT_C2_OUTDATED);
    v->call_off = v->call_off || (replication_narrowed(g->quorums) && newcomers_full && !may_use_full(p, g));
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
            take_newcomers(p, pg, v.c2, to);
    }
    p->busy[pg] = v.moving || p->t->pgs[pg].n < p->t->n; /* an undersized group only grows */
    p->plan->moving += v.moving;
    p->plan->stalled += v.as_is && v.stalled;
    for (uint32_t i = 0; i < p->t->n; i++) {
        if (to[i] != NOBODY)
            p->seats[to[i]].groups++;
    }
}

static bool still_serves(const struct planner *p, uint32_t seat)
{
    return seat != NOBODY && placement_serves(&p->t->stores[seat]);
}

/* Spares for the places nobody has. False: not for all. */
static bool deal(struct planner *p, uint32_t pg, const struct view *v)
{
    uint32_t *to = &p->target[(size_t)pg * p->t->n];
    bool all = true, withheld = false;

    for (uint32_t turn = 0; turn < 2 * p->t->n; turn++) { /* The members that have failed get the first choice. */
        const uint32_t i = turn % p->t->n;

        if (to[i] != NOBODY || still_serves(p, v->c1[i]) != (turn >= p->t->n))
            continue;
        to[i] = replication_narrowed(p->t->pgs[pg].quorums) ? pick_to_widen(p, pg, to, i) : planner_pick(p, to, i);
        if (p->t->spread && p->t->pgs[pg].n < p->t->n && shared(p, to, i, to[i]))
            to[i] = NOBODY; /* writes would be acknowledged by two nodes of one server */
        if (to[i] != NOBODY && !planner_keeps_promise(p, pg, to)) {
            to[i] = NOBODY;
            withheld = true;
        }
        if (to[i] != NOBODY)
            p->seats[to[i]].groups++;
        else
            all = false;
    }
    p->plan->withheld += withheld;
    p->busy[pg] = p->busy[pg] || withheld;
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
    uint32_t *to = &p->target[(size_t)pg * p->t->n], alive, quorum = quorum_of(p, pg);
    struct view v;
    bool all;

    look(p, pg, &v);
    alive = count_alive(p, v.c1);
    if (v.call_off) {
        planner_move(p, pg, PLACEMENT_REPAIR, NULL);
        return;
    }
    if (v.as_is) {
        if (v.stalled) /* It must not hold up the balancing that may free the space. */
            p->plan->stuck++;
        else if (v.why != PLACEMENT_BALANCE && count_role(p, v.c1, PLACEMENT_OUT) && alive >= quorum)
            u->lowest = MIN(u->lowest, alive);
        return;
    }
    all = deal(p, pg, &v);
    p->plan->stuck += !all;
    if (has(to, p->t->n, NOBODY) && count_filled(p, to) <= g->n) {
        if (v.moving && g->n < p->t->n) /* the nodes that it was growing onto are gone */
            planner_move(p, pg, PLACEMENT_REPAIR, NULL);
        return;
    }
    if (same(p, to, v.moving ? v.c2 : v.c1))
        return;
    if (alive < quorum) {
        p->plan->stuck += all;
        return;
    }
    if (v.moving) { /* another newcomer failed: at once */
        planner_move(p, pg, PLACEMENT_REPAIR, to);
        u->lowest = MIN(u->lowest, alive);
        return;
    }
    u->alive[pg] = (uint8_t)alive;
    u->paced[pg] = alive >= p->t->n && !any_failing(p, v.c1);
    u->lowest = MIN(u->lowest, alive);
}

/* ---- groups whose C1 is outdated, and so may have any size, or that are being narrowed ---------- */

static bool resizes(const struct planner *p, uint32_t pg)
{
    return is_outdated(p, pg, PLACEMENT_C1_OUTDATED) || map_pg_narrows(&p->t->pgs[pg]);
}

/* Keeps the group's transition if it can complete. Otherwise it is cancelled, and the next call plans another. */
static void resize_keep(struct planner *p, uint32_t pg)
{
    const struct map_pg *g = &p->t->pgs[pg];
    uint32_t *to = &p->target[(size_t)pg * p->t->n];
    bool call_off = g->n_next && is_outdated(p, pg, PLACEMENT_C2_OUTDATED);

    for (uint32_t i = 0; i < p->t->n; i++) {
        to[i] = i < g->n_next ? seat_of(p, g->next[i]) : NOBODY;
        if (to[i] != NOBODY)
            p->seats[to[i]].groups++;
        if (i < g->n_next && role_of(p, to[i]) != PLACEMENT_LIVE && !map_pg_narrows(g))
            call_off = call_off || (role_of(p, to[i]) == PLACEMENT_OUT && !still_serves(p, to[i])) || !map_is_c1(g, g->next[i]);
    }
    call_off = call_off || (g->n_next && !map_pg_narrows(g) && !planner_keeps_promise(p, pg, to));
    p->busy[pg] = 1;
    p->plan->moving += g->n_next > 0;
    if (call_off || (map_pg_narrows(g) && !narrowing_is_useful(p, g)))
        planner_move(p, pg, PLACEMENT_REPAIR, NULL);
}

/* Returns the member of @g that is best kept in @place of @set, or NOBODY. @even_leaving includes those that are drained. */
static uint32_t pick_member(const struct planner *p, const struct map_pg *g, const uint32_t *set, uint32_t place, bool even_leaving)
{
    uint32_t best = NOBODY, best_cost = 0;

    for (uint32_t i = 0; i < g->n; i++) {
        uint32_t seat = seat_of(p, g->voters[i]), cost;

        if ((role_of(p, seat) == PLACEMENT_OUT && !(even_leaving && still_serves(p, seat))) || has(set, p->t->n, seat))
            continue;
        cost = p->t->stores[seat].alive ? 2 * shared(p, set, place, seat) + (role_of(p, seat) != PLACEMENT_LIVE) : UINT32_MAX;
        if (best == NOBODY || cost < best_cost || (cost == best_cost && better(p, seat, best))) {
            best = seat;
            best_cost = cost;
        }
    }
    return best;
}

static void resize_pick(const struct planner *p, const struct map_pg *g, uint32_t *to, bool even_leaving)
{
    for (uint32_t i = 0; i < p->t->n; i++)
        to[i] = NOBODY;
    for (uint32_t i = 0; i < p->t->n; i++) {
        to[i] = pick_member(p, g, to, i, even_leaving);
        if (to[i] == NOBODY)
            to[i] = planner_pick(p, to, i);
    }
}

/*
 * A group waits until it can have all n replicas, unless it has a member to replace and can do that without shrinking. Only a failure
 * justifies a set so small that reads need all of it, because that set cannot repair the loss of one index row.
 */
static void resize_look(struct planner *p, uint32_t pg, struct urgency *u)
{
    const struct map_pg *g = &p->t->pgs[pg];
    uint32_t *to = &p->target[(size_t)pg * p->t->n], alive = 0, out = 0, least;
    bool failing = false;

    for (uint32_t i = 0; i < g->n; i++) {
        uint32_t seat = seat_of(p, g->voters[i]);

        alive += seat != NOBODY && p->t->stores[seat].alive;
        failing = failing || (seat != NOBODY && p->t->stores[seat].failing);
        out += role_of(p, seat) == PLACEMENT_OUT;
    }
    resize_pick(p, g, to, false);
    if (!planner_keeps_promise(p, pg, to))
        resize_pick(p, g, to, true);
    for (uint32_t i = 0; i < p->t->n; i++) {
        if (to[i] != NOBODY)
            p->seats[to[i]].groups++;
    }
    least = !out ? p->t->n : alive == g->n && !failing ? MAX((uint32_t)g->n, p->t->quorum + 1) : g->n;
    if (alive < quorum_of(p, pg) || count_filled(p, to) < MIN(least, p->t->n)) {
        p->plan->stuck++;
        return;
    }
    if (!planner_keeps_promise(p, pg, to)) {
        p->plan->stuck++;
        p->plan->withheld++;
        return;
    }
    u->paced[pg] = !out || (alive == g->n && !failing);
    u->alive[pg] = (uint8_t)(u->paced[pg] ? p->t->n : MIN(alive, p->t->n));
    u->lowest = MIN(u->lowest, (uint32_t)u->alive[pg]);
}

/* ---- all of it ----------------------------------------------------------------------------------- */

/* False: something is to be repaired first. */
static bool repair(struct planner *p)
{
    const struct placement_task *t = p->t;
    struct urgency u = {.lowest = NOBODY, .alive = tc_calloc(t->pg_count, 1), .paced = tc_calloc(t->pg_count, 1)};
    bool none = true;

    for (uint32_t pg = 0; pg < t->pg_count; pg++) {
        if (resizes(p, pg))
            resize_keep(p, pg);
        else
            keep(p, pg);
    }
    p->budget = t->moving_max - MIN(t->moving_max, p->plan->moving - p->plan->stalled);
    for (uint32_t pg = 0; pg < t->pg_count; pg++) {
        if (!resizes(p, pg))
            repair_look(p, pg, &u);
        else if (!t->pgs[pg].n_next)
            resize_look(p, pg, &u);
    }
    for (uint32_t pg = 0; pg < t->pg_count; pg++) {
        if (!u.alive[pg])
            continue;
        none = false;
        if (u.alive[pg] > u.lowest || (u.paced[pg] && !p->budget)) {
            p->plan->waiting++;
            continue;
        }
        p->budget -= u.paced[pg];
        planner_move(p, pg, PLACEMENT_REPAIR, &p->target[(size_t)pg * t->n]);
    }
    none = none && u.lowest == NOBODY;
    free(u.alive);
    free(u.paced);
    return none;
}

static void find_promise(const struct planner *p)
{
    bool *members = p->t->parity ? NULL : placement_members(p->t);

    p->plan->promised = members ? placement_promise(p->t, p->seats, members) : p->t->promised;
    free(members);
}

void placement_plan(const struct placement_task *t, struct placement_plan *ret_plan)
{
    struct planner p = {.t = t, .plan = ret_plan};

    *ret_plan = (struct placement_plan){.moves = tc_calloc(t->pg_count, sizeof(*ret_plan->moves)),
                                        .quota = tc_calloc(t->n_stores + 1, sizeof(*ret_plan->quota))};
    p.seats = placement_holder_seats(t, &p.limits, NULL);
    p.target = tc_calloc((size_t)t->pg_count * t->n, sizeof(*p.target));
    p.busy = tc_calloc(t->pg_count, 1);
    find_promise(&p);
    planner_survey(&p);
    if (repair(&p))
        planner_balance(&p);
    for (uint32_t i = 0; i < t->n_stores; i++)
        ret_plan->quota[i] = (uint64_t)llround(p.seats[i].share * t->pg_count);
    free(p.seats);
    free(p.target);
    free(p.busy);
}

void placement_plan_fini(struct placement_plan *p)
{
    free(p->moves);
    free(p->quota);
}
