/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The gateway route GET /api/v1/events, which returns the history of cluster events with the same filters as `tercet events`.
 *
 * Each request fetches the whole history from every metadata server and filters it here, so more than REQUESTS_MAX concurrent requests are
 * refused with 503.
 */
#include "admin/events.h"
#include "gateway/administration/cluster.h"
#include "gateway/http/path.h"

#define REQUESTS_MAX 16 /* in progress; each holds the whole history of every metadata server */

enum { SINCE, UNTIL, TYPE, SEVERITY, NODE, LIMIT, PARAMETERS };
static const char *const parameters[PARAMETERS] = {"since", "until", "type", "severity", "node", "limit"};

/* It lives until the servers have answered and the exchange is over, in either order. */
struct events_request {
    struct gateway *g;
    struct exchange *x; /* NULL once the exchange has ended */
    char values[PARAMETERS][PATH_NAME_MAX + 1];
    struct events_query query;
    struct tool_members members;
    struct tool_status status;
    bool answered;
};

static void on_over(void *op)
{
    struct events_request *r = op;

    r->x = NULL;
    if (r->answered)
        free(r);
}

static void on_status(void *arg)
{
    struct events_request *r = arg;
    struct events_history h = {0};

    if (r->x && events_merge(&r->status, &r->query, env_realtime(r->g->env), &h))
        exchange_json(r->x, 200, events_json(&h));
    else if (r->x)
        exchange_error(r->x, 503, "unavailable", "/api/v1/status lists the cluster's problems", "%s", events_why_none(&r->status));
    free(h.events.items);
    r->g->events_requests--;
    tool_status_fini(&r->status);
    tool_members_fini(&r->members);
    r->answered = true;
    if (!r->x)
        free(r);
}

/* Returns NULL, or what is wrong with the query, which the caller frees. */
static char *query_read(struct events_request *r)
{
    const char *v[PARAMETERS];
    struct parsed node, limit;

    for (unsigned i = 0; i < PARAMETERS; i++) {
        const char *raw = exchange_argument(r->x, parameters[i]), *wrong = raw ? path_decode(raw, r->values[i]) : NULL;

        v[i] = raw ? r->values[i] : NULL;
        if (wrong)
            return tc_asprintf("invalid value for %s: %s", parameters[i], wrong);
    }
    node = parse_number(v[NODE] ? v[NODE] : "0");
    limit = parse_number(v[LIMIT] ? v[LIMIT] : "0");
    r->query = (struct events_query){.since = v[SINCE], .until = v[UNTIL], .types = v[TYPE], .severity = v[SEVERITY], .node = node.value,
                                     .limit = limit.value};
    if (node.error || limit.error)
        return tc_strdup("node and limit must be numbers");
    return events_query_check(&r->query, env_realtime(r->g->env));
}

void cluster_get_events(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    static const struct exchange_ops ops = {.over = on_over};
    struct events_request *r = tc_calloc(1, sizeof *r);
    char *wrong;

    *r = (struct events_request){.g = g, .x = x};
    wrong = query_read(r);
    if (wrong)
        exchange_error(x, 400, "bad_parameter", "see the HTTP API reference", "%s", wrong);
    else if (g->events_requests >= REQUESTS_MAX)
        exchange_error(x, 503, "busy", "try again", "too many requests for the event history are in progress");
    if (wrong || g->events_requests >= REQUESTS_MAX) {
        free(wrong);
        free(r);
        return;
    }
    g->events_requests++;
    tool_members_copy(status_cache_servers(g->watch), &r->members);
    r->members.what = STATUS_EVENTS;
    exchange_own(x, &ops, r);
    tool_status_start(g->env, &r->members, EVENTS_TIMEOUT_MS, true, &r->status, on_status, r);
}
