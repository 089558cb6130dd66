/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Computes the cluster's usable, available and stranded space from the storage nodes' reports (see placement_space.h). Chunks are spread
 * evenly over the placement groups, so a node that holds a given fraction of the groups receives that fraction of all new data. Every
 * figure here follows from that. Nodes that share a disk are added up under the first of them.
 */
#include "meta/fsm/placement_space.h"

#include <math.h>

#include "common/wire/map_work.h"
#include "common/env/vfs.h"
#include "meta/fsm/store_index.h"

#define SMALL_FRAGMENT_BYTES (128 << 10) /* Nodes do not report the number of their fragments, of which few are smaller. */

struct disk {
    double free, used, chunks;
    double fraction; /* of new data that it receives */
    double size;
    bool replicas;  /* It has some, and not only fragments. */
    uint32_t nodes; /* among which it is divided */
};

uint64_t space_bytes(double bytes)
{
    return isfinite(bytes) && bytes > 0 ? (uint64_t)fmin(bytes, 0x1p62) : 0;
}

static void count_groups(struct space *s, const struct store_index *index)
{
    for (const struct map_pg *g = s->pgs; s->pg_count && g < s->pgs + s->pg_count; g++) {
        for (uint32_t v = 0; v < (uint32_t)g->n + g->n_next; v++) {
            uint64_t store = v < g->n ? g->voters[v] : g->next[v - g->n];
            uint32_t i = store_index_find(index, store);

            if (i < s->n_stores && v < g->n)
                s->nodes[i].held += 1.0 / s->pg_count;
            else if (i < s->n_stores && !map_is_c1(g, store))
                s->nodes[i].coming += 1.0 / s->pg_count;
        }
    }
    for (uint32_t i = 0; i < s->n_stores && !s->pg_count; i++)
        s->nodes[i].coming = (double)s->n / s->n_stores;
}

/*
 * A node that is PLACEMENT_OUT leaves its part of a shared disk to the others, which take over its replicas. With fewer nodes than replicas
 * they cannot, so one part stays reserved for each missing replica. Otherwise, losing a node would seem to add capacity.
 */
static void divide_disks(const struct space *s, struct disk *disks)
{
    uint32_t counted = 0;

    for (uint32_t i = 0; i < s->n_stores; i++) {
        if (s->stores[i].role != PLACEMENT_OUT) {
            disks[s->nodes[i].first].nodes++;
            counted++;
        }
    }
    for (uint32_t i = 0; i < s->n_stores && counted < s->n; i++) {
        struct disk *d = &disks[s->nodes[i].first];

        if (s->stores[i].role == PLACEMENT_OUT && s->nodes[i].held > 0 && d->nodes > 0) {
            d->nodes++;
            counted++;
        }
    }
}

static void add_up_disks(struct space *s, struct disk *disks)
{
    for (uint32_t i = 0; i < s->n_stores; i++) {
        struct space_node *node = &s->nodes[i];
        struct disk *d;

        node->first = node->disk ? 0 : i;
        while (s->nodes[node->first].disk != node->disk)
            node->first++;
        d = &disks[node->first];
        disks[i].free = INFINITY;
        if (node->total && s->stores[i].alive)
            d->free = fmin(d->free, (double)node->free);
        d->used += (double)node->used;
        d->chunks += (double)node->chunks + ((double)node->fragment_bytes / SMALL_FRAGMENT_BYTES);
        d->fraction += node->held + node->coming;
        d->replicas = d->replicas || node->used > node->fragment_bytes;
    }
    for (uint32_t i = 0; i < s->n_stores; i++) { /* A disk whose nodes are all down counts as it was last reported. */
        if (s->nodes[i].total && isinf(disks[i].free))
            disks[i].free = (double)s->nodes[i].free;
    }
}

/*
 * Nodes count their data in whole blocks, which overstates small files, and an inode as VFS_FILE_BYTES of free space, which a sparse chunk
 * uses up. One factor for all nodes corrects both. Balancing ends where free space is proportional to shares, whatever the factor is, but
 * it would overshoot and oscillate with too low a factor, so the estimate is an upper bound. Disks without @replicas have their own factor,
 * because small files do not reach them.
 */
static double cost_of_a_byte(const struct space *s, const struct disk *disks, bool replicas)
{
    double cost = 0;

    for (uint32_t i = 0; i < s->n_stores; i++) {
        const struct disk *d = &disks[i];
        double taken = (double)s->nodes[i].total - d->free;

        if (!d->nodes || d->used == 0 || taken <= 0 || d->replicas != replicas)
            continue;
        cost = fmax(cost, fmin(taken, s->nodes[i].few_inodes ? d->chunks * VFS_FILE_BYTES : d->used) / d->used);
    }
    return cost > 0 ? cost : 1;
}

/* A node that has not reported is assumed to have as much of its disk to itself as the others have. */
static void set_sizes(struct space *s, const struct disk *disks)
{
    const double fragment_cost = cost_of_a_byte(s, disks, false);
    double usable = 1, total = 1;

    for (uint32_t i = 0; i < s->n_stores; i++) {
        const struct disk *d = &disks[s->nodes[i].first];
        const double cost = d->replicas ? s->cost : fragment_cost;

        if (!s->nodes[i].total)
            continue;
        s->stores[i].capacity = MAX(space_bytes((d->used * cost + d->free) / MAX(d->nodes, 1u)), UINT64_C(1));
        usable += (double)s->stores[i].capacity;
        total += (double)s->nodes[i].total;
    }
    for (uint32_t i = 0; i < s->n_stores; i++) {
        if (!s->nodes[i].total)
            s->stores[i].capacity = space_bytes((double)s->stores[i].capacity * usable / total);
    }
}

/* The bytes of files that fill the disk of node @i. A disk that is to be replaced sets no limit. */
static double headroom(const struct space *s, const struct disk *disks, uint32_t i)
{
    const struct disk *d = i < s->n_stores ? &disks[s->nodes[i].first] : NULL;

    if (!d || d->fraction == 0 || s->stores[i].failing || (s->stores[i].role == PLACEMENT_OUT && !s->stores[i].alive))
        return INFINITY;
    return d->free / d->fraction;
}

static double quorum_headroom(const struct space *s, const struct disk *disks, const struct store_index *index, const struct map_pg *g)
{
    double sorted[PG_VOTERS_MAX] = {0}; /* descending */

    for (uint32_t v = 0; v < g->n; v++) {
        double bytes = headroom(s, disks, store_index_find(index, g->voters[v]));
        uint32_t at = v;

        for (; at > 0 && sorted[at - 1] < bytes; at--)
            sorted[at] = sorted[at - 1];
        sorted[at] = bytes;
    }
    return sorted[MAX(g->quorums.w, 1u) - 1];
}

static bool has_replicas(const struct space *s)
{
    for (uint32_t i = 0; i < s->n_stores; i++) {
        if (s->nodes[i].used > s->nodes[i].fragment_bytes)
            return true;
    }
    return false;
}

void space_measure(struct space *s)
{
    struct disk *disks = tc_calloc(s->n_stores + 1, sizeof(*disks));
    struct store_index index = STORE_INDEX_OF(s->stores, s->n_stores);
    double available = INFINITY, writable = INFINITY;

    count_table_pass(s->pg_count, s->n);
    count_groups(s, &index);
    add_up_disks(s, disks);
    divide_disks(s, disks);
    s->cost = cost_of_a_byte(s, disks, has_replicas(s));
    set_sizes(s, disks);
    for (uint32_t i = 0; i < s->n_stores; i++)
        available = fmin(available, headroom(s, disks, i));
    for (uint32_t pg = 0; pg < s->pg_count && writable > available; pg++)
        writable = fmin(writable, quorum_headroom(s, disks, &index, &s->pgs[pg]));
    s->available = space_bytes(available);
    s->writable = MAX(s->available, space_bytes(writable));
    store_index_fini(&index);
    free(disks);
}

void space_fini(struct space *s)
{
    free(s->stores);
    free(s->nodes);
}

static double replica_bytes(const struct space_node *node)
{
    return (double)(node->used - node->fragment_bytes);
}

/*
 * Each node's data, divided by its fraction of the groups, is an estimate of all data. Incomplete nodes give only lower bounds, of which
 * that of the largest node is the most reliable. While data moves, any node may also have groups that it is joining or has left, but
 * none has more than all data.
 */
static double stored(const struct space *s, bool moving)
{
    const struct space_node *largest = NULL;
    double used = 0, held = 0, lowest = INFINITY, lowest_bound = INFINITY, most = 0;

    for (uint32_t i = 0; i < s->n_stores; i++) {
        const struct space_node *node = &s->nodes[i];

        if (!node->total || !s->stores[i].alive || node->held == 0)
            continue;
        most = fmax(most, replica_bytes(node));
        if (node->incomplete) {
            largest = largest && replica_bytes(largest) > replica_bytes(node) ? largest : node;
            lowest_bound = fmin(lowest_bound, replica_bytes(node) / node->held);
            continue;
        }
        used += replica_bytes(node);
        held += node->held;
        lowest = fmin(lowest, replica_bytes(node) / node->held);
    }
    if (moving && held > 0)
        return s->cost * fmax(fmax(lowest, largest ? lowest_bound : 0), most);
    return s->cost * fmax(held > 0 ? used / held : 0, largest ? replica_bytes(largest) / largest->held : 0);
}

/* Its fragments are on their way to the other nodes. */
static bool is_drained(const struct placement_store *node)
{
    return node->role == PLACEMENT_OUT && node->alive && !node->foreign && !node->gone;
}

/* Fragments obey the same zones as replicas, so they cannot use stranded space either. */
struct space_outlook space_outlook(const struct space *s, bool moving)
{
    struct placement_seat *seats = placement_seats(s->stores, s->n_stores, s->n);
    struct disk *disks = tc_calloc(s->n_stores + 1, sizeof(*disks));
    double usable = INFINITY, complete = 0, size = 0, replicas = 0, fragments = 0;

    for (uint32_t i = 0; i < s->n_stores; i++) {
        disks[s->nodes[i].first].fraction += seats[i].share;
        disks[s->nodes[i].first].size += seats[i].share > 0 ? (double)(placement_weight(s->stores[i].capacity) << 20) : 0;
        fragments += seats[i].share > 0 || is_drained(&s->stores[i]) ? (double)s->nodes[i].fragment_bytes * s->cost : 0;
    }
    for (const struct disk *d = disks; d < disks + s->n_stores; d++) {
        if (d->fraction == 0)
            continue;
        if (d->fraction * s->pg_count >= 1) { /* A smaller share is not worth one group. */
            usable = fmin(usable, d->size / d->fraction);
            complete = fmax(complete, d->size / d->fraction);
        }
        size += d->size;
        replicas += d->fraction;
    }
    free(disks);
    free(seats);
    return (struct space_outlook){.usable = space_bytes(usable), .stranded = space_bytes(size - replicas * usable),
                                  .complete = space_bytes(complete), .stored = space_bytes(stored(s, moving)),
                                  .striped = replicas > 0 ? space_bytes(fragments / replicas) : 0};
}

struct layout_space space_of_layout(const struct space *s, const struct placement_store *stores, uint32_t k, uint32_t m,
                                    struct survival promised)
{
    const struct placement_task task = {.stores = stores, .n_stores = s->n_stores, .n = k + m, .parity = m, .promised = promised};
    struct placement_seat *seats = placement_holder_seats(&task, &(struct placement_limits){0}, NULL);
    struct disk *disks = tc_calloc(s->n_stores + 1, sizeof(*disks));
    double usable = INFINITY, available = INFINITY, size = 0;
    uint32_t holders = 0;

    for (uint32_t i = 0; i < s->n_stores; i++) {
        struct disk *d = &disks[s->nodes[i].first];

        holders += seats[i].share > 0;
        d->fraction += seats[i].share / k;
        d->size += seats[i].share > 0 ? (double)stores[i].capacity : 0;
    }
    for (uint32_t i = 0; i < s->n_stores; i++) {
        const struct disk *d = &disks[s->nodes[i].first];

        size += disks[i].size;
        if (seats[i].share > 0)
            usable = fmin(usable, d->size / d->fraction);
        if (seats[i].share > 0 && s->nodes[i].total)
            available = fmin(available, (double)s->nodes[i].free / d->fraction);
    }
    free(disks);
    free(seats);
    if (holders < k + m)
        return (struct layout_space){0};
    size -= usable * (k + m) / k;
    return (struct layout_space){space_bytes(usable), space_bytes(fmin(available, usable)), size > usable / 100 ? space_bytes(size) : 0};
}

static bool is_missed(const struct space *s, uint32_t i)
{
    return s->stores[i].lost && !s->stores[i].foreign;
}

/* Counts the zones that have no size, because all their nodes have failed. */
static uint32_t lost_zones(const struct space *s, const struct placement_seat *seats, const double *sizes)
{
    bool *counted = tc_calloc(s->n_stores + 1, sizeof(*counted));
    uint32_t n = 0;

    for (uint32_t i = 0; i < s->n_stores; i++) {
        if (is_missed(s, i) && sizes[seats[i].zone] == 0 && !counted[seats[i].zone]) {
            counted[seats[i].zone] = true;
            n++;
        }
    }
    free(counted);
    return n;
}

/* With a zone for each replica, a zone can use @usable bytes at most. Filling up the smallest zones takes the fewest disks. */
static void needs_of_zones(const struct space *s, const struct placement_seat *seats, bool revive, double *sizes, double usable,
                           uint64_t *ret_bytes)
{
    double lacking = s->n * usable;

    for (uint32_t i = 0; i < s->n_stores; i++)
        lacking -= fmin(sizes[i], usable);
    while (lacking > usable / 1000) {
        double *smallest = &usable;
        uint32_t node = 0;

        for (uint32_t i = 0; i < s->n_stores; i++) {
            if ((seats[i].share > 0 || (revive && is_missed(s, i))) && sizes[seats[i].zone] < *smallest) {
                smallest = &sizes[seats[i].zone];
                node = i;
            }
        }
        if (smallest == &usable)
            return;
        ret_bytes[node] = space_bytes(fmin(lacking, usable - *smallest));
        lacking -= usable - *smallest;
        *smallest = usable;
    }
}

bool space_needs(const struct space *s, uint64_t usable, uint64_t *ret_bytes)
{
    struct placement_seat *seats = placement_seats(s->stores, s->n_stores, s->n);
    double *sizes = tc_calloc(s->n_stores + 1, sizeof(*sizes)); /* of zones */
    uint32_t zones = 0;
    bool racks = false, revive;

    for (uint32_t i = 0; i < s->n_stores; i++) {
        ret_bytes[i] = 0;
        if (seats[i].share == 0)
            continue;
        zones += sizes[seats[i].zone] == 0;
        racks = racks || seats[i].machine != seats[i].zone;
        sizes[seats[i].zone] += (double)(placement_weight(s->stores[i].capacity) << 20);
    }
    /* Without a zone for each replica, the rebuild would take whatever is added to the others, so the lost ones need disks too. */
    revive = zones < s->n;
    zones += revive ? lost_zones(s, seats, sizes) : 0;
    if (zones >= s->n)
        needs_of_zones(s, seats, revive, sizes, (double)usable, ret_bytes);
    for (uint32_t i = 0; i < s->n_stores && zones < s->n; i++) { /* Otherwise each disk needs a companion to carry its present share. */
        double size = (double)s->stores[i].capacity, lacking = (double)usable * seats[i].share - size;

        ret_bytes[i] = lacking > size / 1000 ? space_bytes(lacking) : 0;
    }
    free(sizes);
    free(seats);
    return zones >= s->n && !racks;
}
