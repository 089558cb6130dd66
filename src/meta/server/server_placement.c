/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Where placement groups are: the first table, transitions begun by the planner (placement.h) and ended when their
 * newcomers are complete (PROTOCOL 6.3), and what operators say about stores.
 *
 * The planner runs when something changed, and on a timer; each run proposes at most one PG_UPDATE entry, and none
 * while one is in the log. All that lasts is in entries: what this file remembers (why a group moves, who had it
 * before) only saves work, and a new leader does without.
 */
#include "meta/server/server_internal.h"

#include "common/base/test_rules.h"
#include "common/wire/map_work.h"
#include "common/wire/map_sets.h"
#include "meta/class/class_restore.h"
#include "meta/fsm/fsm_queues.h"
#include "meta/nodes/fsm_replication.h"
#include "meta/fsm/placement.h"
#include "meta/restore/server_abandon.h"
#include "meta/nodes/server_capacity.h"
#include "meta/nodes/server_plan_job.h"
#include "meta/nodes/server_promises.h"
#include "meta/nodes/server_shared_devices.h"
#include "meta/nodes/server_table_plans.h"
#include "meta/server/server_narrow.h"

#define TABLE_WAIT_NS (3 * NS_PER_S) /* for the rest of the configured stores, and for members, once n stores are up */
#define MOVING_MAX 512               /* groups that move for balance or a drain at once */
#define ENTRY_GROUPS_MAX 4096u       /* that one entry changes in an existing table; the others follow when it has been applied */

static bool replica_is_ready(struct meta_server *s, const struct group_iter *it, unsigned v)
{
    const struct meta_store *h = store_find_health(s, it->group->next[v]);

    return h && it->id < h->n_ready && (TC_RULE(JOIN_EPOCH) ? h->ready[it->id] == it->group->epoch : h->ready[it->id] != 0);
}

/* Every member that has to copy has all its data at this very epoch. */
static bool group_complete(struct meta_server *s, const struct group_iter *it)
{
    const struct map_pg *pg = it->group;

    for (unsigned v = 0; v < pg->n_next; v++) {
        if (map_must_copy(pg, pg->next[v]) && !(it->layout ? holder_is_ready(s, it, v) : replica_is_ready(s, it, v)))
            return !TC_RULE(NEWCOMER_READY);
    }
    return pg->n_next > 0;
}

/* A list of moves under construction: one pg_move per pair of sets. */
struct moves {
    struct pg_move *items;
    struct map_sets sets; /* numbers the items */
    uint32_t n, cap;
    uint32_t groups;
    uint32_t *caps; /* of each move's lists */
    bool completes; /* They end transitions. */
};

static struct wire_u64s set_copy(const uint64_t *items, uint32_t n)
{
    struct wire_u64s s = {n ? tc_malloc(n * sizeof(*items)) : NULL, n};

    if (n)
        memcpy(s.items, items, n * sizeof(*items));
    return s;
}

/* Group @pg, now of @epoch, to voters @voters[n] in transition to @next[n_next]. */
static void move_add(struct moves *m, const uint64_t *voters, uint32_t n, const uint64_t *next, uint32_t n_next,
                     uint64_t pg, uint64_t epoch)
{
    struct map_pg sets = {.n = (uint8_t)n, .n_next = (uint8_t)n_next};
    struct pg_move *mv;
    uint32_t i;

    ASSERT(n <= PG_VOTERS_MAX && n_next <= PG_VOTERS_MAX);
    memcpy(sets.voters, voters, n * sizeof(*voters));
    if (n_next)
        memcpy(sets.next, next, n_next * sizeof(*next));
    i = map_sets_number(&m->sets, &sets);
    if (i == m->n) {
        if (m->n == m->cap) {
            m->cap = m->cap ? 2 * m->cap : 16;
            m->items = tc_realloc(m->items, m->cap * sizeof(*m->items));
            m->caps = tc_realloc(m->caps, m->cap * sizeof(*m->caps));
        }
        m->items[i] = (struct pg_move){.voters = set_copy(voters, n), .next = set_copy(next, n_next)};
        m->caps[i] = 0;
        m->n++;
    }
    mv = &m->items[i];
    if (mv->pgs.n == m->caps[i]) {
        m->caps[i] = m->caps[i] ? 2 * m->caps[i] : 64;
        mv->pgs.items = tc_realloc(mv->pgs.items, m->caps[i] * sizeof(uint64_t));
        mv->expected.items = tc_realloc(mv->expected.items, m->caps[i] * sizeof(uint64_t));
    }
    m->groups++;
    mv->pgs.items[mv->pgs.n++] = pg;
    mv->expected.items[mv->expected.n++] = epoch;
}

static void moves_fini(struct moves *m)
{
    for (uint32_t i = 0; i < m->n; i++) {
        free(m->items[i].voters.items);
        free(m->items[i].next.items);
        free(m->items[i].pgs.items);
        free(m->items[i].expected.items);
    }
    free(m->items);
    free(m->caps);
    map_sets_fini(&m->sets);
}

static void pg_update_applied(struct meta_server *s, int status)
{
    s->lead->plan_at = 0;
    if (status < 0)
        LOG_ERR("meta", "a placement change was rejected", "error=\"%s\"", tc_strerror(status));
}

static void moves_propose(struct meta_server *s, struct moves *m)
{
    struct cmd_pg_update cmd = {.moves = {m->items, m->n}, .completes = m->completes};

    if (m->n)
        (void)proposal_submit(s, &s->lead->pg_update, CMD_PG_UPDATE, &cmd_pg_update_schema, &cmd, pg_update_applied);
    moves_fini(m);
}

/* ---- the first table ---- */

static void table_applied(struct meta_server *s TC_UNUSED, int status)
{
    if (status < 0)
        LOG_ERR("meta", "the placement table was rejected", "error=\"%s\"", tc_strerror(status));
}

static void table_take(struct meta_server *s, const struct plan_job *job)
{
    uint32_t n = job->task.n;
    struct moves m = {0};
    struct cmd_pg_update cmd;

    if (!job->voters || fsm_has_table(s->fsm))
        return;
    for (uint32_t i = 0; i < job->task.pg_count; i++)
        move_add(&m, job->voters + (size_t)i * n, n, NULL, 0, i, 0);
    for (uint32_t i = 0; i < m.n; i++)
        m.items[i].expected.n = 0;
    cmd = (struct cmd_pg_update){.moves = {m.items, m.n}};
    (void)proposal_submit(s, &s->lead->first_table, CMD_PG_UPDATE, &cmd_pg_update_schema, &cmd, table_applied);
    moves_fini(&m);
}

/* A new group has no older version to go back to: it begins at LEVEL_FORMATTED, if all its members know that (PROTOCOL 1.9). */
static bool table_due(struct meta_server *s, bool complete, bool waited)
{
    int r = complete || waited ? level_ask(s, LEVEL_FORMATTED) : -TC_E_AGAIN;

    if (r == -TC_E_VERSION && waited) /* a server of the previous release takes part: start where that release does */
        r = level_ask(s, LEVEL_BOUNDED);
    if (r == -TC_E_VERSION && waited)
        r = level_ask(s, LEVEL_SAFEGUARDS);
    if (r == -TC_E_VERSION && waited)
        r = level_ask(s, LEVEL_SCALE);
    if (r == -TC_E_VERSION && waited)
        r = level_ask(s, LEVEL_RECOVER);
    return r == 0 || (r == -TC_E_VERSION && waited);
}

static void table_tick(struct meta_server *s, uint64_t now)
{
    const struct genesis *g = fsm_genesis(s->fsm);
    struct placement_store *ps;
    const struct fsm_store *st;
    uint32_t n, up = 0;

    if (!g || fsm_has_table(s->fsm) || s->lead->first_table.in_flight || s->lead->plan_job)
        return;
    st = fsm_stores(s->fsm, &n);
    ps = capacity_stores(s, &n);
    for (uint32_t i = 0; i < n; i++) {
        if (st[i].state != STORE_REPLACED && st[i].admin != STORE_DRAIN && store_up(s, st[i].store) &&
            store_reached(store_find_health(s, st[i].store)))
            ps[up++] = (struct placement_store){
                .store = st[i].store, .zone = st[i].zone, .endpoint = st[i].endpoint,
                .capacity = ps[i].capacity};
    }
    if (up < g->n) {
        s->lead->table_wait_since = 0;
    } else {
        if (!s->lead->table_wait_since)
            s->lead->table_wait_since = now;
        if (table_due(s, up >= g->stores, now - s->lead->table_wait_since >= TABLE_WAIT_NS))
            plan_job_start(s, &(struct placement_task){.stores = ps, .n_stores = up, .n = g->n, .pg_count = g->pg_count}, table_take);
    }
    free(ps);
}

/* ---- the ends of transitions ---- */

/* Who leaves, and may still have the chunks if it is wanted again. */
static void remember_former(struct meta_server *s, uint64_t id, const struct map_pg *pg)
{
    for (unsigned v = 0; v < pg->n; v++) {
        bool stays = false;

        for (unsigned k = 0; k < pg->n_next; k++)
            stays = stays || pg->next[k] == pg->voters[v];
        if (!stays)
            table_plan_of(s, group_layout(id))->former[group_number(id)] = pg->voters[v];
    }
}

/* True: some ended, and an entry is on its way. */
static bool transitions_end(struct meta_server *s)
{
    struct moves m = {.completes = true};

    count_table_pass(groups_count(fsm_groups(s->fsm)), 0); /* Most groups are not moving. */
    FOR_EACH_GROUP(it, fsm_groups(s->fsm)) {
        if (!it.group->n_next || !group_complete(s, &it))
            continue;
        remember_former(s, it.id, it.group);
        move_add(&m, it.group->next, it.group->n_next, NULL, 0, it.id, it.group->epoch);
        if (m.groups == ENTRY_GROUPS_MAX)
            break;
    }
    moves_propose(s, &m);
    return s->lead->pg_update.in_flight;
}

/* ---- the planner ---- */

static uint64_t silent_ms(struct meta_server *s, uint64_t store)
{
    const struct meta_store *h = store_find_health(s, store);
    uint64_t now = env_now(s->env), heard = h ? MAX(MAX(h->heard_at, h->came_at), s->lead->began) : s->lead->began;

    return (now - MIN(heard, now)) / NS_PER_MS;
}

static enum placement_role role_of(struct meta_server *s, const struct fsm_store *st, bool *ret_alive)
{
    const struct meta_store *h = store_find_health(s, st->store);
    uint64_t silent = silent_ms(s, st->store);

    *ret_alive = silent < s->cfg.store_down_ms;
    if (st->state == STORE_REPLACED || st->admin == STORE_DRAIN)
        return PLACEMENT_OUT;
    if (st->admin == STORE_MAINTENANCE)
        return PLACEMENT_KEEP;
    if (silent >= s->cfg.store_down_ms + s->cfg.rebuild_after_ms || (h && h->flags & STORE_DISK_ERROR))
        return PLACEMENT_OUT;
    if (silent >= s->cfg.store_suspect_ms || !h || h->heard_at < s->lead->began || !store_reached(h))
        return PLACEMENT_KEEP;
    if (h->level < LEVEL_SNAPSHOTS && fsm_generations_used(s->fsm)) /* it would replace what they see */
        return PLACEMENT_KEEP;
    if (h->level < LEVEL_REPLICATION && fsm_unconverted(s->fsm)) /* It rejects the map (PROTOCOL 6.9). */
        return PLACEMENT_KEEP;
    if (h->level < LEVEL_BOUNDED && fsm_session_counts(s->fsm).survivors) /* It would refuse the oldest clients (PROTOCOL 2.4). */
        return PLACEMENT_KEEP;
    return h->filled || h->sparing ? PLACEMENT_FULL : PLACEMENT_LIVE;
}

void placement_describe(struct meta_server *s, const struct fsm_store *st, struct placement_store *ret)
{
    const struct meta_store *h = store_find_health(s, st->store);

    *ret = (struct placement_store){.store = st->store, .zone = st->zone, .endpoint = st->endpoint, .capacity = st->capacity,
                                    .failing = h && h->flags & STORE_DISK_ERROR, .device = node_shared_device(s, st->store)};
    ret->role = role_of(s, st, &ret->alive);
    ret->exhausted = h && (h->flags & STORE_FULL);
    ret->gone = st->state == STORE_REPLACED;
    ret->lost = ret->role == PLACEMENT_OUT && !ret->gone && st->admin != STORE_DRAIN;
    ret->awaited = !ret->alive && !ret->failing && !ret->gone && silent_ms(s, st->store) < s->cfg.store_down_ms + s->cfg.rebuild_after_ms;
    ret->drain_keeps = !ret->gone && TC_RULE(DRAINS_KEEP_PROMISE) ? (uint8_t)st->drain_keeps : 0;
    ret->stocked = !h || h->heard_at < s->lead->began || h->chunks;
}

bool placement_rebuilds(struct meta_server *s, const struct fsm_store *st)
{
    bool alive;

    return role_of(s, st, &alive) == PLACEMENT_OUT;
}

/* It is there, and not yet known to take groups. That is a matter of moments, and the plan is not the last. */
static bool arrives(struct meta_server *s, const struct meta_store *h)
{
    return h && h->came_at && env_now(s->env) - h->came_at < s->cfg.store_down_ms * NS_PER_MS &&
           (h->heard_at < h->came_at || !store_reached(h));
}

bool stores_arriving(struct meta_server *s)
{
    const struct meta_store *h = s->stores;

    while (h && !arrives(s, h))
        h = h->hh.next;
    return h;
}

/* Also records the share of each node. Returns false if some node is only just arriving. */
static bool plan_is_final(struct meta_server *s, const struct plan_job *job)
{
    bool final = true;

    for (uint32_t i = 0; i < job->task.n_stores; i++) {
        struct meta_store *h = store_find_health(s, job->task.stores[i].store);

        if (h && !job->task.layout)
            h->quota = job->plan.quota[i];
        final = final && !arrives(s, h);
    }
    return final;
}

static void plan_take(struct meta_server *s, const struct plan_job *job)
{
    const struct placement_plan *p = &job->plan;
    struct lead *l = s->lead;
    struct moves m = {0};
    const uint64_t layout = job->task.layout;
    struct table_plan *table;
    uint32_t refused = 0;

    if (layout && !layout_by_id(fsm_classes(s->fsm), layout))
        return;
    table = table_plan_of(s, layout);
    for (uint32_t i = 0; i < p->n_moves && m.groups < ENTRY_GROUPS_MAX; i++) {
        const struct placement_move *mv = &p->moves[i];
        const struct map_pg *pg = &job->task.pgs[mv->pg];
        bool allowed = !mv->n_next || (layout ? holders_keep_positions(pg, mv->next, mv->n_next) : fsm_may_move_to(s->fsm, pg, mv->n_next));

        refused += !allowed;
        table->why[mv->pg] = mv->reason;
        if (allowed || pg->n_next) /* Without enough nodes for a write quorum, the group stays as it is. */
            move_add(&m, pg->voters, pg->n, mv->next, allowed ? mv->n_next : 0, group_id(layout, mv->pg), pg->epoch);
    }
    table->waiting = p->waiting;
    table->stuck = MAX(p->stuck, refused);
    table->stalled = p->stalled;
    if (m.n || p->moving > p->stalled)
        l->space.moved_at = env_now(s->env);
    /* Without a time for the next plan, something has changed since this one began. */
    table->idle = plan_is_final(s, job) && l->plan_at && p->n_moves == 0 && p->moving == 0 && p->waiting == 0;
    promises_take_plan(s, job);
    table_plans_total(l);
    if (m.n)
        LOG_INFO("meta", layout ? "moving holder groups" : "moving placement groups", "begun=%u moving=%u waiting=%u stuck=%u", m.groups,
                 p->moving, p->waiting, p->stuck);
    moves_propose(s, &m);
}

/* Tells the planner each group's own read quorum, and which of its sets lack the target's quorums. The caller frees the result. */
static uint8_t *describe_quorums(struct meta_server *s, struct placement_task *t)
{
    struct replication target = fsm_replication(s->fsm);
    uint8_t *quorums = tc_calloc(t->pg_count, 2), *outdated = quorums + t->pg_count;

    for (uint32_t i = 0; i < t->pg_count; i++) {
        const struct map_pg *pg = &t->pgs[i];

        quorums[i] = (uint8_t)map_read_quorum(pg);
        if (!replication_fits(pg->quorums, target))
            outdated[i] |= PLACEMENT_C1_OUTDATED;
        if (pg->n_next && !replication_fits(pg->next_quorums, target))
            outdated[i] |= PLACEMENT_C2_OUTDATED;
    }
    t->quorums = quorums;
    t->outdated = outdated;
    return quorums;
}

static void plan_make(struct meta_server *s, const struct table_plan *table)
{
    const struct layout *l = layout_by_id(fsm_classes(s->fsm), table->layout);
    struct placement_task t = table_task(s, l, l ? l->shape.disks : default_disks_now(s));
    uint8_t *quorums = l ? NULL : describe_quorums(s, &t);

    t.spread = !l && abandon_spreads(s);
    t.why = table->why;
    t.former = table->former;
    t.moving_max = l && !l->has_promised && !table->surveyed ? 0 : MOVING_MAX; /* Its promise follows from this plan. */
    plan_job_start(s, &t, plan_take);
    free(quorums);
    free((void *)t.stores);
}

void placement_soon(struct meta_server *s)
{
    if (s->lead)
        s->lead->plan_at = 0;
}

void placement_ready(struct meta_server *s)
{
    if (fsm_has_table(s->fsm) && !s->lead->pg_update.in_flight)
        (void)transitions_end(s);
}

void placement_tick(struct meta_server *s)
{
    struct lead *l = s->lead;
    uint64_t now = env_now(s->env);
    const struct table_plan *table;

    table_tick(s, now);
    abandon_tick(s);
    if (!fsm_has_table(s->fsm) || l->pg_update.in_flight || l->plan_job)
        return;
    if (now >= l->plan_at) {
        if (now - l->began >= s->cfg.store_suspect_ms * NS_PER_MS)
            table_plans_due(s, !l->plan_at && !l->plan_idle);
        l->plan_at = now + s->cfg.sweep_ms * NS_PER_MS;
        if (transitions_end(s))
            return;
    }
    table = table_plans_next(s);
    if (table && (table->layout || promises_know_layouts(s)))
        plan_make(s, table);
}

void placement_end(struct lead *l)
{
    abandon_end(l);
    plan_job_abandon(l);
    table_plans_free(l);
    class_lead_end(l);
    free(l->newcomers);
}

/* ---- narrowing (PROTOCOL 6.11) ---- */

/* Adds the move that lets the group do without the nodes that have been silent for @down_ms, if it has any and there is such a move. */
static void narrow_group(struct meta_server *s, struct moves *m, uint32_t i, uint64_t down_ms)
{
    const struct map_pg *pg = fsm_pg(s->fsm, i);
    uint64_t remaining[PG_VOTERS_MAX];
    bool able = true, newcomer_down = false;
    uint32_t n = 0;

    for (unsigned v = 0; v < pg->n; v++) {
        if (silent_ms(s, pg->voters[v]) >= down_ms)
            continue;
        remaining[n++] = pg->voters[v];
        able = able && store_up(s, pg->voters[v]) && store_find_health(s, pg->voters[v])->level >= LEVEL_SAFEGUARDS;
    }
    for (unsigned v = 0; v < pg->n_next; v++)
        newcomer_down = newcomer_down || silent_ms(s, pg->next[v]) >= down_ms;
    if (n == pg->n && newcomer_down)
        move_add(m, pg->voters, pg->n, NULL, 0, i, pg->epoch);
    else if (able && fsm_may_narrow_to(s->fsm, pg, n))
        move_add(m, pg->voters, pg->n, remaining, n, i, pg->epoch);
}

bool placement_narrow(struct meta_server *s, uint64_t ino, uint32_t chunks, uint64_t patience_ns)
{
    struct map table = {.pg_count = fsm_genesis(s->fsm)->pg_count};
    bool narrowing = false, all = chunks > table.pg_count; /* Every node is asked where such a file has data. */
    struct moves m = {0};
    uint8_t *seen;

    if (!fsm_has_table(s->fsm) || !TC_RULE(NARROW))
        return false;
    seen = tc_calloc(table.pg_count, 1);
    count_table_pass(MIN(chunks, table.pg_count), fsm_genesis(s->fsm)->n);
    for (uint32_t k = 0; k < MIN(chunks, table.pg_count) && m.groups < ENTRY_GROUPS_MAX; k++) {
        uint32_t i = all ? k : map_pg_of(&table, ino, k);

        if (map_pg_narrows(fsm_pg(s->fsm, i)))
            narrowing = true;
        else if (!seen[i])
            narrow_group(s, &m, i, s->cfg.store_down_ms + patience_ns / NS_PER_MS);
        seen[i] = 1;
    }
    free(seen);
    narrowing = narrowing || m.n;
    if (s->lead->pg_update.in_flight) {
        moves_fini(&m);
        return narrowing;
    }
    if (m.n)
        LOG_INFO("meta", "narrowing placement groups to reconcile a file without a storage node that is down", "ino=%llu",
                 (unsigned long long)ino);
    moves_propose(s, &m);
    return narrowing;
}

/* ---- what operators want ---- */

static void admin_applied(struct meta_server *s, int status TC_UNUSED)
{
    s->lead->plan_idle = false;
    s->lead->plan_at = 0;
}

/* Would a drain of @node have anywhere to go? Only stores that take new groups count; the entry counts again who lasts. */
static bool drain_fits(struct meta_server *s, uint32_t node)
{
    const struct fsm_store *st;
    uint32_t n, takers[DISK_KINDS] = {0};
    uint64_t leaving = 0;

    st = fsm_stores(s->fsm, &n);
    for (uint32_t i = 0; i < n; i++) {
        const struct meta_store *h = store_find_health(s, st[i].store);

        if (st[i].state == STORE_REPLACED)
            continue;
        if (st[i].node == node)
            leaving = st[i].store;
        else if (st[i].admin == STORE_IN && store_up(s, st[i].store) && !(h->flags & (STORE_FULL | STORE_NEARLY_FULL | STORE_DISK_ERROR)))
            fsm_count_kind(s->fsm, st[i].store, takers);
    }
    return fsm_tables_fit_without(s->fsm, leaving, takers, store_may_live(s, leaving));
}

/* A node that this leader has not heard yet may have anything. The status also asks before the term has its `lead`. */
uint32_t store_held_groups(struct meta_server *s, const struct fsm_store *st)
{
    const struct meta_store *h = store_find_health(s, st->store);

    if (st->state == STORE_REPLACED || !TC_RULE(DRAINED_EMPTY) || (s->lead && silent_ms(s, st->store) >= s->cfg.store_down_ms))
        return 0;
    return s->lead && h && h->heard_at >= s->lead->began ? h->held_groups : 1;
}

/* Returns the reason why @node cannot be removed yet, or 0. The entry checks that no group names it (PROTOCOL 6.12). */
static int removal_refusal(struct meta_server *s, uint32_t node)
{
    uint32_t n;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);

    for (uint32_t i = 0; i < n; i++) {
        if (st[i].node == node && store_held_groups(s, &st[i]))
            return store_up(s, st[i].store) ? -TC_E_BUSY : -TC_E_AGAIN;
    }
    return 0;
}

void node_admin(struct meta_server *s, const struct request *q)
{
    const struct node_admin_req *req = q->msg;
    struct lead *l = s->lead;
    struct layout_promise promises[LAYOUTS_MAX];
    struct node_admin_req entry;
    struct request forwarded = *q;
    int refusal = req->admin == STORE_REMOVE ? removal_refusal(s, req->node) : 0;

    if (l->node_admin.in_flight || refusal) {
        server_reply(s, q->peer, q->id, q->type, l->node_admin.in_flight ? -TC_E_AGAIN : refusal, NULL, NULL);
        return;
    }
    if (req->admin == STORE_DRAIN && !drain_fits(s, req->node)) {
        server_reply(s, q->peer, q->id, q->type, stores_unheard(s) ? -TC_E_AGAIN : -TC_E_QUORUM_LOST, NULL, NULL);
        return;
    }
    if (req->admin == STORE_REPLACE) {
        server_reply(s, q->peer, q->id, q->type, replacement_approve(s, req), NULL, NULL);
        return;
    }
    refusal = promises_judge_departure(s, req, promises, &entry);
    if (refusal) {
        server_reply(s, q->peer, q->id, q->type, refusal, NULL, NULL);
        return;
    }
    LOG_INFO("meta", "storage node admin command", "node=%u admin=%u", req->node, req->admin);
    forwarded.msg = &entry;
    proposal_forward(s, &l->node_admin, CMD_STORE_ADMIN, &forwarded, admin_applied);
}
