/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The gateway routes that start, stop and report on scrubbing, in which storage nodes and metadata servers read and verify all of their
 * data. This file also has the routes that start and report on resynchronization ("recovery"), in which storage nodes compare their
 * replicas and fetch what they have missed. The servers do the work on their own.
 *
 * Each request is a background job (jobs.h) that fetches the cluster map, probes the nodes, and sends them the command. A job that starts
 * work then polls the servers until they have finished; cancelling it only ends the polling. POST /recover/NODE first ends the node's
 * maintenance or drain, and refuses a node that is down or has lost its data.
 */
#include <string.h>

#include "admin/status_documents.h"
#include "admin/node_admin.h"
#include "admin/scrub.h"
#include "gateway/administration/cluster.h"

#define LOOK_NS (250 * NS_PER_MS)
#define LOOK_SLOW_NS NS_PER_S /* the interval after the first two seconds */

enum act_kind {
    REPORT,
    SCRUB,
    SCRUB_END,
    RECOVERY, /* report the progress of resynchronization */
    SYNC,     /* resynchronize all nodes */
    RECOVER,  /* return one node to service, and resynchronize it */
};

struct store_act {
    struct gateway *g;
    struct job *job;
    enum act_kind kind;
    uint64_t node; /* 0 means all nodes */
    struct storage_query d;
    struct scrub_servers *s;
    struct scrub_req req;
    struct node_admin_result said;
    bool stopped;
    unsigned looks;
    struct env_timer timer;
};

static void act_free(struct store_act *a)
{
    if (a->s) {
        scrub_servers_fini(a->s);
        free(a->s);
    }
    storage_query_fini(&a->d);
    free(a->said.text);
    free(a);
}

/* Ends the job successfully. Takes ownership of @doc. */
static void end(struct store_act *a, json_t *doc)
{
    job_end(a->job, 200, doc);
    act_free(a);
}

/* ---- recovery as a document ---- */

struct behind {
    unsigned silent; /* the number of nodes that did not respond */
    uint64_t chunks;
    double speed;
    json_t *stores;
};

static struct behind behind_of(const struct scrub_servers *s)
{
    struct behind b = {.stores = json_array()};

    for (unsigned i = 0; i < s->n_stores; i++) {
        const struct scrub_status *report = &s->reports[i];
        json_t *o = json_pack("{s:I}", "node", (json_int_t)s->nodes[i]);

        if (!report->present) {
            b.silent++;
            json_object_set_new(o, "error", json_string(tc_strerror(s->statuses[i])));
        } else if (!report->has.behind) {
            json_object_set_new(o, "message",
                                json_string("this node runs an older release, which compares its replicas automatically every 10 minutes"));
        } else {
            STATUS_PASS_ON(o, report, behind);
            STATUS_PASS_ON(o, report, speed);
            b.chunks += report->behind;
            b.speed += report->speed;
        }
        json_array_append_new(b.stores, o);
    }
    return b;
}

/* The backlog, the rate at which it shrinks, and the estimated remaining time. */
static json_t *behind_json(const struct behind *b)
{
    json_t *left = b->chunks == 0      ? json_integer(0)
                   : b->speed >= 0.1 ? json_integer((json_int_t)((double)b->chunks / b->speed) + 1)
                                     : json_null();

    return json_pack("{s:I, s:f, s:o, s:o}", "behind", (json_int_t)b->chunks, "speed", b->speed, "left_s", left, "stores", b->stores);
}

static json_t *recovery_json(const struct store_act *a)
{
    const struct meta_status *leader = storage_query_leader(&a->d);
    struct behind b = behind_of(a->s);
    json_t *o = behind_json(&b);
    json_int_t moving = (json_int_t)leader->pgs.moving, lacking = (json_int_t)leader->pgs.degraded,
               unavailable = (json_int_t)leader->pgs.unavailable, unclean = (json_int_t)leader->unclean;

    json_object_set_new(o, "recovering", json_boolean(b.chunks || moving || lacking || unavailable || unclean));
    json_object_set_new(o, "groups", json_pack("{s:I, s:I, s:I, s:I}", "total", (json_int_t)leader->pgs.total, "moving", moving,
                                               "lacking_a_copy", lacking, "without_quorum", unavailable));
    json_object_set_new(o, "unclean_files", json_integer(unclean));
    return o;
}

/* ---- sending the command and polling ---- */

static void on_asked(void *arg);

static void ask(struct store_act *a, uint32_t action)
{
    a->req = (struct scrub_req){.action = action};
    scrub_servers_ask(a->s, &a->req, on_asked, a);
}

static void on_timer(struct env_timer *t)
{
    ask(container_of(t, struct store_act, timer), SCRUB_REPORT);
}

static void look_later(struct store_act *a)
{
    env_timer_set(a->g->env, &a->timer, env_now(a->g->env) + (a->looks++ < 8 ? LOOK_NS : LOOK_SLOW_NS));
}

static void scrub_look(struct store_act *a)
{
    struct scrub_sums sums = scrub_servers_sums(a->s);

    if (!scrub_servers_busy(a->s) || a->stopped) {
        end(a, scrub_servers_json(a->s));
        return;
    }
    job_progress(a->job, json_pack("{s:I, s:I, s:I, s:I}", "permille", (json_int_t)sums.permille, "found", (json_int_t)sums.found,
                                   "repaired", (json_int_t)sums.repaired, "unrepaired", (json_int_t)sums.unrepaired));
    job_detach(a->job);
    look_later(a);
}

static void compare_look(struct store_act *a)
{
    struct behind b = behind_of(a->s);
    json_t *o = behind_json(&b);

    if (a->kind == RECOVER && b.silent) {
        json_decref(o);
        job_failed(a->job, 409, "is_down", "start the node; it then resynchronizes its replicas automatically",
                   "node %u stopped responding",
                   (unsigned)a->node);
        act_free(a);
        return;
    }
    if (a->kind == RECOVER)
        json_object_set_new(o, "node", json_integer((json_int_t)a->node));
    if (b.chunks && !a->stopped) {
        job_progress(a->job, o);
        look_later(a);
        return;
    }
    json_object_set_new(o, "message", json_string(b.chunks   ? "stopped monitoring; recovery continues in the background"
                                                  : b.silent ? "done; unreachable storage nodes will resynchronize when they return"
                                                             : "no replicas are missing"));
    end(a, o);
}

static void on_asked(void *arg)
{
    struct store_act *a = arg;

    if (a->kind == SCRUB)
        scrub_look(a);
    else if (a->kind == SYNC || a->kind == RECOVER)
        compare_look(a);
    else
        end(a, a->kind == RECOVERY ? recovery_json(a) : scrub_servers_json(a->s));
}

/* ---- POST /recover/NODE ---- */

static void on_said(void *arg)
{
    struct store_act *a = arg;

    status_cache_invalidate(a->g->watch);
    if (a->said.refused) {
        job_failed(a->job, 503, "unavailable", "try again; /api/v1/status lists the cluster's problems", "%s", a->said.text);
        act_free(a);
        return;
    }
    ask(a, SCRUB_COMPARE);
}

/* Returns true if the node is up and has its data. Otherwise it fails the job. */
static bool may_recover(struct store_act *a, const struct status_node *node)
{
    unsigned n = (unsigned)a->node;

    if (status_find_problem(&storage_query_leader(&a->d)->newcomers, n))
        job_failed(a->job, 409, "is_empty", "if its disk is lost, replace it with POST /api/v1/nodes/N/replace",
                   "node %u was started with an empty data directory", n);
    else if (!node || node->state != NODE_UP)
        job_failed(a->job, 409, "is_down", "start tercet-storage on its host, with an empty data directory if the disk is lost",
                   "node %u (%s) is down, and the gateway cannot start it", n, node ? node->endpoint : "?");
    else
        return true;
    return false;
}

static void recover(struct store_act *a)
{
    const struct status_node *node = status_find_node(storage_query_leader(&a->d), a->node);

    if (!may_recover(a, node)) {
        act_free(a);
        return;
    }
    if (node->admin == ADMIN_IN)
        ask(a, SCRUB_COMPARE);
    else
        node_admin_start(a->g->env, status_cache_servers(a->g->watch), (uint32_t)a->node,
                         node->admin == ADMIN_DRAIN ? NODE_DRAIN_STOP : NODE_MAINTENANCE_STOP, &a->said, on_said, a);
}

/* ---- starting a job ---- */

static void on_probed(void *arg)
{
    static const uint32_t actions[] = {[REPORT] = SCRUB_REPORT, [SCRUB] = SCRUB_START,   [SCRUB_END] = SCRUB_STOP,
                                       [RECOVERY] = SCRUB_REPORT, [SYNC] = SCRUB_COMPARE, [RECOVER] = SCRUB_COMPARE};
    struct store_act *a = arg;

    a->s = tc_calloc(1, sizeof *a->s);
    scrub_servers_init(a->s, &a->d, a->node, !a->node && a->kind <= SCRUB_END);
    if (a->node && !a->s->n_stores) {
        job_failed(a->job, 404, "no_node", "GET /api/v1/nodes lists the storage nodes", "there is no storage node %u", (unsigned)a->node);
        act_free(a);
    } else if (a->kind == RECOVER) {
        recover(a);
    } else {
        ask(a, actions[a->kind]);
    }
}

static void on_open(void *arg)
{
    struct store_act *a = arg;

    if (a->d.why) {
        job_failed(a->job, 503, "no_leader", "try again; /api/v1/status lists the cluster's problems", "%s", a->d.why);
        act_free(a);
        return;
    }
    storage_query_probe(&a->d, false, on_probed, a);
}

static void on_stop(void *arg)
{
    struct store_act *a = arg;

    a->stopped = true;
}

static void begin(struct gateway *g, struct exchange *x, enum act_kind kind, uint64_t node, const char *what)
{
    struct store_act *a = tc_calloc(1, sizeof *a);

    *a = (struct store_act){.g = g, .kind = kind, .node = node, .timer.fn = on_timer};
    a->job = node ? job_begin(g->jobs, x, on_stop, a, "%s node %llu", what, (unsigned long long)node)
                  : job_begin(g->jobs, x, on_stop, a, "%s", what);
    if (a->job)
        storage_query_open(g->env, status_cache_servers(g->watch), &a->d, on_open, a);
    else
        free(a);
}

void cluster_scrub(struct gateway *g, struct exchange *x, uint64_t node, bool stop)
{
    begin(g, x, stop ? SCRUB_END : SCRUB, node, stop ? "stop the scrub of" : "scrub");
}

void cluster_get_scrub(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    begin(g, x, REPORT, 0, "scrub report");
}

void cluster_post_scrub(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    begin(g, x, SCRUB, 0, "scrub");
}

void cluster_post_scrub_stop(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    begin(g, x, SCRUB_END, 0, "stop the scrub");
}

void cluster_get_recovery(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    begin(g, x, RECOVERY, 0, "recovery report");
}

void cluster_post_sync(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    begin(g, x, SYNC, 0, "resynchronize all replicas");
}

void cluster_post_recover(struct gateway *g, struct exchange *x, const struct exchange_request *req)
{
    char *path = tc_asprintf("%s/", req->path + strlen("/recover/"));
    uint64_t node;
    const char *rest;

    if (cluster_target(path, &node, &rest) && !*rest)
        begin(g, x, RECOVER, node, "recover");
    else
        exchange_error(x, 404, "no_node", "GET /api/v1/nodes lists the storage nodes",
                       "expected the number of a storage node, as in /recover/2");
    free(path);
}
