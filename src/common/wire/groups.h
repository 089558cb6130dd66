/* SPDX-License-Identifier: Apache-2.0 */
/*
 * All groups of a cluster: the placement groups, and the holder groups of every layout (PROTOCOL 23.3). Code that asks what a node holds,
 * or what its loss would cost, must walk them with FOR_EACH_GROUP(), or it would take a disk full of fragments for an empty one. The lint
 * lists the files that may look at the placement table alone.
 *
 * The ID of a group is its number in its table, below the number of its layout. The placement table counts as layout 0.
 */
#pragma once

#include "common/wire/classes.h"

#define GROUP_NUMBER_BITS 16
#define LAYOUT_ID_MAX (UINT64_MAX >> GROUP_NUMBER_BITS)

static inline uint64_t group_id(uint64_t layout, uint32_t number)
{
    return layout << GROUP_NUMBER_BITS | number;
}

static inline uint64_t group_layout(uint64_t id)
{
    return id >> GROUP_NUMBER_BITS;
}

static inline uint32_t group_number(uint64_t id)
{
    return (uint32_t)(id & ((1U << GROUP_NUMBER_BITS) - 1));
}

/* A view of the tables of a map or of the state machine, which is valid until that changes. */
struct groups {
    const struct map_pg *pgs;
    uint32_t pg_count; /* 0 before the first table */
    const struct classes *classes;
};

static inline struct groups groups_of_map(const struct map *m)
{
    return (struct groups){m->pgs, m->pgs ? m->pg_count : 0, m->classes};
}

static inline uint32_t groups_count(struct groups all)
{
    uint32_t n = all.pg_count;

    for (uint32_t i = 0; i < layout_count(all.classes); i++)
        n += all.classes->layouts[i].n_groups;
    return n;
}

/* Returns NULL if there is no such group. */
static inline const struct map_pg *groups_find(struct groups all, uint64_t id)
{
    const struct layout *l;

    if (id < all.pg_count)
        return &all.pgs[id];
    l = layout_by_id(all.classes, group_layout(id));
    return l && group_number(id) < l->n_groups ? &l->groups[group_number(id)] : NULL;
}

struct group_iter {
    const struct map_pg *group;
    const struct layout *layout; /* NULL for a placement group */
    uint64_t id;

    struct groups all;
    uint32_t next_layout, next_number;
};

static inline bool group_iter_next(struct group_iter *it)
{
    while (it->next_number >= (it->layout ? it->layout->n_groups : it->all.pg_count)) {
        if (it->next_layout >= layout_count(it->all.classes))
            return false;
        it->layout = &it->all.classes->layouts[it->next_layout++];
        it->next_number = 0;
    }
    it->group = (it->layout ? it->layout->groups : it->all.pgs) + it->next_number;
    it->id = group_id(it->layout ? it->layout->id : 0, it->next_number++);
    return true;
}

/* These visit the groups in the order of their IDs. The caller counts the work (map_work.h). */
/* NOLINTBEGIN(bugprone-macro-parentheses): @it is the name of a variable. */
#define FOR_EACH_GROUP(it, tables) for (struct group_iter it = {.all = (tables)}; group_iter_next(&it);)
#define FOR_EACH_HOLDER_GROUP(it, of) FOR_EACH_GROUP(it, ((struct groups){.classes = (of)}))
/* NOLINTEND(bugprone-macro-parentheses) */
