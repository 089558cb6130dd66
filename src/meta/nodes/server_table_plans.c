/* SPDX-License-Identifier: Apache-2.0 */
/* Implements server_table_plans.h. The list is in the order in which the tables get their turns. */
#include "meta/nodes/server_table_plans.h"

#include <utlist.h>

#include "meta/class/class_restore.h"
#include "meta/nodes/server_capacity.h"
#include "meta/server/server_internal.h"

struct survival promise_in_force(struct meta_server *s, const struct layout *l)
{
    return l->has_promised ? l->promised : survival_max(layout_promised(l), table_plan_of(s, l->id)->survives);
}

struct placement_task table_task(struct meta_server *s, const struct layout *l, uint32_t disks)
{
    const struct genesis *g = fsm_genesis(s->fsm);
    struct placement_task t = {.n = g->n, .quorum = MAX(g->r, 1), .pgs = fsm_pg(s->fsm, 0), .pg_count = g->pg_count};
    struct placement_store *stores;

    if (l)
        t = (struct placement_task){.n = shape_width(l->shape), .quorum = l->shape.k, .pgs = l->groups, .pg_count = l->n_groups,
                                    .parity = l->shape.m, .promised = promise_in_force(s, l), .layout = l->id};
    stores = capacity_stores(s, &t.n_stores);
    layout_restrict(s, stores, t.n_stores, disks, t.n);
    t.stores = l ? vacancies_append(stores, &t.n_stores) : stores;
    return t;
}

struct table_plan *table_plan_of(struct meta_server *s, uint64_t layout)
{
    const struct layout *l;
    struct table_plan *t;
    uint32_t groups;

    DL_SEARCH_SCALAR(s->lead->plans, t, layout, layout);
    if (t)
        return t;
    l = layout_by_id(fsm_classes(s->fsm), layout);
    ASSERT(l || !layout);
    groups = l ? l->n_groups : fsm_genesis(s->fsm)->pg_count;
    t = tc_malloc(sizeof(*t));
    *t = (struct table_plan){.layout = layout, .why = tc_calloc(groups, sizeof(*t->why)), .former = tc_calloc(groups, sizeof(*t->former)),
                             .ready = l ? tc_calloc(groups, sizeof(*t->ready)) : NULL};
    DL_APPEND(s->lead->plans, t);
    return t;
}

static void plan_free(struct lead *l, struct table_plan *t)
{
    DL_DELETE(l->plans, t);
    free(t->why);
    free(t->former);
    free(t->ready);
    free(t);
}

void table_plans_free(struct lead *l)
{
    while (l->plans)
        plan_free(l, l->plans);
}

void table_plans_due(struct meta_server *s, bool outdated)
{
    const struct classes *c = fsm_classes(s->fsm);

    for (uint32_t i = 0; i <= layout_count(c); i++) {
        struct table_plan *t = table_plan_of(s, i ? c->layouts[i - 1].id : 0);

        t->due = true;
        t->idle = t->idle && !outdated;
    }
}

struct table_plan *table_plans_next(struct meta_server *s)
{
    struct table_plan *t;

    DL_FOREACH(s->lead->plans, t) {
        if (t->layout && !layout_by_id(fsm_classes(s->fsm), t->layout)) {
            plan_free(s->lead, t);
            return NULL;
        }
    }
    DL_SEARCH_SCALAR(s->lead->plans, t, due, true);
    if (t) {
        t->due = false;
        DL_DELETE(s->lead->plans, t);
        DL_APPEND(s->lead->plans, t);
    }
    return t;
}

void table_plans_total(struct lead *l)
{
    l->plan_idle = true;
    l->plan_waiting = l->plan_stuck = l->plan_stalled = l->plan_withheld = 0;
    for (const struct table_plan *t = l->plans; t; t = t->next) {
        l->plan_idle = l->plan_idle && t->idle;
        l->plan_waiting += t->waiting;
        l->plan_stuck += t->stuck;
        l->plan_stalled += t->stalled;
        l->plan_withheld += t->withheld;
    }
}

static struct holders_ready *ready_of(struct meta_server *s, uint64_t id)
{
    return &table_plan_of(s, group_layout(id))->ready[group_number(id)];
}

void holder_report_take(struct meta_server *s, uint64_t store, const struct pg_ready *report)
{
    const struct map_pg *g = group_layout(report->pg) ? groups_find(fsm_groups(s->fsm), report->pg) : NULL;
    struct holders_ready *ready;

    if (!g || g->epoch != report->epoch)
        return;
    ready = ready_of(s, report->pg);
    if (ready->epoch != g->epoch)
        *ready = (struct holders_ready){.epoch = g->epoch};
    for (unsigned v = 0; v < g->n_next; v++) {
        if (g->next[v] == store)
            ready->positions |= (uint8_t)(1U << v);
    }
}

bool holder_is_ready(struct meta_server *s, const struct group_iter *group, unsigned position)
{
    const struct holders_ready *ready = ready_of(s, group->id);

    return ready->epoch == group->group->epoch && (ready->positions >> position & 1);
}
