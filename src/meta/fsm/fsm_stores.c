/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stores and placement groups: registering, the replacement of a lost store, moves (PROTOCOL 6).
 */
#include "meta/fsm/fsm_int.h"

#include <stdio.h>

#include "common/base/test_rules.h"
#include "meta/class/class_restore.h"
#include "meta/restore/fsm_recovery.h"
#include "meta/nodes/fsm_replication.h"
#include "meta/nodes/fsm_former_nodes.h"

#define STORES_MAX 1024u

/* ---- stores ---------------------------------------------------------------------------------- */

struct fsm_store *store_find(const struct fsm *f, uint64_t store)
{
    uint32_t at = LOWER_BOUND(i, f->n_stores, f->stores[i].store < store);

    return at < f->n_stores && f->stores[at].store == store ? &f->stores[at] : NULL;
}

const struct fsm_store *fsm_stores(const struct fsm *f, uint32_t *ret_n)
{
    *ret_n = f->n_stores;
    return f->stores;
}

const struct fsm_store *fsm_store(const struct fsm *f, uint64_t store)
{
    return store_find(f, store);
}

static struct fsm_store *store_of_node(const struct fsm *f, uint32_t node)
{
    for (uint32_t i = 0; i < f->n_stores; i++) {
        if (f->stores[i].node == node && f->stores[i].state != STORE_REPLACED)
            return &f->stores[i];
    }
    return NULL;
}

const struct fsm_store *fsm_store_of_node(const struct fsm *f, uint32_t node)
{
    return store_of_node(f, node);
}

void store_save(struct fsm *f, const struct fsm_store *st)
{
    uint8_t row[512];
    struct rowbuf b = {row, row + sizeof(row), false};
    size_t zone = strlen(st->zone);

    put_u8(&b, FSM_FORMAT_VERSION);
    put_u8(&b, (uint8_t)st->state);
    put_u8(&b, (uint8_t)(st->served | st->admin << 1 | st->drain_keeps << 4));
    put_u8(&b, (uint8_t)zone);
    put_u32(&b, st->node);
    put_u64(&b, st->start);
    put_u64(&b, st->run);
    put_u64(&b, st->capacity);
    put_u64(&b, st->gc_cursor);
    put_bytes(&b, st->zone, zone);
    put_bytes(&b, st->endpoint, strlen(st->endpoint));
    row_put(f, key_u64(TAB_STORE, st->store), row, (size_t)(b.p - row));
}

bool store_decode(struct fsm_store *st, struct slice row)
{
    struct rowget g = rowget_of(row);
    uint8_t version = get_u8(&g), bits;
    size_t zone, rest;

    st->state = get_u8(&g);
    bits = get_u8(&g);
    st->served = bits & 1;
    st->admin = bits >> 1 & 7;
    st->drain_keeps = bits >> 4;
    zone = get_u8(&g);
    st->node = get_u32(&g);
    st->start = get_u64(&g);
    st->run = get_u64(&g);
    st->capacity = get_u64(&g);
    st->gc_cursor = get_u64(&g);
    rest = (size_t)(g.end - g.p);
    if (g.bad || version != FSM_FORMAT_VERSION || zone >= sizeof(st->zone) || zone > rest ||
        rest - zone >= sizeof(st->endpoint))
        return false;
    memcpy(st->zone, g.p, zone);
    memcpy(st->endpoint, g.p + zone, rest - zone);
    return true;
}

struct fsm_store *store_insert(struct fsm *f, uint64_t store)
{
    uint32_t at = 0;

    f->stores = tc_realloc(f->stores, (f->n_stores + 1) * sizeof(*f->stores));
    while (at < f->n_stores && f->stores[at].store < store)
        at++;
    memmove(&f->stores[at + 1], &f->stores[at], (f->n_stores - at) * sizeof(*f->stores));
    f->n_stores++;
    f->stores[at] = (struct fsm_store){.store = store};
    return &f->stores[at];
}

static bool set_has(const uint64_t *set, uint32_t n, uint64_t store)
{
    for (uint32_t i = 0; i < n; i++) {
        if (set[i] == store)
            return true;
    }
    return false;
}

bool fsm_store_holds_groups(const struct fsm *f, uint64_t store)
{
    FOR_EACH_GROUP(it, fsm_groups(f)) {
        if (map_is_voter(it.group, store))
            return true;
    }
    return false;
}

/* Replaced stores that no group names any more are forgotten. */
void stores_prune(struct fsm *f)
{
    for (uint32_t i = f->n_stores; i-- > 0;) {
        uint64_t id = f->stores[i].store;

        if (f->stores[i].state != STORE_REPLACED || fsm_store_holds_groups(f, id))
            continue;
        former_node_record(f, &f->stores[i]);
        row_del(f, key_u64(TAB_STORE, id));
        memmove(&f->stores[i], &f->stores[i + 1], (f->n_stores - i - 1) * sizeof(*f->stores));
        f->n_stores--;
    }
}

/* ---- placement groups ------------------------------------------------------------------------ */

bool fsm_has_table(const struct fsm *f)
{
    return f->pgs != NULL;
}

const struct map_pg *fsm_pg(const struct fsm *f, uint32_t pg)
{
    return f->pgs && pg < f->genesis.pg_count ? &f->pgs[pg] : NULL;
}

struct groups fsm_groups(const struct fsm *f)
{
    return (struct groups){f->pgs, f->pgs ? f->genesis.pg_count : 0, f->classes};
}

void group_put(struct fsm *f, uint64_t id, const struct map_pg *group)
{
    ASSERT(groups_find(fsm_groups(f), id));
    if (group_layout(id)) {
        ASSERT(holders_keep_positions(group, group->n_next ? group->next : group->voters, group->n_next ? group->n_next : group->n));
        layout_change(f, group_layout(id))->groups[group_number(id)] = *group;
    } else {
        f->pgs[id] = *group;
        pg_save(f, (uint32_t)id);
    }
}

static bool all_in(const uint64_t *a, uint32_t n_a, const uint64_t *b, uint32_t n_b)
{
    uint32_t same = 0;

    for (uint32_t i = 0; i < n_a; i++)
        same += set_has(b, n_b, a[i]);
    return same == n_a;
}

/* Starts a transition in which @fresh takes the place of @old, or cancels one if it is still a member. Returns whether @pg changed. */
static bool member_replace(struct map_pg *pg, bool holders, uint64_t old, uint64_t fresh)
{
    uint8_t n = pg->n_next ? pg->n_next : pg->n;
    const uint64_t *base = pg->n_next ? pg->next : pg->voters;

    if (!set_has(base, n, old) || set_has(base, n, fresh))
        return false;
    for (uint8_t v = 0; v < n; v++)
        pg->next[v] = base[v] == old ? fresh : base[v];
    if (!pg->n_next)
        pg->next_quorums = pg->quorums;
    pg->n_next = n;
    if ((n == pg->n && !map_pg_converts(pg) && all_in(pg->next, n, pg->voters, n)) ||
        (holders && !holders_keep_positions(pg, pg->next, n))) { /* A holder that returns has a position already. */
        memset(pg->next, 0, sizeof(pg->next));
        pg->n_next = 0;
    }
    pg->epoch++;
    return true;
}

static void store_replace(struct fsm *f, struct fsm_store *old, uint64_t fresh)
{
    old->state = STORE_REPLACED;
    store_save(f, old);
    FOR_EACH_GROUP(it, fsm_groups(f)) {
        struct map_pg moved = *it.group;

        if (member_replace(&moved, it.layout != NULL, old->store, fresh))
            group_put(f, it.id, &moved);
    }
}

static void store_take(struct fsm *f, const struct map_store *from)
{
    struct fsm_store *st = store_find(f, from->store);

    st = st ? st : store_insert(f, from->store); /* its start is not known: any counts */
    st->node = from->node;
    st->state = from->state == STORE_REPLACED ? STORE_REPLACED : STORE_UP;
    snprintf(st->endpoint, sizeof(st->endpoint), "%s", from->endpoint);
    snprintf(st->zone, sizeof(st->zone), "%s", from->zone ? from->zone : "");
}

void store_adopt(struct fsm *f, const struct map_store *from)
{
    store_take(f, from);
    for (struct fsm_store *st = f->stores; from->state != STORE_REPLACED && st < f->stores + f->n_stores; st++) {
        if (st->node != from->node || st->store == from->store)
            continue;
        st->state = STORE_REPLACED;
        for (uint32_t i = 0; f->pgs && i < f->genesis.pg_count; i++)
            (void)member_replace(&f->pgs[i], false, st->store, from->store);
    }
}

void stores_take(struct fsm *f, const struct map *m)
{
    for (uint32_t i = 0; i < f->n_stores; i++)
        f->stores[i].state = STORE_REPLACED; /* unless it is still there */
    for (uint32_t i = 0; i < m->n_stores; i++)
        store_take(f, &m->stores[i]);
    if (!f->pgs)
        pg_table_new(f);
    memcpy(f->pgs, m->pgs, m->pg_count * sizeof(*f->pgs));
    if (fsm_level(f) >= LEVEL_REPLICATION && TC_RULE(ADOPT_QUORUMS)) {
        replication_set(f, (struct replication){m->n, m->w, m->r});
    } else {
        for (uint32_t i = 0; i < m->pg_count; i++)
            f->pgs[i].quorums = f->pgs[i].next_quorums = fsm_replication(f);
    }
    stores_prune(f);
}

/* ---- registering ----------------------------------------------------------------------------- */

static void copy_str(char *to, size_t room, struct wire_str s)
{
    ASSERT(s.n < room);
    memset(to, 0, room);
    if (s.n)
        memcpy(to, s.p, s.n);
}

static int register_check(const struct fsm *f, const struct store_register_req *req)
{
    const struct fsm_store *st = store_find(f, req->store);

    if (req->store == 0 || req->start == 0 || req->endpoint.n == 0 ||
        req->endpoint.n >= sizeof(st->endpoint) || req->zone.n >= sizeof(st->zone) ||
        memchr(req->endpoint.p, 0, req->endpoint.n))
        return -TC_E_INVAL;
    if (req->cluster.n &&
        (req->cluster.n != 16 || memcmp(req->cluster.p, f->genesis.cluster.p, 16)))
        return -TC_E_WRONG_CLUSTER;
    if (st && st->node != req->node)
        return -TC_E_CONFIG;
    if (f->classes && is_vacancy(req->store))
        return -TC_E_INVAL;
    if (f->classes && req->level < LEVEL_CLASSES) /* It would drop the layouts from its map. */
        return -TC_E_VERSION;
    return !st && f->n_stores >= STORES_MAX ? -TC_E_LIMIT : 0;
}

/*
 * Is the directory older than what was confirmed? With the same start: it is a retry (the same
 * run), or a store that died before it had made the number durable (never seen to serve); else it
 * was rolled back by one start.
 */
static bool rolled_back(const struct fsm_store *st, const struct store_register_req *req)
{
    if (!st)
        return !req->empty;
    if (!TC_RULE(START_COUNTER))
        return st->state == STORE_REPLACED;
    if (st->state == STORE_REPLACED || req->start < st->start)
        return true;
    return req->start == st->start && st->served && req->run && st->run && req->run != st->run;
}

static void register_store(struct fsm *f, const struct store_register_req *req)
{
    struct fsm_store *st = store_find(f, req->store), *old = NULL;
    struct fsm_store before;

    if (!st) {
        st = store_insert(f, req->store);
        st->node = req->node;
        for (uint32_t i = 0; i < f->n_stores; i++) {
            if (f->stores[i].node == req->node && &f->stores[i] != st &&
                f->stores[i].state != STORE_REPLACED)
                old = &f->stores[i];
        }
    }
    before = *st;
    if (req->start != st->start) {
        st->start = req->start;
        st->served = false;
    }
    st->run = req->run;
    st->capacity = req->capacity;
    st->state = STORE_UP;
    copy_str(st->endpoint, sizeof(st->endpoint), req->endpoint);
    copy_str(st->zone, sizeof(st->zone), req->zone);
    if (strcmp(before.endpoint, st->endpoint) || strcmp(before.zone, st->zone))
        map_touch(f);
    store_save(f, st);
    if (old) {
        st->admin = old->admin;
        st->drain_keeps = old->drain_keeps;
        store_save(f, st);
        map_touch(f);
        store_replace(f, old, req->store);
        stores_prune(f);
    }
    effect_add(f, FSM_STORE_CHANGED, 0, req->store);
}

int op_store_register(struct fsm *f, const struct store_register_req *req)
{
    struct store_register_res res = {.start = req->start, .cluster = f->genesis.cluster};
    const struct fsm_store *st = store_find(f, req->store);
    int r = register_check(f, req);

    if (r < 0)
        return r;
    res.rolled_back = rolled_back(st, req);
    res.removed = res.rolled_back && (!st || st->state == STORE_REPLACED);
    if (!res.rolled_back)
        register_store(f, req);
    if (req->has_snapshots)
        snapshots_reconcile(f, &req->snapshots);
    res.map_epoch = f->map_epoch;
    fsm_reply(f, &store_register_res_schema, &res);
    return 0;
}

/* A store that was replaced is back and whole (PROTOCOL 6.1): the one that has its place gives it back. */
static int take_back(struct fsm *f, struct fsm_store *st)
{
    struct fsm_store *other = store_of_node(f, st->node);

    if (fsm_level(f) < LEVEL_TAKE_BACK)
        return -TC_E_INVAL;
    if (st->state != STORE_REPLACED)
        return 0; /* it was, already */
    st->state = STORE_UP;
    map_touch(f);
    if (other) {
        st->admin = other->admin;
        st->drain_keeps = other->drain_keeps;
        store_replace(f, other, st->store);
    }
    store_save(f, st);
    effect_add(f, FSM_STORE_CHANGED, 0, st->store);
    stores_prune(f);
    return 0;
}

/* A hint of the leader's (up, down), or that the store was seen with its start made durable. */
int op_store_state(struct fsm *f, const struct store_info *cmd)
{
    struct fsm_store *st = store_find(f, cmd->store);

    if (st && cmd->state == STORE_BACK)
        return take_back(f, st);
    if (!st || st->state == STORE_REPLACED)
        return -TC_E_NOENT;
    if (cmd->start == st->start)
        st->served = true;
    if (cmd->state != STORE_REPLACED)
        st->state = cmd->state;
    if (!TC_RULE(MAP_QUIET))
        map_touch(f);
    store_save(f, st);
    effect_add(f, FSM_STORE_CHANGED, 0, st->store);
    return 0;
}

/* ---- what operators want ---------------------------------------------------------------------- */

/* Whether the nodes that may hold data for good are enough without @leaving. */
static bool others_suffice(const struct fsm *f, const struct fsm_store *leaving)
{
    uint32_t others[DISK_KINDS] = {0};

    for (const struct fsm_store *st = f->stores; st < f->stores + f->n_stores; st++) {
        if (st != leaving && st->state != STORE_REPLACED && st->admin != STORE_DRAIN)
            fsm_count_kind(f, st->store, others);
    }
    return fsm_tables_fit_without(f, leaving->store, others, false);
}

/* A confirmation also releases the drains that are waiting, because the leader has judged it as if they had ended. */
static void drains_accept(struct fsm *f, uint32_t losses)
{
    for (struct fsm_store *st = f->stores; st < f->stores + f->n_stores; st++) {
        if (st->drain_keeps > losses) {
            st->drain_keeps = losses;
            store_save(f, st);
        }
    }
}

int op_store_admin(struct fsm *f, const struct node_admin_req *cmd)
{
    struct fsm_store *st = store_of_node(f, cmd->node);

    if (!st)
        return -TC_E_NOENT;
    if (cmd->admin > STORE_REMOVE)
        return -TC_E_INVAL;
    if ((cmd->admin == STORE_DRAIN || cmd->admin == STORE_REMOVE) && !others_suffice(f, st))
        return -TC_E_QUORUM_LOST;
    if (cmd->admin == STORE_REMOVE && fsm_store_holds_groups(f, st->store))
        return -TC_E_BUSY;
    for (uint32_t i = 0; i < cmd->promises.n; i++)
        layout_lower_promise(f, cmd->promises.items[i].id, cmd->promises.items[i].survives);
    if (cmd->accepts)
        drains_accept(f, cmd->accepts - 1);
    if (cmd->admin == STORE_REMOVE) {
        st->state = STORE_REPLACED;
        map_touch(f);
        effect_add(f, FSM_STORE_CHANGED, 0, st->store);
        stores_prune(f);
        return 0;
    }
    if (st->admin == cmd->admin)
        return 0;
    st->admin = cmd->admin;
    st->drain_keeps = 0;
    if (cmd->admin == STORE_DRAIN && fsm_level(f) >= LEVEL_POSIX)
        st->drain_keeps = cmd->accepts ? MIN(cmd->accepts - 1, (uint32_t)PG_VOTERS_MAX) : PG_VOTERS_MAX;
    store_save(f, st);
    effect_add(f, FSM_STORE_CHANGED, 0, st->store);
    return 0;
}

/* ---- moves ----------------------------------------------------------------------------------- */

/* From LEVEL_REBUILD, groups of an existing table can be undersized (PROTOCOL 6.8), and from LEVEL_REPLICATION oversized. */
static bool set_valid(const struct fsm *f, const struct wire_u64s *set)
{
    if (set->n > (f->pgs && fsm_level(f) >= LEVEL_REPLICATION ? PG_VOTERS_MAX : f->genesis.n) ||
        set->n < (f->pgs && fsm_level(f) >= LEVEL_REBUILD ? 1 : f->genesis.n))
        return false;
    for (uint32_t i = 0; i < set->n; i++) {
        if ((!store_find(f, set->items[i]) && !(f->classes && set->items[i] == vacancy_at(i))) || set_has(set->items, i, set->items[i]))
            return false;
    }
    return true;
}

static bool set_equal(const struct wire_u64s *a, const uint64_t *b, uint32_t n)
{
    return a->n == n && (n == 0 || !memcmp(a->items, b, n * sizeof(*b)));
}

static bool move_narrows(const struct fsm *f, const struct map_pg *pg, const struct pg_move *m)
{
    return fsm_may_narrow_to(f, pg, m->next.n) && all_in(m->next.items, m->next.n, pg->voters, pg->n);
}

/* The moves of PROTOCOL 6.3: begin or change a transition, call it off, or end it. */
static bool move_allowed(const struct fsm *f, const struct map_pg *pg, const struct pg_move *m, bool holders)
{
    if (holders && m->next.n)
        return set_equal(&m->voters, pg->voters, pg->n) && holders_keep_positions(pg, m->next.items, m->next.n);
    if (set_equal(&m->voters, pg->voters, pg->n))
        return m->next.n == 0 || fsm_may_move_to(f, pg, m->next.n) || move_narrows(f, pg, m);
    return m->next.n == 0 && pg->n_next > 0 && set_equal(&m->voters, pg->next, pg->n_next);
}

static void quorums_move(const struct fsm *f, struct map_pg *pg, const struct pg_move *m, bool completes)
{
    if (!pg->n)
        pg->quorums = fsm_replication(f);
    else if (set_equal(&m->voters, pg->next, pg->n_next) && (completes || !set_equal(&m->voters, pg->voters, pg->n)))
        pg->quorums = pg->next_quorums;
    pg->next_quorums = fsm_replication(f);
    if (move_narrows(f, pg, m))
        pg->next_quorums.r = m->next.n - pg->next_quorums.w + 1;
}

static void members_move(struct map_pg *pg, const struct pg_move *m)
{
    pg->n = (uint8_t)m->voters.n;
    pg->n_next = (uint8_t)m->next.n;
    memset(pg->voters, 0, sizeof(pg->voters));
    memset(pg->next, 0, sizeof(pg->next));
    memcpy(pg->voters, m->voters.items, m->voters.n * sizeof(uint64_t));
    if (m->next.n)
        memcpy(pg->next, m->next.items, m->next.n * sizeof(uint64_t));
    pg->epoch++;
}

/* The first table: every group once. */
static int table_make(struct fsm *f, const struct cmd_pg_update *cmd)
{
    uint8_t *seen = tc_calloc(f->genesis.pg_count, 1);
    uint32_t n = 0;

    for (uint32_t i = 0; i < cmd->moves.n; i++) {
        const struct pg_move *m = &cmd->moves.items[i];

        for (uint32_t j = 0; j < m->pgs.n && !m->next.n; j++) {
            if (m->pgs.items[j] < f->genesis.pg_count && !seen[m->pgs.items[j]]) {
                seen[m->pgs.items[j]] = 1;
                n++;
            }
        }
    }
    free(seen);
    if (n != f->genesis.pg_count)
        return -TC_E_INVAL;
    pg_table_new(f);
    effect_add(f, FSM_PG_TABLE, 0, 0);
    return 0;
}

static void move_apply(struct fsm *f, const struct pg_move *m, bool first, bool completes)
{
    for (uint32_t j = 0; j < m->pgs.n; j++) {
        const uint64_t id = m->pgs.items[j];
        const struct map_pg *pg = groups_find(fsm_groups(f), id);
        const bool holders = group_layout(id) != 0;
        struct map_pg moved;

        if (!pg || (first && pg->n))
            continue;
        if (!first &&
            (!move_allowed(f, pg, m, holders) ||
             (m->expected.n && (j >= m->expected.n || (m->expected.items[j] != pg->epoch && TC_RULE(MOVE_EPOCH))))))
            continue;
        moved = *pg;
        if (!holders)
            quorums_move(f, &moved, m, completes);
        members_move(&moved, m);
        group_put(f, id, &moved);
    }
}

int op_pg_update(struct fsm *f, const struct cmd_pg_update *cmd)
{
    bool first = !f->pgs;
    int r;

    for (uint32_t i = 0; i < cmd->moves.n; i++) {
        const struct pg_move *m = &cmd->moves.items[i];

        if (!set_valid(f, &m->voters) || (m->next.n && !set_valid(f, &m->next)))
            return -TC_E_INVAL;
    }
    if (first && cmd->moves.n) {
        r = table_make(f, cmd);
        if (r < 0)
            return r;
    }
    for (uint32_t i = 0; i < cmd->moves.n; i++)
        move_apply(f, &cmd->moves.items[i], first, cmd->completes);
    for (uint32_t i = 0; i < cmd->stores.n; i++) {
        struct fsm_store *st = store_find(f, cmd->stores.items[i].store);

        if (!st || st->state == STORE_REPLACED || st->state == cmd->stores.items[i].state)
            continue;
        st->state = cmd->stores.items[i].state;
        if (st->state == STORE_REPLACED)
            map_touch(f);
        store_save(f, st);
    }
    stores_prune(f);
    return 0;
}
