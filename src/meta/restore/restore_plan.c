/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides whether a restore of the metadata may go ahead, and with which placement table (see restore_plan.h). Storage nodes delete
 * whatever the restored map does not assign to them. A restore therefore needs the newest map that exists, and goes ahead only if enough
 * nodes have answered to be sure of it, or if the operator has chosen a placement.
 */
#include "meta/restore/restore_plan.h"

#include "common/wire/groups.h"
#include "common/wire/narrowed_sets.h"

#define UNSEEN_BUMPS 4 /* They pass a restore that only the silent nodes know of, if its state was less than eight days old. */

/* A silent node of @voters, if so many are silent that a write quorum of them could know a newer map; otherwise 0. */
static uint32_t silent_of(const struct nodes_answer *a, const uint64_t *voters, unsigned n, uint32_t w)
{
    uint32_t node = 0;
    unsigned silent = 0;

    for (unsigned i = 0; i < n; i++) {
        const struct map_store *st = map_store(a->newest, voters[i]);

        if (st && !a->has_map(a->arg, st->endpoint)) {
            node = st->node;
            silent++;
        }
    }
    return silent >= MIN(w, n) ? node : 0;
}

static uint32_t silent_node(const struct older_state *o, const struct nodes_answer *a)
{
    const struct map *m = a->newest;
    uint32_t node = 0, silent = 0;

    for (uint32_t i = 0; i < m->n_stores; i++)
        silent += m->stores[i].state != STORE_REPLACED && !a->has_map(a->arg, m->stores[i].endpoint);
    for (uint32_t i = 0; m->pgs && i < m->pg_count && !node; i++) {
        node = silent_of(a, m->pgs[i].voters, m->pgs[i].n, map_pg_doubt_from(&m->pgs[i], silent));
        node = node ? node : silent_of(a, m->pgs[i].next, m->pgs[i].n_next, m->pgs[i].next_quorums.w);
    }
    for (uint32_t i = 0; !m->pgs && i < o->n_stores && !node; i++) { /* A map without a table has no quorums, so every node counts. */
        if (o->stores[i].state != STORE_REPLACED && !a->has_map(a->arg, o->stores[i].endpoint))
            node = o->stores[i].node;
    }
    return node;
}

/* Counts the members of @set that are @absent, and stores one of them in *@ret. */
static uint32_t count_absent(const uint64_t *set, unsigned n, struct wire_u64s absent, uint64_t *ret)
{
    uint32_t count = 0;

    for (unsigned v = 0; v < n; v++) {
        for (uint32_t i = 0; i < absent.n; i++) {
            if (absent.items[i] == set[v]) {
                *ret = set[v];
                count++;
            }
        }
    }
    return count;
}

struct holder_losses holder_losses(const struct map *m, struct wire_u64s absent)
{
    struct holder_losses losses = {0};

    FOR_EACH_HOLDER_GROUP(it, m->classes) {
        const struct map_pg *g = it.group;
        const struct layout_shape shape = it.layout->shape;
        const uint32_t doubt_from = MIN(shape.k, shape.m + 1); /* Any k members can complete a transition without the others. */
        uint64_t one = 0;
        uint32_t missing = count_absent(g->voters, g->n, absent, &one), members = 0;

        for (unsigned v = 0; missing && v < g->n; v++)
            members += map_store_there(m, g->voters[v]) != NULL;
        losses.total++;
        losses.without_quorum += missing && members - missing < shape.k;
        if (missing >= doubt_from || count_absent(g->next, g->n_next, absent, &one) >= doubt_from) {
            losses.in_doubt++;
            losses.node = map_store(m, one)->node;
        }
    }
    return losses;
}

/* A silent node that may know a newer table of some layout, or 0. */
static uint32_t silent_holder(const struct nodes_answer *a)
{
    const struct map *m = a->newest;
    struct wire_u64s silent = {tc_calloc(m->n_stores, sizeof(uint64_t)), 0};
    uint32_t node;

    for (uint32_t i = 0; i < m->n_stores; i++) {
        if (m->stores[i].state != STORE_REPLACED && !a->has_map(a->arg, m->stores[i].endpoint))
            silent.items[silent.n++] = m->stores[i].store;
    }
    node = holder_losses(m, silent).node;
    free(silent.items);
    return node;
}

/* A node of the state that the map lacks, or 0. */
static uint32_t missing_node(const struct older_state *o, const struct map *m)
{
    for (uint32_t i = 0; i < o->n_stores; i++) {
        if (o->stores[i].state != STORE_REPLACED && !map_store_there(m, o->stores[i].store))
            return o->stores[i].node;
    }
    return 0;
}

/* If both have the same nodes, and each of them holds every placement group, the state's placement takes nothing from any node. */
static bool all_hold_everything(const struct older_state *o, const struct map *m)
{
    uint32_t in_state = 0, in_map = 0;

    for (uint32_t i = 0; i < o->n_stores; i++)
        in_state += o->stores[i].state != STORE_REPLACED;
    for (uint32_t i = 0; i < m->n_stores; i++)
        in_map += m->stores[i].state != STORE_REPLACED;
    for (uint32_t i = 0; m->pgs && i < m->pg_count; i++) {
        if (replication_narrowed(m->pgs[i].quorums))
            return false;
    }
    if (map_unconverted(m->pgs, m->pg_count, (struct replication){m->n, m->w, m->r}) || (o->replicas < m->n && m->epoch <= o->map_epoch))
        return false;
    return m->pgs && in_map <= m->n && (!o->n_stores || (in_state == in_map && !missing_node(o, m)));
}

static struct restore_plan choose_placement(const struct older_state *o, const struct nodes_answer *a)
{
    const struct map *m = a->newest;
    uint32_t silent, missing;

    if (o->placement == PLACEMENT_OWN || (o->placement == PLACEMENT_AUTO && !a->asked))
        return (struct restore_plan){.placement = PLACEMENT_OWN};
    if (!m->epoch)
        return (struct restore_plan){.refusal = RESTORE_NO_NODES};
    if (o->placement == PLACEMENT_NODES)
        return (struct restore_plan){.placement = PLACEMENT_NODES};
    silent = silent_holder(a);
    if (silent)
        return (struct restore_plan){.refusal = RESTORE_TOO_FEW_NODES, .node = silent};
    silent = silent_node(o, a);
    missing = missing_node(o, m);
    if (silent && !all_hold_everything(o, m))
        return (struct restore_plan){.refusal = RESTORE_TOO_FEW_NODES, .node = silent};
    if (missing && m->epoch >= o->map_epoch + MAP_LEAP / 2)
        return (struct restore_plan){.refusal = RESTORE_EARLIER_RESTORE, .node = missing};
    if (o->replicas < m->n) /* The replication factor may have been raised since, and only the map keeps every group on every node. */
        return (struct restore_plan){.placement = PLACEMENT_NODES, .node = silent};
    return (struct restore_plan){.placement = silent ? PLACEMENT_OWN : PLACEMENT_NODES, .node = silent};
}

static uint32_t first_responder(const struct nodes_answer *a)
{
    uint32_t node = 0;

    for (const struct map_store *st = a->newest->stores; st < a->newest->stores + a->newest->n_stores; st++) {
        if (st->state != STORE_REPLACED && (!node || st->node < node) && a->has_map(a->arg, st->endpoint))
            node = st->node;
    }
    return node;
}

struct restore_plan restore_plan(const struct older_state *o, const struct nodes_answer *a)
{
    struct restore_plan plan = choose_placement(o, a);

    plan.reached = a->newest->reached;
    if (silent_node(o, a)) {
        plan.reached = MAX(plan.reached, MAX(a->newest->epoch, o->map_epoch)) + UNSEEN_BUMPS * MAP_LEAP;
        plan.witness = first_responder(a);
    }
    return plan;
}

/* Without a table, only the map's epoch, its list of snapshots, and its classes with their nodes count. */
struct buf *restore_map_encode(const struct map *newest, const struct restore_plan *plan)
{
    struct wire_arena arena = {0};
    struct cluster_map msg = {0};
    struct buf *b;

    if (newest->epoch)
        map_to_msg(newest, &arena, &msg);
    else if (!plan->reached)
        return buf_copy("", 0);
    msg.has_keys = false;
    msg.dead.n = msg.survivors.n = 0;
    msg.reached = plan->reached;
    msg.witness = plan->witness;
    if (plan->placement != PLACEMENT_NODES)
        msg.sets.n = msg.pg_set_of.n = msg.pg_epochs.n = 0;
    b = wire_encode(&cluster_map_schema, &msg);
    wire_arena_fini(&arena);
    return b;
}

bool restore_map_lists_snapshots(const struct buf *stores_map)
{
    struct wire_arena arena = {0};
    struct cluster_map msg;
    bool lists = wire_decode(slice_of(stores_map->data, stores_map->len), &cluster_map_schema, &arena, &msg) == 0 && msg.has_snapshots;

    wire_arena_fini(&arena);
    return lists;
}
