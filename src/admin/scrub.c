/* SPDX-License-Identifier: Apache-2.0 */
/* Sends scrub requests to a set of storage nodes and metadata servers, and summarizes their reports (see scrub.h). */
#include "admin/scrub.h"

#define MEMBER_SILENT_MS 2000
#define RESTART_NS (30 * NS_PER_S)

void scrub_servers_init(struct scrub_servers *s, struct storage_query *d, uint64_t node, bool members)
{
    *s = (struct scrub_servers){.d = d};
    STATUS_FOREACH(n, storage_query_leader(d)->nodes) {
        const struct map_store *store = map_store(d->map, n->store); /* outlives the status, which a request may replace */

        if ((node && n->node != node) || !store || s->n == SCRUB_SERVERS_MAX)
            continue;
        s->nodes[s->n] = n->node;
        s->stores[s->n] = store->store;
        s->endpoints[s->n++] = store->endpoint;
    }
    s->n_stores = s->n;
    for (unsigned i = 0; members && i < d->members.n && s->n < SCRUB_SERVERS_MAX; i++) {
        const struct status_member *m = status_find_member(&storage_query_leader(d)->members, d->members.ids[i]);

        if (!m || m->silent_ms > MEMBER_SILENT_MS)
            continue; /* `tercet status` reports it. */
        s->nodes[s->n] = m->id;
        s->endpoints[s->n++] = d->members.endpoints[i];
    }
}

void scrub_servers_fini(struct scrub_servers *s)
{
    for (unsigned i = 0; i < s->n; i++)
        status_fini(&s->reports[i]);
}

/* A metadata server restarts to quarantine a corrupt database, and so forgets that it has found one. */
static void remember(struct scrub_servers *s, unsigned i)
{
    struct scrub_status *r = &s->reports[i];

    if (!s->history[i].answered_at)
        s->history[i].aside = r->aside;
    s->history[i].answered_at = env_now(s->d->f->env);
    if (!r->found && r->aside > s->history[i].aside) {
        r->found = r->aside - s->history[i].aside;
        json_object_set_new(r->json, "found", json_integer((json_int_t)r->found));
    }
}

void scrub_servers_ask(struct scrub_servers *s, const struct scrub_req *req)
{
    scrub_servers_fini(s);
    storage_query_scrub(s->d, s->endpoints, s->stores, s->n, req, DATA_TIMEOUT_MS, s->reports, s->statuses);
    for (unsigned i = s->n_stores; i < s->n; i++) {
        if (s->reports[i].present)
            remember(s, i);
    }
}

bool scrub_server_has_gone(const struct scrub_servers *s, unsigned i)
{
    return !s->reports[i].present && s->history[i].answered_at;
}

bool scrub_servers_busy(const struct scrub_servers *s)
{
    bool any = false;

    for (unsigned i = 0; i < s->n; i++)
        any = any || s->reports[i].running || s->reports[i].damaged > s->reports[i].unrepaired;
    for (unsigned i = s->n_stores; i < s->n; i++) /* After a restart, a server is `cleaning` until it has counted its quarantined files. */
        any = any || s->reports[i].cleaning ||
              (scrub_server_has_gone(s, i) && env_now(s->d->f->env) < s->history[i].answered_at + RESTART_NS);
    return any;
}

struct scrub_sums scrub_servers_sums(const struct scrub_servers *s)
{
    struct scrub_sums sums = {0};

    for (const struct scrub_status *o = s->reports; o < s->reports + s->n_stores; o++) {
        sums.permille += o->running ? o->permille : 1000;
        sums.found += o->found;
        sums.repaired += o->repaired;
        sums.unrepaired += o->unrepaired;
    }
    sums.permille /= MAX(s->n_stores, 1u);
    return sums;
}

static json_t *list_json(const struct scrub_servers *s, unsigned from, unsigned to, const char *kind)
{
    json_t *list = json_array();

    for (unsigned i = from; i < to; i++)
        json_array_append_new(list, s->reports[i].present ? json_incref(s->reports[i].json)
                                                          : json_pack("{s:I, s:s}", kind, (json_int_t)s->nodes[i], "error",
                                                                      tc_error_name(s->statuses[i])));
    return list;
}

json_t *scrub_servers_json(const struct scrub_servers *s)
{
    return json_pack("{s:o, s:o}", "stores", list_json(s, 0, s->n_stores, "node"), "members",
                     list_json(s, s->n_stores, s->n, "member"));
}
