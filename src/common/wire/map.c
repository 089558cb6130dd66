/* SPDX-License-Identifier: Apache-2.0 */
#include "common/wire/map.h"

#include <string.h>

#include <xxhash.h>

#include "common/base/le.h"
#include "common/base/test_rules.h"
#include "common/wire/classes.h"
#include "common/wire/map_sets.h"
#include "common/wire/narrowed_sets.h"

struct map *map_new(void)
{
    return tc_calloc(1, sizeof(struct map));
}

static void free_stores(struct map_store *stores, uint32_t n)
{
    for (uint32_t i = 0; i < n; i++) {
        free(stores[i].endpoint);
        free(stores[i].zone);
    }
    free(stores);
}

static void free_members(struct map *m)
{
    for (uint32_t i = 0; i < m->n_members; i++)
        free(m->members[i].endpoint);
    free(m->members);
}

struct map *map_free(struct map *m)
{
    if (!m)
        return NULL;
    free_stores(m->stores, m->n_stores);
    free_members(m);
    keylist_fini(&m->keys);
    free(m->snapshots.live.items);
    free(m->pgs);
    classes_free(m->classes);
    free(m->dead);
    free(m->survivors.items);
    free(m);
    return NULL;
}

static bool set_valid(const struct pg_set *s)
{
    return s->voters.n >= 1 && s->voters.n <= PG_VOTERS_MAX && s->next.n <= PG_VOTERS_MAX &&
           (!s->has_quorums || replication_valid_for(s->quorums, s->voters.n)) &&
           (!s->has_next_quorums || replication_valid_for(s->next_quorums, s->next.n));
}

static struct replication target_of(const struct cluster_map *msg)
{
    return msg->has_target ? msg->target : (struct replication){msg->n, msg->w, msg->r};
}

/* Number of PG rows in @msg, or -1 if its parts do not fit together. */
static int64_t rows_of(const struct cluster_map *msg)
{
    uint64_t rows;

    if (!replication_valid(target_of(msg)))
        return -1;
    if (msg->pg_count < 1 || msg->pg_count > 65536 || msg->cluster.n != 16)
        return -1;
    if (msg->pg_set_of.n % 2)
        return -1;
    rows = msg->pg_set_of.n / 2;
    if (msg->pg_epochs.n != rows * 8)
        return -1;
    if (msg->from ? msg->pg_ids.n != rows : rows != 0 && rows != msg->pg_count)
        return -1;
    for (uint32_t i = 0; i < msg->sets.n; i++) {
        if (!set_valid(&msg->sets.items[i]))
            return -1;
    }
    for (uint64_t i = 0; i < rows; i++) {
        if (get_le(msg->pg_set_of.p + 2 * i, 2) >= msg->sets.n)
            return -1;
        if (msg->from && msg->pg_ids.items[i] >= msg->pg_count)
            return -1;
    }
    return (int64_t)rows;
}

static void copy_pg(struct map_pg *pg, const struct pg_set *s, uint64_t epoch, struct replication target)
{
    *pg = (struct map_pg){.epoch = epoch, .n = (uint8_t)s->voters.n, .n_next = (uint8_t)s->next.n};
    pg->quorums = s->has_quorums ? s->quorums : target;
    pg->next_quorums = s->has_next_quorums ? s->next_quorums : target;
    memcpy(pg->voters, s->voters.items, s->voters.n * sizeof(uint64_t));
    if (s->next.n)
        memcpy(pg->next, s->next.items, s->next.n * sizeof(uint64_t));
}

static char *dup_str(struct wire_str s)
{
    char *p = tc_malloc((size_t)s.n + 1);

    if (s.n)
        memcpy(p, s.p, s.n);
    p[s.n] = 0;
    return p;
}

static void copy_members(struct map *m, const struct cluster_map *msg)
{
    if (!msg->members.n)
        return; /* of an older program */
    free_members(m);
    m->members = tc_calloc(msg->members.n, sizeof(*m->members));
    m->n_members = msg->members.n;
    for (uint32_t i = 0; i < m->n_members; i++)
        m->members[i] = (struct map_member){msg->members.items[i].id, dup_str(msg->members.items[i].endpoint)};
}

static void copy_snapshots(struct map *m, const struct cluster_map *msg)
{
    const struct wire_u64s *live = &msg->snapshots.live;

    free(m->snapshots.live.items);
    m->snapshots = (struct snapshot_set){.made = msg->snapshots.made};
    m->has_snapshots = msg->has_snapshots;
    if (!live->n)
        return;
    m->snapshots.live = (struct wire_u64s){tc_calloc(live->n, sizeof(*live->items)), live->n};
    memcpy(m->snapshots.live.items, live->items, live->n * sizeof(*live->items));
}

static int apply_newer(struct map *m, const struct cluster_map *msg)
{
    struct map_store *stores;
    struct classes *classes;
    int64_t rows;
    int r;

    if (msg->from > m->epoch)
        return -TC_E_STALE_MAP;
    rows = rows_of(msg);
    if (rows < 0 || (msg->from && msg->pg_count != m->pg_count) || (msg->has_keys && !keylist_ok(&msg->keys)))
        return -TC_E_BAD_MESSAGE;
    if (rows && !m->pgs && rows != msg->pg_count)
        return -TC_E_STALE_MAP; /* a delta on a table that is not here */
    if (m->pgs && msg->pg_count != m->pg_count)
        return -TC_E_BAD_MESSAGE;
    r = classes_decode(msg->classes, m->classes, &classes);
    if (r < 0)
        return r;
    classes_free(m->classes);
    m->classes = classes;
    if (rows && !m->pgs)
        m->pgs = tc_calloc(msg->pg_count, sizeof(*m->pgs));
    for (int64_t i = 0; i < rows; i++) {
        uint64_t pg = msg->from ? msg->pg_ids.items[i] : (uint64_t)i;
        uint64_t set = get_le(msg->pg_set_of.p + 2 * i, 2);

        copy_pg(&m->pgs[pg], &msg->sets.items[set], get_le(msg->pg_epochs.p + 8 * i, 8), target_of(msg));
    }
    stores = tc_calloc(msg->stores.n, sizeof(*stores));
    for (uint32_t i = 0; i < msg->stores.n; i++) {
        const struct store_info *s = &msg->stores.items[i];

        stores[i] = (struct map_store){s->store, s->node, s->state, dup_str(s->endpoint), dup_str(s->zone)};
    }
    free_stores(m->stores, m->n_stores);
    m->stores = stores;
    m->n_stores = msg->stores.n;
    copy_members(m, msg);
    copy_snapshots(m, msg);
    if (msg->has_keys && keylist_set(&m->keys, &msg->keys) == 0)
        m->has_keys = true;
    free(m->dead);
    m->dead = tc_calloc(msg->dead.n, sizeof(*m->dead));
    if (msg->dead.n)
        memcpy(m->dead, msg->dead.items, msg->dead.n * sizeof(*m->dead));
    m->n_dead = msg->dead.n;
    m->dead_below = msg->dead_below;
    free(m->survivors.items);
    m->survivors = (struct wire_u64s){tc_calloc(msg->survivors.n, sizeof(uint64_t)), msg->survivors.n};
    if (msg->survivors.n)
        memcpy(m->survivors.items, msg->survivors.items, msg->survivors.n * sizeof(uint64_t));
    m->names = msg->names;
    m->n = target_of(msg).n;
    m->w = target_of(msg).w;
    m->r = target_of(msg).r;
    m->pg_count = msg->pg_count;
    memcpy(m->cluster, msg->cluster.p, 16);
    m->epoch = msg->epoch;
    return 0;
}

int map_apply(struct map *m, const struct cluster_map *msg)
{
    const int r = msg->epoch > m->epoch ? apply_newer(m, msg) : 0;

    if (r == 0 || r == -TC_E_STALE_MAP)
        m->reached = MAX(m->reached, msg->reached);
    return r;
}

/* An older program applies n, w and r to every group. While that would be wrong they are 0, which makes it reject the map. */
void map_msg_set_target(struct cluster_map *msg, const struct map_pg *pgs, struct replication target)
{
    msg->has_target = map_unconverted(pgs, msg->pg_count, target) > 0;
    msg->target = target;
    msg->n = msg->has_target ? 0 : target.n;
    msg->w = msg->has_target ? 0 : target.w;
    msg->r = msg->has_target ? 0 : target.r;
}

static void stores_to_msg(const struct map *m, struct wire_arena *a, struct cluster_map *msg)
{
    msg->stores.items = wire_arena_alloc(a, (m->n_stores + 1) * sizeof(struct store_info));
    ASSERT(msg->stores.items);
    for (uint32_t i = 0; i < m->n_stores; i++) {
        const struct map_store *s = &m->stores[i];

        msg->stores.items[i] = (struct store_info){.store = s->store, .node = s->node, .state = s->state,
                                                   .endpoint = wire_str_of(s->endpoint),
                                                   .zone = wire_str_of(s->zone)};
    }
    msg->stores.n = m->n_stores;
    msg->members.items = wire_arena_alloc(a, (m->n_members + 1) * sizeof(struct member_info));
    ASSERT(msg->members.items);
    for (uint32_t i = 0; i < m->n_members; i++)
        msg->members.items[i] = (struct member_info){.id = m->members[i].id,
                                                     .endpoint = wire_str_of(m->members[i].endpoint)};
    msg->members.n = m->n_members;
}

void map_to_msg(const struct map *m, struct wire_arena *a, struct cluster_map *msg)
{
    const struct replication target = {m->n, m->w, m->r};
    struct map_sets sets = {0};
    uint8_t *set_of, *epochs;

    *msg = (struct cluster_map){.epoch = m->epoch, .pg_count = m->pg_count};
    map_msg_set_target(msg, m->pgs, target);
    msg->cluster = (struct wire_bin){m->cluster, 16};
    msg->dead.items = m->dead;
    msg->dead.n = m->n_dead;
    msg->dead_below = m->dead_below;
    msg->survivors = m->survivors;
    msg->names = m->names;
    msg->has_keys = m->has_keys;
    msg->keys = m->keys.list;
    msg->has_snapshots = m->has_snapshots;
    msg->snapshots = m->snapshots;
    msg->classes = classes_encode(m->classes, 0, a);
    stores_to_msg(m, a, msg);
    if (!m->pgs)
        return;
    set_of = wire_arena_alloc(a, m->pg_count * 2);
    epochs = wire_arena_alloc(a, m->pg_count * 8);
    ASSERT(set_of && epochs);
    for (uint32_t i = 0; i < m->pg_count; i++) {
        put_le(set_of + 2 * i, map_sets_number(&sets, &m->pgs[i]), 2);
        put_le(epochs + 8 * i, m->pgs[i].epoch, 8);
    }
    map_sets_to_msg(&sets, target, a, msg);
    map_sets_fini(&sets);
    msg->pg_set_of = (struct wire_bin){set_of, m->pg_count * 2};
    msg->pg_epochs = (struct wire_bin){epochs, m->pg_count * 8};
}

uint32_t map_pg_of(const struct map *m, uint64_t ino, uint32_t index)
{
    uint8_t key[12];

    put_le(key, ino, 8);
    put_le(key + 8, index, 4);
    return (uint32_t)(XXH3_64bits(key, sizeof(key)) % m->pg_count);
}

const struct map_store *map_store(const struct map *m, uint64_t store)
{
    for (uint32_t i = 0; i < m->n_stores; i++) {
        if (m->stores[i].store == store)
            return &m->stores[i];
    }
    return NULL;
}

static int by_session(const void *a, const void *b)
{
    const uint64_t *x = a, *y = b;

    return (*x > *y) - (*x < *y);
}

bool map_session_dead(const struct map *m, uint64_t session, uint32_t incarnation)
{
    if (session < m->dead_below && !(m->survivors.n && bsearch(&session, m->survivors.items, m->survivors.n, sizeof(session), by_session)))
        return true;
    for (uint32_t i = 0; i < m->n_dead; i++) {
        if (m->dead[i].session == session && incarnation <= m->dead[i].incarnation)
            return true;
    }
    return false;
}

const struct map_store *map_store_there(const struct map *m, uint64_t store)
{
    const struct map_store *s = map_store(m, store);

    return s && s->state != STORE_REPLACED && s->endpoint[0] ? s : NULL;
}

static bool set_has(const uint64_t *set, unsigned n, uint64_t store)
{
    for (unsigned i = 0; i < n; i++) {
        if (set[i] == store)
            return true;
    }
    return false;
}

bool map_is_c1(const struct map_pg *pg, uint64_t store)
{
    return set_has(pg->voters, pg->n, store);
}

bool map_is_voter(const struct map_pg *pg, uint64_t store)
{
    return set_has(pg->voters, pg->n, store) || set_has(pg->next, pg->n_next, store);
}

uint64_t map_cluster_tag(const uint8_t cluster[16])
{
    return get_le(cluster, 8);
}

bool replication_valid(struct replication q)
{
    return q.n <= PG_VOTERS_MAX && q.w <= q.n && q.r <= q.n && q.w + q.r > q.n && 2 * q.w > q.n;
}

/* A narrowed set that grows again keeps its W, so its members have nothing to copy, and one of them may be down (PROTOCOL 6.11). */
static bool widens(const struct map_pg *pg)
{
    return replication_narrowed(pg->quorums) && replication_fits(pg->quorums, pg->next_quorums) && pg->n_next >= pg->n;
}

bool map_must_copy(const struct map_pg *pg, uint64_t store)
{
    bool everyone = map_pg_narrows(pg) ? TC_RULE(NARROW_COPIES) : map_pg_converts(pg) && !widens(pg) && TC_RULE(EVERYONE_COPIES);

    return set_has(pg->next, pg->n_next, store) && (everyone || !set_has(pg->voters, pg->n, store));
}

uint32_t map_unconverted(const struct map_pg *pgs, uint32_t count, struct replication target)
{
    uint32_t n = 0;

    for (uint32_t i = 0; pgs && i < count; i++)
        n += !replication_fits(pgs[i].quorums, target) || (pgs[i].n_next && !replication_fits(pgs[i].next_quorums, target));
    return n;
}

uint32_t map_least_write_quorum(const struct map *m)
{
    uint32_t w = m->w;

    for (uint32_t i = 0; m->pgs && i < m->pg_count; i++)
        w = MIN(w, m->pgs[i].quorums.w);
    return w;
}
