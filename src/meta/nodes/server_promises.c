/* SPDX-License-Identifier: Apache-2.0 */
/* Implements server_promises.h. A layout's promise is in the map, whereas that of the placement table follows from its nodes. */
#include "meta/nodes/server_promises.h"

#include <inttypes.h>

#include "common/wire/map_work.h"
#include "meta/class/class.h"
#include "meta/class/migration.h"
#include "meta/nodes/server_plan_job.h"
#include "meta/nodes/server_table_plans.h"
#include "meta/server/server_internal.h"

/* ---- Drains and removals ---- */

struct departure_cost {
    struct survival owed, left;
};

/* What the table survives without @store, and what it owes. It owes no more than it has, or than its nodes could give it. */
static struct departure_cost cost_of_departure(struct meta_server *s, const struct layout *l, uint64_t store, bool removed)
{
    struct placement_task t = table_task(s, l, l ? l->shape.disks : default_disks(s));
    struct placement_store *stores = (struct placement_store *)t.stores, *node = &stores[placement_find(stores, t.n_stores, store)];
    struct placement_seat *seats = placement_holder_seats(&t, &(struct placement_limits){0}, NULL);
    struct departure_cost cost;
    bool *members = placement_members(&t);

    count_table_pass(t.pg_count, t.n);
    for (uint32_t i = 0; !l && i < t.n_stores; i++) { /* The promise falls by itself once a node of another kind is empty. */
        if (stores[i].foreign && &stores[i] != node)
            members[i] = stores[i].stocked = false;
    }
    cost.owed = placement_best(&t, seats, members, node->role == PLACEMENT_OUT && !node->lost && !node->foreign);
    node->role = PLACEMENT_OUT;
    node->lost = node->foreign = false;
    node->gone = removed;
    cost.owed = survival_min(cost.owed, placement_best(&t, seats, members, true));
    cost.owed = l ? survival_min(cost.owed, t.promised) : cost.owed;
    cost.left = placement_best(&t, seats, members, false);
    free(members);
    free(seats);
    free(stores);
    return cost;
}

int promises_judge_departure(struct meta_server *s, const struct node_admin_req *req, struct layout_promise promises[LAYOUTS_MAX],
                             struct node_admin_req *out)
{
    const struct classes *c = fsm_classes(s->fsm);
    const struct fsm_store *st = fsm_store_of_node(s->fsm, req->node);
    const struct survival accepted = survival_uniform(req->accepts - 1); /* Without a confirmation, this exceeds every promise. */

    *out = (struct node_admin_req){.node = req->node, .admin = req->admin, .promises.items = promises};
    if (!st || !fsm_has_table(s->fsm) || (req->admin != STORE_DRAIN && req->admin != STORE_REMOVE) ||
        (st->admin == STORE_DRAIN && !req->accepts) || !TC_RULE(DRAINS_KEEP_PROMISE))
        return 0;
    out->accepts = req->accepts;
    if (s->lead->layouts.in_flight || (fsm_level(s->fsm) < LEVEL_POSIX && !layouts_surveyed(s))) /* A promise may be about to rise. */
        return -TC_E_AGAIN;
    for (uint32_t i = 0; i <= layout_count(c); i++) {
        const struct layout *l = i ? &c->layouts[i - 1] : NULL;
        const struct departure_cost cost = cost_of_departure(s, l, st->store, req->admin == STORE_REMOVE);
        const struct survival lowered = survival_max(cost.left, accepted);

        if (!survival_keeps(cost.left, survival_min(cost.owed, accepted)))
            return stores_unheard(s) ? -TC_E_AGAIN : -TC_E_QUORUM_LOST;
        if (l && !survival_keeps(lowered, promise_in_force(s, l))) /* The node may be keeping former fragments for that promise. */
            promises[out->promises.n++] = layout_promise_of(l, survival_min(lowered, promise_in_force(s, l)));
    }
    return out->promises.n ? level_ask(s, LEVEL_POSIX) : 0;
}

/* ---- Class commands ---- */

bool layouts_surveyed(struct meta_server *s)
{
    const struct classes *c = fsm_classes(s->fsm);

    for (uint32_t i = 0; i < layout_count(c); i++) {
        if (!table_plan_of(s, c->layouts[i].id)->surveyed)
            return false;
    }
    return true;
}

/* An operator who accepts a crowded layout gives up only what it lacks. Otherwise the aim is to use the space of unequal machines. */
uint32_t promises_accepted(struct meta_server *s, const struct class_req *req, struct layout_promise out[LAYOUTS_MAX])
{
    const struct classes *c = fsm_classes(s->fsm);
    const struct storage_class *class = req->op == CLASS_EDIT && req->accepts ? class_by_name(c, req->name) : NULL;
    uint32_t n = 0;

    for (uint32_t i = 0; class && i < c->n_layouts; i++) {
        const struct layout *l = &c->layouts[i];
        const struct survival spared = layout_is_crowded(s, l) ? table_plan_of(s, l->id)->survives : (struct survival){.disks = l->shape.m};

        if (l->class_id == class->id)
            out[n++] = layout_promise_of(l, survival_min(promise_in_force(s, l), survival_max(spared, survival_uniform(req->accepts - 1))));
    }
    return n;
}

/* ---- Plans ---- */

static void promise_raised(struct meta_server *s, int status TC_UNUSED)
{
    placement_soon(s);
}

/* While a node is away, tighter limits may seem cheap only because its capacity is missing, and its devices may be unknown. */
static bool all_nodes_present(const struct placement_task *t)
{
    for (const struct placement_store *node = t->stores; node < t->stores + t->n_stores; node++) {
        if (node->lost || (node->role == PLACEMENT_KEEP && !node->foreign))
            return false;
    }
    return true;
}

static void raise_promise(struct meta_server *s, const struct layout *l, const struct plan_job *job)
{
    const struct survival promised = layout_promised(l), kept = survival_min(job->plan.offered, job->plan.survives);
    struct layout_promise raised = layout_promise_of(l, survival_max(promised, kept));

    /* Without a time for the next plan, something has changed since this one began. */
    if (survival_keeps(promised, kept) || job->plan.n_moves || job->plan.moving || !all_nodes_present(&job->task) || !s->lead->plan_at ||
        fsm_level(s->fsm) < LEVEL_POSIX || s->lead->layouts.in_flight || s->lead->node_admin.in_flight)
        return;
    LOG_INFO("meta", "a layout now promises to survive more failures", "layout=%" PRIu64 " zones=%u machines=%u disks=%u", l->id,
             raised.survives.zones, raised.survives.machines, raised.survives.disks);
    (void)proposal_submit(s, &s->lead->layouts, CMD_LAYOUTS, &cmd_layouts_schema, &(struct cmd_layouts){.promises = {&raised, 1}},
                          promise_raised);
}

/* Whether data of a class is held on the disks of the default class, and those are short of space or have overflowed already. */
static bool must_spill(struct meta_server *s, bool overflowed)
{
    const struct classes *c = fsm_classes(s->fsm);

    for (uint32_t i = 0; default_disks(s) != DISK_ANY && i < c->n_layouts; i++) {
        const struct layout *l = &c->layouts[i];

        if (!l->closed && l->shape.disks != c->default_disks && table_plan_of(s, l->id)->blocked &&
            (overflowed || migration_is_urgent(s, l->class_id)))
            return TC_RULE(SPILL_REPLICAS);
    }
    return false;
}

void promises_take_plan(struct meta_server *s, const struct plan_job *job)
{
    const struct layout *l = layout_by_id(fsm_classes(s->fsm), job->task.layout);
    struct table_plan *table = table_plan_of(s, job->task.layout), *replicas = table_plan_of(s, 0);
    bool spills;

    table->surveyed = true;
    table->promised = job->plan.promised;
    table->survives = job->plan.survives;
    table->blocked = job->plan.blocked;
    table->withheld = job->plan.withheld;
    if (l)
        raise_promise(s, l, job);
    spills = must_spill(s, replicas->spills);
    if (spills == replicas->spills)
        return;
    LOG_INFO("meta", spills ? "placing replicas on all kinds of disk, because a class cannot take data"
                            : "returning replicas to the disks of the class default", "disks=%s", disk_kind_name(default_disks(s)));
    replicas->spills = spills;
    placement_soon(s);
}

bool promises_know_layouts(struct meta_server *s)
{
    const struct classes *c = fsm_classes(s->fsm);
    bool known = true;

    for (uint32_t i = 0; default_disks(s) != DISK_ANY && i < c->n_layouts; i++) {
        struct table_plan *table = table_plan_of(s, c->layouts[i].id);

        table->due = table->due || !table->surveyed;
        known = known && table->surveyed;
    }
    table_plan_of(s, 0)->due = !known;
    return known;
}

void promises_beat(struct meta_server *s, struct store_beat_res *res)
{
    const struct table_plan *replicas = table_plan_of(s, 0);

    res->has_promised = true;
    res->promised = replicas->surveyed ? replicas->promised : survival_uniform(fsm_genesis(s->fsm)->n - 1);
}

bool layout_is_crowded(struct meta_server *s, const struct layout *l)
{
    const struct table_plan *table = table_plan_of(s, l ? l->id : 0);

    return table->surveyed && !survival_keeps(table->survives, l ? layout_promised(l) : table->promised);
}

uint32_t default_disks_now(struct meta_server *s)
{
    return default_disks(s) == DISK_ANY || table_plan_of(s, 0)->spills ? DISK_ANY : default_disks(s);
}
