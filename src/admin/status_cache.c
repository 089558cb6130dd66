/* SPDX-License-Identifier: Apache-2.0 */
/* Coalesces and caches the gateway's status queries to the metadata servers (see status_cache.h). */
#include "admin/status_cache.h"

#include "admin/leader.h"

/* One kind of query, with its cached result and its waiters. */
struct question {
    struct status_cache *watch;
    enum status_query query;
    bool asking, changed; /* `changed` means that the query in progress was invalidated */
    struct status_waiter *waiters;
    struct report report, next; /* the cached result, and that of the running query */
    char *answer;
    uint64_t fresh_until;
    struct env_task give;
};

struct status_cache {
    struct env *env;
    const struct tool_members *m;
    struct question questions[STATUS_QUERIES];
};

static void give(struct env_task *t)
{
    struct question *q = container_of(t, struct question, give);
    struct status_waiter *w = TAKE(q->waiters), *next;

    for (; w; w = next) {
        next = w->next;
        w->report = &q->report;
        w->fn(w, q->answer);
    }
}

/* ---- the results ---- */

static char *status_text(struct report *r)
{
    json_t *doc;
    char *text;

    report_conclude(r);
    doc = report_json(r);
    text = json_dumps(doc, JSON_INDENT(2));
    json_decref(doc);
    return text;
}

/* Returns an empty document if there is a leader, all data has a quorum and files can be created, and otherwise NULL. */
static char *serves_text(struct report *r)
{
    r->leader = tool_leader(&r->s);
    r->tolerance = tolerance_of(r->leader, NULL);
    return r->leader->pgs.total > 0 && r->leader->pgs.unavailable == 0 && !r->leader->refuses_new ? tc_strdup("{}") : NULL;
}

/* ---- queries ---- */

static void on_status(void *arg)
{
    struct question *q = arg;

    report_fini(&q->report);
    q->report = q->next;
    free(TAKE(q->answer));
    if (q->query != QUERY_MOUNTS)
        q->answer = q->query == QUERY_ALL ? status_text(&q->report) : serves_text(&q->report);
    q->asking = false;
    q->fresh_until = q->changed ? 0 : env_now(q->watch->env) + STATUS_CACHE_FRESH_MS * NS_PER_MS;
    q->changed = false;
    give(&q->give);
}

void status_cache_get(struct status_cache *w, enum status_query query, struct status_waiter *waiter)
{
    struct question *q = &w->questions[query];
    struct env *env = w->env;

    waiter->next = q->waiters;
    q->waiters = waiter;
    if (q->asking)
        return;
    if (env_now(env) < q->fresh_until) {
        env_defer(env, &q->give);
        return;
    }
    q->asking = true;
    report_init(&q->next, w->m);
    q->next.m.what = query == QUERY_MOUNTS ? STATUS_MOUNTS : 0;
    if (query == QUERY_ALL)
        report_hosts_begin(&q->next.m);
    if (query == QUERY_MOUNTS)
        leader_find_start(env, &q->next.m, NULL, &q->next.s, on_status, q);
    else
        tool_status_start(env, &q->next.m, STATUS_CACHE_TIMEOUT_MS, query == QUERY_ALL, &q->next.s, on_status, q);
}

struct status_cache *status_cache_new(struct env *env, const struct tool_members *m)
{
    struct status_cache *w = tc_calloc(1, sizeof *w);

    *w = (struct status_cache){.env = env, .m = m};
    for (enum status_query query = 0; query < STATUS_QUERIES; query++)
        w->questions[query] = (struct question){.watch = w, .query = query, .give.fn = give};
    return w;
}

bool status_cache_busy(const struct status_cache *w)
{
    return w->questions[QUERY_ALL].asking || w->questions[QUERY_LEADER].asking || w->questions[QUERY_MOUNTS].asking;
}

void status_cache_free(struct status_cache *w)
{
    for (unsigned i = 0; w && i < STATUS_QUERIES; i++) {
        report_fini(&w->questions[i].report);
        free(w->questions[i].answer);
    }
    free(w);
}

const struct tool_members *status_cache_servers(const struct status_cache *w)
{
    return w->m;
}

void status_cache_invalidate(struct status_cache *w)
{
    for (struct question *q = &w->questions[QUERY_ALL]; q <= &w->questions[QUERY_LEADER]; q++) {
        q->fresh_until = 0;
        q->changed = q->asking;
    }
}
