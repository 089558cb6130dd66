/* SPDX-License-Identifier: Apache-2.0 */
/* Builds the JSON documents that the `tercet` command and the gateway derive from the cluster's status (see status_documents.h). */
#include "admin/status_documents.h"

#include <inttypes.h>
#include <string.h>

const json_t *leader_node(const json_t *leader, uint64_t node)
{
    const json_t *s;
    size_t i;

    json_array_foreach(json_object_get(leader, "stores"), i, s)
    {
        if (json_u64(s, "node", 0) == node && strcmp(json_text(s, "state", ""), "replaced") != 0)
            return s;
    }
    return NULL;
}

const char *node_state(const json_t *s)
{
    const char *state = json_text(s, "state", "?"), *admin = json_text(s, "admin", "in");

    if (strcmp(state, "up") != 0)
        return state;
    if (strcmp(admin, "drain") == 0)
        return json_u64(s, "pgs", 0) + json_u64(s, "coming", 0) ? "draining" : "drained";
    return strcmp(admin, "in") == 0 ? state : admin;
}

bool node_has_flag(const json_t *s, const char *flag)
{
    const json_t *f;
    size_t i;

    json_array_foreach(json_object_get(s, "flags"), i, f)
    {
        if (json_is_string(f) && strcmp(json_string_value(f), flag) == 0)
            return true;
    }
    return false;
}

uint64_t node_chunks_behind(const json_t *s)
{
    uint64_t behind = json_u64(s, "behind", 0);

    return behind - MIN(behind, json_u64(s, "behind_groups", 0));
}

bool node_has_reported(const json_t *s)
{
    return json_u64(s, "silent_ms", UINT64_MAX) < SILENT_MS_MAX;
}

unsigned leader_voters(const json_t *leader)
{
    const json_t *member;
    unsigned n = 0;
    size_t i;

    json_array_foreach(json_object_get(leader, "members"), i, member)
        n += !json_is_true(json_object_get(member, "learner"));
    return n;
}

bool leader_awaits_replace(const json_t *leader, uint64_t node)
{
    const json_t *n;
    size_t i;

    json_array_foreach(json_object_get(leader, "newcomers"), i, n)
    {
        if (json_u64(n, "node", 0) == node)
            return true;
    }
    return false;
}

json_t *doc_nodes(const json_t *leader)
{
    json_t *o = json_object();

    json_object_set_new(o, "same_address", same_address(json_object_get(leader, "stores")));
    json_object_set(o, "nodes", json_object_get(leader, "stores"));
    json_object_set(o, "placement", json_object_get(leader, "placement"));
    json_object_set(o, "pgs", json_object_get(leader, "pgs"));
    return o;
}

json_t *doc_members(const struct report *r)
{
    json_t *o = json_object(), *members = json_array();

    for (unsigned i = 0; i < r->s.n; i++) {
        const json_t *d = r->s.docs[i], *said = report_leader_says(r, i);
        json_t *m = json_pack("{s:I, s:s, s:b, s:b, s:b}", "id", (json_int_t)report_member_id(r, i), "endpoint",
                              r->m->endpoints[i], "answers", d != NULL, "member", said != NULL || !r->leader, "votes",
                              said && !json_is_true(json_object_get(said, "learner")));
        static const char *const own[] = {"role", "term", "commit", "applied", "installing", "trouble"};
        static const char *const leaders[] = {"match", "lag", "state", "standby", "silent_ms", "snapshot_bytes", "seen"};

        for (size_t k = 0; k < ARRAY_SIZE(own); k++) {
            if (json_object_get(d, own[k]))
                json_object_set(m, own[k], json_object_get(d, own[k]));
        }
        for (size_t k = 0; k < ARRAY_SIZE(leaders); k++) {
            if (json_object_get(said, leaders[k]))
                json_object_set(m, leaders[k], json_object_get(said, leaders[k]));
        }
        json_array_append_new(members, m);
    }
    json_object_set_new(o, "leader", r->leader ? json_integer((json_int_t)json_u64(r->leader, "id", 0)) : json_null());
    json_object_set_new(o, "term", json_integer((json_int_t)json_u64(r->leader, "term", 0)));
    json_object_set_new(o, "members", members);
    json_object_set(o, "problems", r->problems);
    return o;
}

/* ---- mounts ---- */

/* Sorts unresponsive mounts first, and then by name. */
static int by_silence(const void *a, const void *b)
{
    const json_t *x = *(json_t *const *)a, *y = *(json_t *const *)b;
    int silent = json_is_true(json_object_get(y, "silent")) - json_is_true(json_object_get(x, "silent"));

    return silent ? silent : strcmp(json_text(x, "client", ""), json_text(y, "client", ""));
}

json_t *doc_mounts(const json_t *leader)
{
    const json_t *list = json_object_get(leader, "mounts");
    size_t n = json_array_size(list);
    json_t **all = tc_calloc(n + 1, sizeof *all), *o = json_object(), *mounts = json_array();

    for (size_t i = 0; i < n; i++) {
        const char *client, *kind;

        all[i] = json_copy(json_array_get(list, i));
        client = json_text(all[i], "client", "");
        kind = strstr(client, ":gateway:") ? "gateway" : strstr(client, ":libtercet:") ? "library" : "mount";
        json_object_set_new(all[i], "kind", json_string(kind));
    }
    qsort(all, n, sizeof *all, by_silence);
    for (size_t i = 0; i < n; i++)
        json_array_append_new(mounts, all[i]);
    free(all);
    json_object_set_new(o, "count", json_integer((json_int_t)json_u64(leader, "sessions", n)));
    json_object_set_new(o, "mounts", mounts);
    return o;
}

/* ---- health ---- */

/* A time such as "2026-01-31T12:00:00Z", or null if @ns is 0. */
static json_t *time_text(uint64_t ns)
{
    return ns ? json_time(ns) : json_null();
}

/* The health record of one daemon. @s is its entry in the leader's status, or NULL. */
static json_t *health_of(const char *kind, uint64_t id, const char *endpoint, const char *state, const json_t *s, uint64_t realtime)
{
    const json_t *seen = json_object_get(s, "seen");
    uint64_t silent = json_u64(s, "silent_ms", UINT64_MAX), since = json_u64(seen, "since_ms", 0);
    bool at_least = json_is_true(json_object_get(seen, "at_least"));
    json_t *o;

    if (silent > SILENT_MS_MAX && seen && !at_least)
        silent = since; /* The leader last heard from it before its own election. */
    o = json_pack("{s:s, s:I, s:s, s:s, s:o, s:o, s:b}", "kind", kind, "id", (json_int_t)id, "endpoint", endpoint, "state", state,
                  "last_heard", time_text(silent < SILENT_MS_MAX ? realtime - silent * NS_PER_MS : 0), "since",
                  time_text(seen ? realtime - since * NS_PER_MS : 0), "since_at_least", at_least);
    json_object_set_new(o, "failures_last_hour", seen ? json_integer((json_int_t)json_u64(seen, "failures", 0)) : json_null());
    return o;
}

json_t *doc_health(const struct report *r, uint64_t realtime)
{
    json_t *servers = json_array(), *o = json_object();
    uint64_t watched = UINT64_MAX;
    const json_t *s;
    size_t i;

    for (unsigned k = 0; k < r->s.n; k++) {
        const json_t *d = r->s.docs[k], *said = report_leader_says(r, k);

        json_array_append_new(servers, health_of("member", report_member_id(r, k), r->m->endpoints[k],
                                                 d ? json_text(d, "role", "?") : "down", said, realtime));
        watched = MIN(watched, json_u64(json_object_get(said, "seen"), "watched_ms", UINT64_MAX));
    }
    json_array_foreach(json_object_get(r->leader, "stores"), i, s)
    {
        if (strcmp(json_text(s, "state", ""), "replaced") != 0)
            json_array_append_new(servers, health_of("store", json_u64(s, "node", 0), json_text(s, "endpoint", "?"), node_state(s), s,
                                                     realtime));
    }
    report_add_verdict(r, o);
    json_object_set_new(o, "watched_since", time_text(watched == UINT64_MAX ? 0 : realtime - watched * NS_PER_MS));
    json_object_set_new(o, "servers", servers);
    json_object_set(o, "problems", r->problems);
    return o;
}

/* ---- repair ---- */

json_t *doc_repair(const json_t *leader)
{
    json_int_t found = 0, repaired = 0, left = 0;
    json_t *stores = json_array();
    const json_t *s;
    size_t i;

    json_array_foreach(json_object_get(leader, "stores"), i, s)
    {
        const json_t *scrub = json_object_get(s, "scrub");
        json_int_t f = (json_int_t)json_u64(scrub, "found", 0), r = (json_int_t)json_u64(scrub, "repaired", 0),
                   l = (json_int_t)json_u64(scrub, "unrepaired", 0), permille = (json_int_t)json_u64(scrub, "permille", 0);

        if (strcmp(json_text(s, "state", ""), "replaced") == 0)
            continue;
        found += f;
        repaired += r;
        left += l;
        json_array_append_new(stores, json_pack("{s:I, s:s, s:I, s:I, s:I, s:b, s:f, s:o}", "node", (json_int_t)json_u64(s, "node", 0),
                                                "state", node_state(s), "found", f, "repaired", r, "left", l, "scrubbing", permille > 0,
                                                "percent", (double)permille / 10, "last_scrub",
                                                time_text(json_u64(scrub, "scrubbed", 0))));
    }
    return json_pack("{s:I, s:I, s:I, s:o}", "found", found, "repaired", repaired, "left", left, "stores", stores);
}
