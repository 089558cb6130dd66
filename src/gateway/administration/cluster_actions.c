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

#define LOOK_NS NS_PER_S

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

/*
 * One action on a storage node. The request is sent to the leader. If the action moves data, the job then polls the leader's status once a
 * second until that is finished, and repeats the request if a new leader does not know of it.
 */
struct node_act {
    struct gateway *g;
    struct job *job;
    struct node_admin_result said;
    struct node_progress progress;
    bool watched, stopped;
    uint64_t began;
    struct env_timer timer;
    struct status_waiter waiter;
};

static const struct {
    const char *name;
    enum node_action verb;
    bool watched; /* it moves data, so the job monitors its progress */
} node_verbs[] = {
    {"add", NODE_ADD, true},         {"drain", NODE_DRAIN, true},
    {"drain/stop", NODE_DRAIN_STOP, false}, {"replace", NODE_REPLACE, true},
    {"remove", NODE_REMOVE, false},  {"maintenance", NODE_MAINTENANCE, false},
    {"maintenance/stop", NODE_MAINTENANCE_STOP, false},
};

static void node_stop(void *arg)
{
    struct node_act *a = arg;

    a->stopped = true;
}

static void node_refused(struct job *job, enum node_action verb, const struct node_admin_result *said)
{
    static const struct {
        int err;
        unsigned status;
        const char *error, *cure;
    } known[] = {
        {-TC_E_NOENT, 404, "no_node", "GET /api/v1/nodes lists the storage nodes"},
        {-TC_E_QUORUM_LOST, 409, "too_few", "start or add storage nodes first"},
        {-TC_E_BUSY, 409, "in_use", "drain the node first"},
        {-TC_E_AGAIN, 409, "nobody_waits", "start tercet-storage on that host with an empty data directory"},
        {0, 409, "is_drained", "cancel the drain with POST /api/v1/nodes/N/drain/stop"},
    };

    for (size_t i = 0; i < ARRAY_SIZE(known); i++) {
        if (said->err == known[i].err && (said->err != -TC_E_AGAIN || verb == NODE_REPLACE)) {
            const char *cure = verb == NODE_REPLACE && said->err == -TC_E_BUSY ? "stop the node first" : known[i].cure;

            job_failed(job, known[i].status, known[i].error, cure, "%s", said->text);
            return;
        }
    }
    job_failed(job, 503, "unavailable", "try again; /api/v1/status lists the cluster's problems", "%s", said->text);
}

static void node_end(struct node_act *a, const char *message)
{
    json_t *doc = a->progress.begun ? node_progress_json(&a->progress) : json_pack("{s:I}", "node", (json_int_t)a->progress.node);

    json_object_set_new(doc, "message", json_string(message));
    job_end(a->job, 200, doc);
    free(a);
}

static void on_said(void *arg);
static void on_look(struct status_waiter *w, const char *json);

static void node_say(struct node_act *a)
{
    node_admin_start(a->g->env, status_cache_servers(a->g->watch), a->progress.node, a->progress.verb, &a->said, on_said, a);
}

/* Records how many placement groups the node holds before the drain, which is the total for its progress. */
static void on_before(struct status_waiter *w, const char *json TC_UNUSED)
{
    struct node_act *a = container_of(w, struct node_act, waiter);
    const struct status_node *n = status_find_node(w->report->leader, a->progress.node);

    a->progress.first = n ? n->pgs + n->coming : 0;
    a->progress.begun = n != NULL;
    a->waiter.fn = on_look;
    node_say(a);
}

/* The progress document, with an estimate of the remaining time at the average rate so far. */
static json_t *node_progress(const struct node_act *a)
{
    const struct node_progress *p = &a->progress;
    json_t *o = node_progress_json(p);
    uint64_t s = (env_now(a->g->env) - a->began) / NS_PER_S;

    if (p->done > 0 && p->done <= p->of)
        json_object_set_new(o, "left_s", json_integer((json_int_t)(s * (p->of - p->done) / p->done)));
    return o;
}

static void on_look(struct status_waiter *w, const char *json TC_UNUSED)
{
    struct node_act *a = container_of(w, struct node_act, waiter);
    const struct report *r = w->report;
    struct node_progress *p = &a->progress;

    if (r->leader->present)
        node_progress_update(p, r->leader);
    if (a->stopped) {
        node_end(a, "stopped monitoring; the operation continues in the background");
    } else if (p->gone || p->off) {
        job_failed(a->job, 409, p->gone ? "gone" : "called_off", "GET /api/v1/nodes shows the current state",
                   p->gone ? "node %u was removed or replaced during the operation" : "the drain of node %u was cancelled", p->node);
        free(a);
    } else if (p->unheard) {
        p->unheard = false;
        node_say(a);
    } else if (p->end) {
        node_end(a, "done");
    } else {
        if (p->fresh)
            job_progress(a->job, node_progress(a));
        env_timer_set(a->g->env, &a->timer, env_now(a->g->env) + LOOK_NS);
    }
}

static void on_timer(struct env_timer *t)
{
    struct node_act *a = container_of(t, struct node_act, timer);

    status_cache_get(a->g->watch, QUERY_LEADER, &a->waiter);
}

static void on_said(void *arg)
{
    struct node_act *a = arg;
    char *text = TAKE(a->said.text);

    status_cache_invalidate(a->g->watch);
    if (a->said.refused && !node_already_applied(&a->progress, &a->said)) {
        a->said.text = text;
        node_refused(a->job, a->progress.verb, &a->said);
        free(a);
    } else if (a->watched) {
        job_detach(a->job);
        env_timer_set(a->g->env, &a->timer, env_now(a->g->env) + LOOK_NS);
    } else {
        node_end(a, text ? text : a->progress.verb == NODE_DRAIN_STOP ? "the drain was stopped, and the node is back in service" : "done");
    }
    free(text);
}

void cluster_post_node(struct gateway *g, struct exchange *x, const struct exchange_request *req)
{
    struct node_act *a;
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
    a = tc_calloc(1, sizeof *a);
    *a = (struct node_act){.g = g, .watched = node_verbs[i].watched, .began = env_now(g->env), .timer.fn = on_timer, .waiter.fn = on_look};
    a->progress = (struct node_progress){.node = (uint32_t)node, .verb = node_verbs[i].verb};
    a->job = job_begin(g->jobs, x, node_stop, a, "%s node %llu", verb, (unsigned long long)node);
    if (!a->job) {
        free(a);
    } else if (a->progress.verb == NODE_DRAIN) {
        a->waiter.fn = on_before;
        status_cache_get(g->watch, QUERY_LEADER, &a->waiter);
    } else {
        node_say(a);
    }
}

/* ---- metadata servers ---- */

struct member_act {
    struct gateway *g;
    struct job *job;
    struct meta_change_req req;
    struct meta_change_result changed;
};

static const struct {
    const char *name;
    uint32_t op;
    const char *done;
} member_verbs[] = {
    {"transfer", META_TRANSFER, "is now the leader"},
    {"promote", META_PROMOTE, "is now a voter"},
    {"remove", META_REMOVE, "was removed; stop it and delete it from the configuration"},
};

static void ignore_stop(void *arg TC_UNUSED)
{
    /* It ends by itself within seconds. */
}

static void on_changed(void *arg)
{
    struct member_act *a = arg;
    struct meta_change_result *c = &a->changed;
    size_t i = 0;

    status_cache_invalidate(a->g->watch);
    while (member_verbs[i].op != a->req.op)
        i++;
    if (c->end == META_CHANGE_DONE) {
        char *text = tc_asprintf("metadata server %u %s", c->member, member_verbs[i].done);

        job_end(a->job, 200, json_pack("{s:I, s:s}", "member", (json_int_t)c->member, "message", text));
        free(text);
    } else if (c->end == META_CHANGE_REFUSED) {
        job_failed(a->job, 409, "refused", "GET /api/v1/members shows the state of the metadata servers", "refused: %s", c->text);
    } else if (c->end == META_CHANGE_NO_LEADER) {
        job_failed(a->job, 503, "no_leader", "/api/v1/status lists the cluster's problems",
                   "the metadata cluster has no leader; nothing was changed");
    } else if (c->end == META_CHANGE_NO_ANSWER) {
        job_failed(a->job, 503, "no_answer", "check GET /api/v1/members to see whether the change took effect",
                   "the leader did not respond: %s",
                   tc_strerror(c->status));
    } else {
        job_failed(a->job, 503, "no_leader", "/api/v1/status lists the cluster's problems", "no new leader was elected within %d s",
                   META_SUCCESSOR_MS / 1000);
    }
    free(c->text);
    free(a);
}

static void member_change(struct gateway *g, struct exchange *x, uint32_t op, uint64_t member, const char *verb)
{
    struct member_act *a = tc_calloc(1, sizeof *a);

    *a = (struct member_act){.g = g, .req = {.op = op, .member = (uint32_t)member}};
    a->job = job_begin(g->jobs, x, ignore_stop, a, "%s metadata server %llu", verb, (unsigned long long)member);
    if (a->job)
        meta_change_start(g->env, status_cache_servers(g->watch), &a->req, &a->changed, on_changed, a);
    else
        free(a);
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

struct checkpoint_act {
    struct job *job;
    struct meta_checkpoint_result c;
};

static void on_checkpoint(void *arg)
{
    struct checkpoint_act *a = arg;
    json_t *members = status_write_list(meta_checkpoint_schema(), a->c.servers.items, a->c.servers.n);

    job_end(a->job, a->c.good ? 200 : 503, json_pack("{s:b, s:o}", "complete", a->c.good == a->c.servers.n, "members", members));
    status_pool_fini(&a->c.pool);
    free(a);
}

void cluster_post_checkpoint(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    struct checkpoint_act *a = tc_calloc(1, sizeof *a);

    a->job = job_begin(g->jobs, x, ignore_stop, a, "checkpoint");
    if (a->job)
        meta_checkpoint_start(g->env, status_cache_servers(g->watch), &a->c, on_checkpoint, a);
    else
        free(a);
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
