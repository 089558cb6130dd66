/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The gateway's table of administration routes, and the handlers that only report status: /health, ok-to-stop (whether some hosts can be
 * stopped safely), and the documents for the cluster, its nodes, metadata servers, mounts, clocks, repairs and checkpoints. They are
 * answered from the status cache (admin/query/status_cache.h). A document that needs a leader waits for an election, and fails with 503 if
 * none is elected. The routes that change the cluster are in cluster_actions.c.
 */
#include <string.h>

#include "admin/status_documents.h"
#include "admin/query/leader.h"
#include "admin/metrics/mount_rates.h"
#include "gateway/administration/cluster.h"
#include "gateway/administration/metrics_history.h"
#include "gateway/http/flags.h"
#include "gateway/request.h"

#define AGAIN_MS 200

/* Returns a new document, or NULL if that needs a leader and there is none. */
typedef json_t *document_fn(struct gateway *g, const struct report *r);

struct document {
    enum status_query query;
    document_fn *build;
};

/* Pauses, and then gets a new result, as status_cache_get() does. */
static const struct report *ask_again(struct fiber *f, struct gateway *g, enum status_query query)
{
    if (fiber_sleep_ms(f, AGAIN_MS) == 0)
        status_cache_invalidate(g->watch);
    return status_cache_get(f, g->watch, query);
}

static int serve_document(struct request *rq)
{
    struct gateway *g = gateway_of(rq->files);
    const struct document d = *(const struct document *)rq->arg;
    struct leader_wait wait = leader_wait_begin(g->env, status_cache_servers(g->watch), (struct leader_limits){0});

    for (const struct report *r = status_cache_get(rq->f, g->watch, d.query); r; r = ask_again(rq->f, g, d.query)) {
        json_t *doc = d.build(g, r);

        if (doc) {
            exchange_json(rq->x, 200, doc);
            return 0;
        }
        if (d.query == QUERY_MOUNTS || !leader_wait_continues(&wait, g->env, &r->s)) /* That query has waited for an election itself. */
            return exchange_error(rq->x, 503, "no_leader", "try again; /api/v1/status lists the cluster's problems",
                                  "the metadata cluster has no leader");
    }
    return -TC_E_CANCELLED;
}

static void ask(struct gateway *g, struct exchange *x, enum status_query query, document_fn *build)
{
    request_start(&g->files, x, serve_document, &(struct document){query, build});
}

/* ---- mounts ---- */

static const struct mount_rate *flow_of(const struct mount_rates *f, uint64_t session)
{
    for (unsigned i = 0; i < f->n; i++) {
        if (f->mounts[i].session == session)
            return &f->mounts[i];
    }
    return NULL;
}

/* Adds a mount's current throughput and latency to @o, if they are known. */
static void add_flow(json_t *o, const struct mount_rate *m)
{
    struct stats_hist all = {0};
    struct rate_sum sum = {0};

    if (!m || m->seconds == 0 || m->silent)
        return;
    rate_sum_add(&sum, m);
    for (unsigned k = 0; k < MOUNT_KIND_N; k++)
        stats_merge(&all, &sum.fresh.seconds[k], sizeof all);
    json_object_update_new(o, json_pack("{s:f, s:f, s:f, s:f, s:f, s:I}", "read", sum.read, "written", sum.written, "operations", sum.ops,
                                        "errors", sum.errors, "slowest", (double)stats_quantile(&all, 990) / (double)NS_PER_S,
                                        "dirty_bytes", (json_int_t)sum.dirty_bytes));
}

static void extend_mount(json_t *item, uint64_t session, void *arg)
{
    const struct gateway *g = arg;

    add_flow(item, flow_of(history_rates(g->history), session));
}

static json_t *mounts(struct gateway *g, const struct report *r)
{
    return r->leader->present ? doc_mounts(r->leader, extend_mount, g) : NULL;
}

/* ---- health checks ---- */

/* Returns the name of a port that is refusing requests, or NULL. */
static const char *full_port(const struct gateway *g, bool s3_only)
{
    return !s3_only && http_is_full(g->http) ? "http" : g->s3_http && http_is_full(g->s3_http) ? "s3" : NULL;
}

/* A load balancer must keep using a gateway that serves a degraded cluster, so fault tolerance decides the status only on request. */
static void say_serves(struct exchange *x, bool serves, bool tolerant, const char *full)
{
    bool good = serves && !full && (tolerant || !flag_is_set(x, "fault_tolerant"));
    char *text = tc_asprintf("{\"serves\": %s, \"fault_tolerant\": %s%s%s%s}\n", serves && !full ? "true" : "false",
                             tolerant ? "true" : "false", full ? ", \"overloaded\": \"" : "", full ? full : "", full ? "\"" : "");

    exchange_add(x, "Cache-Control", "no-store");
    exchange_text(x, good ? 200 : 503, "application/json", text, strlen(text));
    free(text);
}

/* The cluster serves if there is a leader, all data has a quorum and files can be created. */
static int serve_health(struct request *rq)
{
    const struct gateway *g = gateway_of(rq->files);
    const bool s3_only = *(const bool *)rq->arg;
    const struct report *r = status_cache_get(rq->f, g->watch, QUERY_LEADER);
    bool serves;

    if (!r)
        return -TC_E_CANCELLED;
    serves = r->leader->pgs.total > 0 && r->leader->pgs.unavailable == 0 && r->leader->holder_groups.unavailable == 0 &&
             !r->leader->refuses_new;
    say_serves(rq->x, serves && g->files.fs.client && !files_evicted(&g->files), r->tolerance.level == TOLERANCE_ONE_MACHINE,
               full_port(g, s3_only));
    return 0;
}

/* The names in ?hosts=, which is a comma-separated list. */
static struct status_texts hosts_of(const struct exchange *x, struct status_pool *pool)
{
    const char *list = exchange_argument(x, "hosts");
    struct status_texts hosts = {0};

    for (; list && *list; list += *list == ',') {
        size_t n = strcspn(list, ",");

        *STATUS_APPEND(pool, hosts) = status_keep(pool, text_to_utf8(list, n));
        list += n;
    }
    return hosts;
}

static int serve_ok_to_stop(struct request *rq)
{
    struct gateway *g = gateway_of(rq->files);
    const uint64_t began = env_now(g->env);
    struct status_pool pool = {0};
    const struct status_texts hosts = hosts_of(rq->x, &pool);
    struct stop_answer answer = {0};
    const struct report *r;

    for (r = status_cache_get(rq->f, g->watch, QUERY_ALL); r; r = ask_again(rq->f, g, QUERY_ALL)) {
        status_fini(&answer);
        answer = tolerance_ok_to_stop(&r->s, &hosts, began);
        if (!answer.early)
            break;
    }
    if (r && answer.unknown.n)
        exchange_error(rq->x, 400, "bad_parameter", "use the hosts of the endpoints in /api/v1/status, meta.ID or storage.ID",
                       "%s matches no server or daemon of this cluster", answer.unknown.items[0]);
    else if (r)
        exchange_json(rq->x, answer.ok ? 200 : 409, status_write(stop_answer_schema(), &answer, STATUS_ALWAYS));
    status_fini(&answer);
    status_pool_fini(&pool);
    return r ? 0 : -TC_E_CANCELLED;
}

/* ---- documents ---- */

static json_t *status(struct gateway *g TC_UNUSED, const struct report *r)
{
    return report_json(r);
}

static json_t *nodes(struct gateway *g TC_UNUSED, const struct report *r)
{
    return r->leader->present ? doc_nodes(r->leader) : NULL;
}

static json_t *members(struct gateway *g TC_UNUSED, const struct report *r)
{
    struct report own = {.m = r->m, .s = r->s}; /* It borrows both. */
    json_t *o;

    report_conclude_servers(&own);
    o = doc_members(&own);
    status_pool_fini(&own.pool);
    return o;
}

static json_t *health(struct gateway *g, const struct report *r)
{
    return doc_health(r, env_realtime(g->env));
}

static json_t *repair(struct gateway *g TC_UNUSED, const struct report *r)
{
    return r->leader->present ? doc_repair(r->leader) : NULL;
}

static json_t *clocks(struct gateway *g TC_UNUSED, const struct report *r)
{
    return json_pack("{s:o}", "clocks", report_clocks_json(r));
}

/* For each metadata server, the log index up to which its database has been checkpointed. */
static json_t *checkpoint(struct gateway *g TC_UNUSED, const struct report *r)
{
    json_t *list = json_array();

    for (unsigned i = 0; i < r->s.n; i++) {
        const struct meta_status *d = &r->s.servers[i];

        if (d->present)
            json_array_append_new(list, json_pack("{s:I, s:s, s:I, s:I, s:I}", "id", (json_int_t)d->id, "endpoint",
                                                  r->m.endpoints[i], "index", (json_int_t)d->checkpoint, "applied",
                                                  (json_int_t)d->applied, "log_bytes", (json_int_t)d->log_bytes));
    }
    return json_pack("{s:o}", "members", list);
}

/* The document of the compatibility route /status, which adds "is_leader" to each metadata server. */
static json_t *old_status(struct gateway *g TC_UNUSED, const struct report *r)
{
    json_t *o = report_json(r), *list = report_members_json(r), *m;
    size_t i;

    json_array_foreach(list, i, m)
        json_object_set_new(m, "is_leader", json_boolean((int)i == r->s.leader));
    json_object_set_new(o, "members", list);
    return o;
}

/* ---- routes ---- */

static void check_health(struct gateway *g, struct exchange *x, bool s3_only)
{
    if (files_limits(&g->files) & KEY_ONE_DIR) /* A key for one directory may not query the cluster's status. */
        say_serves(x, tc_client_is_heard(g->files.fs.client), false, full_port(g, s3_only));
    else
        request_start(&g->files, x, serve_health, &s3_only);
}

static void get_health(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    check_health(g, x, false);
}

void cluster_get_s3_health(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    check_health(g, x, true);
}

static void get_status(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    ask(g, x, QUERY_ALL, status);
}

static void get_ok_to_stop(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    const char *hosts = exchange_argument(x, "hosts");

    if (!hosts || !*hosts)
        exchange_error(x, 400, "bad_parameter", "add ?hosts=HOST,...", "the parameter ?hosts is missing");
    else
        request_start(&g->files, x, serve_ok_to_stop, NULL);
}

static void get_mounts(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    ask(g, x, QUERY_MOUNTS, mounts);
}

static void get_nodes(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    ask(g, x, QUERY_LEADER, nodes);
}

static void get_members(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    ask(g, x, QUERY_ALL, members);
}

static void get_health_status(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    ask(g, x, QUERY_ALL, health);
}

static void get_repair(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    ask(g, x, QUERY_LEADER, repair);
}

static void get_checkpoint(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    ask(g, x, QUERY_ALL, checkpoint);
}

static void get_time(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    ask(g, x, QUERY_ALL, clocks);
}

static void get_old_status(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    ask(g, x, QUERY_ALL, old_status);
}

const struct route cluster_routes[] = {
    {"GET", "/health", ROLE_NONE, get_health},
    {"GET", "/api/v1/status", ROLE_READ, get_status},
    {"GET", "/api/v1/ok-to-stop", ROLE_READ, get_ok_to_stop},
    {"GET", "/api/v1/nodes", ROLE_READ, get_nodes},
    {"GET", "/api/v1/members", ROLE_READ, get_members},
    {"GET", "/api/v1/mounts", ROLE_READ, get_mounts},
    {"GET", "/api/v1/events", ROLE_READ, cluster_get_events},
    {"GET", "/api/v1/time", ROLE_READ, get_time},
    {"GET", "/api/v1/scrub", ROLE_READ, cluster_get_scrub},
    {"GET", "/api/v1/damaged", ROLE_ADMIN, cluster_get_damaged},
    {"GET", "/api/v1/explain/", ROLE_READ, cluster_explain},
    {"GET", "/api/v1/verify/", ROLE_READ, cluster_verify},
    {"POST", "/api/v1/verify/", ROLE_READ, cluster_verify},
    {"GET", "/api/v1/jobs", ROLE_ADMIN, cluster_get_jobs},
    {"GET", "/api/v1/jobs/", ROLE_READ, cluster_get_job}, /* The random ID is the authorization. */
    {"DELETE", "/api/v1/jobs/", ROLE_READ, cluster_delete_job},
    {"POST", "/api/v1/nodes/", ROLE_ADMIN, cluster_post_node},
    {"POST", "/api/v1/members/", ROLE_ADMIN, cluster_post_member},
    {"GET", "/api/v1/checkpoint", ROLE_READ, get_checkpoint},
    {"POST", "/api/v1/checkpoint", ROLE_ADMIN, cluster_post_checkpoint},
    {"POST", "/api/v1/scrub", ROLE_ADMIN, cluster_post_scrub},
    {"POST", "/api/v1/scrub/stop", ROLE_ADMIN, cluster_post_scrub_stop},
    /* Routes outside /api/v1, which are kept for compatibility with existing programs. */
    {"GET", "/status", ROLE_READ, get_old_status},
    {"GET", "/recovery/status", ROLE_READ, cluster_get_recovery},
    {"GET", "/repair/status", ROLE_READ, get_repair},
    {"POST", "/recovery/sync", ROLE_ADMIN, cluster_post_sync},
    {"POST", "/recover/", ROLE_ADMIN, cluster_post_recover},
    {"POST", "/repair/verify", ROLE_READ, cluster_post_verify},
    {"POST", "/checkpoint", ROLE_ADMIN, cluster_post_checkpoint},
    {"GET", "/health/status", ROLE_READ, get_health_status},
    {0},
};
