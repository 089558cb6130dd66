/* SPDX-License-Identifier: Apache-2.0 */
/* Implements server_lagging.h. A node that does not list its groups, because it is older or lags in too many, is judged as a whole. */
#include "meta/nodes/server_lagging.h"

#include "common/wire/map_work.h"

#define LISTED_MAX 256u /* groups in a status; the nodes that do not fit are judged as a whole too */

void lagging_take_beat(struct meta_store *h, const struct store_beat_req *req)
{
    h->lagging = (struct lagging){0};
    for (uint32_t i = 0; i < req->lagging.n && !h->lagging.overflow; i++)
        lagging_add(&h->lagging, req->lagging.items[i]);
    h->itemized = req->itemized && !h->lagging.overflow;
    h->lost = MIN(req->lost, req->unrepaired);
}

bool store_is_complete_in(const struct meta_store *h, uint64_t group)
{
    if (h->itemized)
        return !lagging_has(&h->lagging, group);
    return h->behind == 0 && h->unrepaired == 0 && !(group_layout(group) && (h->notes & STORE_LACKS_FRAGMENTS));
}

/* As in `replica_sets`, a missing member is 0. */
static struct status_replicas members_of(struct meta_server *s, struct meta_status *d, const uint64_t *stores, unsigned n,
                                         struct replication quorums, bool holder)
{
    struct status_replicas set = {.present = n > 0, .w = holder ? quorums.r : quorums.w, .r = quorums.r};

    for (unsigned i = 0; i < n; i++) {
        const struct fsm_store *st = fsm_store(s->fsm, stores[i]);

        *STATUS_APPEND(&d->pool, set.nodes) = st && st->state != STORE_REPLACED ? st->node : 0;
    }
    return set;
}

static bool lags_in(struct meta_server *s, uint64_t store, uint64_t group)
{
    const struct meta_store *h = store_find_health(s, store);

    return h && h->itemized && lagging_has(&h->lagging, group) && fsm_store(s->fsm, store);
}

/* Adds the group, unless it is there already. @listed has the IDs of d->lagging_groups. */
static void add_group(struct meta_server *s, struct meta_status *d, uint64_t id, uint64_t *listed)
{
    const struct map_pg *g = groups_find(fsm_groups(s->fsm), id);
    const bool holder = group_layout(id) != 0;
    struct status_lagging_group *out;

    count_table_pass((uint32_t)d->lagging_groups.n, 0);
    for (size_t i = 0; g && i < d->lagging_groups.n; i++)
        g = listed[i] == id ? NULL : g;
    if (!g)
        return;
    listed[d->lagging_groups.n] = id;
    out = STATUS_APPEND(&d->pool, d->lagging_groups);
    *out = (struct status_lagging_group){.holder = holder, .current = members_of(s, d, g->voters, g->n, g->quorums, holder),
                                         .next = members_of(s, d, g->next, g->n_next, holder ? g->quorums : g->next_quorums, holder)};
    for (unsigned i = 0; i < g->n + g->n_next; i++) {
        const uint64_t store = i < g->n ? g->voters[i] : g->next[i - g->n];

        if ((i < g->n || !map_is_c1(g, store)) && lags_in(s, store, id))
            *STATUS_APPEND(&d->pool, out->lagging) = fsm_store(s->fsm, store)->node;
    }
}

void lagging_status(struct meta_server *s, struct meta_status *d)
{
    uint64_t listed[LISTED_MAX] = {};
    uint32_t n, total = 0;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);

    ASSERT(d->stores.n == n);
    for (uint32_t i = 0; i < n; i++) {
        const struct meta_store *h = store_find_health(s, st[i].store);

        if (!h || !h->itemized || total + h->lagging.n > LISTED_MAX)
            continue;
        total += h->lagging.n;
        STATUS_SET(&d->stores.items[i], lagging, h->lagging.n);
        for (uint32_t k = 0; k < h->lagging.n; k++)
            add_group(s, d, h->lagging.groups[k], listed);
    }
}
