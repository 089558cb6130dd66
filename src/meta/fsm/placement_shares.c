/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fraction of the placement groups that each storage node should hold, and the capacity that follows from it.
 *
 * Zones, machines and nodes form a tree of failure domains. Keeping a group's replicas as far apart as possible gives each domain a lower
 * and an upper bound on the replicas that it has of any group. Within those bounds, a domain's share is divided among its children so that
 * they fill at the same rate. The holder groups of a layout have only upper bounds, their *limits*.
 *
 * placement_seats() returns that fraction, the *share*, for each node, weighted by its capacity. placement_capacity() returns the bytes of
 * files that fit before the first node is full. Both are pure functions.
 */
#include "meta/fsm/placement.h"

#include <math.h>

#define BISECTIONS 36 /* of a logarithmic range, which gives nine significant digits */

/* The fraction of a layout's capacity that tighter limits may cost. The gap keeps drifting weights from changing them back and forth. */
#define COST_TO_TIGHTEN 0.02
#define COST_TO_KEEP 0.03

struct domain {
    struct domain *children, *next;
    double weight; /* of a node */
    double share;
    uint32_t nodes;
    uint32_t least, most; /* replicas of one group */
};

static void find_domains(const struct placement_store *stores, uint32_t n_stores, struct placement_seat *seats)
{
    for (uint32_t i = 0; i < n_stores; i++) {
        uint32_t first = 0;

        while (first < i && (seats[first].zone != first || !placement_overlap(&stores[first], &stores[i])))
            first++;
        seats[i].zone = first;
        while (first < i && (seats[first].machine != first || placement_overlap(&stores[first], &stores[i]) != PLACEMENT_SAME_MACHINE))
            first++;
        seats[i].machine = first;
    }
}

static void add_node(struct domain *parent, struct domain *child)
{
    if (child->nodes++ > 0)
        return;
    child->next = parent->children;
    parent->children = child;
}

/* How many replicas the fullest machine of @zone has if the zone has @replicas. */
static uint32_t per_machine(const struct domain *zone, uint32_t replicas)
{
    uint32_t level = 0;

    for (uint32_t placed = 0; placed < replicas; level++) {
        for (const struct domain *machine = zone->children; machine; machine = machine->next)
            placed += machine->nodes > level;
    }
    return level;
}

/* How many replicas @zone can take before the next one would add more than @cost to the overlap of the group. */
static uint32_t replicas_within(const struct domain *zone, uint32_t cost)
{
    uint32_t n = 0;

    while (n < zone->nodes &&
           n * PLACEMENT_SAME_ZONE + (per_machine(zone, n + 1) - 1) * (PLACEMENT_SAME_MACHINE - PLACEMENT_SAME_ZONE) <= cost)
        n++;
    return n;
}

static void set_bounds(struct domain *cluster, uint32_t replicas)
{
    for (uint32_t cost = 0, placed = 0; placed < replicas; cost++) {
        placed = 0;
        for (struct domain *zone = cluster->children; zone; zone = zone->next) {
            zone->least = zone->most;
            zone->most = replicas_within(zone, cost);
            placed += zone->most;
        }
    }
    for (struct domain *zone = cluster->children; zone; zone = zone->next) {
        uint32_t level = per_machine(zone, zone->most);

        for (struct domain *machine = zone->children; machine; machine = machine->next) {
            machine->least = MIN(machine->nodes, level - 1);
            machine->most = MIN(machine->nodes, level);
        }
    }
}

/* Makes @limits the upper bounds, and returns how many members a group can have within them. */
static uint32_t set_limits(struct domain *cluster, struct placement_limits limits)
{
    uint32_t members = 0;

    for (struct domain *zone = cluster->children; zone; zone = zone->next) {
        zone->most = 0;
        for (struct domain *machine = zone->children; machine; machine = machine->next) {
            machine->most = MIN(machine->nodes, limits.machine);
            zone->most = MIN(zone->most + machine->most, limits.zone);
        }
        members += zone->most;
    }
    return members;
}

/* Gives each child of @d the share that it takes at @rate per unit of weight, and returns their sum. */
static double offer(struct domain *d, double rate)
{
    double sum = 0;

    for (struct domain *c = d->children; c; c = c->next) {
        c->share = fmax(c->least, fmin(c->most, c->children ? offer(c, rate) : rate * c->weight));
        sum += c->share;
    }
    return sum;
}

/* The lowest rate at which the children of @d take its whole share. The capacity is inversely proportional to it. */
static double lowest_rate(struct domain *d)
{
    double low = 0x1p-64, high = 1;

    for (int i = 0; i < BISECTIONS; i++) {
        double rate = sqrt(low * high);

        *(offer(d, rate) < d->share ? &low : &high) = rate;
    }
    return high;
}

static void divide(struct domain *d)
{
    if (!d->children)
        return;
    (void)offer(d, lowest_rate(d));
    for (struct domain *c = d->children; c; c = c->next)
        divide(c);
}

/* Whether there is a table, and all its groups are within @limits once their transitions end. */
static bool table_is_within(const struct placement_task *t, const struct placement_seat *seats, struct placement_limits limits)
{
    for (uint32_t pg = 0; t->pgs && pg < t->pg_count; pg++) {
        const uint64_t *members = t->pgs[pg].n_next ? t->pgs[pg].next : t->pgs[pg].voters;
        const struct placement_seat *seen[PG_VOTERS_MAX];

        for (uint32_t i = 0, n = 0; i < t->n; i++) {
            uint32_t seat = placement_find(t->stores, t->n_stores, members[i]), in_zone = 1, on_machine = 1;

            if (seat == UINT32_MAX)
                continue;
            for (uint32_t k = 0; k < n; k++) {
                in_zone += seen[k]->zone == seats[seat].zone;
                on_machine += seen[k]->machine == seats[seat].machine;
            }
            if (in_zone > limits.zone || on_machine > limits.machine)
                return false;
            seen[n++] = &seats[seat];
        }
    }
    return t->pgs != NULL;
}

/*
 * Sets the limits under which a group survives the loss of the most zones, and then machines, among those that cost little capacity.
 * Whole copies are kept apart at any cost, because users expect them to be as safe as ordinary replicas.
 */
static struct placement_limits choose_limits(struct domain *cluster, const struct placement_task *t, const struct placement_seat *seats,
                                             struct placement_limits *tightest)
{
    const bool possible = t->parity && set_limits(cluster, (struct placement_limits){t->parity, t->parity}) >= t->n;
    const bool replicated = t->n == t->parity + 1;
    const double rate = possible ? lowest_rate(cluster) : 0;

    *tightest = (struct placement_limits){0};
    for (uint32_t zones = t->parity; zones > 0; zones--) {
        for (uint32_t machines = t->parity; machines >= zones; machines--) {
            const struct placement_limits limits = {t->parity / zones, t->parity / machines};

            if (set_limits(cluster, limits) < t->n)
                continue;
            if (!tightest->zone)
                *tightest = limits;
            if (replicated || offer(cluster, rate / (1 - COST_TO_TIGHTEN)) >= t->n ||
                (offer(cluster, rate / (1 - COST_TO_KEEP)) >= t->n && table_is_within(t, seats, limits)))
                return limits;
        }
    }
    (void)set_limits(cluster, (struct placement_limits){0});
    return (struct placement_limits){0};
}

static uint64_t average_weight(const struct placement_store *stores, uint32_t n_stores)
{
    uint64_t sum = 0, known = 0;

    for (uint32_t i = 0; i < n_stores; i++) {
        sum += stores[i].capacity ? placement_weight(stores[i].capacity) : 0;
        known += stores[i].capacity != 0;
    }
    return known ? sum / known : 1;
}

struct placement_seat *placement_holder_seats(const struct placement_task *t, struct placement_limits *ret_limits,
                                              struct placement_limits *ret_tightest)
{
    const struct placement_store *stores = t->stores;
    const uint32_t n_stores = t->n_stores, n = t->n;
    struct placement_seat *seats = tc_calloc(n_stores + 1, sizeof(*seats));
    struct domain *zones = tc_calloc(3 * (size_t)n_stores + 1, sizeof(*zones)), *machines = zones + n_stores, *nodes = machines + n_stores;
    struct domain cluster = {0};
    uint64_t average = average_weight(stores, n_stores);

    find_domains(stores, n_stores, seats);
    for (uint32_t i = 0; i < n_stores; i++) {
        if (stores[i].role == PLACEMENT_OUT)
            continue;
        nodes[i].weight = (double)(stores[i].capacity ? placement_weight(stores[i].capacity) : average);
        nodes[i].most = 1;
        add_node(&machines[seats[i].machine], &nodes[i]);
        add_node(&zones[seats[i].zone], &machines[seats[i].machine]);
        add_node(&cluster, &zones[seats[i].zone]);
        cluster.nodes++;
    }
    cluster.share = MIN(n, cluster.nodes);
    *ret_limits = choose_limits(&cluster, t, seats, ret_tightest ? ret_tightest : &(struct placement_limits){0});
    if (!ret_limits->zone)
        set_bounds(&cluster, MIN(n, cluster.nodes));
    divide(&cluster);
    for (uint32_t i = 0; i < n_stores; i++) /* Rounding makes equal shares compare as equal. */
        seats[i].share = nodes[i].nodes ? fmax(round(nodes[i].share * 0x1p24), 1) / 0x1p24 : 0;
    free(zones);
    return seats;
}

struct placement_seat *placement_seats(const struct placement_store *stores, uint32_t n_stores, uint32_t n)
{
    const struct placement_task t = {.stores = stores, .n_stores = n_stores, .n = n};

    return placement_holder_seats(&t, &(struct placement_limits){0}, NULL);
}

uint64_t placement_capacity(const struct placement_store *stores, uint32_t n_stores, uint32_t n)
{
    struct placement_seat *seats = placement_seats(stores, n_stores, n);
    double fits = 0x1p63;
    uint32_t nodes = 0;

    for (uint32_t i = 0; i < n_stores; i++) {
        nodes += seats[i].share > 0;
        if (seats[i].share > 0 && stores[i].capacity)
            fits = fmin(fits, (double)(placement_weight(stores[i].capacity) << 20) / seats[i].share);
    }
    free(seats);
    return nodes >= n && fits < 0x1p63 ? (uint64_t)fits : 0;
}
