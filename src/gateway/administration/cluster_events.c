/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The gateway route GET /api/v1/events, which returns the history of cluster events with the same filters as `tercet events`.
 *
 * Each request fetches the whole history from every metadata server and filters it here, so more than REQUESTS_MAX concurrent requests are
 * refused with 503.
 */
#include "admin/events.h"
#include "gateway/administration/cluster.h"
#include "gateway/request.h"
#include "users/path.h"

#define REQUESTS_MAX 16 /* in progress; each holds the whole history of every metadata server */

enum { SINCE, UNTIL, TYPE, SEVERITY, NODE, LIMIT, PARAMETERS };
static const char *const parameters[PARAMETERS] = {"since", "until", "type", "severity", "node", "limit"};

/* The query borrows from @values. Returns NULL, or what is wrong with it, which the caller frees. */
static char *query_read(const struct request *rq, char values[PARAMETERS][PATH_NAME_MAX + 1], struct events_query *ret)
{
    const char *v[PARAMETERS];
    struct parsed node, limit;

    for (unsigned i = 0; i < PARAMETERS; i++) {
        const char *raw = exchange_argument(rq->x, parameters[i]), *wrong = raw ? path_decode(raw, values[i]) : NULL;

        v[i] = raw ? values[i] : NULL;
        if (wrong)
            return tc_asprintf("invalid value for %s: %s", parameters[i], wrong);
    }
    node = parse_number(v[NODE] ? v[NODE] : "0");
    limit = parse_number(v[LIMIT] ? v[LIMIT] : "0");
    *ret = (struct events_query){.since = v[SINCE], .until = v[UNTIL], .types = v[TYPE], .severity = v[SEVERITY], .node = node.value,
                                 .limit = limit.value};
    if (node.error || limit.error)
        return tc_strdup("node and limit must be numbers");
    return events_query_check(ret, env_realtime(rq->f->env));
}

static int serve(struct request *rq)
{
    struct gateway *g = gateway_of(rq->files);
    char values[PARAMETERS][PATH_NAME_MAX + 1];
    struct events_query query;
    const char *wrong = fiber_own(rq->f, query_read(rq, values, &query));
    struct events_history h;
    struct report r;

    if (wrong)
        return exchange_error(rq->x, 400, "bad_parameter", "see the HTTP API reference", "%s", wrong);
    if (g->events_requests >= REQUESTS_MAX)
        return exchange_error(rq->x, 503, "busy", "try again", "too many requests for the event history are in progress");
    report_init(&r, status_cache_servers(g->watch));
    r.m.what = STATUS_EVENTS;
    g->events_requests++;
    tool_status_ask(rq->f, &r.m, EVENTS_TIMEOUT_MS, &r.s);
    g->events_requests--;
    if (events_merge(&r.s, &query, env_realtime(g->env), &h))
        exchange_json(rq->x, 200, events_json(&h));
    else
        exchange_error(rq->x, 503, "unavailable", "/api/v1/status lists the cluster's problems", "%s", events_why_none(&r.s));
    free(h.events.items);
    report_fini(&r);
    return 0;
}

void cluster_get_events(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    request_start(&g->files, x, serve, NULL);
}
