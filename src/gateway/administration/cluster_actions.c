/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The gateway routes that change the cluster: adding, draining, replacing and removing a storage node and its maintenance mode; promoting
 * or removing a metadata server and transferring the leadership; and checkpointing the metadata databases. This file also has the routes
 * that list, show and cancel jobs, and the helpers of cluster.h that parse "N/ACTION" and answer with 404.
 *
 * Each action runs as a background job (jobs.h). The job sends the request and, if the action moves data, polls the metadata leader for
 * progress and repeats the request if a new leader does not know of it. The servers do the work, so cancelling the job or stopping the
 * gateway does not interrupt it.
 */
#include <stdlib.h>
#include <string.h>

#include "admin/status_documents.h"
#include "admin/meta_admin.h"
#include "admin/node_admin.h"
#include "gateway/administration/cluster.h"

#define LOOK_MS 1000

bool cluster_target(const char *rest, uint64_t *ret_id, const char **ret_verb)
{
    char *end;
    unsigned long long id = strtoull(rest, &end, 10);

    if (rest[0] < '0' || rest[0] > '9' || id == 0 || id > UINT32_MAX || *end != '/')
        return false;
    *ret_id = id;
    *ret_verb = end + 1;
    return true;
}

void cluster_unknown(struct exchange *x, const char *what)
{
    exchange_error(x, 404, "not_found", "see the HTTP API reference", "%s", what);
}

/* ---- storage nodes ---- */

static const struct {
    const char *name;
    enum node_action verb;
} node_verbs[] = {
    {"add", NODE_ADD},               {"drain", NODE_DRAIN},
    {"drain/stop", NODE_DRAIN_STOP}, {"replace", NODE_REPLACE},
    {"remove", NODE_REMOVE},         {"maintenance", NODE_MAINTENANCE},
    {"maintenance/stop", NODE_MAINTENANCE_STOP},
};

static int node_refused(struct job *job, enum node_action verb, const struct node_admin_result *said)
{
    static const struct {
        int err, status;
        const char *error, *cure;
    } known[] = {
        {-TC_E_NOENT, 404, "no_node", "GET /api/v1/nodes lists the storage nodes"},
        {-TC_E_QUORUM_LOST, 409, "too_few", "start or add storage nodes first"},
        {-TC_E_BUSY, 409, "in_use", "drain the node first"},
        {-TC_E_NOTEMPTY, 409, "refused", "/api/v1/status lists the cluster's problems"},
        {-TC_E_XDEV, 409, "refused", "mount the new disk first"},
        {-TC_E_EXIST, 409, "refused", "/api/v1/status lists the cluster's problems"},
        {-TC_E_AGAIN, 409, "nobody_waits", "start tercet-storage on that host with an empty data directory"},
        {0, 409, "is_drained", "cancel the drain with POST /api/v1/nodes/N/drain/stop"},
    };

    for (size_t i = 0; i < ARRAY_SIZE(known); i++) {
        if (said->err == known[i].err && (said->err != -TC_E_AGAIN || verb == NODE_REPLACE)) {
            const char *cure = verb == NODE_REPLACE && said->err == -TC_E_BUSY ? "stop the node first" : known[i].cure;

            return job_failed(job, known[i].status, known[i].error, cure, "%s", said->text);
        }
    }
    return job_failed(job, 503, "unavailable", "try again; /api/v1/status lists the cluster's problems", "%s", said->text);
}

static int node_end(struct job *job, const struct node_progress *p, const char *message)
{
    json_t *doc = p->begun ? node_progress_json(p) : json_pack("{s:I}", "node", (json_int_t)p->node);

    json_object_set_new(doc, "message", json_string(message));
    return job_result(job, 200, doc);
}

/* Records how many placement groups the node holds before the drain, which is the total for its progress. */
static void drain_begin(struct job *job, struct node_progress *p)
{
    const struct report *r = status_cache_get(job->f, job->g->watch, QUERY_LEADER);
    const struct status_node *n = r ? status_find_node(r->leader, p->node) : NULL;

    p->first = n ? n->pgs + n->coming : 0;
    p->begun = n != NULL;
}

/* Polls until the work is over, the job is stopped, or the request has to be repeated. The remaining time assumes a constant rate. */
static void node_watch(struct job *job, struct node_progress *p, uint64_t began)
{
    const struct report *r;

    p->unheard = false;
    while (fiber_sleep_ms(job->f, LOOK_MS) == 0 && (r = status_cache_get(job->f, job->g->watch, QUERY_LEADER))) {
        uint64_t s = (env_now(job->f->env) - began) / NS_PER_S;
        json_t *doc;

        if (r->leader->present)
            node_progress_update(p, r->leader);
        if (job->stopped || p->gone || p->off || p->unheard || p->end)
            return;
        if (!p->fresh)
            continue;
        doc = node_progress_json(p);
        if (p->done > 0 && p->done <= p->of)
            json_object_set_new(doc, "left_s", json_integer((json_int_t)(s * (p->of - p->done) / p->done)));
        job_progress(job, doc);
    }
}

static int node_act(struct job *job)
{
    struct node_progress p = *(const struct node_progress *)job->arg;
    const char *done = p.verb == NODE_DRAIN_STOP ? "the drain was stopped, and the node is back in service" : "done";
    const uint64_t began = env_now(job->f->env);

    if (p.verb == NODE_DRAIN)
        drain_begin(job, &p);
    do {
        const struct node_admin_result said = node_admin_ask(job->f, status_cache_servers(job->g->watch), p.node, p.verb);

        (void)fiber_own(job->f, said.text);
        status_cache_invalidate(job->g->watch);
        if (said.refused && !node_already_applied(&p, &said))
            return node_refused(job, p.verb, &said);
        if (p.verb != NODE_ADD && p.verb != NODE_DRAIN && p.verb != NODE_REPLACE) /* Only those move data. */
            return node_end(job, &p, said.text ? said.text : done);
        job_detach(job);
        node_watch(job, &p, began);
        if (job->stopped)
            return node_end(job, &p, "stopped monitoring; the operation continues in the background");
        if (p.gone || p.off)
            return job_failed(job, 409, p.gone ? "gone" : "called_off", "GET /api/v1/nodes shows the current state",
                              p.gone ? "node %u was removed or replaced during the operation" : "the drain of node %u was cancelled",
                              p.node);
    } while (p.unheard);
    return node_end(job, &p, p.kept ? fiber_own(job->f, node_kept_text(p.node, p.kept)) : done);
}

void cluster_post_node(struct gateway *g, struct exchange *x, const struct exchange_request *req)
{
    uint64_t node;
    const char *verb;
    size_t i = 0;

    if (!cluster_target(req->path + strlen("/api/v1/nodes/"), &node, &verb)) {
        cluster_unknown(x, "expected a node number and an action, as in /api/v1/nodes/2/drain");
        return;
    }
    if (strcmp(verb, "scrub") == 0 || strcmp(verb, "scrub/stop") == 0) {
        cluster_scrub(g, x, node, verb[5] != '\0');
        return;
    }
    while (i < ARRAY_SIZE(node_verbs) && strcmp(verb, node_verbs[i].name) != 0)
        i++;
    if (i == ARRAY_SIZE(node_verbs)) {
        cluster_unknown(x,
                        "unknown action; use add, drain, drain/stop, maintenance, maintenance/stop, replace, remove, scrub or scrub/stop");
        return;
    }
    job_start(g, x, node_act, &(struct node_progress){.node = (uint32_t)node, .verb = node_verbs[i].verb}, "%s node %llu", verb,
              (unsigned long long)node);
}

/* ---- metadata servers ---- */

static const struct {
    const char *name;
    uint32_t op;
    const char *done;
} member_verbs[] = {
    {"transfer", META_TRANSFER, "is now the leader"},
    {"promote", META_PROMOTE, "is now a voter"},
    {"remove", META_REMOVE, "was removed; stop it and delete it from the configuration"},
};

static int member_act(struct job *job)
{
    const struct meta_change_req req = *(const struct meta_change_req *)job->arg;
    const struct meta_change_result c = meta_change_ask(job->f, status_cache_servers(job->g->watch), &req);
    const char *reason = fiber_own(job->f, c.text);
    size_t i = 0;

    status_cache_invalidate(job->g->watch);
    if (c.end == META_CHANGE_REFUSED)
        return job_failed(job, 409, "refused", "GET /api/v1/members shows the state of the metadata servers", "refused: %s", reason);
    if (c.end == META_CHANGE_NO_LEADER)
        return job_failed(job, 503, "no_leader", "/api/v1/status lists the cluster's problems",
                          "the metadata cluster has no leader; nothing was changed");
    if (c.end == META_CHANGE_NO_ANSWER)
        return job_failed(job, 503, "no_answer", "check GET /api/v1/members to see whether the change took effect",
                          "the leader did not respond: %s", tc_strerror(c.status));
    if (c.end == META_CHANGE_NO_SUCCESSOR)
        return job_failed(job, 503, "no_leader", "/api/v1/status lists the cluster's problems", "no new leader was elected within %d s",
                          META_SUCCESSOR_MS / 1000);
    while (member_verbs[i].op != req.op)
        i++;
    return job_result(job, 200, json_pack("{s:I, s:o}", "member", (json_int_t)c.member, "message",
                                          json_sprintf("metadata server %u %s", c.member, member_verbs[i].done)));
}

static void member_change(struct gateway *g, struct exchange *x, uint32_t op, uint64_t member, const char *verb)
{
    job_start(g, x, member_act, &(struct meta_change_req){.op = op, .member = (uint32_t)member}, "%s metadata server %llu", verb,
              (unsigned long long)member);
}

void cluster_post_member(struct gateway *g, struct exchange *x, const struct exchange_request *req)
{
    const char *rest = req->path + strlen("/api/v1/members/"), *verb;
    uint64_t member;

    if (strcmp(rest, "transfer") == 0) {
        member_change(g, x, META_TRANSFER, 0, rest);
        return;
    }
    for (size_t i = 0; cluster_target(rest, &member, &verb) && i < ARRAY_SIZE(member_verbs); i++) {
        if (strcmp(verb, member_verbs[i].name) == 0) {
            member_change(g, x, member_verbs[i].op, member, verb);
            return;
        }
    }
    cluster_unknown(x, "unknown action; use /api/v1/members/transfer, or /api/v1/members/N/ with transfer, promote or remove");
}

/* ---- checkpoint ---- */

static int checkpoint(struct job *job)
{
    struct meta_checkpoint_result c = meta_checkpoint_ask(job->f, status_cache_servers(job->g->watch));
    json_t *doc = json_pack("{s:b, s:o}", "complete", c.good == c.servers.n, "members",
                            status_write_list(meta_checkpoint_schema(), c.servers.items, c.servers.n));

    status_pool_fini(&c.pool);
    return job_result(job, c.good ? 200 : 503, doc);
}

void cluster_post_checkpoint(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    job_start(g, x, checkpoint, NULL, "checkpoint");
}

/* ---- jobs ---- */

void cluster_get_jobs(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    jobs_list(g->jobs, x);
}

void cluster_get_job(struct gateway *g, struct exchange *x, const struct exchange_request *req)
{
    jobs_answer(g->jobs, x, req->path + strlen("/api/v1/jobs/"));
}

void cluster_delete_job(struct gateway *g, struct exchange *x, const struct exchange_request *req)
{
    jobs_stop(g->jobs, x, req->path + strlen("/api/v1/jobs/"));
}
