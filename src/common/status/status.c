/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the documents of status.h, and completes them with what its readers would otherwise each derive. */
#include "common/status/status.h"

#include <sodium.h>
#include <string.h>

#include "common/status/status_int.h"

/* ---- replica sets ---- */

/*
 * After its count, a row has n nodes for each set, or an object for each while the replication factor is changing. @at is the index of
 * the set's first item. Returns the index after its last one, or 0 if the set is malformed.
 */
static size_t parse_replicas(struct meta_status *s, const json_t *row, size_t at, struct status_replicas *out)
{
    json_t *first = json_array_get(row, at);

    if (json_is_object(first)) {
        bool valid = !status_parse(status_replicas_schema(), first, &s->pool, out) && out->has.nodes && out->w && out->r;

        return valid && out->nodes.n <= PG_VOTERS_MAX ? at + 1 : 0;
    }
    *out = (struct status_replicas){.w = s->w, .r = s->r};
    for (size_t i = at; first && i < at + s->n; i++) {
        if (!json_is_integer(json_array_get(row, i)) || s->n > PG_VOTERS_MAX)
            return 0;
        *STATUS_APPEND(&s->pool, out->nodes) = (uint64_t)json_integer_value(json_array_get(row, i));
    }
    return at + out->nodes.n;
}

static bool parse_sets(struct meta_status *s)
{
    for (size_t i = 0; i < json_array_size(s->replica_sets); i++) {
        const json_t *row = json_array_get(s->replica_sets, i);
        json_int_t pgs = json_integer_value(json_array_get(row, 0));
        struct status_set set = {.pgs = (uint64_t)pgs};
        size_t end = parse_replicas(s, row, 1, &set.current);

        if (end && end < json_array_size(row))
            end = parse_replicas(s, row, end, &set.next);
        if (pgs <= 0 || end != json_array_size(row))
            return false;
        if (set.current.nodes.n || set.pgs != s->holder_groups.total) /* That row is only for older commands (PROTOCOL 23.12). */
            *STATUS_APPEND(&s->pool, s->sets) = set;
    }
    return !s->replica_sets || json_is_array(s->replica_sets);
}

/* ---- daemons ---- */

/* A replaced node follows its successor. */
static int by_node(const void *a, const void *b)
{
    const struct status_node *x = a, *y = b;

    if (x->node != y->node)
        return x->node < y->node ? -1 : 1;
    return (x->state == NODE_REPLACED) - (y->state == NODE_REPLACED);
}

/* The leader lists the nodes by their random IDs. The JSON is sorted too, because it is passed on to the user. */
static void sort_stores(struct meta_status *s)
{
    json_t *sorted;

    if (s->stores.n < 2)
        return;
    qsort(s->stores.items, s->stores.n, sizeof *s->stores.items, by_node);
    sorted = json_array();
    STATUS_FOREACH(n, s->stores)
        json_array_append(sorted, n->json);
    json_object_set_new(s->json, "stores", sorted);
}

static void list_daemons(struct meta_status *s)
{
    STATUS_FOREACH(m, s->members)
        *STATUS_APPEND(&s->pool, s->daemons) = (struct status_daemon){m, NULL, m->endpoint, m->machine, m->silent_ms, m->id};
    STATUS_FOREACH(n, s->stores) {
        if (n->state == NODE_REPLACED)
            continue;
        *STATUS_APPEND(&s->pool, s->nodes) = *n;
        *STATUS_APPEND(&s->pool, s->daemons) = (struct status_daemon){NULL, n, n->endpoint, n->machine, n->silent_ms, n->node};
    }
}

/* ---- documents ---- */

void meta_status_parse(json_t *json, struct meta_status *out)
{
    *out = (struct meta_status){0};
    out->invalid = status_parse(meta_status_schema(), json, &out->pool, out);
    if (!parse_sets(out) && !out->invalid)
        out->invalid = "replica_sets";
    status_complete_released(out);
    sort_stores(out);
    list_daemons(out);
    /* Gateways and programs that use libtercet mark their names, which are otherwise a host and a mount point. */
    for (struct status_mount *m = out->mounts.items; m && m < out->mounts.items + out->mounts.n; m++)
        m->kind = strstr(m->client, ":gateway:") ? "gateway" : strstr(m->client, ":libtercet:") ? "library" : "mount";
}

void node_status_parse(json_t *json, struct node_status *out)
{
    *out = (struct node_status){0};
    out->invalid = status_parse(node_status_schema(), json, &out->pool, out);
}

void scrub_status_parse(json_t *json, struct scrub_status *out)
{
    *out = (struct scrub_status){0};
    out->invalid = status_parse(scrub_status_schema(), json, &out->pool, out);
}

static struct meta_status none;

/* This runs before any thread exists, so the status is never written while it may be read. */
__attribute__((constructor)) static void none_init(void)
{
    meta_status_parse(NULL, &none);
    ASSERT(none.pool.n == 0);
}

const struct meta_status *meta_status_none(void)
{
    return &none;
}

void meta_status_copy(struct meta_status *to, const struct meta_status *from)
{
    json_t *json = json_deep_copy(from->json);

    status_fini(to);
    meta_status_parse(json, to);
}

/* ---- reading ---- */

const struct status_member *status_find_member(const struct status_member_list *list, uint64_t id)
{
    STATUS_FOREACH(m, *list) {
        if (m->id == id)
            return m;
    }
    return NULL;
}

const struct status_node *status_find_node(const struct meta_status *leader, uint64_t node)
{
    STATUS_FOREACH(n, leader->nodes) {
        if (n->node == node)
            return n;
    }
    return NULL;
}

const struct status_node *status_find_store(const struct meta_status *leader, uint64_t store)
{
    STATUS_FOREACH(n, leader->nodes) {
        if (n->store == store)
            return n;
    }
    return NULL;
}

const struct status_problem *status_find_problem(const struct status_problem_list *list, uint64_t node)
{
    STATUS_FOREACH(p, *list) {
        if (p->node == node)
            return p;
    }
    return NULL;
}

bool status_cluster_id(const struct meta_status *status, uint8_t out[16])
{
    size_t len = 0;

    if (sodium_hex2bin(out, 16, status->cluster, strlen(status->cluster), NULL, &len, NULL) == 0 && len == 16)
        return true;
    memset(out, 0, 16);
    return false;
}
