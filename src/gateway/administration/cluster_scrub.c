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

#define LOOK_MS 250
#define LOOK_SLOW_MS 1000 /* the interval after the first two seconds */

enum act_kind {
    REPORT,
    SCRUB,
    SCRUB_END,
    RECOVERY, /* report the progress of resynchronization */
    SYNC,     /* resynchronize all nodes */
    RECOVER,  /* return one node to service, and resynchronize it */
};

struct store_act {
    enum act_kind kind;
    uint64_t node; /* 0 means all nodes */
};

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

static json_t *recovery_json(const struct scrub_servers *s)
{
    const struct meta_status *leader = storage_query_leader(s->d);
    struct behind b = behind_of(s);
    json_t *o = behind_json(&b);
    json_int_t moving = (json_int_t)leader->pgs.moving, lacking = (json_int_t)leader->pgs.degraded,
               unavailable = (json_int_t)leader->pgs.unavailable, unclean = (json_int_t)leader->unclean;

    json_object_set_new(o, "recovering", json_boolean(b.chunks || moving || lacking || unavailable || unclean ||
                                                      leader->holder_groups.healthy < leader->holder_groups.total));
    json_object_set_new(o, "groups", json_pack("{s:I, s:I, s:I, s:I}", "total", (json_int_t)leader->pgs.total, "moving", moving,
                                               "lacking_a_copy", lacking, "without_quorum", unavailable));
    json_object_set_new(o, "unclean_files", json_integer(unclean));
    return o;
}

/* ---- sending the command and polling ---- */

static void ask(struct scrub_servers *s, uint32_t action)
{
    scrub_servers_ask(s, &(struct scrub_req){.action = action});
}

/* @looks is the number of times that the servers have been polled. */
static void look_again(struct scrub_servers *s, unsigned looks)
{
    (void)fiber_sleep_ms(s->d->f, looks < 8 ? LOOK_MS : LOOK_SLOW_MS);
    ask(s, SCRUB_REPORT);
}

static int scrub(struct job *job, struct scrub_servers *s)
{
    ask(s, SCRUB_START);
    for (unsigned looks = 0; scrub_servers_busy(s) && !job->stopped; looks++) {
        struct scrub_sums sums = scrub_servers_sums(s);

        job_progress(job, json_pack("{s:I, s:I, s:I, s:I}", "permille", (json_int_t)sums.permille, "found", (json_int_t)sums.found,
                                    "repaired", (json_int_t)sums.repaired, "unrepaired", (json_int_t)sums.unrepaired));
        job_detach(job);
        look_again(s, looks);
    }
    return job_result(job, 200, scrub_servers_json(s));
}

/* @node is the one that is being recovered, or 0. */
static int resynchronize(struct job *job, struct scrub_servers *s, unsigned node)
{
    ask(s, SCRUB_COMPARE);
    for (unsigned looks = 0;; looks++) {
        struct behind b = behind_of(s);
        json_t *o = behind_json(&b);

        if (node && b.silent) {
            json_decref(o);
            return job_failed(job, 409, "is_down", "start the node; it then resynchronizes its replicas automatically",
                              "node %u stopped responding", node);
        }
        if (node)
            json_object_set_new(o, "node", json_integer(node));
        if (!b.chunks || job->stopped) {
            json_object_set_new(o, "message", json_string(b.chunks   ? "stopped monitoring; recovery continues in the background"
                                                          : b.silent ? "done; unreachable storage nodes will resynchronize when they return"
                                                                     : "no replicas are missing"));
            return job_result(job, 200, o);
        }
        job_progress(job, o);
        look_again(s, looks);
    }
}

/* POST /recover/NODE */
static int recover(struct job *job, struct scrub_servers *s, unsigned n)
{
    const struct status_node *node = status_find_node(storage_query_leader(s->d), n);

    if (status_find_problem(&storage_query_leader(s->d)->newcomers, n))
        return job_failed(job, 409, "is_empty", "if its disk is lost, replace it with POST /api/v1/nodes/N/replace",
                          "node %u was started with an empty data directory", n);
    if (!node || node->state != NODE_UP)
        return job_failed(job, 409, "is_down", "start tercet-storage on its host, with an empty data directory if the disk is lost",
                          "node %u (%s) is down, and the gateway cannot start it", n, node ? node->endpoint : "?");
    if (node->admin != ADMIN_IN) {
        const struct node_admin_result said = node_admin_ask(job->f, status_cache_servers(job->g->watch), n,
                                                             node->admin == ADMIN_DRAIN ? NODE_DRAIN_STOP : NODE_MAINTENANCE_STOP);

        (void)fiber_own(job->f, said.text);
        status_cache_invalidate(job->g->watch);
        if (said.refused)
            return job_failed(job, 503, "unavailable", "try again; /api/v1/status lists the cluster's problems", "%s", said.text);
    }
    return resynchronize(job, s, n);
}

/* ---- starting a job ---- */

static int act_on(struct job *job, struct store_act a, struct storage_query *d, struct scrub_servers *s)
{
    if (!storage_query_open(job->f, status_cache_servers(job->g->watch), d))
        return job_failed(job, 503, "no_leader", "try again; /api/v1/status lists the cluster's problems", "%s", d->why);
    storage_query_probe(d, false);
    scrub_servers_init(s, d, a.node, !a.node && a.kind <= SCRUB_END);
    if (a.node && !s->n_stores)
        return job_failed(job, 404, "no_node", "GET /api/v1/nodes lists the storage nodes", "there is no storage node %u",
                          (unsigned)a.node);
    if (a.kind == SCRUB)
        return scrub(job, s);
    if (a.kind == SYNC)
        return resynchronize(job, s, 0);
    if (a.kind == RECOVER)
        return recover(job, s, (unsigned)a.node);
    ask(s, a.kind == SCRUB_END ? SCRUB_STOP : SCRUB_REPORT);
    return job_result(job, 200, a.kind == RECOVERY ? recovery_json(s) : scrub_servers_json(s));
}

static int act(struct job *job)
{
    struct scrub_servers *s = fiber_alloc(job->f, sizeof *s, NULL); /* It is too large for the stack. */
    struct storage_query d;
    int status = act_on(job, *(const struct store_act *)job->arg, &d, s);

    scrub_servers_fini(s);
    storage_query_fini(&d);
    return status;
}

static void begin(struct gateway *g, struct exchange *x, enum act_kind kind, uint64_t node, const char *what)
{
    if (node)
        job_start(g, x, act, &(struct store_act){kind, node}, "%s node %llu", what, (unsigned long long)node);
    else
        job_start(g, x, act, &(struct store_act){kind, 0}, "%s", what);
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
