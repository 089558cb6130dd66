/* SPDX-License-Identifier: Apache-2.0 */
/* Sends scrub requests to a set of storage nodes and metadata servers, and summarizes their reports (see scrub.h). */
#include "admin/scrub.h"

#include <string.h>

static void stores_add(struct scrub_servers *s, uint64_t only)
{
    const json_t *o;
    size_t i;

    json_array_foreach(json_object_get(storage_query_leader(s->d), "stores"), i, o)
    {
        const struct map_store *store = map_store(s->d->map, node_store_id(o)); /* outlives the status, which a request may replace */
        uint64_t node = json_u64(o, "node", 0);

        if ((only && node != only) || !strcmp(json_text(o, "state", ""), "replaced") || !store || s->n == SCRUB_SERVERS_MAX)
            continue;
        s->nodes[s->n] = node;
        s->stores[s->n] = store->store;
        s->endpoints[s->n++] = store->endpoint;
    }
    s->n_stores = s->n;
}

static void members_add(struct scrub_servers *s)
{
    for (unsigned i = 0; i < s->d->members.n && s->n < SCRUB_SERVERS_MAX; i++) {
        if (storage_query_meta_silent(s->d, s->d->members.ids[i]))
            continue; /* `tercet status` reports it. */
        s->nodes[s->n] = s->d->members.ids[i];
        s->endpoints[s->n++] = s->d->members.endpoints[i];
    }
}

void scrub_servers_init(struct scrub_servers *s, struct storage_query *d, uint64_t node, bool members)
{
    *s = (struct scrub_servers){.d = d};
    stores_add(s, node);
    if (members)
        members_add(s);
}

void scrub_servers_fini(struct scrub_servers *s)
{
    for (unsigned i = 0; i < s->n; i++)
        json_decref(TAKE(s->docs[i]));
}

void scrub_servers_ask(struct scrub_servers *s, const struct scrub_req *req, void (*done)(void *arg), void *arg)
{
    scrub_servers_fini(s);
    storage_query_scrub(s->d, s->endpoints, s->stores, s->n, req, DATA_TIMEOUT_MS, s->docs, s->statuses, done, arg);
}

bool scrub_servers_busy(const struct scrub_servers *s)
{
    bool any = false;

    for (unsigned i = 0; i < s->n; i++)
        any = any || json_is_true(json_object_get(s->docs[i], "running")) ||
              (s->docs[i] && json_u64(s->docs[i], "damaged", 0) > json_u64(s->docs[i], "unrepaired", 0));
    return any;
}

struct scrub_sums scrub_servers_sums(const struct scrub_servers *s)
{
    struct scrub_sums sums = {0};

    for (unsigned i = 0; i < s->n_stores; i++) {
        const json_t *o = s->docs[i];

        sums.permille += o && json_is_true(json_object_get(o, "running")) ? json_u64(o, "permille", 0) : 1000;
        sums.found += json_u64(o, "found", 0);
        sums.repaired += json_u64(o, "repaired", 0);
        sums.unrepaired += json_u64(o, "unrepaired", 0);
    }
    sums.permille /= MAX(s->n_stores, 1u);
    return sums;
}

static json_t *list_json(const struct scrub_servers *s, unsigned from, unsigned to, const char *kind)
{
    json_t *list = json_array();

    for (unsigned i = from; i < to; i++)
        json_array_append_new(list, s->docs[i] ? json_incref(s->docs[i])
                                               : json_pack("{s:I, s:s}", kind, (json_int_t)s->nodes[i], "error",
                                                           tc_error_name(s->statuses[i])));
    return list;
}

json_t *scrub_servers_json(const struct scrub_servers *s)
{
    return json_pack("{s:o, s:o}", "stores", list_json(s, 0, s->n_stores, "node"), "members",
                     list_json(s, s->n_stores, s->n, "member"));
}
