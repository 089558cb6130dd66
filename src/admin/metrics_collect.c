/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collects the cluster's statistics in one JSON document, the "facts" of metrics.h, either asynchronously or blocking. It queries the
 * metadata servers and runs the checks of `tercet status` on their replies. If the caller asks for that, it then queries the storage nodes
 * that the leader reports as up.
 *
 * The accessors at the end extract the leader's status, the clients' statistics and histograms from that document.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "admin/metrics.h"
#include "common/env/os_env.h"

struct ask {
    struct env *env;
    enum facts_what what;
    struct tool_members m; /* a copy, because replies may extend it */
    struct report report;
    json_t *facts;
    char **nodes; /* the numbers of the storage nodes that are queried */
    char **endpoints;
    uint64_t *ids;
    unsigned n;
    struct rpc_answer *answers;
    void (*done)(void *arg, json_t *facts);
    void *arg;
};

static void ask_end(struct ask *a)
{
    json_t *facts = a->facts;
    void (*done)(void *arg, json_t *facts) = a->done;
    void *arg = a->arg;

    for (unsigned i = 0; i < a->n; i++) {
        free(a->nodes[i]);
        free(a->endpoints[i]);
    }
    free(a->nodes);
    free(a->endpoints);
    free(a->ids);
    free(a->answers);
    free(a);
    done(arg, facts);
}

static void on_stores(void *arg)
{
    struct ask *a = arg;
    json_t *stores = json_object_get(a->facts, "stores");
    struct wire_arena arena = {0};

    for (unsigned i = 0; i < a->n; i++) {
        struct status_res res;
        json_t *doc = NULL;

        if (a->answers[i].status == 0 && wire_decode(a->answers[i].body, &status_res_schema, &arena, &res) == 0)
            doc = json_loadb(res.json.p, res.json.n, 0, NULL);
        if (json_is_object(doc) && strtoull(json_text(doc, "store", ""), NULL, 16) == a->ids[i])
            json_object_set(stores, a->nodes[i], doc);
        json_decref(doc);
    }
    wire_arena_fini(&arena);
    rpc_answers_fini(a->answers, a->n);
    ask_end(a);
}

static void ask_stores(struct ask *a)
{
    const json_t *list = json_object_get(facts_leader(a->facts), "stores"), *s;
    struct status_req body = {.what = STATUS_STATS};
    struct rpc_request req = {.type = MSG_STORE_STATUS, .body = &body, .timeout_ms = FACTS_TIMEOUT_MS};
    size_t i, max = json_array_size(list);

    a->nodes = tc_calloc(max + 1, sizeof *a->nodes);
    a->endpoints = tc_calloc(max + 1, sizeof *a->endpoints);
    a->ids = tc_calloc(max + 1, sizeof *a->ids);
    a->answers = tc_calloc(max + 1, sizeof *a->answers);
    json_array_foreach(list, i, s)
    {
        if (strcmp(json_text(s, "state", ""), "up") != 0) /* The others would only cost a timeout. */
            continue;
        a->nodes[a->n] = tc_asprintf("%" PRIu64, json_u64(s, "node", 0));
        a->ids[a->n] = strtoull(json_text(s, "store", ""), NULL, 16);
        a->endpoints[a->n++] = tc_strdup(json_text(s, "endpoint", ""));
    }
    rpc_start(a->env, (const char *const *)a->endpoints, a->n, &req, a->answers, on_stores, a);
}

static void on_members(void *arg)
{
    struct ask *a = arg;

    report_conclude(&a->report);
    a->facts = json_pack("{s:o,s:{}}", "status", report_json(&a->report), "stores");
    json_decref(a->report.problems);
    tool_status_fini(&a->report.s);
    a->m.config = NULL; /* It is borrowed. */
    tool_members_fini(&a->m);
    if (a->what == FACTS_ALL)
        ask_stores(a);
    else
        ask_end(a);
}

void facts_start(struct env *env, const struct tool_members *m, enum facts_what what, void (*done)(void *arg, json_t *facts), void *arg)
{
    struct ask *a = tc_calloc(1, sizeof *a);

    *a = (struct ask){.env = env, .what = what, .m = {.config = m->config, .what = STATUS_STATS}, .done = done, .arg = arg};
    for (unsigned i = 0; i < m->n; i++)
        tool_members_add(&a->m, m->ids[i], m->endpoints[i]);
    a->report = (struct report){.m = &a->m, .problems = json_array()};
    tool_status_start(env, &a->m, FACTS_TIMEOUT_MS, what != FACTS_LEADER, &a->report.s, on_members, a);
}

struct waiting {
    struct env *env;
    json_t *facts;
};

static void on_facts(void *arg, json_t *facts)
{
    struct waiting *w = arg;

    w->facts = facts;
    os_env_stop(w->env, 0);
}

json_t *facts_ask(struct env *env, const struct tool_members *m, enum facts_what what)
{
    struct waiting w = {.env = env};

    os_env_hold_nothing(env); /* as in rpc_ask() */
    facts_start(env, m, what, on_facts, &w);
    while (!w.facts)
        (void)os_env_run(env);
    return w.facts;
}

/* ---- reading the facts ---- */

const json_t *facts_leader(const json_t *facts)
{
    const json_t *status = json_object_get(facts, "status");
    const json_t *m = json_by_id(json_object_get(status, "members"), json_u64(status, "leader", 0));

    return json_object_get(m, "status");
}

static int by_session(const void *a, const void *b)
{
    const struct mount_facts *x = a, *y = b;

    return x->session < y->session ? -1 : x->session > y->session;
}

struct mount_facts *facts_mounts(const json_t *facts, unsigned *ret_n)
{
    const json_t *list = json_object_get(json_object_get(facts_leader(facts), "stats"), "mounts"), *j;
    struct mount_facts *all = tc_calloc(json_array_size(list) + 1, sizeof *all);
    size_t i;

    json_array_foreach(list, i, j)
    {
        const char *text = json_text(j, "stats", "");

        all[i] = (struct mount_facts){.session = json_u64(j, "id", 0), .name = json_text(j, "name", ""),
                                      .silent_ms = json_u64(j, "silent_ms", 0), .silent = json_is_true(json_object_get(j, "silent"))};
        all[i].told = *text && stats_decode(text, strlen(text), &all[i].stats, &all[i].now) == 0;
    }
    *ret_n = (unsigned)json_array_size(list);
    qsort(all, *ret_n, sizeof *all, by_session);
    return all;
}

bool facts_all_mounts(const json_t *facts, struct mount_stats *ret)
{
    const json_t *text = json_object_get(json_object_get(facts_leader(facts), "stats"), "all");
    struct mount_now now;

    return json_is_string(text) && stats_decode(json_string_value(text), json_string_length(text), ret, &now) == 0;
}

struct stats_hist facts_hist(const json_t *j)
{
    struct stats_hist h = {.sum = (uint64_t)json_integer_value(json_array_get(j, 0))};

    for (unsigned i = 0; i <= STATS_BUCKETS; i++)
        h.n[i] = (uint64_t)json_integer_value(json_array_get(j, i + 1));
    return h;
}
