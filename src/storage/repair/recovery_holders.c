/* SPDX-License-Identifier: Apache-2.0 */
/*
 * This node's part in the holder groups (PROTOCOL 23.3): which of them it belongs to, which it is joining, and what it tells the leader.
 *
 * Everything here is derived from the durable map. A report is repeated until the map shows its effect, so each new leader receives it.
 */
#include "common/wire/groups.h"
#include "common/wire/map_work.h"
#include "storage/repair/recovery_int.h"

void holders_survey(struct recovery *r)
{
    const struct storage_server *s = r->s;
    struct holders *h = &r->holders;
    uint32_t capacity = 0;

    free(TAKE(h->joining));
    h->n_joining = h->n_member = 0;
    count_table_pass(groups_count((struct groups){.classes = s->map->classes}), 1);
    FOR_EACH_HOLDER_GROUP(it, s->map->classes) {
        h->n_member += map_is_voter(it.group, s->id.store);
        if (!map_must_copy(it.group, s->id.store))
            continue;
        if (h->n_joining == capacity) {
            capacity = 2 * capacity + 1;
            h->joining = tc_realloc(h->joining, capacity * sizeof(*h->joining));
        }
        h->joining[h->n_joining++] = (struct pg_ready){it.id, it.group->epoch};
    }
}

/* No node writes stripes, so a new holder has nothing to copy and is complete as soon as it has persisted the epoch. */
uint32_t holders_ready(struct holders *h, struct pg_ready *to, uint32_t max)
{
    const uint32_t n = MIN(max, h->n_joining);

    count_table_pass(n, 0);
    for (uint32_t i = 0; i < n; i++) {
        h->cursor %= h->n_joining;
        to[i] = h->joining[h->cursor++];
    }
    return n;
}

void holders_beat(struct recovery *r, struct store_beat_req *req)
{
    const struct classes *c = r->s->map ? r->s->map->classes : NULL;
    struct holders *h = &r->holders;
    uint32_t n = 0;

    req->held_groups += h->n_member;
    for (uint32_t i = 0; i < layout_count(c); i++) {
        if (c->layouts[i].closed)
            h->empty[n++] = c->layouts[i].id;
    }
    req->empty_layouts = (struct wire_u64s){.items = h->empty, .n = n};
}
