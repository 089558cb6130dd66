/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Estimates the cluster's usable, available and stored space from the storage nodes' heartbeats (see server_capacity.h). The results are
 * the placement planner's weights, the figures of statfs, and the capacity advice in the status. The arithmetic is in placement_space.c.
 */
#include "meta/nodes/server_capacity.h"

#include <math.h>

#include "meta/class/class.h"
#include "meta/class/migration.h"
#include "meta/fsm/placement_space.h"
#include "meta/nodes/fsm_replication.h"
#include "meta/nodes/server_promises.h"
#include "meta/nodes/server_table_plans.h"
#include "meta/server/server_internal.h"

#define DRIFT_NS (5 * NS_PER_S)      /* A node's figures disagree for about this long after writes and deletions. */
#define LEFTOVERS_NS (40 * NS_PER_S) /* Nodes delete their former replicas within this time. */
#define JOURNAL_BYTES (UINT64_C(96) << 20) /* A node's journal grows and shrinks by up to this much. */
#define FILL_WARNING 0.85
#define FILL_TARGET 0.70 /* Following the advice leads to this level. */
#define CROWDED_DIVISOR 4u /* A node that can use less of its disk than this part is nearly full even at FILL_TARGET. */

/* With @cleaned, quarantined files count as free space. */
static struct space space_of_all_kinds(struct meta_server *s, bool cleaned)
{
    const struct genesis *g = fsm_genesis(s->fsm);
    struct space space = {.n = g->n, .pgs = fsm_pg(s->fsm, 0), .pg_count = fsm_has_table(s->fsm) ? g->pg_count : 0};
    const struct fsm_store *st = fsm_stores(s->fsm, &space.n_stores);

    space.stores = tc_calloc(space.n_stores + 1, sizeof(*space.stores));
    space.nodes = tc_calloc(space.n_stores + 1, sizeof(*space.nodes));
    for (uint32_t i = 0; i < space.n_stores; i++) {
        const struct meta_store *h = store_find_health(s, st[i].store);

        placement_describe(s, &st[i], &space.stores[i]);
        if (h && h->capacity)
            space.nodes[i] = (struct space_node){.disk = h->disk, .total = h->capacity, .free = h->room, .used = h->used,
                                                 .chunks = h->chunks, .fragment_bytes = h->fragment_bytes,
                                                 .few_inodes = h->flags & STORE_FEW_FILES, .incomplete = h->was_full};
        if (h && cleaned)
            space.nodes[i].free = MIN(space.nodes[i].free + h->aside_bytes, MAX(space.nodes[i].free, space.nodes[i].total));
    }
    space_measure(&space);
    return space;
}

/* Changes the roles in @stores for the default class. A node of another kind adds space only while it has to keep replicas. */
static void restrict_to_default(struct meta_server *s, const struct space *space, struct placement_store *stores)
{
    const uint32_t disks = default_disks_now(s);

    layout_restrict(s, stores, space->n_stores, disks, space->n);
    for (uint32_t i = 0; disks != DISK_ANY && i < space->n_stores; i++) {
        if (node_disk_kind(s, stores[i].store) != disks && space->nodes[i].held + space->nodes[i].coming == 0)
            stores[i].role = PLACEMENT_OUT;
    }
}

/* The space of the default class. */
static struct space space_measured(struct meta_server *s, bool cleaned)
{
    struct space space = space_of_all_kinds(s, cleaned);

    restrict_to_default(s, &space, space.stores);
    if (fsm_unconverted(s->fsm)) { /* The table does not show the replicas that are still to come. */
        struct space_outlook o = space_outlook(&space, true);

        space.available = MIN(space.available, o.usable - MIN(o.usable, o.stored + o.striped));
    }
    return space;
}

static struct space space_now(struct meta_server *s)
{
    return space_measured(s, false);
}

struct space capacity_space(struct meta_server *s)
{
    return space_of_all_kinds(s, false);
}

struct space_outlook capacity_of_default(struct meta_server *s, struct space *space)
{
    restrict_to_default(s, space, space->stores);
    return space_outlook(space, false);
}

struct layout_space capacity_of_layout(struct meta_server *s, const struct space *space, const struct layout *l)
{
    const struct layout_shape shape = l->shape;
    struct placement_store *stores = tc_calloc(space->n_stores + 1, sizeof(*stores));
    struct layout_space fits;
    double limit = INFINITY;

    for (uint32_t i = 0; i < space->n_stores; i++) {
        stores[i] = space->stores[i];
        if (space->nodes[i].held > 0 && stores[i].alive)
            limit = fmin(limit, migration_stub_limit(store_find_health(s, stores[i].store)) / space->nodes[i].held);
        if (!disk_kind_fits(node_disk_kind(s, stores[i].store), shape.disks))
            stores[i].role = PLACEMENT_OUT;
    }
    fits = space_of_layout(space, stores, shape.k, shape.m, promise_in_force(s, l));
    fits.free = space_bytes(fmin((double)fits.free, limit));
    free(stores);
    return stores_unheard(s) ? (struct layout_space){0} : fits;
}

/* ---- weights ---- */

static bool is_weighed(const struct space *space, uint32_t i)
{
    return space->nodes[i].total && space->stores[i].role != PLACEMENT_OUT;
}

/* Whether @weight differs from the node's usable size by an amount that matters, given its free space. */
static bool is_off(const struct space *space, uint32_t i, uint64_t weight)
{
    uint64_t size = space->stores[i].capacity, left = MIN(space->nodes[i].free, size);
    uint64_t tolerance = MAX(left / 16, MIN(left / 2, JOURNAL_BYTES));

    return MAX(size, weight) - MIN(size, weight) > MAX(tolerance, size / 64);
}

/* The nodes' shares of the placement table. The caller frees the array. */
static struct placement_seat *default_seats(struct meta_server *s, const struct space *space)
{
    struct placement_store *stores = tc_calloc(space->n_stores + 1, sizeof(*stores));
    struct placement_seat *seats;

    memcpy(stores, space->stores, space->n_stores * sizeof(*stores));
    restrict_to_default(s, space, stores);
    seats = placement_seats(stores, space->n_stores, space->n);
    free(stores);
    return seats;
}

/* A new leader does not know its predecessor's weights. It takes those that the table implies unless one is off, so that nothing moves. */
static void weigh(struct meta_server *s, const struct space *space, bool from_table)
{
    struct placement_seat *seats = default_seats(s, space);
    uint64_t *implied = tc_calloc(space->n_stores + 1, sizeof(*implied));

    for (uint32_t i = 0; i < space->n_stores && from_table; i++) {
        if (!is_weighed(space, i) || seats[i].share == 0)
            continue;
        implied[i] = (uint64_t)fmin((double)space->stores[i].capacity * space->nodes[i].held / seats[i].share, 0x1p62);
        from_table = space->nodes[i].coming == 0 && !is_off(space, i, implied[i]);
    }
    for (uint32_t i = 0; i < space->n_stores; i++) {
        struct meta_store *h = store_find_health(s, space->stores[i].store);

        if (!space->nodes[i].total)
            continue;
        h->weight = from_table && implied[i] ? implied[i] : space->stores[i].capacity;
        h->weighed_at = env_now(s->env);
    }
    free(implied);
    free(seats);
}

/*
 * Other programs make the usable sizes fluctuate, and every change of the weights moves data. The weights are therefore renewed only when
 * one has been off for a while. They are renewed together, to stay comparable.
 */
static void update_weights(struct meta_server *s, const struct space *space)
{
    uint64_t now = env_now(s->env), *since = &s->lead->space.drifting_since;
    bool missing = false, drifting = false;

    for (uint32_t i = 0; i < space->n_stores; i++) {
        const struct meta_store *h = store_find_health(s, space->stores[i].store);

        missing = missing || (is_weighed(space, i) && h->weighed_at <= s->lead->began);
        drifting = drifting || (is_weighed(space, i) && is_off(space, i, h->weight));
    }
    if (!drifting || !*since)
        *since = drifting ? now : 0;
    if (missing || (drifting && now - *since >= DRIFT_NS)) {
        weigh(s, space, missing);
        *since = 0;
    }
}

struct placement_store *capacity_stores(struct meta_server *s, uint32_t *ret_n)
{
    struct space space = space_of_all_kinds(s, false);

    update_weights(s, &space);
    for (uint32_t i = 0; i < space.n_stores; i++) {
        if (is_weighed(&space, i))
            space.stores[i].capacity = store_find_health(s, space.stores[i].store)->weight;
    }
    free(space.nodes);
    *ret_n = space.n_stores;
    return space.stores;
}

struct placement_store *capacity_stores_now(struct meta_server *s, uint32_t *ret_n)
{
    struct space space = space_of_all_kinds(s, false);

    free(space.nodes);
    *ret_n = space.n_stores;
    return space.stores;
}

/* ---- stored and available bytes ---- */

static bool has_leftovers(const struct meta_server *s)
{
    return s->lead->space.moved_at && env_now(s->env) - s->lead->space.moved_at < LEFTOVERS_NS;
}

/* After a move, the nodes' figures include former replicas. The metadata's count does not, but it also leaves out snapshots. */
uint64_t capacity_stored(struct meta_server *s)
{
    struct space space = space_now(s);
    uint64_t stored = space_outlook(&space, false).stored, inodes, blocks;
    struct fsm_snapshot snapshot;

    if (has_leftovers(s)) {
        double lowest = fsm_snapshot_next(s->fsm, 0, &snapshot) ? (double)space_outlook(&space, true).stored : 0;

        fsm_usage(s->fsm, &inodes, &blocks);
        stored = (uint64_t)MIN((double)stored, MAX(lowest, (double)blocks * BLOCK_SIZE * space.cost));
    }
    space_fini(&space);
    return stored;
}

void capacity_available(struct meta_server *s, uint64_t *ret_available, uint64_t *ret_writable)
{
    struct lead *l = s->lead;

    if (!l->space.current) {
        struct space space = space_now(s);

        l->space.available = space.available;
        l->space.writable = space.writable;
        l->space.current = true;
        space_fini(&space);
    }
    *ret_available = l->space.available;
    *ret_writable = l->space.writable;
}

/* ---- status ---- */

static uint64_t whole_bytes(double bytes)
{
    return (uint64_t)fmin(fmax(bytes, 0), 0x1p62);
}

/* The disks that would raise the usable capacity to @usable. */
static struct status_growth growth_to(struct meta_server *s, struct meta_status *d, const struct space *space, double usable)
{
    uint64_t *bytes = tc_calloc(space->n_stores + 1, sizeof(*bytes));
    struct status_growth g = {.present = true, .usable = whole_bytes(usable)};

    g.new_servers = space_needs(space, g.usable, bytes);
    for (uint32_t i = 0; i < space->n_stores; i++) {
        if (bytes[i])
            *STATUS_APPEND(&d->pool, g.disks) = (struct status_disk){.beside = fsm_store(s->fsm, space->stores[i].store)->node,
                                                                     .bytes = whole_bytes((double)bytes[i])};
    }
    free(bytes);
    return g;
}

static bool is_crowded(const struct space *space, uint32_t i)
{
    uint64_t size = 0;

    for (uint32_t k = 0; k < space->n_stores; k++)
        size += space->nodes[k].first == space->nodes[i].first ? space->stores[k].capacity : 0;
    return size < space->nodes[i].total / CROWDED_DIVISOR;
}

/* The highest fill level among the nodes that Tercet's own data has made nearly full, or 0. */
static double fullest_node(struct meta_server *s, const struct space *space, double trash, double deleted_stripes)
{
    double most = 0;

    for (uint32_t i = 0; i < space->n_stores; i++) {
        const struct space_node *node = &space->nodes[i];
        const double used = (double)node->used - (double)node->fragment_bytes * deleted_stripes;

        if (space->stores[i].role == PLACEMENT_FULL && store_find_health(s, space->stores[i].store)->filled && !is_crowded(space, i))
            most = fmax(most, (used * space->cost - trash * node->held) / (double)space->stores[i].capacity);
    }
    return most;
}

/* The bytes of files that would leave the disks of the default class if they ran short of space. */
static double leaving_bytes(struct meta_server *s, const struct space *space)
{
    double bytes = 0, held = 0;

    for (uint32_t i = 0; i < space->n_stores; i++) {
        if (space->nodes[i].total && space->stores[i].alive) {
            bytes += (double)migration_leaving(s, store_find_health(s, space->stores[i].store));
            held += space->nodes[i].held;
        }
    }
    return held > 0 ? bytes / held : 0;
}

/* The fragments of failed nodes that the others still have to take over. Only the fullest position is certain to have all of its own. */
static double fragments_due(const struct space *space, const struct meta_status *d)
{
    double per_group = 0, due = 0;

    for (uint32_t i = 0; i < space->n_stores; i++) {
        if (space->stores[i].alive && !space->stores[i].foreign && d->stores.items[i].holder_groups && !d->stores.items[i].leaving)
            per_group = fmax(per_group, (double)space->nodes[i].fragment_bytes / (double)d->stores.items[i].holder_groups);
    }
    for (uint32_t i = 0; i < space->n_stores; i++) {
        const struct placement_store *node = &space->stores[i];
        const double last_reported = space->nodes[i].total ? (double)space->nodes[i].fragment_bytes : (double)INFINITY;

        if (!node->alive && !node->foreign && node->role == PLACEMENT_OUT)
            due += fmin(per_group * (double)d->stores.items[i].holder_groups, last_reported);
    }
    return due;
}

/* The most bytes of files that stripes hold in the space that one byte takes as replicas. Deleting such files frees that much less. */
static double stripe_density(struct meta_server *s, const struct space *space, double striped)
{
    const struct classes *c = fsm_classes(s->fsm);
    double fragments = 1, most = 1;

    for (uint32_t i = 0; i < layout_count(c); i++)
        most = fmax(most, (double)space->n * c->layouts[i].shape.k / (c->layouts[i].shape.k + c->layouts[i].shape.m));
    for (uint32_t i = 0; i < space->n_stores; i++)
        fragments += space->stores[i].gone ? 0 : (double)space->nodes[i].fragment_bytes;
    return fmax(striped * space->n / fragments, most); /* Compression raises it, and narrow stripes lower only the average. */
}

/*
 * Neither the leaving bytes nor the trash count, because they give way. While data moves, the cluster is judged by the placement that it
 * is heading for. Nobody knows how much of the trash is in stripes, so the replicas get credit only for what cannot be.
 */
static void add_fill(struct meta_server *s, const struct space *space, const struct space_outlook *o, bool moving, struct meta_status *d)
{
    uint64_t names, blocks;
    const double striped = migration_striped(s), due = fragments_due(space, d);
    double deleted_stripes, trash, live, taken, excess, fill, fullest = 0;

    fsm_trash_usage(s->fsm, &names, &blocks);
    deleted_stripes = fmin((double)blocks * BLOCK_SIZE / (striped + 1), 1); /* a fraction */
    trash = (fmax((double)blocks * BLOCK_SIZE - striped, 0) + leaving_bytes(s, space)) * space->cost;
    live = fmax((double)o->stored - trash, 0);
    taken = live + ((double)o->striped + due * space->cost / space->n) * (1 - deleted_stripes);
    fill = taken / (double)o->usable;
    if (!moving) {
        fullest = fullest_node(s, space, trash, deleted_stripes);
        fill = fmax(fmax(fill, fullest), taken / (double)(o->stored + o->striped + space->available + 1));
    }
    STATUS_SET(&d->capacity, percent_full, (uint64_t)(100 * fmin(fill, 1) + 0.5));
    if (fill < FILL_WARNING && fullest <= FILL_TARGET)
        return;
    excess = taken * (1 - FILL_TARGET / fill);
    excess += fmin(excess, taken - live) * (stripe_density(s, space, striped) - 1); /* The deleted files may all be in stripes. */
    STATUS_SET(&d->capacity, excess, whole_bytes(excess / space->cost));
    d->capacity.to_relieve = growth_to(s, d, space, (double)o->usable * fill / FILL_TARGET);
}

void capacity_status(struct meta_server *s, struct meta_status *d)
{
    struct space space = space_now(s);
    bool moving = has_leftovers(s), quarantined = false;
    struct space_outlook o = space_outlook(&space, moving);

    ASSERT(space.n_stores <= d->stores.n);
    for (uint32_t i = 0; i < space.n_stores; i++) {
        if (space.nodes[i].total) {
            STATUS_SET(&d->stores.items[i], usable, whole_bytes((double)space.stores[i].capacity));
            STATUS_SET(&d->stores.items[i], crowded, is_crowded(&space, i));
            quarantined = quarantined || store_find_health(s, space.stores[i].store)->aside_bytes;
        }
    }
    if (o.usable && !stores_unheard(s)) {
        bool stranded;

        STATUS_SET(&d->capacity, usable, whole_bytes((double)o.usable));
        STATUS_SET(&d->capacity, available, whole_bytes((double)space.available));
        if (quarantined) { /* Those files are no reason to buy disks or to delete users' files. */
            space_fini(&space);
            space = space_measured(s, true);
            o = space_outlook(&space, moving);
        }
        stranded = o.stranded > o.usable / 100; /* Less than that is rounding. */
        STATUS_SET(&d->capacity, stranded, whole_bytes(stranded ? (double)o.stranded : 0));
        if (stranded)
            d->capacity.to_use_stranded = growth_to(s, d, &space, (double)o.complete);
        add_fill(s, &space, &o, moving, d);
    }
    space_fini(&space);
}
