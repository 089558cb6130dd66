/* SPDX-License-Identifier: Apache-2.0 */
/* Coalesces and caches the gateway's status queries to the metadata servers (see status_cache.h). */
#include "admin/status_cache.h"

#include "admin/leader.h"

/* One kind of query, with its cached result and its waiters. */
struct question {
    struct status_cache *watch;
    bool all;                        /* wait for all metadata servers, and not only for the leader */
    bool patient;                    /* wait for an election if there is no leader */
    uint32_t what;                   /* enum status_what */
    char *(*text)(struct report *r); /* builds the text for the waiters, which may be NULL */
    bool asking, changed;            /* `changed` means that the query in progress was invalidated */
    struct status_waiter *waiters;
    struct report report, next; /* the cached result, and that of the running query */
    char *answer;
    uint64_t fresh_until;
    struct env_task give;
};

struct status_cache {
    struct env *env;
    const struct tool_members *m;
    struct question status, serves, mounts;
};

static void give(struct question *q)
{
    struct status_waiter *w = TAKE(q->waiters), *next;

    for (; w; w = next) {
        next = w->next;
        w->fn(w, q->answer);
    }
}

static void on_give(struct env_task *t)
{
    give(container_of(t, struct question, give));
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

static char *mounts_text(struct report *r)
{
    return r->s.leader < 0 ? NULL : tc_strdup("{}");
}

/* ---- queries ---- */

static void on_status(void *arg)
{
    struct question *q = arg;

    report_fini(&q->report);
    q->report = q->next;
    free(q->answer);
    q->answer = q->text(&q->report);
    q->asking = false;
    q->fresh_until = q->changed ? 0 : env_now(q->watch->env) + STATUS_CACHE_FRESH_MS * NS_PER_MS;
    q->changed = false;
    give(q);
}

static void ask(struct question *q, struct status_waiter *waiter)
{
    struct env *env = q->watch->env;

    waiter->next = q->waiters;
    q->waiters = waiter;
    if (q->asking)
        return;
    if (env_now(env) < q->fresh_until) {
        env_defer(env, &q->give);
        return;
    }
    q->asking = true;
    report_init(&q->next, q->watch->m);
    q->next.m.what = q->what;
    if (q->all)
        report_hosts_begin(&q->next.m);
    if (q->patient)
        leader_find_start(env, &q->next.m, NULL, &q->next.s, on_status, q);
    else
        tool_status_start(env, &q->next.m, STATUS_CACHE_TIMEOUT_MS, q->all, &q->next.s, on_status, q);
}

struct status_cache *status_cache_new(struct env *env, const struct tool_members *m)
{
    struct status_cache *w = tc_calloc(1, sizeof *w);

    *w = (struct status_cache){.env = env, .m = m};
    w->status = (struct question){.watch = w, .all = true, .text = status_text, .give.fn = on_give};
    w->serves = (struct question){.watch = w, .text = serves_text, .give.fn = on_give};
    w->mounts = (struct question){.watch = w, .patient = true, .what = STATUS_MOUNTS, .text = mounts_text, .give.fn = on_give};
    return w;
}

bool status_cache_busy(const struct status_cache *w)
{
    return w->status.asking || w->serves.asking || w->mounts.asking;
}

static void question_fini(struct question *q)
{
    report_fini(&q->report);
    free(q->answer);
}

void status_cache_free(struct status_cache *w)
{
    if (w) {
        question_fini(&w->status);
        question_fini(&w->serves);
        question_fini(&w->mounts);
    }
    free(w);
}

const struct tool_members *status_cache_servers(const struct status_cache *w)
{
    return w->m;
}

void status_cache_get(struct status_cache *w, struct status_waiter *waiter)
{
    ask(&w->status, waiter);
}

static void forget(struct question *q)
{
    q->fresh_until = 0;
    q->changed = q->asking;
}

void status_cache_invalidate(struct status_cache *w)
{
    forget(&w->status);
    forget(&w->serves);
}

const struct report *status_cache_leader(const struct status_cache *w)
{
    return &w->serves.report;
}

const struct report *status_cache_report(const struct status_cache *w)
{
    return &w->status.report;
}

void status_cache_get_leader(struct status_cache *w, struct status_waiter *waiter)
{
    ask(&w->serves, waiter);
}

void status_cache_get_mounts(struct status_cache *w, struct status_waiter *waiter)
{
    ask(&w->mounts, waiter);
}

const struct meta_status *status_cache_mounts(const struct status_cache *w)
{
    return tool_leader(&w->mounts.report.s);
}
