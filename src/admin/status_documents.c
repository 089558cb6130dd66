/* SPDX-License-Identifier: Apache-2.0 */
/* Builds the JSON documents that the `tercet` command and the gateway derive from the cluster's status (see status_documents.h). */
#include "admin/status_documents.h"

#include <string.h>

const char *node_state(const struct status_node *n)
{
    if (n->state != NODE_UP || n->admin == ADMIN_IN)
        return n->state_text;
    if (n->admin == ADMIN_DRAIN)
        return n->pgs + n->coming ? "draining" : "drained";
    return n->admin_text;
}

uint64_t node_chunks_behind(const struct status_node *n)
{
    return n->behind - MIN(n->behind, n->behind_groups);
}

bool node_has_reported(const struct status_node *n)
{
    return n->has.silent_ms && n->silent_ms < SILENT_MS_MAX;
}

unsigned leader_voters(const struct meta_status *leader)
{
    unsigned n = 0;

    STATUS_FOREACH(m, leader->members)
        n += !m->learner;
    return n;
}

/* ---- daemons ---- */

json_t *doc_stores(const struct meta_status *leader)
{
    json_t *list = json_array();

    STATUS_FOREACH(n, leader->stores)
        json_array_append(list, n->json);
    return list;
}

json_t *doc_nodes(const struct meta_status *leader)
{
    struct report r = {.leader = leader};
    json_t *o = json_pack("{s:o, s:o, s:O*, s:O*}", "same_address", report_same_address(&r), "nodes", doc_stores(leader), "placement",
                          leader->placement.json, "pgs", leader->pgs.json);

    STATUS_PASS_ON(o, leader, holder_groups);
    report_fini(&r);
    return o;
}

json_t *doc_members(const struct report *r)
{
    json_t *members = json_array();

    for (unsigned i = 0; i < r->s.n; i++) {
        const struct meta_status *d = &r->s.servers[i];
        const struct status_member *said = report_leader_says(r, i);
        json_t *m = json_pack("{s:I, s:s, s:b, s:b, s:b}", "id", (json_int_t)report_member_id(r, i), "endpoint", r->m.endpoints[i],
                              "answers", d->present, "member", said || !r->leader->present, "votes", said && !said->learner);

        json_array_append_new(members, m);
        STATUS_PASS_ON(m, d, role);
        STATUS_PASS_ON(m, d, term);
        STATUS_PASS_ON(m, d, commit);
        STATUS_PASS_ON(m, d, applied);
        STATUS_PASS_ON(m, d, installing);
        STATUS_PASS_ON(m, d, trouble);
        if (!said)
            continue;
        STATUS_PASS_ON(m, said, match);
        STATUS_PASS_ON(m, said, lag);
        STATUS_PASS_ON(m, said, state);
        STATUS_PASS_ON(m, said, standby);
        STATUS_PASS_ON(m, said, silent_ms);
        STATUS_PASS_ON(m, said, snapshot_bytes);
        STATUS_PASS_ON(m, said, seen);
    }
    return json_pack("{s:o?, s:I, s:o, s:o}", "leader", r->leader->present ? json_integer(r->leader->id) : NULL, "term",
                     (json_int_t)r->leader->term, "members", members, "problems", report_problems_json(r));
}

/* ---- mounts ---- */

/* Sorts unresponsive mounts first, and then by name. */
static int by_silence(const void *a, const void *b)
{
    const struct status_mount *x = a, *y = b;

    return x->silent != y->silent ? y->silent - x->silent : strcmp(x->client, y->client);
}

json_t *doc_mounts(const struct meta_status *leader, void (*extend)(json_t *item, uint64_t session, void *arg), void *arg)
{
    struct status_mount_list sorted = {tc_calloc(leader->mounts.n + 1, sizeof *sorted.items), 0};
    json_t *mounts = json_array();

    STATUS_FOREACH(m, leader->mounts)
        sorted.items[sorted.n++] = *m;
    qsort(sorted.items, sorted.n, sizeof *sorted.items, by_silence);
    STATUS_FOREACH(m, sorted) {
        json_t *item = json_copy(m->json);

        json_object_set_new(item, "kind", json_string(m->kind));
        if (extend)
            extend(item, m->session, arg);
        json_array_append_new(mounts, item);
    }
    free(sorted.items);
    return json_pack("{s:I, s:o}", "count", (json_int_t)(leader->has.sessions ? leader->sessions : sorted.n), "mounts", mounts);
}

/* ---- health ---- */

/* A time such as "2026-01-31T12:00:00Z", or null if @ns is 0. */
static json_t *time_text(uint64_t ns)
{
    return ns ? json_time(ns) : json_null();
}

static json_t *health_of(const char *kind, uint32_t id, const char *endpoint, const char *state, uint64_t silent_ms,
                         const struct status_seen *seen, uint64_t realtime)
{
    if (silent_ms > SILENT_MS_MAX && seen->present && !seen->at_least)
        silent_ms = seen->since_ms; /* The leader last heard from it before its own election. */
    return json_pack("{s:s, s:I, s:s, s:s, s:o, s:o, s:b, s:o?}", "kind", kind, "id", (json_int_t)id, "endpoint", endpoint, "state", state,
                     "last_heard", time_text(silent_ms < SILENT_MS_MAX ? realtime - silent_ms * NS_PER_MS : 0), "since",
                     time_text(seen->present ? realtime - seen->since_ms * NS_PER_MS : 0), "since_at_least", seen->at_least,
                     "failures_last_hour", seen->present ? json_integer((json_int_t)seen->failures) : NULL);
}

json_t *doc_health(const struct report *r, uint64_t realtime)
{
    static const struct status_member unlisted = {.silent_ms = UINT64_MAX};
    json_t *servers = json_array(), *o = json_object();
    uint64_t watched = UINT64_MAX;

    for (unsigned i = 0; i < r->s.n; i++) {
        const struct status_member *said = report_leader_says(r, i) ? report_leader_says(r, i) : &unlisted;
        const char *state = r->s.servers[i].present ? r->s.servers[i].role_text : "down";

        json_array_append_new(servers, health_of("member", report_member_id(r, i), r->m.endpoints[i], state, said->silent_ms, &said->seen,
                                                 realtime));
        watched = said->seen.has.watched_ms ? MIN(watched, said->seen.watched_ms) : watched;
    }
    STATUS_FOREACH(n, r->leader->nodes)
        json_array_append_new(servers, health_of("store", n->node, n->endpoint, node_state(n), n->silent_ms, &n->seen, realtime));
    report_add_verdict(r, o);
    json_object_set_new(o, "watched_since", time_text(watched == UINT64_MAX ? 0 : realtime - watched * NS_PER_MS));
    json_object_set_new(o, "servers", servers);
    json_object_set_new(o, "problems", report_problems_json(r));
    return o;
}

/* ---- repair ---- */

json_t *doc_repair(const struct meta_status *leader)
{
    json_int_t found = 0, repaired = 0, left = 0;
    json_t *stores = json_array();

    STATUS_FOREACH(n, leader->nodes) {
        const struct status_node_scrub *s = &n->scrub;

        found += (json_int_t)s->found;
        repaired += (json_int_t)s->repaired;
        left += (json_int_t)s->unrepaired;
        json_array_append_new(stores, json_pack("{s:I, s:s, s:I, s:I, s:I, s:b, s:f, s:o}", "node", (json_int_t)n->node, "state",
                                                node_state(n), "found", (json_int_t)s->found, "repaired", (json_int_t)s->repaired, "left",
                                                (json_int_t)s->unrepaired, "scrubbing", s->permille > 0, "percent",
                                                (double)s->permille / 10, "last_scrub", time_text(s->scrubbed)));
    }
    return json_pack("{s:I, s:I, s:I, s:o}", "found", found, "repaired", repaired, "left", left, "stores", stores);
}
