/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Carries the layouts through a restore or an abandonment (PROTOCOL 23.6). Nothing but the tables says where fragments are, so a restore
 * takes them from the nodes, whichever placement table it uses.
 */
#include "meta/class/class_restore.h"

#include "common/base/test_rules.h"
#include "common/wire/map_work.h"
#include "meta/fsm/fsm_int.h"
#include "meta/nodes/fsm_replication.h"
#include "meta/restore/fsm_recovery.h"

/* ---- Restores ---- */

/* Adopts the nodes of @m that its layouts name. An encoded table lists them in ascending order. */
static void holders_adopt(struct fsm *f, const struct map *m)
{
    struct layout_table tables[LAYOUTS_MAX];
    struct wire_arena arena = {0};
    const uint32_t n = m->classes->n_layouts;

    for (uint32_t t = 0; t < n; t++)
        layout_encode(&m->classes->layouts[t], &arena, &tables[t]);
    for (const struct map_store *st = m->stores; st < m->stores + m->n_stores; st++) {
        bool named = false;

        for (uint32_t t = 0; t < n && !named; t++) {
            const struct wire_u64s nodes = tables[t].nodes;
            const uint32_t at = LOWER_BOUND(i, nodes.n, nodes.items[i] < st->store);

            named = at < nodes.n && nodes.items[at] == st->store;
        }
        if (named)
            store_adopt(f, st);
    }
    wire_arena_fini(&arena);
}

void classes_adopt(struct fsm *f, const struct map *newer)
{
    struct classes *c;

    if (!newer || !newer->classes || fsm_level(f) < LEVEL_CLASSES || !TC_RULE(ADOPT_TABLES))
        return;
    c = classes_change(f);
    f->map_epoch = MAX(f->map_epoch, newer->epoch + 1); /* The number of bumps is limited, but no layout's number may be reused. */
    while (c->n_layouts)
        layout_remove(f, c->layouts[0].id);
    if (!newer->pgs) /* Otherwise all nodes come with the placement table. */
        holders_adopt(f, newer);
    free(c->kinds);
    *c = *newer->classes;
    c->kinds = tc_memdup(newer->classes->kinds, c->n_kinds * sizeof(*c->kinds));
    for (struct layout *l = c->layouts; l < c->layouts + c->n_layouts; l++)
        l->groups = tc_memdup(l->groups, l->n_groups * sizeof(*l->groups));
    if (newer->pgs)
        return;
    if (fsm_layout_exceeding(f, f->genesis.n))
        replication_set(f, (struct replication){newer->n, newer->w, newer->r});
    stores_prune(f);
}

static void deletions_pause(struct fsm *f)
{
    if (!f->classes)
        return;
    classes_change(f)->paused = true;
    f->classes->paused_at = f->map_epoch;
}

/* A node that reported a closed layout empty during the pause may have received a fragment since, so all must report again. */
int classes_resume(struct fsm *f, uint64_t paused_at)
{
    const struct classes *c = f->classes;

    if (c->paused_at != paused_at)
        return -TC_E_AGAIN;
    classes_change(f)->paused = false;
    for (uint32_t i = 0; i < c->n_layouts; i++) {
        if (c->layouts[i].closed)
            (void)layout_change(f, c->layouts[i].id);
    }
    return 0;
}

void classes_bump(struct fsm *f, uint64_t leap)
{
    deletions_pause(f);
    for (uint32_t i = 0; i < layout_count(f->classes); i++) {
        struct layout *l = layout_change(f, f->classes->layouts[i].id);

        count_table_pass(l->n_groups, 0);
        for (struct map_pg *g = l->groups; g < l->groups + l->n_groups; g++)
            g->epoch += leap;
    }
}

/* ---- Abandoned nodes ---- */

static bool survives(const struct fsm *f, uint64_t store)
{
    const struct fsm_store *st = store_find(f, store);

    return st && st->state != STORE_REPLACED;
}

/* No transition of such a group can complete. */
static bool lacks_quorum(const struct map_pg *g)
{
    uint32_t nodes = 0;

    for (unsigned v = 0; v < g->n; v++)
        nodes += !is_vacancy(g->voters[v]);
    return nodes < g->quorums.r;
}

/* Stores @g as a stable group under a new epoch. */
static void group_restart(struct fsm *f, uint64_t id, struct map_pg *g)
{
    memset(g->next, 0, sizeof(g->next));
    g->n_next = 0;
    g->epoch++;
    group_put(f, id, g);
}

/* Returns whether @set had a lost node. */
static bool vacate(const struct fsm *f, uint64_t *set, unsigned n)
{
    bool changed = false;

    for (unsigned v = 0; v < n; v++) {
        if (!is_vacancy(set[v]) && !survives(f, set[v])) {
            set[v] = vacancy_at(v);
            changed = true;
        }
    }
    return changed;
}

void holders_abandon(struct fsm *f)
{
    deletions_pause(f);
    count_table_pass(groups_count((struct groups){.classes = f->classes}), PG_VOTERS_MAX);
    FOR_EACH_HOLDER_GROUP(it, f->classes) {
        struct map_pg g = *it.group;
        const bool lost_member = vacate(f, g.voters, g.n), lost_newcomer = vacate(f, g.next, g.n_next), stuck = lacks_quorum(&g);

        for (unsigned v = 0; stuck && v < g.n_next; v++) { /* A new holder may have copied a part of its position. */
            if (is_vacancy(g.voters[v]))
                g.voters[v] = g.next[v];
        }
        if (lost_member || lost_newcomer)
            group_restart(f, it.id, &g);
    }
}

/*
 * Returns one of @takers that the group could use, or 0. Any node of the right kind will do, because it holds nothing of the group yet, and
 * the planner corrects zones and shares once the group can move.
 */
static uint64_t taker_for(const struct map_pg *g, uint64_t id, struct wire_u64s takers)
{
    for (uint32_t i = 0; i < takers.n; i++) {
        const uint64_t store = takers.items[(id + i) % takers.n];

        if (!map_is_c1(g, store))
            return store;
    }
    return 0;
}

/* Sorts @takers into a list for each value of layout_shape.disks. The caller frees the result, which holds all lists. */
static uint64_t *takers_by_kind(const struct fsm *f, struct wire_u64s takers, struct wire_u64s ret[DISK_KINDS])
{
    uint64_t *lists = tc_calloc((size_t)DISK_KINDS * takers.n + 1, sizeof(*lists));

    for (uint32_t disks = 0; disks < DISK_KINDS; disks++) {
        ret[disks] = (struct wire_u64s){lists + (size_t)disks * takers.n, 0};
        for (uint32_t i = 0; i < takers.n; i++) {
            if (survives(f, takers.items[i]) && disk_kind_fits(classes_kind_of(f->classes, takers.items[i]), disks))
                ret[disks].items[ret[disks].n++] = takers.items[i];
        }
    }
    return lists;
}

bool fsm_vacancies_can_fill(const struct fsm *f, struct wire_u64s takers)
{
    struct wire_u64s fitting[DISK_KINDS];
    uint64_t *lists = takers_by_kind(f, takers, fitting);
    bool can = false;

    count_table_pass(groups_count((struct groups){.classes = f->classes}), 0);
    FOR_EACH_HOLDER_GROUP(it, f->classes)
        can = can || (lacks_quorum(it.group) && taker_for(it.group, it.id, fitting[it.layout->shape.disks]));
    free(lists);
    return can;
}

void vacancies_fill(struct fsm *f, struct wire_u64s takers)
{
    struct wire_u64s fitting[DISK_KINDS];
    uint64_t *lists = takers_by_kind(f, takers, fitting);

    count_table_pass(groups_count((struct groups){.classes = f->classes}), PG_VOTERS_MAX);
    FOR_EACH_HOLDER_GROUP(it, f->classes) {
        struct map_pg g = *it.group;
        bool changed = false;

        for (unsigned v = 0; v < g.n && lacks_quorum(&g); v++) {
            const uint64_t store = is_vacancy(g.voters[v]) ? taker_for(&g, it.id, fitting[it.layout->shape.disks]) : 0;

            if (store) {
                g.voters[v] = store;
                changed = true;
            }
        }
        if (changed)
            group_restart(f, it.id, &g);
    }
    free(lists);
}
