/* SPDX-License-Identifier: Apache-2.0 */
/* The gateway route GET /api/v1/damaged, which is `tercet damaged` as a background job (jobs.h). */
#include "admin/damaged.h"
#include "gateway/administration/cluster.h"

struct damaged_request {
    struct job *job;
    struct damaged search;
};

static void on_stop(void *arg)
{
    struct damaged_request *r = arg;

    r->search.stop = true;
}

static void on_done(void *arg)
{
    struct damaged_request *r = arg;

    if (r->search.stop)
        job_failed(r->job, 409, "stopped", "repeat the request", "the job was cancelled before it finished");
    else if (r->search.status == -TC_E_PERM)
        job_failed(r->job, 403, "forbidden", "run `tercet damaged` on a server", "%s, which the gateway does not have", r->search.why);
    else if (r->search.status < 0)
        job_failed(r->job, 503, "unavailable", "try again; /api/v1/status lists the cluster's problems", "%s", r->search.why);
    else
        job_end(r->job, 200, damaged_json(&r->search));
    damaged_fini(&r->search);
    free(r);
}

void cluster_get_damaged(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    struct damaged_request *r = tc_calloc(1, sizeof(*r));

    r->job = job_begin(g->jobs, x, on_stop, r, "list the damaged files");
    if (r->job)
        damaged_start(g->env, status_cache_servers(g->watch), &r->search, on_done, r);
    else
        free(r);
}
