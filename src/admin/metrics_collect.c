/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collects the cluster's statistics, the "facts" of metrics.h, either asynchronously or blocking. It queries the metadata servers and runs
 * the checks of `tercet status` on their replies. If the caller asks for that, it then queries the storage nodes that the leader reports as
 * up. The functions at the end decode the clients' statistics.
 */
#include <string.h>

#include "admin/metrics.h"

struct ask {
    struct env *env;
    enum facts_what what;
    struct facts *facts;
    struct status_node_list asked;
    struct rpc_answer *answers;
    void (*done)(void *arg, struct facts *facts);
    void *arg;
};

static void on_stores(void *arg)
{
    struct ask a = *(struct ask *)arg;

    free(arg);
    for (size_t i = 0; i < a.asked.n; i++) {
        struct node_status own;

        node_status_parse(tool_answer_json(&a.answers[i]), &own);
        if (own.has.store && own.store == a.asked.items[i].store)
            *STATUS_APPEND(&a.facts->report.pool, a.facts->nodes) = own;
        else
            status_fini(&own);
    }
    rpc_answers_fini(a.answers, (unsigned)a.asked.n);
    a.done(a.arg, a.facts);
}

static void on_members(void *arg)
{
    struct rpc_request req = {.type = MSG_STORE_STATUS, .body = &(struct status_req){.what = STATUS_STATS}, .timeout_ms = FACTS_TIMEOUT_MS};
    struct ask *a = arg;
    struct report *r = &a->facts->report;
    struct status_texts endpoints = {0};

    report_conclude(r);
    STATUS_FOREACH(n, r->leader->nodes) {
        if (a->what != FACTS_ALL || n->state != NODE_UP) /* The others would only cost a timeout. */
            continue;
        *STATUS_APPEND(&r->pool, a->asked) = *n;
        *STATUS_APPEND(&r->pool, endpoints) = n->endpoint;
    }
    a->answers = status_keep(&r->pool, tc_calloc(endpoints.n + 1, sizeof *a->answers));
    rpc_start(a->env, endpoints.items, (unsigned)endpoints.n, &req, a->answers, on_stores, a);
}

struct facts *facts_start(struct env *env, const struct tool_members *m, enum facts_what what,
                          void (*done)(void *arg, struct facts *facts), void *arg)
{
    struct ask *a = tc_calloc(1, sizeof *a);
    struct report *r;

    *a = (struct ask){.env = env, .what = what, .facts = tc_calloc(1, sizeof *a->facts), .done = done, .arg = arg};
    r = &a->facts->report;
    report_init(r, m);
    r->m.what = STATUS_STATS;
    r->m.on_leader = NULL;
    tool_status_start(env, &r->m, FACTS_TIMEOUT_MS, what != FACTS_LEADER, &r->s, on_members, a);
    return a->facts;
}

static void on_facts(void *f, struct facts *facts TC_UNUSED)
{
    rpc_wake(f);
}

struct facts *facts_ask(struct fiber *f, const struct tool_members *m, enum facts_what what)
{
    struct facts *facts = facts_start(f->env, m, what, on_facts, f);

    (void)fiber_await(f);
    return facts;
}

void facts_free(struct facts *facts)
{
    if (!facts)
        return;
    for (size_t i = 0; i < facts->nodes.n; i++)
        status_fini(&facts->nodes.items[i]);
    report_fini(&facts->report);
    free(facts);
}

/* ---- the clients' statistics ---- */

static int by_session(const void *a, const void *b)
{
    const struct mount_facts *x = a, *y = b;

    return x->session < y->session ? -1 : x->session > y->session;
}

struct mount_facts *facts_mounts(const struct facts *facts, unsigned *ret_n)
{
    const struct status_client_stats_list *list = &facts->report.leader->stats.mounts;
    struct mount_facts *all = tc_calloc(list->n + 1, sizeof *all);

    for (size_t i = 0; i < list->n; i++) {
        const struct status_client_stats *c = &list->items[i];

        all[i] = (struct mount_facts){.session = c->id, .name = c->name, .silent_ms = c->silent_ms, .silent = c->silent};
        all[i].told = *c->stats && stats_decode(c->stats, strlen(c->stats), &all[i].stats, &all[i].now) == 0;
    }
    *ret_n = (unsigned)list->n;
    qsort(all, list->n, sizeof *all, by_session);
    return all;
}

bool facts_all_mounts(const struct facts *facts, struct mount_stats *ret)
{
    const struct status_meta_stats *stats = &facts->report.leader->stats;
    struct mount_now now;

    return stats->has.all && stats_decode(stats->all, strlen(stats->all), ret, &now) == 0;
}
