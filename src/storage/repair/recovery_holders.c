/* SPDX-License-Identifier: Apache-2.0 */
/*
 * This node's part in the holder groups (PROTOCOL 23.3): which of them it belongs to, which it is joining, and what it tells the leader.
 *
 * Everything here is derived from the durable map and from a census of the fragment table. A census counts for a layout only if it began
 * under the layout's present epochs. Reports are repeated until the map shows their effect, so each new leader receives them.
 */
#include "common/base/test_rules.h"
#include "common/wire/groups.h"
#include "common/wire/map_work.h"
#include "storage/repair/recovery_int.h"
#include "storage/stripes/repair/fragment_repair.h"

#define CENSUS_PAUSE_NS (500 * NS_PER_MS)
#define CENSUS_PAUSE_FACTOR 10 /* The pause is also this many times as long as the census, which takes a seek for each group. */

/* Fragments of a layout that the map lacks are kept, but do not count: nothing would move them, so a drain would never end. */
static void judge_stored(struct recovery *r)
{
    const struct map *m = r->s->map;
    struct holders *h = &r->holders;
    uint32_t at = 0;

    h->n_former = h->n_last_resorts = h->n_empty = 0;
    h->uncounted = h->emptying = false;
    count_table_pass(h->stored.n, 1);
    for (uint32_t i = 0; i < layout_count(m->classes); i++) {
        const struct layout *l = &m->classes->layouts[i];
        const bool counted = h->stored_epoch && h->stored_epoch >= l->changed;
        bool any = l->closed && holder_had_gap(r->s, l->id, h->stored_at); /* Closing a gap can add rows. */

        for (; at < h->stored.n && group_layout(h->stored.items[at]) <= l->id; at++) {
            const uint32_t number = group_number(h->stored.items[at]);
            uint32_t last_resorts;

            if (group_layout(h->stored.items[at]) != l->id)
                continue;
            any = true;
            if (number < l->n_groups && map_is_voter(&l->groups[number], r->s->id.store))
                continue;
            last_resorts = former_holder_last_resorts(r->s, h->stored.items[at]);
            h->n_last_resorts += last_resorts;
            h->n_former += !last_resorts && !former_holder_is_spare(r->s, h->stored.items[at]);
            h->emptying = true;
            former_holder_note(r->s, h->stored.items[at]);
        }
        if (l->closed && ((counted && !any) || !TC_RULE(ALL_EMPTY)))
            h->empty[h->n_empty++] = l->id;
        h->uncounted = h->uncounted || !counted;
        h->emptying = h->emptying || (l->closed && any);
    }
    h->vacated = (h->vacated || (layout_count(m->classes) && !h->uncounted)) && !h->n_member && !h->stored.n;
}

static void census_done(struct fragment_census *census, int status)
{
    struct recovery *r = container_of(census, struct recovery, holders.census);
    struct holders *h = &r->holders;
    const uint64_t now = env_now(r->s->env);

    free(h->stored.items);
    h->stored = (struct wire_u64s){.items = TAKE(census->groups), .n = census->n};
    h->stored_epoch = status == 0 ? h->census_epoch : 0;
    h->stored_at = h->census_began;
    h->census_due = now + MAX(CENSUS_PAUSE_NS, CENSUS_PAUSE_FACTOR * (now - h->census_began));
    judge_stored(r);
}

void holders_tick(struct recovery *r)
{
    struct storage_server *s = r->s;
    struct holders *h = &r->holders;

    fragment_repair_tick(s);
    if (!(h->uncounted || h->emptying) || env_now(s->env) < h->census_due)
        return;
    h->census_epoch = s->map->epoch;
    h->census_began = env_now(s->env);
    h->census.done = census_done;
    if (fragment_census_start(s->cs, &h->queue, &h->census) == 0)
        h->census_due = UINT64_MAX;
}

void holders_survey(struct recovery *r)
{
    const struct storage_server *s = r->s;
    struct holders *h = &r->holders;
    uint32_t capacity = 0;

    fragment_repair_map_changed(r->s);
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
    judge_stored(r);
}

uint32_t holders_ready(struct recovery *r, struct pg_ready *to, uint32_t max)
{
    struct holders *h = &r->holders;
    uint32_t n = 0;

    count_table_pass(h->n_joining, 1);
    for (uint32_t looked = 0; looked < h->n_joining && n < max; looked++, h->cursor++) {
        h->cursor %= h->n_joining;
        if (holder_has_copied(r->s, h->joining[h->cursor].pg))
            to[n++] = h->joining[h->cursor];
    }
    return n;
}

void holders_beat(struct holders *h, struct store_beat_req *req)
{
    req->held_groups += h->n_member + h->n_former;
    req->kept_chunks += h->n_last_resorts;
    if (h->uncounted && !h->vacated && !req->held_groups)
        req->held_groups = 1;
    req->empty_layouts = (struct wire_u64s){.items = h->empty, .n = h->n_empty};
}

void holders_fini(struct holders *h)
{
    fragment_census_fini(&h->census);
    free(h->stored.items);
    free(h->joining);
}
