/* SPDX-License-Identifier: Apache-2.0 */
/* Implements promise.h. */
#include "storage/stripes/repair/promise.h"

#include "common/base/test_rules.h"

/* A layout is removed only when it is empty, so its promise then no longer matters. */
static struct survival promised_by(const struct holder_group *g)
{
    const struct layout *l = layout_by_id(g->s->map->classes, group_layout(g->id));

    return l ? layout_promised(l) : survival_uniform(g->shape.m);
}

/* Labels the members of C1 or C2 by their positions, and this node after them. */
static void label_set(const struct holder_group *g, bool next, struct domains out[SURVIVAL_MEMBERS_MAX])
{
    const uint32_t width = shape_width(g->shape);
    uint64_t stores[SURVIVAL_MEMBERS_MAX] = {0};

    for (const struct holder *h = g->of; h < g->of + g->n; h++) {
        if (h->in_c1 || next)
            stores[h->position] = h->store;
    }
    stores[width] = g->s->id.store;
    domains_in_map(g->s->map, stores, width + 1, out);
}

uint32_t promise_safe_positions(const struct holder_group *g, uint32_t positions)
{
    struct domains members[SURVIVAL_MEMBERS_MAX];

    for (unsigned next = 0; next <= (unsigned)g->moving && TC_RULE(STRIPES_KEEP_PROMISE); next++) {
        label_set(g, next, members);
        positions = survival_narrow(members, positions, g->shape.m, promised_by(g));
    }
    return positions;
}

bool promise_kept_by(const struct listed_stripe *st)
{
    uint32_t positions = 0;

    for (uint32_t p = 0; p < shape_width(st->group->shape); p++)
        positions |= (uint32_t)(stripe_fragment_at(&st->header, p) >= 0) << p;
    return promise_safe_positions(st->group, positions) == positions;
}

/* It may take several former holders to survive another loss, so each waits unless it would be lost together with its successor. */
bool promise_needs_former(const struct holder_group *g, uint32_t position, uint32_t absent)
{
    const uint32_t width = shape_width(g->shape);
    struct domains all[SURVIVAL_MEMBERS_MAX], present[SURVIVAL_MEMBERS_MAX];
    uint32_t n = 0;

    label_set(g, false, all);
    for (uint32_t p = 0; p < width; p++) {
        if (!(absent >> p & 1))
            present[n++] = all[p];
    }
    for (enum domain_level level = 0; level < DOMAIN_LEVELS; level++) {
        if (all[width].of[level] != all[position].of[level] &&
            survival_at(present, n, g->shape.k, level) < (int)survival_level(promised_by(g), level))
            return TC_RULE(SPREAD_FIRST);
    }
    return false;
}
