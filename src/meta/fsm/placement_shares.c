/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fraction of the placement groups that each storage node should hold, and the capacity that follows from it.
 *
 * Zones, machines and nodes form a tree of failure domains. Keeping a group's replicas as far apart as possible gives each domain a lower
 * and an upper bound on the replicas that it has of any group. Within those bounds, a domain's share is divided among its children so that
 * they fill at the same rate. The holder groups of a layout have only upper bounds, their *limits*, which also cover shared devices.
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
    struct site *sites = tc_calloc(n_stores + 1, sizeof(*sites));
    struct domains *labels = tc_calloc(n_stores + 1, sizeof(*labels));

    for (uint32_t i = 0; i < n_stores; i++)
        sites[i] = placement_site(&stores[i]);
    domains_find(sites, n_stores, labels);
    for (uint32_t i = 0; i < n_stores; i++) {
        seats[i].zone = labels[i].of[DOMAIN_ZONE];
        seats[i].machine = labels[i].of[DOMAIN_MACHINE];
        seats[i].disk = labels[i].of[DOMAIN_DISK];
    }
    free(sites);
    free(labels);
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
            machine->most = 0;
            for (struct domain *disk = machine->children; disk; disk = disk->next) {
                disk->most = limits.disk ? MIN(disk->nodes, limits.disk) : disk->nodes;
                machine->most = MIN(machine->most + disk->most, limits.machine);
            }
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

/* Whether there is a table, and all its groups survive what is @wanted once their transitions end. */
static bool table_survives(const struct placement_task *t, const struct placement_seat *seats, struct survival wanted)
{
    for (uint32_t pg = 0; t->pgs && pg < t->pg_count; pg++) {
        const uint64_t *stores = t->pgs[pg].n_next ? t->pgs[pg].next : t->pgs[pg].voters;
        struct domains members[PG_VOTERS_MAX];

        for (uint32_t i = 0; i < t->n; i++) {
            const uint32_t seat = placement_find(t->stores, t->n_stores, stores[i]), alone = t->n_stores + i;

            members[i] = seat == UINT32_MAX ? (struct domains){{alone, alone, alone}} : seat_domains(&seats[seat]);
        }
        if (!survival_keeps(survival_of(members, t->n, t->n - t->parity), wanted))
            return false;
    }
    return t->pgs != NULL;
}

static struct placement_limits limits_for(const struct placement_task *t, struct survival s)
{
    return (struct placement_limits){t->parity / s.zones, t->parity / s.machines, t->parity / s.disks};
}

/* Counts down by disks, then machines and then zones. A group survives at least as many disks as machines, and machines as zones. */
static struct survival next_weaker(struct survival s, uint32_t parity)
{
    if (s.disks > s.machines)
        return (struct survival){.zones = s.zones, .machines = s.machines, .disks = s.disks - 1};
    if (s.machines > s.zones)
        return (struct survival){.zones = s.zones, .machines = s.machines - 1, .disks = parity};
    return (struct survival){.zones = s.zones - 1, .machines = parity, .disks = parity};
}

/* The promise, or the loss of one zone if the nodes cannot keep that. It survives nothing if they cannot keep that either. */
static struct survival least_acceptable(struct domain *cluster, const struct placement_task *t)
{
    const struct survival one = survival_uniform(1), promised = survival_max(t->promised, one);

    if (t->parity && set_limits(cluster, limits_for(t, promised)) >= t->n)
        return promised;
    return t->parity && set_limits(cluster, limits_for(t, one)) >= t->n ? one : survival_uniform(0);
}

/*
 * Sets the limits under which a group survives the loss of the most zones, then machines and then disks, among those that cost little more
 * capacity than the promise does. Whole copies are kept apart at any cost, because users expect them to be as safe as ordinary replicas.
 */
static struct placement_limits choose_limits(struct domain *cluster, const struct placement_task *t, const struct placement_seat *seats,
                                             struct placement_limits *tightest)
{
    const struct survival least = least_acceptable(cluster, t);
    const bool replicated = t->n == t->parity + 1;
    const double rate = least.zones ? lowest_rate(cluster) : 0;

    *tightest = (struct placement_limits){0};
    for (struct survival s = survival_uniform(t->parity); least.zones && s.zones; s = next_weaker(s, t->parity)) {
        const struct placement_limits limits = limits_for(t, s);

        if (!survival_keeps(s, least) || set_limits(cluster, limits) < t->n)
            continue;
        if (!tightest->zone)
            *tightest = limits;
        if (replicated || offer(cluster, rate / (1 - COST_TO_TIGHTEN)) >= t->n ||
            (offer(cluster, rate / (1 - COST_TO_KEEP)) >= t->n && table_survives(t, seats, placement_limits_survive(limits, t->parity))))
            return limits;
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
    struct domain *zones = tc_calloc(4 * (size_t)n_stores + 1, sizeof(*zones)), *machines = zones + n_stores, *nodes = machines + n_stores;
    struct domain *devices = nodes + n_stores, cluster = {0};
    uint64_t average = average_weight(stores, n_stores);

    find_domains(stores, n_stores, seats);
    for (uint32_t i = 0; i < n_stores; i++) {
        struct domain *disk = t->parity && stores[i].device ? &devices[seats[i].disk] : &nodes[i];

        if (stores[i].role == PLACEMENT_OUT)
            continue;
        nodes[i].weight = (double)(stores[i].capacity ? placement_weight(stores[i].capacity) : average);
        nodes[i].most = 1;
        if (disk != &nodes[i])
            add_node(disk, &nodes[i]);
        add_node(&machines[seats[i].machine], disk);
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
