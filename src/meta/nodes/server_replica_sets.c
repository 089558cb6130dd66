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
#include <xxhash.h>

#include "common/wire/map_work.h"
#include "meta/fsm/store_index.h"
#include "meta/nodes/fsm_replication.h"

#define NO_STORE UINT16_MAX

struct replica_set {
    struct set_key {
        struct replication quorums, next_quorums;
        uint16_t n, n_next;
        uint16_t current[PG_VOTERS_MAX], next[PG_VOTERS_MAX]; /* ascending indexes into fsm_stores() */
    } key;
    uint32_t pgs;
};

static void sorted_indexes(const struct store_index *all, const uint64_t *stores, unsigned n, uint16_t *ret)
{
    for (unsigned i = 0; i < n; i++) {
        const uint32_t found = store_index_find(all, stores[i]);
        uint16_t index = found < all->n ? (uint16_t)found : NO_STORE;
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

/* Returns the numbers of the nodes, which all rows share. A replaced node is 0, because it shares its number with its successor. */
static json_t *node_numbers(const struct fsm_store *all, uint32_t n)
{
    json_t *numbers = json_array();

    for (uint32_t i = 0; i < n; i++)
        json_array_append_new(numbers, json_integer(all[i].state != STORE_REPLACED ? all[i].node : 0));
    return numbers;
}

/* Appends @width of the numbers in @all. A missing replica is 0. */
static void append_nodes(json_t *row, const json_t *all, const uint16_t *indexes, unsigned n, unsigned width)
{
    for (unsigned i = 0; n && i < width; i++)
        json_array_append_new(row, i < n && indexes[i] != NO_STORE ? json_incref(json_array_get(all, indexes[i])) : json_integer(0));
}

static json_t *set_json(const json_t *all, const uint16_t *indexes, unsigned n, struct replication q)
{
    json_t *nodes = json_array();

    append_nodes(nodes, all, indexes, n, q.n);
    return json_pack("{s:o,s:i,s:i}", "nodes", nodes, "w", (int)q.w, "r", (int)q.r);
}

/* Sets that do not have the cluster's quorums are objects. An older command finds no replica in them, and lets no server be stopped. */
static void append_sets(json_t *row, const json_t *all, const struct set_key *k, struct replication target)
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

/* The distinct sets. A slot has a position in @list plus one, or 0, and at least half of the slots stay empty. */
struct set_table {
    struct replica_set *list;
    uint32_t n, n_slots, *slots;
};

static struct replica_set *set_get(struct set_table *t, const struct set_key *key)
{
    uint32_t at = (uint32_t)XXH3_64bits(key, sizeof *key) % t->n_slots;

    while (t->slots[at] && memcmp(&t->list[t->slots[at] - 1].key, key, sizeof *key) != 0)
        at = (at + 1) % t->n_slots;
    if (!t->slots[at]) {
        memcpy(&t->list[t->n].key, key, sizeof *key);
        t->list[t->n].pgs = 0;
        t->slots[at] = ++t->n;
    }
    return &t->list[t->slots[at] - 1];
}

json_t *replica_sets_json(struct meta_server *s, struct group_counts *counts)
{
    const uint32_t pg_count = fsm_genesis(s->fsm)->pg_count;
    const struct replication target = fsm_replication(s->fsm);
    struct set_table sets = {.list = tc_malloc(pg_count * sizeof *sets.list), .n_slots = 2 * pg_count + 1};
    uint32_t n_stores;
    const struct fsm_store *all = fsm_stores(s->fsm, &n_stores);
    struct store_index index = STORE_INDEX_OF(all, n_stores);
    json_t *list = json_array(), *numbers = node_numbers(all, n_stores);
    const struct map_pg *pg;

    ASSERT(n_stores < NO_STORE);
    sets.slots = tc_calloc(sets.n_slots, sizeof *sets.slots);
    count_table_pass(pg_count, fsm_genesis(s->fsm)->n);
    for (uint32_t i = 0; (pg = fsm_pg(s->fsm, i)); i++) {
        struct set_key key;

        memset(&key, 0, sizeof key);
        key.quorums = pg->quorums;
        key.next_quorums = pg->n_next ? pg->next_quorums : pg->quorums;
        key.n = pg->n;
        key.n_next = pg->n_next;
        sorted_indexes(&index, pg->voters, pg->n, key.current);
        sorted_indexes(&index, pg->next, pg->n_next, key.next);
        set_get(&sets, &key)->pgs++;
    }
    for (const struct replica_set *set = sets.list; set < sets.list + sets.n; set++) {
        json_t *row = json_array();

        json_array_append_new(row, json_integer(set->pgs));
        count_set(set, counts);
        append_sets(row, numbers, &set->key, target);
        json_array_append_new(list, row);
    }
    json_decref(numbers);
    store_index_fini(&index);
    free(sets.slots);
    free(sets.list);
    return list;
}
