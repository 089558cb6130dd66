/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides whose need for space counts (PROTOCOL 6.13). *Retained* data, which is the trash and the scheduled snapshots, expires early only
 * for users' writes: either they have made a node nearly full, which the node reports as its debt (storage/server/server_space.c), or they
 * wait for a write quorum that has space. The cluster's own copies never cost retained data, and stop before users' writes would.
 *
 * Everything here derives from the latest heartbeats, so a new leader needs nothing from its predecessor.
 */
#include "meta/nodes/server_shortage.h"

#include "common/base/test_rules.h"
#include "common/store/space_marks.h"
#include "common/wire/messages/schedule.h"
#include "common/wire/narrowed_sets.h"
#include "meta/class/class.h"
#include "meta/class/migration.h"
#include "meta/nodes/fsm_replication.h"
#include "meta/nodes/server_promises.h"
#include "meta/restore/fsm_salvage.h"

#define LOOK_NS (200 * NS_PER_MS)
#define WEIGH_NS NS_PER_S          /* between evaluations of a trash whose number of entries has not changed */
#define REFUSED_NS (5 * NS_PER_S)  /* A refused metadata operation counts as evidence for this long. */
#define RECLAIMS_NS (5 * NS_PER_S) /* Writes keep waiting for this long after the last retained data has gone, or a node has had space. */
#define EXPIRING_NS (2 * NS_PER_S) /* Every node sends a heartbeat within this time. */
#define UNSHOWN_NS (60 * NS_PER_S) /* A filesystem shows the space of deleted files as free within this time. */
#define USEFUL_DIVISOR 32          /* An expiry has helped if it has freed this fraction of a node's shortfall. */

/* ---- users' needs ---- */

bool shortage_refuses_metadata(const struct meta_server *s)
{
    return s->lead->shortage.refused_at && env_now(s->env) - s->lead->shortage.refused_at < REFUSED_NS;
}

bool shortage_concerns(struct meta_server *s, uint64_t store)
{
    const struct meta_store *h = store_find_health(s, store);

    return disk_kind_fits(node_disk_kind(s, store), default_disks(s)) || (h && h->chunks);
}

static bool awaits_space(struct meta_server *s, const struct meta_store *h)
{
    return h->size_before_at && env_now(s->env) - h->size_before_at < UNSHOWN_NS;
}

void shortage_note_expiry(struct meta_server *s)
{
    uint64_t first;

    s->lead->shortage.expiring_at = env_now(s->env);
    fsm_gc_range(s->fsm, &first, &s->lead->shortage.expired_trims);
    for (struct meta_store *h = s->stores; h; h = h->hh.next) {
        h->needs_after = 0;
        if (!awaits_space(s, h)) {
            h->size_before = h->used + h->free;
            h->size_before_at = env_now(s->env);
        }
    }
}

/* What the node lacks, less the data of expired snapshots that it has deleted, but that its filesystem does not show as free yet. */
static uint64_t shortfall_of(struct meta_server *s, const struct meta_store *h)
{
    const uint64_t unshown = awaits_space(s, h) ? h->size_before - MIN(h->size_before, h->used + h->free) : 0;

    return h->shortfall - MIN(h->shortfall, unshown);
}

static uint64_t node_need(struct meta_server *s, const struct meta_store *h, unsigned blocking_kinds)
{
    bool blocks_data = (h->notes & STORE_WRITE_WAITS) && s->lead->shortage.writes_fail;
    bool blocks_metadata = shortage_refuses_metadata(s) && s->full && h->disk && h->disk == s->data_disk;
    bool blocks_migration = (blocking_kinds >> node_disk_kind(s, h->id) & 1) && h->fragment_bytes >= h->shortfall;

    if (!store_up(s, h->id))
        return 0;
    if (h->level < LEVEL_EVIDENCE || !TC_RULE(EXPIRY_EVIDENCE)) /* An older node cannot tell who has filled it. */
        return h->free < store_tight_below(h->capacity) ? store_relieved_at(h->capacity) - h->free : 0;
    return MAX(h->debt, blocks_data || blocks_metadata || blocks_migration ? shortfall_of(s, h) : 0);
}

/* A node deducts the data that awaits migration from its need. If none of that can leave, only the trash beside it can help a write. */
static uint64_t need_in_a_stall(struct meta_server *s, const struct meta_store *h)
{
    return s->lead->shortage.writes_fail && store_up(s, h->id) && migration_starves(h) ? shortfall_of(s, h) : 0;
}

/* Until its replicas have left, a node also counts as the kind to which the default class is restricted. */
static unsigned kinds_of(struct meta_server *s, const struct meta_store *h)
{
    return 1U << node_disk_kind(s, h->id) | (h->chunks ? 1U << default_disks(s) : 0);
}

/* A need counts only once the node has done the trims that were pending when it arose, and while it has no backlog of them. */
struct space_need shortage_need(struct meta_server *s)
{
    const unsigned blocking_kinds = migration_blocking_kinds(s);
    struct space_need most = {0};
    uint64_t first, last;

    fsm_gc_range(s->fsm, &first, &last);
    for (struct meta_store *h = s->stores; h; h = h->hh.next) {
        const struct fsm_store *st = fsm_store(s->fsm, h->id);
        const uint64_t reported = st ? node_need(s, h, blocking_kinds) : 0, bytes = st && !reported ? need_in_a_stall(s, h) : reported;
        const uint64_t next = MAX(h->gc_done + 1, first);

        if (!bytes || !h->needs_after)
            h->needs_after = bytes ? last + 1 : 0;
        if (first <= last && (next < MIN(h->needs_after, last + 1) || next + GC_BATCH <= last))
            continue;
        if ((bytes > most.bytes || (bytes && (kinds_of(s, h) & ~most.kinds))) && fsm_store_holds_groups(s->fsm, h->id))
            most = (struct space_need){.bytes = MAX(bytes, most.bytes), .node = bytes > most.bytes ? st->node : most.node,
                                       .kinds = most.kinds | kinds_of(s, h), .stalled = !reported && (!most.bytes || most.stalled)};
    }
    return most;
}

static bool lacks_space(struct meta_server *s, const uint64_t *replicas, unsigned n, unsigned quorum)
{
    unsigned up = 0, full = 0;

    for (unsigned i = 0; i < n; i++) {
        const struct meta_store *h = store_up(s, replicas[i]) ? store_find_health(s, replicas[i]) : NULL;

        up += h != NULL;
        full += h && (h->shortfall || (h->flags & STORE_FULL));
    }
    return up >= quorum && up - full < quorum;
}

/* Whether some placement group would accept writes if its nodes had space. */
static bool writes_fail(struct meta_server *s)
{
    const struct map_pg *pg;

    for (uint32_t i = 0; (pg = fsm_pg(s->fsm, i)); i++) {
        if (lacks_space(s, pg->voters, pg->n, pg->quorums.w) || lacks_space(s, pg->next, pg->n_next, pg->next_quorums.w))
            return true;
    }
    return false;
}

bool shortage_expiry_has_helped(struct meta_server *s)
{
    for (const struct meta_store *h = s->stores; h; h = h->hh.next) {
        if (h->shortfall && h->used_moved >= h->shortfall / USEFUL_DIVISOR)
            return true;
    }
    return false;
}

void shortage_begin_expiry(struct meta_server *s)
{
    for (struct meta_store *h = s->stores; h; h = h->hh.next)
        h->used_moved = 0;
    shortage_note_expiry(s);
}

bool shortage_blocks_writes(struct meta_server *s)
{
    for (const struct meta_store *h = s->stores; s->lead->shortage.writes_fail && h; h = h->hh.next) {
        if ((h->notes & STORE_WRITE_WAITS) && shortfall_of(s, h) && store_up(s, h->id))
            return true;
    }
    return false;
}

/* ---- the cluster's own copies ---- */

/* Whether a shortage could cost anything. The trash is weighed only while some node is @low on space, because that reads many rows. */
static bool could_expire(struct meta_server *s, bool low)
{
    struct salvage_row salvage = fsm_salvage(s->fsm);
    struct cmd_schedule snapshot;
    uint64_t names, blocks;

    fsm_trash_usage(s->fsm, &names, &blocks);
    if (salvage_holds_data(&salvage))
        return false;
    return (names && (!low || trash_is_evictable(s))) || fsm_schedule_spare(s->fsm, &snapshot);
}

/* The second margin keeps a cancelled move from restarting. */
static void sparing_update(struct meta_server *s, struct meta_store *h)
{
    uint64_t below = store_copies_stop_at(h->capacity) + (h->sparing ? store_space_margin(h->capacity) : 0);
    bool sparing = !s->lead->shortage.nothing_retained && h->free < below && TC_RULE(COPIES_SPARE_RETAINED);

    if (sparing != h->sparing)
        placement_soon(s);
    h->sparing = sparing;
}

void shortage_tick(struct meta_server *s)
{
    struct lead *l = s->lead;
    uint64_t now = env_now(s->env), names, blocks;
    bool low = false, full = false;

    if (l->shortage.looked_at && now - l->shortage.looked_at < LOOK_NS)
        return;
    l->shortage.looked_at = now;
    for (const struct meta_store *h = s->stores; h; h = h->hh.next) {
        low = low || (store_up(s, h->id) && h->free < store_relieved_at(h->capacity));
        full = full || (store_up(s, h->id) && (h->shortfall || (h->flags & STORE_FULL)));
    }
    l->shortage.writes_fail = full && writes_fail(s);
    fsm_trash_usage(s->fsm, &names, &blocks);
    if (names != l->shortage.names || now - l->shortage.weighed_at >= WEIGH_NS) {
        l->shortage.nothing_retained = !could_expire(s, low);
        l->shortage.names = names;
        l->shortage.weighed_at = now;
    }
    if (l->shortage.writes_fail && !l->shortage.nothing_retained)
        l->shortage.reclaims_until = now + RECLAIMS_NS;
    for (struct meta_store *h = s->stores; h; h = h->hh.next)
        sparing_update(s, h);
}

static bool is_expiring(struct meta_server *s, const struct meta_store *h)
{
    uint64_t first, last;

    if (!s->lead->shortage.expiring_at)
        return false;
    fsm_gc_range(s->fsm, &first, &last);
    return env_now(s->env) - s->lead->shortage.expiring_at < EXPIRING_NS ||
           MAX(h->gc_done + 1, first) <= MIN(s->lead->shortage.expired_trims, last);
}

/* Writes take freed space at once, so any change counts. A later one, such as the truncation by a job that retries, does not. */
void shortage_note_used(struct meta_server *s, struct meta_store *h, uint64_t used)
{
    h->trimming_at = is_expiring(s, h) ? env_now(s->env) : h->trimming_at;
    if (h->trimming_at && env_now(s->env) - h->trimming_at < EXPIRING_NS)
        h->used_moved += MAX(used, h->used) - MIN(used, h->used);
}

void shortage_beat(struct meta_server *s, struct meta_store *h, const struct store_beat_req *req, struct store_beat_res *res)
{
    h->debt = MIN(req->debt, req->capacity);
    h->shortfall = MIN(req->shortfall, req->capacity);
    h->notes = req->notes;
    res->retains = !s->lead->shortage.nothing_retained && TC_RULE(COPIES_SPARE_RETAINED);
    res->expiring = is_expiring(s, h);
    if (res->expiring && s->lead->shortage.writes_fail)
        s->lead->shortage.reclaims_until = env_now(s->env) + RECLAIMS_NS;
    res->reclaims = env_now(s->env) < s->lead->shortage.reclaims_until;
}

static bool has_lost_member(struct meta_server *s, const struct map_pg *pg)
{
    for (unsigned v = 0; v < pg->n; v++) {
        const struct fsm_store *st = fsm_store(s->fsm, pg->voters[v]);

        if (!st || placement_rebuilds(s, st))
            return true;
    }
    return false;
}

static bool spares_for(struct meta_server *s, uint64_t store, const struct map_pg *pg)
{
    const struct meta_store *h = store_find_health(s, store);
    const struct fsm_store *st = h && h->sparing && !map_is_c1(pg, store) ? fsm_store(s->fsm, store) : NULL;

    return st && st->state != STORE_REPLACED && st->admin == STORE_IN && store_up(s, store);
}

/* Finds some of the nodes that a table on @disks could use, if they were not sparing their space. No group has all of so many nodes. */
static unsigned find_sparing(struct meta_server *s, uint32_t disks, uint64_t out[PG_VOTERS_MAX + 1])
{
    unsigned n = 0;

    for (const struct meta_store *h = s->stores; h && n <= PG_VOTERS_MAX; h = h->hh.next) {
        if (spares_for(s, h->id, &(struct map_pg){0}) && disk_kind_fits(node_disk_kind(s, h->id), disks))
            out[n++] = h->id;
    }
    return n;
}

static bool waits_for_space(struct meta_server *s, const struct group_iter *it)
{
    const struct map_pg *pg = it->group;

    if (it->layout)
        return has_lost_member(s, pg);
    if (pg->n_next && (pg->n < pg->quorums.w || replication_narrowed(pg->quorums)))
        return false;
    return has_lost_member(s, pg) || pg->n < fsm_genesis(s->fsm)->n;
}

static unsigned count_in_zone_of(struct meta_server *s, const struct map_pg *pg, uint64_t store)
{
    const struct fsm_store *st = fsm_store(s->fsm, store);
    unsigned n = 0;

    for (unsigned v = 0; st && *st->zone && v < pg->n; v++) {
        const struct fsm_store *member = fsm_store(s->fsm, pg->voters[v]);

        n += member && strcmp(member->zone, st->zone) == 0;
    }
    return n;
}

static bool shares_a_zone(struct meta_server *s, const struct map_pg *pg)
{
    for (unsigned v = 1; v < pg->n; v++) {
        if (count_in_zone_of(s, pg, pg->voters[v]) > 1)
            return true;
    }
    return false;
}

uint32_t shortage_paused_by(struct meta_server *s)
{
    uint64_t sparing[PG_VOTERS_MAX + 1];
    unsigned n = find_sparing(s, DISK_ANY, sparing);
    const bool crowded = n && s->lead->plan_idle && fsm_has_table(s->fsm) && layout_is_crowded(s, NULL);

    if (!n || !(s->lead->plan_stuck || fsm_unconverted(s->fsm) || crowded))
        return 0;
    FOR_EACH_GROUP(it, fsm_groups(s->fsm)) {
        const struct map_pg *pg = it.group;
        const uint64_t *takers = pg->n_next ? pg->next : sparing;
        const bool waits = waits_for_space(s, &it);

        if (group_number(it.id) == 0)
            n = find_sparing(s, it.layout ? it.layout->shape.disks : default_disks(s), sparing);
        if (!waits && !(crowded && !it.layout && shares_a_zone(s, pg)))
            continue;
        for (unsigned k = 0; k < (pg->n_next ? pg->n_next : n); k++) {
            if (spares_for(s, takers[k], pg) && (waits || !count_in_zone_of(s, pg, takers[k])))
                return fsm_store(s->fsm, takers[k])->node;
        }
    }
    return 0;
}
