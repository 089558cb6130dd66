/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collects the cluster's statistics, the "facts" of metrics.h. It queries the metadata servers and runs the checks of `tercet status` on
 * their replies. If the caller asks for that, it then queries the storage nodes that the leader reports as up. The functions at the end
 * decode the clients' statistics.
 */
#include <string.h>

#include "admin/metrics/metrics.h"

static void ask_nodes(struct fiber *f, struct facts *facts)
{
    const struct rpc_request req = {.type = MSG_STORE_STATUS, .body = &(struct status_req){.what = STATUS_STATS},
                                    .timeout_ms = FACTS_TIMEOUT_MS};
    const struct status_node_list *nodes = &facts->report.leader->nodes;
    struct status_pool *pool = &facts->report.pool;
    struct rpc_answer *answers = status_keep(pool, tc_calloc(nodes->n + 1, sizeof *answers));
    struct status_texts endpoints = {0};

    STATUS_FOREACH(n, *nodes)
        *STATUS_APPEND(pool, endpoints) = n->state == NODE_UP ? n->endpoint : NULL; /* The others would only cost a timeout. */
    rpc_ask(f, endpoints.items, (unsigned)nodes->n, &req, answers);
    for (size_t i = 0; i < nodes->n; i++) {
        struct node_status own;

        node_status_parse(tool_answer_json(&answers[i]), &own);
        if (own.has.store && own.store == nodes->items[i].store)
            *STATUS_APPEND(pool, facts->nodes) = own;
        else
            status_fini(&own);
    }
    rpc_answers_fini(answers, (unsigned)nodes->n);
}

struct facts *facts_ask(struct fiber *f, const struct tool_members *m, enum facts_what what)
{
    struct facts *facts = tc_calloc(1, sizeof *facts);
    struct report *r = &facts->report;

    report_init(r, m);
    r->m.what = STATUS_STATS;
    r->m.on_leader = NULL;
    tool_status_query(f, &r->m, FACTS_TIMEOUT_MS, what != FACTS_LEADER, &r->s);
    report_conclude(r);
    if (what == FACTS_ALL)
        ask_nodes(f, facts);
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
