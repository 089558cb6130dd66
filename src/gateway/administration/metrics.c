/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The routes that are served from the cluster's cached statistics (admin/query/status_cache.h). /metrics, in Prometheus format or as JSON,
 * adds this gateway's HTTP and S3 counters to those of the cluster. /api/v1/tradeoffs is the report of `tercet tradeoffs`; a POST to it
 * first runs a 64 MiB benchmark. /api/v1/history serves the dashboard's charts (metrics_history.h), and /api/v1/top says who is causing
 * load.
 */
#include <stdio.h>
#include <string.h>

#include "admin/metrics/top.h"
#include "admin/tradeoffs.h"
#include "client/ops/benchmark.h"
#include "gateway/administration/metrics_history.h"
#include "gateway/gateway.h"
#include "gateway/request.h"
#include "gateway/s3/s3.h"

#define TEXT_TYPE "text/plain; version=0.0.4; charset=utf-8"
#define WATCH_NS (10 * NS_PER_S) /* after a request for /api/v1/top */

/* ---- /metrics ---- */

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
    metrics_family(m, "gateway_uploads_waiting", METRIC_GAUGE, "Uploads that are waiting for memory.");
    metrics_value(m, NO_LABELS, g->files.admission.n_waiting);
    metrics_family(m, "gateway_uploads_refused_total", METRIC_COUNTER, "Uploads that were refused with 503 after waiting for memory.");
    metrics_value(m, NO_LABELS, (double)g->files.admission.refused);
}

static int serve_metrics(struct request *rq)
{
    const struct gateway *g = gateway_of(rq->files);
    const struct facts *facts = status_cache_facts(rq->f, g->watch);
    const char *accept = exchange_header(rq->x, "Accept"), *text;
    bool json = accept && strstr(accept, "application/json");
    struct metrics *m;

    if (!facts)
        return -TC_E_CANCELLED;
    m = metrics_new(json);
    metrics_cluster(m, facts);
    add_gateway(m, http_counts(g->http));
    add_load(m, g);
    if (g->s3)
        s3_metrics(g->s3, m);
    text = fiber_own(rq->f, metrics_end(m));
    exchange_add(rq->x, "Cache-Control", "no-store");
    exchange_text(rq->x, 200, json ? "application/json" : TEXT_TYPE, text, strlen(text));
    return 0;
}

static void get_metrics(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    request_start(&g->files, x, serve_metrics, NULL);
}

/* ---- /api/v1/tradeoffs ---- */

static int answer_tradeoffs(struct request *rq, const struct mount_stats *load, double seconds)
{
    const struct facts *facts = status_cache_facts(rq->f, gateway_of(rq->files)->watch);

    if (!facts)
        return -TC_E_CANCELLED;
    exchange_json(rq->x, 200, tradeoffs_json(facts, load, seconds));
    return 0;
}

static int serve_tradeoffs(struct request *rq)
{
    return answer_tradeoffs(rq, NULL, 0);
}

static void get_tradeoffs(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    request_start(&g->files, x, serve_tradeoffs, NULL);
}

static int serve_measurement(struct request *rq)
{
    struct gateway *g = gateway_of(rq->files);
    struct mount_stats load;
    double seconds;
    int r;

    g->measuring = true;
    r = benchmark_run(rq->f, g->files.fs.client, &load, &seconds);
    g->measuring = false;
    return r < 0 ? r : answer_tradeoffs(rq, &load, seconds);
}

/* Runs the 64 MiB benchmark before it builds the report. Only one runs at a time, because two would distort each other's results. */
static void measure_tradeoffs(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    if (!g->files.fs.client)
        exchange_error(x, 503, "unavailable", "try again; tercet status shows which servers are down",
                       "the gateway is not connected to the metadata cluster yet");
    else if (g->measuring)
        exchange_error(x, 409, "busy", "try again in 5 seconds", "a measurement is already in progress");
    else
        request_start(&g->files, x, serve_measurement, NULL);
}

/* ---- /api/v1/top ---- */

/* Asks the leader every second, which keeps the clients counting (PROTOCOL 19.3) even while other servers are slow to respond. */
static int keep_watching(struct fiber *f, void *arg)
{
    struct gateway *g = arg;

    do
        facts_free(facts_ask(f, status_cache_servers(g->watch), FACTS_LEADER));
    while (!g->files.fs.stopping && fiber_sleep_until(f, env_now(g->env) + NS_PER_S) == 0 && !g->files.fs.stopping &&
           env_now(g->env) < g->watching_until);
    g->watching_until = 0;
    return 0;
}

static int serve_top(struct request *rq)
{
    const struct facts *facts = status_cache_facts(rq->f, gateway_of(rq->files)->watch);
    json_t *doc;

    if (!facts)
        return -TC_E_CANCELLED;
    doc = top_json(facts, "", exchange_user(rq->x)->role >= ROLE_ADMIN);
    json_object_set_new(doc, "leader", json_boolean(facts->report.leader->present));
    exchange_json(rq->x, 200, doc);
    return 0;
}

static void get_top(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    bool watching = g->watching_until != 0;

    g->watching_until = env_now(g->env) + WATCH_NS;
    if (!watching && pathfs_start(&g->files.fs, keep_watching, g) < 0)
        g->watching_until = 0;
    request_start(&g->files, x, serve_top, NULL);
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
    text = history_json(g->history, span && strcmp(span, "day") == 0, from);
    exchange_add(x, "Cache-Control", "no-store");
    exchange_text(x, 200, "application/json", text, strlen(text));
    free(text);
}

const struct route metrics_routes[] = {
    {"GET", "/metrics", ROLE_READ, get_metrics},
    {"GET", "/metrics/tradeoffs", ROLE_READ, get_tradeoffs},
    {"GET", "/api/v1/tradeoffs", ROLE_READ, get_tradeoffs},
    {"POST", "/api/v1/tradeoffs", ROLE_WRITE, measure_tradeoffs},
    {"GET", "/api/v1/top", ROLE_READ, get_top},
    {"GET", "/api/v1/history", ROLE_READ, get_history},
    {0},
};
