/* SPDX-License-Identifier: Apache-2.0 */
/* Implements server_status_holders.h in one pass over the holder groups. */
#include "meta/status/server_status_holders.h"

#include <inttypes.h>

#include "common/status/holder_sets.h"
#include "common/wire/groups.h"
#include "common/wire/map_work.h"
#include "meta/class/class.h"
#include "meta/nodes/server_table_plans.h"

static const char *restriction(uint32_t disks)
{
    return disks == DISK_ANY ? NULL : disk_kind_name(disks);
}

/* Returns the buffer for the layout's groups. */
static char *add_layout(struct meta_server *s, struct meta_status *d, const struct classes *c, const struct layout *l)
{
    const struct table_plan *plan = s->lead ? table_plan_of(s, l->id) : NULL;
    struct status_layout *out = STATUS_APPEND(&d->pool, d->layouts);
    const struct storage_class *owner = class_by_id(c, l->class_id);
    char *text = status_keep(&d->pool, tc_calloc(l->n_groups + 1, HOLDER_SET_TEXT_MAX));

    *out = (struct status_layout){.id = l->id, .name = owner ? owner->name : NULL, .k = l->shape.k, .m = l->shape.m,
                                  .disks = restriction(l->shape.disks), .closed = l->closed,
                                  .promised = survival_to_status(plan ? promise_in_force(s, l) : layout_promised(l))};
    if (plan && plan->surveyed)
        out->survives = survival_to_status(plan->survives);
    *STATUS_APPEND(&d->pool, d->holder_sets.tables) = text;
    count_table_pass(l->n_groups, shape_width(l->shape));
    return text;
}

/* Lists the nodes, and one more that stands for any vacant position. Returns which of them may be up. */
static const bool *add_nodes(struct meta_server *s, struct meta_status *d)
{
    uint32_t n;
    const struct fsm_store *all = fsm_stores(s->fsm, &n);
    bool *up = status_keep(&d->pool, tc_calloc(n + 1, sizeof *up));
    const bool unheard = !s->lead || stores_unheard(s);

    for (uint32_t i = 0; i <= n; i++) {
        const bool exists = i < n && all[i].state != STORE_REPLACED;

        *STATUS_APPEND(&d->pool, d->holder_sets.nodes) = exists ? all[i].node : 0;
        up[i] = exists && (unheard || store_up(s, all[i].store));
        if (exists && resume_awaits(s, all[i].store))
            *STATUS_APPEND(&d->pool, d->resume_awaits) = all[i].node;
    }
    return up;
}

static struct holder_set members_of(struct meta_server *s, const struct map_pg *g)
{
    uint32_t n;
    const struct fsm_store *all = fsm_stores(s->fsm, &n);
    struct holder_set set = {.n = g->n + g->n_next};

    for (uint32_t i = 0; i < set.n; i++) {
        const struct fsm_store *st = fsm_store(s->fsm, i < g->n ? g->voters[i] : g->next[i - g->n]);

        set.members[i] = (uint16_t)(st ? st - all : n);
    }
    return set;
}

static void count_group(const struct map_pg *g, const uint16_t *members, const bool *up, struct group_counts *counts,
                        struct status_pg_counts *sum)
{
    uint32_t left = 0;

    for (uint32_t i = 0; i < g->n; i++) {
        left += up[members[i]];
        counts[members[i]].pgs++;
        counts[members[i]].holder_groups++;
        if (g->n_next && g->next[i] != g->voters[i]) {
            counts[members[i]].leaving++;
            counts[members[g->n + i]].coming++;
        }
    }
    sum->total++;
    sum->rebuilding += g->n_next && left < g->n && left >= g->quorums.r;
    if (left < g->quorums.r)
        sum->unavailable++;
    else if (g->n_next)
        sum->moving++;
    else if (left < g->n)
        sum->degraded++;
    else
        sum->healthy++;
}

void holders_status(struct meta_server *s, struct meta_status *d, struct group_counts *counts)
{
    const struct classes *c = fsm_classes(s->fsm);
    struct status_pg_counts *sum = &d->holder_groups;
    const bool *up;
    char *text = NULL;

    d->default_disks = c ? restriction(c->default_disks) : NULL;
    d->deletions_paused = c && c->paused;
    d->class_commands = true;
    if (!layout_count(c))
        return;
    sum->present = d->holder_sets.present = true;
    up = add_nodes(s, d);
    FOR_EACH_HOLDER_GROUP(it, c) {
        const struct holder_set set = members_of(s, it.group);

        if (group_number(it.id) == 0)
            text = add_layout(s, d, c, it.layout);
        text = holder_set_write(text, &set);
        count_group(it.group, set.members, up, counts, sum);
    }
    /* An older command takes this for groups that have no replicas, and so lets no server be stopped. */
    json_array_append_new(d->replica_sets, json_pack("[I,{s:[],s:i,s:i}]", (json_int_t)sum->total, "nodes", "w", 1, "r", 1));
    if (sum->unavailable)
        problem_add(d, PROBLEM_HOLDERS_UNAVAILABLE, 0, "%" PRIu64 " of %" PRIu64 " holder groups have too few nodes up to be read",
                    sum->unavailable, sum->total);
}
