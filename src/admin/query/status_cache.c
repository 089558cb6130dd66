/* SPDX-License-Identifier: Apache-2.0 */
/* Coalesces and caches the gateway's status queries to the metadata servers (see status_cache.h). */
#include "admin/query/status_cache.h"

#include <utlist.h>

#include "admin/query/leader.h"

struct waiter {
    struct waiter *prev, *next;
    struct fiber *f;
};

/* One kind of query. The first fiber that needs it runs it, and the others wait. If that fiber is cancelled, the next takes over. */
struct question {
    bool asking, changed; /* `changed` means that the query in progress was invalidated */
    struct waiter *waiters;
    struct facts *result;
    uint64_t results; /* how many there have been */
    uint64_t fresh_until;
};

struct status_cache {
    const struct tool_members *m;
    struct question questions[STATUS_QUERIES];
};

static struct facts *ask(struct fiber *f, const struct tool_members *m, enum status_query query)
{
    struct facts *facts = tc_calloc(1, sizeof *facts);
    struct report *r = &facts->report;

    report_init(r, m);
    r->m.what = query == QUERY_MOUNTS ? STATUS_MOUNTS : 0;
    if (query == QUERY_ALL) {
        report_hosts_begin(&r->m);
        tool_status_ask(f, &r->m, STATUS_CACHE_TIMEOUT_MS, &r->s);
        report_conclude(r);
    } else if (query == QUERY_LEADER) {
        tool_status_query(f, &r->m, STATUS_CACHE_TIMEOUT_MS, false, &r->s);
        r->tolerance = tolerance_of(tool_leader(&r->s), NULL);
    } else {
        (void)leader_find(f, &r->m, NULL, &r->s);
    }
    r->leader = tool_leader(&r->s);
    return facts;
}

static void refresh(struct fiber *f, struct status_cache *w, enum status_query query)
{
    struct question *q = &w->questions[query];
    struct facts *result;

    q->asking = true;
    q->changed = false;
    result = query == QUERY_FACTS ? facts_ask(f, w->m, FACTS_ALL) : ask(f, w->m, query);
    q->asking = false;
    if (fiber_cancelled(f)) {
        facts_free(result);
    } else {
        facts_free(q->result);
        q->result = result;
        q->results++;
        q->fresh_until = q->changed ? 0 : env_now(f->env) + STATUS_CACHE_FRESH_MS * NS_PER_MS;
    }
    for (struct waiter *waiter = q->waiters; waiter; waiter = waiter->next)
        fiber_wake_soon(waiter->f);
}

static struct facts *get(struct fiber *f, struct status_cache *w, enum status_query query)
{
    struct question *q = &w->questions[query];
    const uint64_t results = q->results;
    struct waiter self = {.f = f};

    DL_APPEND(q->waiters, &self);
    while (q->asking && q->results == results && !fiber_cancelled(f))
        fiber_wait(f);
    DL_DELETE(q->waiters, &self);
    if (q->results == results && env_now(f->env) >= q->fresh_until && !fiber_cancelled(f))
        refresh(f, w, query);
    return fiber_cancelled(f) ? NULL : q->result;
}

const struct report *status_cache_get(struct fiber *f, struct status_cache *w, enum status_query query)
{
    const struct facts *facts = get(f, w, query);

    return facts ? &facts->report : NULL;
}

const struct facts *status_cache_facts(struct fiber *f, struct status_cache *w)
{
    return get(f, w, QUERY_FACTS);
}

struct status_cache *status_cache_new(const struct tool_members *m)
{
    struct status_cache *w = tc_calloc(1, sizeof *w);

    w->m = m;
    return w;
}

void status_cache_free(struct status_cache *w)
{
    for (unsigned i = 0; w && i < STATUS_QUERIES; i++)
        facts_free(w->questions[i].result);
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
        q->changed = true;
    }
}
