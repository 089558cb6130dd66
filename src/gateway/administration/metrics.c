/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The gateway's cache of the cluster's statistics (see metrics.h), and the routes that are served from it: /metrics for Prometheus,
 * /api/v1/tradeoffs and /api/v1/history. /metrics adds this gateway's own HTTP and S3 counters to those of the cluster.
 */
#include "gateway/administration/metrics.h"

#include <stdio.h>
#include <string.h>

#include "admin/tradeoffs.h"
#include "client/ops/benchmark.h"
#include "gateway/administration/metrics_history.h"
#include "gateway/gateway.h"
#include "gateway/s3/s3.h"

#define FRESH_NS (1 * NS_PER_S)
#define TEXT_TYPE "text/plain; version=0.0.4; charset=utf-8"

struct metrics_cache {
    struct env *env;
    const struct tool_members *m;
    struct metrics_waiter *waiters;
    bool asking;
    struct facts *facts;
    uint64_t fresh_until;
    struct env_task give;
    struct history *history;
    bool measuring;
};

static void give(struct metrics_cache *c)
{
    struct metrics_waiter *w = TAKE(c->waiters), *next;

    for (; w; w = next) {
        next = w->next;
        w->fn(w, c->facts);
    }
}

static void on_give(struct env_task *t)
{
    give(container_of(t, struct metrics_cache, give));
}

static void on_facts(void *arg, struct facts *facts)
{
    struct metrics_cache *c = arg;

    facts_free(c->facts);
    c->facts = facts;
    c->asking = false;
    c->fresh_until = env_now(c->env) + FRESH_NS;
    give(c);
}

struct metrics_cache *metrics_cache_new(struct env *env, const struct tool_members *m)
{
    struct metrics_cache *c = tc_calloc(1, sizeof *c);

    *c = (struct metrics_cache){.env = env, .m = m, .give.fn = on_give};
    c->history = history_new(env, c);
    return c;
}

bool metrics_cache_stop(struct metrics_cache *c)
{
    history_stop(c->history);
    return c->asking || c->measuring;
}

void metrics_cache_free(struct metrics_cache *c)
{
    if (c) {
        facts_free(c->facts);
        history_free(c->history);
    }
    free(c);
}

const struct mount_rates *metrics_cache_rates(const struct metrics_cache *c)
{
    return history_rates(c->history);
}

void metrics_cache_get(struct metrics_cache *c, struct metrics_waiter *w)
{
    w->next = c->waiters;
    c->waiters = w;
    if (c->asking)
        return;
    if (env_now(c->env) < c->fresh_until) {
        env_defer(c->env, &c->give);
        return;
    }
    c->asking = true;
    facts_start(c->env, c->m, FACTS_ALL, on_facts, c);
}

/* ---- /metrics, /api/v1/tradeoffs ---- */

/* A request that waits for the facts. It is freed once they have arrived and the exchange has ended, in either order. */
struct question {
    struct gateway *g;
    struct exchange *x; /* NULL once the exchange has ended */
    struct metrics_waiter waiter;
    char *(*answer)(const struct question *q, const struct facts *facts); /* builds the response, which the caller frees */
    const char *type;
    bool json, answered, measured;
    struct mount_stats load; /* the statistics of the benchmark */
    double seconds;          /* its duration */
};

static void on_over(void *op)
{
    struct question *q = op;

    q->x = NULL;
    if (q->answered)
        free(q);
}

static void on_counted(struct metrics_waiter *w, const struct facts *facts)
{
    struct question *q = container_of(w, struct question, waiter);
    char *text;

    if (!q->x) {
        free(q);
        return;
    }
    text = q->answer(q, facts);
    q->answered = true;
    exchange_add(q->x, "Cache-Control", "no-store");
    exchange_text(q->x, 200, q->type, text, strlen(text));
    free(text);
}

static struct question *question_new(struct gateway *g, struct exchange *x,
                                     char *(*answer)(const struct question *q, const struct facts *facts), const char *type)
{
    static const struct exchange_ops ops = {.over = on_over};
    struct question *q = tc_calloc(1, sizeof *q);

    *q = (struct question){.g = g, .x = x, .waiter.fn = on_counted, .answer = answer, .type = type};
    exchange_own(x, &ops, q);
    return q;
}

static void add_gateway(struct metrics *m, const struct http_counts *c)
{
    char code[16];

    metrics_family(m, "gateway_requests_total", METRIC_COUNTER, "HTTP requests handled by this gateway.");
    for (unsigned i = 0; i < HTTP_CODES_MAX && c->codes[i].code; i++) {
        snprintf(code, sizeof code, "%u", c->codes[i].code);
        for (unsigned k = 0; k < HTTP_METHODS; k++) {
            if (c->codes[i].n[k])
                metrics_value(m, LABELS("method", http_methods[k], "code", code), (double)c->codes[i].n[k]);
        }
    }
    metrics_family(m, "gateway_request_seconds", METRIC_HISTOGRAM, "Duration of HTTP requests, including the time to send the response.");
    for (unsigned k = 0; k < HTTP_METHODS; k++) {
        if (stats_count(&c->seconds[k]))
            metrics_hist(m, LABELS("method", http_methods[k]), &c->seconds[k]);
    }
}

static void add_per_port(struct metrics *m, const struct gateway *g, uint64_t http, uint64_t s3)
{
    metrics_value(m, LABELS("port", "http"), (double)http);
    if (g->s3_http)
        metrics_value(m, LABELS("port", "s3"), (double)s3);
}

static void add_load(struct metrics *m, const struct gateway *g)
{
    const struct http_load *http = http_load(g->http), *s3 = g->s3_http ? http_load(g->s3_http) : &(struct http_load){0};

    metrics_family(m, "gateway_connections", METRIC_GAUGE, "Open connections to this gateway, including idle ones.");
    add_per_port(m, g, http->connections, s3->connections);
    metrics_family(m, "gateway_connections_busy", METRIC_GAUGE, "Connections with a request in progress.");
    add_per_port(m, g, http->requests, s3->requests);
    metrics_family(m, "gateway_connections_max", METRIC_GAUGE, "The limit on connections with a request in progress.");
    add_per_port(m, g, http->max, s3->max);
    metrics_family(m, "gateway_connections_refused_total", METRIC_COUNTER, "Requests that were refused with 503 at that limit.");
    add_per_port(m, g, http->refused, s3->refused);
    metrics_family(m, "gateway_connections_stalled_total", METRIC_COUNTER, "Stalled requests that were aborted at that limit.");
    add_per_port(m, g, http->stalled, s3->stalled);
}

static char *say_metrics(const struct question *q, const struct facts *facts)
{
    struct metrics *m = metrics_new(q->json);

    metrics_cluster(m, facts);
    add_gateway(m, http_counts(q->g->http));
    add_load(m, q->g);
    if (q->g->s3)
        s3_metrics(q->g->s3, m);
    return metrics_end(m);
}

static void get_metrics(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    const char *accept = exchange_header(x, "Accept");
    bool json = accept && strstr(accept, "application/json");
    struct question *q = question_new(g, x, say_metrics, json ? "application/json" : TEXT_TYPE);

    q->json = json;
    metrics_cache_get(g->counted, &q->waiter);
}

static char *say_tradeoffs(const struct question *q, const struct facts *facts)
{
    json_t *doc = tradeoffs_json(facts, q->measured ? &q->load : NULL, q->seconds);
    char *text = json_dumps(doc, JSON_INDENT(2));

    json_decref(doc);
    return text;
}

static void get_tradeoffs(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    metrics_cache_get(g->counted, &question_new(g, x, say_tradeoffs, "application/json")->waiter);
}

static void on_measured(void *arg, int status, const struct mount_stats *load, double seconds)
{
    struct question *q = arg;

    q->g->counted->measuring = false;
    if (!q->x) {
        free(q);
        return;
    }
    if (status < 0) {
        q->answered = true;
        exchange_failed(q->x, status);
        return;
    }
    q->measured = true;
    q->load = *load;
    q->seconds = seconds;
    metrics_cache_get(q->g->counted, &q->waiter);
}

/* Runs the 64 MiB benchmark before it builds the report. Only one runs at a time, because two would distort each other's results. */
static void measure_tradeoffs(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    if (!g->files.fs.client) {
        exchange_error(x, 503, "unavailable", "try again; tercet status shows which servers are down",
                       "the gateway is not connected to the metadata cluster yet");
        return;
    }
    if (g->counted->measuring) {
        exchange_error(x, 409, "busy", "try again in 5 seconds", "a measurement is already in progress");
        return;
    }
    g->counted->measuring = true;
    benchmark_start(g->env, g->files.fs.client, on_measured, question_new(g, x, say_tradeoffs, "application/json"));
}

/* ---- /api/v1/history ---- */

static void get_history(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    const char *span = exchange_argument(x, "span"), *after = exchange_argument(x, "after");
    char *end = NULL, *text;
    double from = after ? strtod(after, &end) : 0;

    if ((span && strcmp(span, "hour") != 0 && strcmp(span, "day") != 0) || (after && (*end || end == after || !(from >= 0)))) {
        exchange_error(x, 400, "bad_argument", "use ?span=hour or ?span=day, and for &after= the value of end from an earlier response",
                       "invalid value for ?span or ?after");
        return;
    }
    text = history_json(g->counted->history, span && strcmp(span, "day") == 0, from);
    exchange_add(x, "Cache-Control", "no-store");
    exchange_text(x, 200, "application/json", text, strlen(text));
    free(text);
}

const struct route metrics_routes[] = {
    {"GET", "/metrics", ROLE_READ, get_metrics},
    {"GET", "/metrics/tradeoffs", ROLE_READ, get_tradeoffs},
    {"GET", "/api/v1/tradeoffs", ROLE_READ, get_tradeoffs},
    {"POST", "/api/v1/tradeoffs", ROLE_WRITE, measure_tradeoffs},
    {"GET", "/api/v1/history", ROLE_READ, get_history},
    {0},
};
