/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a restore of the metadata from reviving snapshots that were deleted after the backup, and whose data may be gone (PROTOCOL 17.5).
 *
 * snapshots_to_map() lists the live snapshots in the cluster map. fsm_trim_barrier() returns the map epoch that a storage node must have
 * before it deletes blocks, so every node that may have lost a block of a deleted snapshot has a map without that snapshot. During a
 * restore, snapshots_reconcile() deletes the snapshots that the nodes' map shows as deleted.
 */
#include "meta/snapshot/snapshot_int.h"

uint64_t fsm_trim_barrier(const struct fsm *f)
{
    return f->past && fsm_level(f) >= LEVEL_REBUILD ? f->past->trim_barrier : 0;
}

void snapshots_to_map(const struct fsm *f, struct wire_arena *a, struct cluster_map *map)
{
    const struct past *p = f->past;
    struct wire_u64s *live = &map->snapshots.live;

    map->has_snapshots = fsm_level(f) >= LEVEL_REBUILD;
    if (!map->has_snapshots || !p)
        return;
    map->snapshots.made = p->made;
    live->items = wire_arena_alloc(a, (p->n + 1) * sizeof(*live->items));
    ASSERT(live->items);
    for (uint32_t i = 0; i < p->n; i++) {
        if (p->list[i]->state == SNAPSHOT_LIVE)
            live->items[live->n++] = p->list[i]->k;
    }
}

void snapshots_reconcile(struct fsm *f, const struct snapshot_set *set)
{
    const struct past *p = f->past;
    uint32_t at = 0;

    for (uint32_t i = 0; p && fsm_level(f) >= LEVEL_REBUILD && i < p->n && p->list[i]->k <= set->made; i++) {
        struct snapshot *s = p->list[i];

        while (at < set->live.n && set->live.items[at] < s->k)
            at++;
        if (s->state != SNAPSHOT_LIVE || (at < set->live.n && set->live.items[at] == s->k))
            continue;
        s->lock = 0; /* Any lock had ended by the time of the deletion, which the backup does not know. */
        snapshot_end(f, s);
    }
}
