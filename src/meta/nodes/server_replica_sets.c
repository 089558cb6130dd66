/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Summarizes the placement table for the status document. Placement groups that have the same replicas fail together, so the document lists
 * each distinct set once, with its number of groups, the set to which they are moving, and any quorums that differ from the cluster's. That
 * is enough to decide which machines can be stopped (admin/tolerance.h), and usually far shorter than the table.
 *
 * The same pass counts, for each storage node, the groups that it holds, receives and gives up.
 */
#include "meta/server/server_internal.h"

#include <jansson.h>
#include <string.h>

#include "common/wire/map_work.h"
#include "meta/fsm/fsm_replication.h"

#define NO_STORE UINT16_MAX

struct replica_set {
    struct set_key {
        struct replication quorums, next_quorums;
        uint16_t n, n_next;
        uint16_t current[PG_VOTERS_MAX], next[PG_VOTERS_MAX]; /* ascending indexes into fsm_stores() */
    } key;
    uint32_t pgs;
    UT_hash_handle hh;
};

static void sorted_indexes(struct meta_server *s, const struct fsm_store *all, const uint64_t *stores, unsigned n, uint16_t *ret)
{
    for (unsigned i = 0; i < n; i++) {
        const struct fsm_store *st = fsm_store(s->fsm, stores[i]);
        uint16_t index = st ? (uint16_t)(st - all) : NO_STORE;
        unsigned at = i;

        for (; at > 0 && ret[at - 1] > index; at--)
            ret[at] = ret[at - 1];
        ret[at] = index;
    }
}

static bool contains(const uint16_t *set, unsigned n, uint16_t index)
{
    for (unsigned i = 0; i < n; i++) {
        if (set[i] == index)
            return true;
    }
    return false;
}

static void count_set(const struct replica_set *set, struct group_counts *counts)
{
    const struct set_key *k = &set->key;

    for (unsigned i = 0; i < k->n && k->current[i] != NO_STORE; i++) {
        counts[k->current[i]].pgs += set->pgs;
        if (k->n_next && !contains(k->next, k->n_next, k->current[i]))
            counts[k->current[i]].leaving += set->pgs;
    }
    for (unsigned i = 0; i < k->n_next && k->next[i] != NO_STORE; i++) {
        if (!contains(k->current, k->n, k->next[i]))
            counts[k->next[i]].coming += set->pgs;
    }
}

/* Appends @width numbers. A missing replica is 0, and so is a replaced node, because it shares its number with its successor. */
static void append_nodes(json_t *row, const struct fsm_store *all, const uint16_t *indexes, unsigned n, unsigned width)
{
    for (unsigned i = 0; n && i < width; i++) {
        bool exists = i < n && indexes[i] != NO_STORE && all[indexes[i]].state != STORE_REPLACED;

        json_array_append_new(row, json_integer(exists ? all[indexes[i]].node : 0));
    }
}

static json_t *set_json(const struct fsm_store *all, const uint16_t *indexes, unsigned n, struct replication q)
{
    json_t *nodes = json_array();

    append_nodes(nodes, all, indexes, n, q.n);
    return json_pack("{s:o,s:i,s:i}", "nodes", nodes, "w", (int)q.w, "r", (int)q.r);
}

/* Sets that do not have the cluster's quorums are objects. An older command finds no replica in them, and lets no server be stopped. */
static void append_sets(json_t *row, const struct fsm_store *all, const struct set_key *k, struct replication target)
{
    if (replication_equal(k->quorums, target) && replication_equal(k->next_quorums, target)) {
        append_nodes(row, all, k->current, k->n, target.n);
        append_nodes(row, all, k->next, k->n_next, target.n);
        return;
    }
    json_array_append_new(row, set_json(all, k->current, k->n, k->quorums));
    if (k->n_next)
        json_array_append_new(row, set_json(all, k->next, k->n_next, k->next_quorums));
}

json_t *replica_sets_json(struct meta_server *s, struct group_counts *counts)
{
    struct replica_set *table = NULL, *pool = tc_calloc(fsm_genesis(s->fsm)->pg_count, sizeof *pool);
    json_t *list = json_array();
    const struct map_pg *pg;
    uint32_t n_stores, n_sets = 0;
    const struct fsm_store *all = fsm_stores(s->fsm, &n_stores);

    ASSERT(n_stores < NO_STORE);
    count_table_pass(fsm_genesis(s->fsm)->pg_count, fsm_genesis(s->fsm)->n);
    for (uint32_t i = 0; (pg = fsm_pg(s->fsm, i)); i++) {
        struct replica_set *set, *spare = &pool[n_sets];

        memset(&spare->key, 0, sizeof spare->key);
        spare->key.quorums = pg->quorums;
        spare->key.next_quorums = pg->n_next ? pg->next_quorums : pg->quorums;
        spare->key.n = pg->n;
        spare->key.n_next = pg->n_next;
        sorted_indexes(s, all, pg->voters, pg->n, spare->key.current);
        sorted_indexes(s, all, pg->next, pg->n_next, spare->key.next);
        HASH_FIND(hh, table, &spare->key, sizeof spare->key, set);
        if (!set) {
            set = &pool[n_sets++];
            HASH_ADD(hh, table, key, sizeof set->key, set);
        }
        set->pgs++;
    }
    for (uint32_t i = 0; i < n_sets; i++) {
        json_t *row = json_pack("[I]", (json_int_t)pool[i].pgs);

        count_set(&pool[i], counts);
        append_sets(row, all, &pool[i].key, fsm_replication(s->fsm));
        json_array_append_new(list, row);
    }
    HASH_CLEAR(hh, table);
    free(pool);
    return list;
}
